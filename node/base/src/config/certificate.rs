//! What the HTTP port proves itself with: a certificate and its private key.

use std::fmt;
use std::sync::Arc;

use kepler_ciphers::AesSupport;
use rustls::client::verify_server_name;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::server::{
    AlwaysResolvesServerRawPublicKeys, ParsedCertificate, ResolvesServerCert, ServerConfig,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::{Host, parse};

/// What precedes the 32 bytes of an Ed25519 private key in PKCS #8 (RFC 8410).
const ED25519_PREFIX: &[u8] = b"\x30\x2e\x02\x01\x00\x30\x05\x06\x03\x2b\x65\x70\x04\x22\x04\x20";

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
        let pair = Arc::new(pair);
        Self::served_by(Arc::new(SingleCertAndKey::from(pair.clone())), pair, protocol)
    }

    fn served_by(resolver: Arc<dyn ResolvesServerCert>, pair: Arc<CertifiedKey>, protocol: &[u8]) -> Self {
        Self { pair, server: Arc::new(server_config(resolver, protocol, AesSupport::detect())) }
    }

    /// The Ed25519 raw public key (RFC 7250) of a secret. It has no name and no dates, so a client has to pin it.
    pub fn derive(secret: &[u8; 32]) -> Self {
        let pkcs8 = [ED25519_PREFIX, secret].concat();
        let key = aws_lc_rs::sign::any_eddsa_type(&pkcs8.into()).expect("any 32 bytes are a key");
        let public_key = key.public_key().expect("Ed25519 has a public key").to_vec();
        let pair = Arc::new(CertifiedKey::new(vec![public_key.into()], key));
        Self::served_by(Arc::new(AlwaysResolvesServerRawPublicKeys::new(pair.clone())), pair, Self::HTTP)
    }

    /// What a client is shown, without the chain.
    pub fn der(&self) -> &[u8] {
        self.pair.cert.first().map_or(&[], |own| own.as_ref())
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

fn server_config(resolver: Arc<dyn ResolvesServerCert>, protocol: &[u8], aes: AesSupport) -> ServerConfig {
    let versions =
        ServerConfig::builder_with_provider(Arc::new(aes.provider())).with_safe_default_protocol_versions();
    let server = versions.expect("the provider knows both versions").with_no_client_auth();
    let mut server = server.with_cert_resolver(resolver);
    server.alpn_protocols = vec![protocol.to_vec()];
    server.ignore_client_order = aes.overrules_dialer();
    server
}

#[cfg(test)]
mod tests {
    use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConnection};

    use super::*;

    #[test]
    fn chacha_is_chosen_if_either_end_lacks_aes_instructions() {
        let made = rcgen::generate_simple_self_signed(["nas".to_owned()]).unwrap();
        let pem = made.cert.pem() + &made.key_pair.serialize_pem();
        let pair = Certificate::from_pem(pem.as_bytes(), Certificate::HTTP).unwrap().pair;
        let both = [AesSupport::Absent, AesSupport::Present];
        for ends in both.into_iter().flat_map(|client| both.map(|server| [client, server])) {
            for version in rustls::ALL_VERSIONS {
                let builder = ClientConfig::builder_with_provider(Arc::new(ends[0].provider()));
                let builder = builder.with_protocol_versions(&[version]).unwrap();
                let client = builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth();
                let mut client = ClientConnection::new(Arc::new(client), "nas".try_into().unwrap()).unwrap();
                let mut hello = Vec::new();
                client.write_tls(&mut hello).unwrap();

                let resolver = Arc::new(SingleCertAndKey::from(pair.clone()));
                let server = server_config(resolver, Certificate::HTTP, ends[1]);
                let mut server = ServerConnection::new(Arc::new(server)).unwrap();
                server.read_tls(&mut hello.as_slice()).unwrap();
                server.process_new_packets().unwrap();
                let suite = format!("{:?}", server.negotiated_cipher_suite().unwrap());
                assert_eq!(
                    suite.contains("CHACHA20"),
                    ends.contains(&AesSupport::Absent),
                    "{ends:?}: {suite}"
                );
            }
        }
    }

    /// Saved logins depend on it. The numbers are those of the first test in RFC 8032.
    #[test]
    fn a_secret_always_gives_the_same_certificate() {
        let secret = hex::decode("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60").unwrap();
        assert_eq!(
            hex::encode(Certificate::derive(&secret.try_into().unwrap()).der()),
            "302a300506032b6570032100d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a"
        );
    }
}
