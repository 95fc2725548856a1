//! Compares local bytes with a stored file chunk by chunk, and computes their CID. Only manifests are fetched.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::chunk::{ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_protocol::manifest::Builder;
use kepler_requests::Client;
use tokio::task::spawn_blocking;

use crate::download::{Leaf, Manifest, ReplacedVersionError, Source, read_bytes};
use crate::hashing::verify;
use crate::read_ahead::ReadAhead;
use crate::remote::Remote;

/// The default of a node's `CHUNK_SIZE_MB`.
pub const USUAL_CHUNK_MIB: u64 = 4;

/// The chunks that are hashed at once, each in a thread.
const AT_ONCE: usize = 4;

/// The CID that a node with this chunk size gives the bytes. `check` runs after every few chunks.
pub fn root_of(mut source: impl Read, chunk_bytes: u64, check: impl Fn() -> Result<()>) -> Result<ChunkId> {
    ensure!((1..=MAX_CHUNK_BYTES as u64).contains(&chunk_bytes), "invalid chunk size {chunk_bytes}");
    let mut builder = Builder::default();
    let mut buffers = Default::default();
    let mut is_first = true;
    loop {
        let chunks = next_chunks(&mut source, [chunk_bytes; AT_ONCE], &mut buffers)?;
        check()?;
        for (id, length) in chunks {
            if std::mem::take(&mut is_first) || length > 0 {
                builder.push(id, length)?;
            }
            if (length as u64) < chunk_bytes {
                return Ok(builder.finish().root);
            }
        }
    }
}

/// Whether the `length` local `bytes` are those of a stored file. They are not if its manifest is no longer available.
pub async fn is_same(client: &Client, file: &Remote, length: u64, bytes: impl Read) -> Result<bool> {
    Ok(length == file.size && shared_prefix(&Source::new(client, file), length, bytes).await? == length)
}

/// How many of the first `length` local `bytes` are whole leaves of the stored file.
pub(crate) async fn shared_prefix(source: &Source<'_>, length: u64, mut bytes: impl Read) -> Result<u64> {
    let mut manifest = Manifest::new(source, 0)?;
    let mut ahead = ReadAhead::new();
    let mut shared = 0;
    let mut next = next_leaf_within(&mut manifest, 0..length).await?;
    loop {
        while let Some(leaf) = next.take_if(|leaf| ahead.try_reserve(leaf.length())) {
            let local = read_bytes(&mut bytes, leaf.length()).context("read the local file")?;
            ahead.push(verify(leaf.id, local));
            next = next_leaf_within(&mut manifest, leaf.range.end..length).await?;
            // Most files that differ do so in their first leaf.
            if shared == 0 {
                break;
            }
        }
        // Lets other transfers run between two chunks.
        tokio::task::yield_now().await;
        let Some(Ok(chunk)) = ahead.pop().await.transpose()? else { return Ok(shared) };
        shared += chunk.bytes().len() as u64;
    }
}

/// The next leaf, if it is known and lies within the `unread` local bytes.
async fn next_leaf_within(manifest: &mut Manifest<'_>, unread: Range<u64>) -> Result<Option<Leaf>> {
    if unread.is_empty() {
        return Ok(None);
    }
    match manifest.next_leaf().await {
        Err(error) if error.is::<ReplacedVersionError>() => Ok(None),
        next => Ok(next?.filter(|leaf| leaf.range.end <= unread.end)),
    }
}

/// Goes through the leaves of a stored file, and tells for each whether a local file has it at the same offset.
pub(crate) struct Comparison<'a> {
    manifest: Manifest<'a>,
    local: File,
    buffers: [Vec<u8>; AT_ONCE],
}

/// A leaf of a stored file.
pub(crate) struct ComparedLeaf {
    pub leaf: Leaf,
    /// Whether the local file has the same bytes there.
    pub is_shared: bool,
}

impl<'a> Comparison<'a> {
    pub fn new(source: &Source<'a>, local: File) -> Result<Self> {
        Ok(Self { manifest: Manifest::new(source, 0)?, local, buffers: Default::default() })
    }

    /// The next few leaves, or none at the end.
    pub async fn next_leaves(&mut self) -> Result<Vec<ComparedLeaf>> {
        let mut compared = Vec::new();
        while compared.len() < AT_ONCE
            && let Some(leaf) = self.manifest.next_leaf().await?
        {
            compared.push(ComparedLeaf { leaf, is_shared: false });
        }
        // The clone shares the file's position.
        let mut local = self.local.try_clone()?;
        let mut buffers = std::mem::take(&mut self.buffers);
        let lengths: Vec<u64> = compared.iter().map(|one| one.leaf.length()).collect();
        let hash = move || next_chunks(&mut local, lengths, &mut buffers).map(|chunks| (chunks, buffers));
        let (chunks, buffers) = spawn_blocking(hash).await??;
        self.buffers = buffers;
        for (one, (id, _)) in compared.iter_mut().zip(chunks) {
            one.is_shared = id == one.leaf.id;
        }
        Ok(compared)
    }
}

/// The CIDs and lengths of the next chunks, up to the first that is cut short.
fn next_chunks(
    source: &mut impl Read,
    lengths: impl IntoIterator<Item = u64>,
    buffers: &mut [Vec<u8>; AT_ONCE],
) -> io::Result<Vec<(ChunkId, usize)>> {
    let describe = |bytes: &[u8]| (ChunkId::of(Codec::Raw, bytes), bytes.len());
    std::thread::scope(|scope| {
        let mut hashing = Vec::new();
        let mut last = None;
        for (length, bytes) in lengths.into_iter().zip(buffers) {
            bytes.clear();
            if (source.take(length).read_to_end(bytes)? as u64) < length {
                // A small file is not worth a thread.
                last = Some(describe(bytes));
                break;
            }
            hashing.push(std::thread::Builder::new().spawn_scoped(scope, move || describe(bytes))?);
        }
        Ok(hashing
            .into_iter()
            .map(|thread| thread.join().expect("hashing does not panic"))
            .chain(last)
            .collect())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_root_has_every_chunk_in_order() {
        assert_eq!(root_of(io::empty(), 3, || Ok(())).unwrap(), ChunkId::of(Codec::Raw, b""));
        for length in 1..30 {
            let (bytes, mut builder) = (Vec::from_iter(0..length), Builder::default());
            for chunk in bytes.chunks(3) {
                builder.push(ChunkId::of(Codec::Raw, chunk), chunk.len()).unwrap();
            }
            assert_eq!(root_of(&bytes[..], 3, || Ok(())).unwrap(), builder.finish().root, "{length} bytes");
        }
    }
}
