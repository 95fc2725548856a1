//! `/kepler/line/1`: one stream to a peer that its small requests share, instead of a stream each.
//!
//! A stream costs several packets and wake-ups beside what is said on it. On a line, what waits at one
//! moment leaves in one write, and answers come in any order.
//!
//! ```text
//! request   length (32 bits, big-endian, of what follows), id (64 bits), service (8 bits), body
//! answer    length, id, status (0, or the number of a refusal), body
//! ```
//!
//! The service [`PUSH`] takes a small chunk: the length of an offer (32 bits), the offer, the bytes. It is
//! sent whole: asking first whether the peer has it costs more than its bytes.
//!
//! The service [`REFER_PAGE`] adds references, each a chunk and a dot. Its answer has a byte for each: 1 if that was done, else 0.
//!
//! The services of the module `shards` ask which pieces of chunks the peer holds, and add a reference to shards.
//!
//! Invariants: no length is trusted before it was compared with its bound; what a line holds for requests
//! of the peer counts in the budget of calls; a line without requests is closed after a while, so that
//! idle connections end.

pub(super) mod shards;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::future::{Either, select};
use futures::{AsyncRead, AsyncReadExt, AsyncWrite};
use kepler_types::chunk::ChunkId;
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::calls::{self, ANSWERED, said};
use super::codec::{How, Offer, StreamError, encode, within, write_body};
use super::limits::{IDLE, PIECE_BYTES, Server};
use super::{Lane, MAX_BODY_BYTES, OpenError, Peer, Refusal, Service};

/// Chunks up to this size, and calls up to this size, go by line.
pub(super) const LINE_BYTES: usize = 64 << 10;

/// References that a chunk on a line may bring.
pub(super) const LINE_DOTS: usize = 64;

/// The number of the service that takes a chunk; those below are calls.
const PUSH: u8 = 128;

/// A question about more chunks than these does not go on the line of the calls.
pub(super) const LINE_IDS: usize = 64;

/// The number of the service that adds the references of several writes.
const REFER_PAGE: u8 = 132;

/// The most references in one page.
pub const MAX_REFERENCES: usize = 256;

/// Id, and service or status.
const HEAD_BYTES: usize = 9;

/// Requests that wait to be written.
const QUEUE: usize = 256;

/// Requests of one line that are being answered at once.
const MOST_AT_ONCE: usize = 256;

/// Frames that leave in one write at most.
const BATCH: usize = 64;

/// Entries above which those that nobody waits for are forgotten.
const MOST_WAITING: usize = 1024;

/// What is asked on a line.
#[derive(Clone, Debug)]
pub(super) struct Question {
    service: u8,
    head: Bytes,
    tail: Bytes,
}

impl Question {
    pub(super) fn call(service: Service, body: Bytes) -> Self {
        Self { service: service as u8, head: Bytes::new(), tail: body }
    }

    /// A chunk of at most [`LINE_BYTES`] with at most [`LINE_DOTS`] references.
    pub(super) fn push(chunk: &SlicedChunk, dots: &[Dot]) -> Self {
        let offer = encode(&Offer::new(chunk, dots, How::default()));
        Self { service: PUSH, head: offer.into(), tail: chunk.to_bytes() }
    }

    /// At most [`MAX_REFERENCES`] references.
    pub(super) fn refer_page(page: &[(ChunkId, Dot)]) -> Self {
        let body = minicbor::to_vec(page).expect("writing to memory cannot fail");
        Self { service: REFER_PAGE, head: Bytes::new(), tail: body.into() }
    }
}

/// What the peer said, or why it could not be asked.
pub(super) type Answer = Result<Result<Bytes, Refusal>, OpenError>;

/// Who waits for an answer.
type Asker = oneshot::Sender<Answer>;

/// The way onto a line, closed once that has ended.
pub(super) type Line = mpsc::Sender<(Question, Asker)>;

/// Opens a line in a task of its own; what is asked meanwhile waits.
pub(super) fn open(
    opening: impl Future<Output = Result<Lane, OpenError>> + Send + 'static,
    stop: CancellationToken,
    stall: Duration,
) -> Line {
    let (asked, asking) = mpsc::channel(QUEUE);
    tokio::spawn(async move { stop.run_until_cancelled(run(opening, asking, stall)).await });
    asked
}

/// Asks, and waits; the caller sets the deadline.
pub(super) async fn ask(line: Line, question: Question) -> Answer {
    let (asker, answer) = oneshot::channel();
    let ended = || OpenError::Stream("the connection ended".into());
    line.send((question, asker)).await.map_err(|_| ended())?;
    answer.await.unwrap_or_else(|_| Err(ended()))
}

type PendingRequests = Mutex<HashMap<u64, Asker>>;

async fn run(
    opening: impl Future<Output = Result<Lane, OpenError>>,
    mut asking: mpsc::Receiver<(Question, Asker)>,
    stall: Duration,
) {
    let Lane { stream, _load } = match opening.await {
        Ok(lane) => lane,
        Err(error) => {
            // The opening can fail before its first question is queued, and that one must get the cause too.
            while let Some((_, asker)) = asking.recv().await {
                asking.close();
                let _ = asker.send(Err(error.clone()));
            }
            return;
        }
    };
    let (mut reader, mut writer) = stream.split();
    let waiting = PendingRequests::default();
    let reading = read_answers(&mut reader, &waiting);
    let writing = write_questions(&mut writer, &mut asking, &waiting, stall);
    let ended = match select(std::pin::pin!(reading), std::pin::pin!(writing)).await {
        Either::Left((ended, _)) | Either::Right((ended, _)) => ended,
    };
    // Requests that still wait see their sender dropped, and are repeated on another line.
    if let Err(error) = ended {
        debug!(%error, "a shared stream to a peer failed");
    }
}

async fn read_answers(
    io: &mut (impl AsyncRead + Unpin),
    waiting: &PendingRequests,
) -> Result<(), StreamError> {
    let mut frames = Frames::default();
    while let Some(Frame { id, kind, body }) = frames.next(io).await? {
        let asker = waiting.lock().remove(&id);
        if let Some(asker) = asker {
            let _ = asker.send(Ok(said(kind, body)));
        }
    }
    Ok(())
}

async fn write_questions(
    io: &mut (impl AsyncWrite + Unpin),
    asking: &mut mpsc::Receiver<(Question, Asker)>,
    waiting: &PendingRequests,
    stall: Duration,
) -> Result<(), StreamError> {
    let mut next = 0_u64;
    let mut batch = Vec::with_capacity(BATCH);
    let mut buffer = Vec::new();
    loop {
        match tokio::time::timeout(IDLE / 2, asking.recv_many(&mut batch, BATCH)).await {
            Ok(0) => return Ok(()),
            Ok(_) => gather(asking, &mut batch).await,
            Err(_) if waiting.lock().is_empty() => return Ok(()),
            Err(_) => continue,
        }
        {
            let mut waiting = waiting.lock();
            for (question, asker) in batch.drain(..) {
                if asker.is_closed() {
                    continue; // it gave up
                }
                next += 1;
                waiting.insert(next, asker);
                put_frame(&mut buffer, next, question.service, &question.head, &question.tail);
            }
            if waiting.len() > MOST_WAITING {
                waiting.retain(|_, asker| !asker.is_closed());
            }
        }
        write(io, &mut buffer, stall).await?;
    }
}

/// Lets the tasks that are ready run first, and adds what they have to say to the batch. Tokio runs a task that was just woken
/// before all others, so each frame would else leave in a packet of its own.
async fn gather<T>(queue: &mut mpsc::Receiver<T>, batch: &mut Vec<T>) {
    tokio::task::yield_now().await;
    let room = BATCH.saturating_sub(batch.len());
    batch.extend(std::iter::from_fn(|| queue.try_recv().ok()).take(room));
}

/// Answers what a peer asks on a line that it opened, until it ends.
pub(super) async fn serve(
    io: impl AsyncRead + AsyncWrite + Unpin,
    from: Peer,
    server: &Arc<Server>,
) -> Result<(), StreamError> {
    let (mut reader, mut writer) = io.split();
    let (answers, mut answered) = mpsc::channel::<(u64, u8, Bytes, Option<OwnedSemaphorePermit>)>(BATCH);
    let reading = async move {
        let turns = Arc::new(Semaphore::new(MOST_AT_ONCE));
        let mut frames = Frames::default();
        loop {
            // Whoever asks nothing closes the line; one that is merely forgotten is closed from here.
            let next = within(IDLE * 2, frames.next(&mut reader));
            // Whoever stops answers what it has heard, and listens no more.
            let Some(frame) = server.stop.run_until_cancelled(next).await else { return Ok(()) };
            let Some(Frame { id, kind, body }) = frame? else { return Ok(()) };
            let turn = turns.clone().acquire_owned().await.expect("never closed");
            let share = server.share(body.len()).await;
            let server = server.clone();
            let answers = answers.clone();
            server.tasks.clone().spawn(async move {
                let _turn = turn;
                let _busy = server.counters.serving.clone();
                let result = match share {
                    Ok(_share) => answer(kind, body, from, &server).await,
                    Err(busy) => Err(busy),
                };
                let (status, body, share) = match result {
                    Ok(body) if body.is_empty() => (ANSWERED, body, None),
                    Ok(body) => match server.share(body.len()).await {
                        // It is held until the answer is written: whoever asks and does not read is held back.
                        Ok(share) => (ANSWERED, body, Some(share)),
                        Err(_) if server.stop.is_cancelled() => (ANSWERED, body, None),
                        Err(busy) => (busy as u8, Bytes::new(), None),
                    },
                    Err(refusal) => (refusal as u8, Bytes::new(), None),
                };
                // The line may have ended meanwhile.
                let _ = answers.send((id, status, body, share)).await;
            });
        }
    };
    let writing = async {
        let mut batch = Vec::with_capacity(BATCH);
        let mut buffer = Vec::new();
        while answered.recv_many(&mut batch, BATCH).await > 0 {
            gather(&mut answered, &mut batch).await;
            for (id, status, body, _share) in batch.drain(..) {
                put_frame(&mut buffer, id, status, &[], &body);
                if buffer.len() >= PIECE_BYTES {
                    write(&mut writer, &mut buffer, server.limits.stall).await?;
                }
            }
            write(&mut writer, &mut buffer, server.limits.stall).await?;
        }
        Ok(())
    };
    match select(Box::pin(reading), std::pin::pin!(writing)).await {
        // Writing ends once all that was asked is answered.
        Either::Left((Ok(()), writing)) => writing.await,
        Either::Left((ended, _)) | Either::Right((ended, _)) => ended,
    }
}

async fn answer(kind: u8, body: Bytes, from: Peer, server: &Server) -> Result<Bytes, Refusal> {
    match kind {
        PUSH => take(body, server).await.map(|()| Bytes::new()),
        REFER_PAGE => refer_page(&body, server).await,
        shards::PIECES => shards::answer_pieces(&body, server).await,
        shards::REFER => shards::answer_refer(&body, server).await,
        _ => calls::answer(Service::from_code(kind).ok_or(Refusal::Malformed)?, body, from, server).await,
    }
}

async fn refer_page(body: &[u8], server: &Server) -> Result<Bytes, Refusal> {
    let page: Vec<(ChunkId, Dot)> = minicbor::decode(body).map_err(|_| Refusal::Malformed)?;
    if page.len() > MAX_REFERENCES {
        return Err(Refusal::TooLarge);
    }
    Ok(server.ask(server.chunks.refer_known(page)).await?.into_iter().map(u8::from).collect())
}

/// Stores a chunk that came whole.
async fn take(mut body: Bytes, server: &Server) -> Result<(), Refusal> {
    let length = body.try_get_u32().map_err(|_| Refusal::Malformed)? as usize;
    if length > body.len() {
        return Err(Refusal::Malformed);
    }
    let Offer { id, size, dots, checksum, .. } =
        minicbor::decode(&body.split_to(length)).map_err(|_| Refusal::Malformed)?;
    if size != body.len() as u64 {
        return Err(Refusal::Malformed);
    }
    if body.len() > LINE_BYTES || dots.len() > LINE_DOTS {
        return Err(Refusal::TooLarge);
    }
    server.limits.throttle.serves_client();
    server.counters.chunk_bytes_in.fetch_add(size, Ordering::Relaxed);
    server.ask(server.chunks.store(id, body, checksum, dots)).await
}

struct Frame {
    id: u64,
    kind: u8,
    body: Bytes,
}

/// Cuts a stream into frames.
#[derive(Default)]
struct Frames {
    buffer: BytesMut,
}

impl Frames {
    /// The next frame; `None` where the stream ends between two.
    async fn next(&mut self, io: &mut (impl AsyncRead + Unpin)) -> Result<Option<Frame>, StreamError> {
        loop {
            if let Some(frame) = self.cut()? {
                return Ok(Some(frame));
            }
            let filled = self.buffer.len();
            // What has come is the measure of what may come.
            self.buffer.resize(filled + filled.clamp(8 << 10, 64 << 10), 0);
            let read = io.read(&mut self.buffer[filled..]).await;
            self.buffer.truncate(filled + read.as_ref().copied().unwrap_or(0));
            match read? {
                0 if filled == 0 => return Ok(None),
                0 => return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into()),
                _ => {}
            }
        }
    }

    fn cut(&mut self) -> Result<Option<Frame>, StreamError> {
        let Some(length) = self.buffer.first_chunk::<4>() else { return Ok(None) };
        let length = u32::from_be_bytes(*length);
        let most = MAX_BODY_BYTES + HEAD_BYTES;
        let size = usize::try_from(length).unwrap_or(usize::MAX);
        if size > most {
            return Err(StreamError::TooLarge { declared: u64::from(length), most: most as u64 });
        }
        if size < HEAD_BYTES {
            return Err(StreamError::Malformed);
        }
        if self.buffer.len() < 4 + size {
            return Ok(None);
        }
        self.buffer.advance(4);
        let id = self.buffer.get_u64();
        let kind = self.buffer.get_u8();
        // A copy: a part of the buffer would keep all of it.
        let body = Bytes::copy_from_slice(&self.buffer[..size - HEAD_BYTES]);
        self.buffer.advance(size - HEAD_BYTES);
        Ok(Some(Frame { id, kind, body }))
    }
}

fn put_frame(buffer: &mut Vec<u8>, id: u64, kind: u8, head: &[u8], tail: &[u8]) {
    let length = u32::try_from(HEAD_BYTES + head.len() + tail.len()).expect("bodies are bounded");
    buffer.extend_from_slice(&length.to_be_bytes());
    buffer.extend_from_slice(&id.to_be_bytes());
    buffer.push(kind);
    buffer.extend_from_slice(head);
    buffer.extend_from_slice(tail);
}

/// Writes what was gathered, each piece within `stall`.
async fn write(
    io: &mut (impl AsyncWrite + Unpin),
    buffer: &mut Vec<u8>,
    stall: Duration,
) -> Result<(), StreamError> {
    write_body(io, buffer, stall).await?;
    buffer.clear();
    // A large answer leaves no large buffer behind.
    buffer.shrink_to(PIECE_BYTES);
    Ok(())
}

#[cfg(test)]
mod tests;
