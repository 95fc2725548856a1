//! https: which certificates are trusted, and the advice for one that is not.

use std::error::Error;
use std::fs::File;
use std::io::{self, Read as _};
use std::time::Duration;

use kepler_protocol::api::LoginCertificate;
use kepler_protocol::api::endpoint::{CheckLiveness, Endpoint as _};
use kepler_protocol::typed;
use reqwest::tls::TlsInfo;
use reqwest::{Certificate, ClientBuilder};
use rustls::CertificateError;

use super::nodes::Nodes;
use crate::failure::Failure;
use crate::login::Login;

/// The most bytes that are read of a CA file.
const MAX_FILE: u64 = 4 << 20;

/// The certificate authorities that a client trusts.
pub enum Trust {
    /// None, because all addresses are plain HTTP.
    Nobody,
    /// The authorities that this system trusts.
    System,
    /// Only these.
    Private(Vec<Certificate>),
    /// None, but only the certificate of the login's cluster.
    Pinned(LoginCertificate),
}

impl Trust {
    /// The authorities for these addresses: those of the CA file, if one is given.
    ///
    /// # Errors
    /// [`Failure::Usage`] where the file cannot be read or holds no certificate.
    pub fn new(nodes: &Nodes, login: &Login) -> Result<Self, Failure> {
        if let Some(cluster) = &login.cluster {
            return Ok(Self::Pinned(cluster.certificate.clone()));
        }
        let path = match &login.ca_file {
            _ if !nodes.any_https() => return Ok(Self::Nobody),
            None => return Ok(Self::System),
            Some(path) => path,
        };
        let wrong = |why: String| Failure::Usage(format!("--ca-file: {}: {why}", path.display()));
        let mut pem = Vec::new();
        let read = File::open(path).and_then(|file| file.take(MAX_FILE).read_to_end(&mut pem));
        read.map_err(|error| wrong(error.to_string()))?;
        let pem = typed::lines(&typed::decode(&pem)).collect::<Vec<_>>().join("\n");
        let found = Certificate::from_pem_bundle(pem.as_bytes()).map_err(|error| wrong(error.to_string()))?;
        if found.is_empty() {
            return Err(wrong("it contains no PEM certificate".to_owned()));
        }
        Ok(Self::Private(found))
    }

    /// A builder of a client that trusts them. The system's certificates are read only if they are needed.
    pub fn builder(&self) -> ClientBuilder {
        let builder = reqwest::Client::builder();
        match self {
            Self::Nobody => builder.tls_certs_only([]),
            Self::System => builder,
            Self::Private(authorities) => builder.tls_certs_only(authorities.clone()),
            Self::Pinned(certificate) => builder.tls_backend_preconfigured(super::pin::config(certificate)),
        }
    }

    /// The context of the error if no client can be built.
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Nobody | Self::Pinned(_) => "set up HTTP",
            Self::System => {
                "set up https: install ca-certificates, or pass your own CA certificate with \
                 --ca-file"
            }
            Self::Private(_) => "set up https with the certificates of --ca-file",
        }
    }
}

/// The cause and the advice, if a request failed in the TLS handshake.
pub fn refusal(error: &reqwest::Error) -> Option<(String, &'static str)> {
    let error = tls_error(error)?;
    let advice = match error {
        rustls::Error::InvalidCertificate(why) => match why {
            CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                "if your own CA signed it, pass the CA certificate with --ca-file or KEPLER_CA_FILE"
            }
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                "use an address that the certificate lists, or issue a certificate for this address"
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "renew it: the node reloads the certificate automatically"
            }
            _ => "the node needs another certificate (TLS_CERT_FILE)",
        },
        rustls::Error::InvalidMessage(_) => "if the node speaks plain HTTP, write http:// in its address",
        _ => "check TLS_CERT_FILE and TLS_KEY_FILE on the node",
    };
    Some((error.to_string(), advice))
}

pub fn is_connection_refused(error: &reqwest::Error) -> bool {
    let mut causes = std::iter::successors(error.source(), |&cause| cause.source());
    causes.any(|cause| {
        cause.downcast_ref::<io::Error>().is_some_and(|io| io.kind() == io::ErrorKind::ConnectionRefused)
    })
}

/// The certificate at an https address in DER, whether or not it is valid; `None` if nothing speaks https there.
pub async fn peer_certificate(url: &str, timeout: Duration) -> Option<Vec<u8>> {
    // An expired certificate has to be read too. The request carries no token, and the response is not used.
    let builder = reqwest::Client::builder().tls_danger_accept_invalid_certs(true).tls_info(true);
    let http =
        builder.redirect(reqwest::redirect::Policy::none()).no_proxy().timeout(timeout).build().ok()?;
    let response = http.head(format!("{url}{}", CheckLiveness.target())).send().await.ok()?;
    Some(response.extensions().get::<TlsInfo>()?.peer_certificate()?.to_vec())
}

/// The cause that TLS gave, however deep it is wrapped.
fn tls_error(error: &reqwest::Error) -> Option<&rustls::Error> {
    let mut next: Option<&(dyn Error + 'static)> = error.source();
    while let Some(cause) = next {
        if let Some(found) = cause.downcast_ref() {
            return Some(found);
        }
        // The `source` of an `io::Error` skips the error that it wraps.
        next = match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => cause.source(),
        };
    }
    None
}
