//! The steps that have failed. One is not tried again until its entry changes, or until all are cleared.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::{Duration, Instant};

use kepler_local::platform::names::NameTaken;
use kepler_requests::Cause;
use kepler_sync::{Action, Entry, Step};

/// How long a deleted file may still seem to exist under another spelling. FUSE caches names for a second.
const NAME_CACHED_FOR: Duration = Duration::from_millis(1_500);

/// At most one for each entry of the last plan.
#[derive(Default)]
pub struct Failures {
    by_path: BTreeMap<String, Failed>,
    /// When the last local file or folder was deleted.
    deleted_at: Option<Instant>,
}

struct Failed {
    attempt: String,
    message: String,
    is_name_taken: bool,
    /// A failover, a lost race, or a name that a delete may have freed gets one more attempt.
    is_due: bool,
}

impl Failures {
    /// Their paths and messages.
    pub fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.by_path.iter().map(|(path, failed)| (path, &failed.message))
    }

    pub fn clear(&mut self) {
        self.by_path.clear();
    }

    /// Removes the actions that have failed before, and forgets the failures that are no longer planned.
    pub fn filter(&mut self, entries: &[Entry], actions: &mut Vec<Action>) {
        let mut before = std::mem::take(&mut self.by_path);
        actions.retain(|action| {
            let entry = &entries[action.entry];
            let same = before
                .remove_entry(&entry.path)
                .filter(|(_, failed)| failed.attempt == attempt(entry, action));
            let is_due = same.as_ref().is_none_or(|(_, failed)| failed.is_due);
            self.by_path.extend(same);
            is_due
        });
    }

    /// Waits until the names that are about to be tried again have left the kernel's cache.
    pub async fn await_freed_names(&self) {
        if let Some(deleted_at) = self.deleted_at
            && self.by_path.values().any(|failed| failed.is_name_taken && failed.is_due)
        {
            tokio::time::sleep_until((deleted_at + NAME_CACHED_FOR).into()).await;
        }
    }

    pub fn record(&mut self, entries: &[Entry], results: Vec<(Action, anyhow::Result<()>)>) {
        if results.iter().any(|(action, result)| action.step == Step::DeleteLocal && result.is_ok()) {
            self.by_path.retain(|_, failed| !failed.is_name_taken);
            self.deleted_at = Some(Instant::now());
        }
        for (action, result) in results {
            let entry = &entries[action.entry];
            let is_first = self.by_path.remove(&entry.path).is_none();
            let Err(error) = result else { continue };
            let is_name_taken = error.is::<NameTaken>();
            let may_pass = is_name_taken && self.deleted_at.is_some()
                || matches!(Cause::of(&error), Cause::Unavailable | Cause::PreconditionFailed);
            let failed = Failed {
                attempt: attempt(entry, &action),
                message: format!("{error:#}"),
                is_name_taken,
                is_due: is_first && may_pass,
            };
            self.by_path.insert(entry.path.clone(), failed);
        }
    }
}

/// Equal for two attempts at the same step on the same state.
fn attempt(entry: &Entry, action: &Action) -> String {
    let (stamp, version) =
        (entry.local.as_ref().map(|it| &it.stamp), entry.remote.as_ref().map(|it| &it.version));
    format!("{:?} {stamp:?} {version:?}", discriminant(&action.step))
}
