//! The checks that a sync makes before it deletes or empties files.

use std::path::Path;
use std::rc::Rc;

use anyhow::{Result, anyhow, bail};
use indicatif::ProgressBar;
use kepler_requests::Failure;
use kepler_sync::is_mass_deletion;
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count};

use super::merge::{Action, Options};
use super::trees::{Survey, Trees};
use crate::flags::Sync;
use crate::refused_deletions::RefusedDeletions;

/// A script may delete fewer files than this without a flag, even if they are most of the target.
const MANY_FILES: u64 = 20;

/// The outcome of [`check_losses`].
#[derive(Default)]
pub struct Clearance {
    /// What the sync has to do, if the check has found that out and it still holds.
    pub plan: Option<Vec<Action>>,
    /// Why nothing is deleted or emptied. It is reported after the rest of the sync.
    pub refusal: Option<anyhow::Error>,
}

/// What allows deleting and emptying files.
#[derive(Clone, Copy, Default)]
struct Consent {
    force: bool,
    max_delete: Option<u64>,
    /// Whether a person can answer a question.
    is_attended: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Delete,
    Ask(String),
    Refuse(String),
}

/// Checks that the two folders belong together.
///
/// # Errors
/// The sync must not start.
pub fn check_folders(trees: &Trees<'_>, sync: &Sync) -> Result<()> {
    refuse_overlap(trees)?;
    if let Some(mismatch) = trees.pairing.mismatch()?.filter(|_| !sync.new_cluster && !sync.dry_run) {
        bail!(
            "{mismatch}, so nothing was changed. Check that the node has its data disk; if the change is intended, \
             run once with --new-cluster"
        );
    }
    Ok(())
}

/// Checks that deleting and emptying files is intended, and turns it off in `options` if it looks like an accident.
///
/// # Errors
/// A side cannot be read, or the user has cancelled the sync.
pub async fn check_losses(
    trees: &Trees<'_>,
    output: &Output,
    sync: &Sync,
    refused: &RefusedDeletions,
    options: &mut Options,
) -> Result<Clearance> {
    // With --at, the survey finds a gap in history before anything is changed.
    let needs_survey = sync.delete && (sync.max_delete.is_some() || sync.at.is_some());
    if sync.force && !needs_survey {
        return Ok(Clearance::default());
    }
    let bar = if sync.quiet { ProgressBar::hidden() } else { output.counter("files compared") };
    let survey = trees.survey(options.clone(), &bar).await;
    bar.finish_and_clear();
    let mut survey = survey?;
    if let Some(before) = refused.target_files() {
        survey.target_files =
            survey.target_files.min(before).max(survey.deleted_files + survey.emptied_files);
    }
    // If both sides are read again, the source's disk may have died in between.
    options.max_delete = Some(sync.max_delete.unwrap_or(survey.deletions + MANY_FILES));
    let consent = Consent {
        force: sync.force,
        max_delete: sync.max_delete,
        is_attended: is_interactive(output.is_json()),
    };
    let source = sync.source.as_deref().unwrap_or_default();
    let target = sync.target.as_deref().unwrap_or_default();
    match judge(&survey, consent, source, target) {
        Verdict::Refuse(why) => {
            if !sync.dry_run
                && let Err(error) = refused.note(survey.target_files)
            {
                output.note(&format!("warning: {error:#}"));
            }
            options.delete = false;
            options.skips_emptied = is_mass_emptying(&survey, consent);
            let skipped = match (sync.delete, options.skips_emptied) {
                (true, true) => "--delete and the emptied files were skipped",
                (true, false) => "--delete was skipped",
                (false, _) => "the emptied files were skipped",
            };
            Ok(Clearance { plan: None, refusal: Some(anyhow!("{skipped}: {why}")) })
        }
        Verdict::Ask(question) if !sync.dry_run => {
            require_yes(&question).await?;
            if sync.delete {
                options.confirmed = Some(Rc::new(survey.counted));
            }
            // The user may have mounted the disk before answering.
            Ok(Clearance::default())
        }
        Verdict::Ask(_) | Verdict::Delete => Ok(Clearance { plan: survey.plan, refusal: None }),
    }
}

/// Refuses a local folder that is a mounted view of a parent or child of the other side: the deletions would hit the source.
fn refuse_overlap(trees: &Trees<'_>) -> Result<(), Failure> {
    let Some(mounted) = trees.boundary.mounted_folder() else { return Ok(()) };
    let folder = Path::new(trees.prefix);
    if mounted.starts_with(folder) == folder.starts_with(&mounted) {
        return Ok(());
    }
    Err(Failure::Usage(format!(
        "{} is a mount of kepler:{}, which overlaps kepler:{}: --delete would delete from the source",
        trees.local.display(),
        mounted.display(),
        trees.prefix
    )))
}

fn judge(survey: &Survey, consent: Consent, source: &str, target: &str) -> Verdict {
    let is_source_empty = survey.source_files == 0 && survey.deletions > 0 && !consent.force;
    let hint = if source.starts_with("kepler:") { "" } else { " (is its disk mounted?)" };
    let no_files = format!("{source} has no files, or only excluded ones{hint}");
    let files = format!("{} of {} in {target}", survey.deleted_files, count(survey.target_files, "file"));
    if is_source_empty && !consent.is_attended {
        return Verdict::Refuse(format!("{no_files}; add --force to delete {files}"));
    }
    if let Some(most) = consent.max_delete.filter(|most| survey.deletions > *most) {
        return Verdict::Refuse(format!(
            "{} would exceed --max-delete {most}",
            count(survey.deletions, "deletion")
        ));
    }
    if is_source_empty {
        return Verdict::Ask(format!("{no_files}; delete {files}?"));
    }
    if is_mass_emptying(survey, consent) {
        let deleted = match survey.deleted_files {
            0 => String::new(),
            deleted => format!("delete {deleted} and "),
        };
        let all = count(survey.target_files, "file");
        let loss = format!("{deleted}empty {} of {all} in {target}", survey.emptied_files);
        return match consent.is_attended {
            true => Verdict::Ask(format!("{loss}?")),
            false => Verdict::Refuse(format!("it would {loss}; if that is intended, add --force")),
        };
    }
    if consent.force || 2 * survey.deleted_files <= survey.target_files {
        return Verdict::Delete;
    }
    if consent.is_attended {
        return Verdict::Ask(format!("delete {files}?"));
    }
    if consent.max_delete.is_some() || survey.deleted_files < MANY_FILES {
        return Verdict::Delete;
    }
    Verdict::Refuse(format!(
        "it would delete {files}; if that is intended, add --force or --max-delete {}",
        survey.deletions
    ))
}

/// Whether the emptied files look like an accident, by the rule of two-way sync or together with the deletions.
fn is_mass_emptying(survey: &Survey, consent: Consent) -> bool {
    if consent.force || survey.emptied_files == 0 {
        return false;
    }
    let lost_files = survey.emptied_files + survey.deleted_files;
    let is_most_lost = lost_files >= MANY_FILES && 2 * lost_files > survey.target_files;
    is_mass_deletion(survey.emptied_files, 0, survey.target_files)
        || is_most_lost && consent.max_delete.is_none()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The verdict on deleting some of the target's files, if the source has so many.
    fn verdict(consent: Consent, source_files: u64, deleted_files: u64, target_files: u64) -> String {
        let survey = Survey {
            source_files,
            target_files,
            deleted_files,
            deletions: deleted_files,
            ..Survey::default()
        };
        format!("{:?}", judge(&survey, consent, "here", "there"))
    }

    #[test]
    fn a_script_deletes_nothing_for_an_empty_source_unless_it_is_forced() {
        let script = Consent::default();
        for consent in [script, Consent { max_delete: Some(100), ..script }] {
            let refusal = verdict(consent, 0, 1, 1);
            assert!(refusal.starts_with("Refuse") && refusal.contains("--force"), "{refusal}");
            assert_eq!(verdict(Consent { force: true, ..consent }, 0, 1, 1), "Delete");
            assert_eq!(verdict(consent, 0, 0, 0), "Delete");
        }
    }

    #[test]
    fn a_script_needs_a_flag_to_delete_twenty_files_that_are_over_half() {
        let script = Consent::default();
        assert_eq!([verdict(script, 1, 19, 20), verdict(script, 20, 20, 40)], ["Delete"; 2]);
        assert!(verdict(script, 19, 20, 39).contains("add --force or --max-delete 20"));
        assert_eq!(verdict(Consent { force: true, ..script }, 19, 20, 39), "Delete");
        assert_eq!(verdict(Consent { max_delete: Some(20), ..script }, 19, 20, 39), "Delete");
        let limited = Consent { force: true, max_delete: Some(19), ..script };
        assert!(verdict(limited, 19, 20, 39).contains("exceed --max-delete 19"));
    }

    #[test]
    fn emptied_files_count_alone_and_with_the_deleted_ones() {
        let verdict = |consent, emptied_files, deleted_files, target_files| {
            let survey =
                Survey { source_files: 1, target_files, emptied_files, deleted_files, ..Survey::default() };
            format!("{:?}", judge(&survey, consent, "here", "there"))
        };
        let script = Consent::default();
        for (emptied, deleted, all) in [(19, 0, 19), (20, 0, 41), (1_000, 0, 9_000), (1, 2_000, 9_000)] {
            assert_eq!(verdict(script, emptied, deleted, all), "Delete");
        }
        for (emptied, deleted, all) in [(20, 0, 40), (1_001, 0, 9_000), (10, 11, 40)] {
            assert!(verdict(script, emptied, deleted, all).starts_with("Refuse"));
            assert!(
                verdict(Consent { is_attended: true, ..script }, emptied, deleted, all).starts_with("Ask")
            );
            assert_eq!(verdict(Consent { force: true, ..script }, emptied, deleted, all), "Delete");
        }
        let limited = Consent { max_delete: Some(100), ..script };
        assert_eq!(verdict(limited, 1, 30, 40), "Delete");
        assert!(verdict(limited, 20, 0, 40).starts_with("Refuse"));
    }

    #[test]
    fn a_person_is_asked_instead() {
        let person = Consent { is_attended: true, ..Consent::default() };
        assert!(verdict(person, 0, 1, 1).starts_with("Ask") && verdict(person, 1, 3, 4).starts_with("Ask"));
        assert_eq!(verdict(person, 2, 2, 4), "Delete");
    }
}
