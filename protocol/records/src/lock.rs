//! WebDAV write locks on files and folders (RFC 4918, sections 6 and 7).
//!
//! Paths have no slash at either end. All locks below one top-level folder are one record, a [`LockTable`], so a single
//! write can check a lock against all that could conflict with it. [`update`] changes that record.

pub mod update;

use std::collections::BTreeMap;

use kepler_types::record::{
    EncodedRecord, Encoding, MalformedRecord, Record, StoredRecord, TooLarge, to_cbor,
};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

/// The attribute that holds a table while it fits.
const LOCKS: &str = "locks";

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Lock {
    /// What a client submits to use it.
    #[n(0)]
    pub token: String,
    /// What is locked.
    #[n(1)]
    pub path: String,
    /// The caller that set it.
    #[n(2)]
    pub holder: String,
    /// The client's description of itself, in XML.
    #[n(3)]
    pub owner: Option<String>,
    /// When it expires unless it is refreshed.
    #[n(4)]
    pub ends: UnixMillis,
    /// Whether other shared locks may overlap it.
    #[n(5)]
    pub shared: bool,
    /// Whether it covers everything below its path (depth infinity).
    #[n(6)]
    pub deep: bool,
}

impl Lock {
    /// Whether it covers this path.
    pub fn holds_for(&self, path: &str) -> bool {
        self.path == path || self.deep && is_within(path, &self.path)
    }

    /// Whether both cannot be granted together.
    pub fn conflicts_with(&self, other: &Self) -> bool {
        (self.holds_for(&other.path) || other.holds_for(&self.path)) && !(self.shared && other.shared)
    }
}

/// The locks below one top-level folder, which is the key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LockTable(pub Vec<Lock>);

impl LockTable {
    /// The locks in all live versions of a table that have not expired by `now`.
    pub fn merge(versions: Vec<StoredRecord<Self>>, now: UnixMillis) -> Self {
        let mut locks: Vec<Lock> = versions.into_iter().flat_map(|stored| stored.value.0).collect();
        locks.retain(|lock| lock.ends > now);
        locks.sort_by_key(|lock| lock.ends);
        let latest: BTreeMap<String, Lock> =
            locks.into_iter().map(|lock| (lock.token.clone(), lock)).collect();
        Self(latest.into_values().collect())
    }
}

impl Record for LockTable {
    const PREFIX: &'static str = "locks/";
    type Key = String;
}

impl Encoding for LockTable {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded = EncodedRecord::default();
        encoded.set_or_spill(LOCKS, to_cbor(&self.0))?;
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        Ok(Self(minicbor::decode(encoded.get_or_spilled(LOCKS)?)?))
    }
}

/// The top-level folder of a path; empty for the root.
pub fn top_of(path: &str) -> &str {
    path.split_once('/').map_or(path, |(top, _)| top)
}

/// Whether `path` is `folder` or below it.
pub fn is_within(path: &str, folder: &str) -> bool {
    let rest = path.strip_prefix(folder);
    folder.is_empty() || rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// What a request changes at a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The content or the properties of something that exists.
    Content,
    /// The path is created or removed, which also changes the folder that it is in.
    Entry,
    /// The same, together with everything below it.
    Tree,
}

/// Checks that a client may make a change: for each locked resource that it affects, it `has` a lock on that resource.
///
/// # Errors
/// A lock that forbids the change.
pub fn check<'a>(
    locks: &'a [Lock],
    path: &str,
    scope: Scope,
    has: impl Fn(&Lock) -> bool,
) -> Result<(), &'a Lock> {
    let parent = path.rsplit_once('/').map(|(parent, _)| parent).filter(|_| scope != Scope::Content);
    let held: Vec<&Lock> = locks.iter().filter(|lock| has(lock)).collect();
    let covers =
        |resource: &str, deep: bool| held.iter().any(|lock| lock.holds_for(resource) && (lock.deep || !deep));
    let forbids = |lock: &&Lock| {
        let at_path = lock.holds_for(path) && !covers(path, lock.deep && scope == Scope::Tree);
        let at_parent = parent.is_some_and(|parent| lock.holds_for(parent) && !covers(parent, false));
        let below = scope == Scope::Tree && is_within(&lock.path, path) && !covers(&lock.path, false);
        at_path || at_parent || below
    };
    locks.iter().find(forbids).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    pub(crate) fn lock(path: &str, shared: bool, deep: bool) -> Lock {
        let (holder, owner, ends) = ("root".to_owned(), None, UnixMillis(0));
        Lock {
            token: format!("{path} {shared} {deep}"),
            path: path.to_owned(),
            holder,
            owner,
            ends,
            shared,
            deep,
        }
    }

    /// Whether a client that has the locks at these indexes may make a change.
    fn allows(locks: &[Lock], held: &[usize], path: &str, scope: Scope) -> bool {
        check(locks, path, scope, |lock| held.iter().any(|index| locks[*index] == *lock)).is_ok()
    }

    #[test]
    fn only_a_deep_lock_covers_what_is_below() {
        for (deep, path, holds) in [
            (true, "a/b", true),
            (true, "a/b/c", true),
            (true, "a/bc", false),
            (true, "a", false),
            (false, "a/b", true),
            (false, "a/b/c", false),
        ] {
            assert_eq!(lock("a/b", false, deep).holds_for(path), holds, "{deep} {path}");
        }
    }

    #[test]
    fn a_locked_file_and_the_trees_around_it_need_its_token() {
        let locks = [lock("a/b", false, false)];
        assert!(!allows(&locks, &[], "a/b", Scope::Content) && allows(&locks, &[0], "a/b", Scope::Content));
        assert!(!allows(&locks, &[], "a", Scope::Tree) && allows(&locks, &[0], "a", Scope::Tree));
        assert!(allows(&locks, &[], "a", Scope::Content) && allows(&locks, &[], "a/c", Scope::Entry));
    }

    #[test]
    fn a_depth_0_lock_protects_the_entries_of_a_folder_but_not_their_content() {
        let locks = [lock("a", false, false)];
        for scope in [Scope::Entry, Scope::Tree] {
            assert!(!allows(&locks, &[], "a/b", scope) && allows(&locks, &[0], "a/b", scope));
        }
        assert!(allows(&locks, &[], "a/b", Scope::Content) && allows(&locks, &[], "a/b/c", Scope::Entry));
    }

    #[test]
    fn a_shared_lock_stands_in_only_for_others_on_the_same_resource() {
        let locks = [lock("a/x", true, false), lock("a/x", true, true), lock("a/y", true, false)];
        assert!(allows(&locks, &[0], "a/x", Scope::Entry));
        assert!(!allows(&locks, &[0, 1], "a", Scope::Tree) && allows(&locks, &[0, 2], "a", Scope::Tree));
        let locks = [lock("a", true, true), lock("a", true, false), lock("a/x", true, false)];
        assert!(!allows(&locks, &[1, 2], "a", Scope::Tree), "the deep lock covers other files too");
        assert!(allows(&locks, &[2], "a/x", Scope::Content) && !allows(&locks, &[2], "a/x", Scope::Entry));
        assert!(allows(&locks, &[0], "a", Scope::Tree));
    }
}
