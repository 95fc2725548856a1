//! Callers and their permissions.
//!
//! Gateways authenticate the caller, and services check [`Caller::may`] before they act. Access without a grant is denied.

mod key;
mod user;

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

pub use self::key::{
    InvalidKey, InvalidKeyId, Key, KeyId, KeyKind, MAX_NAME_CHARS, MAX_PASSWORD_CHARS, PasswordHash, RANDOM,
};
pub use self::user::{InvalidUserName, MIN_PASSWORD_CHARS, Owner, User, UserName};
use crate::name::Name;
use crate::text::{text_in_cbor, text_in_json};

/// The name of the caller that presents the cluster's API token.
pub const ROOT: &str = "root";

/// The identity of a caller.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum CallerId {
    /// A client with the cluster's API token.
    Root,
    /// An anonymous client.
    Anyone,
    /// A client with this key.
    Key(KeyId),
}

impl CallerId {
    /// The id as text.
    pub fn as_str(&self) -> &str {
        match self {
            Self::Root => ROOT,
            Self::Anyone => "anyone",
            Self::Key(id) => id.as_str(),
        }
    }

    /// The key that the caller presented.
    pub const fn key(&self) -> Option<&KeyId> {
        if let Self::Key(id) = self { Some(id) } else { None }
    }
}

impl FromStr for CallerId {
    type Err = InvalidKeyId;

    fn from_str(text: &str) -> Result<Self, InvalidKeyId> {
        let known = [Self::Root, Self::Anyone].into_iter().find(|id| id.as_str() == text);
        known.map_or_else(|| text.parse().map(Self::Key), Ok)
    }
}

impl fmt::Display for CallerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for CallerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

text_in_json!(CallerId);
text_in_cbor!(CallerId, CallerId::from_str);

/// What a grant allows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Right {
    /// To list and read files.
    #[n(0)]
    Read,
    /// To write and to delete them.
    #[n(1)]
    Write,
    /// All permissions, including managing keys and, on `/`, the cluster.
    #[n(2)]
    Admin,
    /// To add new files, without seeing or changing existing ones.
    #[n(3)]
    Add,
    /// To read a file by its name, but not to list names.
    #[n(4)]
    Get,
    /// To make share links with the other permissions that one has there.
    #[n(5)]
    Share,
}

/// A permission on a file or folder.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Grant {
    /// The permitted action.
    #[n(0)]
    pub right: Right,
    /// The target: a file, or a folder ending in a slash. The whole store is `/` in JSON, and empty elsewhere.
    #[n(1)]
    #[serde(serialize_with = "write_on", deserialize_with = "read_on")]
    pub on: String,
}

fn write_on<S: Serializer>(on: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(if on.is_empty() { "/" } else { on })
}

fn read_on<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let on = String::deserialize(deserializer)?;
    match on.as_str() {
        "" => Err(serde::de::Error::custom("a grant needs a target: a file, a folder, or / for everything")),
        "/" => Ok(String::new()),
        _ => Ok(on),
    }
}

impl Grant {
    /// A permission on the file or folder `on`, which is empty for the whole store.
    pub const fn new(right: Right, on: String) -> Self {
        Self { right, on }
    }

    /// Whether the grant covers every name with this prefix.
    fn covers_all(&self, prefix: &str) -> bool {
        self.on.is_empty() || self.on.ends_with('/') && prefix.starts_with(&self.on)
    }

    fn allows(&self, right: Right) -> bool {
        self.right == right || self.right == Right::Admin || (self.right, right) == (Right::Write, Right::Add)
    }
}

/// The sender of a request, with its permissions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The caller's identity.
    pub id: CallerId,
    /// The caller's permissions.
    pub grants: Vec<Grant>,
    /// Whether the caller may see the cluster's status, which reveals its machines.
    pub knows_cluster: bool,
}

impl Caller {
    /// The caller with all permissions.
    pub fn root() -> Self {
        Self::new(CallerId::Root, Right::Admin, "")
    }

    /// A caller with one grant.
    pub fn new(id: CallerId, right: Right, on: &str) -> Self {
        Self { id, grants: vec![Grant { right, on: on.to_owned() }], knows_cluster: true }
    }

    /// Whether the caller has `right` on `name`.
    pub fn may(&self, right: Right, name: &Name) -> bool {
        self.is_granted(right, name) || right == Right::Read && self.is_granted(Right::Get, name)
    }

    /// Whether the caller may see the history of readable names. Share links and anonymous clients may not, so that deleting
    /// a file ends their access to it.
    pub fn sees_history(&self) -> bool {
        self.knows_cluster && self.id != CallerId::Anyone
    }

    /// Whether a listing or an event may reveal `name` to the caller.
    pub fn may_list(&self, name: &Name) -> bool {
        self.is_granted(Right::Read, name)
    }

    fn is_granted(&self, right: Right, name: &Name) -> bool {
        let name = name.as_str();
        self.grants.iter().any(|grant| grant.allows(right) && (grant.on == name || grant.covers_all(name)))
    }

    /// Whether the caller has `right` on every name with this prefix.
    pub fn may_all(&self, right: Right, prefix: &str) -> bool {
        self.grants.iter().any(|grant| grant.allows(right) && grant.covers_all(prefix))
    }

    /// Whether the caller has any permission on some name with this prefix.
    pub fn touches(&self, prefix: &str) -> bool {
        self.grants.iter().any(|grant| grant.on.starts_with(prefix) || grant.covers_all(prefix))
    }

    /// The readable grant targets with this prefix, sorted, without those that lie inside another.
    pub fn reads_below(&self, prefix: &str) -> Vec<&str> {
        let reads =
            self.grants.iter().filter(|grant| grant.allows(Right::Read) && grant.on.starts_with(prefix));
        let mut found: Vec<&str> = reads.map(|grant| grant.on.as_str()).collect();
        found.sort_unstable();
        // A folder's contents sort directly after it, so only the latest folder needs checking.
        let mut folder = None;
        found.retain(|on| {
            let covered = folder.is_some_and(|folder| on.starts_with(folder));
            if !covered && on.ends_with('/') {
                folder = Some(*on);
            }
            !covered
        });
        found.dedup();
        found
    }

    /// Whether the caller may itself do everything that `grant` allows.
    pub fn holds(&self, grant: &Grant) -> bool {
        let allows =
            |own: &Grant| own.allows(grant.right) || grant.right == Right::Get && own.allows(Right::Read);
        self.grants.iter().any(|own| allows(own) && (own.on == grant.on || own.covers_all(&grant.on)))
    }

    /// Whether the caller may create a share link with this grant.
    pub fn may_share(&self, grant: &Grant) -> bool {
        self.holds(grant) && self.holds(&Grant { right: Right::Share, on: grant.on.clone() })
    }

    /// Whether the caller sees a folder even while it is empty: its key has a grant to add files there or in a subfolder.
    pub fn has_folder(&self, folder: &str) -> bool {
        let leads_there = |grant: &Grant| {
            grant.allows(Right::Add) && grant.on.ends_with('/') && grant.on.starts_with(folder)
        };
        self.id.key().is_some_and(|id| id.kind() == KeyKind::Key) && self.grants.iter().any(leads_there)
    }

    /// Whether the caller may only add files below a folder, and so cannot tell which subfolders exist.
    pub fn adds_blindly(&self, folder: &str) -> bool {
        self.may_all(Right::Add, folder)
            && !self.may_all(Right::Write, folder)
            && !self.may_all(Right::Read, folder)
    }

    /// Whether the caller may delegate a grant, which requires admin permission on its target.
    pub fn hands_out(&self, grant: &Grant) -> bool {
        let admins = self.grants.iter().filter(|own| own.right == Right::Admin);
        admins.into_iter().any(|own| own.on == grant.on || own.covers_all(&grant.on))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn may(caller: &Caller, right: Right, name: &str) -> bool {
        caller.may(right, &name.parse().unwrap())
    }

    #[test]
    fn the_right_to_get_reveals_no_names() {
        let (caller, name) = (Caller::new(CallerId::Anyone, Right::Get, "a/"), "a/b".parse().unwrap());
        assert!(caller.may(Right::Read, &name) && !caller.may(Right::Read, &"b".parse().unwrap()));
        assert!(
            !caller.may_list(&name) && !caller.may_all(Right::Read, "a/") && !caller.may(Right::Add, &name)
        );
        assert!(caller.reads_below("").is_empty());
    }

    #[test]
    fn a_grant_holds_for_a_folder_or_a_file_and_nothing_beside_it() {
        let folder = Caller::new(CallerId::Anyone, Right::Read, "photos/");
        for (name, expected) in
            [("photos/a", true), ("photos/a/b", true), ("photos", false), ("photos2/a", false), ("a", false)]
        {
            assert_eq!(may(&folder, Right::Read, name), expected, "{name}");
            assert!(!may(&folder, Right::Write, name) && !may(&folder, Right::Admin, name), "{name}");
        }
        let file = Caller::new(CallerId::Anyone, Right::Write, "a");
        assert!(
            may(&file, Right::Write, "a")
                && !may(&file, Right::Write, "a/b")
                && !may(&file, Right::Read, "a")
        );
        assert!(!file.may_all(Right::Write, "a"));
    }

    #[test]
    fn root_may_do_everything_and_a_caller_without_grants_nothing() {
        let nobody = Caller { id: CallerId::Anyone, grants: vec![], knows_cluster: false };
        for right in [Right::Read, Right::Write, Right::Admin] {
            assert!(may(&Caller::root(), right, "a/b") && Caller::root().may_all(right, ""));
            assert!(
                !may(&nobody, right, "a/b")
                    && !nobody.may_all(right, "")
                    && nobody.reads_below("").is_empty()
            );
        }
    }

    #[test]
    fn write_implies_add_but_add_implies_neither_write_nor_read() {
        let (writer, friend) = (
            Caller::new(CallerId::Anyone, Right::Write, "a/"),
            Caller::new(CallerId::Anyone, Right::Add, "a/"),
        );
        assert!(may(&writer, Right::Add, "a/b") && may(&friend, Right::Add, "a/b"));
        assert!(!may(&friend, Right::Write, "a/b") && !may(&friend, Right::Read, "a/b"));
    }

    #[test]
    fn a_grant_on_the_whole_store_is_a_slash_in_json() {
        let all = Grant { right: Right::Read, on: String::new() };
        let json = r#"{"right":"read","on":"/"}"#;
        assert_eq!(serde_json::to_string(&all).unwrap(), json);
        assert_eq!(serde_json::from_str::<Grant>(json).unwrap(), all);
        assert!(serde_json::from_str::<Grant>(r#"{"right":"read","on":""}"#).is_err());
    }

    #[test]
    fn readable_targets_are_listed_once_and_in_order() {
        let mut phone = Caller::new(CallerId::Anyone, Right::Read, "photos/2026/");
        let grant = |right, on: &str| Grant { right, on: on.to_owned() };
        phone.grants.extend([
            grant(Right::Write, "inbox/"),
            grant(Right::Read, "a"),
            grant(Right::Read, "photos/2026/may/"),
            grant(Right::Admin, "photos/2025/"),
            grant(Right::Read, "a"),
        ]);
        assert_eq!(phone.reads_below(""), ["a", "photos/2025/", "photos/2026/"]);
        assert_eq!(phone.reads_below("photos/2026"), ["photos/2026/"]);
        assert_eq!(phone.reads_below("inbox/"), [""; 0], "to write is not to read");
        assert!(phone.touches("inbox/") && phone.touches("photos/") && !phone.touches("b/"));
        assert!(phone.may_all(Right::Read, "photos/2026/m") && !phone.may_all(Right::Read, "photos/"));
    }

    #[test]
    fn delegating_a_grant_requires_admin_on_its_target() {
        let owner = Caller::new(CallerId::Anyone, Right::Admin, "photos/");
        let grant = |on: &str| Grant { right: Right::Read, on: on.to_owned() };
        for (on, may) in [("photos/", true), ("photos/a", true), ("", false), ("b", false), ("photos", false)]
        {
            assert_eq!(owner.hands_out(&grant(on)), may, "{on}");
        }
        assert!(Caller::root().hands_out(&grant("")));
        assert!(!Caller::new(CallerId::Anyone, Right::Write, "").hands_out(&grant("a")));
        assert!(Caller::new(CallerId::Anyone, Right::Admin, "a").hands_out(&grant("a")));
    }
}
