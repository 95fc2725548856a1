//! The one thing that a peer without the cluster key can do on the transfer port: redeem an invitation.
//!
//! [`kepler_types::invitation::message`] describes the conversation. It takes the place of the members' handshake and never
//! becomes a libp2p connection, so the limits on handshakes bound it: 128 at a time, 10 seconds each.

use std::io;
use std::sync::Arc;

use futures::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use futures_rustls::TlsAcceptor;
use futures_rustls::rustls::crypto::aws_lc_rs;
use futures_rustls::rustls::pki_types::PrivatePkcs8KeyDer;
use futures_rustls::rustls::server::AlwaysResolvesServerRawPublicKeys;
use futures_rustls::rustls::sign::CertifiedKey;
use futures_rustls::rustls::{self, ServerConfig};
use kepler_members::swim::SigningKey;
use kepler_types::invitation::message;
use kepler_types::invitation::message::{Answer, MAX_REQUEST_BYTES, Offer, Request};
use tokio::sync::{mpsc, oneshot};

/// What precedes an Ed25519 seed in PKCS #8 (RFC 8410).
const PKCS8_HEADER: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

/// A request of a new machine, and where its answer goes.
#[derive(Debug)]
pub struct JoinCall {
    /// The request. Nothing in it has been verified.
    pub request: Request,
    /// What the machine would contribute, if it says so.
    pub offer: Option<Offer>,
    /// Takes the answer.
    pub reply: oneshot::Sender<Answer>,
}

/// Accepts new machines' connections and passes their requests on.
#[derive(Clone)]
pub(super) struct JoinListener {
    acceptor: TlsAcceptor,
    calls: mpsc::Sender<JoinCall>,
}

impl JoinListener {
    /// Proves the identity with this Ed25519 seed. A request that finds `calls` full is told to try again.
    pub(super) fn new(identity: &[u8; 32], calls: mpsc::Sender<JoinCall>) -> Result<Self, rustls::Error> {
        let key =
            aws_lc_rs::sign::any_eddsa_type(&PrivatePkcs8KeyDer::from([PKCS8_HEADER, identity].concat()))?;
        let public = message::public_key_info(&SigningKey::from_bytes(identity).verifying_key().to_bytes());
        let resolver =
            AlwaysResolvesServerRawPublicKeys::new(Arc::new(CertifiedKey::new(vec![public.into()], key)));
        let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(resolver));
        config.send_tls13_tickets = 0;
        Ok(Self { acceptor: Arc::new(config).into(), calls })
    }

    /// Answers the one request of a connection. The caller sets the deadline.
    pub(super) async fn serve(&self, socket: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
        let mut stream = self.acceptor.accept(socket).await?;
        let (request, offer) = read_request(&mut stream).await?;
        stream.write_all(&message::frame(&self.ask(request, offer).await)).await?;
        stream.close().await
    }

    async fn ask(&self, request: Request, offer: Option<Offer>) -> Answer {
        let (reply, answer) = oneshot::channel();
        if self.calls.try_send(JoinCall { request, offer, reply }).is_err() {
            return Answer::Unavailable("it is busy with other requests to join".to_owned());
        }
        answer.await.unwrap_or_else(|_| Answer::Unavailable("it is shutting down".to_owned()))
    }
}

async fn read_request(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<(Request, Option<Offer>)> {
    let invalid = |why| io::Error::new(io::ErrorKind::InvalidData, why);
    let mut length = [0; 2];
    let mut buffer = [0; MAX_REQUEST_BYTES];
    stream.read_exact(&mut length).await?;
    let body = buffer
        .get_mut(..u16::from_be_bytes(length).into())
        .ok_or_else(|| invalid("the request is too large"))?;
    stream.read_exact(body).await?;
    let request = message::parse(body).ok_or_else(|| invalid("the request is malformed"))?;
    Ok((request, message::parse_offer(body)))
}

#[cfg(test)]
mod tests {
    use kepler_types::identity::ClusterId;
    use kepler_types::invitation::Secret;
    use kepler_types::time::UnixMillis;

    use super::*;

    fn largest_request() -> Request {
        let (secret, name) = (Secret([2; 16]), "x".repeat(63).parse().unwrap());
        Request {
            cluster: ClusterId([1; 16]),
            secret,
            expires: UnixMillis(u64::MAX),
            claim: secret,
            name,
            is_chosen: true,
            may_replace: None,
        }
    }

    #[tokio::test]
    async fn a_request_above_the_limit_is_refused_before_it_is_read() {
        let frame = message::frame(&largest_request());
        assert_eq!(read_request(&mut frame.as_slice()).await.unwrap(), (largest_request(), None));
        let offer = Some(Offer { capacity: u64::MAX, zone: Some("z".repeat(63)) });
        let frame = message::frame_with_offer(&largest_request(), offer.as_ref());
        assert_eq!(read_request(&mut frame.as_slice()).await.unwrap(), (largest_request(), offer));
        let length = (MAX_REQUEST_BYTES as u16 + 1).to_be_bytes();
        assert!(read_request(&mut length.as_slice()).await.unwrap_err().to_string().contains("too large"));
        assert!(
            read_request(&mut [0, 1, 0xff].as_slice()).await.unwrap_err().to_string().contains("malformed")
        );
    }

    #[tokio::test]
    async fn a_request_that_finds_the_queue_full_is_told_so_at_once() {
        let (calls, _waiting) = mpsc::channel(1);
        calls
            .try_send(JoinCall { request: largest_request(), offer: None, reply: oneshot::channel().0 })
            .unwrap();
        let answer = JoinListener::new(&[1; 32], calls).unwrap().ask(largest_request(), None).await;
        assert!(matches!(answer, Answer::Unavailable(why) if why.contains("busy")));
    }
}
