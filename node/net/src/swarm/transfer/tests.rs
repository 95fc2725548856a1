//! One side of the protocol against bytes written by hand.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::AsyncWriteExt;
use kepler_chunks::compression::{MAX_FRAME_BYTES, compress};
use kepler_types::chunk::{Chunk, ChunkId, Codec, MAX_CHUNK_BYTES};
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use proptest::prelude::*;
use tokio::sync::mpsc;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt};
use tokio_util::sync::CancellationToken;

use super::*;
use crate::swarm::ChunkStore;
use crate::swarm::codec::{Pull, encode};

/// Counts chunks that were begun, and keeps none.
#[derive(Default)]
pub(in crate::swarm) struct CountingStore {
    pub begun: AtomicUsize,
    pub finished: AtomicUsize,
    /// The checksums that senders offered.
    pub checksums: parking_lot::Mutex<Vec<u64>>,
}

struct Sink(Arc<CountingStore>, ChunkId, Vec<u8>);

#[async_trait]
impl ChunkStore for Arc<CountingStore> {
    async fn receive(&self, id: ChunkId, _: u64) -> Result<Box<dyn ChunkSink>, Refusal> {
        self.begun.fetch_add(1, Ordering::SeqCst);
        Ok(Box::new(Sink(self.clone(), id, Vec::new())))
    }

    async fn adopt(&self, _: ChunkId, _: Vec<Dot>) -> Result<bool, Refusal> {
        Ok(false)
    }

    async fn read(&self, _: ChunkId) -> Result<Option<Chunk>, Refusal> {
        Ok(None)
    }

    async fn held(&self, ids: Vec<ChunkId>) -> Result<Vec<bool>, Refusal> {
        Ok(vec![false; ids.len()])
    }
}

#[async_trait]
impl ChunkSink for Sink {
    fn expect_checksum(&mut self, checksum: u64) {
        self.0.checksums.lock().push(checksum);
    }

    async fn write(&mut self, piece: Bytes) -> Result<(), Refusal> {
        self.2.extend_from_slice(&piece);
        Ok(())
    }

    async fn finish(self: Box<Self>, _: Vec<Dot>) -> Result<(), Refusal> {
        Chunk::verify(self.1, self.2.into()).map_err(|_| Refusal::Corrupt)?;
        self.0.finished.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
}

type Pipe = Compat<tokio::io::DuplexStream>;

fn pipe() -> (Pipe, Pipe) {
    let (a, b) = tokio::io::duplex(1 << 20);
    (a.compat(), b.compat())
}

fn limits() -> Limits {
    let short = Duration::from_millis(50);
    Limits { stall: short, slot_wait: short, answer: short, receive_slots: 1, ..Limits::default() }
}

/// A node with short deadlines and a store that keeps nothing.
pub(in crate::swarm) fn server() -> (Server, Arc<CountingStore>) {
    let store = Arc::new(CountingStore::default());
    let (inbound, _) = mpsc::channel(1);
    let chunks = Arc::new(store.clone());
    (Server::new(limits(), chunks, inbound, Arc::default(), CancellationToken::new()), store)
}

fn offer(size: u64, dots: usize) -> Request {
    let id = ChunkId::of(Codec::Raw, b"kepler");
    let origin = kepler_types::version::Origin { node: "a".parse().expect("a node id"), generation: 1 };
    let dots = vec![Dot { origin, sequence: 1 }; dots];
    Request::Push(Offer {
        id,
        size,
        dots,
        background: false,
        recovered: false,
        progress: None,
        checksum: None,
        frames: None,
    })
}

fn peer() -> NodeId {
    "a".parse().expect("a node id")
}

async fn reply(io: &mut Pipe) -> Reply {
    read_message(io, MAX_REPLY_BYTES).await.expect("every request is answered")
}

#[tokio::test]
async fn a_sender_of_other_bytes_is_told_and_nothing_is_kept() {
    let (server, store) = server();
    let (mut io, theirs) = pipe();
    let sending = async {
        write_message(&mut io, &offer(6, 1)).await.expect("it is read");
        assert_eq!(reply(&mut io).await, Reply::Send);
        io.write_all(b"keples").await.expect("it is read");
        assert_eq!(reply(&mut io).await, Refusal::Corrupt.into());
    };
    let (served, ()) = tokio::join!(serve(theirs, peer(), &server), sending);
    served.expect("the exchange is complete");
    assert_eq!(store.finished.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn only_a_chunk_that_was_cut_here_is_offered_with_a_checksum() {
    let (mut server, store) = server();
    server.limits = Limits::default();
    let cut = Chunk::with_checksum(Codec::Raw, Bytes::from_static(b"kepler"));
    let read_back = Chunk::verify(cut.id(), cut.bytes().clone()).expect("it is intact");
    for chunk in &[cut.clone(), read_back].map(SlicedChunk::from) {
        let ((io, theirs), hop) = (pipe(), Hop::of(peer(), &server));
        let (_, pushed) =
            tokio::join!(serve(theirs, peer(), &server), push(io, chunk, &[], How::default(), &hop));
        assert!(pushed.expect("it is stored"));
    }
    assert_eq!(*store.checksums.lock(), [cut.checksum().expect("it has one")]);
}

#[tokio::test]
async fn a_peer_gets_the_frames_only_if_it_asks_for_them() {
    let (mut server, _) = server();
    server.limits = Limits::default();
    let mut chunk = SlicedChunk::from(Chunk::new(Codec::Raw, vec![7; 300_000].into()));
    chunk.set_frames(compress(chunk.slices()).collect());
    for (answer, expected) in
        [(Reply::Send, chunk.slices()), (Reply::SendFrames, chunk.frames().expect("it has them"))]
    {
        let ((io, mut theirs), hop) = (pipe(), Hop::of(peer(), &server));
        let receiving = async {
            let _: Request = read_message(&mut theirs, MAX_REQUEST_BYTES).await.expect("it is offered");
            write_message(&mut theirs, &answer).await.expect("it is read");
            let mut bytes = vec![0; expected.concat().len()];
            theirs.read_exact(&mut bytes).await.expect("they are sent");
            write_message(&mut theirs, &Reply::Stored).await.expect("it is read");
            bytes
        };
        let (bytes, pushed) = tokio::join!(receiving, push(io, &chunk, &[], How::default(), &hop));
        assert!(pushed.expect("it is stored") && bytes == expected.concat());
    }
}

#[tokio::test]
async fn frames_that_cannot_be_those_of_the_chunk_are_refused() {
    let (server, store) = server();
    let Request::Push(plain) = offer(300_000, 1) else { unreachable!("it is a push") };
    for lengths in [vec![9], vec![9; 3], vec![9, 0], vec![9, MAX_FRAME_BYTES as u32 + 1]] {
        let (mut io, theirs) = pipe();
        let request = Request::Push(Offer { frames: Some(lengths), ..plain.clone() });
        write_message(&mut io, &request).await.expect("it is read");
        serve(theirs, peer(), &server).await.expect("the exchange is complete");
        assert_eq!(reply(&mut io).await, Refusal::Malformed.into());
    }
    assert_eq!(store.begun.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn one_chunk_of_a_pack_that_is_not_what_was_announced_costs_the_others_nothing() {
    let (server, store) = server();
    let offers = ["first", "other", "third"].map(|text| Offer {
        id: ChunkId::of(Codec::Raw, text.as_bytes()),
        size: 5,
        dots: Vec::new(),
        background: true,
        recovered: false,
        progress: None,
        checksum: None,
        frames: None,
    });
    let (mut io, theirs) = pipe();
    let sending = async {
        write_message(&mut io, &Request::Pack(offers.to_vec())).await.expect("it is read");
        assert_eq!(reply(&mut io).await, Reply::Present(vec![false; 3]));
        io.write_all(b"firstOTHERthird").await.expect("it is read");
        assert_eq!(reply(&mut io).await, Reply::Present(vec![true, false, true]));
    };
    let (served, ()) = tokio::join!(serve(theirs, peer(), &server), sending);
    served.expect("the exchange is complete");
    assert_eq!(store.finished.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn what_is_too_large_or_not_understood_is_refused_before_anything_is_begun() {
    let (server, store) = server();
    let many = Request::Held(HeldRequest { ids: vec![ChunkId::of(Codec::Raw, b""); MAX_IDS + 1] });
    let unknown = minicbor::to_vec((9, ())).expect("a vector takes everything");
    let id = ChunkId::of(Codec::Raw, b"kepler");
    let part = |size, skip, take| {
        Request::Fetch(Fetch { id, background: false, part: Some(Part { size, skip, take }) })
    };
    let pull = Request::Pull(Pull { id, size: MAX_CHUNK_BYTES as u64 + 1, dots: Vec::new(), source: peer() });
    let cases = [
        (encode(&part(6, 3, 4)), Refusal::Malformed),
        (encode(&part(6, u64::MAX, 2)), Refusal::Malformed),
        (encode(&part(u64::MAX, 0, 1 << 40)), Refusal::Malformed),
        (encode(&pull), Refusal::TooLarge),
        (encode(&offer(MAX_CHUNK_BYTES as u64 + 1, 1)), Refusal::TooLarge),
        (encode(&offer(u64::MAX, 1)), Refusal::TooLarge),
        (encode(&offer(6, MAX_DOTS + 1)), Refusal::TooLarge),
        (encode(&many), Refusal::TooLarge),
        (u32::MAX.to_be_bytes().to_vec(), Refusal::TooLarge),
        (encode(&minicbor::bytes::ByteVec::from(unknown)), Refusal::Malformed),
        (vec![0; 4], Refusal::Malformed),
    ];
    for (n, (request, refusal)) in cases.into_iter().enumerate() {
        let (mut io, theirs) = pipe();
        let asking = async {
            io.write_all(&request).await.expect("it is read");
            assert_eq!(reply(&mut io).await, refusal.into(), "case {n}");
        };
        let (served, ()) = tokio::join!(serve(theirs, peer(), &server), asking);
        served.expect("the exchange is complete");
    }
    assert_eq!(store.begun.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn a_sender_that_stalls_loses_its_slot() {
    let (server, store) = server();
    let (mut stalled, theirs) = pipe();
    let stalling = async {
        write_message(&mut stalled, &offer(6, 1)).await.expect("it is read");
        assert_eq!(reply(&mut stalled).await, Reply::Send);
    };
    let (served, ()) = tokio::join!(serve(theirs, peer(), &server), stalling);
    assert!(matches!(served, Err(StreamError::TimedOut(_))), "{served:?}");
    assert_eq!(server.receive_slots.free(), 1);

    let held = server.slot(&server.receive_slots, peer()).await;
    let (mut io, theirs) = pipe();
    let asking = async {
        write_message(&mut io, &offer(6, 1)).await.expect("it is read");
        assert_eq!(reply(&mut io).await, Refusal::Busy.into(), "all slots are taken");
    };
    let (served, ()) = tokio::join!(serve(theirs, peer(), &server), asking);
    served.expect("the exchange is complete");
    drop(held);
    assert_eq!(store.begun.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn progress_is_reported_only_to_a_sender_that_asks_for_it() {
    for progress in [None, Some(true)] {
        let (mut server, _) = server();
        server.limits.stall = Duration::from_secs(60);
        let Request::Push(offer) = offer(6, 1) else { unreachable!("it is an offer") };
        let (mut io, theirs) = pipe();
        let sending = async {
            write_message(&mut io, &Request::Push(Offer { progress, ..offer })).await.expect("it is read");
            assert_eq!(reply(&mut io).await, Reply::Send);
            tokio::time::sleep(PROGRESS_EVERY * 2).await;
            io.write_all(b"kepler").await.expect("it is read");
            if progress.is_some() {
                assert_eq!(reply(&mut io).await, Reply::Receiving);
            }
            assert_eq!(reply(&mut io).await, Reply::Stored);
        };
        let (served, ()) = tokio::join!(serve(theirs, peer(), &server), sending);
        served.expect("the exchange is complete");
    }
}

#[tokio::test]
async fn a_giver_cannot_make_us_take_more_less_or_other_than_we_asked() {
    let id = ChunkId::of(Codec::Raw, b"kepler");
    type ErrorCheck = fn(&PeerError) -> bool;
    let answers: [(Vec<u8>, ErrorCheck); 5] = [
        (encode(&Reply::Found(u64::MAX)), |e| *e == PeerError::Corrupt),
        ([&encode(&Reply::Found(6))[..], b"keples"].concat(), |e| *e == PeerError::Corrupt),
        ([&encode(&Reply::Found(6))[..], b"kep"].concat(), |e| matches!(e, PeerError::Unreachable(_))),
        (encode(&Reply::Stored), |e| matches!(e, PeerError::Unreachable(_))),
        (vec![0xff; 64], |e| matches!(e, PeerError::Unreachable(_))),
    ];
    for (n, (answer, expected)) in answers.into_iter().enumerate() {
        let (io, mut theirs) = pipe();
        let answering = async {
            theirs.write_all(&answer).await.expect("it is read");
            theirs.close().await.expect("it is read");
        };
        let (limits, counters) = (limits(), Counters::default());
        let hop = Hop::new(peer(), &limits, &counters);
        let (fetched, ()) = tokio::join!(fetch(io, id, None, &hop), answering);
        let error = fetched.expect_err("it is not the chunk");
        assert!(expected(&error), "case {n}: {error:?}");
    }
}

#[tokio::test]
async fn a_part_is_cut_from_the_whole_chunk_that_an_earlier_release_sends() {
    let (id, part) = (ChunkId::of(Codec::Raw, b"kepler"), Part { size: 6, skip: 1, take: 2 });
    let answers = [
        (Reply::Part, "ep", Ok(vec![Bytes::from("ep")])),
        (Reply::Found(6), "kepler", Ok(vec![Bytes::from("ep")])),
        (Reply::Found(6), "keples", Err(PeerError::Corrupt)),
    ];
    for (reply, bytes, expected) in answers {
        let (io, mut theirs) = pipe();
        theirs.write_all(&[&encode(&reply), bytes.as_bytes()].concat()).await.expect("it is buffered");
        let (limits, counters) = (Limits::default(), Counters::default());
        let hop = Hop::new(peer(), &limits, &counters);
        assert_eq!(fetch_part(io, id, part, &BufferPool::new(1), &hop).await, expected);
    }
}

#[tokio::test]
async fn a_shard_is_verified_as_its_pieces_arrive() {
    let shard = kepler_types::shard::Scheme::TwoPlusOne.shard(0).expect("it has three");
    let shard = Chunk::seal(ChunkId::of(Codec::Raw, b"kepler"), 1, shard, vec![7; PIECE_BYTES + 64]);
    let mut flipped = shard.bytes().to_vec();
    flipped[9] ^= 1;
    let size = flipped.len() as u64;
    for (size, bytes, expected) in [
        (size, shard.bytes().to_vec(), Ok(shard.clone())),
        (size, flipped, Err(PeerError::Corrupt)),
        (MAX_CHUNK_BYTES as u64 + 1, Vec::new(), Err(PeerError::Corrupt)),
    ] {
        let (io, mut theirs) = pipe();
        theirs.write_all(&[encode(&Reply::Found(size)), bytes].concat()).await.expect("it is buffered");
        let (limits, counters) = (Limits::default(), Counters::default());
        let fetched =
            fetch_shard(io, shard.id(), &BufferPool::new(1), &Hop::new(peer(), &limits, &counters)).await;
        assert_eq!(fetched.map(SlicedChunk::join), expected);
    }
}

#[tokio::test]
async fn a_part_arrives_in_pieces_whose_buffers_are_used_again() {
    let (id, pool) = (ChunkId::of(Codec::Raw, b"kepler"), BufferPool::new(2));
    let (limits, counters) = (Limits::default(), Counters::default());
    let hop = Hop::new(peer(), &limits, &counters);
    let mut buffers = std::collections::BTreeSet::new();
    // Occupies any memory that the pool has given back.
    let mut others = Vec::new();
    for (size, modulus) in [(2 * PIECE_BYTES + 9, 251), (2 * PIECE_BYTES, 241)] {
        let bytes: Vec<u8> = (0..size).map(|at| (at % modulus) as u8).collect();
        let (io, mut theirs) = pipe();
        theirs.write_all(&[encode(&Reply::Part), bytes.clone()].concat()).await.expect("it is buffered");
        let part = Part { size: size as u64, skip: 0, take: size as u64 };
        let pieces = fetch_part(io, id, part, &pool, &hop).await.expect("all of it comes");
        assert!(pieces.concat() == bytes);
        assert!(pieces.iter().map(Bytes::len).eq(bytes.chunks(PIECE_BYTES).map(<[u8]>::len)));
        buffers.extend(pieces.into_iter().take(2).map(|piece| piece.as_ptr().addr()));
        others.push(BufferPool::new(0).take());
    }
    assert_eq!(buffers.len(), 2);
}

#[tokio::test]
async fn a_pull_from_a_source_that_cannot_be_reached_is_not_acknowledged() {
    let (server, store) = server();
    let (io, theirs) = pipe();
    let (chunk, limits) = (Chunk::new(Codec::Raw, Bytes::from("kepler")).into(), Limits::default());
    let hop = Hop::new(peer(), &limits, &server.counters);
    let pulling = pull(io, &chunk, &[], peer(), limits.stall, &hop);
    let (served, pulled) = tokio::join!(serve(theirs, peer(), &server), pulling);
    assert!(served.is_ok() && pulled == Err(PeerError::Missing), "{served:?}, {pulled:?}");
    assert_eq!(store.begun.load(Ordering::SeqCst), 0);
}

#[tokio::test]
async fn messages_of_later_versions_with_more_fields_are_understood() {
    let id = ChunkId::of(Codec::Raw, b"kepler");
    let mut bytes = Vec::new();
    let mut e = minicbor::Encoder::new(&mut bytes);
    e.array(2).and_then(|e| e.u32(1)).expect("a vector takes everything");
    e.array(1).and_then(|e| e.map(2)).and_then(|e| e.u32(0)).expect("a vector takes everything");
    e.encode(id).and_then(|e| e.u32(77)).and_then(|e| e.str("news")).expect("a vector takes everything");
    assert_eq!(
        minicbor::decode::<Request>(&bytes).expect("it is a request"),
        Request::Fetch(Fetch { id, background: false, part: None })
    );
}

proptest! {
    #[test]
    fn whatever_a_peer_sends_is_answered_or_dropped(
        mut bytes in proptest::collection::vec(any::<u8>(), 0..4096),
        framed in any::<bool>(),
        kind in 0u8..8,
    ) {
        if framed && bytes.len() > 8 {
            let length = bytes.len() as u32 - 4;
            bytes[..4].copy_from_slice(&length.to_be_bytes());
            bytes[4..6].copy_from_slice(&[0x82, kind]);
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
        runtime.expect("a runtime").block_on(async {
            let (server, store) = server();
            let (mut io, theirs) = pipe();
            io.write_all(&bytes).await.expect("it is buffered");
            io.close().await.expect("it is buffered");
            let _ = serve(theirs, peer(), &server).await;
            assert_eq!(store.finished.load(Ordering::SeqCst), 0);
            assert_eq!(server.receive_slots.free(), 1);
        });
    }

    #[test]
    fn truncated_requests_are_never_taken_for_whole_ones(dots in 0usize..20, cut in 1usize..40) {
        let whole = encode(&offer(6, dots));
        let cut = &whole[..whole.len().saturating_sub(cut)];
        let read = futures::executor::block_on(read_message::<Request>(
            &mut futures::io::Cursor::new(cut),
            MAX_REQUEST_BYTES,
        ));
        prop_assert!(matches!(read, Err(StreamError::Io(_))), "{:?}", read);
    }
}
