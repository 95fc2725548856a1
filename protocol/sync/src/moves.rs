//! Follows the folders that the store moves, so that a local folder is renamed as a whole.
//!
//! The store moves a folder name by name. Its feed says which folders are affected meanwhile, and nothing in those is sent or
//! fetched. Once the move has ended, the local folder is renamed. A save that reached the store too late for the move then
//! looks like a renamed file, and follows as such.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::context::Folder;
use crate::entry::{Entry, Step};
use crate::folders::{Rename, Side, below, find, lineage, overlap, within};
use crate::planted::Bug;

/// What the feed has said of moves. A client stores this together with its cursor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Moves {
    /// The folders that names are leaving or entering. An empty path is the whole folder.
    pub running: BTreeSet<String>,
    /// The new paths of the folders that still have their old paths on the disk.
    renamed: BTreeMap<String, String>,
    /// The present paths of the folders that have members.
    pub shared: BTreeSet<String>,
    /// The local folders that have the name of a shared folder. The client renames them before it reconciles, since a merge
    /// would give their files to that folder's members.
    pub in_the_way: BTreeSet<String>,
}

impl Moves {
    /// Notes that the store has renamed the folder `old`, as this client has synchronized it, to `to`.
    ///
    /// A folder that stays inside a renamed one goes with that. The feed may show the two in any order.
    pub fn note_rename(&mut self, old: &Entry, to: &str) {
        let mut outer_targets =
            lineage(&old.path).filter(|outer| *outer != old.path).filter_map(|outer| self.renamed.get(outer));
        if !old.is_synchronized_folder() || outer_targets.any(|new| to.starts_with(new.as_str())) {
            return;
        }
        self.renamed.retain(|inner, new| !(inner.starts_with(&old.path) && new.starts_with(to)));
        self.renamed.insert(old.path.clone(), to.to_owned());
    }

    /// Notes what the disk has under the new name of the shared folder `from`, after all renames are noted.
    pub fn note_occupant(&mut self, from: &str, occupant: &Entry) {
        let is_other_folder = occupant.local.is_some() && !occupant.has_stayed();
        if is_other_folder && self.renamed.contains_key(from) && !self.is_about_to_be_freed(&occupant.path) {
            self.renamed.retain(|old, _| !old.starts_with(&occupant.path));
            self.in_the_way.insert(occupant.path.clone());
        }
    }

    /// Notes what the disk has under the name of a folder that was shared since the last read of the feed. Outer folders
    /// come first.
    pub fn note_new_share(&mut self, occupant: &Entry) {
        let goes_with_outer = lineage(&occupant.path).any(|outer| self.in_the_way.contains(outer));
        if occupant.is_new_on_disk() && !goes_with_outer && !self.awaits_rename(&occupant.path) {
            self.in_the_way.insert(occupant.path.clone());
        }
    }

    /// Notes the old and new paths of folders that have moved at once. They may take the targets of earlier moves along.
    pub fn redirect(&mut self, moved: &[(&str, &str)]) {
        for new in self.renamed.values_mut() {
            if let Some((from, to)) = moved.iter().filter(|(from, _)| new.starts_with(from)).max() {
                *new = format!("{to}{}", &new[from.len()..]);
            }
        }
    }

    /// Whether a folder is or contains a shared one.
    pub(crate) fn has_shared(&self, folder: &str) -> bool {
        self.shared.iter().any(|shared| shared.starts_with(folder))
    }

    /// Whether a local folder has yet to be renamed.
    pub fn has_renames(&self) -> bool {
        !self.renamed.is_empty()
    }

    /// Whether a running move may still change this path. The client leaves it out of its plans.
    pub fn holds(&self, path: &str) -> bool {
        !Bug::IgnoresMoves.is_planted() && self.running.iter().any(|folder| path.starts_with(folder))
    }

    /// Whether a path is in a local folder that is going to be renamed.
    pub fn awaits_rename(&self, path: &str) -> bool {
        lineage(path).any(|folder| self.renamed.contains_key(folder))
    }

    /// What a path will be once its local folder is renamed.
    pub fn destination(&self, path: &str) -> String {
        match lineage(path).filter_map(|folder| self.renamed.get_key_value(folder)).last() {
            Some((from, to)) => format!("{to}{}", &path[from.len()..]),
            None => path.to_owned(),
        }
    }

    /// Forgets the renames that the disk cannot follow, and returns whether there were any. The client then reconciles again,
    /// and their files are handled one by one.
    pub fn forget_impossible(&mut self, entries: &[Entry], folder: &Folder<'_>) -> bool {
        let is_impossible =
            |(from, to): &(&str, &str)| !(folder.may_move)(from) || rename(entries, from, to).is_none();
        let impossible: Vec<String> =
            self.due().filter(is_impossible).map(|(from, _)| from.to_owned()).collect();
        self.renamed.retain(|from, _| !impossible.contains(from));
        !impossible.is_empty()
    }

    /// The old and new paths of the renames that wait for no other move, inner folders before outer ones.
    pub(crate) fn due(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.renamed.iter().rev().map(|(from, to)| (from.as_str(), to.as_str()));
        all.filter(|(from, to)| !self.touches(from) && !self.touches(to) && !self.is_about_to_be_freed(to))
    }

    /// Whether another rename will take the local folder away from this path. Renames that form a circle cannot.
    fn is_about_to_be_freed(&self, path: &str) -> bool {
        let chain = std::iter::successors(self.renamed.get(path), |new| self.renamed.get(*new));
        (1..=self.renamed.len()).contains(&chain.take(self.renamed.len() + 1).count())
    }

    /// Whether a running move may change anything in this folder.
    pub(crate) fn touches(&self, folder: &str) -> bool {
        self.running.iter().any(|running| overlap(running, folder))
    }

    /// Replaces the steps in each renamed folder by the rename, or by nothing while that has to wait.
    pub(crate) fn plan(&self, entries: &[Entry], steps: &mut [Option<Step>]) {
        for path in self.renamed.iter().flat_map(|(from, to)| [from, to]) {
            steps[below(entries, path)].fill(None);
        }
        let mut taken: Vec<&str> = Vec::new();
        for (old, new) in self.due() {
            let is_free = taken.iter().all(|other| !overlap(other, old) && !overlap(other, new));
            if is_free && let Some(Rename { from, to }) = rename(entries, old, new) {
                steps[to] = Some(Step::RenameFolder { from });
                taken.extend([old, new]);
            }
        }
    }
}

/// The entries of a rename that the disk can follow. It cannot if the move has left names behind, other than late saves.
fn rename(entries: &[Entry], old: &str, new: &str) -> Option<Rename> {
    let from = find(entries, old)?;
    let to = find(entries, new)?;
    let id = entries[from].synchronized_folder_id();
    let was_renamed_here =
        entries[from].is_replaced_folder() && entries.iter().any(|entry| entry.local_folder_id() == id);
    let is_possible = entries[from].is_synchronized_folder()
        && !was_renamed_here
        && Side::Remote.has_created(&entries[to])
        && !overlap(old, new)
        && entries[within(entries, from)].iter().all(|entry| !entry.has_stayed() || entry.is_late_save());
    is_possible.then_some(Rename { from, to })
}
