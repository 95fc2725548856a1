//! What the HTTP port proves itself with: a certificate and its private key.

use std::fmt;
use std::sync::Arc;

use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{ParsedCertificate, ServerConfig};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::{Host, parse};

/// A certificate with the chain up to its authority, and the private key that belongs to it.
#[derive(Clone)]
pub struct Certificate {
    pair: Arc<CertifiedKey>,
    server: Arc<ServerConfig>,
}

impl Certificate {
    /// The ALPN name of what the gateway speaks.
    pub const HTTP: &[u8] = b"http/1.1";

    fn new(pair: CertifiedKey, protocol: &[u8]) -> Self {
        let (pair, provider) = (Arc::new(pair), Arc::new(aws_lc_rs::default_provider()));
        let versions = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let server = versions.expect("the provider knows both versions").with_no_client_auth();
        let mut server = server.with_cert_resolver(Arc::new(SingleCertAndKey::from(pair.clone())));
        server.alpn_protocols = vec![protocol.to_vec()];
        Self { pair, server: Arc::new(server) }
    }

    /// Takes both from one text, to serve the ALPN `protocol`. The certificate is not parsed, because rustls refuses the
    /// extension of an ACME challenge.
    ///
    /// # Errors
    /// The text is not PEM, or has no usable key.
    pub fn from_pem(pem: &[u8], protocol: &[u8]) -> anyhow::Result<Self> {
        let chain = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>()?;
        let key = aws_lc_rs::sign::any_supported_type(&PrivateKeyDer::from_pem_slice(pem)?)?;
        Ok(Self::new(CertifiedKey::new(chain, key), protocol))
    }

    /// Reads both from files in PEM. That of the key is only taken if nobody but its owner can read it.
    ///
    /// # Errors
    /// The variable whose file is at fault, and what is wrong with it.
    pub fn read(chain_file: &str, key_file: &str) -> Result<Self, (&'static str, String)> {
        let in_chain = |why: String| ("TLS_CERT_FILE", why);
        let in_key = |why: String| ("TLS_KEY_FILE", why);
        let text = parse::file(chain_file).map_err(in_chain)?;
        let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
        let chain = chain.map_err(|error| in_chain(format!("is not PEM: {error}")))?;
        let Some(own) = chain.first() else {
            return Err(in_chain("contains no certificate: expected -----BEGIN CERTIFICATE-----".to_owned()));
        };
        ParsedCertificate::try_from(own).map_err(|error| in_chain(format!("cannot be used: {error}")))?;
        let text = parse::secret_file(key_file).map_err(in_key)?;
        let key = PrivateKeyDer::from_pem_slice(text.as_bytes())
            .map_err(|_| in_key("contains no unencrypted PEM private key".to_owned()))?;
        CertifiedKey::from_der(chain, key, &aws_lc_rs::default_provider())
            .map(|pair| Self::new(pair, Self::HTTP))
            .map_err(|error| in_key(format!("does not match TLS_CERT_FILE, or cannot be used: {error}")))
    }

    /// The settings of a server with this certificate, for TLS 1.2 and 1.3.
    pub fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.server)
    }

    /// Whether it was made for this host.
    pub fn is_for(&self, host: &Host) -> bool {
        let own = self.pair.cert.first().and_then(|own| ParsedCertificate::try_from(own).ok());
        let name = ServerName::try_from(host.to_string());
        own.zip(name.ok()).is_some_and(|(own, name)| verify_server_name(&own, &name).is_ok())
    }
}

impl fmt::Debug for Certificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificate(hidden)")
    }
}
