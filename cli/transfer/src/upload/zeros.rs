//! Leaves the long runs of zeros out of a request body. The parameter `zeros` tells the node where they belong.
//!
//! The last byte is always sent. So a body stays incomplete until its source is verified, as any other does.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_protocol::api::endpoint::MAX_ZERO_BYTES;
use tokio::task::spawn_blocking;

use super::body::{Blocks, describe_ranges, read_range};

/// A shorter body is not searched.
const MIN_BODY_BYTES: u64 = 1 << 20;

/// Zeros are found in blocks of this size, which is that of common file systems.
const BLOCK: usize = 4096;

const MIN_RUN_BYTES: u64 = 32 << 10;

/// The most ranges in the parameters of one request, which have to fit into its URL.
pub const MAX_RANGES_IN_URL: usize = 256;

/// The blocks of a file that are sampled before all of it is searched. Their distance is a prime, which fits no layout.
const SAMPLES: u64 = 16;
const SAMPLE_DISTANCE: u64 = 2_654_435_761;

/// The runs that one body leaves out.
#[derive(Debug, Default)]
pub struct ZeroRuns {
    /// In ascending order, by their offsets in the whole body.
    runs: Vec<Range<u64>>,
    /// The bytes of further runs, for which the request has no room.
    pub excess_bytes: u64,
}

impl ZeroRuns {
    /// Whether a body from this range of a file is worth searching. Most files have no zeros, and are then read only once.
    pub async fn are_likely(path: &Path, range: Range<u64>) -> io::Result<bool> {
        let length = range.end - range.start;
        if length < MIN_BODY_BYTES {
            return Ok(false);
        }
        let file = File::open(path)?;
        let sample = move || {
            for number in 1..=SAMPLES {
                let start = range.start + number * SAMPLE_DISTANCE % (length - BLOCK as u64);
                if is_zero(&read_range(&file, start..start + BLOCK as u64)?) {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        spawn_blocking(sample).await?
    }

    /// Finds the `most` longest runs in a body of `length` bytes.
    pub async fn find(mut body: Blocks, length: u64, most: usize) -> io::Result<Self> {
        let mut found = Self::default();
        if length < MIN_BODY_BYTES {
            return Ok(found);
        }
        let mut run = 0..0;
        while let Some(bytes) = body.try_next().await? {
            for block in bytes.chunks(BLOCK) {
                let end = run.end + block.len() as u64;
                if is_zero(block) && end < length {
                    run.end = end;
                } else {
                    found.add(std::mem::replace(&mut run, end..end), most);
                }
            }
        }
        Ok(found)
    }

    /// Adds a run as far as the node's limit allows, and drops the shortest if there are too many.
    fn add(&mut self, run: Range<u64>, most: usize) {
        let length = run.end - run.start;
        if length < MIN_RUN_BYTES {
            return;
        }
        let taken = length.min(MAX_ZERO_BYTES - self.bytes());
        self.excess_bytes += length - taken;
        if taken > 0 {
            self.runs.push(run.start..run.start + taken);
        }
        let lengths = self.runs.iter().map(|run| run.end - run.start).enumerate();
        if self.runs.len() > most
            && let Some((index, shortest)) = lengths.min_by_key(|(_, length)| *length)
        {
            self.runs.remove(index);
            self.excess_bytes += shortest;
        }
    }

    /// The bytes that are left out.
    pub fn bytes(&self) -> u64 {
        self.runs.iter().map(|run| run.end - run.start).sum()
    }

    /// The parameter `zeros`.
    pub fn parameter(&self) -> Option<String> {
        describe_ranges(&self.runs)
    }

    /// The body without the runs.
    pub fn omit(&self, body: Blocks) -> Blocks {
        let runs = self.runs.clone();
        let mut offset = 0;
        let kept = body.map_ok(move |block| {
            let pieces = outside(&runs, offset, &block);
            offset += block.len() as u64;
            stream::iter(pieces).map(Ok::<_, io::Error>)
        });
        kept.try_flatten().boxed()
    }
}

/// The pieces of a `block` at `offset` that are in none of the `runs`.
fn outside(runs: &[Range<u64>], offset: u64, block: &Bytes) -> Vec<Bytes> {
    let index = |position: u64| position.saturating_sub(offset).min(block.len() as u64) as usize;
    let starts = [0].into_iter().chain(runs.iter().map(|run| index(run.end)));
    let ends = runs.iter().map(|run| index(run.start)).chain([block.len()]);
    starts.zip(ends).filter(|(start, end)| start < end).map(|(start, end)| block.slice(start..end)).collect()
}

fn is_zero(block: &[u8]) -> bool {
    static ZEROS: [u8; BLOCK] = [0; BLOCK];
    *block == ZEROS[..block.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    const KIB: usize = 1 << 10;

    fn blocks(bytes: &[u8]) -> Blocks {
        stream::iter(Vec::from_iter(bytes.chunks(100 * KIB).map(Bytes::copy_from_slice))).map(Ok).boxed()
    }

    #[tokio::test]
    async fn the_longest_runs_are_left_out_and_never_the_last_byte() {
        let mut bytes = vec![0; 2048 * KIB];
        for (at, byte) in [(64 * KIB, 1), (80 * KIB, 2), (1024 * KIB - 1, 3)] {
            bytes[at] = byte;
        }
        for (most, runs_kib, excess_kib) in [
            (3, vec![0..64, 84..1020, 1024..2044], 0),
            (2, vec![84..1020, 1024..2044], 64),
            (0, vec![], 2020),
        ] {
            let zeros = ZeroRuns::find(blocks(&bytes), bytes.len() as u64, most).await.unwrap();
            assert_eq!(Vec::from_iter(zeros.runs.iter().map(|run| run.start >> 10..run.end >> 10)), runs_kib);
            assert_eq!(zeros.excess_bytes >> 10, excess_kib);
            let mut filled = zeros.omit(blocks(&bytes)).try_collect::<Vec<_>>().await.unwrap().concat();
            for run in &zeros.runs {
                let start = run.start as usize;
                filled.splice(start..start, vec![0; run.end as usize - start]);
            }
            assert!(filled == bytes, "{most} runs");
        }
    }

    #[test]
    fn a_request_stays_within_the_limit_of_the_node() {
        let mut zeros = ZeroRuns::default();
        zeros.add(0..MAX_ZERO_BYTES + 5, 9);
        zeros.add(2 * MAX_ZERO_BYTES..3 * MAX_ZERO_BYTES, 9);
        assert_eq!(zeros.parameter(), Some(format!("0:{MAX_ZERO_BYTES}")));
        assert_eq!(zeros.excess_bytes, MAX_ZERO_BYTES + 5);
    }
}
