//! The connection's socket, which any task may read and write while it holds the session's lock.
//!
//! A socket remembers only one waker for each direction, so every call gives it that of the connection's task.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::{Buf as _, BytesMut};
use futures::{AsyncRead, AsyncWrite};

use super::MAX_UNSENT_BYTES;
use super::frame::{Header, violation};

/// An encrypted byte stream.
pub trait Io: AsyncRead + AsyncWrite + Send {}

impl<T: AsyncRead + AsyncWrite + Send> Io for T {}

pub struct SharedSocket {
    /// `None` once it is closed.
    io: Option<Pin<Box<dyn Io>>>,
    /// The connection's task.
    pub driver: Waker,
    /// The rest of a frame that was taken in part, and the control frames behind it.
    unsent: BytesMut,
    is_clear: bool,
}

impl SharedSocket {
    pub fn new(io: Pin<Box<dyn Io>>) -> Self {
        Self { io: Some(io), driver: Waker::noop().clone(), unsent: BytesMut::new(), is_clear: true }
    }

    pub fn close(&mut self) {
        self.io = None;
    }

    pub const fn is_closed(&self) -> bool {
        self.io.is_none()
    }

    /// Whether all frames so far have been flushed. If not, the connection's task is woken when it can go on.
    pub const fn is_clear(&self) -> bool {
        self.is_clear
    }

    /// Reads at least one byte into a `buffer` that is not empty.
    pub fn poll_read(&mut self, buffer: &mut [u8]) -> Poll<io::Result<usize>> {
        let io = self.io.as_mut().ok_or_else(closed)?;
        match io.as_mut().poll_read(&mut Context::from_waker(&self.driver), buffer) {
            Poll::Ready(Ok(0)) => Poll::Ready(Err(closed())),
            polled => polled,
        }
    }

    /// Sends a whole frame, in one write if the socket [is clear](SharedSocket::is_clear). What the socket does not take is kept.
    pub fn send(&mut self, header: Header, body: &[u8]) -> io::Result<()> {
        let io = self.io.as_mut().ok_or_else(closed)?;
        let header = header.encode();
        let mut frame = [IoSlice::new(&header), IoSlice::new(body)];
        let mut rest = &mut frame[..];
        if self.is_clear
            && let Poll::Ready(written) =
                io.as_mut().poll_write_vectored(&mut Context::from_waker(&self.driver), rest)?
        {
            IoSlice::advance_slices(&mut rest, written);
        }
        rest.iter().for_each(|slice| self.unsent.extend_from_slice(slice));
        if self.unsent.len() > MAX_UNSENT_BYTES {
            return Err(violation("asks for answers that it does not read"));
        }
        self.flush()
    }

    /// Writes and flushes as much as the socket takes now.
    pub fn flush(&mut self) -> io::Result<()> {
        let io = self.io.as_mut().ok_or_else(closed)?;
        let context = &mut Context::from_waker(&self.driver);
        self.is_clear = false;
        while !self.unsent.is_empty() {
            match io.as_mut().poll_write(context, &self.unsent)? {
                Poll::Pending => return Ok(()),
                Poll::Ready(0) => return Err(closed()),
                Poll::Ready(written) => self.unsent.advance(written),
            }
        }
        self.is_clear = io.as_mut().poll_flush(context)?.is_ready();
        Ok(())
    }
}

pub fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the connection is closed")
}
