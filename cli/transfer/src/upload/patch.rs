//! Replaces a stored file by sending only the chunks that differ.

use std::fs::{File, Metadata};
use std::io::{self, SeekFrom};
use std::ops::Range;

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use kepler_protocol::api::Receipt;
use kepler_protocol::chunk::Codec;
use kepler_requests::Client;
use reqwest::Method;
use tokio::io::{AsyncReadExt as _, AsyncSeekExt as _};
use tokio_util::io::{ReaderStream, StreamReader};

use super::snapshot::Snapshot;
use super::{LARGE, PIECE, Source, Upload, as_query, pieces, transmit};
use crate::compare::{Compared, Comparison};
use crate::download::{self, NoManifest};
use crate::remote::Remote;

/// The most ranges of one request, which have to fit into its URL.
const MAX_RANGES: usize = 128;

/// Patches the version of the upload's condition, which is `base`. `check` sees the state of the file that is sent.
/// Returns `None` if the file is better sent whole.
///
/// # Errors
/// As [`store`](super::store), or the file changed meanwhile.
pub async fn store_changes(
    client: &Client,
    upload: &Upload,
    base: &Remote,
    check: impl Fn(&Metadata) -> Result<()>,
    bar: &ProgressBar,
) -> Result<Option<Receipt>> {
    let (Source::File(path), Codec::DagPb) = (&upload.source, base.root.codec()) else { return Ok(None) };
    let snapshot = Snapshot::take(path).await?.context("it is no longer a regular file")?;
    check(&snapshot.metadata)?;
    let source = download::Source::new(client, base);
    let mut comparison = Comparison::new(&source, File::open(path)?)?;
    let mut leaves = Vec::new();
    loop {
        match comparison.next_leaves().await {
            Ok(next) if next.is_empty() => break,
            Ok(next) => leaves.extend(next),
            Err(error) if error.is::<NoManifest>() || download::lacks_chunk(&error) => return Ok(None),
            Err(error) => return Err(error),
        }
    }
    let size = snapshot.metadata.len();
    let ranges = changed_ranges(&leaves, size);
    let length: u64 = ranges.iter().map(|range| range.end - range.start).sum();
    // Unlike a patch, a multipart upload can be resumed.
    if length == size || length >= LARGE.max(size / 2) {
        return Ok(None);
    }
    if length == 0 {
        // An empty body is never polled.
        snapshot.verify().await?;
    }
    let at: Vec<_> =
        ranges.iter().map(|range| format!("{}:{}", range.start, range.end - range.start)).collect();
    let request = client
        .upload(Method::PATCH, &Client::file_path(&upload.name))
        .query(&[("at", (length > 0).then(|| at.join(","))), ("size", Some(size.to_string()))])
        .query(&[("durability", upload.durability)])
        .header("Kepler-Attributes", as_query(&upload.attributes))
        .header("Content-Length", length);
    let parts =
        futures::stream::iter(std::iter::repeat(path.clone()).zip(ranges)).then(|(path, range)| async move {
            let mut file = tokio::fs::File::open(path).await?;
            file.seek(SeekFrom::Start(range.start)).await?;
            io::Result::Ok(ReaderStream::with_capacity(file.take(range.end - range.start), PIECE))
        });
    let body =
        pieces(StreamReader::new(parts.try_flatten()), Some(length), Some(snapshot), client.limiter.clone());
    let _admitted = client.admit(Some(length)).await;
    transmit(client, upload, upload.condition.put_on(request), body, bar).await.map(Some)
}

/// The ranges to send of a file of `size` bytes. Beyond [`MAX_RANGES`], the shortest gaps are sent too.
fn changed_ranges(leaves: &[Compared], size: u64) -> Vec<Range<u64>> {
    let appended = leaves.last().map_or(0, |last| last.leaf.range.end)..size;
    let changed = leaves
        .iter()
        .filter(|one| !one.is_shared)
        .map(|one| one.leaf.range.start..one.leaf.range.end.min(size));
    let mut ranges: Vec<_> = changed.chain([appended]).filter(|range| !range.is_empty()).collect();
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_cover_every_change_and_are_capped() {
        let leaves = |count: u64| -> Vec<_> {
            (0..count)
                .map(|n| Compared {
                    leaf: download::Leaf {
                        id: kepler_protocol::chunk::ChunkId::LEAST,
                        range: n * 10..n * 10 + 10,
                    },
                    is_shared: n % 2 == 1,
                })
                .collect()
        };
        assert_eq!(changed_ranges(&leaves(3), 35), [0..10, 20..35]);
        assert_eq!(changed_ranges(&leaves(5), 25), [0..10, 20..25]);
        let ranges = changed_ranges(&leaves(1_000), 10_000);
        assert_eq!(ranges.len(), MAX_RANGES);
        assert!((0..500).all(|n| ranges.iter().any(|range| range.contains(&(n * 20)))));
    }
}
