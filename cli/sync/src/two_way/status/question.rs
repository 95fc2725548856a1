//! A question to the user about changes that look like an accident, and its answer. It holds only its own paths.

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;

use anyhow::{Context as _, Result};
use kepler_sync::{Answer, Entry, Moves, Pause, Question};
use kepler_terminal::output::{count, literal};

use crate::focus::lineage;
use crate::two_way::state::{ANSWER, Home, State};

/// The key of the paths that the open question is about.
pub const HELD: &str = "held";

/// The most shared folders that a question names for one kind of change.
const MAX_NAMED: usize = 5;

/// Records the open question, if there is one, and returns its text. `remedy` says how to follow or undo a rename of the folder.
pub fn ask(
    state: &State,
    home: &Home,
    entries: &[Entry],
    question: Option<&Question>,
    remedy: &str,
    shared: &BTreeSet<String>,
) -> Result<Option<String>> {
    let held = question.iter().flat_map(|question| &question.held);
    let held: Vec<&str> = held.map(|at| entries[*at].path.as_str()).collect();
    let transaction = state.begin()?;
    state.set(HELD, &held)?;
    match question.map(|question| question.pause) {
        Some(Pause::FolderGone) => {
            held.iter().try_for_each(|path| state.update(path, Entry::hold_as_departed))?
        }
        Some(Pause::MassDeletion { .. }) => {
            held.iter().try_for_each(|path| state.update(path, Entry::hold))?
        }
        Some(Pause::SharedFolder { local, remote }) => {
            let hold = |entry: &mut Entry| entry.hold_for_sharing(local + remote > 0);
            held.iter().try_for_each(|path| state.update(path, hold))?
        }
        Some(Pause::Unexplained | Pause::Torn) => {}
        // While a question is open, its answer may still want these back.
        None => state.forget_old_deletions()?,
    }
    transaction.commit()?;
    let Some(question) = question else { return Ok(None) };
    let held: Vec<&Entry> = question.held.iter().map(|at| &entries[*at]).collect();
    let mut text = describe(question.pause, &held, shared, state.deletions()?.len(), home, remedy);
    if matches!(question.pause, Pause::MassDeletion { .. }) && has_withdrawn_file(&held, entries, shared) {
        text.push_str(
            "; this counts files that you have moved out of a shared folder, which stay in their new place",
        );
    }
    Ok(Some(text))
}

/// Whether a held file has left a shared folder, and the disk has it under a new name.
fn has_withdrawn_file(held: &[&Entry], entries: &[Entry], shared: &BTreeSet<String>) -> bool {
    let unsent: BTreeSet<_> =
        entries.iter().filter(|entry| entry.is_unsent()).map(Entry::local_content).collect();
    let mut moved = held.iter().filter(|old| old.local.is_none() && unsent.contains(&old.remote_content()));
    moved.any(|old| lineage(&old.path).any(|folder| shared.contains(folder)))
}

/// Applies the answer that `--resume` has left, if there is one. Returns the paths and stored versions whose deletion it
/// approves. A transaction must be open.
pub fn apply_answer(state: &State, home: &Home, moves: &mut Moves) -> Result<Vec<(String, String)>> {
    let json = match fs::read(home.path(ANSWER)) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        json => json?,
    };
    // After a crash the user is asked again, which is safer than applying an answer twice.
    fs::remove_file(home.path(ANSWER))?;
    let (answer, held): (Answer, Vec<String>) =
        serde_json::from_slice(&json).context("read the answer to the question")?;
    let mut entries = state;
    let approved = kepler_sync::apply_answer(&mut entries, answer, &held, state.deletions()?, moves)?;
    state.forget_deletions()?;
    Ok(approved)
}

/// The paths and versions that a question would delete or empty on this disk, because another machine has done so in the store.
pub fn incoming_deletions(entries: &[Entry], question: &Question) -> Vec<(String, String)> {
    let held = question.held.iter().map(|at| &entries[*at]).filter(|entry| is_incoming(entry));
    held.filter_map(with_version).collect()
}

/// Answers for the paths whose deletion the user has approved on another machine.
pub fn accept(
    state: &State,
    entries: &[Entry],
    question: &Question,
    approved: &BTreeSet<String>,
) -> Result<()> {
    let transaction = state.begin()?;
    for entry in question.held.iter().map(|at| &entries[*at]) {
        if is_incoming(entry) && approved.contains(&entry.path) {
            state.update(&entry.path, |entry| entry.answer(Answer::Apply))?;
        }
    }
    Ok(transaction.commit()?)
}

fn with_version(entry: &Entry) -> Option<(String, String)> {
    Some((entry.path.clone(), entry.base_version()?.to_owned()))
}

fn is_incoming(entry: &Entry) -> bool {
    !entry.is_folder() && entry.remote_content().is_none_or(kepler_sync::Content::is_empty_file)
}

/// `done` is the number of deletions that were carried out before the question.
fn describe(
    pause: Pause,
    held: &[&Entry],
    shared: &BTreeSet<String>,
    done: usize,
    home: &Home,
    remedy: &str,
) -> String {
    let files = count(held.iter().filter(|entry| !entry.is_folder()).count() as u64, "file");
    let (what, keep, apply) = match pause {
        Pause::Unexplained => (
            format!(
                "the store no longer has the synchronized version of {files}, and its history does not say why: it may \
                 have been restored from a backup, or this machine was away for long",
            ),
            "upload them again",
            "accept the store's state",
        ),
        Pause::FolderGone => (
            format!("the folder seems to be renamed or moved in the store, with {files} ({remedy})"),
            "store the files under the old name again",
            "delete the unchanged ones here",
        ),
        Pause::Torn => (
            format!("a power cut or an unplugged disk may have damaged {files}"),
            "fetch the stored versions",
            "send the files as they are",
        ),
        Pause::MassDeletion { local, remote } => {
            (describe_deletions(local, remote, done), "bring them back", "delete them")
        }
        Pause::SharedFolder { local, remote } => {
            let folders = held.iter().copied().filter(|entry| shared.contains(&entry.path));
            let (removed, replaced): (Vec<_>, Vec<_>) = folders.partition(|entry| entry.local.is_none());
            let mut parts = describe_sharing(&removed, &replaced);
            if local + remote > 0 {
                parts.push(describe_deletions(local, remote, done));
            }
            let what = parts.join("; ");
            if replaced.is_empty() {
                (what, "bring the files back", "delete them and end the sharing")
            } else if local + remote > 0 || !removed.is_empty() {
                (
                    what,
                    "bring all files back and give your folder another name",
                    "carry out these deletions and share your files",
                )
            } else if replaced.iter().all(|folder| is_namesake(folder)) {
                (what, "give your folder another name", "share your files")
            } else {
                (
                    what,
                    "bring the shared files back and give your folder another name",
                    "share your files instead",
                )
            }
        }
    };
    let root = home.root.display();
    format!("{what}; run `kepler sync --resume keep \"{root}\"` to {keep}, or `--resume apply` to {apply}")
}

fn describe_deletions(local: u64, remote: u64, done: usize) -> String {
    let earlier = if done > 0 { format!(", after {done} just before") } else { String::new() };
    format!("{} would be deleted here and {remote} in the store{earlier}", count(local, "file"))
}

fn describe_sharing(removed: &[&Entry], replaced: &[&Entry]) -> Vec<String> {
    let mut parts = Vec::new();
    if !removed.is_empty() {
        parts.push(format!("{} would be deleted for all members", name_shared_folders(removed)));
    }
    let (namesakes, replaced): (Vec<&Entry>, Vec<&Entry>) =
        replaced.iter().partition(|folder| is_namesake(folder));
    if !namesakes.is_empty() {
        let folders = name_shared_folders(&namesakes);
        parts
            .push(format!("the members of {folders} would get the files that you have here under that name"));
    }
    if !replaced.is_empty() {
        let folders = name_shared_folders(&replaced);
        parts.push(format!(
            "you have replaced {folders}, whose members would get the files that are there now"
        ));
    }
    parts
}

fn is_namesake(folder: &Entry) -> bool {
    folder.base_version().is_none()
}

fn name_shared_folders(folders: &[&Entry]) -> String {
    let names: Vec<_> = folders.iter().take(MAX_NAMED).map(|folder| literal(&folder.path)).collect();
    let names = names.join(", ");
    match folders.len() {
        1 => format!("the shared folder {names}"),
        all if all > MAX_NAMED => format!("the shared folders {names} and {} more", all - MAX_NAMED),
        _ => format!("the shared folders {names}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_question_counts_the_shared_folders_that_it_does_not_name() {
        let folder = Entry::new("a/".to_owned());
        assert!(name_shared_folders(&[&folder; MAX_NAMED + 2]).ends_with("a/ and 2 more"));
    }
}
