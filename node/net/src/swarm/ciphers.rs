//! Chooses the cipher of a connection between members, and the library that runs it.

use futures_rustls::rustls::SupportedCipherSuite;
use futures_rustls::rustls::crypto::aws_lc_rs::cipher_suite as aws_lc;
use futures_rustls::rustls::crypto::ring::cipher_suite as ring;
use kepler_ciphers::AesSupport;

/// The cipher suites, the fastest first.
pub(super) fn suites(support: AesSupport) -> Vec<SupportedCipherSuite> {
    let aes = aws_lc::TLS13_AES_128_GCM_SHA256;
    let chacha = aws_lc::TLS13_CHACHA20_POLY1305_SHA256;
    match support {
        AesSupport::Absent => vec![chacha, aes],
        AesSupport::Present => vec![aes, chacha],
        AesSupport::Avx2Only => vec![ring::TLS13_AES_128_GCM_SHA256, chacha],
    }
}
