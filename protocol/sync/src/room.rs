//! Chooses the waiting deletes that make room in a full quota.
//!
//! A delete goes ahead of the new files only if that lets one of them fit, and if no unsent file has the deleted file's
//! content, inode or file name.

use std::collections::BTreeSet;

use crate::context::Folder;
use crate::entry::{Entry, Step};
use crate::folders::within;
use crate::moves::Moves;
use crate::planted::Bug;
use crate::quotas::{FullQuotas, QuotaRoom, growth};

/// The deletes that go ahead: those that are `going` anyway, and as few of the `held` ones as make room.
pub(crate) fn deletes_to_release<'a>(
    mut held: Vec<&'a Entry>,
    mut going: Vec<&'a Entry>,
    entries: &[Entry],
    folder: &Folder<'_>,
) -> Vec<&'a Entry> {
    let Some(full) = folder.full_quotas else { return going };
    if !Bug::ReleasesPredecessor.is_planted() {
        remove_predecessors(&mut held, entries, folder, full);
    }
    // The largest files go first.
    held.sort_by_key(|entry| growth(entry));
    let at_best: Vec<_> = full.quotas.iter().map(|quota| quota.after(&going).after(&held)).collect();
    let waiting = folder.unsent.iter().filter(|file| full.refused.contains(&file.path));
    let fitting = files_that_fit(waiting.collect(), at_best);
    // A delete for an inner quota also counts for those around it.
    for quota in full.quotas.iter().rev() {
        let needed: i128 = fitting.iter().filter(|file| quota.covers(file)).map(|file| growth(file)).sum();
        let mut free = quota.after(&going).free;
        held.retain(|entry| {
            let is_released = needed > 0 && needed > free && quota.covers(entry);
            if is_released {
                free -= growth(entry);
                going.push(*entry);
            }
            !is_released
        });
    }
    going
}

/// The files that the user has deleted from folders whose move a quota refuses. The move may fit without them.
pub(crate) fn deletes_before_moves<'a>(
    entries: &'a [Entry],
    steps: &[Option<Step>],
    folder: &Folder<'_>,
    moves: &Moves,
) -> BTreeSet<&'a str> {
    let Some(full) = folder.full_quotas else { return BTreeSet::new() };
    // A file that could not be read may be the successor of any of them.
    if folder.unsent.iter().any(|file| file.local.is_none()) {
        return BTreeSet::new();
    }
    let mut deletes: Vec<&Entry> = Vec::new();
    for (new, step) in entries.iter().zip(steps) {
        if let Some(Step::MoveFolder { from }) = *step
            && full.refused.contains(&new.path)
            && !moves.has_shared(&entries[from].path)
        {
            deletes.extend(&entries[within(entries, from)]);
        }
    }
    deletes.retain(|entry| growth(entry) < 0 && entry.step() == Some(Step::DeleteRemote));
    remove_predecessors(&mut deletes, entries, folder, full);
    deletes.into_iter().map(|entry| entry.path.as_str()).collect()
}

fn remove_predecessors(deletes: &mut Vec<&Entry>, entries: &[Entry], folder: &Folder<'_>, full: &FullQuotas) {
    let unsent =
        || entries.iter().chain(folder.unsent).chain(folder.running).filter(|entry| entry.is_unsent());
    let contents: BTreeSet<_> = unsent().map(Entry::local_content).collect();
    let names: BTreeSet<_> = unsent().map(file_name).collect();
    deletes.retain(|entry| {
        !contents.contains(&entry.remote_content())
            && !names.contains(file_name(entry))
            && !full.renamed.contains(&entry.path)
    });
}

/// As many files as the quotas have room for, the smallest first.
fn files_that_fit(mut files: Vec<&Entry>, mut quotas: Vec<QuotaRoom>) -> Vec<&Entry> {
    files.sort_by_key(|file| growth(file));
    files.retain(|file| {
        if quotas.iter().any(|quota| quota.refuses(file)) {
            return false;
        }
        for quota in quotas.iter_mut().filter(|quota| quota.covers(file)) {
            quota.free -= growth(file);
        }
        true
    });
    files
}

fn file_name(entry: &Entry) -> &str {
    entry.path.rsplit('/').next().unwrap_or_default()
}
