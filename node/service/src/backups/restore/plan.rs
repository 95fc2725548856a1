//! What a restore is about to do: its files, the space that they need, and the redundancy that they get.

use kepler_api::{BackupRestorePlan, BackupSnapshotRestore};
use kepler_backup::io::{Error, Result};
use kepler_backup::restore::{Selection, SnapshotReader};
use kepler_catalog::roster::Roster;
use kepler_chunks::space;
use kepler_types::name::Name;
use kepler_types::shard::Redundancy;

use super::report::Report;
use crate::backups::repair::has_same_root;
use crate::backups::settings::Settings;
use crate::backups::{Backups, failed};

/// A cluster that stores less than this beside the snapshot's files counts as new.
const NEW_CLUSTER_BYTES: u64 = 1 << 30;

const INCOMPLETE: &str =
    "it lacks files that were unreadable when it was taken: add them from an older one with --snapshot";

const TOO_LARGE: &str = "the files may not fit. If the restore stops, add space and repeat it";

const UNKNOWN_REDUNDANCY: &str = "the snapshot does not say whether its cluster used erasure coding, such as 2+1. If it \
    did, run `kepler cluster redundancy` now";

/// The selected part of a snapshot.
#[derive(Default)]
struct Survey {
    /// Files, links, markers and unreadable parts.
    entries: u64,
    files: u64,
    bytes: u64,
    /// Of the files whose names are free.
    new_bytes: u64,
    /// Of the files whose names may have other content.
    other_bytes: u64,
    /// The name that the last file gets.
    last: Option<Name>,
}

/// Makes the plan, and sends it with its warnings. It changes nothing.
pub async fn announce(
    backups: &Backups,
    reading: &mut SnapshotReader<'_>,
    request: &BackupSnapshotRestore,
    selection: &Selection,
    settings: &Settings,
    report: &mut Report,
) -> Result<BackupRestorePlan> {
    reading.select(selection.clone());
    let survey = Survey::take(backups, reading).await?;
    let snapshot = reading.snapshot.clone();
    if !snapshot.complete {
        report.fail(format!("snapshot {}", snapshot.id), INCOMPLETE).await;
    }
    if let Some(path) = &request.path
        && survey.entries == 0
    {
        let id = snapshot.id;
        let advice = match Box::pin(reading.similar_path(path)).await? {
            Some(similar) => format!("did you mean {similar}?"),
            None => "check the spelling.".to_owned(),
        };
        return Err(Error::Refused(format!(
            "the snapshot {id} has no {path}: {advice} If it did not exist at that time, choose another --snapshot"
        )));
    }
    if let Some(to) = &request.to
        && let Ok(to) = to.trim_matches('/').parse::<Name>()
        && survey.last.as_ref().is_some_and(|last| *last != to)
        && backups.names.local_head(&to).await.map_err(failed)?.is_some()
    {
        return Err(Error::Refused(format!("{to} is a file, so no folder can be restored to it")));
    }
    let roster = backups.recoder.roster().map_err(failed)?;
    let loads: Vec<_> = backups.recoder.stored(&roster).await.into_values().map(|forms| forms.load).collect();
    let space_with = |roster: &Roster| space::of(&loads, roster.copies(), roster.redundancy().scheme());
    let mut next = Roster::clone(&roster);
    let mut warnings = Vec::new();
    match settings.redundancy {
        Some(wanted) if wanted != roster.redundancy() => {
            let used = space_with(&roster).map_or(0, |space| space.used);
            match obstacle(backups, &roster, wanted, used.saturating_sub(survey.bytes - survey.new_bytes)) {
                None => next.redundancy = Some(wanted),
                Some(why) => {
                    warnings.push(format!("the old cluster used {wanted}, but {why}"));
                    report
                        .total
                        .to_do
                        .push(format!("to use {wanted} again, run `kepler cluster redundancy {wanted}`"));
                }
            }
        }
        None if selection.is_whole()
            && !snapshot.own
            && roster.redundancy.is_none()
            && roster.members.len() > 2 =>
        {
            warnings.push(UNKNOWN_REDUNDANCY.to_owned());
        }
        _ => {}
    }
    // The right number depends on the machines, which may be others now.
    if let Some(copies) = settings.copies
        && copies != roster.wanted_copies()
        && settings.redundancy == Some(Redundancy::Copies)
    {
        let command = format!("kepler cluster redundancy {copies}");
        warnings
            .push(format!("the old cluster kept another number of copies: `{command}` chooses it here too"));
    }
    let plan = BackupRestorePlan {
        snapshot,
        files: survey.files,
        bytes: survey.bytes,
        needed_bytes: survey.new_bytes.saturating_add(if request.replace { survey.other_bytes } else { 0 }),
        free_bytes: space_with(&next).map(|space| space.free),
        redundancy: next.redundancy(),
        copies: next.copies(),
        sets_redundancy: next.redundancy() != roster.redundancy(),
        with_settings: selection.is_whole(),
        new_users: Box::pin(backups.count_missing_users(settings)).await.map_err(failed)?,
        has_new_settings: Box::pin(backups.lacks_settings(settings)).await.map_err(failed)?,
    };
    report.plan(plan.clone()).await;
    // Equal chunks are stored once, so this is no reason to refuse.
    if plan.free_bytes.is_some_and(|free| free < plan.needed_bytes) {
        report.warn(TOO_LARGE).await;
    }
    for warning in warnings {
        report.warn(warning).await;
    }
    Ok(plan)
}

/// Why a restore must not set this redundancy. `own_bytes` is what the cluster stores beside the snapshot's files.
fn obstacle(backups: &Backups, roster: &Roster, wanted: Redundancy, own_bytes: u64) -> Option<String> {
    if let Some(chosen) = roster.redundancy {
        return Some(format!("this one was set to {chosen}"));
    }
    if roster.arrangement.copies.is_some() {
        return Some("this one was set to copies".to_owned());
    }
    if own_bytes > NEW_CLUSTER_BYTES {
        return Some("this one has files of its own, which a restore does not convert".to_owned());
    }
    backups.recoder.change(roster, wanted.into()).err().map(|unfit| unfit.to_string())
}

impl Survey {
    async fn take(backups: &Backups, reading: &mut SnapshotReader<'_>) -> Result<Self> {
        let is_empty = backups.handles.store.space().usage().await.map_err(failed)?.files == 0;
        let mut survey = Self::default();
        while let Some(next) = reading.next().await? {
            survey.entries += 1;
            // The restore itself reports what it cannot read.
            let Ok(file) = next else { continue };
            survey.files += u64::from(!file.name.is_folder());
            survey.bytes = survey.bytes.saturating_add(file.size);
            let head =
                if is_empty { None } else { backups.names.local_head(&file.name).await.map_err(failed)? };
            match head {
                None => survey.new_bytes = survey.new_bytes.saturating_add(file.size),
                Some(head) if has_same_root(reading, &head, &file) => {}
                Some(_) => survey.other_bytes = survey.other_bytes.saturating_add(file.size),
            }
            survey.last = Some(file.name);
        }
        Ok(survey)
    }
}
