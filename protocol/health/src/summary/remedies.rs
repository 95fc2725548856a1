//! What the owner should do: first about what is broken, and then about what is not set up.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use kepler_api::{Advice, Health, HealthProblem, MachinePresence, MachineState, ProblemKind, Remedy};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

use super::machines::{Machines, named};
use super::{SummaryFacts, ailments, files, room};
use crate::judge::lost_majority::LostMajority;

pub(super) fn list(facts: &SummaryFacts<'_>, machines: &Machines, health: &Health) -> Vec<Remedy> {
    let mut remedies = ailments::remedies(facts, machines);
    remedies.extend(machines.all.iter().filter_map(for_machine));
    remedies.extend(machines.lost_majority.as_ref().and_then(|lost| readmit(lost, machines)));
    if machines.away.is_empty() {
        remedies.extend(facts.room_advice.map(regain_room));
    }
    remedies.extend(for_room(facts, machines, health));
    remedies.extend(facts.failed_backups.iter().map(|name| check_backup(name)));
    remedies
        .extend(health.problems.iter().filter(|problem| problem.needs_attention()).filter_map(for_problem));
    if let Some((behind, _)) = files::machines_behind(machines, health) {
        remedies.extend(behind.into_iter().map(for_backlog));
    }
    if let Some(leftovers) = facts.after_reset {
        // A paused backup counts as late, but a thief knows its password.
        for name in &leftovers.paused_backups {
            remedies.retain(|remedy| remedy.action != "run-backup" || remedy.subject.as_ref() != Some(name));
        }
        remedies.extend(leftovers.remedies());
    }
    if machines.away.is_empty() {
        remedies.extend(facts.roster.and_then(for_shape));
    }
    if health.backups == Some(0) {
        remedies.push(Remedy::new("add-backup", "Add a backup.").command("kepler backup add --help"));
    }
    if health.alerts == Some(0) {
        let text = "Add an alert, to hear of problems by e-mail or on your phone.";
        remedies.push(Remedy::new("add-alert", text).command("kepler alert add --help"));
    }
    let mut listed = BTreeSet::new();
    remedies.retain(|remedy| listed.insert((remedy.action.clone(), remedy.subject.clone())));
    remedies
}

fn for_machine(machine: &MachinePresence) -> Option<Remedy> {
    let id = machine.id;
    let text = match machine.state {
        MachineState::SwitchedOff => format!("Switch {id} on, or start KeplerFS on it."),
        MachineState::Unreachable => format!("Check the power and the network of {id}."),
        _ => return None,
    };
    Some(Remedy::new("start-machine", text).about(id.as_str()))
}

fn for_backlog(id: NodeId) -> Remedy {
    let text =
        format!("Leave {id} on until it has caught up. If it stays behind, check its network and disks.");
    Remedy::new("check-network", text).about(id.as_str())
}

/// A machine that is away may restore the majority, or have the latest files. So it is to be started first.
fn readmit(lost: &LostMajority, machines: &Machines) -> Option<Remedy> {
    if !lost.silent.is_empty() {
        return None;
    }
    let survivor = lost.survivor;
    let mut text = format!("Run this command on {survivor}, to readmit {}.", named(&lost.replaced));
    // A restored machine keeps its identity. One with an empty data directory has another.
    let blank = &lost.replaced & &machines.missing;
    if !blank.is_empty() {
        text += &format!(" If a disk of {} is only unmounted, mount it and restart instead.", named(&blank));
    }
    Some(Remedy::new("readmit-machines", text).about(survivor.as_str()).command(lost.command()))
}

fn regain_room(advice: &Advice) -> Remedy {
    let room = ByteSize(advice.outlook.usable_bytes);
    let text = format!(
        "Keep two copies of every file, for {room} of room in all. Files then survive the loss of one machine."
    );
    Remedy::new("choose-redundancy", text).command(&advice.command)
}

fn for_room(facts: &SummaryFacts<'_>, machines: &Machines, health: &Health) -> Option<Remedy> {
    if let Some(node) = machines.with_full_database.first() {
        return Some(check_disks(*node, format!("Free some space on the system disk of {node}.")));
    }
    let roster = facts.roster?;
    let is_short =
        facts.space.is_some_and(room::is_short) || machines.full.iter().any(|node| !roster.is_witness(node));
    // A machine that returns brings its room back, so deleting files would be premature.
    if !is_short || machines.voting.len() < roster.members.len() {
        return None;
    }
    let is_capped = health.nodes.iter().any(|node| node.is_at_capacity == Some(true));
    let grow = if is_capped { "Raise the setting CAPACITY" } else { "Add a disk" };
    let text = format!("{grow}, or delete files and empty the trash. Their room returns after a delay.");
    Some(Remedy::new("free-room", text))
}

fn check_disks(node: NodeId, text: String) -> Remedy {
    Remedy::new("check-disks", text)
        .about(node.as_str())
        .command(format!("kepler disk list --machine {node}"))
}

fn check_backup(name: &str) -> Remedy {
    Remedy::new("check-backup", format!("Look at the backup {name}."))
        .about(name)
        .command("kepler backup status")
}

fn for_problem(problem: &HealthProblem) -> Option<Remedy> {
    use ProblemKind as Kind;
    let is = |kinds: &[Kind]| kinds.contains(&problem.kind);
    let subject = &problem.subject;
    let remedy = if is(&[Kind::REPAIR_PAUSED]) {
        Remedy::new("resume-repair", "Resume the repair.").command("kepler repair --resume --all")
    } else if is(&[Kind::SCRUB_PAUSED]) {
        Remedy::new("resume-scrub", "Resume the check of the disks.").command("kepler scrub --resume --all")
    } else if is(&[Kind::WRITES_FAILING]) {
        let node = problem.node?;
        let text = format!("Make the disk of {node} writable: it may be read-only, or hold too many files.");
        Remedy::new("fix-writes", text).about(node.as_str())
    } else if is(&[Kind::DISK, Kind::SLOW_DISK, Kind::CORRUPTION, Kind::CHUNKS_UNREADABLE]) {
        let node = problem.node?;
        check_disks(node, format!("Check the disks of {node}."))
    } else if is(&[Kind::NEWER_DATABASE_COPY]) {
        let text =
            format!("Restart KeplerFS on {subject}, to bring back the files that its data disk lists.");
        Remedy::new("restart-machine", text).about(subject)
    } else if is(&[Kind::DATABASE_RESTORED]) {
        let text =
            format!("Save the files without names from the disks of {subject}, or get them from a backup.");
        Remedy::new("export-unnamed", text).about(subject).command("kepler-node export --help")
    } else if is(&[Kind::BROKEN_LINK]) {
        let (one, other) = subject.split_once(':')?;
        Remedy::new("check-network", format!("Check the network between {one} and {other}.")).about(subject)
    } else if is(&[Kind::BACKUP_LATE]) && !subject.is_empty() {
        let remedy = Remedy::new("run-backup", format!("Run the backup {subject}."));
        remedy.about(subject).command(format!("kepler backup run {subject}"))
    } else if is(&[Kind::BACKUP_DAMAGED, Kind::BACKUP_UNPRUNED]) {
        check_backup(subject)
    } else if is(&[Kind::ALERT_FAILING]) {
        Remedy::new("check-alert", "Test the alerts.").command("kepler alert test")
    } else if is(&[Kind::CERTIFICATE, Kind::DYNAMIC_DNS]) {
        Remedy::new("check-https", "Check the settings of https.").command("kepler https status")
    } else if is(&[Kind::TASK]) {
        Remedy::new("check-tasks", "Look at the background tasks.").command("kepler tasks")
    } else {
        return None;
    };
    Some(remedy)
}

/// An owner who has set the copies to the number of machines is not asked for another machine.
fn for_shape(roster: &Roster) -> Option<Remedy> {
    let machines = roster.members.len();
    if machines > 1 && roster.tolerates() == 0 {
        let remedy = Remedy::new("choose-redundancy", "Keep two copies of every file.");
        return Some(remedy.command("kepler cluster redundancy 2"));
    }
    let text = match machines {
        _ if machines >= usize::from(roster.wanted_copies()) => return None,
        1 => "Add a machine, for a second copy.",
        2 => "Add a third machine, to keep saving while one is off.",
        _ => "Add a machine, for another copy.",
    };
    Some(Remedy::new("add-machine", text).command("kepler invite"))
}
