//! Are my files safe?
//!
//! Each member counts only the chunks that it holds. A chunk whose holders are all away is therefore in no count, and the
//! margin proves nothing once as many machines are away as a write waits for. For machines that are still being filled,
//! see [`crate::judge::filling`].

use std::collections::BTreeSet;

use kepler_api::FilesState::{OneCopy, Safe, Unavailable, Unknown};
use kepler_api::SummaryTone::{Bad, Good, Note, Warn};
use kepler_api::{FilesAnswer, Health, HealthStatus, ProblemKind};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

use super::SummaryFacts;
use super::machines::{Machines, named, they_are};
use crate::judge::margin::is_coded;
use crate::judge::work::OWED_FOR_LONG_SECS;
use crate::judge::{roughly, verb};
use crate::problem::Problem;

pub(super) fn answer(facts: &SummaryFacts<'_>, machines: &Machines, health: &Health) -> FilesAnswer {
    let mut answer = match facts.roster {
        Some(_) if machines.is_isolated => {
            FilesAnswer::new(Unknown, Warn, format!("{} cannot check the files.", facts.me))
        }
        Some(_) if machines.restored.contains(&facts.me) => {
            let text =
                format!("Until {} is readmitted, it may lack newer files and show deleted ones.", facts.me);
            FilesAnswer::new(Unknown, Warn, text)
        }
        Some(roster) => {
            out_of_reach(roster, machines, health).unwrap_or_else(|| by_margin(roster, machines, health))
        }
        None => FilesAnswer::new(Unknown, Warn, format!("{} is not part of a cluster yet.", facts.me)),
    };
    if let Some(text) = restore(health) {
        answer = match answer.tone {
            Bad => FilesAnswer::new(answer.state, Bad, format!("{} {text}", answer.text)),
            _ => FilesAnswer::new(Unknown, Warn, text),
        };
    }
    if let Some(text) = backlog(machines, health) {
        answer.text += &format!(" {text}");
    }
    match (health.backups, facts.last_backup) {
        (None, _) => {}
        (Some(0), _) => answer.text += " There is no backup.",
        (Some(_), None) => match facts.backups_on_data_disk.iter().flatten().max() {
            Some(time) => {
                let ago = facts.ago(*time);
                answer.text += &format!(
                    " Last backup: {ago}, but on the same disk as the files. It would be lost with that disk."
                );
            }
            None => answer.text += " No backup has finished yet.",
        },
        (Some(_), Some(time)) => answer.text += &format!(" Last backup: {}.", facts.ago(time)),
    }
    if let Some(name) = facts.failed_backups.first() {
        answer.text += &format!(" The last run of the backup {name} failed.");
        answer.tone = answer.tone.max(Warn);
    }
    answer
}

/// The sentence about machines that do not keep up with their copies.
fn backlog(machines: &Machines, health: &Health) -> Option<String> {
    let (behind, oldest_secs) = machines_behind(machines, health)?;
    let time = roughly(oldest_secs.saturating_mul(1_000));
    let up_to = if behind.len() > 1 { "up to " } else { "" };
    Some(format!("{} {up_to}{time} behind with new files.", they_are(&behind)))
}

/// Those machines, and the age of the oldest copy that is queued for them, in seconds.
pub(super) fn machines_behind(machines: &Machines, health: &Health) -> Option<(BTreeSet<NodeId>, u64)> {
    let mut behind = BTreeSet::new();
    let mut oldest_secs = None;
    for node in health.nodes.iter().filter(|node| node.queue_oldest_secs >= Some(OWED_FOR_LONG_SECS)) {
        let owed_to = BTreeSet::from_iter(node.margin.iter().flat_map(|margin| &margin.owed_to).copied());
        // The oldest copy may be for a machine that cannot take it, which the summary says elsewhere.
        let obstacles = [&machines.away, &machines.full, &machines.unwritable];
        if !owed_to.is_empty() && obstacles.iter().all(|machines| machines.is_disjoint(&owed_to)) {
            behind.extend(owed_to);
            oldest_secs = oldest_secs.max(node.queue_oldest_secs);
        }
    }
    Some((behind, oldest_secs?))
}

/// The sentences about machines that were restored, and whose later files no other machine has.
fn restore(health: &Health) -> Option<String> {
    let kinds = [ProblemKind::DATABASE_RESTORED, ProblemKind::NEWER_DATABASE_COPY];
    let problems = health.problems.iter().filter(|problem| kinds.contains(&problem.kind));
    let restored: BTreeSet<NodeId> = problems.filter_map(|problem| problem.node).collect();
    if restored.is_empty() {
        return None;
    }
    let was = verb(restored.len() as u64, "was", "were");
    Some(format!(
        "{} {was} restored to an earlier state. Files that were saved last may have lost their names, and are then not \
         listed.",
        named(&restored)
    ))
}

/// The answer if files are unreadable, or may be.
fn out_of_reach(roster: &Roster, machines: &Machines, health: &Health) -> Option<FilesAnswer> {
    let mut holders = machines.missing.clone();
    if let Some(holder) = roster.sole_holder() {
        holders.retain(|node| *node == holder);
    }
    let while_away = if holders.is_empty() {
        format!("while a disk of {} is missing", named(&machines.with_missing_disk))
    } else {
        format!("while {} away", they_are(&holders))
    };
    holders.extend(&machines.with_missing_disk);
    let is_unreadable = [ProblemKind::CHUNKS_MISSING, ProblemKind::MARGIN, ProblemKind::ONE_COPY]
        .iter()
        .any(|kind| severity_of(kind, health) == Some(HealthStatus::Unavailable));
    let (state, tone, text) = if is_unreadable && holders.is_empty() {
        (Unavailable, Bad, "Some files cannot be read, because no machine has an intact copy.".to_owned())
    } else if is_unreadable {
        (Unavailable, Bad, format!("Some files cannot be read {while_away}."))
    } else if holders.len() > roster.tolerates() {
        (Unknown, Bad, format!("Some files may be unreadable {while_away}."))
    } else if !holders.is_empty() && Problem::UnverifiedFilling.is_in(health) {
        let cause = "the running machines may not have received them yet";
        (Unknown, Warn, format!("Some files may be unreadable {while_away}: {cause}."))
    } else if holders.len() >= roster.copies_needed() {
        (Unknown, Warn, format!("Recently saved files may be unreadable {while_away}."))
    } else {
        return None;
    };
    Some(FilesAnswer::new(state, tone, text))
}

fn by_margin(roster: &Roster, machines: &Machines, health: &Health) -> FilesAnswer {
    let Some(margin) = proven_margin(roster, machines, health) else {
        return FilesAnswer::new(Unknown, Note, "The machines are checking their copies.".to_owned());
    };
    if margin == 0 {
        return without_spare(roster, machines, health);
    }
    let more = if machines.missing.is_empty() { "" } else { " more" };
    let failure = match margin {
        1 => format!("one{more} machine fails"),
        _ => format!("{margin}{more} machines fail"),
    };
    let text = format!("All files are available, and none is lost if {failure}.");
    if machines.missing.is_empty() && health.under_replicated > 0 {
        return FilesAnswer::new(Safe, Note, format!("{text} Some still lack a copy."));
    }
    FilesAnswer::new(Safe, Good, text)
}

/// The further machines that may fail; `None` until the members have counted for the machines that run now.
fn proven_margin(roster: &Roster, machines: &Machines, health: &Health) -> Option<usize> {
    let is_present = |id: &NodeId| roster.members.contains_key(id) && !machines.missing.contains(id);
    let mut reports = health.nodes.iter().filter(|node| is_present(&node.node));
    if roster.tolerates() == 0 {
        return reports.all(|node| !node.comparing).then_some(0);
    }
    let margin = usize::try_from(health.margin?).ok()?;
    if severity_of(&ProblemKind::SHARED_MACHINE, health).is_some() {
        return Some(0);
    }
    Some(margin)
}

fn without_spare(roster: &Roster, machines: &Machines, health: &Health) -> FilesAnswer {
    let no_spare = if is_coded(health) { "would not survive another failure" } else { "have only one copy" };
    let (tone, detail) = if roster.members.len() == 1 {
        (Note, "They have one copy, on one machine.".to_owned())
    } else if roster.tolerates() == 0 {
        (Warn, "They have one copy, although there are several machines.".to_owned())
    } else if health.single_copy == 0 {
        let tone = if machines.missing.is_empty() { Note } else { Warn };
        (tone, "Some may not survive the failure of another machine.".to_owned())
    } else if machines.missing.is_empty() {
        (Warn, format!("Some {no_spare}."))
    } else {
        let which = if roster.members.len() - machines.missing.len() == 1 { "they" } else { "some" };
        (Warn, format!("While {} away, {which} {no_spare}.", they_are(&machines.missing)))
    };
    FilesAnswer::new(OneCopy, tone, format!("All files are available. {detail}"))
}

fn severity_of(kind: &ProblemKind, health: &Health) -> Option<HealthStatus> {
    health.problems.iter().filter(|problem| problem.kind == *kind).map(|problem| problem.severity).max()
}
