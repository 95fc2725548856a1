//! `/kepler/transfer/1`: moving chunks. One stream per exchange; both sides are here.
//!
//! ```text
//! push   offer (id, size, dots) ─►   ◄─ have | send | refused     bytes ─►   ◄─ stored | refused
//! push   offer with frame lengths ─► ◄─ send frames | as above    frames ─►  ◄─ stored | refused
//! adopt  id, dots ─►                 ◄─ have | missing | refused
//! refer  ids, dot ─►                 ◄─ present | refused
//! fetch  id ─►                       ◄─ found (size) bytes | missing | refused
//! fetch  id, part ─►                 ◄─ part, bytes | as above
//! pull   id, size, dots, source ─►   ◄─ have | stored | missing | refused
//! held   ids ─►                      ◄─ present | refused
//! pack   offers ─►                   ◄─ present | refused         bytes of the others ─►   ◄─ present | refused
//! ```
//!
//! While bytes arrive slowly the receiver says *receiving* ten times a second, so the sender knows the difference between a
//! slow link and a stalled one whatever buffers lie between them. No transfer has a limit on its total time.
//!
//! The receiver answers *send* only when it holds one of its slots and has a place for the bytes, so
//! no byte travels in vain and a sender is held back instead of being turned away. Received bytes go
//! to the [`ChunkStore`](super::ChunkStore) in pieces; no large chunk that is pushed is ever whole in the receiver's memory.

mod pack;
mod pull;

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use kepler_chunks::compression::are_frames_of;
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::{Chunk, ChunkId, Codec, Corrupt, MAX_CHUNK_BYTES, SMALL_BYTES};
use kepler_types::link::Direction;
use kepler_types::node_id::NodeId;
use kepler_types::sliced::{ArrivingChunk, SlicedChunk};
use kepler_types::version::Dot;
pub(super) use pack::push_pack;
pub use pack::{MAX_PACK_BYTES, MAX_PACKED};
pub(super) use pull::pull;
use tokio::time::Instant;
use tracing::debug;

use super::codec::{
    Adopt, Fetch, HeldRequest, How, Offer, Part, Refer, Reply, Request, StreamError, converse, read_message,
    unless_stalled, within, write_message,
};
use super::limits::{BufferPool, Counters, Limits, PIECE_BYTES, Server};
use super::links::{Flow, Link};
use super::{ChunkSink, PeerError, Refusal, mux};

/// The most references that one push carries; more go in further offers.
pub const MAX_DOTS: usize = 4096;

/// The most chunks that one question may ask after; more go in further questions.
pub const MAX_IDS: usize = 4096;

/// Bounds [`MAX_DOTS`] dots of the longest node ids.
const MAX_REQUEST_BYTES: usize = 512 << 10;

/// Bounds [`MAX_IDS`] answers.
const MAX_REPLY_BYTES: usize = 64 << 10;

/// Chunks below this are hashed where they are: handing them over would take longer.
const HASH_INLINE_BYTES: usize = 64 << 10;

/// The most memory that is reserved for a chunk before its bytes arrive. A chunk of the default size is then never moved.
const RESERVED_BYTES: usize = 4 << 20;

/// How often a receiver says that bytes keep arriving.
const PROGRESS_EVERY: Duration = Duration::from_millis(100);

/// What a transfer to or from one peer is bounded and measured by.
pub(super) struct Hop<'a> {
    limits: &'a Limits,
    counters: &'a Counters,
    pub link: Link,
}

impl<'a> Hop<'a> {
    pub(super) fn new(peer: NodeId, limits: &'a Limits, counters: &'a Counters) -> Self {
        Self { limits, counters, link: counters.links.to(peer) }
    }

    fn of(peer: NodeId, server: &'a Server) -> Self {
        Self::new(peer, &server.limits, &server.counters)
    }
}

/// Sends a chunk, if the peer lacks it, with at most [`MAX_DOTS`] references; says whether bytes went.
pub(super) async fn push(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    chunk: &SlicedChunk,
    dots: &[Dot],
    how: How,
    hop: &Hop<'_>,
) -> Result<bool, PeerError> {
    let reply = ask(&mut io, Request::Push(Offer::new(chunk, dots, how)), hop.limits).await?;
    let slices = match (reply, chunk.frames()) {
        (Reply::Have, _) => return Ok(false),
        (Reply::Send, _) => chunk.slices(),
        (Reply::SendFrames, Some(frames)) => frames,
        (other, _) => return Err(other.into_error()),
    };
    match send(io, slices, how.pace, hop).await? {
        Reply::Stored => Ok(true),
        other => Err(other.into_error()),
    }
}

/// Adds at most [`MAX_DOTS`] references to a chunk if the peer has it, and says whether it does.
pub(super) async fn adopt(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    id: ChunkId,
    dots: &[Dot],
    limits: &Limits,
) -> Result<bool, PeerError> {
    match ask(&mut io, Request::Adopt(Adopt { id, dots: dots.to_vec() }), limits).await? {
        Reply::Have => Ok(true),
        Reply::Missing => Ok(false),
        other => Err(other.into_error()),
    }
}

/// Asks after at most [`MAX_IDS`] chunks.
pub(super) async fn held(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    ids: &[ChunkId],
    limits: &Limits,
) -> Result<Vec<bool>, PeerError> {
    match ask(&mut io, Request::Held(HeldRequest { ids: ids.to_vec() }), limits).await? {
        Reply::Present(present) if present.len() == ids.len() => Ok(present),
        other => Err(other.into_error()),
    }
}

/// Adds a reference to each of at most [`MAX_IDS`] chunks that the peer has and hashed lately; which those are.
pub(super) async fn refer(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    ids: &[ChunkId],
    dot: Dot,
    limits: &Limits,
) -> Result<Vec<bool>, PeerError> {
    match ask(&mut io, Request::Refer(Refer { ids: ids.to_vec(), dot }), limits).await? {
        Reply::Present(present) if present.len() == ids.len() => Ok(present),
        other => Err(other.into_error()),
    }
}

/// Gets a chunk and verifies it. With a pace it is background traffic.
pub(super) async fn fetch(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    id: ChunkId,
    pace: Option<Pace>,
    hop: &Hop<'_>,
) -> Result<Chunk, PeerError> {
    match ask_for_bytes(&mut io, Fetch { id, background: pace.is_some(), part: None }, hop).await? {
        Reply::Found(size) => read_verified(io, id, size, pace, hop).await,
        other => Err(other.into_error()),
    }
}

/// Gets a shard for a client, in pieces that are verified as they arrive.
pub(super) async fn fetch_shard(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    id: ChunkId,
    pool: &BufferPool,
    hop: &Hop<'_>,
) -> Result<SlicedChunk, PeerError> {
    let size = match ask_for_bytes(&mut io, Fetch { id, background: false, part: None }, hop).await? {
        Reply::Found(size) if size <= MAX_CHUNK_BYTES as u64 => size,
        Reply::Found(_) => return Err(PeerError::Corrupt),
        other => return Err(other.into_error()),
    };
    let mut shard = ArrivingChunk::new(id, size);
    read_pieces(&mut io, size as usize, pool, hop, |piece| shard.push(piece)).await?;
    shard.finish().map_err(refuse_corrupt)
}

/// Gets a part of a chunk in pieces, which the peer has checked. If the peer sends the whole chunk instead, that is verified here.
pub(super) async fn fetch_part(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    id: ChunkId,
    part: Part,
    pool: &BufferPool,
    hop: &Hop<'_>,
) -> Result<Vec<Bytes>, PeerError> {
    match ask_for_bytes(&mut io, Fetch { id, background: false, part: Some(part) }, hop).await? {
        Reply::Part if part.range().is_some() => {
            let mut pieces = Vec::new();
            read_pieces(&mut io, part.take as usize, pool, hop, |piece| pieces.push(piece)).await?;
            Ok(pieces)
        }
        Reply::Found(size) => {
            let chunk = read_verified(io, id, size, None, hop).await?;
            Ok(vec![part.of(&chunk).ok_or(PeerError::Corrupt)?])
        }
        other => Err(other.into_error()),
    }
}

/// Reads `size` bytes into buffers that can go to a client as they are. Those of the pool need no clearing.
async fn read_pieces(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    size: usize,
    pool: &BufferPool,
    hop: &Hop<'_>,
    mut take: impl FnMut(Bytes),
) -> Result<(), StreamError> {
    let mut intake = Intake::new(hop, size as u64, None, false);
    for _ in 0..size / PIECE_BYTES {
        let mut piece = pool.take();
        intake.fill(io, &mut piece).await?;
        take(pool.freeze(piece, PIECE_BYTES));
    }
    // Memory budgets count the length of a piece, so a short one gets a buffer of its own size.
    let mut rest = vec![0; size % PIECE_BYTES];
    if !rest.is_empty() {
        intake.fill(io, &mut rest).await?;
        take(rest.into());
    }
    Ok(())
}

/// Reads the chunk whose size the peer has announced, and verifies it.
async fn read_verified(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    id: ChunkId,
    size: u64,
    pace: Option<Pace>,
    hop: &Hop<'_>,
) -> Result<Chunk, PeerError> {
    let size = usize::try_from(size).ok().filter(|size| *size <= MAX_CHUNK_BYTES);
    let size = size.ok_or(PeerError::Corrupt)?;
    let bytes = read_chunk(&mut io, size, pace, hop).await?;
    // The end of the stream tells the peer that all has arrived.
    drop(io);
    let verified = if size <= HASH_INLINE_BYTES {
        Chunk::verify(id, bytes)
    } else {
        let verify = tokio::task::spawn_blocking(move || Chunk::verify(id, bytes));
        verify.await.map_err(|e| PeerError::Unreachable(format!("verify a chunk: {e}")))?
    };
    verified.map_err(refuse_corrupt)
}

fn refuse_corrupt(corrupt: Corrupt) -> PeerError {
    debug!(error = %corrupt, "a peer sent bytes that do not match the requested chunk");
    PeerError::Corrupt
}

/// Asks for a chunk or a part of it. For a client, a peer in another home may then send all of it without waiting for credit.
async fn ask_for_bytes(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    fetch: Fetch,
    hop: &Hop<'_>,
) -> Result<Reply, StreamError> {
    let bytes = match fetch.part {
        _ if fetch.background || !hop.link.measured().is_distant() => 0,
        Some(part) => part.take.min(MAX_CHUNK_BYTES as u64) as usize,
        None if fetch.id.codec() == Codec::Raw => RESERVED_BYTES,
        None => 0,
    };
    mux::expecting((bytes + MAX_REPLY_BYTES) as u32, ask(io, Request::Fetch(fetch), hop.limits)).await
}

/// Asks, and waits for the first answer.
async fn ask(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: Request,
    limits: &Limits,
) -> Result<Reply, StreamError> {
    within(limits.stall, write_message(io, &request)).await?;
    // What is merely asked after takes no slot there.
    let slot_wait = if matches!(request, Request::Held(_)) { Duration::ZERO } else { limits.slot_wait };
    within(slot_wait + limits.answer, read_message(io, MAX_REPLY_BYTES)).await
}

/// Sends the bytes that the peer waits for, and returns its answer.
async fn send(
    io: impl AsyncRead + AsyncWrite + Unpin,
    slices: &[Bytes],
    pace: Option<Pace>,
    hop: &Hop<'_>,
) -> Result<Reply, StreamError> {
    let (mut reader, mut writer) = io.split();
    let flow = hop.link.flow(Direction::Send, slices.iter().map(|slice| slice.len() as u64).sum(), pace);
    let sending = async {
        write_chunk(&mut writer, slices, pace, hop, &flow, hop.limits.stall).await?;
        flow.await_answer();
        Ok(())
    };
    let answer = async {
        loop {
            match read_message(&mut reader, MAX_REPLY_BYTES).await? {
                Reply::Receiving => flow.advance(0),
                reply => return Ok(reply),
            }
        }
    };
    let reply = converse(sending, answer, hop.limits.answer, flow.stalled(hop.limits.answer)).await?;
    if !matches!(reply, Reply::Refused(_)) {
        flow.complete();
    }
    Ok(reply)
}

/// Writes bytes of chunks as fast as their pace allows, in frames that suit the link, unless that stalls for `patience`.
async fn write_chunk(
    io: &mut (impl AsyncWrite + Unpin),
    slices: &[Bytes],
    pace: Option<Pace>,
    hop: &Hop<'_>,
    flow: &Flow<'_>,
    patience: Duration,
) -> Result<(), StreamError> {
    for slice in slices {
        let mut bytes = &slice[..];
        while !bytes.is_empty() {
            let most = hop.limits.piece(pace).min(hop.link.measured().frame_bytes() as usize);
            let (frame, rest) = bytes.split_at(most.min(bytes.len()));
            if pace.is_some() {
                hop.link.pace(frame.len(), hop.limits.throttle.cap()).await;
            }
            hop.limits.pass(frame.len(), pace).await;
            unless_stalled(patience, flow.stalled(patience), io.write_all(frame)).await?;
            flow.advance(frame.len());
            hop.counters.chunk_bytes_out.fetch_add(frame.len() as u64, Ordering::Relaxed);
            bytes = rest;
        }
    }
    within(patience, io.flush()).await
}

/// Reads the bytes of one transfer, however slowly they come.
struct Intake<'a> {
    hop: &'a Hop<'a>,
    flow: Flow<'a>,
    pace: Option<Pace>,
    /// When the sender is next told of progress, if it asked for that.
    report_at: Option<Instant>,
}

impl<'a> Intake<'a> {
    fn new(hop: &'a Hop<'a>, bytes: u64, pace: Option<Pace>, reports: bool) -> Self {
        let report_at = reports.then(|| Instant::now() + PROGRESS_EVERY);
        Self { hop, flow: hop.link.flow(Direction::Receive, bytes, pace), pace, report_at }
    }

    /// Fills `buffer` with the next bytes.
    async fn fill(
        &mut self,
        io: &mut (impl AsyncRead + AsyncWrite + Unpin),
        mut buffer: &mut [u8],
    ) -> Result<(), StreamError> {
        let Hop { limits, counters, .. } = self.hop;
        limits.pass(buffer.len(), self.pace).await;
        while !buffer.is_empty() {
            let read = within(limits.stall, io.read(buffer)).await?;
            if read == 0 {
                return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
            }
            buffer = &mut buffer[read..];
            self.flow.advance(read);
            counters.chunk_bytes_in.fetch_add(read as u64, Ordering::Relaxed);
            if self.report_at.is_some_and(|at| at <= Instant::now()) {
                within(limits.stall, write_message(io, &Reply::Receiving)).await?;
                self.report_at = Some(Instant::now() + PROGRESS_EVERY);
            }
        }
        Ok(())
    }
}

/// Reads a whole chunk of a size that has been bounded. Beyond [`RESERVED_BYTES`] memory grows with what comes.
async fn read_chunk(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    size: usize,
    pace: Option<Pace>,
    hop: &Hop<'_>,
) -> Result<Bytes, StreamError> {
    let mut intake = Intake::new(hop, size as u64, pace, false);
    let mut bytes = Vec::new();
    while bytes.len() < size {
        let start = bytes.len();
        let piece = hop.limits.piece(pace).min(size - start);
        if bytes.capacity() < start + piece {
            bytes.reserve_exact(start.max(RESERVED_BYTES).min(size - start));
        }
        bytes.resize(start + piece, 0);
        intake.fill(io, &mut bytes[start..]).await?;
    }
    Ok(bytes.into())
}

/// Answers one exchange that a peer opened. Errors are of the stream: nobody is left to be told.
pub(super) async fn serve(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    from: NodeId,
    server: &Server,
) -> Result<(), StreamError> {
    let stall = server.limits.stall;
    let reply = match answer(&mut io, from, server).await {
        Ok(reply) => reply,
        Err(error) => Some(error.refusal()?.into()),
    };
    if let Some(reply) = reply {
        within(stall, write_message(&mut io, &reply)).await?;
    }
    within(stall, io.close()).await
}

/// Does what the peer asks. What is still to be said then; nothing where a chunk was the answer.
async fn answer(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    from: NodeId,
    server: &Server,
) -> Result<Option<Reply>, StreamError> {
    let reply = match within(server.limits.stall, read_message(io, MAX_REQUEST_BYTES)).await? {
        Request::Push(offer) => receive(io, offer, from, server).await?,
        Request::Fetch(fetch) => return give(io, fetch, from, server).await,
        Request::Held(HeldRequest { ids }) => answer_held(ids, server).await?,
        Request::Adopt(adopt) => answer_adopt(adopt, from, server).await?,
        Request::Refer(Refer { ids, .. }) if ids.len() > MAX_IDS => return Err(Refusal::TooLarge.into()),
        Request::Refer(Refer { ids, dot }) => {
            let page = ids.into_iter().map(|id| (id, dot)).collect();
            Reply::Present(server.ask(server.chunks.refer_known(page)).await?)
        }
        Request::Pull(request) => pull::answer_pull(io, request, from, server).await?,
        Request::Pack(offers) => pack::receive_pack(io, offers, from, server).await?,
    };
    Ok(Some(reply))
}

/// Takes an offered chunk.
async fn receive(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    offer: Offer,
    from: NodeId,
    server: &Server,
) -> Result<Reply, StreamError> {
    let Offer { id, size, dots, background, recovered, progress, checksum, frames } = offer;
    let limits = &server.limits;
    if size > MAX_CHUNK_BYTES as u64 || dots.len() > MAX_DOTS {
        return Err(Refusal::TooLarge.into());
    }
    if frames.as_ref().is_some_and(|lengths| !are_frames_of(lengths.iter().copied(), size)) {
        return Err(Refusal::Malformed.into());
    }
    if !background {
        limits.throttle.serves_client();
    }
    let slots = if background { &server.background_receive_slots } else { &server.receive_slots };
    let _slot = server.slot(slots, from).await?;
    if server.ask(server.chunks.adopt(id, dots.clone())).await? {
        server.note_recovered(id, recovered).await?;
        return Ok(Reply::Have);
    }
    let receiving = if background {
        server.chunks.receive_in_background(id, size)
    } else {
        server.chunks.receive(id, size)
    };
    let mut incoming = server.ask(receiving).await?;
    if let Some(checksum) = checksum {
        incoming.expect_checksum(checksum);
    }
    let hop = Hop::of(from, server);
    let intake = |bytes| Intake::new(&hop, bytes, background.then_some(Pace::Full), progress == Some(true));
    if let Some(lengths) = frames
        && incoming.expect_frames()
    {
        within(limits.stall, write_message(io, &Reply::SendFrames)).await?;
        let mut intake = intake(lengths.iter().copied().map(u64::from).sum());
        for length in lengths {
            let mut frame = vec![0; length as usize];
            intake.fill(io, &mut frame).await?;
            server.ask(incoming.write(frame.into())).await?;
        }
    } else {
        within(limits.stall, write_message(io, &Reply::Send)).await?;
        take(io, &mut *incoming, size, intake(size), server).await?;
    }
    server.ask(incoming.finish(dots)).await?;
    server.note_recovered(id, recovered).await?;
    Ok(Reply::Stored)
}

/// Records references to a chunk if it is here and intact.
async fn answer_adopt(Adopt { id, dots }: Adopt, from: NodeId, server: &Server) -> Result<Reply, Refusal> {
    if dots.len() > MAX_DOTS {
        return Err(Refusal::TooLarge);
    }
    // Adopting hashes the whole file: it takes a slot like a chunk on its way in.
    let _slot = server.slot(&server.receive_slots, from).await?;
    let here = server.ask(server.chunks.adopt(id, dots)).await?;
    Ok(if here { Reply::Have } else { Reply::Missing })
}

/// Hands `size` bytes from the stream to the store, piece by piece.
async fn take(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    incoming: &mut dyn ChunkSink,
    size: u64,
    mut intake: Intake<'_>,
    server: &Server,
) -> Result<(), StreamError> {
    let mut left = size;
    while left > 0 {
        let most = server.limits.piece(intake.pace);
        let length = usize::try_from(left).map_or(most, |left| left.min(most));
        let mut piece = server.buffers.take();
        intake.fill(io, &mut piece[..length]).await?;
        let piece = server.buffers.freeze(piece, length);
        server.ask(incoming.write(piece)).await?;
        left -= length as u64;
    }
    Ok(())
}

/// Sends a chunk or a part of it that a peer asked for, or says why not.
async fn give(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    Fetch { id, background, part }: Fetch,
    from: NodeId,
    server: &Server,
) -> Result<Option<Reply>, StreamError> {
    let limits = &server.limits;
    if !background {
        limits.throttle.serves_client();
    }
    let slots = if background { &server.background_serve_slots } else { &server.serve_slots };
    let slot = server.slot(slots, from).await?;
    let Some((reply, pieces)) = server.ask(look_up(id, part, server)).await? else {
        return Ok(Some(Reply::Missing));
    };
    let hop = Hop::of(from, server);
    let size = pieces.iter().map(Bytes::len).sum::<usize>();
    within(limits.stall, write_message(io, &reply)).await?;
    let pace = background.then_some(Pace::Full);
    let flow = hop.link.flow(Direction::Send, size as u64, pace);
    // Progress shows here only as window updates, which are far apart on a slow link. The reader sees a stall sooner.
    write_chunk(io, &pieces, pace, &hop, &flow, limits.answer).await?;
    drop(slot);
    // The reader ends the stream when it has everything, which completes the measurement.
    if size > SMALL_BYTES && tokio::time::timeout(limits.stall, io.read(&mut [0])).await.is_ok() {
        flow.complete();
    }
    Ok(None)
}

/// The answer to a fetch and the bytes that follow it; `None` if the chunk is not here.
async fn look_up(
    id: ChunkId,
    part: Option<Part>,
    server: &Server,
) -> Result<Option<(Reply, Vec<Bytes>)>, Refusal> {
    if let Some(part) = part {
        let range = part.range().ok_or(Refusal::Malformed)?;
        if let Some(pieces) = server.chunks.read_part(id, part.size, range).await {
            return Ok(Some((Reply::Part, pieces)));
        }
    }
    let Some(chunk) = server.chunks.read(id).await? else { return Ok(None) };
    Ok(Some(match part.and_then(|part| part.of(&chunk)) {
        Some(bytes) => (Reply::Part, vec![bytes]),
        None => (Reply::Found(chunk.bytes().len() as u64), vec![chunk.into_bytes()]),
    }))
}

async fn answer_held(ids: Vec<ChunkId>, server: &Server) -> Result<Reply, Refusal> {
    if ids.len() > MAX_IDS {
        return Err(Refusal::TooLarge);
    }
    let asked = ids.len();
    let present = server.ask(server.chunks.held(ids)).await?;
    if present.len() == asked { Ok(Reply::Present(present)) } else { Err(Refusal::Failed) }
}

#[cfg(test)]
pub(super) mod tests;
