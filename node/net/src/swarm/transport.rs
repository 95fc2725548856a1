//! From a TCP socket to streams of a peer that has proved itself.
//!
//! The streams are those of Yamux, with the one setting that libp2p's wrapper hides: how large its data frames are.
//! Frames of 256 KiB instead of 16 KiB cost a fifth less CPU a byte. On the wire it is plain `/yamux/1.0.0`.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, Waker};
use std::{io, iter};

use futures::io::BufReader;
use futures::{AsyncRead, AsyncWrite, ready};
use libp2p::core::ConnectedPoint;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent};
use libp2p::core::transport::Boxed;
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo, Version};
use libp2p::identity::PeerId;
use libp2p::multiaddr::Protocol as Part;
use libp2p::{Transport, relay, tcp};
use yamux::{Connection, ConnectionError, Mode};

use super::backlog::{self, Gate};
use super::limits::{Counters, HANDSHAKE, MAX_CONNECTION_WINDOW, MAX_STREAMS_PER_CONNECTION, PIECE_BYTES};
use super::punching;
use super::tls::Tls;

/// What TLS reads from the kernel at once: sixteen records instead of one.
const READ_BUFFER_BYTES: usize = 256 << 10;

/// Streams that wait for the swarm to take them. Yamux peers stop at 256 unacknowledged ones.
const MAX_WAITING: usize = 256;

/// TCP (counted and buffered) or a relay circuit; then encrypted and multiplexed, all within [`HANDSHAKE`].
pub(super) fn build(
    tls: Tls,
    circuits: relay::client::Transport,
    counters: Arc<Counters>,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .map(move |socket, endpoint| {
            backlog::limit(&socket.0);
            punching::release_on_close(&socket.0, &endpoint);
            BufReader::with_capacity(READ_BUFFER_BYTES, CountingSocket { socket, counters: counters.clone() })
        })
        .or_transport(circuits)
        .upgrade(Version::V1)
        .authenticate(tls)
        .multiplex(Yamux)
        .timeout(HANDSHAKE)
        .boxed()
        .and_then(|(peer, muxer), endpoint| ready(check_peer(peer, &endpoint).map(|()| (peer, muxer))))
        .boxed()
}

/// Fails a connection that has reached another node than the one that was dialled.
///
/// Private addresses repeat from home to home, so a member's address may lead to a neighbour or to this node. The swarm
/// checks this too, but only after it has given up the member's other addresses for the first one that answered.
fn check_peer(reached: PeerId, endpoint: &ConnectedPoint) -> io::Result<()> {
    match endpoint.get_remote_address().iter().last() {
        Some(Part::P2p(wanted)) if endpoint.is_dialer() && wanted != reached => {
            Err(io::Error::other("another node has this address"))
        }
        _ => Ok(()),
    }
}

/// A socket whose bytes are counted.
struct CountingSocket<S> {
    socket: S,
    counters: Arc<Counters>,
}

impl<S: AsyncRead + Unpin> AsyncRead for CountingSocket<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_read(cx, buffer);
        if let Poll::Ready(Ok(n)) = polled {
            self.counters.bytes_in.fetch_add(n as u64, Ordering::Relaxed);
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for CountingSocket<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_write(cx, bytes);
        if let Poll::Ready(Ok(n)) = polled {
            self.counters.bytes_out.fetch_add(n as u64, Ordering::Relaxed);
        }
        polled
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.socket).poll_write_vectored(cx, slices);
        if let Poll::Ready(Ok(n)) = polled {
            self.counters.bytes_out.fetch_add(n as u64, Ordering::Relaxed);
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_close(cx)
    }
}

/// The upgrade from an encrypted stream to many.
#[derive(Clone, Copy, Debug)]
struct Yamux;

impl Yamux {
    fn connect<C: AsyncRead + AsyncWrite + Unpin>(io: C, mode: Mode) -> Muxer<C> {
        let mut config = yamux::Config::default();
        config
            .set_max_connection_receive_window(None)
            .set_max_num_streams(MAX_STREAMS_PER_CONNECTION)
            .set_max_connection_receive_window(Some(MAX_CONNECTION_WINDOW))
            .set_split_send_size(PIECE_BYTES);
        let connection = Some(Connection::new(Gate::new(io), config, mode));
        Muxer { connection, waiting: VecDeque::new(), waker: None }
    }
}

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = iter::Once<&'static str>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once("/yamux/1.0.0")
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> InboundConnectionUpgrade<C> for Yamux {
    type Output = Muxer<C>;
    type Error = Infallible;
    type Future = Ready<Result<Muxer<C>, Infallible>>;

    fn upgrade_inbound(self, io: C, _: &'static str) -> Self::Future {
        ready(Ok(Self::connect(io, Mode::Server)))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> OutboundConnectionUpgrade<C> for Yamux {
    type Output = Muxer<C>;
    type Error = Infallible;
    type Future = Ready<Result<Muxer<C>, Infallible>>;

    fn upgrade_outbound(self, io: C, _: &'static str) -> Self::Future {
        ready(Ok(Self::connect(io, Mode::Client)))
    }
}

/// One connection. Yamux makes progress only by being asked for the next inbound stream, so streams
/// that turn up while the swarm did not ask for any wait here.
struct Muxer<C> {
    /// `None` once it is closed.
    connection: Option<Connection<Gate<C>>>,
    waiting: VecDeque<yamux::Stream>,
    waker: Option<Waker>,
}

impl<C: AsyncRead + AsyncWrite + Unpin> Muxer<C> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Result<yamux::Stream, ConnectionError>> {
        let Some(connection) = &mut self.connection else { return Poll::Ready(Err(ConnectionError::Closed)) };
        connection.poll_next_inbound(cx).map(|next| next.unwrap_or(Err(ConnectionError::Closed)))
    }
}

impl<C: AsyncRead + AsyncWrite + Unpin> StreamMuxer for Muxer<C> {
    type Substream = yamux::Stream;
    type Error = ConnectionError;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Self::Substream, Self::Error>> {
        if let Some(stream) = self.waiting.pop_front() {
            return Poll::Ready(Ok(stream));
        }
        let polled = self.poll_next(cx);
        if polled.is_pending() {
            self.waker = Some(cx.waker().clone());
        }
        polled
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Self::Substream, Self::Error>> {
        match &mut self.connection {
            Some(connection) => connection.poll_new_outbound(cx),
            None => Poll::Ready(Err(ConnectionError::Closed)),
        }
    }

    /// Ends the connection at once, and with it every stream, so that whoever waits on one learns of it.
    ///
    /// Yamux's own close says goodbye first, which takes for ever where the peer is cut off, and leaves
    /// the readers of open streams asleep: each would wait for its own deadline although the member is
    /// known to be dead. Only connections without streams (idle ones), to members that are gone, and all
    /// at the end of the process are closed, so there is nothing to finish.
    fn poll_close(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.connection = None;
        Poll::Ready(Ok(()))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<StreamMuxerEvent, Self::Error>> {
        let stream = ready!(self.poll_next(cx))?;
        if self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(stream);
            if let Some(waker) = self.waker.take() {
                waker.wake();
            }
        }
        // Come back at once, but let others run first.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::time::Duration;

    use futures::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio_util::compat::TokioAsyncReadCompatExt as _;

    use super::*;

    #[tokio::test]
    async fn closing_a_connection_ends_what_waits_on_its_streams_though_the_peer_is_cut_off() {
        // Nobody ever reads the other end, as behind a cut cable.
        let (ours, _theirs) = tokio::io::duplex(1 << 10);
        let mut muxer = Yamux::connect(ours.compat(), Mode::Client);
        let mut stream =
            poll_fn(|cx| Pin::new(&mut muxer).poll_outbound(cx)).await.expect("a stream can be opened");
        stream.write_all(b"a question").await.expect("it is buffered");
        let waiting = tokio::spawn(async move {
            let mut answer = [0];
            stream.read(&mut answer).await
        });
        // Poll the connection for a while, so that the reader is asleep before the end.
        let polled = poll_fn(|cx| Pin::new(&mut muxer).poll(cx));
        assert!(tokio::time::timeout(Duration::from_millis(50), polled).await.is_err(), "nothing comes");
        poll_fn(|cx| Pin::new(&mut muxer).poll_close(cx)).await.expect("it closes");
        let woken = tokio::time::timeout(Duration::from_secs(5), waiting).await.expect("the reader is woken");
        let read = woken.expect("the reader does not panic");
        assert!(matches!(read, Ok(0) | Err(_)), "{read:?}");
        assert!(poll_fn(|cx| Pin::new(&mut muxer).poll_outbound(cx)).await.is_err(), "closed for good");
    }
}
