//! Makes this end's frames.
//!
//! While the socket keeps up, a stream's bytes go into it from the writer's own buffer. Otherwise each stream queues a copy
//! of one frame, and the streams are served in turn. So a small request waits for one frame of each large transfer.

use std::io;
use std::task::{Poll, Waker};

use super::super::MAX_FRAME_BYTES;
use super::super::frame::{Header, Kind};
use super::super::socket::closed;
use super::{Session, wake};

impl Session {
    /// Takes the first bytes of `bytes` as one frame.
    pub fn poll_write(&mut self, id: u32, writer: &Waker, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let is_free = self.is_socket_free();
        let stream = self.stream(id);
        if !stream.may_write {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::BrokenPipe, "the stream is closed")));
        }
        if bytes.is_empty() {
            return Poll::Ready(Ok(0));
        }
        if stream.credit == 0 || stream.has_turn() {
            stream.writer = Some(writer.clone());
            return Poll::Pending;
        }
        let body = &bytes[..bytes.len().min(stream.credit.min(MAX_FRAME_BYTES) as usize)];
        stream.credit -= body.len() as u32;
        if is_free {
            self.attempt(|session| session.send_data(id, 0, body)).ok_or_else(closed)?;
        } else {
            stream.queued = Some(body.to_vec());
            self.turns.push_back(id);
        }
        Poll::Ready(Ok(body.len()))
    }

    /// Ends a stream's writing with this flag, after the bytes that it has written.
    pub fn finish(&mut self, id: u32, farewell: u16) {
        let is_free = self.is_socket_free();
        let stream = self.stream(id);
        if !std::mem::take(&mut stream.may_write) {
            return;
        }
        if is_free {
            self.attempt(|session| session.send_data(id, farewell, &[]));
            return;
        }
        let has_turn = stream.has_turn();
        stream.farewell = Some(farewell);
        if !has_turn {
            self.turns.push_back(id);
        }
    }

    /// Sends the queued frames, for as long as the socket takes them.
    pub(super) fn serve_turns(&mut self) -> io::Result<()> {
        if !self.socket.is_clear() {
            self.socket.flush()?;
        }
        while self.socket.is_clear()
            && let Some(id) = self.turns.pop_front()
        {
            let stream = self.stream(id);
            let body = stream.queued.take();
            let farewell = stream.farewell.take();
            wake(&mut stream.writer);
            if let Some(body) = body {
                self.send_data(id, 0, &body)?;
            }
            // In a frame of its own, because a receiver discards the body of a reset.
            if let Some(farewell) = farewell {
                self.send_data(id, farewell, &[])?;
            }
            self.remove_if_done(id);
        }
        Ok(())
    }

    /// Sends a frame that does not wait for a turn.
    pub(super) fn send_control(&mut self, header: Header) -> io::Result<()> {
        self.socket.send(header, &[])?;
        // That may have cleared the socket, which then wakes no task.
        self.serve_turns()
    }

    fn is_socket_free(&self) -> bool {
        self.socket.is_clear() && self.turns.is_empty()
    }

    fn send_data(&mut self, id: u32, flags: u16, body: &[u8]) -> io::Result<()> {
        let flags = flags | std::mem::take(&mut self.stream(id).greeting);
        self.socket.send(Header { kind: Kind::Data, flags, stream: id, value: body.len() as u32 }, body)
    }
}
