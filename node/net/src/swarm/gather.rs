//! Joins the writes of Yamux, so that a frame costs one system call.
//!
//! Yamux writes a frame's header and body apart. A `BufWriter` would send the 12 bytes of the header as a TLS record and
//! a packet of their own, or else copy the body.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures::{AsyncRead, AsyncWrite, ready};

/// The most bytes that are held back.
pub(super) const HELD_BYTES: usize = 1 << 10;

/// Holds small writes back until a flush, or until they can go out together with a large one.
pub(super) struct Gather<C> {
    pub io: C,
    held: Vec<u8>,
}

impl<C: AsyncWrite + Unpin> Gather<C> {
    pub(super) fn new(io: C) -> Self {
        Self { io, held: Vec::with_capacity(HELD_BYTES) }
    }

    /// Writes once: the held bytes, followed by `bytes`. Returns how many of the latter were written.
    fn poll_send(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let slices = [IoSlice::new(&self.held), IoSlice::new(bytes)];
        let written = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, &slices))?;
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        let of_held = written.min(self.held.len());
        self.held.drain(..of_held);
        Poll::Ready(Ok(written - of_held))
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Gather<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_read(cx, buffer)
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Gather<C> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        while self.held.len() + bytes.len() > HELD_BYTES {
            let written = ready!(self.poll_send(cx, bytes))?;
            if written > 0 {
                return Poll::Ready(Ok(written));
            }
        }
        self.held.extend_from_slice(bytes);
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.held.is_empty() {
            ready!(self.poll_send(cx, &[]))?;
        }
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.as_mut().poll_flush(cx))?;
        Pin::new(&mut self.io).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use futures::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_util::compat::TokioAsyncReadCompatExt as _;

    use super::*;

    #[tokio::test]
    async fn a_header_waits_for_its_body() -> io::Result<()> {
        let mut gather = Gather::new(Vec::new());
        gather.write_all(&[1; 12]).await?;
        assert!(gather.io.is_empty());
        assert_eq!(gather.write(&[2; HELD_BYTES]).await?, HELD_BYTES);
        assert_eq!(gather.io, [&[1; 12][..], &[2; HELD_BYTES]].concat());
        Ok(())
    }

    #[tokio::test]
    async fn bytes_keep_their_order_through_partial_writes() -> io::Result<()> {
        let sent: Vec<u8> = (0..20_000_u32).map(|n| (n % 251) as u8).collect();
        for size in [12, HELD_BYTES - 1, HELD_BYTES, 3 * HELD_BYTES] {
            let (ours, theirs) = tokio::io::duplex(7);
            let (mut gather, mut theirs, mut received) =
                (Gather::new(ours.compat()), theirs.compat(), Vec::new());
            let send = async {
                for piece in sent.chunks(size) {
                    gather.write_all(piece).await?;
                }
                gather.close().await
            };
            tokio::try_join!(send, theirs.read_to_end(&mut received))?;
            assert!(received == sent, "in writes of {size} bytes");
        }
        Ok(())
    }
}
