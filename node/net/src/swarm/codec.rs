//! Bytes on a stream: length-prefixed messages, bodies that are sent while an answer may come, and what is said about
//! chunks.
//!
//! Every declared length is compared with its bound before anything is read, and memory grows with
//! what arrives, never with what was declared. Nothing here panics on any input.

use std::io;
use std::ops::Range;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{Either, select};
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::{Chunk, ChunkId, MAX_CHUNK_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use minicbor::{Decode, Encode};

use super::{PeerError, Refusal};

/// What is reserved before the first byte of a body has come.
const FIRST_RESERVE_BYTES: usize = 64 << 10;

/// Bytes of a body that are written at once. They become one frame, which other streams wait for on a slow link.
const BODY_FRAME_BYTES: usize = 16 << 10;

/// How long a broken sender listens for the reason.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// Why an exchange on a stream did not come to its end.
#[derive(Debug, thiserror::Error)]
pub(super) enum StreamError {
    /// The stream ended or the connection broke.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// Nothing moved for too long.
    #[error("nothing received within {0:?}")]
    TimedOut(Duration),
    /// A length above its bound.
    #[error("{declared} bytes announced, but the limit is {most}")]
    TooLarge { declared: u64, most: u64 },
    /// Bytes that are no message.
    #[error("not a message of this protocol")]
    Malformed,
    /// This node does not do what the peer asks.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

impl StreamError {
    /// What the peer is told.
    ///
    /// # Errors
    /// The error itself where nobody is left to be told.
    pub(super) fn refusal(self) -> Result<Refusal, Self> {
        match self {
            Self::Refused(refusal) => Ok(refusal),
            Self::Malformed => Ok(Refusal::Malformed),
            Self::TooLarge { .. } => Ok(Refusal::TooLarge),
            gone => Err(gone),
        }
    }
}

/// Waits for `work`, but not longer than `limit`.
pub(super) async fn within<T, E>(
    limit: Duration,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, StreamError>
where
    StreamError: From<E>,
{
    match tokio::time::timeout(limit, work).await {
        Ok(done) => Ok(done?),
        Err(_) => Err(StreamError::TimedOut(limit)),
    }
}

/// Waits for `work` until `stalled` ends, which it does after `limit` without progress.
pub(super) async fn unless_stalled<T, E>(
    limit: Duration,
    stalled: impl Future<Output = ()>,
    work: impl Future<Output = Result<T, E>>,
) -> Result<T, StreamError>
where
    StreamError: From<E>,
{
    match select(pin!(work), pin!(stalled)).await {
        Either::Left((done, _)) => Ok(done?),
        Either::Right(_) => Err(StreamError::TimedOut(limit)),
    }
}

/// A message with its length before it.
pub(super) fn encode(message: &impl Encode<()>) -> Vec<u8> {
    let mut frame = vec![0; 4];
    minicbor::encode(message, &mut frame).expect("a vector takes everything");
    let length = u32::try_from(frame.len() - 4).expect("our own messages are far below 4 GiB");
    frame[..4].copy_from_slice(&length.to_be_bytes());
    frame
}

/// Writes a message and flushes.
pub(super) async fn write_message(
    io: &mut (impl AsyncWrite + Unpin),
    message: &impl Encode<()>,
) -> io::Result<()> {
    io.write_all(&encode(message)).await?;
    io.flush().await
}

/// Reads a message of at most `most` bytes; what follows it stays in the stream.
pub(super) async fn read_message<M: for<'b> Decode<'b, ()>>(
    io: &mut (impl AsyncRead + Unpin),
    most: usize,
) -> Result<M, StreamError> {
    let length = read_length(io, most).await?;
    let bytes = read_body(io, length).await?;
    minicbor::decode(&bytes).map_err(|_| StreamError::Malformed)
}

/// Reads a length and compares it with its bound.
pub(super) async fn read_length(
    io: &mut (impl AsyncRead + Unpin),
    most: usize,
) -> Result<usize, StreamError> {
    let mut length = [0; 4];
    io.read_exact(&mut length).await?;
    let length = u32::from_be_bytes(length);
    match usize::try_from(length) {
        Ok(length) if length <= most => Ok(length),
        _ => Err(StreamError::TooLarge { declared: u64::from(length), most: most as u64 }),
    }
}

/// Reads exactly `length` bytes, which the caller has bounded; memory grows as they come.
pub(super) async fn read_body(io: &mut (impl AsyncRead + Unpin), length: usize) -> io::Result<Bytes> {
    let mut body = Vec::new();
    let mut wanted = length.min(FIRST_RESERVE_BYTES);
    while body.len() < length {
        let start = body.len();
        body.resize(wanted, 0);
        io.read_exact(&mut body[start..]).await?;
        // What has come is the measure of what may come.
        wanted = length.min(wanted.saturating_mul(2));
    }
    Ok(body.into())
}

/// Writes `body` in pieces, each of which must get through within `stall`, and flushes.
pub(super) async fn write_body(
    io: &mut (impl AsyncWrite + Unpin),
    body: &[u8],
    stall: Duration,
) -> Result<(), StreamError> {
    for piece in body.chunks(BODY_FRAME_BYTES) {
        within(stall, io.write_all(piece)).await?;
    }
    within(stall, io.flush()).await
}

/// Sends while listening: an answer that comes before everything was sent ends the sending, so that a
/// refusal is heard even if the receiver no longer reads. Once all is sent, the answer is awaited until `stalled` ends,
/// which it does after `patience` without progress.
pub(super) async fn converse<T>(
    sending: impl Future<Output = Result<(), StreamError>>,
    answer: impl Future<Output = Result<T, StreamError>>,
    patience: Duration,
    stalled: impl Future<Output = ()>,
) -> Result<T, StreamError> {
    let sending = pin!(sending);
    let mut answer = pin!(answer);
    match select(sending, answer.as_mut()).await {
        Either::Left((Ok(()), _)) => unless_stalled(patience, stalled, answer).await,
        Either::Left((Err(broken), _)) => within(LAST_WORDS, answer).await.map_err(|_| broken),
        Either::Right((answer, _)) => answer,
    }
}

/// What the opener of a stream wants.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) enum Request {
    #[n(0)]
    Push(#[n(0)] Offer),
    #[n(1)]
    Fetch(#[n(0)] Fetch),
    #[n(2)]
    Held(#[n(0)] HeldRequest),
    #[n(3)]
    Adopt(#[n(0)] Adopt),
    /// Small chunks, many at a time.
    #[n(4)]
    Pack(#[n(0)] Vec<Offer>),
    #[n(5)]
    Refer(#[n(0)] Refer),
    #[n(6)]
    Pull(#[n(0)] Pull),
}

/// A chunk that the other side is to fetch from a third member and store.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Pull {
    #[n(0)]
    pub id: ChunkId,
    #[n(1)]
    pub size: u64,
    #[n(2)]
    pub dots: Vec<Dot>,
    #[n(3)]
    pub source: NodeId,
}

/// A reference to many chunks that the other side may have.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Refer {
    #[n(0)]
    pub ids: Vec<ChunkId>,
    #[n(1)]
    pub dot: Dot,
}

/// References to a chunk that the other side may have.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Adopt {
    #[n(0)]
    pub id: ChunkId,
    #[n(1)]
    pub dots: Vec<Dot>,
}

/// A chunk that the opener would send.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Offer {
    #[n(0)]
    pub id: ChunkId,
    #[n(1)]
    pub size: u64,
    #[n(2)]
    pub dots: Vec<Dot>,
    /// Whether nobody waits for it: both sides bound it then.
    #[n(3)]
    #[cbor(default)]
    pub background: bool,
    /// Whether the sender may have lost references of it with a database, so that it is not to be
    /// collected for want of one.
    #[n(4)]
    #[cbor(default)]
    pub recovered: bool,
    /// Whether the sender wants [`Reply::Receiving`].
    #[n(5)]
    pub progress: Option<bool>,
    /// See [`Chunk::checksum`].
    #[n(6)]
    pub checksum: Option<u64>,
    /// The lengths of the chunk's compressed frames, if the sender has them.
    #[n(7)]
    pub frames: Option<Vec<u32>>,
}

impl Offer {
    pub(super) fn new(chunk: &SlicedChunk, dots: &[Dot], how: How) -> Self {
        let id = chunk.id();
        let size = chunk.size() as u64;
        let dots = dots.to_vec();
        Self {
            id,
            size,
            dots,
            background: how.pace.is_some(),
            recovered: how.recovered,
            progress: Some(true),
            checksum: chunk.checksum(),
            frames: chunk.frames().map(|frames| frames.iter().map(|frame| frame.len() as u32).collect()),
        }
    }
}

/// A chunk that the opener would have.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct Fetch {
    #[n(0)]
    pub id: ChunkId,
    /// Whether nobody waits for it: both sides bound it then.
    #[n(1)]
    #[cbor(default)]
    pub background: bool,
    /// Only these bytes are wanted.
    #[n(2)]
    pub part: Option<Part>,
}

/// Some bytes of a chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Part {
    /// Bytes of the whole chunk.
    #[n(0)]
    pub size: u64,
    /// Bytes before the part.
    #[n(1)]
    pub skip: u64,
    /// Bytes of the part.
    #[n(2)]
    pub take: u64,
}

impl Part {
    /// Its place in the chunk, if it lies within one.
    pub(super) fn range(&self) -> Option<Range<u64>> {
        let end = self.skip.checked_add(self.take)?;
        (end <= self.size && self.size <= MAX_CHUNK_BYTES as u64).then_some(self.skip..end)
    }

    /// Its bytes, if the chunk has the expected size.
    pub(super) fn of(&self, chunk: &Chunk) -> Option<Bytes> {
        let range = self.range().filter(|_| chunk.bytes().len() as u64 == self.size)?;
        Some(chunk.bytes().slice(range.start as usize..range.end as usize))
    }
}

/// Chunks that the opener asks after.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub(super) struct HeldRequest {
    #[n(0)]
    pub ids: Vec<ChunkId>,
}

/// What the other side says.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub(super) enum Reply {
    /// The chunk is here and its references are recorded: send nothing.
    #[n(0)]
    Have,
    /// Send the bytes.
    #[n(1)]
    Send,
    /// The chunk and its references are durable.
    #[n(2)]
    Stored,
    /// The bytes follow.
    #[n(3)]
    Found(#[n(0)] u64),
    /// The chunk is not here.
    #[n(4)]
    Missing,
    /// Which chunks are here, in the order asked.
    #[n(5)]
    Present(#[n(0)] Vec<bool>),
    /// None of these; a [`Refusal`] by number.
    #[n(6)]
    Refused(#[n(0)] u8),
    /// Bytes keep arriving; the answer follows. Sent only to a peer that asked for it in its [`Offer`].
    #[n(7)]
    Receiving,
    /// The bytes of the [`Part`] that was asked for follow.
    #[n(8)]
    Part,
    /// Send the frames that the [`Offer`] lists, instead of the plain bytes.
    #[n(9)]
    SendFrames,
}

/// How a chunk is pushed: by default for a client.
#[derive(Clone, Copy, Debug, Default)]
pub struct How {
    /// As background traffic, so fast: each piece waits for the throttle, here and at the receiver.
    pub pace: Option<Pace>,
    /// References of it may have been lost, so that the receiver does not collect it for want of one.
    pub recovered: bool,
}

impl From<Refusal> for Reply {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal as u8)
    }
}

impl Reply {
    /// What an answer means that is not one of those hoped for.
    pub(super) fn into_error(self) -> PeerError {
        match self {
            Self::Missing => PeerError::Missing,
            Self::Refused(code) => Refusal::from_code(code).into(),
            _ => Self::unexpected(),
        }
    }

    /// The error for an answer that does not fit its request.
    pub(super) fn unexpected() -> PeerError {
        PeerError::Unreachable("it sent an unexpected response".into())
    }
}

#[cfg(test)]
mod tests {
    use futures::executor::block_on;
    use futures::io::Cursor;
    use kepler_testkit::vectors;
    use kepler_types::chunk::Codec;
    use kepler_types::version::Origin;
    use proptest::prelude::*;

    use super::*;

    const MOST: usize = 1 << 16;

    /// Counts what is asked of it, and never ends.
    struct Endless;

    impl AsyncRead for Endless {
        fn poll_read(
            self: std::pin::Pin<&mut Self>,
            _: &mut std::task::Context<'_>,
            buffer: &mut [u8],
        ) -> std::task::Poll<io::Result<usize>> {
            buffer.fill(0xff);
            std::task::Poll::Ready(Ok(buffer.len()))
        }
    }

    fn decode<M: for<'b> Decode<'b, ()>>(bytes: &[u8]) -> Result<M, StreamError> {
        block_on(read_message(&mut Cursor::new(bytes), MOST))
    }

    proptest! {
        #[test]
        fn no_bytes_make_a_reader_panic(bytes in proptest::collection::vec(any::<u8>(), 0..2048)) {
            let _ = decode::<Request>(&bytes);
            let _ = decode::<Reply>(&bytes);
            let mut framed = (bytes.len() as u32).to_be_bytes().to_vec();
            framed.extend(&bytes);
            let _ = decode::<Request>(&framed);
            let _ = decode::<Reply>(&framed);
        }

        #[test]
        fn a_length_above_its_bound_is_refused_before_a_byte_is_read(declared in (MOST as u32 + 1)..) {
            let mut io = Cursor::new(declared.to_be_bytes()).chain(Endless);
            let read = block_on(read_message::<Request>(&mut io, MOST));
            prop_assert!(matches!(read, Err(StreamError::TooLarge { .. })), "{read:?}");
        }

        #[test]
        fn a_body_is_read_whole_or_not_at_all(length in 0usize..300_000, missing in 1usize..100) {
            let bytes: Vec<u8> = (0..length).map(|i| i as u8).collect();
            let whole = block_on(read_body(&mut Cursor::new(&bytes), length));
            prop_assert_eq!(&whole.expect("all of it is there")[..], &bytes[..]);
            let short = block_on(read_body(&mut Cursor::new(&bytes), length + missing));
            prop_assert_eq!(short.expect_err("bytes are missing").kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn messages_about_chunks_are_written_and_read_as_recorded() {
        let recorded = kepler_testkit::vectors::MESSAGES;
        let id = ChunkId::of(Codec::Raw, b"kepler");
        let origin = Origin { node: "a".parse().expect("a node id"), generation: 1 };
        let dots = vec![Dot { origin, sequence: 1 }];
        let offer = Offer {
            id,
            size: 6,
            dots: dots.clone(),
            background: true,
            recovered: false,
            progress: None,
            checksum: None,
            frames: None,
        };
        let requests = [
            Request::Push(offer.clone()),
            Request::Push(Offer { progress: Some(true), ..offer.clone() }),
            Request::Push(Offer { progress: Some(true), checksum: Some(1 << 63), ..offer.clone() }),
            Request::Push(Offer { frames: Some(vec![300, 7]), ..offer.clone() }),
            Request::Fetch(Fetch { id, background: false, part: None }),
            Request::Fetch(Fetch { id, background: false, part: Some(Part { size: 6, skip: 1, take: 2 }) }),
            Request::Pull(Pull { id, size: 6, dots: dots.clone(), source: "b".parse().expect("a node id") }),
            Request::Held(HeldRequest { ids: vec![id] }),
            Request::Adopt(Adopt { id, dots }),
            Request::Pack(vec![offer]),
            Request::Refer(Refer { ids: vec![id], dot: Dot { origin, sequence: 1 } }),
        ];
        let kind = |request: &Request| format!("{request:?}");
        vectors::hold(recorded, "transfer.request", &requests, kind, encode, |bytes| decode(bytes).ok());
        let replies = [
            Reply::Have,
            Reply::Send,
            Reply::Stored,
            Reply::Found(6),
            Reply::Missing,
            Reply::Present(vec![true, false]),
            Reply::Refused(1),
            Reply::Receiving,
            Reply::Part,
            Reply::SendFrames,
        ];
        let kind = |reply: &Reply| format!("{reply:?}");
        vectors::hold(recorded, "transfer.reply", &replies, kind, encode, |bytes| decode(bytes).ok());
    }

    #[test]
    fn a_sender_that_is_not_read_from_still_hears_the_refusal() {
        let answer = async { Ok("refused") };
        let sending = std::future::pending();
        let heard = block_on(converse(sending, answer, Duration::ZERO, std::future::pending()));
        assert!(matches!(heard, Ok("refused")), "{heard:?}");
    }
}
