//! `kepler status` for a person: the summary, the machines, and what to do next.

use kepler_protocol::api::{
    Cluster, MachinePresence, MachineState, Quota, Remedy, SummaryReport, SummaryTone,
};
use kepler_terminal::output::{limit, literal, size, size_beside, table, word};

use super::compression_saving;

/// `quotas` are those of a caller that does not see the room of the cluster.
pub fn text(report: &SummaryReport, cluster: &Cluster, quotas: &[Quota]) -> String {
    let SummaryReport { summary, health, .. } = report;
    let mut lines = vec![format!("{}\n", summary.headline)];
    lines.push(format!("Files    {}", summary.files.text));
    lines.push(format!("Saving   {}", summary.saving.text));
    match summary.room.used_bytes {
        Some(used) => lines.push(format!("Room     {} {} used.", summary.room.text, size(used))),
        None if summary.room.free_bytes.is_some() || summary.room.tone >= SummaryTone::Warn => {
            lines.push(format!("Room     {}", summary.room.text))
        }
        None => {}
    }
    lines.extend(compression_saving(cluster).map(|saving| format!("         {saving}")));
    for quota in quotas {
        let used = size_beside(quota.used, quota.bytes);
        let folder = literal(&quota.folder);
        lines.push(format!("Quota    {used} of {} used in {folder}", limit(quota.bytes)));
    }
    let problems = summary.other_problems.iter().filter_map(|index| health.problems.get(*index));
    lines.extend(problems.map(|problem| format!("Problem  {}", problem.reason())));

    let rows = summary.machines.iter().map(|machine| row(machine, cluster));
    lines.push(format!("\n{}", table(["MACHINE", "STORES", "STATE"], rows)));

    lines.extend(remedy_lines(&summary.remedies));
    let is_unexplained = |machine: &MachinePresence| machine.state == MachineState::Unreachable;
    if !summary.other_problems.is_empty() || summary.machines.iter().any(is_unexplained) {
        lines.push("\n`kepler health` has the details, and `kepler doctor` looks for the cause.".to_owned());
    } else if summary.tone >= SummaryTone::Warn || health.problems.iter().any(|problem| !problem.is_fault()) {
        lines.push("\n`kepler health` has the details.".to_owned());
    }
    lines.join("\n")
}

/// A heading and a line for each remedy, or nothing.
pub fn remedy_lines(remedies: &[Remedy]) -> Vec<String> {
    let mut lines = Vec::new();
    if !remedies.is_empty() {
        lines.push("\nWhat to do:".to_owned());
    }
    for remedy in remedies {
        lines.push(match &remedy.command {
            Some(command) => format!("  {}: `{command}`", remedy.text.trim_end_matches('.')),
            None => format!("  {}", remedy.text),
        });
    }
    lines
}

fn row(machine: &MachinePresence, cluster: &Cluster) -> [String; 3] {
    let mut state = word(&machine.state).replace('-', " ");
    if let Some(since) = machine.since {
        state += &format!(" since {}", since.to_seconds_string());
    }
    if cluster.roster.as_ref().is_some_and(|roster| roster.witnesses.contains(&machine.id)) {
        state += " (witness)";
    }
    let used = cluster.members.iter().find(|member| member.id == machine.id).map_or(0, |member| member.used);
    // The API also says 0 if the usage is unknown or hidden.
    let stores = if used > 0 { size(used) } else { "-".to_owned() };
    [machine.id.to_string(), stores, state]
}
