//! The multiplexer against itself, against the `yamux` crate, and against frames written by hand.

mod hostile;

use std::future::poll_fn;
use std::io::IoSlice;
use std::task::Waker;
use std::time::Duration;

use futures::future::{join, join_all};
use futures::{AsyncReadExt as _, AsyncWriteExt as _, FutureExt as _, StreamExt as _};
use proptest::prelude::*;
use tokio::io::DuplexStream;
use tokio::sync::mpsc;
use tokio_util::compat::{Compat, TokioAsyncReadCompatExt as _};

use super::frame::{ACK, HEADER_BYTES, Header, Kind, RST, SYN};
use super::socket::Io;
use super::*;

const FRAME: usize = MAX_FRAME_BYTES as usize;

/// Ends a test that hangs.
const HANG: Duration = Duration::from_secs(120);

type Pipe = Compat<DuplexStream>;
type AnyStream = Pin<Box<dyn Io>>;

fn pipe(capacity: usize) -> (Pipe, Pipe) {
    let (a, b) = tokio::io::duplex(capacity);
    (a.compat(), b.compat())
}

fn idle() -> Context<'static> {
    Context::from_waker(Waker::noop())
}

fn open(connection: &Multiplexer) -> Stream {
    let Poll::Ready(Ok(stream)) = connection.poll_open(&idle()) else { panic!("no stream was opened") };
    stream
}

fn data(stream: u32, flags: u16, length: usize) -> Vec<u8> {
    let header = Header { kind: Kind::Data, flags, stream, value: length as u32 };
    [&header.encode()[..], &vec![7; length]].concat()
}

fn credit(stream: u32, flags: u16, value: u32) -> Vec<u8> {
    Header { kind: Kind::WindowUpdate, flags, stream, value }.encode().to_vec()
}

/// Runs one end in a task. Returns `count` streams that it has opened, and those that the peer opens.
async fn start(
    io: Pipe,
    role: Role,
    is_library: bool,
    count: usize,
) -> (Vec<AnyStream>, mpsc::UnboundedReceiver<AnyStream>) {
    let (accepted, inbound) = mpsc::unbounded_channel::<AnyStream>();
    let mut opened: Vec<AnyStream> = Vec::new();
    if is_library {
        let mode = if matches!(role, Role::Dialer) { yamux::Mode::Client } else { yamux::Mode::Server };
        let mut config = yamux::Config::default();
        config.set_split_send_size(FRAME);
        let mut connection = yamux::Connection::new(io, config, mode);
        for _ in 0..count {
            opened.push(Box::pin(poll_fn(|cx| connection.poll_new_outbound(cx)).await.unwrap()));
        }
        tokio::spawn(async move {
            while let Some(Ok(stream)) = poll_fn(|cx| connection.poll_next_inbound(cx)).await {
                let _ = accepted.send(Box::pin(stream));
            }
        });
    } else {
        let connection = Multiplexer::new(io, role);
        opened.extend((0..count).map(|_| Box::pin(open(&connection)) as AnyStream));
        tokio::spawn(poll_fn(move |cx| {
            let failure = connection.poll_failure(cx);
            while let Poll::Ready(stream) = connection.poll_accept(cx) {
                let _ = accepted.send(Box::pin(stream));
            }
            failure
        }));
    }
    (opened, inbound)
}

/// Sends so many bytes on each stream, in writes of `step`, and expects them back. It echoes the peer's streams meanwhile.
async fn exchange(io: Pipe, role: Role, is_library: bool, sizes: &[usize], step: usize) {
    let (opened, mut inbound) = start(io, role, is_library, sizes.len()).await;
    tokio::spawn(futures::stream::poll_fn(move |cx| inbound.poll_recv(cx)).for_each_concurrent(
        None,
        |stream| async {
            let (reader, mut writer) = stream.split();
            futures::io::copy(reader, &mut writer).await.unwrap();
            writer.close().await.unwrap();
        },
    ));
    let talk = async |(stream, size): (AnyStream, &usize)| {
        let sent: Vec<u8> = (0..=250).collect::<Vec<u8>>().repeat(size / 251 + 1)[..*size].to_vec();
        let (mut reader, mut writer) = stream.split();
        let mut echoed = Vec::new();
        let writing = async {
            for piece in sent.chunks(step) {
                writer.write_all(piece).await.unwrap();
            }
            writer.close().await.unwrap();
        };
        join(writing, reader.read_to_end(&mut echoed)).await.1.unwrap();
        assert!(echoed == sent, "{} of {size} bytes came back", echoed.len());
    };
    join_all(opened.into_iter().zip(sizes).map(talk)).await;
}

/// Frames that are mostly valid and concern a few streams, between noise.
fn script() -> impl Strategy<Value = Vec<u8>> {
    let flags = || prop_oneof![4 => Just(0), 3 => Just(SYN), 1 => 0..16_u16];
    let stream = || prop_oneof![6 => (0..12_u32).prop_map(|n| 2 * n + 1), 1 => 0..6_u32];
    let frame = prop_oneof![
        20 => (stream(), flags(), 0..300_usize).prop_map(|(stream, flags, length)| data(stream, flags, length)),
        2 => (stream(), flags()).prop_map(|(stream, flags)| data(stream, flags, FRAME / 2)),
        6 => (stream(), flags(), any::<u32>(), 0..32).prop_map(|(id, flags, n, shift)| credit(id, flags, n >> shift)),
        3 => (flags(), 0..2_u32).prop_map(|(flags, value)| Header::ping(flags, value).encode().to_vec()),
        1 => prop::collection::vec(any::<u8>(), 0..30),
    ];
    prop::collection::vec(frame, 0..30).prop_map(|frames| frames.concat())
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_byte_arrives_in_order_with_both_implementations_and_full_sockets(
        library in prop_oneof![Just([false, false]), Just([true, false]), Just([false, true])],
        sizes in prop::array::uniform2(prop::collection::vec(prop_oneof![1..2_000_usize, 1..3 * FRAME], 0..5)),
        step in prop_oneof![500..5_000_usize, 5_000..2 * FRAME],
        capacity in prop_oneof![300..5_000_usize, 5_000..4 * FRAME],
    ) {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_time().build().unwrap();
        let (a, b) = pipe(capacity);
        let both = join(
            exchange(a, Role::Dialer, library[0], &sizes[0], step),
            exchange(b, Role::Listener, library[1], &sizes[1], step),
        );
        runtime.block_on(async { tokio::time::timeout(HANG, both).await }).expect("no end waits for ever");
    }
}

proptest! {
    #[test]
    fn no_frames_make_it_panic_or_leave_a_stream_waiting(
        script in script(),
        actions in prop::collection::vec(any::<u8>(), 0..100),
    ) {
        hostile::play(&script, &actions);
    }
}

/// Why a listener ends the connection after these frames, if it does. It reads no stream, and its frames are not read.
fn failure_after(frames: &[Vec<u8>]) -> Option<String> {
    let script = frames.concat();
    let (ours, mut theirs) = pipe(script.len());
    theirs.write_all(&script).now_or_never().unwrap().unwrap();
    let connection = Multiplexer::new(OneWaySocket { incoming: ours, writes: None }, Role::Listener);
    (0..1_000).find_map(|_| match connection.poll_failure(&idle()) {
        Poll::Ready(error) => Some(error.to_string()),
        Poll::Pending => None,
    })
}

#[test]
fn a_peer_may_reach_each_limit_and_loses_the_connection_above_it() {
    let pings = |bytes: usize| vec![Header::ping(SYN, 0).encode().to_vec(); bytes / HEADER_BYTES];
    let most_credit = u32::MAX - INITIAL_WINDOW;
    let cases = [
        (vec![data(1, 0, FRAME)], vec![data(1, 0, FRAME + 1)], "too large a frame"),
        (vec![data(1, SYN, FRAME)], vec![data(1, SYN, FRAME), data(1, 0, 1)], "a stream's window"),
        (vec![credit(1, SYN, most_credit)], vec![credit(1, SYN, most_credit + 1)], "more credit"),
        (pings(MAX_UNSENT_BYTES - HEADER_BYTES), pings(MAX_UNSENT_BYTES + HEADER_BYTES), "does not read"),
        (vec![data(1, SYN, 0)], vec![data(2, SYN, 0)], "wrong id"),
        (vec![data(1, SYN, 0)], vec![data(1, SYN, 0), data(1, SYN, 0)], "wrong id"),
        (vec![vec![0; HEADER_BYTES]], vec![vec![1; HEADER_BYTES]], "unknown version"),
    ];
    for (allowed, refused, why) in cases {
        assert_eq!(failure_after(&allowed), None, "{why}");
        let failure = failure_after(&refused);
        assert!(failure.as_ref().is_some_and(|failure| failure.contains(why)), "{why}: {failure:?}");
    }
}

#[test]
fn a_stream_beyond_the_limit_waits_for_another_to_end() {
    let (ours, _theirs) = pipe(1);
    let connection = Multiplexer::new(ours, Role::Dialer);
    let mut streams: Vec<Stream> = (0..MAX_STREAMS).map(|_| open(&connection)).collect();
    assert!(connection.poll_open(&idle()).is_pending());
    streams.pop();
    open(&connection);
}

/// Polls a connection and reads its frames, until it sends no more.
fn frames_from(connection: &Multiplexer, theirs: &mut Pipe) -> Vec<Header> {
    let mut bytes = Vec::new();
    let mut buffer = vec![0; FRAME];
    while connection.poll_failure(&idle()).is_pending()
        && let Some(read) = theirs.read(&mut buffer).now_or_never()
    {
        bytes.extend(&buffer[..read.unwrap()]);
    }
    let mut headers = Vec::new();
    let mut rest = &bytes[..];
    while let Some((header, after)) = rest.split_first_chunk() {
        let header = Header::decode(*header).unwrap();
        rest = &after[if header.kind == Kind::Data { header.value as usize } else { 0 }..];
        headers.extend((header.kind != Kind::Ping).then_some(header));
    }
    headers
}

#[test]
fn streams_of_the_peer_beyond_the_limits_are_reset_and_the_connection_stays() {
    for (own, allowed) in [(0, MAX_UNACCEPTED), (MAX_STREAMS - 1, 1)] {
        let (ours, mut theirs) = pipe(FRAME);
        let connection = Multiplexer::new(ours, Role::Listener);
        let _own: Vec<Stream> = (0..own).map(|_| open(&connection)).collect();
        let ids: Vec<u32> = (0..allowed as u32 + 2).map(|n| 2 * n + 1).collect();
        let opening: Vec<u8> = ids.iter().flat_map(|id| data(*id, SYN, 9)).collect();
        theirs.write_all(&opening).now_or_never().unwrap().unwrap();
        let frames = frames_from(&connection, &mut theirs);
        assert!(frames.iter().all(|header| header.flags == RST));
        assert!(frames.iter().map(|header| &header.stream).eq(&ids[allowed..]));
        assert!(connection.poll_failure(&idle()).is_pending());
    }
}

#[test]
fn a_small_request_waits_for_one_frame_of_each_large_transfer() {
    let (ours, mut theirs) = pipe(100);
    let connection = Multiplexer::new(ours, Role::Dialer);
    let mut streams = [(); 3].map(|()| open(&connection));
    for (stream, accepted) in streams.iter_mut().zip([2, 1]) {
        let writes = std::iter::from_fn(|| stream.write(&[1; 1_000]).now_or_never());
        assert_eq!(writes.count(), accepted, "one frame is in the socket, and each stream queues one");
    }
    streams[2].write_all(b"a vote").now_or_never().unwrap().unwrap();
    let order: Vec<u32> = frames_from(&connection, &mut theirs).iter().map(|header| header.stream).collect();
    assert_eq!(order, [1, 1, 3, 5]);
}

#[test]
fn a_dropped_stream_still_sends_what_it_has_accepted_and_is_then_forgotten() {
    let (ours, mut theirs) = pipe(100);
    let connection = Multiplexer::new(ours, Role::Dialer);
    drop(open(&connection));
    let mut stream = open(&connection);
    for _ in 0..2 {
        stream.write_all(&[1; 1_000]).now_or_never().unwrap().unwrap();
    }
    drop(stream);
    let frames = frames_from(&connection, &mut theirs);
    let frames: Vec<_> = frames.iter().map(|header| (header.stream, header.flags, header.value)).collect();
    assert_eq!(frames, [(3, SYN, 1_000), (3, 0, 1_000), (3, RST, 0)]);
    drop((0..MAX_STREAMS).map(|_| open(&connection)).collect::<Vec<_>>());
}

/// Sends a request on a new stream, and begins to wait for an answer of so many bytes.
fn request(connection: &Multiplexer, bytes: u32) -> Stream {
    let mut stream = open(connection);
    stream.write_all(b"fetch").now_or_never().unwrap().unwrap();
    for _ in 0..2 {
        assert!(expecting(bytes, stream.read(&mut [0])).now_or_never().is_none());
    }
    stream
}

#[test]
fn expected_bytes_are_granted_with_the_request_within_the_budget() {
    let (ours, mut theirs) = pipe(FRAME);
    let connection = Multiplexer::new(ours, Role::Dialer);
    let mut grants = || -> Vec<u32> {
        let frames = frames_from(&connection, &mut theirs).into_iter();
        frames.filter(|header| header.kind == Kind::WindowUpdate).map(|header| header.value).collect()
    };
    let _small = request(&connection, INITIAL_WINDOW);
    assert!(grants().is_empty());
    // The second round has the budget that the dropped streams of the first gave back.
    for _ in 0..2 {
        let _large: Vec<Stream> = (0..40).map(|_| request(&connection, INITIAL_WINDOW + (4 << 20))).collect();
        let granted = grants();
        assert_eq!(granted[..5], [4, 4, 4, 2, 1].map(|mib: u32| mib << 20));
        assert!(granted.iter().sum::<u32>() <= WINDOW_GROWTH_BYTES);
    }
}

#[tokio::test]
async fn both_implementations_send_the_expected_bytes_before_any_is_read() {
    let sent = vec![7; 8 * FRAME];
    // Through the narrow pipe, the grant overtakes the request and opens the stream.
    for (is_library, capacity) in [(false, FRAME), (true, FRAME), (false, 500), (true, 500)] {
        let (ours, theirs) = pipe(capacity);
        let connection = Multiplexer::new(ours, Role::Dialer);
        let mut other = open(&connection);
        other.write_all(&[1; 1_000]).await.unwrap();
        let mut stream = request(&connection, sent.len() as u32);
        tokio::spawn(poll_fn(move |cx| connection.poll_failure(cx)));
        let (_, mut inbound) = start(theirs, Role::Listener, is_library, 0).await;
        let _other = inbound.recv().await.unwrap();
        let mut answer = inbound.recv().await.unwrap();
        tokio::time::timeout(HANG, answer.write_all(&sent)).await.expect("it has the credit").unwrap();
        let mut received = vec![0; sent.len()];
        stream.read_exact(&mut received).await.unwrap();
        assert!(received == sent);
    }
}

/// The `yamux` crate opens no further stream while 256 are not acknowledged.
#[test]
fn the_first_frame_acknowledges_a_stream_of_the_peer() {
    let (ours, mut theirs) = pipe(100);
    let connection = Multiplexer::new(ours, Role::Listener);
    theirs.write_all(&data(1, SYN, 0)).now_or_never().unwrap().unwrap();
    assert!(connection.poll_failure(&idle()).is_pending());
    let Poll::Ready(mut stream) = connection.poll_accept(&idle()) else { panic!("no stream came") };
    stream.write_all(b"an answer").now_or_never().unwrap().unwrap();
    assert_eq!(frames_from(&connection, &mut theirs)[0].flags, ACK);
}

#[tokio::test]
async fn closing_a_connection_wakes_its_readers_and_writers_though_the_peer_is_cut_off() {
    let (ours, _theirs) = pipe(100);
    let connection = Multiplexer::new(ours, Role::Dialer);
    let (mut reader, mut writer) = open(&connection).split();
    let reading = tokio::spawn(async move { reader.read(&mut [0]).await });
    let writing = tokio::spawn(async move { writer.write_all(&vec![0; 2 * FRAME]).await });
    tokio::task::yield_now().await;
    connection.close();
    let (read, written) = tokio::time::timeout(HANG, join(reading, writing)).await.expect("both are woken");
    assert_eq!(read.unwrap().unwrap(), 0);
    assert!(written.unwrap().is_err());
    assert!(matches!(connection.poll_open(&idle()), Poll::Ready(Err(_))));
}

#[test]
fn a_frame_goes_into_a_clear_socket_in_one_write_from_the_writers_own_buffer() {
    let writes = Arc::new(Mutex::default());
    let (silent, _theirs) = pipe(1);
    let connection =
        Multiplexer::new(OneWaySocket { incoming: silent, writes: Some(writes.clone()) }, Role::Dialer);
    let bytes = vec![1; FRAME];
    let mut stream = open(&connection);
    stream.write_all(&bytes).now_or_never().unwrap().unwrap();
    assert_eq!(*writes.lock(), [(bytes.as_ptr().addr(), HEADER_BYTES + FRAME)]);
}

/// The address of each write's last slice, and the write's length.
type RecordedWrites = Arc<Mutex<Vec<(usize, usize)>>>;

/// A socket whose writes go nowhere.
struct OneWaySocket {
    incoming: Pipe,
    /// Without it, every write blocks.
    writes: Option<RecordedWrites>,
}

impl AsyncRead for OneWaySocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.incoming).poll_read(cx, buffer)
    }
}

impl AsyncWrite for OneWaySocket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let length = slices.iter().map(|slice| slice.len()).sum();
        let Some(writes) = &self.writes else { return Poll::Pending };
        writes.lock().push((slices[slices.len() - 1].as_ptr().addr(), length));
        Poll::Ready(Ok(length))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
