//! The state that a connection and its streams share: which streams exist, and what each may send.
//!
//! `receiving` takes the peer's frames, and `sending` makes this end's.

mod receiving;
mod sending;

use std::collections::{HashMap, VecDeque};
use std::io;
use std::task::{Poll, Waker};
use std::time::Instant;

use self::receiving::{IncomingFrame, RoundTrip};
use super::frame::{ACK, FIN, Header, Kind, RST, SYN, violation};
use super::inbox::{ReceiveWindow, UnreadBytes};
use super::socket::{SharedSocket, closed};
use super::{INITIAL_WINDOW, MAX_STREAMS, MAX_UNACCEPTED, Role, WINDOW_GROWTH_BYTES};

pub struct Session {
    socket: SharedSocket,
    /// Why the connection has ended, until its task has reported that.
    failure: Option<io::Error>,
    streams: HashMap<u32, StreamState>,
    next_stream: u32,
    /// Streams that the peer has opened, and that the swarm has not taken yet.
    inbound: VecDeque<u32>,
    /// Streams that wait for the socket, each once, in the order in which they are served.
    turns: VecDeque<u32>,
    incoming: IncomingFrame,
    round_trip: RoundTrip,
    /// By how many bytes the receive windows may still grow.
    spare_window: u32,
}

struct StreamState {
    /// [`SYN`] or [`ACK`] until the first frame has carried it, and then 0.
    greeting: u16,
    /// What this end may still send.
    credit: u32,
    /// The body of the frame that waits for its turn.
    queued: Option<Vec<u8>>,
    /// [`FIN`] or [`RST`] while that waits for its turn.
    farewell: Option<u16>,
    may_write: bool,
    writer: Option<Waker>,

    unread: UnreadBytes,
    window: ReceiveWindow,
    may_receive: bool,
    reader: Option<Waker>,

    /// Whether its handle is gone. The state stays until its last frame has been sent.
    is_dropped: bool,
}

impl StreamState {
    fn new(greeting: u16) -> Self {
        Self {
            greeting,
            credit: INITIAL_WINDOW,
            queued: None,
            farewell: None,
            may_write: true,
            writer: None,
            unread: UnreadBytes::default(),
            window: ReceiveWindow::new(Instant::now()),
            may_receive: true,
            reader: None,
            is_dropped: false,
        }
    }

    const fn has_turn(&self) -> bool {
        self.queued.is_some() || self.farewell.is_some()
    }

    /// Ends both directions. Bytes that have arrived can still be read.
    fn abort(&mut self) {
        self.may_write = false;
        self.may_receive = false;
        wake(&mut self.reader);
        wake(&mut self.writer);
    }
}

fn wake(waker: &mut Option<Waker>) {
    if let Some(waker) = waker.take() {
        waker.wake();
    }
}

impl Session {
    pub fn new(socket: SharedSocket, role: Role) -> Self {
        Self {
            socket,
            failure: None,
            streams: HashMap::new(),
            next_stream: role as u32,
            inbound: VecDeque::new(),
            turns: VecDeque::new(),
            incoming: IncomingFrame::default(),
            round_trip: RoundTrip::default(),
            spare_window: WINDOW_GROWTH_BYTES,
        }
    }

    /// Sends and receives what the socket allows now. `driver` is woken when there is more to do.
    pub fn drive(&mut self, driver: &Waker) -> io::Result<()> {
        self.socket.driver.clone_from(driver);
        self.attempt(|session| {
            session.serve_turns()?;
            session.receive()
        });
        self.failure.take().map_or(Ok(()), Err)
    }

    /// The next stream that the peer has opened.
    pub fn accept(&mut self, driver: &Waker) -> Option<u32> {
        self.socket.driver.clone_from(driver);
        self.inbound.pop_front()
    }

    /// Opens a stream, which the peer learns of with its first frame. It waits while there are [`MAX_STREAMS`].
    pub fn poll_open(&mut self, driver: &Waker) -> Poll<io::Result<u32>> {
        self.socket.driver.clone_from(driver);
        if self.socket.is_closed() {
            return Poll::Ready(Err(closed()));
        }
        if self.streams.len() >= MAX_STREAMS {
            return Poll::Pending;
        }
        let id = self.next_stream;
        self.next_stream = id.checked_add(2).ok_or_else(|| io::Error::other("all stream ids are used"))?;
        self.streams.insert(id, StreamState::new(SYN));
        Poll::Ready(Ok(id))
    }

    /// Closes the socket, and ends every stream.
    pub fn end(&mut self) {
        self.socket.close();
        self.streams.values_mut().for_each(StreamState::abort);
    }

    /// The handle of a stream is gone.
    pub fn release(&mut self, id: u32) {
        let stream = self.stream(id);
        stream.is_dropped = true;
        stream.unread = UnreadBytes::default();
        stream.reader = None;
        let is_known_to_peer = stream.greeting != SYN || stream.has_turn();
        if is_known_to_peer {
            let farewell = if stream.may_receive { RST } else { FIN };
            self.finish(id, farewell);
        }
        self.remove_if_done(id);
    }

    fn handle_new_stream(&mut self, id: u32) -> io::Result<()> {
        if id == 0 || id % 2 == self.next_stream % 2 || self.streams.contains_key(&id) {
            return Err(violation("opened a stream with a wrong id"));
        }
        // After a pause of this node, the peer's abandoned requests arrive all at once. They must not end the connection.
        if self.streams.len() >= MAX_STREAMS || self.inbound.len() >= MAX_UNACCEPTED {
            return self.send_control(Header { kind: Kind::Data, flags: RST, stream: id, value: 0 });
        }
        self.streams.insert(id, StreamState::new(ACK));
        self.inbound.push_back(id);
        self.socket.driver.wake_by_ref();
        Ok(())
    }

    fn remove_if_done(&mut self, id: u32) {
        if !self.streams.get(&id).is_some_and(|stream| stream.is_dropped && !stream.has_turn()) {
            return;
        }
        if self.streams.len() >= MAX_STREAMS {
            self.socket.driver.wake_by_ref();
        }
        self.spare_window += self.streams.remove(&id).map_or(0, |stream| stream.window.growth());
    }

    /// Does work on the socket. If that fails, the connection ends and its task reports why.
    fn attempt<T>(&mut self, work: impl FnOnce(&mut Self) -> io::Result<T>) -> Option<T> {
        let error = match work(self) {
            Ok(done) => return Some(done),
            Err(error) => error,
        };
        self.failure.get_or_insert(error);
        self.end();
        self.socket.driver.wake_by_ref();
        None
    }

    fn stream(&mut self, id: u32) -> &mut StreamState {
        self.streams.get_mut(&id).expect("a stream is kept while it has a handle or a turn")
    }
}
