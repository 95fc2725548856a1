//! The local paths that a scan has put off: files that are still being written or hashed, and paths that a task is changing.
//!
//! Their local state is unknown until a later scan has read them.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::fs::Metadata;
use std::path::{Path, PathBuf};

use kepler_local::platform::open_files;
use kepler_sync::{Busy, Pace};
use tokio::time::Instant;

use super::hashing::HashJobs;
use crate::focus::Focus;

pub struct DeferredPaths {
    /// `None` for a single run, which cannot wait.
    pace: Option<Pace>,
    began: Instant,
    pub hashing: HashJobs,
    /// The files that are being written, and when to look at them again.
    written: BTreeMap<String, Instant>,
    /// The paths that were busy when a scan came to them.
    passed_over: BTreeSet<String>,
    /// The files that are open for writing, listed at most once in a scan.
    open: Option<HashSet<PathBuf>>,
}

impl DeferredPaths {
    pub fn new(may_wait: bool) -> Self {
        Self {
            pace: may_wait.then(Pace::default),
            began: Instant::now(),
            hashing: HashJobs::new(may_wait),
            written: BTreeMap::new(),
            passed_over: BTreeSet::new(),
            open: None,
        }
    }

    /// A scan of `focus` begins, which decides anew on the paths in it.
    pub fn begin_scan(&mut self, focus: &Focus) {
        self.written.retain(|path, _| !focus.visits(path));
        self.passed_over.retain(|path| !focus.visits(path));
        self.open = None;
        self.hashing.begin_scan(focus);
    }

    /// Decides on a file that has changed. Returns whether it is put off.
    pub fn puts_off(&mut self, root: &Path, path: &str, place: &Path, found: &Metadata) -> bool {
        let Some(pace) = &mut self.pace else { return false };
        let age = found.modified().ok().and_then(|time| time.elapsed().ok()).unwrap_or_default();
        let is_open = || self.open.get_or_insert_with(|| open_files::written_below(root)).contains(place);
        let Some(delay) = pace.delay(path, self.began.elapsed(), age, is_open) else { return false };
        self.written.insert(path.to_owned(), Instant::now() + delay);
        true
    }

    pub fn pass_over(&mut self, path: &str) {
        self.passed_over.insert(path.to_owned());
    }

    pub fn covers(&self, path: &str) -> bool {
        self.written.contains_key(path)
            || self.passed_over.contains(path)
            || self.hashing.stamp(path).is_some()
    }

    /// The paths to scan again now.
    pub fn due(&self, busy: &Busy) -> Vec<String> {
        let now = Instant::now();
        let quiet = self.written.iter().filter(|(_, at)| **at <= now).map(|(path, _)| path);
        quiet.chain(self.passed_over.iter().filter(|path| !busy.covers(path))).cloned().collect()
    }

    /// When the next file is to be looked at.
    pub fn next_look(&self) -> Option<Instant> {
        self.written.values().min().copied()
    }

    /// The files that are being written or hashed.
    pub fn files(&self) -> impl Iterator<Item = &String> {
        self.written.keys().chain(self.hashing.files().map(|(path, _)| path))
    }
}
