//! Makes `SSL_CERT_FILE` and `SSL_CERT_DIR` add to the system's certificate authorities.
//!
//! With either variable, the TLS library loads only what they name. An authority for a server at home would then cut the
//! node off from every public bucket, mail server and certificate authority.

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;

/// The system's authorities, if the TLS library leaves them out.
pub fn displaced_authorities() -> Vec<CertificateDer<'static>> {
    if !openssl_probe::has_ssl_cert_env_vars() {
        return Vec::new();
    }
    let folders = openssl_probe::candidate_cert_dirs();
    let found =
        folders.flat_map(|folder| rustls_native_certs::load_certs_from_paths(None, Some(folder)).certs);
    // The library skips a malformed certificate of the system, but fails on an added one.
    found.filter(|authority| RootCertStore::empty().add(authority.clone()).is_ok()).collect()
}
