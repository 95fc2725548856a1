//! Walks a file's manifest and writes its bytes, or compares them. What is missing stays a hole.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use anyhow::{Context as _, Result};
use kepler_types::chunk::{Codec, MAX_CHUNK_BYTES};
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
    let mut parts = Parts::of(content);
    let mut offset = 0;
    while let Some(Link { id, size, .. }) = parts.next(chunks, report)? {
        let leaf = if id.codec() == Codec::Raw { chunks.read(id, report)? } else { None };
        match leaf.filter(|leaf| leaf.bytes().len() as u64 == size) {
            Some(leaf) => write_at(file, leaf.bytes(), offset).context("write")?,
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

/// Whether a file has this content. Only the manifest is read from the sources, whose disks may be failing.
pub fn is_in(content: &Content, file: &File, chunks: &Chunks<'_>, report: &Report) -> Result<bool> {
    if file.metadata()?.len() != content.size {
        return Ok(false);
    }
    let mut parts = Parts::of(content);
    let mut offset = 0;
    while let Some(Link { id, size, .. }) = parts.next(chunks, report)? {
        if id.codec() != Codec::Raw || size > MAX_CHUNK_BYTES as u64 {
            return Ok(false);
        }
        let mut bytes = vec![0; size as usize];
        file.read_exact_at(&mut bytes, offset)?;
        if !id.matches(&bytes) {
            return Ok(false);
        }
        chunks.index.use_files(&id)?;
        offset += size;
    }
    Ok(true)
}

/// The rest of a file. The next part is last, with its depth. Depth and width of a manifest are bounded, and so is this.
struct Parts(Vec<(Link, usize)>);

impl Parts {
    fn of(content: &Content) -> Self {
        Self(vec![(Link { id: content.root, size: content.size, tsize: 0 }, 0)])
    }

    /// The next leaf, or a manifest node that cannot be read.
    fn next(&mut self, chunks: &Chunks<'_>, report: &Report) -> Result<Option<Link>> {
        while let Some((link, depth)) = self.0.pop().filter(|(link, _)| link.size > 0) {
            if link.id.codec() == Codec::Raw {
                return Ok(Some(link));
            }
            let node = chunks.read(link.id, report)?.and_then(|chunk| Node::decode(chunk.bytes()).ok());
            let Some(node) = node.filter(|node| node.size() == link.size && depth < MAX_DEPTH) else {
                return Ok(Some(link));
            };
            self.0.extend(node.links().iter().rev().map(|link| (*link, depth + 1)));
        }
        Ok(None)
    }
}

fn write_at(file: &File, bytes: &[u8], offset: u64) -> std::io::Result<()> {
    let runs = bytes.chunks(ZEROS.len()).zip((offset..).step_by(ZEROS.len()));
    runs.filter(|(run, _)| **run != ZEROS[..run.len()]).try_for_each(|(run, at)| file.write_all_at(run, at))
}
