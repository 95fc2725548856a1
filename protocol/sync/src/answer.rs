//! Applies the user's answer to a question.

use crate::entry::Answer;
use crate::planted::Bug;
use crate::task::Entries;

/// Answers for the `held` paths. `deleted` has the paths and versions that were deleted just before the question. Returns the
/// paths and versions whose deletion is approved.
///
/// # Errors
/// The storage fails.
pub fn apply_answer<E: Entries>(
    entries: &mut E,
    answer: Answer,
    held: &[String],
    deleted: Vec<(String, String)>,
) -> Result<Vec<(String, String)>, E::Error> {
    let mut approved = Vec::new();
    let mut is_deletion = false;
    for path in held {
        entries.update(path, |entry| {
            is_deletion |= entry.is_held();
            if answer == Answer::Apply && entry.is_held() && !entry.is_folder() {
                approved.extend(entry.base_version().map(|version| (path.clone(), version.to_owned())));
            }
            entry.answer(answer);
        })?;
    }
    if is_deletion && !Bug::KeepsOnlyHeldFiles.is_planted() {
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
