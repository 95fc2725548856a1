//! https: whom to believe that they are a node, and what to say of who is not.

use std::error::Error;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use kepler_protocol::typed;
use reqwest::{Certificate, ClientBuilder};
use rustls::CertificateError;

use super::nodes::Nodes;
use crate::failure::Failure;

/// The most bytes of a file of authorities that are read.
const MAX_FILE: u64 = 4 << 20;

/// Who may say that a certificate is a node's.
pub enum Trust {
    /// Nobody is asked: all addresses are plain HTTP.
    Nobody,
    /// The authorities that this system trusts.
    System,
    /// These alone.
    Private(Vec<Certificate>),
}

impl Trust {
    /// What addresses need, by the file of authorities if there is one.
    ///
    /// # Errors
    /// [`Failure::Usage`] where the file cannot be read or holds no certificate.
    pub fn new(nodes: &Nodes, authorities: Option<&Path>) -> Result<Self, Failure> {
        let path = match authorities {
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

    /// The beginning of a client that trusts them. Those of the system are only read where they are needed.
    pub fn builder(&self) -> ClientBuilder {
        let builder = reqwest::Client::builder();
        match self {
            Self::Nobody => builder.tls_certs_only([]),
            Self::System => builder,
            Self::Private(authorities) => builder.tls_certs_only(authorities.clone()),
        }
    }

    /// What to say where no client can be made.
    pub const fn advice(&self) -> &'static str {
        match self {
            Self::Nobody => "set up HTTP",
            Self::System => {
                "set up https: install ca-certificates, or pass your own CA certificate with \
                 --ca-file"
            }
            Self::Private(_) => "set up https with the certificates of --ca-file",
        }
    }
}

/// What was wrong, if a request ended because a node did not prove who it is, and what to do.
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

/// The cause that TLS gave, however deep it is wrapped.
fn tls_error(error: &reqwest::Error) -> Option<&rustls::Error> {
    let mut next: Option<&(dyn Error + 'static)> = error.source();
    while let Some(cause) = next {
        if let Some(found) = cause.downcast_ref() {
            return Some(found);
        }
        // What such an error wraps is not its source, but has it.
        next = match cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => cause.source(),
        };
    }
    None
}
