//! Bodies on their way in and out.
//!
//! Invariants: an upload ends cleanly only if every byte that was announced came and the
//! connection still stands, so a truncated upload never looks whole; the same holds for its checksums; a client may be slow, but
//! neither silent nor endlessly slow; pieces of an upload have at most [`PIECE`] bytes and the next one is read
//! only when the last was taken.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use kepler_service::{Body, BodyError, ByteStream};
use tokio::sync::{Mutex, OwnedSemaphorePermit};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use warp::http::header::{self, HeaderMap};

use crate::digests::Digests;
use crate::error::Failure;
use crate::{Limits, ListenerState};

/// The largest piece of a body that is handed on at once, in bytes.
pub const PIECE: usize = 256 << 10;

/// An upload with its limits.
pub struct Upload {
    shared: Arc<ListenerState>,
    raw: BoxStream<'static, Result<Bytes, String>>,
    received: u64,
    /// The `Content-Length`, if there is one.
    pub announced: Option<u64>,
    max: u64,
    digests: Digests,
    /// How long it took to send what was asked for.
    waited: Duration,
    /// Cancelled when the request's handler is gone, which means that its connection is.
    gone: CancellationToken,
}

impl Upload {
    /// The body of a request with these headers, whose handler is there until `gone`.
    pub fn new(
        shared: Arc<ListenerState>,
        body: impl Stream<Item = Result<impl Buf, impl std::fmt::Display>> + Send + 'static,
        headers: &HeaderMap,
        gone: CancellationToken,
    ) -> Self {
        // hyper has checked that there is at most one and that it is a number.
        let length = headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok());
        Self {
            // Copies nothing: what hyper gives are `Bytes`.
            raw: body
                .map_ok(|mut piece| piece.copy_to_bytes(piece.remaining()))
                .map_err(|error| error.to_string())
                .boxed(),
            received: 0,
            announced: length.and_then(|length| length.parse().ok()),
            max: shared.config.limits.max_file_bytes,
            digests: Digests::default(),
            shared,
            waited: Duration::ZERO,
            gone,
        }
    }

    /// Makes the body end with an error unless it matches the checksums in `headers`.
    ///
    /// # Errors
    /// 400: a checksum is malformed, or its algorithm is unknown.
    pub fn expect_checksums(&mut self, headers: &HeaderMap) -> Result<(), Failure> {
        self.digests = Digests::announced_in(headers)?;
        Ok(())
    }

    pub(crate) const fn has_checksum(&self) -> bool {
        !self.digests.is_empty()
    }

    /// Reads a small body whole, such as one of JSON.
    ///
    /// # Errors
    /// 413 beyond `max` bytes, 408 beyond the limit for small bodies, 400 where it breaks off.
    pub async fn collect(&mut self, max: usize) -> Result<Vec<u8>, Failure> {
        let deadline = self.shared.config.limits.small_body;
        match timeout(deadline, self.read_whole(max)).await {
            Ok(whole) => Ok(whole?),
            Err(_) => Err(Failure::timeout(format!("the request body did not arrive within {deadline:?}"))),
        }
    }

    /// Reads a body of at most `max` bytes, which may arrive as slowly as a file.
    pub(crate) async fn read_whole(&mut self, max: usize) -> Result<Vec<u8>, BodyError> {
        self.max = max as u64;
        let mut whole = Vec::new();
        while let Some(bytes) = self.next().await? {
            whole.extend_from_slice(&bytes);
        }
        Ok(whole)
    }

    /// The body as services take it. Whoever stops waiting for a piece misses none. `slot` is given back once it was read.
    pub fn into_body(self, slot: Option<OwnedSemaphorePermit>) -> Body {
        in_pieces(stream::try_unfold((self, slot), |(mut upload, slot)| async move {
            upload.next().await.map(|next| next.map(|bytes| (bytes, (upload, slot))))
        }))
    }

    /// The next bytes; `None` once all have come.
    async fn next(&mut self) -> Result<Option<Bytes>, BodyError> {
        let Limits { body_idle, body_slow_grace, body_min_bytes_per_second, .. } = self.shared.config.limits;
        // The bytes so far allow for some waiting.
        let earned = Duration::from_secs(self.received / body_min_bytes_per_second.max(1));
        let left = body_slow_grace.saturating_add(earned).saturating_sub(self.waited);
        let asked = Instant::now();
        let next = timeout(left.min(body_idle), self.raw.next()).await;
        self.waited += asked.elapsed();
        match next {
            Ok(Some(Ok(bytes))) => {
                self.received += bytes.len() as u64;
                self.shared.metrics.http.bytes_in.inc_by(bytes.len() as u64);
                self.digests.update(&bytes);
                // A reader that knows the length need not ask for the end.
                if self.announced == Some(self.received) {
                    self.digests.verify()?;
                }
                if self.received > self.max { Err(BodyError::TooLarge(self.max)) } else { Ok(Some(bytes)) }
            }
            Ok(Some(Err(error))) => Err(BodyError::Broken(error)),
            // The HTTP library closes the stream without an error when it drops the connection.
            Ok(None) => match self.announced {
                Some(announced) if announced != self.received => Err(BodyError::Broken(format!(
                    "received {} of the {announced} announced bytes",
                    self.received
                ))),
                _ if self.gone.is_cancelled() => {
                    Err(BodyError::Broken("the connection was closed".to_owned()))
                }
                _ => self.digests.verify().map(|()| None),
            },
            Err(_) if left >= body_idle => Err(BodyError::Idle(body_idle)),
            Err(_) => Err(BodyError::Slow { received: self.received, waited: self.waited }),
        }
    }
}

/// A body as several, one behind another, to be read in this order. The last has what the others leave, and its end is that of
/// the whole.
pub fn cut(body: Body, lengths: impl ExactSizeIterator<Item = u64>) -> Vec<Body> {
    let last = lengths.len().saturating_sub(1);
    let shared = Arc::new(Mutex::new((body, Bytes::new())));
    let part = |(number, length)| {
        let shared = Arc::clone(&shared);
        let length = if number == last { u64::MAX } else { length };
        let next = move |left: u64| {
            let shared = Arc::clone(&shared);
            async move {
                if left == 0 {
                    return Ok(None);
                }
                let (body, rest) = &mut *shared.lock().await;
                if rest.is_empty() {
                    match body.next().await {
                        Some(piece) => *rest = piece?,
                        None => return Ok(None),
                    }
                }
                let taken =
                    rest.split_to(usize::try_from(left).map_or(rest.len(), |left| left.min(rest.len())));
                let left = left - taken.len() as u64;
                Ok::<_, BodyError>(Some((taken, left)))
            }
        };
        stream::try_unfold(length, next).boxed()
    };
    lengths.enumerate().map(part).collect()
}

/// The same bytes in pieces of at most [`PIECE`], none of which is empty.
pub fn in_pieces(bytes: impl Stream<Item = Result<Bytes, BodyError>> + Send + 'static) -> Body {
    let cut = |mut bytes: Bytes| {
        let piece = move || (!bytes.is_empty()).then(|| bytes.split_to(bytes.len().min(PIECE)));
        stream::iter(std::iter::from_fn(piece).map(Ok::<_, BodyError>))
    };
    bytes.map_ok(cut).try_flatten().boxed()
}

/// A file on its way out. An error aborts the connection, so that what a client got is never taken for the whole file.
pub fn download(bytes: ByteStream) -> impl Stream<Item = anyhow::Result<Bytes>> + Send + Sync {
    bytes.map_err(|error| {
        let error = anyhow::Error::new(error);
        tracing::warn!(error = format!("{error:#}"), "a download was interrupted");
        error
    })
}
