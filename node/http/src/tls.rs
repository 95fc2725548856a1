//! TLS on the gateway's port. The first bytes of a connection tell it from plain HTTP, so one port serves both.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use anyhow::{Context as _, Result, bail};
use kepler_api::LoginCertificate;
use kepler_base::config::{Certificate, Host};
use kepler_service::Https;
use parking_lot::RwLock;
use rustls::server::Acceptor;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::LazyConfigAcceptor;
use tokio_rustls::server::TlsStream;

use crate::ListenerState;

/// The first byte of a TLS handshake.
const HANDSHAKE: u8 = 0x16;

/// Its sixth byte.
const CLIENT_HELLO: u8 = 1;

/// The answer to a handshake on a node without https. It shows the client that plain HTTP is spoken here.
const ONLY_PLAIN: &[u8] = b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";

/// The fatal TLS alert `no_application_protocol`, for a login of another cluster.
const UNKNOWN_LOGIN: &[u8] = &[0x15, 3, 3, 0, 2, 2, 120];

/// A certificate from files, which can be replaced while the node runs. Clones share it.
#[derive(Clone, Debug)]
pub struct Tls(Arc<RwLock<Certificate>>);

impl Tls {
    pub fn new(certificate: Certificate) -> Self {
        Self(Arc::new(RwLock::new(certificate)))
    }

    /// Replaces it from the next connection on.
    pub fn set(&self, certificate: Certificate) {
        *self.0.write() = certificate;
    }

    pub(crate) fn certificate(&self) -> Certificate {
        self.0.read().clone()
    }
}

/// Completes the handshake if the client begins one. `None` if it was a certificate authority that checked a challenge.
///
/// # Errors
/// The handshake failed, or there is no certificate yet.
pub async fn open(
    stream: TcpStream,
    ListenerState { config, services, .. }: &ListenerState,
) -> Result<Option<Socket>> {
    let mut first = [0; 6];
    let length = stream.peek(&mut first).await?;
    let may_be_hello = length < first.len() || first[5] == CLIENT_HELLO;
    if first[0] != HANDSHAKE || !may_be_hello {
        return Ok(Some(Socket::Plain(stream)));
    }
    let mut handshake = LazyConfigAcceptor::new(Acceptor::default(), stream).await?;
    let is_login = |protocol: &&[u8]| protocol.starts_with(LoginCertificate::PROTOCOL_PREFIX.as_bytes());
    let login = handshake.client_hello().alpn().into_iter().flatten().find(is_login).map(<[u8]>::to_vec);
    if let Some(protocol) = login {
        let Some(certificate) = Box::pin(services.keys.secrets.login_certificate(&protocol)).await? else {
            handshake.io.write_all(UNKNOWN_LOGIN).await?;
            bail!("the client's login is for another cluster");
        };
        return Ok(Some(Socket::Tls(Box::new(handshake.into_stream(certificate.server()).await?))));
    }
    if config.tls.is_none() && !config.https.is_enabled() {
        handshake.io.write_all(ONLY_PLAIN).await?;
        bail!("https is off");
    }
    let is_challenge = handshake.client_hello().alpn().into_iter().flatten().eq([Https::CHALLENGE_PROTOCOL]);
    if is_challenge && config.https.is_enabled() {
        handshake.into_stream(services.https.challenge().await?.server()).await?.shutdown().await?;
        return Ok(None);
    }
    let host = handshake.client_hello().server_name().and_then(|name| name.parse::<Host>().ok());
    let is_for_cluster =
        config.https.certificate().zip(host).is_some_and(|(certificate, host)| certificate.is_for(&host));
    let own = config.tls.as_ref().filter(|_| !is_for_cluster).map(Tls::certificate);
    let certificate = own.or_else(|| config.https.certificate()).context("there is no certificate yet")?;
    Ok(Some(Socket::Tls(Box::new(handshake.into_stream(certificate.server()).await?))))
}

/// What a connection is read from and written to.
pub enum Socket {
    /// As bytes go over the network.
    Plain(TcpStream),
    /// Inside of TLS.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Socket {
    /// Has the connection end by a reset, once it is dropped.
    pub fn reset(self) {
        let stream = match &self {
            Self::Plain(stream) => stream,
            Self::Tls(stream) => stream.get_ref().0,
        };
        drop(stream.set_zero_linger());
    }

    fn inner(self: Pin<&mut Self>) -> Pin<&mut dyn Stream> {
        match self.get_mut() {
            Self::Plain(stream) => Pin::new(stream),
            Self::Tls(stream) => Pin::new(stream.as_mut()),
        }
    }
}

trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Stream for T {}

impl AsyncRead for Socket {
    fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_read(cx, buf)
    }
}

impl AsyncWrite for Socket {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.inner().poll_write(cx, buf)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.inner().poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        // Both write whatever there is at once.
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.inner().poll_shutdown(cx)
    }
}
