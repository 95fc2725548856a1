//! One attempt at an upload.

use std::fs::File;
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, Error, Result, bail, ensure};
use futures::{FutureExt as _, StreamExt as _};
use indicatif::ProgressBar;
use kepler_protocol::api::endpoint::{PatchFile, PutFile};
use kepler_protocol::api::{Durability, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_requests::step::FileStep;
use kepler_requests::{Client, Effect, ErrorExt as _, Failure};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use tokio::io::{AsyncBufReadExt as _, BufReader};

use super::body::{Blocks, UploadProgress, describe_ranges, in_memory, pieces, read_pipe, read_ranges};
use super::snapshot::Snapshot;
use super::zeros::{MAX_RANGES_IN_URL, ZeroRuns};
use super::{EmptyPipeError, LARGE, Source, Upload, parts};

/// The bytes that are percent-encoded in `Kepler-Attributes`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// After a refusal for room, a body from this size on waits so long for another refusal before it is sent.
const HELD_BACK_BYTES: u64 = 256 << 10;
const HELD_BACK_FOR: Duration = Duration::from_millis(1_500);

/// How the source relates to the stored file.
#[derive(Clone, Debug)]
pub enum Change {
    /// The source is the new file.
    Whole,
    /// The source goes behind the stored bytes.
    Append {
        /// The stored file's size.
        offset: u64,
    },
    /// Some ranges of a local file replace the same ranges of the stored one. If they cover it all, there need be no stored one.
    Ranges {
        /// In ascending order.
        ranges: Vec<Range<u64>>,
        /// The size of the new file.
        size: u64,
    },
    /// The stored bytes stay, and the source is empty. The upload's condition must name their version.
    Attributes {
        /// The stored file's size.
        size: u64,
    },
}

/// A large body did not reach the node, and nothing was stored.
///
/// [`Request::send`] returns this only for a patch. The caller can send the whole file instead, which goes in parts.
#[derive(Debug, thiserror::Error)]
pub enum OversizedBodyError {
    #[error("a proxy refused the request as too large")]
    Refused,
    /// A proxy that closes the connection at once resets it, and its 413 is lost.
    #[error("the connection was closed during the upload")]
    CutOff,
    #[error("a proxy ended the request because it took too long")]
    TimedOut,
}

impl OversizedBodyError {
    fn of(error: &Error, sending: &UploadProgress, length: u64) -> Option<Self> {
        match error.failure()? {
            Failure::Problem(problem) if problem.status == 413 && problem.kind != "too-large" => {
                Some(Self::Refused)
            }
            Failure::Unreachable { effect: Effect::Unknown, proxy_status: None, .. }
                if !sending.has_stalled() =>
            {
                // A body that was sent to its end may have been stored.
                (sending.cancel() < length).then_some(Self::CutOff)
            }
            _ => None,
        }
    }
}

/// An upload as it is sent once.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The cluster.
    pub client: &'a Client,
    /// What is stored.
    pub upload: &'a Upload,
    /// Which bytes are sent.
    pub change: &'a Change,
    /// The state that a source file must keep until its last byte is sent.
    pub snapshot: Option<&'a Snapshot>,
    /// Counts the bytes.
    pub bar: &'a ProgressBar,
}

impl Request<'_> {
    /// Sends it to one node. A source that is large, or too large or too slow for a proxy, goes in parts, each to whichever node answers.
    ///
    /// # Errors
    /// The request fails or stalls; or the source cannot be read, and nothing was stored.
    pub async fn send(self) -> Result<Receipt> {
        let length = self.length()?;
        let is_patch = matches!(self.change, Change::Ranges { size, .. } if length != Some(*size));
        let can_split = !is_patch && !matches!(self.change, Change::Append { .. });
        if self.is_multipart()? || can_split && self.exceeds_body_limit(length) {
            return Box::pin(parts::store(self, length)).await;
        }
        let zeros = self.find_zeros(length).await?;
        // Each part has room for as many runs as this request. But parts need a majority, which a `fast` write may lack.
        let has_many_runs =
            length.is_some_and(|length| length > parts::PART && zeros.excess_bytes > length / 8);
        if can_split && has_many_runs && self.upload.durability != Durability::Fast {
            return Box::pin(parts::store(self, length)).await;
        }
        let error = match self.send_in_one_request(length, &zeros).await {
            Ok(receipt) => return Ok(receipt),
            Err(error) => error,
        };
        match error.downcast_ref::<OversizedBodyError>() {
            Some(_) if !is_patch => Box::pin(parts::store(self, length)).await,
            // A node that dies closes the connection too, and the whole file may be far larger than the patch.
            Some(OversizedBodyError::CutOff) => self.send_in_one_request(length, &zeros).await,
            _ => Err(error),
        }
    }

    fn exceeds_body_limit(self, length: Option<u64>) -> bool {
        length.zip(self.client.body_limit.bytes()).is_some_and(|(length, limit)| length > limit)
    }

    /// The runs of zeros among the `length` bytes to send.
    async fn find_zeros(self, length: Option<u64>) -> Result<ZeroRuns> {
        let Some(length) = length else { return Ok(ZeroRuns::default()) };
        let source = &self.upload.source;
        let reading = || format!("read {source}: nothing was stored");
        let (span, listed) = match self.change {
            Change::Ranges { ranges, .. } => {
                let longest = ranges.iter().max_by_key(|range| range.end - range.start);
                (longest.cloned().unwrap_or_default(), ranges.len())
            }
            _ => (0..length, 0),
        };
        if let Source::File(path) = source
            && !ZeroRuns::are_likely(path, span).await.with_context(reading)?
        {
            return Ok(ZeroRuns::default());
        }
        let most = MAX_RANGES_IN_URL.saturating_sub(listed);
        ZeroRuns::find(self.open(Some(length)).await?, length, most).await.with_context(reading)
    }

    async fn send_in_one_request(self, length: Option<u64>, runs: &ZeroRuns) -> Result<Receipt> {
        let Self { client, upload, change, snapshot, bar } = self;
        if let Some(turn) = &upload.turn
            && let Some(outcome) = turn.send_in_page(self).await
        {
            return outcome;
        }
        if length == Some(0)
            && let Some(snapshot) = snapshot
        {
            // An empty body is never polled.
            snapshot.verify().await?;
        }
        let body_length = length.map(|length| length - runs.bytes());
        let _admitted = client.admit(body_length).await;
        let _link = client.body_limit.reserve_link(body_length.unwrap_or(0)).await;
        let blocks = runs.omit(self.open(length).await?);
        let pieces = pieces(blocks, body_length, snapshot.cloned(), client.limiter.clone());
        let follows_refusal = length >= Some(HELD_BACK_BYTES) && client.lacked_room.load(Ordering::Relaxed);
        let is_held_back = follows_refusal || upload.lacks_room;
        let pieces = async move {
            if is_held_back {
                tokio::time::sleep(HELD_BACK_FOR).await;
            }
            pieces
        };
        let (sending, body) = UploadProgress::new(pieces.flatten_stream(), bar);
        let name = upload.name.clone();
        let durability = upload.durability;
        let zeros = runs.parameter();
        let mut call = match change {
            Change::Ranges { ranges, size } if length != Some(*size) => {
                let at = describe_ranges(ranges);
                client.call_streaming(PatchFile { name, at, size: Some(*size), durability, zeros }, body)
            }
            Change::Attributes { size } => client
                .call_streaming(PatchFile { name, at: None, size: Some(*size), durability, zeros }, body),
            Change::Whole | Change::Ranges { .. } => {
                client.call_streaming(PutFile { name, durability, zeros }, body)
            }
            // With an offset, sending it again over its own earlier attempt adds nothing.
            Change::Append { offset } => {
                let at = length.map(|_| offset.to_string());
                client.call_streaming(PatchFile { name, at, size: None, durability, zeros }, body)
            }
        };
        call = call.condition(&upload.condition).header("Kepler-Attributes", as_query(&upload.attributes));
        if let Some(length) = body_length {
            call = call.header("Content-Length", length);
        }
        if let Some(media_type) = upload.media_type()
            && !matches!(change, Change::Append { .. })
        {
            call = call.header("Content-Type", media_type);
        }
        if upload.keeps_tail {
            call = call.header("Kepler-Keep-Tail", 1);
        }
        if is_held_back {
            call = call.header("Expect", "100-continue");
        }
        let receipt = sending.watch(client, call.send()).await;
        if receipt.is_ok() {
            bar.inc(runs.bytes());
        }
        match &receipt {
            Err(error) if error.is_lack_of_room() => client.lacked_room.store(true, Ordering::Relaxed),
            Ok(_) if follows_refusal => client.lacked_room.store(false, Ordering::Relaxed),
            _ => {}
        }
        if let Some(error) = sending.broken() {
            // The node was not to blame.
            return Err(error).with_context(|| format!("read {}: nothing was stored", upload.source));
        }
        if let Err(error) = &receipt
            && !matches!(change, Change::Append { .. })
            && sending.note_timeout(client, error, length.unwrap_or(0))
            && self.exceeds_body_limit(length)
            // A body that was sent to its end may have been stored. The attempt that settles this goes in parts.
            && (error.effect() == Effect::NotApplied || Some(sending.cancel()) < body_length)
        {
            return Err(OversizedBodyError::TimedOut.into());
        }
        if let Err(error) = &receipt
            && length > Some(parts::PART)
            && let Some(body_length) = body_length
            && !matches!(change, Change::Append { .. })
            && let Some(oversized) = OversizedBodyError::of(error, &sending, body_length)
        {
            return Err(oversized.into());
        }
        receipt.with_context(|| FileStep::new("put", &upload.name))
    }

    /// The number of bytes to send, if that is known.
    pub(super) fn length(self) -> Result<Option<u64>> {
        if let Change::Ranges { ranges, .. } = self.change {
            return Ok(Some(ranges.iter().map(|range| range.end - range.start).sum()));
        }
        match &self.upload.source {
            Source::Bytes(bytes) => Ok(Some(bytes.len() as u64)),
            Source::Stdin | Source::Piped(_) => Ok(None),
            Source::File(path) => {
                let metadata = match self.snapshot {
                    Some(snapshot) => snapshot.metadata.clone(),
                    None => path.metadata().with_context(|| format!("open {}", path.display()))?,
                };
                // A named pipe or device has no length, and the files of /proc report 0 although they are not empty.
                Ok((metadata.is_file() && metadata.len() > 0).then_some(metadata.len()))
            }
        }
    }

    /// Whether it is sent in parts, which have retries of their own.
    pub(super) fn is_multipart(self) -> Result<bool> {
        Ok(match (self.change, &self.upload.source) {
            (Change::Whole, Source::Piped(_)) => true,
            (Change::Whole, Source::File(_)) => self.length()? >= Some(LARGE),
            (Change::Ranges { size, .. }, _) => *size >= LARGE && self.length()? == Some(*size),
            _ => false,
        })
    }

    async fn open(self, length: Option<u64>) -> Result<Blocks> {
        let source = &self.upload.source;
        let opening = || format!("open {source}");
        Ok(match (source, self.change) {
            (Source::File(path), Change::Ranges { ranges, .. }) => {
                read_ranges(File::open(path).with_context(opening)?, ranges.clone())
            }
            (_, Change::Ranges { .. }) => bail!("only a file can be sent in ranges"),
            (Source::File(path), _) => {
                let file = tokio::fs::File::open(path).await.with_context(opening)?;
                match length.map(|length| 0..length) {
                    Some(whole) => read_ranges(file.into_std().await, vec![whole]),
                    None => {
                        let mut pipe = BufReader::new(file);
                        if self.upload.refuses_empty_pipe && self.snapshot.is_none() {
                            let first = pipe.fill_buf().await.with_context(|| format!("read {source}"))?;
                            ensure!(!first.is_empty(), EmptyPipeError);
                        }
                        read_pipe(pipe)
                    }
                }
            }
            (Source::Bytes(bytes), _) => in_memory(bytes.clone()),
            (Source::Stdin, _) => read_pipe(tokio::io::stdin()),
            (Source::Piped(first), _) => {
                in_memory(first.clone()).chain(read_pipe(tokio::io::stdin())).boxed()
            }
        })
    }
}

/// The header `Kepler-Attributes`, which is encoded like a query string.
fn as_query(attributes: &Attributes) -> String {
    if attributes.is_empty() {
        // Some proxies drop an empty header, and a patch without the header keeps the stored attributes.
        return "&".to_owned();
    }
    let pairs = attributes.iter().map(|(key, value)| {
        format!("{}={}", percent_encode(key.as_bytes(), ESCAPED), percent_encode(value, ESCAPED))
    });
    pairs.collect::<Vec<_>>().join("&")
}
