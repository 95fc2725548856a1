//! Access keys, share links and public grants, as they are stored.
//!
//! A stored key never changes, except for a link's targets and expiry. A revocation is a record of its own, so a member
//! that comes back with an old catalog brings no key back.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{CallerId, Grant, Owner, Right};
use crate::name::Name;
use crate::text::{text_in_cbor, text_in_json};
use crate::time::UnixMillis;

/// The characters of an id after its two-letter prefix.
const ALPHABET: &[u8; 32] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";

/// The length of an id.
const LENGTH: usize = 20;

/// The number of random characters in an id, which gives 90 bits.
pub const RANDOM: usize = LENGTH - 2;

/// The prefix of a home-only key's id. The prefix is in the id, so the secret, tickets and backups all carry it. One random id
/// in 2^30 has this prefix by chance, and 60 random bits remain.
const HOME_ONLY_PREFIX: &str = "KPATHOME";

/// The maximum length of a key's display name.
pub const MAX_NAME_CHARS: usize = 100;

/// The maximum length of a password.
pub const MAX_PASSWORD_CHARS: usize = 256;

/// The maximum number of grants per key.
pub const MAX_GRANTS: usize = 32;

/// The maximum size of an encoded key, which must fit into the attribute of its record.
pub(super) const MAX_ENCODED_BYTES: usize = crate::attributes::MAX_BYTES - "record".len();

/// What a key is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum KeyKind {
    /// An access key for a device or program.
    #[default]
    Key,
    /// A share link.
    Link,
    /// Permissions for every client, without a secret.
    Public,
}

impl KeyKind {
    /// The prefix of ids of this kind.
    pub const fn prefix(self) -> &'static str {
        match self {
            Self::Key => "KP",
            Self::Link => "KL",
            Self::Public => "KA",
        }
    }
}

/// A key's id: 20 letters and digits, of which the first two encode its [`KeyKind`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyId(Box<str>);

/// The text is not a valid key id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid key id: expected 20 capital letters and digits, as GET /v1/keys lists them")]
pub struct InvalidKeyId;

impl KeyId {
    /// An id of this kind from random bytes.
    pub fn new(kind: KeyKind, random: [u8; RANDOM]) -> Self {
        let letters = random.iter().map(|byte| char::from(ALPHABET[usize::from(byte % 32)]));
        Self(kind.prefix().chars().chain(letters).collect::<String>().into())
    }

    /// The id of an access key that works only from the home network.
    pub fn for_home(random: [u8; RANDOM]) -> Self {
        let plain = Self::new(KeyKind::Key, random);
        Self([HOME_ONLY_PREFIX, &plain.0[HOME_ONLY_PREFIX.len()..]].concat().into())
    }

    /// Whether the key works only from the home network.
    pub fn is_home_only(&self) -> bool {
        self.0.starts_with(HOME_ONLY_PREFIX)
    }

    /// The id as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The kind that the prefix encodes.
    pub fn kind(&self) -> KeyKind {
        let kinds = [KeyKind::Link, KeyKind::Public];
        kinds.into_iter().find(|kind| self.0.starts_with(kind.prefix())).unwrap_or_default()
    }
}

impl FromStr for KeyId {
    type Err = InvalidKeyId;

    fn from_str(text: &str) -> Result<Self, InvalidKeyId> {
        let kinds = [KeyKind::Key, KeyKind::Link, KeyKind::Public];
        let random =
            kinds.into_iter().find_map(|kind| text.strip_prefix(kind.prefix())).ok_or(InvalidKeyId)?;
        let whole = random.len() == RANDOM && random.bytes().all(|letter| ALPHABET.contains(&letter));
        if whole { Ok(Self(text.into())) } else { Err(InvalidKeyId) }
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

text_in_json!(KeyId);
text_in_cbor!(KeyId, KeyId::from_str);

/// A key. Its secret is derived from its id, and is not stored with it.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Key {
    /// The key's id.
    #[n(0)]
    pub id: KeyId,
    /// The display name; may be empty.
    #[n(1)]
    pub name: String,
    /// The permissions that it was made with, which can exceed its present ones. A user's device has none, and so has their
    /// app key to all files, and a [key for metrics](Self::is_for_metrics).
    #[n(2)]
    pub grants: Vec<Grant>,
    /// The creation time.
    #[n(3)]
    pub created_at: UnixMillis,
    /// The expiry time.
    #[n(4)]
    pub expires: Option<UnixMillis>,
    /// The caller that created the key.
    #[n(5)]
    pub made_by: CallerId,
    /// The password of a link that has one.
    #[n(6)]
    pub password: Option<PasswordHash>,
    /// The files and folders that a link is bound to, each with its identity (`Version::file`); `None` until it is first
    /// bound.
    #[n(7)]
    pub targets: Option<BTreeMap<Name, String>>,
    /// The user whose permissions limit it.
    #[n(8)]
    pub owner: Option<Owner>,
}

/// An Argon2id hash of a password, with one lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct PasswordHash {
    /// The memory cost.
    #[n(0)]
    pub memory_kib: u32,
    /// The time cost.
    #[n(1)]
    pub passes: u32,
    /// Random bytes.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub salt: [u8; 16],
    /// The hash of the password in Unicode form NFKC.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub hash: [u8; 32],
}

/// Why a key cannot be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    /// The key has no grants, or too many.
    #[error("a key or user needs 1 to {MAX_GRANTS} grants: specify what it may read or write")]
    Grants,
    /// A public key with admin permission would let any client create keys.
    #[error("a public key can have read, write or add permission, but not admin")]
    PublicAdmin,
    /// A key for metrics was asked for with grants, or as a link or a public key.
    #[error("a key for metrics must be of the kind key, and have no grants")]
    Metrics,
    /// A grant's target is not a valid name.
    #[error("{0} is not a valid grant target: use a file, a folder ending in a slash, or / for everything")]
    On(String),
    /// The display name is too long or has a control character.
    #[error("a key's name must have at most {MAX_NAME_CHARS} characters and no control characters")]
    Name,
    /// The password is empty or too long, or the key is not a link.
    #[error("only a link can have a password, and it must have 1 to {MAX_PASSWORD_CHARS} characters")]
    Password,
    /// It does not fit into the catalog, where every node can check it during a partition.
    #[error("the grants of a key exceed 8,192 bytes: use fewer or shorter names")]
    TooLarge,
}

/// Checks the number of grants and their targets.
pub(super) fn check_grants(grants: &[Grant]) -> Result<(), InvalidKey> {
    if grants.len() > MAX_GRANTS {
        return Err(InvalidKey::Grants);
    }
    let invalid = grants.iter().find(|grant| !grant.on.is_empty() && grant.on.parse::<Name>().is_err());
    invalid.map_or(Ok(()), |grant| Err(InvalidKey::On(grant.on.clone())))
}

impl Key {
    /// Validates the grants, the name and the encoded size.
    ///
    /// # Errors
    /// The first rule that the key violates.
    pub fn check(&self) -> Result<(), InvalidKey> {
        if self.grants.is_empty() && self.id.kind() != KeyKind::Key {
            return Err(InvalidKey::Grants);
        }
        check_grants(&self.grants)?;
        if self.id.kind() == KeyKind::Public && self.grants.iter().any(|grant| grant.right == Right::Admin) {
            return Err(InvalidKey::PublicAdmin);
        }
        if self.name.chars().count() > MAX_NAME_CHARS || self.name.chars().any(char::is_control) {
            return Err(InvalidKey::Name);
        }
        if !minicbor::to_vec(self).is_ok_and(|bytes| bytes.len() <= MAX_ENCODED_BYTES) {
            return Err(InvalidKey::TooLarge);
        }
        Ok(())
    }

    /// Whether the key has expired. Expiry uses the wall clock, the only time that users and all nodes share.
    pub fn has_ended(&self, now: UnixMillis) -> bool {
        self.expires.is_some_and(|end| end <= now)
    }

    /// The targets that a link is bound to, with their identities.
    pub fn bound(&self) -> BTreeMap<Name, String> {
        self.targets.clone().unwrap_or_default()
    }

    /// The targets of its grants that it is not bound to. The whole store is not a target.
    pub fn unbound(&self) -> impl Iterator<Item = Name> {
        let names = self.grants.iter().filter_map(|grant| grant.on.parse().ok());
        names.filter(|name| !self.targets.as_ref().is_some_and(|targets| targets.contains_key(name)))
    }

    /// Whether it is a link with a target that it is not bound to.
    pub fn needs_binding(&self) -> bool {
        self.id.kind() == KeyKind::Link && self.unbound().next().is_some()
    }

    /// Whether it is a user's signed-in device.
    pub fn is_device(&self) -> bool {
        self.owner.as_ref().is_some_and(|owner| owner.is_device)
    }

    /// Whether it reads the metrics and nothing else: it has neither grants nor a user. Release 0.6.0 refuses such a key.
    pub fn is_for_metrics(&self) -> bool {
        self.id.kind() == KeyKind::Key && self.grants.is_empty() && self.owner.is_none()
    }

    /// The author that history shows for the key's writes; empty if the key has no name.
    pub fn author(&self) -> String {
        match (&self.owner, self.id.kind()) {
            (Some(owner), KeyKind::Link) => format!("a link of {}", owner.name),
            (Some(owner), _) => owner.name.to_string(),
            (None, _) => self.name.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key() -> Key {
        Key {
            id: KeyId::new(KeyKind::Link, [7; RANDOM]),
            name: "for Ada".to_owned(),
            grants: vec![Grant { right: Right::Read, on: "photos/".to_owned() }],
            created_at: UnixMillis(5),
            expires: Some(UnixMillis(9)),
            made_by: CallerId::Root,
            password: None,
            targets: None,
            owner: None,
        }
    }

    #[test]
    fn an_id_encodes_its_kind_and_malformed_ids_are_refused() {
        for kind in [KeyKind::Key, KeyKind::Link, KeyKind::Public] {
            let id = KeyId::new(kind, std::array::from_fn(|i| i as u8 * 7));
            assert_eq!((id.as_str().len(), id.kind()), (LENGTH, kind));
            assert_eq!(id.as_str().parse(), Ok(id));
        }
        for bad in ["", "KP", "root", "KPAAAAAAAAAAAAAAAAA1", "KXAAAAAAAAAAAAAAAAAA", "KPAAAAAAAAAAAAAAAAAAA"]
        {
            assert_eq!(bad.parse::<KeyId>(), Err(InvalidKeyId), "{bad}");
        }
    }

    #[test]
    fn invalid_grants_and_names_are_refused() {
        assert_eq!(key().check(), Ok(()));
        assert_eq!(Key { grants: vec![], ..key() }.check(), Err(InvalidKey::Grants));
        let all = vec![Grant { right: Right::Admin, on: String::new() }];
        let public = Key { id: KeyId::new(KeyKind::Public, [0; RANDOM]), grants: all, ..key() };
        assert_eq!(public.check(), Err(InvalidKey::PublicAdmin));
        assert_eq!(Key { name: "a\nb".to_owned(), ..key() }.check(), Err(InvalidKey::Name));
        let grants = vec![Grant { right: Right::Read, on: "../a".to_owned() }];
        assert_eq!(Key { grants, ..key() }.check(), Err(InvalidKey::On("../a".to_owned())));
        let grants = vec![Grant { right: Right::Read, on: "x".repeat(1024) }; 8];
        assert_eq!(Key { grants, ..key() }.check(), Err(InvalidKey::TooLarge));
    }

    #[test]
    fn a_key_expires_on_time_and_survives_encoding() {
        assert!(!key().has_ended(UnixMillis(8)) && key().has_ended(UnixMillis(9)));
        assert!(!Key { expires: None, ..key() }.has_ended(UnixMillis(u64::MAX)));
        let kept = minicbor::to_vec(key()).unwrap();
        assert_eq!(minicbor::decode::<Key>(&kept).unwrap(), key());
        kepler_testkit::fuzz::bears_anything(&[kept], 1 << 16, 5_000, |bytes| {
            minicbor::decode::<Key>(bytes).ok()
        });
    }
}
