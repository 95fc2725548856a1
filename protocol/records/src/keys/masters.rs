//! The master secret and those that resets have replaced: the plaintext of a `SealedSecret`.
//!
//! A reset encrypts no record anew, so no crash and no late write can leave a record without its key.
//! Encrypting them anew would hide nothing from the thief.

use kepler_types::key_records::SealedSecret;
use kepler_types::record::{Cbor, Record};
use minicbor::{Decode, Encode};

/// More than there can be backups, alerts and secrets of https, so that one is always unused.
const MAX_EARLIER: usize = 64;

#[derive(Clone, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct MasterSecrets {
    /// Each reset increments it. It starts at zero, or at a [`FormerSecret::generation`].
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

    /// Begins a reset without the secrets of this generation, which cannot be decrypted.
    pub fn started_anew(drawn: [u8; 32], generation: u64) -> Self {
        Self { generation: generation + 1, is_resetting: true, ..Self::new(drawn) }
    }

    /// Until the first reset, this is the bare secret.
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

/// A [`SealedSecret`] that a reset could not decrypt, under its [generation](Self::generation) at that time. If its cluster key
/// returns, it decrypts stored secrets again. It never proves a key.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct FormerSecret(#[cbor(n(0), with = "minicbor::bytes")] pub Vec<u8>);

impl Record for FormerSecret {
    const PREFIX: &'static str = "access/former-secrets/";
    type Key = u64;
}

impl Cbor for FormerSecret {}

impl FormerSecret {
    /// Stands in for the generation inside `sealed`. It comes from the random nonce, so all members agree on it, and none has
    /// cached keys under it. It is far above any count of resets, and exact as a number in JSON.
    pub fn generation(sealed: &SealedSecret) -> u64 {
        sealed.0.iter().take(6).fold(1, |number, byte| (number << 8) | u64::from(*byte))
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
    fn a_former_secret_keeps_its_encoding_and_has_an_unused_generation() {
        assert_eq!(hex::encode(minicbor::to_vec(FormerSecret(vec![7])).unwrap()), "a1004107");
        assert_eq!(FormerSecret::generation(&SealedSecret(vec![0; 60])), 1 << 48);
        assert_eq!(FormerSecret::generation(&SealedSecret(vec![255; 60])), (1 << 49) - 1);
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
