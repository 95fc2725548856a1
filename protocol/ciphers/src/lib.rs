//! Chooses the cipher of a TLS connection by what the processor can do, for nodes and clients alike.
//!
//! AES-128-GCM is fastest where both ends have AES instructions. Without them, as on a Raspberry Pi 4, ChaCha20 is.
//!
//! This crate is internal to KeplerFS: any release may change it.

use rustls::CipherSuite;
use rustls::crypto::{CryptoProvider, aws_lc_rs};

const CHACHA: [CipherSuite; 3] = [
    CipherSuite::TLS13_CHACHA20_POLY1305_SHA256,
    CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    CipherSuite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
];

/// A processor's instructions for AES-GCM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AesSupport {
    Absent,
    /// Instructions that aws-lc makes the best use of.
    Present,
    /// VAES without AVX-512, which only ring has code for. It then takes half of aws-lc's time.
    Avx2Only,
}

impl AesSupport {
    /// That of this processor.
    pub fn detect() -> Self {
        #[cfg(target_arch = "x86_64")]
        {
            use std::arch::is_x86_feature_detected as has;
            if has!("vaes") && has!("vpclmulqdq") && has!("avx2") && !has!("avx512f") {
                return Self::Avx2Only;
            }
            if has!("aes") && has!("pclmulqdq") {
                return Self::Present;
            }
        }
        #[cfg(target_arch = "aarch64")]
        if std::arch::is_aarch64_feature_detected!("aes") {
            return Self::Present;
        }
        Self::Absent
    }

    /// All of aws-lc's cipher suites, the fastest first.
    pub fn provider(self) -> CryptoProvider {
        let fastest: &[CipherSuite] = match self {
            Self::Absent => &CHACHA,
            Self::Present | Self::Avx2Only => &[CipherSuite::TLS13_AES_128_GCM_SHA256],
        };
        let mut provider = aws_lc_rs::default_provider();
        provider.cipher_suites.sort_by_key(|suite| !fastest.contains(&suite.suite()));
        provider
    }

    /// Whether a listener ignores the dialer's preference. So the slower processor decides, whichever end it is.
    pub fn overrules_dialer(self) -> bool {
        self == Self::Absent
    }
}

/// Makes the https clients of this process ask for ChaCha20 if the processor lacks AES. A program calls it at its start.
pub fn set_default_provider() {
    let aes = AesSupport::detect();
    if aes == AesSupport::Absent {
        // It fails only if a default is set already.
        let _ = aes.provider().install_default();
    }
}
