//! The records behind access keys.

use crate::access::{Key, KeyId};
use crate::record::{self, Cbor, Encoded, Encoding, Malformed, Record, Singleton, TooLarge};

impl Record for Key {
    const PREFIX: &'static str = "access/keys/";
    type Key = KeyId;
}

impl Cbor for Key {}

/// Says that a key was revoked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Revocation;

impl Record for Revocation {
    const PREFIX: &'static str = "access/revoked/";
    type Key = KeyId;
}

record::marker_encoding!(Revocation);

/// Says that a key was in use when the record was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastUse;

impl Record for LastUse {
    const PREFIX: &'static str = "access/used/";
    type Key = KeyId;
}

record::marker_encoding!(LastUse);

/// The master secret from which the secrets of all keys are derived, encrypted with a cluster key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedSecret(pub Vec<u8>);

impl Record for SealedSecret {
    const PREFIX: &'static str = "access/secret";
    type Key = Singleton;
}

impl Encoding for SealedSecret {
    fn encode(&self) -> Result<Encoded, TooLarge> {
        let mut encoded = Encoded::default();
        encoded.set("record", self.0.as_slice())?;
        Ok(encoded)
    }

    fn decode(encoded: &Encoded) -> Result<Self, Malformed> {
        Ok(Self(encoded.get("record")?.to_vec()))
    }
}
