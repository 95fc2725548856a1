//! The record of a home or shared folder.

use std::collections::BTreeMap;

use kepler_api::FolderRole;
use kepler_types::access::{KeyId, Right};
use kepler_types::name::Name;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use minicbor::{Decode, Encode};

/// The earlier names that a folder remembers.
const MAX_FORMER_NAMES: usize = 16;

/// A home or shared folder.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SharedFolder {
    /// The identity of its first marker, so two nodes that share one folder write one record.
    #[n(0)]
    pub id: Dot,
    /// The identity of its present marker.
    #[n(1)]
    pub marker: Dot,
    /// Its present name, or its last one if it was deleted.
    #[n(2)]
    pub latest: NameSpan,
    /// Its earlier names, the oldest first.
    #[n(3)]
    pub former: Vec<NameSpan>,
    /// By the id of the user. A revoked member stays without rights, so that a slow migration cannot add them again.
    #[n(4)]
    pub members: BTreeMap<KeyId, Participant>,
}

impl Record for SharedFolder {
    const PREFIX: &'static str = "access/folders/";
    type Key = Dot;
}

impl Cbor for SharedFolder {}

/// The time in which a folder had a name.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct NameSpan {
    #[n(0)]
    pub name: Name,
    /// When the folder was moved there; 0 for its first name.
    #[n(1)]
    pub since: UnixMillis,
    /// When it was moved away or deleted.
    #[n(2)]
    pub until: Option<UnixMillis>,
}

/// One user's part in a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Participant {
    /// Their permissions, beside those that a home gives.
    #[n(0)]
    pub rights: Vec<Right>,
    #[n(1)]
    pub is_owner: bool,
    #[n(2)]
    pub is_home: bool,
    /// They see no version that ended before this time.
    #[n(3)]
    pub history_since: UnixMillis,
    /// When they were added, or last changed without the permission to read. It orders a user's folders.
    #[n(4)]
    pub added_at: UnixMillis,
}

impl SharedFolder {
    /// A folder without members.
    pub const fn new(name: Name, marker: Dot) -> Self {
        let latest = NameSpan { name, since: UnixMillis(0), until: None };
        Self { id: marker, marker, latest, former: Vec::new(), members: BTreeMap::new() }
    }

    /// Its present or last name.
    pub const fn name(&self) -> &Name {
        &self.latest.name
    }

    /// Whether it has not been deleted.
    pub const fn exists(&self) -> bool {
        self.latest.until.is_none()
    }

    /// Whether its name begins with `prefix`.
    pub fn is_within(&self, prefix: &str) -> bool {
        self.name().as_str().starts_with(prefix)
    }

    /// Whether it exists, and a user has access through it.
    pub fn is_in_use(&self) -> bool {
        self.exists() && self.members.values().any(Participant::has_access)
    }

    pub fn is_home(&self) -> bool {
        self.members.values().any(|member| member.is_home)
    }

    /// Binds it to another marker, after a move or a restore. Doing the same again changes nothing.
    pub fn rebind(&mut self, name: Name, marker: Dot, now: UnixMillis) {
        self.marker = marker;
        self.latest.until = None;
        if name == self.latest.name {
            return;
        }
        let left = std::mem::replace(&mut self.latest, NameSpan { name, since: now, until: None });
        self.former.push(NameSpan { until: Some(now), ..left });
        self.former.drain(..self.former.len().saturating_sub(MAX_FORMER_NAMES));
    }
}

impl Participant {
    /// Whether they have not been revoked.
    pub const fn has_access(&self) -> bool {
        self.is_home || !self.rights.is_empty()
    }

    /// Whether they may list the folder.
    pub fn reads(&self) -> bool {
        self.is_home || self.rights.iter().any(|right| matches!(right, Right::Read | Right::Admin))
    }

    /// Replaces their permissions. An owner who may no longer write is no owner.
    pub fn set_rights(&mut self, rights: Vec<Right>) {
        self.is_owner &= rights.contains(&Right::Write);
        self.rights = rights;
    }

    /// Gives them a role. While they have access, they keep a permission to make links.
    pub fn set_role(&mut self, role: FolderRole) {
        let mut rights = match role {
            FolderRole::None | FolderRole::Home => Vec::new(),
            FolderRole::Read => vec![Right::Read],
            FolderRole::Write | FolderRole::Owner => vec![Right::Read, Right::Write],
        };
        if !rights.is_empty() && self.rights.contains(&Right::Share) {
            rights.push(Right::Share);
        }
        self.rights = rights;
        self.is_owner = role == FolderRole::Owner;
        self.is_home = role == FolderRole::Home;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::as_of::tests::version;

    #[test]
    fn a_folder_remembers_its_latest_names_once_each() {
        let marker = version(1, "").dot;
        let mut folder = SharedFolder::new("0/".parse().unwrap(), marker);
        for number in (1..=20).flat_map(|number| [number; 2]) {
            folder.rebind(format!("{number}/").parse().unwrap(), marker, UnixMillis(number));
        }
        assert_eq!(folder.former.len(), MAX_FORMER_NAMES);
        let oldest =
            NameSpan { name: "4/".parse().unwrap(), since: UnixMillis(4), until: Some(UnixMillis(5)) };
        assert_eq!(folder.former[0], oldest);
    }
}
