//! This mount's recent writes and deletes, so that the feed's reports of them are not mistaken for other clients' changes.

use std::collections::HashMap;
use std::time::Instant;

use kepler_protocol::api::ChangedName;
use kepler_protocol::name::Name;
use parking_lot::Mutex;

/// Reached only while the feed cannot be read. Forgetting a change merely updates a folder's time once more.
const MAX_CHANGES: usize = 100_000;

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
///
/// It is forgotten unless it has [succeeded](Self::succeed), because a refusal often means that another client changed the name.
pub struct RunningChange<'a> {
    all: &'a OwnChanges,
    key: (ChangeKind, String),
    has_succeeded: bool,
}

impl OwnChanges {
    /// Notes a change before it is sent.
    pub fn begin(&self, kind: ChangeKind, name: &Name) -> RunningChange<'_> {
        let key = (kind, name.to_string());
        let mut changes = self.0.lock();
        if changes.len() >= MAX_CHANGES {
            changes.clear();
        }
        changes.insert(key.clone(), None);
        RunningChange { all: self, key, has_succeeded: false }
    }

    /// Whether this mount has made a change that the feed reports.
    pub fn has(&self, change: &ChangedName) -> bool {
        let changes = self.0.lock();
        let has = |kind, name: &str| changes.contains_key(&(kind, name.to_owned()));
        let name = change.name.as_str();
        let kind = if change.file.is_some() { ChangeKind::Write } else { ChangeKind::Delete };
        has(kind, name) || name.match_indices('/').any(|(slash, _)| has(ChangeKind::Within, &name[..=slash]))
    }

    /// Forgets the changes that ended before `time`, all of which the feed has reported.
    pub fn forget_before(&self, time: Instant) {
        self.0.lock().retain(|_, ended| ended.is_none_or(|ended| ended >= time));
    }
}

impl RunningChange<'_> {
    /// Ends a change that the store has applied.
    pub fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for RunningChange<'_> {
    fn drop(&mut self) {
        let mut changes = self.all.0.lock();
        if !self.has_succeeded {
            changes.remove(&self.key);
        } else if let Some(ended) = changes.get_mut(&self.key) {
            *ended = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_change_hides_no_change_of_another_client() {
        let change: ChangedName = serde_json::from_str(r#"{"name": "file"}"#).expect("a delete");
        let own = OwnChanges::default();
        let refused = own.begin(ChangeKind::Delete, &change.name);
        assert!(own.has(&change));
        drop(refused);
        assert!(!own.has(&change));
        own.begin(ChangeKind::Delete, &change.name).succeed();
        assert!(own.has(&change));
    }
}
