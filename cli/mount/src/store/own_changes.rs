//! This mount's recent writes and deletes, until the feed has reported them. The name cache lacks them so long, and the feed's
//! reports of them must not be mistaken for other clients' changes.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use kepler_protocol::api::ChangedName;
use kepler_protocol::name::Name;
use parking_lot::Mutex;

/// Reached only while the feed cannot be read. Forgetting an old change merely updates a folder's time once more.
const MAX_CHANGES: usize = 100_000;

/// Even then a change is kept for this long, which is longer than the feed's confirmation of the name cache lasts.
const KEPT_AT_LEAST: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChangeKind {
    Write,
    Delete,
    /// Any change of a name in this folder, which is being moved.
    Within,
}

#[derive(Clone, Copy, Default)]
struct Progress {
    /// When the last change of this name and kind has ended.
    ended: Option<Instant>,
    is_running: bool,
    has_succeeded: bool,
}

/// The changes that the feed may still report.
#[derive(Default)]
pub struct OwnChanges(Mutex<BTreeMap<(String, ChangeKind), Progress>>);

/// A change that is under way until this is dropped. The feed may report it before its own answer arrives.
///
/// Afterwards it counts as ours only if it has [succeeded](Self::succeed), because a refusal often means that another client
/// changed the name.
pub struct RunningChange<'a> {
    all: &'a OwnChanges,
    key: (String, ChangeKind),
    has_succeeded: bool,
}

impl OwnChanges {
    /// Notes a change before it is sent.
    pub fn begin(&self, kind: ChangeKind, name: &Name) -> RunningChange<'_> {
        if self.0.lock().len() >= MAX_CHANGES {
            self.forget_before(Instant::now() - KEPT_AT_LEAST);
        }
        let key = (name.to_string(), kind);
        self.0.lock().entry(key.clone()).or_default().is_running = true;
        RunningChange { all: self, key, has_succeeded: false }
    }

    /// Notes that a lookup has seen another client's change, which the name cache may lack too.
    pub fn note_seen(&self, name: &Name) {
        drop(self.begin(ChangeKind::Write, name));
    }

    /// Whether this mount has made a change that the feed reports.
    pub fn has(&self, change: &ChangedName) -> bool {
        let changes = self.0.lock();
        let has = |kind, name: &str| {
            changes
                .get(&(name.to_owned(), kind))
                .is_some_and(|change| change.is_running || change.has_succeeded)
        };
        let name = change.name.as_str();
        let kind = if change.file.is_some() { ChangeKind::Write } else { ChangeKind::Delete };
        has(kind, name) || folders_of(name).any(|folder| has(ChangeKind::Within, folder))
    }

    /// Whether the name cache may lack a change to the file or folder of this name.
    pub fn has_ended_at(&self, name: &str) -> bool {
        [ChangeKind::Write, ChangeKind::Delete].into_iter().any(|kind| self.has_ended(kind, name))
            || self.has_ended_within(&format!("{name}/"))
    }

    /// Whether the name cache may lack a change to a name with this prefix.
    pub fn has_ended_within(&self, prefix: &str) -> bool {
        let has_moved = folders_of(prefix).any(|folder| self.has_ended(ChangeKind::Within, folder));
        let changes = self.0.lock();
        let from_prefix = changes.range((prefix.to_owned(), ChangeKind::Write)..);
        has_moved
            || from_prefix
                .take_while(|((name, _), _)| name.starts_with(prefix))
                .any(|(_, it)| it.ended.is_some())
    }

    fn has_ended(&self, kind: ChangeKind, name: &str) -> bool {
        self.0.lock().get(&(name.to_owned(), kind)).is_some_and(|change| change.ended.is_some())
    }

    /// Forgets the changes that ended before `time`, all of which the feed has reported.
    pub fn forget_before(&self, time: Instant) {
        self.0.lock().retain(|_, change| change.is_running || change.ended >= Some(time));
    }
}

/// The prefixes of a name that end in a slash.
fn folders_of(name: &str) -> impl Iterator<Item = &str> {
    name.match_indices('/').map(|(slash, _)| &name[..=slash])
}

impl RunningChange<'_> {
    /// Ends a change that the store has applied.
    pub fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for RunningChange<'_> {
    fn drop(&mut self) {
        let ended =
            Progress { ended: Some(Instant::now()), is_running: false, has_succeeded: self.has_succeeded };
        self.all.0.lock().insert(self.key.clone(), ended);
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

    #[test]
    fn the_cache_lacks_a_change_and_a_moved_folders_names_until_the_feed_has_passed_them() {
        let own = OwnChanges::default();
        own.begin(ChangeKind::Write, &"a/b/file".parse().unwrap()).succeed();
        own.begin(ChangeKind::Within, &"moved/".parse().unwrap()).succeed();
        let lacking = |name| own.has_ended_at(name);
        assert!(["a", "a/b", "a/b/file", "moved", "moved/c/file"].into_iter().all(lacking));
        assert!(!["a/b/fil", "a/c", "moved2"].into_iter().any(lacking));
        own.forget_before(Instant::now() + KEPT_AT_LEAST);
        assert!(!own.has_ended_within(""));
    }
}
