//! From a TCP socket to streams of a peer that has proved itself.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::{io, iter};

use futures::{AsyncRead, AsyncWrite};
use libp2p::core::ConnectedPoint;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent};
use libp2p::core::transport::Boxed;
use libp2p::core::upgrade::{InboundConnectionUpgrade, OutboundConnectionUpgrade, UpgradeInfo, Version};
use libp2p::identity::PeerId;
use libp2p::multiaddr::Protocol as Part;
use libp2p::{Transport, relay, tcp};
use tracing::debug;

use super::limits::{Counters, HANDSHAKE};
use super::mux::{Multiplexer, Role, Stream};
use super::punching;
use super::tls::Tls;

/// Bytes that the kernel holds and has not sent yet. What is sent and unacknowledged is not limited.
const UNSENT_BYTES: u32 = 16 << 10;

/// TCP or a relay circuit; then encrypted and multiplexed, all within [`HANDSHAKE`].
pub(super) fn build(
    tls: Tls,
    circuits: relay::client::Transport,
    counters: Arc<Counters>,
) -> Boxed<(PeerId, StreamMuxerBox)> {
    tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .map(move |socket, endpoint| {
            limit_send_queue(&socket.0);
            punching::release_on_close(&socket.0, &endpoint);
            CountingSocket { socket, counters: counters.clone() }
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

/// Lets small requests overtake bulk data. By default the kernel queues megabytes, which is many seconds on a slow link.
/// Loopback has no queue worth the extra wake-ups.
fn limit_send_queue(socket: &tokio::net::TcpStream) {
    if socket.peer_addr().is_ok_and(|peer| peer.ip().to_canonical().is_loopback()) {
        return;
    }
    if let Err(error) = socket2::SockRef::from(socket).set_tcp_notsent_lowat(UNSENT_BYTES) {
        debug!(%error, "cannot limit a socket's send queue");
    }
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

impl UpgradeInfo for Yamux {
    type Info = &'static str;
    type InfoIter = iter::Once<&'static str>;

    fn protocol_info(&self) -> Self::InfoIter {
        iter::once("/yamux/1.0.0")
    }
}

impl<C: AsyncRead + AsyncWrite + Send + 'static> InboundConnectionUpgrade<C> for Yamux {
    type Output = Multiplexer;
    type Error = Infallible;
    type Future = Ready<Result<Multiplexer, Infallible>>;

    fn upgrade_inbound(self, io: C, _: &'static str) -> Self::Future {
        ready(Ok(Multiplexer::new(io, Role::Listener)))
    }
}

impl<C: AsyncRead + AsyncWrite + Send + 'static> OutboundConnectionUpgrade<C> for Yamux {
    type Output = Multiplexer;
    type Error = Infallible;
    type Future = Ready<Result<Multiplexer, Infallible>>;

    fn upgrade_outbound(self, io: C, _: &'static str) -> Self::Future {
        ready(Ok(Multiplexer::new(io, Role::Dialer)))
    }
}

impl StreamMuxer for Multiplexer {
    type Substream = Stream;
    type Error = io::Error;

    fn poll_inbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        self.poll_accept(cx).map(Ok)
    }

    fn poll_outbound(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Stream>> {
        self.poll_open(cx)
    }

    fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Multiplexer::close(&self);
        Poll::Ready(Ok(()))
    }

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        self.poll_failure(cx).map(Err)
    }
}
