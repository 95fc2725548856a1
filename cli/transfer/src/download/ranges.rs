//! Reads byte ranges of a version by its name.
//!
//! Consecutive ranges share one response. If that breaks off, the read goes on at the same byte, through the next node.
//! A proxy may ignore `Range` and send the whole file: then the bytes before the range are skipped.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use bytes::{Bytes, BytesMut};
use kepler_protocol::api::endpoint::GetFile;
use kepler_protocol::chunk::ChunkId;
use kepler_requests::{Client, ErrorExt as _, Failure};
use reqwest::{Response, StatusCode};
use tokio::sync::Mutex;
use tokio::task::coop::unconstrained;

use super::{ReplacedVersionError, lacks_chunk, untrusted};
use crate::remote::Remote;

/// The ranged requests for one version.
pub struct Ranges<'a> {
    client: &'a Client,
    file: &'a Remote,
    /// The response that has further bytes. Reads get the lock in the order in which they asked for it.
    open: Mutex<Option<Body<'a>>>,
    /// Whether a response has shown that `Range` is not ignored.
    serves_ranges: AtomicBool,
}

impl<'a> Ranges<'a> {
    pub fn new(client: &'a Client, file: &'a Remote) -> Self {
        Self { client, file, open: Mutex::new(None), serves_ranges: AtomicBool::new(false) }
    }

    /// Reads `range`, which has at most the size of a chunk. A new request asks for the bytes up to `run_end`.
    pub async fn read(&self, range: Range<u64>, run_end: u64) -> Result<Bytes> {
        // If Tokio made reads yield before they queue, they could come back in another order.
        let mut open = unconstrained(self.open.lock()).await;
        if open.is_none() && run_end == range.end && self.serves_ranges.load(Ordering::Relaxed) {
            // No other read can share this response, so none has to wait for it.
            drop(open);
            return self.read_from(&mut None, range, run_end).await;
        }
        self.read_from(&mut open, range, run_end).await
    }

    async fn read_from(
        &self,
        open: &mut Option<Body<'a>>,
        mut range: Range<u64>,
        mut run_end: u64,
    ) -> Result<Bytes> {
        let mut failover = self.client.failover();
        let mut bytes = BytesMut::with_capacity(usize::try_from(range.end - range.start)?);
        loop {
            let is_run = run_end > range.end;
            let reused = open.take().filter(|body| body.covers(&range));
            let is_alone = !is_run && reused.is_none();
            let mut body = match reused {
                Some(body) => body,
                None => match self.request(range.start..run_end).await {
                    // The chunk that is lost may be a later one.
                    Err(error) if is_run && lacks_chunk(&error) => {
                        run_end = range.end;
                        continue;
                    }
                    body => body?,
                },
            };
            let error = match body.read(&range, &mut bytes).await {
                Ok(()) => {
                    if !body.left.is_empty() && !body.has_better_node().await {
                        *open = Some(body);
                    }
                    return Ok(bytes.freeze());
                }
                Err(error) => error,
            };
            let Some(failure @ Failure::Unreachable { .. }) = error.failure() else { return Err(error) };
            self.client.nodes.pass_over(body.node);
            // Progress costs no retry, because a healthy node closes a response whose reader has paused.
            let has_advanced = body.left.start > range.start;
            range.start = range.start.max(body.left.start);
            if range.is_empty() {
                return Ok(bytes.freeze());
            }
            // A node also ends a response when it gets to a lost chunk. Asked for that chunk alone, it says so.
            if is_alone && !has_advanced && !failover.next(failure).await {
                return Err(error);
            }
            run_end = range.end;
        }
    }

    async fn request(&self, range: Range<u64>) -> Result<Body<'a>> {
        let Self { client, file, .. } = *self;
        let mut call =
            client.call(GetFile { version: file.version.clone(), ..GetFile::new(file.name.clone()) });
        if range != (0..file.size) {
            call = call.header("Range", format!("bytes={}-{}", range.start, range.end - 1));
        }
        let response = call.response().await.map_err(|error| ReplacedVersionError::explain(file, error))?;
        client.note_consistency(response.headers());
        let header = |name: &str| response.headers().get(name).and_then(|value| value.to_str().ok());
        let root: Option<ChunkId> = header("kepler-cid").and_then(|cid| cid.parse().ok());
        ensure!(root == Some(file.root), ReplacedVersionError(file.name.clone()));
        let left = match response.status() {
            StatusCode::PARTIAL_CONTENT => {
                self.serves_ranges.store(true, Ordering::Relaxed);
                header("content-range").and_then(parse_content_range)
            }
            _ => Some(0..file.size),
        };
        let left = left.ok_or_else(|| untrusted("it has no valid Content-Range"))?;
        let node = client.nodes.current();
        Ok(Body { client, node, response, left, unread: Bytes::new(), node_checked: Instant::now() })
    }
}

/// Parses `bytes FIRST-LAST/SIZE`.
fn parse_content_range(header: &str) -> Option<Range<u64>> {
    let (range, _size) = header.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = range.split_once('-')?;
    Some(first.parse().ok()?..last.parse::<u64>().ok()?.checked_add(1)?)
}

/// A response that is read one range at a time.
struct Body<'a> {
    client: &'a Client,
    /// The number of the node that sends it.
    node: usize,
    response: Response,
    /// The bytes of the file that it has yet to deliver.
    left: Range<u64>,
    /// The rest of the last piece that arrived.
    unread: Bytes,
    /// When the node was last known to be the best.
    node_checked: Instant,
}

impl Body<'_> {
    fn covers(&self, range: &Range<u64>) -> bool {
        self.left.start <= range.start && range.end <= self.left.end
    }

    /// Whether the node has become slow or unfit since the response began, and requests go to another one.
    async fn has_better_node(&mut self) -> bool {
        const CHECK_EVERY: Duration = Duration::from_secs(10);
        if self.node_checked.elapsed() < CHECK_EVERY {
            return false;
        }
        self.client.prefer_fit_node().await;
        self.node_checked = Instant::now();
        self.client.nodes.current() != self.node
    }

    /// Appends `range` to `bytes`, which keeps what has arrived before a failure.
    async fn read(&mut self, range: &Range<u64>, bytes: &mut BytesMut) -> Result<()> {
        ensure!(self.covers(range), untrusted("it has another range than was requested"));
        while self.left.start < range.start {
            self.take_up_to(range.start).await?;
        }
        while self.left.start < range.end {
            bytes.extend_from_slice(&self.take_up_to(range.end).await?);
        }
        if self.left.is_empty() {
            // Reading the end of the response also lets its connection be reused.
            let surplus = self.client.piece(&mut self.response).await?.unwrap_or_default();
            ensure!(self.unread.is_empty() && surplus.is_empty(), untrusted("it is longer than the file"));
        }
        Ok(())
    }

    /// The next bytes that arrive, but none from the offset `end` on.
    async fn take_up_to(&mut self, end: u64) -> Result<Bytes> {
        if self.unread.is_empty() {
            let piece = self.client.piece(&mut self.response).await?;
            self.unread = piece.ok_or_else(|| untrusted("it is shorter than the file"))?;
            if let Some(limiter) = &self.client.limiter {
                limiter.pace_answer(self.unread.len()).await;
            }
        }
        let length = (self.unread.len() as u64).min(end - self.left.start);
        self.left.start += length;
        Ok(self.unread.split_to(length as usize))
    }
}
