//! Compares a local file with a stored one chunk by chunk, and computes the CID of local bytes.

use std::fs::File;
use std::io::{self, Read};
use std::ops::Range;

use anyhow::{Result, ensure};
use kepler_protocol::api::Stat;
use kepler_protocol::chunk::{ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_protocol::manifest::Builder;
use kepler_protocol::name::Name;

use crate::client::Client;
use crate::exit::Cause;

/// A chunk of a stored file.
pub struct Leaf {
    pub id: ChunkId,
    pub range: Range<u64>,
    /// Whether the local file has the same bytes in that range.
    pub is_shared: bool,
}

/// The CID that a node with this chunk size gives the bytes. `check` runs after each chunk.
///
/// # Errors
/// The read or the check fails.
pub fn root_of(mut source: impl Read, chunk_bytes: u64, check: impl Fn() -> Result<()>) -> Result<ChunkId> {
    ensure!((1..=MAX_CHUNK_BYTES as u64).contains(&chunk_bytes), "invalid chunk size {chunk_bytes}");
    let (mut builder, mut bytes) = (Builder::default(), Vec::new());
    for number in 0.. {
        let id = next_id(&mut source, chunk_bytes, &mut bytes)?;
        check()?;
        if number == 0 || !bytes.is_empty() {
            builder.push(id, bytes.len())?;
        }
        if (bytes.len() as u64) < chunk_bytes {
            break;
        }
    }
    Ok(builder.finish().root)
}

/// The versions and chunks of a name. Unlike manifests, a key for one folder may read them.
///
/// # Errors
/// As [`Client::send`].
pub async fn stat(client: &Client, name: &Name) -> Result<Stat> {
    client.json(&Client::file_path(name).replacen("/files/", "/stat/", 1)).await
}

/// The leaves of `root`, which is the head of `name`. `None` if it has only one, or the node does not list them.
///
/// # Errors
/// The file cannot be read, or no node answers.
pub async fn compare(
    client: &Client,
    name: &Name,
    root: ChunkId,
    mut file: File,
) -> Result<Option<Vec<Leaf>>> {
    if root.codec() == Codec::Raw {
        return Ok(None);
    }
    let listed = match stat(client, name).await {
        Err(error) if Cause::of(&error) == Cause::Unavailable => return Err(error),
        stat => stat.ok().and_then(|stat| verified(&stat, root)),
    };
    let Some(mut leaves) = listed else { return Ok(None) };
    let compare = move || {
        let mut bytes = Vec::new();
        for leaf in &mut leaves {
            leaf.is_shared = next_id(&mut file, leaf.range.end - leaf.range.start, &mut bytes)? == leaf.id;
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

fn next_id(source: &mut impl Read, length: u64, bytes: &mut Vec<u8>) -> io::Result<ChunkId> {
    bytes.clear();
    source.take(length).read_to_end(bytes)?;
    Ok(ChunkId::of(Codec::Raw, bytes))
}
