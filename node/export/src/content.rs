//! Walks a file's manifest and writes its bytes. What is missing stays a hole.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use kepler_types::chunk::Codec;
use kepler_types::holes::Holes;
use kepler_types::manifest::{Link, MAX_DEPTH, Node};
use kepler_types::version::Content;

use crate::chunks::Chunks;
use crate::report::Report;

/// Runs of zeros of this size are not written, so that a sparse file stays sparse.
static ZEROS: [u8; 1 << 20] = [0; 1 << 20];

/// Fills an empty file, and returns the ranges that could not be found.
pub fn write(content: &Content, file: &File, chunks: &Chunks<'_>, report: &Report) -> Result<Holes> {
    let mut holes = Holes::default();
    // The next part is last, with its depth. Depth and width of a manifest are bounded, and so is this.
    let mut parts = vec![(Link { id: content.root, size: content.size, tsize: 0 }, 0)];
    let mut offset = 0;
    while let Some((Link { id, size, .. }, depth)) = parts.pop().filter(|(link, _)| link.size > 0) {
        let chunk = chunks.read(id, report)?;
        let bytes = chunk.as_ref().map(|chunk| &chunk.bytes()[..]);
        let node = bytes.filter(|_| id.codec() == Codec::DagPb).and_then(|bytes| Node::decode(bytes).ok());
        if let Some(node) = node.filter(|node| node.size() == size && depth < MAX_DEPTH) {
            parts.extend(node.links().iter().rev().map(|link| (*link, depth + 1)));
            continue;
        }
        match bytes.filter(|bytes| id.codec() == Codec::Raw && bytes.len() as u64 == size) {
            Some(bytes) => write_at(file, bytes, offset).context("write")?,
            None => holes.add(offset, size),
        }
        offset += size;
        report.advance(size);
    }
    if holes.missing < content.size {
        file.set_len(content.size).context("write")?;
    }
    Ok(holes)
}

fn write_at(file: &File, bytes: &[u8], offset: u64) -> std::io::Result<()> {
    let runs = bytes.chunks(ZEROS.len()).zip((offset..).step_by(ZEROS.len()));
    runs.filter(|(run, _)| **run != ZEROS[..run.len()]).try_for_each(|(run, at)| file.write_all_at(run, at))
}
