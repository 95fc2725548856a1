//! The records behind access keys and users.

use minicbor::{Decode, Encode};

use crate::access::{CallerId, Key, KeyId, Owner, User};
use crate::record::{self, Cbor, EncodedRecord, Encoding, MalformedRecord, Record, Singleton, TooLarge};
use crate::time::UnixMillis;

impl Record for Key {
    const PREFIX: &'static str = "access/keys/";
    type Key = KeyId;
}

impl Cbor for Key {}

impl Record for User {
    const PREFIX: &'static str = "access/users/";
    /// [`UserName::key`](crate::access::UserName::key)
    type Key = String;
}

impl Cbor for User {}

/// The [`Key::author`] of a deleted key, which history still shows.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Author(#[n(0)] pub String);

impl Record for Author {
    const PREFIX: &'static str = "access/authors/";
    type Key = KeyId;
}

impl Cbor for Author {}

/// The secret of a key that came from another cluster's backup, encrypted with this cluster's master secret.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RestoredSecret(#[cbor(n(0), with = "minicbor::bytes")] pub Vec<u8>);

impl Record for RestoredSecret {
    const PREFIX: &'static str = "access/restored/";
    type Key = KeyId;
}

impl Cbor for RestoredSecret {}

/// A key that waits for its one-time code to be redeemed.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SignIn {
    /// The key that the device gets.
    #[n(0)]
    pub key: Key,
    /// When the code expires.
    #[n(1)]
    pub expires: UnixMillis,
}

impl Record for SignIn {
    const PREFIX: &'static str = "access/signins/";
    type Key = KeyId;
}

impl Cbor for SignIn {}

/// The caller that issued the welcome code with this id. The code ends with that caller's admin permission.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct WelcomeIssuer {
    /// The API token or a key. A device that signs itself out leaves the id of its user here.
    #[n(0)]
    pub by: CallerId,
    /// The user of that key. The code ends with their present epoch.
    #[n(1)]
    pub user: Option<Owner>,
}

impl Record for WelcomeIssuer {
    const PREFIX: &'static str = "access/welcomes/";
    type Key = KeyId;
}

impl Cbor for WelcomeIssuer {}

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

/// Says that versions carry their file's identity from now on. It is written before the first link is bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileTracking;

impl Record for FileTracking {
    const PREFIX: &'static str = "access/tracking";
    type Key = Singleton;
}

record::marker_encoding!(FileTracking);

/// The master secret from which the secrets of all keys are derived, encrypted with a cluster key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SealedSecret(pub Vec<u8>);

impl Record for SealedSecret {
    const PREFIX: &'static str = "access/secret";
    type Key = Singleton;
}

impl Encoding for SealedSecret {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded = EncodedRecord::default();
        encoded.set("record", self.0.as_slice())?;
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        Ok(Self(encoded.get("record")?.to_vec()))
    }
}
