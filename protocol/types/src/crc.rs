//! CRC-64/NVME for other crates.
//!
//! `crc_fast` is inlined into its caller. This crate is optimised in every build and the node's crates are not, so a direct
//! call from them is many times slower in tests.

use crc_fast::{CrcAlgorithm, Digest};

/// The polynomial of CRC-64/NVME. As in its checksums, the highest bit stands for x^0.
const POLYNOMIAL: u64 = 0x9a6c_9329_ac4b_c9b5;

/// What appending 2^n bytes multiplies a CRC by: x to the power of their bits.
const SHIFTS: [u64; 64] = {
    let mut shifts = [1 << (63 - 8); 64];
    let mut n = 1;
    while n < shifts.len() {
        shifts[n] = multiply(shifts[n - 1], shifts[n - 1]);
        n += 1;
    }
    shifts
};

/// The CRC of the bytes so far.
#[derive(Clone, Debug)]
pub struct Crc64(Digest);

impl Crc64 {
    #[inline(never)]
    pub fn of(bytes: &[u8]) -> u64 {
        crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes)
    }

    /// The CRC of two runs of bytes, one after the other, from the CRC of each. It reads no byte again.
    pub fn concatenate(first: u64, second: u64, second_bytes: u64) -> u64 {
        let shifts = (0..SHIFTS.len()).filter(|n| second_bytes >> n & 1 == 1).map(|n| SHIFTS[n]);
        shifts.fold(first, multiply) ^ second
    }

    /// The CRC of a run of bytes followed by `bytes`, from the CRC of that run.
    pub fn append(first: u64, bytes: &[u8]) -> u64 {
        Self::concatenate(first, Self::of(bytes), bytes.len() as u64)
    }

    #[inline(never)]
    pub fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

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

/// The product of two polynomials over GF(2), modulo [`POLYNOMIAL`].
const fn multiply(mut left: u64, mut right: u64) -> u64 {
    let mut product = 0;
    while left != 0 {
        product ^= (left >> 63) * right;
        left <<= 1;
        right = (right >> 1) ^ ((right & 1) * POLYNOMIAL);
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crcs_of_two_parts_give_that_of_the_whole() {
        let bytes: Vec<u8> = (0..200_000_u32).map(|at| (at % 251) as u8).collect();
        for split in [0, 1, 63, 65_536, 134_464, bytes.len()] {
            let (first, second) = bytes.split_at(split);
            assert_eq!(Crc64::append(Crc64::of(first), second), Crc64::of(&bytes), "split at {split}");
        }
    }
}
