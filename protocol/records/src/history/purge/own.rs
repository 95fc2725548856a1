//! What a user without admin permission may purge.
//!
//! In their home, that is all history that they see. Elsewhere a file is purged only if they wrote every version
//! in question, also under its earlier names: renaming or overwriting another person's file does not make it theirs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kepler_types::access::{CallerId, KeyId};
use kepler_types::name::Name;
use kepler_types::version::Dot;

use crate::history::HistoryRefusal;
use crate::history::walk::Walk;
use crate::keys::is_of_user;
use crate::procedure::{Calls, Stop};
use crate::sharing::history_access::HistoryAccess;
use crate::sharing::person::Person;

/// Limits a purge to one user's history.
#[derive(Clone, Debug)]
pub struct OwnHistory {
    person: Arc<Person>,
    /// The history that they see.
    pub access: Arc<HistoryAccess>,
    /// The keys that were found to be theirs.
    keys: BTreeSet<KeyId>,
}

impl OwnHistory {
    /// The history of `person`.
    pub const fn new(person: Arc<Person>, access: Arc<HistoryAccess>) -> Self {
        Self { person, access, keys: BTreeSet::new() }
    }

    /// Whether the purge of `name` extends to an `earlier` name. A file that was taken from a shared folder stays in its trash.
    pub(super) fn follows(&self, name: &Name, earlier: &Name) -> bool {
        self.is_at_home(earlier) || !self.is_at_home(name)
    }

    /// Reduces the `victims` of the purge of `name` to past versions of the user's present folders, or refuses it.
    pub(super) async fn restrict(
        &mut self,
        calls: &Calls,
        name: &Name,
        victims: &mut BTreeMap<Name, BTreeSet<Dot>>,
    ) -> Result<Result<(), HistoryRefusal>, Stop> {
        for (under, dots) in victims {
            let planned = std::mem::take(dots);
            let is_at_home = self.is_at_home(under);
            let mut walk = Walk::name(under);
            while let Some(timeline) = walk.next(calls).await? {
                for past in &timeline.past {
                    if !planned.contains(&past.dot()) || !self.access.reaches(under, past.ended_at()) {
                        continue;
                    }
                    if !is_at_home && !self.is_theirs(calls, past.version.by.as_ref()).await? {
                        return Ok(Err(HistoryRefusal::WrittenByOthers(name.clone())));
                    }
                    dots.insert(past.dot());
                }
            }
        }
        Ok(Ok(()))
    }

    fn is_at_home(&self, name: &Name) -> bool {
        let name = name.as_str();
        self.person.owns(name) && self.person.home().is_some_and(|home| name.starts_with(home.as_str()))
    }

    async fn is_theirs(&mut self, calls: &Calls, author: Option<&CallerId>) -> Result<bool, Stop> {
        let Some(key) = author.and_then(CallerId::key) else { return Ok(false) };
        if !self.keys.contains(key) && is_of_user(calls, author, &self.person.stored.id).await? {
            self.keys.insert(key.clone());
        }
        Ok(self.keys.contains(key))
    }
}
