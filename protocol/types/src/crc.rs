//! CRC-64/NVME for other crates.
//!
//! `crc_fast` is inlined into its caller. This crate is optimised in every build and the node's crates are not, so a direct
//! call from them is many times slower in tests.

use crc_fast::{CrcAlgorithm, Digest};

/// The CRC of the bytes so far.
#[derive(Clone, Debug)]
pub struct Crc64(Digest);

impl Crc64 {
    /// The CRC of these bytes.
    #[inline(never)]
    pub fn of(bytes: &[u8]) -> u64 {
        crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
    }

    /// Adds bytes.
    #[inline(never)]
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    /// The CRC of all bytes that were added.
    pub fn value(&self) -> u64 {
        self.0.finalize()
    }
}

impl Default for Crc64 {
    #[inline(never)]
    fn default() -> Self {
        Self(Digest::new(CrcAlgorithm::Crc64Nvme))
    }
}
