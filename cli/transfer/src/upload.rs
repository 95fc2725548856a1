//! A file's way to a node.
//!
//! An upload may take hours and its source may be a pipe that pauses, so no deadline covers the whole.
//! What is bounded is the node's silence: from a piece handed over to the next one asked for, and
//! from the last piece to the answer.

mod again;
mod parts;
pub mod patch;
pub mod snapshot;

use std::fs::Metadata;
use std::io::Cursor;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};
use std::{fmt, io};

use anyhow::{Context as _, Result};
use bytes::Bytes;
use futures::{Stream, TryStreamExt as _};
use indicatif::ProgressBar;
use kepler_protocol::api::{self, Receipt};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::name::Name;
pub use kepler_requests::Condition;
use kepler_requests::bandwidth::Limiter;
use kepler_requests::{Cause, Client, Effect, Failure, SILENCE};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use reqwest::{Body, Method};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio_util::io::ReaderStream;

use self::again::{Found, again};
pub use self::parts::LARGE;
use self::snapshot::{Changed, Snapshot};
use crate::compare::is_same;
use crate::remote::look_up;

/// What is stored, and how.
#[derive(Clone)]
pub struct Upload {
    /// Where its bytes come from.
    pub source: Source,
    /// The name to store them under.
    pub name: Name,
    /// Add the bytes to those that are there, which must be the version of `condition`: then it is never done twice.
    pub append: bool,
    /// The MIME type; guessed from the name if not given.
    pub content_type: Option<String>,
    /// What must be reached before the answer.
    pub durability: api::Durability,
    /// What must hold of the name.
    pub condition: Condition,
    /// What is kept beside the bytes.
    pub attributes: Attributes,
}

impl Upload {
    /// The MIME type that the file is stored with.
    fn mime_type(&self) -> Option<String> {
        self.content_type.clone().or_else(|| content_type(&self.name))
    }
}

/// Where the bytes of a file come from.
#[derive(Clone)]
pub enum Source {
    /// There are none: for links and folders.
    Nothing,
    /// Whatever is piped in.
    Stdin,
    /// What was piped in so far, and whether more comes.
    Piped(Bytes, bool),
    /// A file, device or named pipe.
    File(PathBuf),
}

impl Source {
    /// Begins to read what is piped in: all of it, where that is not much.
    ///
    /// # Errors
    /// It cannot be read.
    pub async fn piped() -> Result<Self> {
        let first = parts::read_part(&mut tokio::io::stdin()).await;
        let first = first.context("read standard input: nothing was stored")?;
        let more = first.len() as u64 >= parts::PART;
        Ok(Self::Piped(first, more))
    }

    /// Whether it can be read again.
    pub fn is_kept(&self) -> bool {
        match self {
            Self::Nothing | Self::Piped(_, false) => true,
            Self::Stdin | Self::Piped(_, true) => false,
            Self::File(path) => path.is_file(),
        }
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Nothing => f.write_str("nothing"),
            Self::Stdin | Self::Piped(..) => f.write_str("standard input"),
            Self::File(path) => path.display().fmt(f),
        }
    }
}

/// The pauses before a file that changed while it was read is sent again.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];

/// Stores a source that other programs may be writing to. A file is published only if it was the same from its first byte
/// to its last; otherwise it is sent again. `attributes` describes the state of the file that is sent.
///
/// # Errors
/// As [`store`], or the file changed every time.
pub async fn store_stable(
    client: &Client,
    upload: &Upload,
    attributes: impl Fn(&Metadata) -> Result<Attributes>,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let Source::File(path) = &upload.source else { return store(client, upload, bar).await };
    let mut pauses = RETRY_PAUSES.into_iter();
    loop {
        let snapshot = Snapshot::take(path).await.with_context(|| format!("open {}", path.display()))?;
        let Some(snapshot) = snapshot else { return store(client, upload, bar).await };
        let upload = Upload { attributes: attributes(&snapshot.metadata)?, ..upload.clone() };
        match send(client, &upload, Some(&snapshot), bar).await {
            Err(error) if Changed::caused(&error) => {}
            stored => return stored,
        }
        let Some(pause) = pauses.next() else {
            anyhow::bail!(
                "{} changed while it was read, in {} attempts, and was not stored: stop the program that writes it, or \
                 store a copy",
                path.display(),
                RETRY_PAUSES.len() + 1
            );
        };
        tokio::time::sleep(pause).await;
    }
}

/// Stores a source that does not change meanwhile; `bar` counts its bytes as they are sent.
///
/// If a node fails and there are others, the file is sent again, unless it was stored and has been replaced since.
///
/// # Errors
/// As [`Client::send`]; or the source cannot be read, and nothing was stored.
pub async fn store(client: &Client, upload: &Upload, bar: &ProgressBar) -> Result<Receipt> {
    send(client, upload, None, bar).await
}

async fn send(
    client: &Client,
    upload: &Upload,
    snapshot: Option<&Snapshot>,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let began = Instant::now();
    let mut condition = upload.condition.clone();
    let piped;
    let source = match &upload.source {
        Source::Stdin => {
            piped = Source::piped().await?;
            &piped
        }
        source => source,
    };
    match source {
        Source::Piped(first, true) if !upload.append => {
            return parts::store_pipe(client, upload, first.clone(), tokio::io::stdin(), bar).await;
        }
        Source::File(path) if !upload.append => {
            let length = path.metadata().ok().filter(|file| file.is_file()).map_or(0, |file| file.len());
            if length >= LARGE {
                return parts::store_file(client, upload, path, length, snapshot, bar).await;
            }
        }
        _ => {}
    }
    if !source.is_kept() {
        // It can be read once: who is down is found out before.
        if client.nodes.count() > 1 {
            client.send(client.request(Method::GET, "/readyz")).await?;
        }
        return attempt(client, upload, source, snapshot, &condition, bar).await;
    }
    for _ in 1..client.nodes.count() {
        let error = match attempt(client, upload, source, snapshot, &condition, bar).await {
            Ok(receipt) => return Ok(receipt),
            Err(error) => error,
        };
        match error.downcast_ref::<Failure>() {
            Some(failure) if failure.can_repeat(false) => {}
            Some(failure) if failure.effect() != Effect::NotApplied => {
                let found = look(client, upload, source).await;
                match found.ok().and_then(|found| again(&condition, found, began.elapsed())) {
                    Some(next) => condition = next,
                    None => return Err(error),
                }
            }
            _ => return Err(error),
        }
    }
    attempt(client, upload, source, snapshot, &condition, bar).await
}

/// The MIME type that a name suggests.
pub fn content_type(name: &Name) -> Option<String> {
    mime_guess::from_path(name.as_str()).first_raw().map(str::to_owned)
}

/// What is at the name of an upload, compared with what was to be there.
async fn look(client: &Client, upload: &Upload, source: &Source) -> Result<Option<Found>> {
    let remote = match look_up(client, &upload.name, None).await {
        Err(error) if Cause::of(&error) == Cause::NotFound => return Ok(None),
        remote => remote?,
    };
    let same = match source {
        _ if upload.append => false,
        Source::File(path) => {
            let file = std::fs::File::open(path).with_context(|| format!("open {}", path.display()))?;
            is_same(client, &remote, file.metadata()?.len(), file).await?
        }
        Source::Piped(bytes, _) => is_same(client, &remote, bytes.len() as u64, &bytes[..]).await?,
        Source::Nothing | Source::Stdin => remote.size == 0,
    };
    let version = remote.version.context("the node returned no version")?;
    Ok(Some(Found { version, same, age: remote.age }))
}

/// Sends a file to one node.
async fn attempt(
    client: &Client,
    upload: &Upload,
    source: &Source,
    snapshot: Option<&Snapshot>,
    condition: &Condition,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let method = if upload.append { Method::PATCH } else { Method::PUT };
    let mut request = client.upload(method, &Client::file_path(&upload.name));
    request = condition.put_on(request.query(&[("durability", upload.durability)]));
    if let Some(content_type) = upload.mime_type()
        && !upload.append
    {
        request = request.header("Content-Type", content_type);
    }
    if !upload.attributes.is_empty() {
        request = request.header("Kepler-Attributes", as_query(&upload.attributes));
    }
    let length = match source {
        Source::Nothing => Some(0),
        Source::Piped(bytes, false) => Some(bytes.len() as u64),
        Source::Stdin | Source::Piped(_, true) => None,
        Source::File(path) => {
            let metadata = path.metadata().with_context(|| format!("open {}", path.display()))?;
            // A named pipe or device has no length to announce, and the files of /proc say 0 and are not empty.
            Some(metadata.len()).filter(|length| metadata.is_file() && *length > 0)
        }
    };
    if let Some(length) = length {
        request = request.header("Content-Length", length);
    }
    let _admitted = client.admit(length).await;
    let reader: Pin<Box<dyn AsyncRead + Send>> = match source {
        Source::Nothing => Box::pin(tokio::io::empty()),
        Source::Stdin => Box::pin(tokio::io::stdin()),
        Source::Piped(first, true) => Box::pin(Cursor::new(first.clone()).chain(tokio::io::stdin())),
        Source::Piped(bytes, false) => Box::pin(Cursor::new(bytes.clone())),
        Source::File(path) => {
            Box::pin(tokio::fs::File::open(path).await.with_context(|| format!("open {}", path.display()))?)
        }
    };
    transmit(client, upload, request, pieces(reader, length, snapshot.cloned(), client.limiter.clone()), bar)
        .await
}

/// Sends a request with `pieces` as its body, and gives up if the node stalls.
async fn transmit(
    client: &Client,
    upload: &Upload,
    request: reqwest::RequestBuilder,
    pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
    bar: &ProgressBar,
) -> Result<Receipt> {
    let (sending, body) = Sending::new(pieces, bar);
    let node = client.nodes.current();
    let answer = async { client.parse(client.send(request.body(body)).await?).await };
    let receipt = tokio::select! {
        receipt = answer => receipt,
        () = client.idle_after(node, || sending.stalled(SILENCE)) => {
            client.nodes.pass_over(node);
            Err(client.silent(&format!("it made no progress for {SILENCE:?}")).into())
        }
    };
    if receipt.is_err() {
        bar.dec(sending.sent());
    }
    match sending.broken() {
        // The node was not to blame.
        Some(error) => Err(error).with_context(|| format!("read {}: nothing was stored", upload.source)),
        None => receipt.with_context(|| format!("put {}", upload.name)),
    }
}

/// Attributes as their header has them: written like a query.
pub fn as_query(attributes: &Attributes) -> String {
    let pairs = attributes.iter().map(|(key, value)| {
        format!("{}={}", percent_encode(key.as_bytes(), PLAIN), percent_encode(value, PLAIN))
    });
    pairs.collect::<Vec<_>>().join("&")
}

/// What stays as it is in a query.
const PLAIN: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b'/');

/// Bytes read from a file or a pipe at a time.
const PIECE: usize = 256 << 10;

/// Reads `length` bytes of `source`, or all that it has, at the pace of `limiter`.
///
/// The end is held back until `snapshot` is verified: a node publishes nothing of an incomplete request.
fn pieces(
    source: impl AsyncRead + Send + 'static,
    length: Option<u64>,
    snapshot: Option<Snapshot>,
    limiter: Option<Arc<Limiter>>,
) -> impl Stream<Item = io::Result<Bytes>> + Send + 'static {
    let size = limiter.as_ref().map_or(PIECE, |limiter| limiter.piece().min(PIECE));
    let reader = Box::pin(ReaderStream::with_capacity(source.take(length.unwrap_or(u64::MAX)), size));
    futures::stream::try_unfold(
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

#[derive(Clone, Copy)]
enum Waiting {
    /// For the file or pipe.
    Source,
    /// For the node, since then.
    Node(Instant),
}

struct State {
    waiting: Waiting,
    /// Bytes.
    sent: u64,
    broken: Option<io::Error>,
}

/// What is known of an upload under way.
#[derive(Clone)]
struct Sending(Arc<Mutex<State>>);

impl Sending {
    /// An upload of `pieces`, and the request body that sends them.
    fn new(
        pieces: impl Stream<Item = io::Result<Bytes>> + Send + 'static,
        bar: &ProgressBar,
    ) -> (Self, Body) {
        let upload = Self(Arc::new(Mutex::new(State {
            waiting: Waiting::Node(Instant::now()),
            sent: 0,
            broken: None,
        })));
        let (state, bar) = (upload.clone(), bar.clone());
        let mut pieces = Box::pin(pieces);
        let mut sent = 0;
        let stream = futures::stream::poll_fn(move |context| {
            let polled = pieces.as_mut().poll_next(context);
            state.note(match &polled {
                Poll::Pending => Waiting::Source,
                Poll::Ready(_) => Waiting::Node(Instant::now()),
            });
            polled.map(|piece| {
                piece.map(|piece| match piece {
                    Ok(piece) => {
                        sent += piece.len() as u64;
                        state.0.lock().sent = sent;
                        bar.inc(piece.len() as u64);
                        Ok(piece)
                    }
                    Err(error) => {
                        let told = io::Error::new(error.kind(), error.to_string());
                        state.0.lock().broken = Some(error);
                        Err(told)
                    }
                })
            })
        });
        (upload, Body::wrap_stream(stream))
    }

    fn note(&self, waiting: Waiting) {
        self.0.lock().waiting = waiting;
    }

    /// Bytes handed over so far.
    fn sent(&self) -> u64 {
        self.0.lock().sent
    }

    /// What was wrong with the source, if that is why the upload failed.
    fn broken(&self) -> Option<io::Error> {
        self.0.lock().broken.take()
    }

    /// Ends when the node has done nothing for `patience`.
    async fn stalled(&self, patience: Duration) {
        loop {
            let waiting = self.0.lock().waiting;
            let left = match waiting {
                Waiting::Source => patience,
                Waiting::Node(since) => patience.saturating_sub(since.elapsed()),
            };
            if left.is_zero() {
                return;
            }
            tokio::time::sleep(left).await;
        }
    }
}

#[cfg(test)]
mod tests;
