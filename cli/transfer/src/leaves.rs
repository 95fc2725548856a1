//! Compares a local file with a stored one chunk by chunk, and computes the CID of local bytes.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;

use anyhow::{Result, ensure};
use kepler_protocol::api::Stat;
use kepler_protocol::chunk::{ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_protocol::manifest::Builder;
use kepler_protocol::name::Name;
use kepler_requests::{Cause, Client};

/// The chunks that are hashed at once, each in a thread.
const AT_ONCE: usize = 4;

/// A chunk of a stored file.
pub struct Leaf {
    pub id: ChunkId,
    pub range: Range<u64>,
    /// Whether the local file has the same bytes in that range.
    pub is_shared: bool,
}

/// The CID that a node with this chunk size gives the bytes. `check` runs after every few chunks.
///
/// # Errors
/// The read or the check fails.
pub fn root_of(mut source: impl Read, chunk_bytes: u64, check: impl Fn() -> Result<()>) -> Result<ChunkId> {
    ensure!((1..=MAX_CHUNK_BYTES as u64).contains(&chunk_bytes), "invalid chunk size {chunk_bytes}");
    let (mut builder, mut buffers, mut is_first) = (Builder::default(), Default::default(), true);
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

/// The versions and chunks of a name. A key for its folder may read them.
///
/// # Errors
/// As [`Client::send`].
pub async fn stat(client: &Client, name: &Name) -> Result<Stat> {
    client.json(&Client::file_path(name).replacen("/files/", "/stat/", 1)).await
}

/// The leaves of `root`, which is the head of `name`. `None` if it has only one, or the node does not list them.
///
/// # Errors
/// No node answers.
async fn list(client: &Client, name: &Name, root: ChunkId) -> Result<Option<Vec<Leaf>>> {
    if root.codec() == Codec::Raw {
        return Ok(None);
    }
    match stat(client, name).await {
        Err(error) if Cause::of(&error) == Cause::Unavailable => Err(error),
        stat => Ok(stat.ok().and_then(|stat| verified(&stat, root))),
    }
}

/// As [`list`], and marks the leaves that `file` shares.
///
/// # Errors
/// The file cannot be read, or no node answers.
pub async fn compare(
    client: &Client,
    name: &Name,
    root: ChunkId,
    mut file: File,
) -> Result<Option<Vec<Leaf>>> {
    let Some(mut leaves) = list(client, name, root).await? else { return Ok(None) };
    let compare = move || {
        let mut buffers = Default::default();
        for group in leaves.chunks_mut(AT_ONCE) {
            let lengths = group.iter().map(|leaf| leaf.range.end - leaf.range.start);
            let chunks = next_chunks(&mut file, lengths, &mut buffers)?;
            group.iter_mut().zip(chunks).for_each(|(leaf, (id, _))| leaf.is_shared = id == leaf.id);
        }
        Ok(Some(leaves))
    };
    tokio::task::spawn_blocking(compare).await?
}

fn verified(stat: &Stat, root: ChunkId) -> Option<Vec<Leaf>> {
    let (mut builder, mut leaves, mut at) = (Builder::default(), Vec::new(), 0);
    for chunk in stat.chunks.iter().filter(|chunk| chunk.cid.codec() == Codec::Raw) {
        let size = chunk.size.filter(|size| (1..=MAX_CHUNK_BYTES as u64).contains(size))?;
        builder.push(chunk.cid, size as usize).ok()?;
        leaves.push(Leaf { id: chunk.cid, range: at..at + size, is_shared: false });
        at += size;
    }
    (at > 0 && builder.finish().root == root).then_some(leaves)
}

/// The CIDs and lengths of the next chunks, up to the first that is cut short.
fn next_chunks(
    source: &mut impl Read,
    lengths: impl IntoIterator<Item = u64>,
    buffers: &mut [Vec<u8>; AT_ONCE],
) -> io::Result<Vec<(ChunkId, usize)>> {
    let describe = |bytes: &[u8]| (ChunkId::of(Codec::Raw, bytes), bytes.len());
    std::thread::scope(|scope| {
        let (mut hashing, mut last) = (Vec::new(), None);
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
