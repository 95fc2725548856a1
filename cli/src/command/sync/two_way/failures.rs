//! The steps that have failed. One is not tried again until its entry changes, or until all are cleared.

use std::collections::BTreeMap;
use std::mem::discriminant;

use kepler_sync::{Action, Entry, Step};

use crate::exit::Cause;
use crate::platform::names::NameTaken;

/// At most one for each entry of the last plan.
#[derive(Default)]
pub struct Failures(BTreeMap<String, Failed>);

struct Failed {
    attempt: String,
    message: String,
    is_name_taken: bool,
    /// A failover or a lost race gets one more attempt at once.
    is_due: bool,
}

impl Failures {
    /// Their paths and messages.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().map(|(path, failed)| (path, &failed.message))
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    /// Removes the actions that have failed before, and forgets the failures that are no longer planned.
    pub fn filter(&mut self, entries: &[Entry], actions: &mut Vec<Action>) {
        let mut before = std::mem::take(&mut self.0);
        actions.retain(|action| {
            let entry = &entries[action.entry];
            let same = before
                .remove_entry(&entry.path)
                .filter(|(_, failed)| failed.attempt == attempt(entry, action));
            let is_due = same.as_ref().is_none_or(|(_, failed)| failed.is_due);
            self.0.extend(same);
            is_due
        });
    }

    pub fn record(&mut self, entries: &[Entry], results: Vec<(Action, anyhow::Result<()>)>) {
        if results.iter().any(|(action, result)| action.step == Step::DeleteLocal && result.is_ok()) {
            self.0.retain(|_, failed| !failed.is_name_taken);
        }
        for (action, result) in results {
            let entry = &entries[action.entry];
            let is_first = self.0.remove(&entry.path).is_none();
            let Err(error) = result else { continue };
            let failed = Failed {
                attempt: attempt(entry, &action),
                message: format!("{error:#}"),
                is_name_taken: error.is::<NameTaken>(),
                is_due: is_first
                    && matches!(Cause::of(&error), Cause::Unavailable | Cause::PreconditionFailed),
            };
            self.0.insert(entry.path.clone(), failed);
        }
    }
}

/// Equal for two attempts at the same step on the same state.
fn attempt(entry: &Entry, action: &Action) -> String {
    let (stamp, version) =
        (entry.local.as_ref().map(|it| &it.stamp), entry.remote.as_ref().map(|it| &it.version));
    format!("{:?} {stamp:?} {version:?}", discriminant(&action.step))
}
