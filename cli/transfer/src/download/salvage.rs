//! Fetches what is left of a damaged file: every chunk that the cluster can still serve, and zeros in place of the others.

use std::io::{self, Read as _, Write};

use anyhow::{Context as _, Result};
use bytesize::ByteSize;
use futures::StreamExt as _;
use indicatif::ProgressBar;
use kepler_protocol::chunk::{Chunk, ChunkId, Codec};
use kepler_protocol::holes::Holes;
use kepler_protocol::manifest::{Link, MAX_DEPTH, Node};
use kepler_requests::{Client, Failure};

use super::{IN_FLIGHT, Remote};

/// What a file lacks, for people.
pub fn describe_holes(holes: &Holes) -> String {
    format!("{} missing, at bytes {}", ByteSize(holes.missing), holes.ranges())
}

/// Whether the read of a file that exists failed because no reachable node has one of its chunks. A node answers 404 for a
/// chunk if all members are up and lack it.
pub fn lacks_chunk(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Failure::Problem(problem)) if problem.kind == "chunk-unavailable" || problem.status == 404)
}

/// Copies a file from the chunk at `start` on, with zeros for each chunk that is unavailable. All other bytes are verified.
///
/// # Errors
/// Any other failure of the node, which says nothing about the chunk; and what `target` says.
pub async fn salvage(
    client: &Client,
    remote: &Remote,
    start: u64,
    target: &mut impl Write,
    bar: &ProgressBar,
) -> Result<Holes> {
    let (mut holes, mut offset) = (Holes::default(), 0);
    // The next part is last, with its depth. Depth and width of a manifest are bounded, and so is this.
    let mut parts = vec![(Link { id: remote.root, size: remote.size, tsize: 0 }, 0)];
    while let Some((first, depth)) = parts.pop().filter(|(link, _)| link.size > 0) {
        if offset + first.size <= start {
            offset += first.size;
            continue;
        }
        // Leaves that follow each other are fetched ahead. A manifest node has to be opened before anything behind it.
        let is_leaf = |link: &Link| link.id.codec() == Codec::Raw;
        let leaves = std::iter::from_fn(|| parts.pop_if(|(link, _)| is_leaf(&first) && is_leaf(link)));
        let run: Vec<Link> = std::iter::once(first).chain(leaves.map(|(link, _)| link)).collect();
        let fetches = run.into_iter().map(async |link| (link, fetch(client, link.id).await));
        let mut fetched = futures::stream::iter(fetches).buffered(IN_FLIGHT);
        while let Some((link, chunk)) = fetched.next().await {
            let invalid =
                || Failure::Untrusted(format!("chunk {} does not fit the file's manifest", link.id));
            match chunk? {
                Some(chunk) if !is_leaf(&link) => {
                    let node = Node::decode(chunk.bytes()).ok();
                    let node = node
                        .filter(|node| node.size() == link.size && depth < MAX_DEPTH)
                        .ok_or_else(invalid)?;
                    parts.extend(node.links().iter().rev().map(|link| (*link, depth + 1)));
                    continue;
                }
                Some(chunk) if chunk.bytes().len() as u64 != link.size || offset < start => {
                    return Err(invalid().into());
                }
                Some(chunk) => target.write_all(chunk.bytes()).context("write")?,
                // Zeros would only look like a file.
                None if link.size == remote.size => {
                    anyhow::bail!(
                        "nothing can be salvaged: chunk {} is unavailable, or this key may not read all files",
                        link.id
                    )
                }
                None => {
                    // A manifest node can begin before `start`.
                    let (from, end) = (offset.max(start), offset + link.size);
                    io::copy(&mut io::repeat(0).take(end - from), target).context("write")?;
                    holes.add(from, end - from);
                }
            }
            offset += link.size;
            bar.inc(link.size);
        }
    }
    target.flush().context("write")?;
    Ok(holes)
}

/// A chunk, or `None` if the node cannot find it.
async fn fetch(client: &Client, id: ChunkId) -> Result<Option<Chunk>> {
    match client.chunk(id).await {
        Ok(chunk) => Ok(Some(chunk)),
        Err(error) if lacks_chunk(&error) => Ok(None),
        Err(error) => Err(error),
    }
}
