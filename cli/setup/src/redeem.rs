//! Trades an invitation for the cluster's secrets; the other end is the node's `swarm/join.rs`.
//!
//! Invariant: the secret is sent only to a peer that has proved the key which the invitation names.

use std::io::{self, Read, Write as _};
use std::net::{IpAddr, TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kepler_protocol::invitation::message::{self, Answer, GREETING, Offer, Request, Welcome};
use kepler_protocol::invitation::{Contact, Invitation};
use kepler_requests::Failure;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, DigitallySignedStruct, SignatureScheme, StreamOwned,
};

const CONNECT_WITHIN: Duration = Duration::from_secs(5);

/// A contact ends the connection after 10 s.
const ANSWER_WITHIN: Duration = Duration::from_secs(15);

/// How often contacts that are up but cannot decide are asked, and the pause in between.
const ROUNDS: u32 = 5;
const PAUSE: Duration = Duration::from_secs(2);

/// Addresses of one host name that are tried.
const MAX_ADDRESSES: usize = 4;

/// Why one contact gave no final answer.
#[derive(Debug, thiserror::Error)]
enum Miss {
    #[error("{0}")]
    Unreachable(io::Error),
    #[error("the program on that port is not a KeplerFS node that accepts invitations")]
    OtherProgram,
    #[error("the node there has another key than the invitation names, so it was told nothing")]
    OtherKey,
    #[error("the connection broke: {0}")]
    Broken(io::Error),
    #[error("{0}")]
    Unavailable(String),
}

impl From<io::Error> for Miss {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => Self::OtherKey,
            _ => Self::Broken(error),
        }
    }
}

/// Asks the invitation's contacts in turn, first at their public addresses and then at their local ones. Returns the welcome, and
/// the address from which this machine reached the contact.
///
/// # Errors
/// The invitation is refused, or no contact gave an answer.
pub fn redeem(
    invitation: &Invitation,
    request: &Request,
    offer: Option<&Offer>,
) -> Result<(Welcome, IpAddr)> {
    let frame = message::frame_with_offer(request, offer);
    let at_home =
        |contact: &Contact| Some((Contact { host: contact.local?.to_string(), ..contact.clone() }, true));
    let public = invitation.contacts.iter().map(|contact| (contact.clone(), false));
    let ways: Vec<(Contact, bool)> = public.chain(invitation.contacts.iter().filter_map(at_home)).collect();
    let mut round = 1;
    loop {
        let mut misses = String::new();
        let mut any_is_up = false;
        for (contact, is_local) in &ways {
            let miss = match ask(contact, &frame) {
                Ok((Answer::Welcome(mut welcome), own)) => {
                    // The first seed is the contact itself, at the address that did not work from here.
                    let port =
                        welcome.seeds.first().and_then(|seed| seed.rsplit(':').next()).filter(|_| *is_local);
                    welcome.seeds.extend(port.map(|port| format!("{}:{port}", contact.host)));
                    return Ok((welcome, own));
                }
                Ok((Answer::Refused(refusal), _)) => return Err(refusal.into()),
                Ok((Answer::Unavailable(why), _)) => Miss::Unavailable(why),
                Err(miss) => miss,
            };
            // In another home, any device may have the local address.
            any_is_up |= matches!(miss, Miss::Unavailable(_)) || matches!(miss, Miss::Broken(_)) && !is_local;
            let place = if *is_local { " (in its own home)" } else { "" };
            misses += &format!("\n  {}{place}: {miss}", contact.address());
        }
        if !any_is_up || round == ROUNDS {
            let advice = if any_is_up {
                "Most members must be up: check `kepler health` on one of them, then repeat this command."
            } else {
                "Check that the node there is running, and that firewalls let this TCP port through. If that machine is behind \
                 another router,\nforward its TCP and UDP ports, run `kepler init --address PUBLIC_NAME` on it (in a \
                 container, set ADVERTISE_ADDR), and make a new invitation."
            };
            return Err(Failure::Unavailable(format!(
                "no machine could redeem the invitation:{misses}\n{advice}"
            ))
            .into());
        }
        round += 1;
        std::thread::sleep(PAUSE);
    }
}

fn ask(contact: &Contact, frame: &[u8]) -> Result<(Answer, IpAddr), Miss> {
    let mut socket = connect(contact).map_err(Miss::Unreachable)?;
    let own = socket.local_addr()?.ip();
    socket.set_read_timeout(Some(ANSWER_WITHIN))?;
    socket.set_write_timeout(Some(ANSWER_WITHIN))?;
    socket.write_all(GREETING)?;
    for expected in GREETING {
        if read(&mut socket, 1)? != [*expected] {
            return Err(Miss::OtherProgram);
        }
    }
    // An address as the name keeps it out of the handshake; only the key counts.
    let session = pinned(contact).and_then(|config| ClientConnection::new(Arc::new(config), own.into()));
    let mut stream = StreamOwned::new(session.map_err(io::Error::other)?, socket);
    stream.write_all(frame)?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let body = read(&mut stream, u16::from_be_bytes(length).into())?;
    Ok((message::parse(&body).ok_or(Miss::OtherProgram)?, own))
}

fn connect(contact: &Contact) -> io::Result<TcpStream> {
    let mut connected = Err(io::Error::other("the name has no address"));
    for address in (contact.host.as_str(), contact.port).to_socket_addrs()?.take(MAX_ADDRESSES) {
        connected = connected.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_WITHIN));
    }
    connected
}

fn read(from: &mut impl Read, bytes: usize) -> io::Result<Vec<u8>> {
    let mut buffer = vec![0; bytes];
    from.read_exact(&mut buffer).map(|()| buffer)
}

fn pinned(contact: &Contact) -> Result<ClientConfig, rustls::Error> {
    let provider = aws_lc_rs::default_provider();
    let key = message::public_key_info(&contact.key).into();
    let verifier = PinnedKeyVerifier { key, algorithms: provider.signature_verification_algorithms };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider));
    let builder = builder.with_protocol_versions(&[&rustls::version::TLS13])?;
    Ok(builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier)).with_no_client_auth())
}

/// Accepts exactly one raw public key.
#[derive(Debug)]
struct PinnedKeyVerifier {
    key: SubjectPublicKeyInfoDer<'static>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for PinnedKeyVerifier {
    fn verify_server_cert(
        &self,
        presented: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let is_pinned = presented.as_ref() == self.key.as_ref();
        is_pinned.then(ServerCertVerified::assertion).ok_or(CertificateError::UnknownIssuer.into())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        Err(rustls::Error::General("only TLS 1.3 is supported".into()))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        _: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature_with_raw_key(message, &self.key, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ED25519]
    }

    fn requires_raw_public_keys(&self) -> bool {
        true
    }
}
