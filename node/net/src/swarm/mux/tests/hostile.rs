//! Plays arbitrary bytes as a peer. The property tests and the fuzzer share it.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use futures::{AsyncRead, AsyncWrite};

use crate::swarm::mux::{MAX_FRAME_BYTES, Multiplexer, Role, Stream};

/// A socket that delivers a script in uneven parts, and takes only some of what is written.
struct ScriptedSocket {
    script: io::Cursor<Vec<u8>>,
    calls: usize,
}

impl ScriptedSocket {
    fn is_blocked(&mut self) -> bool {
        self.calls += 1;
        self.calls.is_multiple_of(3)
    }
}

impl AsyncRead for ScriptedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        if self.is_blocked() {
            return Poll::Pending;
        }
        let length = buffer.len().min(1 << (self.calls % 17));
        Poll::Ready(io::Read::read(&mut self.script, &mut buffer[..length]))
    }
}

impl AsyncWrite for ScriptedSocket {
    fn poll_write(mut self: Pin<&mut Self>, _: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.is_blocked() {
            Poll::Pending
        } else {
            Poll::Ready(Ok(bytes.len().min(1 << (self.calls % 19))))
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

/// Receives `script`, while each of `actions` opens, reads, writes, closes or drops a stream.
///
/// # Panics
/// If more is read than was sent, or a stream still waits after the connection has ended.
pub fn play(script: &[u8], actions: &[u8]) {
    let context = &mut Context::from_waker(Waker::noop());
    let socket = ScriptedSocket { script: io::Cursor::new(script.to_vec()), calls: 0 };
    let connection = Multiplexer::new(socket, Role::Listener);
    let mut streams: Vec<Stream> = Vec::new();
    let mut buffer = vec![0; MAX_FRAME_BYTES as usize + 1];
    let mut actions = actions.iter().map(|action| usize::from(*action));
    let mut received = 0;
    while connection.poll_failure(context).is_pending() {
        if let Poll::Ready(stream) = connection.poll_accept(context) {
            streams.push(stream);
        }
        let Some(action) = actions.next() else { continue };
        let (kind, number) = (action % 8, action / 8);
        if kind == 0 || streams.is_empty() {
            if let Poll::Ready(Ok(stream)) = connection.poll_open(context) {
                streams.push(stream);
            }
            continue;
        }
        let index = number % streams.len();
        let stream = Pin::new(&mut streams[index]);
        let length = buffer.len().min(1 << (number % 20));
        match kind {
            1..=3 => {
                if let Poll::Ready(Ok(read)) = stream.poll_read(context, &mut buffer[..length]) {
                    received += read;
                }
            }
            4 | 5 => drop(stream.poll_write(context, &buffer[..length])),
            6 => drop(stream.poll_close(context)),
            _ => drop(streams.swap_remove(index)),
        }
    }
    for stream in &mut streams {
        let Poll::Ready(Ok(read)) = Pin::new(&mut *stream).poll_read(context, &mut buffer) else {
            panic!("a reader waits on a closed connection");
        };
        received += read;
        assert!(matches!(Pin::new(stream).poll_write(context, &[0]), Poll::Ready(Err(_))));
    }
    assert!(received <= script.len());
}
