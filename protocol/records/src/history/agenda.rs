//! What the sweep or the count remembers between its passes, and which part of that a write makes obsolete.
//!
//! An agenda only says where to look. Every version that ends is judged by the current rules, so a wrong agenda can delay an
//! expiry or falsify a count, and nothing else. A share of it is checked every hour, and all of it in a week.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::name::Name;
use kepler_types::record::{self, Record};
use kepler_types::time::{Instant, UnixMillis};

use super::bucket::Bucket;
use super::ledger::{Ledger, RangeSize};
use super::lifecycle::Lifecycle;
use super::object_lock::{VersionKey, VersionState};
use super::policy::Policy;
use super::restore_point::RestorePoint;
use super::snapshot::Snapshot;
use super::{Folder, HOUR, SKEW, ancestors, later};

const CHECK_EVERY: Duration = HOUR;

/// The due times and sums of ranges of names. The default has everything still to be read.
#[derive(Clone, Debug, Default)]
pub struct Agenda {
    /// The names with past versions: in the whole store for the sweep, and under each quota for the count.
    pub(super) past: BTreeMap<Folder, Ledger>,
    /// All names of the buckets with lifecycle rules.
    pub(super) objects: BTreeMap<Folder, Ledger>,
    /// The records of the states of S3 versions.
    pub(super) states: Ledger,
    pub(super) range_size: RangeSize,
    /// Whether nothing was touched since the last pass.
    is_settled: bool,
    last_pass: UnixMillis,
    check_at: Option<Instant>,
}

impl Agenda {
    /// Takes all names whose live or past versions have changed since the last call, those of records too.
    ///
    /// Returns in how many ranges the last pass has found and corrected a difference that no change explains.
    pub fn handle_changes(&mut self, now: Instant, names: &[Name]) -> usize {
        for name in names {
            if !name.is_system() {
                self.touch_name(name);
            } else if let Some(key) = record::key_of::<VersionState>(name) {
                self.touch_name(&key.name);
            } else if let Some(prefix) = ruled_by(name) {
                self.touch_prefix(&prefix);
            }
        }
        if now >= *self.check_at.get_or_insert(now + CHECK_EVERY) {
            self.check_at = Some(now + CHECK_EVERY);
            self.is_settled = false;
            self.ledgers().for_each(Ledger::plan_check);
        }
        self.ledgers().map(Ledger::take_differences).sum()
    }

    /// Whether a pass has something to read even if nothing is due.
    pub const fn has_changes(&self) -> bool {
        !self.is_settled
    }

    /// A pass begins. What was found under a clock that was ahead is read again.
    pub(super) fn begin_pass(&mut self, now: UnixMillis) {
        if later(now, SKEW) < self.last_pass {
            *self = Self { range_size: self.range_size, ..Self::default() };
        }
        self.last_pass = now;
        self.is_settled = true;
    }

    fn ledgers(&mut self) -> impl Iterator<Item = &mut Ledger> {
        self.past.values_mut().chain(self.objects.values_mut()).chain([&mut self.states])
    }

    fn touch_name(&mut self, name: &Name) {
        for folder in ancestors(name.as_str()) {
            for ledger in self.past.get_mut(folder).into_iter().chain(self.objects.get_mut(folder)) {
                ledger.touch(name.as_str(), name.as_str());
                self.is_settled = false;
            }
        }
        self.touch_states(&VersionKey::prefix(name));
    }

    fn touch_prefix(&mut self, prefix: &str) {
        for (folder, ledger) in self.past.iter_mut().chain(&mut self.objects) {
            if folder.contains(prefix) || folder.as_str().starts_with(prefix) {
                ledger.touch(prefix, &end_of(prefix));
            }
        }
        self.touch_states(prefix);
        self.is_settled = false;
    }

    fn touch_states(&mut self, key_prefix: &str) {
        let prefix = record::prefix_of::<VersionState>() + key_prefix;
        self.states.touch(&prefix, &end_of(&prefix));
    }
}

fn end_of(prefix: &str) -> String {
    format!("{prefix}{}", char::MAX)
}

/// What the names begin with that the record under `name` applies to, if it is a rule of history.
fn ruled_by(name: &Name) -> Option<String> {
    scope::<Policy>(name, |key| key.to_string())
        .or_else(|| scope::<Snapshot>(name, |id| id.folder.as_str().to_owned()))
        .or_else(|| scope::<RestorePoint>(name, |key| key.target))
        .or_else(|| scope::<Bucket>(name, |bucket| bucket.to_string()))
        .or_else(|| scope::<Lifecycle>(name, |bucket| bucket.to_string()))
}

/// A record without a valid key may apply to any name.
fn scope<R: Record>(name: &Name, prefix: fn(R::Key) -> String) -> Option<String> {
    let is_of_type = name.as_str().starts_with(&record::prefix_of::<R>());
    is_of_type.then(|| record::key_of::<R>(name).map(prefix).unwrap_or_default())
}
