//! The names that this mount has just written or deleted, so that it does not take them for others' changes in the feed.

use std::collections::HashMap;
use std::time::Instant;

use kepler_protocol::api::ChangedName;
use kepler_protocol::name::Name;
use parking_lot::Mutex;

/// More pile up only while the feed cannot be read. A forgotten change moves a folder's time once more.
const MOST: usize = 100_000;

/// What a request does to a name.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum ChangeKind {
    Write,
    Delete,
    /// Any change of a name in this folder, which is being moved.
    Within,
}

/// The changes that the feed may still report, with the time at which each has ended.
#[derive(Default)]
pub struct OwnChanges(Mutex<HashMap<(ChangeKind, String), Option<Instant>>>);

/// A change that is under way until this is dropped. The feed may report it before its own answer arrives.
pub struct RunningChange<'a> {
    all: &'a OwnChanges,
    key: (ChangeKind, String),
}

impl OwnChanges {
    /// Notes a change before it is sent.
    pub fn begin(&self, kind: ChangeKind, name: &Name) -> RunningChange<'_> {
        let key = (kind, name.to_string());
        let mut changes = self.0.lock();
        if changes.len() >= MOST {
            changes.clear();
        }
        changes.insert(key.clone(), None);
        RunningChange { all: self, key }
    }

    /// Whether this mount has made a change that the feed reports.
    pub fn has(&self, change: &ChangedName) -> bool {
        let changes = self.0.lock();
        let has = |kind, name: &str| changes.contains_key(&(kind, name.to_owned()));
        let name = change.name.as_str();
        let kind = if change.file.is_some() { ChangeKind::Write } else { ChangeKind::Delete };
        has(kind, name) || name.match_indices('/').any(|(slash, _)| has(ChangeKind::Within, &name[..=slash]))
    }

    /// The feed has reported all changes that ended before `time`.
    pub fn forget_before(&self, time: Instant) {
        self.0.lock().retain(|_, ended| ended.is_none_or(|ended| ended >= time));
    }
}

impl Drop for RunningChange<'_> {
    fn drop(&mut self) {
        if let Some(ended) = self.all.0.lock().get_mut(&self.key) {
            *ended = Some(Instant::now());
        }
    }
}
