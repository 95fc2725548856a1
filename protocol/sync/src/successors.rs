//! Keeps a file in the store while its successor cannot be sent.
//!
//! A user may move a file to a place that they cannot write, or rename and edit it while the quota is full. The sync sees a
//! delete and a new file. So a delete waits for each unsent file that has its content, and for each new file that first failed
//! while the delete was pending. An earlier failure, or that of an edit, holds up no other delete. So the user can make room.
//! At a full quota, [`room`](crate::room) releases some of the waiting deletes too.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::context::Folder;
use crate::entry::Entry;
use crate::folders::lineage;
use crate::moves::Moves;
use crate::planted::Bug;
use crate::room::deletes_to_release;
use crate::trees::Content;

/// The files that cannot be sent, and the deletes that wait for them. A client stores this after each plan.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Successors {
    /// Counts the plans in which a file first failed.
    generation: u64,
    /// The generation in which each unsent file first failed.
    unsent: BTreeMap<String, u64>,
    /// The last generation before each waiting delete appeared.
    deletes: BTreeMap<String, u64>,
}

impl Successors {
    /// The files that were unsent at the last plan. They still count after a restart, before they have failed again.
    pub fn unsent(&self) -> impl Iterator<Item = &String> {
        self.unsent.keys()
    }

    /// Whether this is one of [those files](Successors::unsent).
    pub fn is_unsent(&self, path: &str) -> bool {
        self.unsent.contains_key(path)
    }

    /// The paths whose deletion waits.
    pub fn waiting_deletes(&self) -> impl Iterator<Item = &String> {
        self.deletes.keys()
    }

    /// Those that were pending when this new file first failed.
    pub fn deletes_waiting_for(&self, file: &str) -> Vec<&String> {
        let failed_in = self.unsent.get(file).copied().unwrap_or_default();
        self.deletes.iter().filter(|(_, since)| **since < failed_in).map(|(path, _)| path).collect()
    }

    /// Returns the paths that may not be deleted yet, with the folders above them.
    pub(crate) fn hold(&mut self, entries: &[Entry], folder: &Folder<'_>, moves: &Moves) -> BTreeSet<&str> {
        if Bug::DeletesBeforeSuccessor.is_planted() {
            return BTreeSet::new();
        }
        let before = self.generation;
        self.note_unsent(folder.unsent);
        let new_files = folder.unsent.iter().filter(|entry| entry.base_version().is_none());
        let newest = new_files.map(|entry| self.unsent[&entry.path]).max().unwrap_or_default();
        let unsent = folder.unsent.iter().chain(folder.running).filter(|entry| entry.is_unsent());
        let mut contents: BTreeSet<&Content> = unsent.filter_map(Entry::local_content).collect();
        contents.retain(|content| !content.is_empty_file());
        let mut earlier = std::mem::take(&mut self.deletes);
        // The plan lacks the entries of these.
        self.deletes.extend(earlier.extract_if(.., |path, _| moves.holds(path)));
        for entry in entries.iter().filter(|entry| is_pending_delete(entry)) {
            let since = earlier.get(&entry.path).copied().unwrap_or(before);
            if newest > since || entry.remote_content().is_some_and(|content| contents.contains(content)) {
                self.deletes.insert(entry.path.clone(), since);
            }
        }
        let released = self.released(entries, folder);
        self.deletes.keys().filter(|path| !released.contains(path)).flat_map(|path| lineage(path)).collect()
    }

    /// The deletes that go ahead at a full quota.
    fn released<'a>(&self, entries: &'a [Entry], folder: &Folder<'a>) -> BTreeSet<&'a String> {
        if self.deletes.is_empty() || Bug::DeletesMakeNoRoom.is_planted() {
            return BTreeSet::new();
        }
        let pending = entries.iter().chain(folder.running).filter(|entry| is_pending_delete(entry));
        let (mut held, going): (Vec<_>, Vec<_>) =
            pending.partition(|entry| self.deletes.contains_key(&entry.path));
        // A file that could not be read may be the successor of any delete that waits for it.
        let unread = folder.unsent.iter().filter(|entry| entry.local.is_none());
        let newest_unread = unread.map(|entry| self.unsent[&entry.path]).max().unwrap_or_default();
        held.retain(|entry| self.deletes[&entry.path] >= newest_unread);
        deletes_to_release(held, going, entries, folder).into_iter().map(|entry| &entry.path).collect()
    }

    fn note_unsent(&mut self, unsent: &[Entry]) {
        let known = std::mem::take(&mut self.unsent);
        if unsent.iter().any(|entry| !known.contains_key(&entry.path)) {
            self.generation += 1;
        }
        for Entry { path, .. } in unsent {
            self.unsent.insert(path.clone(), known.get(path).copied().unwrap_or(self.generation));
        }
    }
}

fn is_pending_delete(entry: &Entry) -> bool {
    !entry.is_folder() && entry.local.is_none() && entry.has_stayed()
}
