//! Applies the user's answer to a question.

use crate::entry::{Answer, Entry};
use crate::moves::Moves;
use crate::planted::Bug;
use crate::task::Entries;

/// Answers for the `held` paths. `deleted` has the paths and versions that were deleted just before the question. Returns the
/// paths and versions whose deletion is approved. The client stores `moves` together with the entries.
pub fn apply_answer<E: Entries>(
    entries: &mut E,
    answer: Answer,
    held: &[String],
    mut deleted: Vec<(String, String)>,
    moves: &mut Moves,
) -> Result<Vec<(String, String)>, E::Error> {
    let mut approved = Vec::new();
    let mut is_deletion = false;
    for path in held {
        entries.update(path, |entry| {
            if moves.shared.contains(path) {
                answer_for_replacement(entry, answer, moves);
            }
            is_deletion |= entry.is_held() && !entry.is_folder();
            if answer == Answer::Apply && entry.is_held() && !entry.is_folder() {
                approved.extend(entry.base_version().map(|version| (path.clone(), version.to_owned())));
            }
            entry.answer(answer);
        })?;
    }
    if !is_deletion {
        let shared: Vec<_> = held.iter().filter(|path| moves.shared.contains(*path)).collect();
        deleted.retain(|(path, _)| shared.iter().any(|folder| path.starts_with(*folder)));
    }
    if !Bug::KeepsOnlyHeldFiles.is_planted() {
        // The accident began before the question was asked.
        for (path, version) in deleted {
            match answer {
                Answer::Keep => entries.update(&path, |entry| entry.want_back(version))?,
                Answer::Apply => approved.push((path, version)),
            }
        }
    }
    Ok(approved)
}

/// Accepts the local folder that has replaced a shared one or is its namesake, or has it moved aside. An answer about the shared
/// folder's deletion does not cover a replacement that was made since.
fn answer_for_replacement(shared: &mut Entry, answer: Answer, moves: &mut Moves) {
    let was_judged_by_files = shared.local_folder_id().is_none() && !shared.is_held();
    let may_be_replaced = shared.is_replaced_folder() || was_judged_by_files;
    let is_replacement = may_be_replaced && shared.local.is_some() && shared.remote.is_some();
    let is_namesake = shared.is_new_on_disk();
    if !is_replacement && !is_namesake {
        return;
    }
    if answer == Answer::Keep {
        // An inner folder goes aside with the outer one.
        if !moves.in_the_way.iter().any(|outer| shared.path.starts_with(outer)) {
            moves.in_the_way.insert(shared.path.clone());
        }
    } else if is_namesake {
        shared.accept_namesake();
    } else if !shared.is_held() {
        shared.adopt_local_folder();
    }
}
