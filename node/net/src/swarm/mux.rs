//! Many streams on one connection, by the Yamux protocol.
//!
//! The `yamux` crate copies every frame that it sends, and hands it to another task. Here a stream writes from
//! its caller's buffer into TLS, on the caller's task. On the wire it is plain `/yamux/1.0.0`, and the tests run it against
//! that crate.
//! With a new framing, relays would need a second code path.
//!
//! | module | owns |
//! | --- | --- |
//! | `frame` | the header of a frame |
//! | `socket` | reading and writing from any task |
//! | `inbox` | a stream's unread bytes and its window |
//! | `session` | the streams of a connection, and the frames between them and the socket |
//!
//! Invariants:
//! - A stream holds at most its window of unread bytes, and one frame that waits to be sent.
//! - A stream beyond the limits is reset. A peer that exceeds any other limit loses the connection.

mod frame;
mod inbox;
mod session;
mod socket;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite};
use parking_lot::Mutex;

use self::frame::FIN;
use self::session::Session;
use self::socket::SharedSocket;

/// The most streams on one connection. A well-behaved peer stays far below, since it limits its chunks and calls.
const MAX_STREAMS: usize = 1024;

/// The most streams of the peer that wait for the swarm to take them.
const MAX_UNACCEPTED: usize = 256;

/// The largest body of a frame. Frames of 256 KiB instead of the usual 16 KiB cost a fifth less CPU time.
pub const MAX_FRAME_BYTES: u32 = 256 << 10;

/// The window with which each stream starts, as the protocol prescribes.
const INITIAL_WINDOW: u32 = 256 << 10;

/// By how many bytes the windows of one connection may grow together.
const WINDOW_GROWTH_BYTES: u32 = 16 << 20;

/// The most bytes that wait for a full socket without a turn: the rest of one frame, and control frames.
const MAX_UNSENT_BYTES: usize = 2 * MAX_FRAME_BYTES as usize;

tokio::task_local! {
    /// libp2p wraps a [`Stream`] in types that pass on only reads and writes, so its reader cannot tell it this directly.
    static EXPECTED_BYTES: u32;
}

/// Gives the stream that `reading` waits for a window of `bytes` at once. By doubling, 2 MiB take three more round trips.
pub fn expecting<F: Future>(bytes: u32, reading: F) -> impl Future<Output = F::Output> {
    EXPECTED_BYTES.scope(bytes, reading)
}

/// Which end of a connection this is, by the id of the first stream that it opens.
#[derive(Clone, Copy, Debug)]
pub enum Role {
    Dialer = 1,
    Listener = 2,
}

/// One connection. One task must poll it, or nothing is received. Dropping it ends all its streams.
pub struct Multiplexer(Arc<Mutex<Session>>);

impl Multiplexer {
    pub fn new(io: impl AsyncRead + AsyncWrite + Send + 'static, role: Role) -> Self {
        Self(Arc::new(Mutex::new(Session::new(SharedSocket::new(Box::pin(io)), role))))
    }

    /// Sends and receives until the connection ends, and then says why.
    pub fn poll_failure(&self, context: &Context<'_>) -> Poll<io::Error> {
        self.0.lock().drive(context.waker()).err().map_or(Poll::Pending, Poll::Ready)
    }

    /// The next stream that the peer has opened.
    pub fn poll_accept(&self, context: &Context<'_>) -> Poll<Stream> {
        let accepted = self.0.lock().accept(context.waker());
        accepted.map_or(Poll::Pending, |id| Poll::Ready(Stream { session: self.0.clone(), id }))
    }

    /// A new stream.
    pub fn poll_open(&self, context: &Context<'_>) -> Poll<io::Result<Stream>> {
        let opened = self.0.lock().poll_open(context.waker());
        opened.map_ok(|id| Stream { session: self.0.clone(), id })
    }

    /// Ends the connection at once, and wakes every task that waits on one of its streams.
    ///
    /// It says no goodbye, which would take for ever where the peer is cut off. The swarm closes only idle connections,
    /// those to members that are gone, and all at the end of the process, so there is nothing to finish.
    pub fn close(&self) {
        self.0.lock().end();
    }
}

impl Drop for Multiplexer {
    fn drop(&mut self) {
        self.close();
    }
}

/// One stream. What it has accepted is sent without a flush, also after it is dropped.
pub struct Stream {
    session: Arc<Mutex<Session>>,
    id: u32,
}

impl AsyncRead for Stream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let mut session = self.session.lock();
        if let Ok(bytes) = EXPECTED_BYTES.try_with(|bytes| *bytes) {
            session.widen_window(self.id, bytes);
        }
        session.poll_read(self.id, context.waker(), buffer).map(Ok)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.session.lock().poll_write(self.id, context.waker(), bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.session.lock().finish(self.id, FIN);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.session.lock().release(self.id);
    }
}

#[cfg(test)]
mod tests;
