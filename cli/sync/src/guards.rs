//! The checks that `sync --delete` makes before it changes anything.

use std::path::Path;

use anyhow::{Result, anyhow, bail};
use kepler_requests::Failure;
use kepler_terminal::confirm::{is_interactive, require_yes};
use kepler_terminal::output::{Output, count};

use super::merge::Options;
use super::trees::{Survey, Trees};
use crate::flags::Sync;

/// Checks that the deletions are intended. If they exceed `--max-delete`, turns them off in `options` and returns the error
/// to report after the rest of the sync.
///
/// # Errors
/// The sync must not start.
pub async fn check(
    trees: &Trees<'_>,
    output: &Output,
    sync: &Sync,
    options: &mut Options,
) -> Result<Option<anyhow::Error>> {
    refuse_overlap(trees)?;
    if let Some(mismatch) = trees.pairing.mismatch()?.filter(|_| !sync.new_cluster && !sync.dry_run) {
        bail!(
            "{mismatch}, so nothing was changed. Check that the node has its data disk; if the change is intended, \
             run once with --new-cluster"
        );
    }
    let asks = !sync.force && !sync.dry_run && is_interactive(output.is_json());
    if !asks && sync.max_delete.is_none() {
        return Ok(None);
    }
    let bar = output.counter("files compared");
    let survey = trees.survey(options.clone(), &bar).await;
    bar.finish_and_clear();
    let survey = survey?;
    if let Some(most) = sync.max_delete.filter(|most| survey.deletions > *most) {
        options.delete = false;
        let deletions = count(survey.deletions, "deletion");
        return Ok(Some(anyhow!("--delete was skipped: {deletions} would exceed --max-delete {most}")));
    }
    let source = sync.source.as_deref().unwrap_or_default();
    let target = sync.target.as_deref().unwrap_or_default();
    if asks && let Some(question) = question(&survey, source, target) {
        require_yes(&question).await?;
    }
    Ok(None)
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

fn question(survey: &Survey, source: &str, target: &str) -> Option<String> {
    let deleted = survey.deleted_files;
    let ask = format!("delete {deleted} of {} in {target}?", count(survey.target_files, "file"));
    if deleted > 0 && survey.source_files == 0 {
        return Some(format!("{source} has no files (is its disk mounted?); {ask}"));
    }
    (2 * deleted > survey.target_files).then_some(ask)
}
