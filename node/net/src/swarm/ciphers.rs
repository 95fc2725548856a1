//! Chooses the cipher of a connection, and the library that runs it, by what the processor can do.
//!
//! AES-128-GCM is fastest where both ends have AES instructions. Without them, as on a Raspberry Pi 4, ChaCha20 is.

use futures_rustls::rustls::SupportedCipherSuite;
use futures_rustls::rustls::crypto::aws_lc_rs::cipher_suite as aws_lc;
use futures_rustls::rustls::crypto::ring::cipher_suite as ring;

/// A processor's instructions for AES-GCM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AesSupport {
    Absent,
    /// Instructions that aws-lc makes the best use of.
    Present,
    /// VAES without AVX-512, which only ring has code for. It then takes half of aws-lc's time.
    #[cfg_attr(not(target_arch = "x86_64"), allow(dead_code))]
    Avx2Only,
}

impl AesSupport {
    /// That of this processor.
    pub(super) fn detect() -> Self {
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

    /// The cipher suites, the fastest first.
    pub(super) fn suites(self) -> Vec<SupportedCipherSuite> {
        let aes = aws_lc::TLS13_AES_128_GCM_SHA256;
        let chacha = aws_lc::TLS13_CHACHA20_POLY1305_SHA256;
        match self {
            Self::Absent => vec![chacha, aes],
            Self::Present => vec![aes, chacha],
            Self::Avx2Only => vec![ring::TLS13_AES_128_GCM_SHA256, chacha],
        }
    }

    /// Whether a listener ignores the dialer's preference. So the slower processor decides, whichever end it is.
    pub(super) fn overrules_dialer(self) -> bool {
        self == Self::Absent
    }
}
