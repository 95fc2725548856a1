//! The body of an upload, and its progress.
//!
//! An upload may take hours, and its source may be a pipe that pauses, so no deadline covers the whole. What is bounded is
//! the node's silence: from one piece to the request for the next, and from the last piece to the answer.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use indicatif::ProgressBar;
use kepler_requests::bandwidth::Limiter;
use kepler_requests::{Client, ErrorExt as _, SILENCE, body_limit};
use parking_lot::Mutex;
use reqwest::Body;
use tokio::io::AsyncRead;
use tokio::task::spawn_blocking;
use tokio_util::io::ReaderStream;

use super::snapshot::Snapshot;

/// Bytes sent at a time.
const PIECE: usize = 256 << 10;

/// Bytes read from a file at a time. Each read is handed to another thread.
const BLOCK: usize = 1 << 20;

/// The bytes of an upload, in buffers that are sent without a copy.
pub type Blocks = BoxStream<'static, io::Result<Bytes>>;

/// Sends `source`, which has `length` bytes unless it has shrunk, at the pace of `limiter`.
///
/// The end is held back until `snapshot` is verified: a node publishes nothing of an incomplete request.
pub fn pieces(
    source: Blocks,
    length: Option<u64>,
    snapshot: Option<Snapshot>,
    limiter: Option<Arc<Limiter>>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let size = limiter.as_ref().map_or(PIECE, |limiter| limiter.piece().min(PIECE));
    let reader = source.map_ok(move |block| split(block, size)).try_flatten();
    stream::try_unfold(
        (reader, 0, snapshot, limiter),
        move |(mut reader, read, mut snapshot, limiter)| async move {
            let piece = reader.try_next().await?;
            let read = read + piece.as_ref().map_or(0, |piece| piece.len() as u64);
            if let Some(snapshot) = snapshot.take_if(|_| piece.is_none() || Some(read) == length) {
                snapshot.verify().await?;
            }
            let Some(piece) = piece else {
                return match length.filter(|length| read < *length) {
                    Some(length) => {
                        Err(io::Error::other(format!("the file shrank from {length} to {read} bytes")))
                    }
                    None => Ok(None),
                };
            };
            if let Some(limiter) = &limiter {
                limiter.pace(piece.len()).await;
            }
            Ok(Some((piece, (reader, read, snapshot, limiter))))
        },
    )
}

fn split(block: Bytes, size: usize) -> Blocks {
    let starts = (0..block.len()).step_by(size);
    stream::iter(starts.map(move |start| Ok(block.slice(start..block.len().min(start + size))))).boxed()
}

pub fn in_memory(bytes: impl Into<Bytes>) -> Blocks {
    stream::iter([Ok(bytes.into())]).boxed()
}

/// Reads a source of unknown length to its end.
pub fn read_pipe(pipe: impl AsyncRead + Send + 'static) -> Blocks {
    ReaderStream::with_capacity(pipe, PIECE).boxed()
}

/// Reads ranges of a file, one after another.
pub fn read_ranges(file: File, ranges: Vec<Range<u64>>) -> Blocks {
    let file = Arc::new(file);
    let blocks = ranges.into_iter().flat_map(|Range { start, end }| {
        (start..end).step_by(BLOCK).map(move |start| start..end.min(start + BLOCK as u64))
    });
    let reads = stream::iter(blocks).then(move |block| {
        let file = Arc::clone(&file);
        async move { spawn_blocking(move || read_range(&file, block)).await? }
    });
    reads.boxed()
}

/// Ranges as a parameter lists them, if there are any.
pub fn describe_ranges(ranges: &[Range<u64>]) -> Option<String> {
    let places = ranges.iter().map(|range| format!("{}:{}", range.start, range.end - range.start));
    (!ranges.is_empty()).then(|| places.collect::<Vec<_>>().join(","))
}

/// Returns fewer bytes if the file ends early.
pub fn read_range(mut file: &File, range: Range<u64>) -> io::Result<Bytes> {
    let length = range.end - range.start;
    let mut bytes = Vec::with_capacity(length as usize);
    file.seek(SeekFrom::Start(range.start))?;
    file.take(length).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

#[derive(Clone, Copy)]
enum WaitReason {
    /// For the file or pipe.
    Source,
    /// For the node, since then.
    Node(Instant),
}

struct State {
    waiting: WaitReason,
    /// Bytes.
    sent: u64,
    broken: Option<io::Error>,
    is_cancelled: bool,
}

pub struct UploadProgress {
    state: Arc<Mutex<State>>,
    bar: ProgressBar,
    began: Instant,
}

impl UploadProgress {
    /// An upload of `pieces`, and the request body that sends them.
    pub fn new(
        pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        bar: &ProgressBar,
    ) -> (Self, Body) {
        let state =
            State { waiting: WaitReason::Node(Instant::now()), sent: 0, broken: None, is_cancelled: false };
        let state = Arc::new(Mutex::new(state));
        let sending = Self { state: Arc::clone(&state), bar: bar.clone(), began: Instant::now() };
        let bar = bar.clone();
        let mut pieces = Box::pin(pieces);
        let stream = stream::poll_fn(move |context| {
            let polled = pieces.as_mut().poll_next(context);
            let mut state = state.lock();
            if state.is_cancelled {
                return Poll::Ready(Some(Err(io::Error::other("the upload was cancelled"))));
            }
            state.waiting =
                if polled.is_pending() { WaitReason::Source } else { WaitReason::Node(Instant::now()) };
            match polled {
                Poll::Ready(Some(Ok(piece))) => {
                    state.sent += piece.len() as u64;
                    bar.inc(piece.len() as u64);
                    Poll::Ready(Some(Ok(piece)))
                }
                Poll::Ready(Some(Err(error))) => {
                    let copy = io::Error::new(error.kind(), error.to_string());
                    state.broken = Some(error);
                    Poll::Ready(Some(Err(copy)))
                }
                other => other,
            }
        });
        (sending, Body::wrap_stream(stream))
    }

    /// Waits for the answer to the request with this body, unless the node stalls. A failure takes its bytes off the bar.
    pub async fn watch<T>(&self, client: &Client, answer: impl Future<Output = Result<T>>) -> Result<T> {
        let node = client.nodes.current();
        let answer = tokio::select! {
            answer = answer => answer,
            () = client.idle_after(node, || self.stalled(SILENCE)) => {
                client.nodes.pass_over(node);
                Err(client.silent(&format!("it made no progress for {SILENCE:?}")).into())
            }
        };
        if answer.is_err() {
            self.bar.dec(self.state.lock().sent);
        }
        answer
    }

    /// What was wrong with the source, if that is why the upload failed.
    pub fn broken(&self) -> Option<io::Error> {
        self.state.lock().broken.take()
    }

    /// Sends nothing more, and returns the number of bytes that were sent.
    pub fn cancel(&self) -> u64 {
        let mut state = self.state.lock();
        state.is_cancelled = true;
        state.sent
    }

    /// Whether the `error` of a body of `length` looks like a proxy's time limit. If so, later requests get smaller.
    pub fn note_timeout(&self, client: &Client, error: &anyhow::Error, length: u64) -> bool {
        let Some(failure) = error.failure() else { return false };
        let state = self.state.lock();
        // The time for which a node was silent does not count.
        let moving = match state.waiting {
            WaitReason::Node(since) => since.duration_since(self.began),
            WaitReason::Source => self.began.elapsed(),
        };
        length > body_limit::SMALL_BYTES && client.body_limit.note_failure(failure, state.sent, moving)
    }

    pub fn has_stalled(&self) -> bool {
        matches!(self.state.lock().waiting, WaitReason::Node(since) if since.elapsed() >= SILENCE)
    }

    /// Ends when the node has done nothing for `patience`.
    async fn stalled(&self, patience: Duration) {
        loop {
            let waiting = self.state.lock().waiting;
            let left = match waiting {
                WaitReason::Source => patience,
                WaitReason::Node(since) => patience.saturating_sub(since.elapsed()),
            };
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_that_shrinks_is_told_from_a_node_that_fails() {
        let (upload, body) =
            UploadProgress::new(pieces(in_memory("short"), Some(10), None, None), &ProgressBar::hidden());
        // Nobody listens there: the request fails as soon as it is sent, or when the body does.
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("bound"));
        let sent = reqwest::Client::new().put(url).header("Content-Length", 10).body(body).send();
        assert!(sent.await.is_err());
        let broken = upload.broken().expect("the source is to blame");
        assert!(broken.to_string().contains("shrank from 10 to 5"), "{broken}");
    }

    #[tokio::test]
    async fn a_node_that_asks_for_nothing_is_given_up() {
        let (upload, _body) =
            UploadProgress::new(pieces(in_memory("bytes"), None, None, None), &ProgressBar::hidden());
        let stalled = upload.stalled(Duration::from_millis(20));
        tokio::time::timeout(Duration::from_secs(10), stalled).await.expect("it ends");
        assert!(upload.broken().is_none());
    }

    #[tokio::test]
    async fn a_pipe_that_pauses_is_waited_for() {
        let (upload, _body) =
            UploadProgress::new(pieces(in_memory(""), None, None, None), &ProgressBar::hidden());
        upload.state.lock().waiting = WaitReason::Source;
        let stalled = upload.stalled(Duration::from_millis(5));
        assert!(tokio::time::timeout(Duration::from_millis(100), stalled).await.is_err());
    }
}
