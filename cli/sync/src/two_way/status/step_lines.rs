//! The line that a sync prints for a step that it has taken.

use anyhow::{Result, anyhow};
use kepler_sync::{Outcome, Step, Task, transfer_size};
use kepler_terminal::output::literal;
use kepler_terminal::report::Report;
use serde_json::json;

use crate::exclude::RuleCopy;
use crate::ignore_files::FormerName;

pub fn print(task: &Task, outcome: &Outcome, report: &mut Report<'_>) -> Result<()> {
    let name = &task.entry.path;
    let (side, verb, place) = match task.step {
        Step::Upload | Step::DeleteRemote => ("remote", "sent", "in the store"),
        Step::Revive => ("remote", "brought back", "in the store"),
        _ => ("local", "fetched", "here"),
    };
    if let (Outcome::Renamed(_), Some(old)) = (outcome, &task.from) {
        deleted(&old.path, side, place, report)?;
    }
    match task.step {
        Step::Revive if matches!(outcome, Outcome::Lost) => {
            report.failed(&anyhow!(
                "{name}: the store no longer has it: look in .kepler/trash on each machine"
            ));
            Ok(())
        }
        Step::Download if matches!(outcome, Outcome::Changed) => {
            let line = json!({ "type": "deleted", "side": "remote", "name": name });
            report.deleted(&line, |_| {
                format!("deleted {} in the store again: a late write had brought it back", literal(name))
            })
        }
        Step::Upload | Step::Download | Step::SetMode | Step::Revive => {
            let size = transfer_size(&task.entry, task.step);
            let line = json!({ "type": "written", "side": side, "name": name, "size": size });
            report.done(size, &line, |_| format!("{verb} {}", literal(name)))
        }
        Step::DeleteRemote | Step::DeleteLocal => deleted(name, side, place, report),
        Step::Move { .. } | Step::MoveFolder { .. } | Step::RenameFolder { .. } => {
            let from = task.from.as_ref().map_or("", |from| &from.path);
            let line = json!({ "type": "moved", "from": from, "name": name });
            report.done(0, &line, |_| format!("moved {} to {}", literal(from), literal(name)))
        }
        Step::ClearName => {
            let line = json!({ "type": "deleted", "side": "remote", "name": format!("{name}/") });
            report.deleted(&line, |_| {
                format!("deleted the empty folder {}/ in the store: a file has its name", literal(name))
            })
        }
        _ if is_conflict(task, outcome) => conflict(name, report),
        Step::KeepBoth | Step::SplitConflicts | Step::MoveAside | Step::CheckHistory => Ok(()),
    }
}

fn deleted(name: &str, side: &str, place: &str, report: &mut Report<'_>) -> Result<()> {
    let line = json!({ "type": "deleted", "side": side, "name": name });
    report.deleted(&line, |_| format!("deleted {} {place}", literal(name)))
}

pub fn conflict(name: &str, report: &mut Report<'_>) -> Result<()> {
    let line = json!({ "type": "conflict", "name": name });
    report.line(&line, |_| format!("conflict in {}: both versions are kept", literal(name)))
}

pub fn kept_folder(name: &str, report: &Report<'_>) {
    let text = format!(
        "{name} is fetched again, since you may not move or delete this home or shared folder: \
         to keep it off this machine, --exclude it"
    );
    report.warn(&json!({ "type": "problem", "message": text }), &text);
}

pub fn copied_rule(RuleCopy { original, pattern }: &RuleCopy, report: &Report<'_>) {
    let text = format!(
        "a folder was renamed, so the rule for {:?} now also applies to {pattern:?}",
        original.pattern
    );
    report.warn(&json!({ "type": "problem", "message": text }), &text);
}

pub fn former_name(FormerName { from, to, .. }: &FormerName, report: &Report<'_>) {
    let text =
        format!("a folder was renamed, so what a .keplerignore hides in {from} is also hidden in {to}");
    report.warn(&json!({ "type": "problem", "message": text }), &text);
}

pub fn made_way(folder: &str, aside: &str, report: &Report<'_>) {
    let text = format!("a shared folder has the name {folder}, so your folder of that name is now {aside}");
    report.warn(&json!({ "type": "problem", "message": text }), &text);
}

/// Whether the step has made a conflict copy.
pub fn is_conflict(task: &Task, outcome: &Outcome) -> bool {
    matches!(task.step, Step::KeepBoth | Step::SplitConflicts | Step::MoveAside)
        && !matches!(outcome, Outcome::SameBytes | Outcome::Split { has_copies: false })
}
