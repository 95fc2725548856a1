//! The master secret and those that resets have replaced: the plaintext of a `SealedSecret`.
//!
//! A reset encrypts no record anew, so no crash and no late write can leave a record without its key.

use minicbor::{Decode, Encode};

/// More than there can be backups, alerts and secrets of https, so that one is always unused.
const MAX_EARLIER: usize = 64;

#[derive(Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct MasterSecrets {
    /// The number of resets so far.
    #[n(0)]
    pub generation: u64,
    #[n(1)]
    pub current: [u8; 32],
    /// They only decrypt, and prove no key. The oldest is first.
    #[n(2)]
    pub earlier: Vec<[u8; 32]>,
    /// Whether the latest reset has steps left.
    #[n(3)]
    pub is_resetting: bool,
}

impl MasterSecrets {
    pub const fn new(current: [u8; 32]) -> Self {
        Self { generation: 0, current, earlier: Vec::new(), is_resetting: false }
    }

    /// Until the first reset, this is the bare secret that every release reads.
    pub fn to_bytes(&self) -> Vec<u8> {
        if self.generation == 0 { self.current.to_vec() } else { kepler_types::record::to_cbor(self) }
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        match <[u8; 32]>::try_from(bytes) {
            Ok(only) => Some(Self::new(only)),
            Err(_) => minicbor::decode(bytes).ok(),
        }
    }

    /// Begins a reset. At the limit, the oldest secret that no record needs gives way.
    pub fn replaced_by(mut self, drawn: [u8; 32], is_needed: impl Fn(&[u8; 32]) -> bool) -> Self {
        if self.earlier.len() >= MAX_EARLIER
            && let Some(unused) = self.earlier.iter().position(|secret| !is_needed(secret))
        {
            self.earlier.remove(unused);
        }
        self.earlier.push(self.current);
        Self { generation: self.generation + 1, current: drawn, earlier: self.earlier, is_resetting: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_number_of_resets_keeps_the_secrets_that_records_need() {
        let needed = [[0; 32], [7; 32]];
        let mut masters = MasterSecrets::new([0; 32]);
        for byte in 1..=200 {
            masters = masters.replaced_by([byte; 32], |secret| needed.contains(secret));
            assert_eq!(masters.earlier.last(), Some(&[byte - 1; 32]));
        }
        assert_eq!(masters.earlier[..2], needed);
        assert_eq!(masters.earlier.len(), MAX_EARLIER);
        assert!(masters.to_bytes().len() + 100 < kepler_types::attributes::MAX_BYTES);
    }

    #[test]
    fn both_forms_keep_their_encoding() {
        let first = MasterSecrets::new([1; 32]);
        let second = first.clone().replaced_by([2; 32], |_| true);
        assert_eq!(first.to_bytes(), [1; 32]);
        let expected = format!("a40001019820{}02819820{}03f5", "02".repeat(32), "01".repeat(32));
        assert_eq!(hex::encode(second.to_bytes()), expected);
        for masters in [first, second] {
            assert!(MasterSecrets::from_bytes(&masters.to_bytes()) == Some(masters));
        }
    }
}
