//! Changes the locks of one top-level folder.
//!
//! A node applies all its waiting edits in one conditional write, so contention grows with the number of nodes and not with
//! the number of clients.
//!
//! A conditional write alone does not make a lock exclusive. A write that got no answer can surface later as a second version
//! of the record, and two nodes can then each replace a different one. So readers merge all versions, a version is deleted
//! only after its locks were written into another, and a new lock is granted only after a further read finds no conflict.

use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_types::planted::Bug;
use kepler_types::record;
use kepler_types::record::{Encoding as _, to_cbor};
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::{Lock, LockTable, is_within};
use crate::procedure::{Call, Failure, Procedure};
use crate::records::get_all;

/// The most bytes of a table: about 1,500 locks as file managers set them.
const MAX_BYTES: usize = 256 << 10;

/// How long an update keeps losing to other nodes before it gives up.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// The longest pause after a lost race.
const PAUSE: Duration = Duration::from_millis(40);

/// A change to a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Adds a lock.
    Set(Lock),
    /// Gives a lock a new end, or releases it.
    End {
        /// A path that the lock covers.
        path: String,
        token: String,
        /// When it ends; now if `None`.
        ends: Option<UnixMillis>,
    },
    /// Releases the locks on a path and below it.
    ReleaseBelow(String),
}

/// The result of an [`Edit`]: the lock that was set or ended, if there is one.
pub type EditResult = Result<Option<Lock>, LockRefusal>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LockRefusal {
    /// It conflicts with this one.
    Conflict(Lock),
    /// The table has no room for it.
    Full,
}

struct PendingEdit {
    edit: Edit,
    result: EditResult,
    /// Whether the result is final.
    is_settled: bool,
}

/// Applies edits to the table of the top-level folder `top`, and gives their results in order. Locks that end by `wall` are
/// dropped.
pub fn edit(top: String, edits: Vec<Edit>, wall: UnixMillis) -> Procedure<Vec<EditResult>> {
    Procedure::new(async move |calls| {
        let name = record::name_of::<LockTable>(&top)?;
        let deadline = calls.now() + RETRY_FOR;
        let pending = |edit| PendingEdit { edit, result: Ok(None), is_settled: false };
        let mut edits: Vec<PendingEdit> = edits.into_iter().map(pending).collect();
        loop {
            let mut versions = get_all::<LockTable>(&calls, &top).await?;
            if Bug::LocksOfHeadOnly.is_planted() {
                versions.drain(..versions.len().saturating_sub(1));
            }
            let mut conflicts: Vec<Dot> = versions.iter().map(|stored| stored.version).collect();
            let precondition = conflicts.pop().map_or(Precondition::Absent, Precondition::Head);
            let before = LockTable::merge(versions, wall);
            let mut table = before.clone();
            for pending in edits.iter_mut().filter(|pending| !pending.is_settled) {
                pending.result = apply(&mut table, &pending.edit);
            }
            // A new lock that has already ended would be missing from every read, and be written again and again.
            table.0.retain(|lock| lock.ends > wall);
            if table == before && conflicts.is_empty() {
                break;
            }
            if calls.now() >= deadline {
                return Err(Failure::Busy(format!("{top}/").parse()?).into());
            }
            let write = match table.0.is_empty() {
                true => Call::Delete { name: name.clone(), version: None, precondition },
                false => Call::Put { name: name.clone(), encoded: table.encode()?, precondition },
            };
            if calls.conditionally(write).await?.is_none() {
                calls.perform(Call::Backoff(PAUSE)).await?;
                continue;
            }
            calls.leave(Some("the lock may have been changed; a new one expires at its timeout".to_owned()));
            for dot in conflicts.into_iter().rev() {
                let name = name.clone();
                let precondition = Precondition::None;
                calls.conditionally(Call::Delete { name, version: Some(dot), precondition }).await?;
            }
            // A new lock is confirmed by another read.
            for pending in &mut edits {
                pending.is_settled = !matches!((&pending.edit, &pending.result), (Edit::Set(_), Ok(_)));
            }
            if edits.iter().all(|pending| pending.is_settled) {
                break;
            }
        }
        Ok(edits.into_iter().map(|pending| pending.result).collect())
    })
}

/// Setting a lock that the table already has checks it again, and removes it if it conflicts.
fn apply(LockTable(locks): &mut LockTable, edit: &Edit) -> EditResult {
    match edit {
        Edit::Set(lock) => {
            let conflict = locks.iter().find(|other| other.token != lock.token && other.conflicts_with(lock));
            if let Some(other) = conflict.cloned() {
                locks.retain(|other| other.token != lock.token);
                return Err(LockRefusal::Conflict(other));
            }
            if locks.iter().all(|other| other.token != lock.token) {
                locks.push(lock.clone());
                if to_cbor(locks).len() > MAX_BYTES {
                    locks.pop();
                    return Err(LockRefusal::Full);
                }
            }
            Ok(Some(lock.clone()))
        }
        Edit::End { path, token, ends } => {
            let place = locks.iter().position(|lock| lock.token == *token && lock.holds_for(path));
            Ok(place.map(|place| match *ends {
                None => locks.remove(place),
                Some(ends) => {
                    locks[place].ends = ends;
                    locks[place].clone()
                }
            }))
        }
        Edit::ReleaseBelow(path) => {
            locks.retain(|lock| !is_within(&lock.path, path));
            Ok(None)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::lock;
    use super::*;

    #[test]
    fn only_shared_locks_overlap() {
        let mut table = LockTable::default();
        let mut set = |lock| apply(&mut table, &Edit::Set(lock)).is_ok();
        assert!(set(lock("a/b", true, false)) && set(lock("a/b", true, true)));
        assert!(!set(lock("a/b", false, false)));
        assert!(!set(lock("a", false, true)), "it would cover what is locked");
        assert!(set(lock("a", false, false)) && set(lock("a/c", false, true)));
        assert!(!set(lock("a/c/d", true, false)));
    }

    #[test]
    fn a_lock_is_ended_by_its_token_and_a_path_that_it_covers() {
        let (deep, flat) = (lock("a", true, true), lock("b", false, false));
        let mut table = LockTable(vec![deep.clone(), flat.clone()]);
        let mut end = |path: &str, token: &str, ends| {
            apply(&mut table, &Edit::End { path: path.into(), token: token.into(), ends }).unwrap()
        };
        for (path, token) in [("b", &*deep.token), ("b/c", &*flat.token), ("a", "x")] {
            assert_eq!(end(path, token, None), None, "{path} {token}");
        }
        let longer = Some(Lock { ends: UnixMillis(9), ..deep.clone() });
        assert_eq!(end("a/x", &deep.token, Some(UnixMillis(9))), longer);
        assert_eq!(end("a", &deep.token, None), longer);
        assert_eq!(table.0, [flat]);
    }

    #[test]
    fn a_full_table_refuses_a_lock_and_stays_as_it_was() {
        let large =
            |path| Edit::Set(Lock { owner: Some("x".repeat(MAX_BYTES / 2)), ..lock(path, false, false) });
        let mut table = LockTable::default();
        assert!(apply(&mut table, &large("a/1")).is_ok());
        assert_eq!((apply(&mut table, &large("a/2")), table.0.len()), (Err(LockRefusal::Full), 1));
    }
}
