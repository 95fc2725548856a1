//! Finds the ranges in which a local file differs from the stored version that it replaces.

use std::fs::File;
use std::ops::Range;

use anyhow::Result;
use futures::future::join_all;
use kepler_protocol::chunk::Codec;
use kepler_requests::{Condition, Effect, ErrorExt as _};

use super::intact::StoredLeaves;
use super::{Change, LARGE, OversizedBodyError, Request, Source, Upload};
use crate::REUSED_ABOVE;
use crate::compare::{ComparedLeaf, Comparison};
use crate::download::{self, ReplacedVersionError, lacks_chunk};
use crate::remote::{Remote, head_of};

/// The most ranges of one request, which have to fit into its URL.
const MAX_RANGES: usize = 128;

/// The lowest chunk size that a node can have, in bytes. A file up to this size has no chunk to spare.
const SMALLEST_CHUNK: u64 = 1 << 20;

/// Whether an upload leaves out the chunks that the stored version has at the same offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reuse {
    /// Everything is sent.
    Nothing,
    /// Unchanged chunks are not sent. The new version keeps the chunk boundaries of the old one.
    Unchanged,
    /// The same, but only if the result is that of a whole upload, with the same CID. For an identical file the node
    /// verifies every chunk, and the damaged ones are sent.
    Invisibly,
}

/// A replacement that sends only some ranges.
pub struct Patch {
    /// The version that it is based on.
    pub condition: Condition,
    pub change: Change,
    /// The bytes that are not sent.
    pub reused_bytes: u64,
}

/// Compares the source with the stored file. Returns `None` if it is better sent whole.
pub async fn plan(request: Request<'_>) -> Result<Option<Patch>> {
    let Request { client, upload, snapshot, .. } = request;
    let (Source::File(path), Some(snapshot)) = (&upload.source, snapshot) else { return Ok(None) };
    let size = snapshot.metadata.len();
    let Some(base) = base(request, size).await? else { return Ok(None) };
    let chunk_bytes = match upload.reuse {
        Reuse::Invisibly => match client.changes(base.name.as_str(), None, false).await {
            Ok((feed, _)) => Some(feed.chunk_bytes),
            // Without the chunk size, only a whole upload is sure to have the right CID.
            Err(_) => return Ok(None),
        },
        Reuse::Nothing | Reuse::Unchanged => None,
    };
    let mut comparison = Comparison::new(&download::Source::new(client, &base), File::open(path)?)?;
    let mut changed = ChangedRanges::new(base.size, size);
    let stored = StoredLeaves::locate(client, &base).await;
    let mut is_repair = upload.reuse == Reuse::Invisibly && size == base.size;
    let mut unverified = Vec::new();
    loop {
        let mut leaves = match comparison.next_leaves().await {
            Err(error) if error.is::<ReplacedVersionError>() || lacks_chunk(&error) => {
                return Ok(None);
            }
            leaves => leaves?,
        };
        if leaves.is_empty() {
            break;
        }
        is_repair &= leaves.iter().all(|one| one.is_shared);
        let mut checks = Vec::new();
        for one in &mut leaves {
            checks.push(async { one.is_shared = one.is_shared && stored.is_reusable(&one.leaf).await });
        }
        join_all(checks).await;
        for one in &leaves {
            let is_last = one.leaf.range.end == base.size;
            if chunk_bytes
                .is_some_and(|even| one.leaf.length() > even || one.leaf.length() < even && !is_last)
            {
                return Ok(None);
            }
            changed.add(one);
            if is_repair && stored.has_spare(&one.leaf) {
                unverified.push(one.leaf.clone());
            }
        }
        if !is_worthwhile(changed.bytes, size) {
            return Ok(None);
        }
    }
    if is_repair {
        for leaf in stored.damaged(unverified, request.bar).await {
            changed.add(&ComparedLeaf { leaf, is_shared: false });
        }
    }
    let ranges = changed.finish();
    let length: u64 = ranges.iter().map(|range| range.end - range.start).sum();
    if !is_worthwhile(length, size) {
        return Ok(None);
    }
    let change = Change::Ranges { ranges, size };
    Ok(base.version.clone().map(|version| Patch {
        condition: Condition::Is(version),
        change,
        reused_bytes: size - length,
    }))
}

/// Whether a patch failed for a reason that would not stop the whole `upload`.
pub fn is_refused(error: &anyhow::Error, upload: &Upload) -> bool {
    let is_overtaken = error.status() == Some(412) && upload.condition == Condition::None;
    // A proxy may not pass PATCH on.
    let is_unsupported = matches!(error.status(), Some(400 | 403 | 405 | 501));
    let is_oversized = error.is::<OversizedBodyError>();
    error.effect() == Effect::NotApplied
        && (is_overtaken || is_oversized || is_unsupported || lacks_chunk(error))
}

/// The stored version, if it can be patched.
async fn base(request: Request<'_>, size: u64) -> Result<Option<Remote>> {
    let upload = request.upload;
    let smallest = match upload.reuse {
        Reuse::Nothing => return Ok(None),
        Reuse::Unchanged => SMALLEST_CHUNK,
        Reuse::Invisibly => REUSED_ABOVE,
    };
    if size <= smallest || upload.condition == Condition::Absent {
        return Ok(None);
    }
    let head = match head_of(request.client, &upload.name).await {
        Ok(Some(head)) => head,
        Err(error) if error.is_outage() => return Err(error),
        // The write reports a refusal itself, and may need no lookup.
        Ok(None) | Err(_) => return Ok(None),
    };
    let is_meant = match &upload.condition {
        Condition::Is(version) => head.version.as_deref() == Some(version.trim_matches('"')),
        // Only an unconditional write resolves conflicts, or works without a majority.
        _ => head.conflicts == 0 && head.is_confirmed,
    };
    // A patch cannot remove a media type.
    let keeps_type =
        upload.media_type().is_none() && head.content_type.as_deref() != Some("application/octet-stream");
    let would_show = keeps_type && upload.reuse == Reuse::Invisibly;
    Ok((is_meant && !would_show && head.root.codec() == Codec::DagPb).then_some(head))
}

/// Whether to send `length` changed bytes of a file as a patch. Unlike a multipart upload, that cannot be resumed.
fn is_worthwhile(length: u64, size: u64) -> bool {
    length < size && length < LARGE.max(size / 2)
}

/// Collects the ranges to send.
struct ChangedRanges {
    stored_size: u64,
    size: u64,
    ranges: Vec<Range<u64>>,
    bytes: u64,
}

impl ChangedRanges {
    const fn new(stored_size: u64, size: u64) -> Self {
        Self { stored_size, size, ranges: Vec::new(), bytes: 0 }
    }

    fn add(&mut self, ComparedLeaf { leaf, is_shared }: &ComparedLeaf) {
        // The last leaf of a file that grows is sent again, so that the chunks stay even.
        let is_extended = leaf.range.end == self.stored_size && self.size > self.stored_size;
        let end = if is_extended { self.size } else { leaf.range.end.min(self.size) };
        if (is_extended || !is_shared) && leaf.range.start < end {
            self.ranges.push(leaf.range.start..end);
            self.bytes += end - leaf.range.start;
        }
    }

    /// Joins adjacent ranges. Beyond [`MAX_RANGES`], the shortest gaps are sent too.
    fn finish(self) -> Vec<Range<u64>> {
        let mut ranges = self.ranges;
        ranges.sort_unstable_by_key(|range| range.start);
        let mut gaps: Vec<_> =
            ranges.windows(2).map(|pair| (pair[1].start - pair[0].end, pair[1].start)).collect();
        gaps.sort_unstable();
        let longest_sent = gaps.iter().rev().nth(MAX_RANGES - 1).copied();
        ranges.dedup_by(|next, kept| {
            let joins = next.start == kept.end || Some((next.start - kept.end, next.start)) <= longest_sent;
            if joins {
                kept.end = next.end;
            }
            joins
        });
        ranges
    }
}

#[cfg(test)]
mod tests {
    use kepler_protocol::chunk::ChunkId;

    use super::*;
    use crate::download::Leaf;

    /// The ranges of a file of `size` bytes. The stored one has `count` leaves of ten bytes, and every second is shared.
    fn ranges(count: u64, size: u64) -> Vec<Range<u64>> {
        let mut changed = ChangedRanges::new(count * 10, size);
        for number in 0..count {
            let leaf = Leaf { id: ChunkId::LEAST, range: number * 10..number * 10 + 10 };
            changed.add(&ComparedLeaf { leaf, is_shared: number % 2 == 1 });
        }
        changed.finish()
    }

    #[test]
    fn ranges_cover_every_change_and_are_capped() {
        assert_eq!(ranges(3, 35), [0..10, 20..35]);
        assert_eq!(ranges(4, 45), [0..10, 20..45]);
        assert_eq!(ranges(5, 25), [0..10, 20..25]);
        let many = ranges(1_000, 10_000);
        assert_eq!(many.len(), MAX_RANGES);
        assert!((0..500).all(|number| many.iter().any(|range| range.contains(&(number * 20)))));
    }
}
