//! What the owner should do: first about what is broken, and then about what is not set up.

use std::collections::BTreeSet;

use bytesize::ByteSize;
use kepler_api::{Advice, Health, MachinePresence, MachineState, Remedy};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

use super::machines::{Machines, named};
use super::{SummaryFacts, ailments, files, room};
use crate::judge::lost_majority::LostMajority;
use crate::problem::{Problem, check_backup, check_disks, needs_attention};

pub(super) fn list(facts: &SummaryFacts<'_>, machines: &Machines, health: &Health) -> Vec<Remedy> {
    let mut remedies = ailments::remedies(facts, machines);
    remedies.extend(machines.all.iter().filter_map(for_machine));
    remedies.extend(machines.lost_majority.as_ref().and_then(|lost| readmit(lost, machines)));
    if machines.away.is_empty() {
        remedies.extend(facts.room_advice.map(regain_room));
    }
    remedies.extend(for_room(facts, machines, health));
    remedies.extend(facts.failed_backups.iter().map(|name| check_backup(name)));
    let problems = health.problems.iter().filter(|problem| needs_attention(problem)).filter_map(Problem::of);
    remedies.extend(problems.filter_map(|problem| problem.meaning().remedy));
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
    if health.backups == Some(facts.backups_on_data_disk.len()) {
        let text = if health.backups == Some(0) {
            "Add a backup."
        } else {
            "Add a backup on another disk, or in a bucket."
        };
        remedies.push(Remedy::new("add-backup", text).command("kepler backup add --help"));
    }
    if health.alerts == Some(0) {
        let text = "Add an alert, to hear of problems by e-mail or on your phone.";
        remedies.push(Remedy::new("add-alert", text).command("kepler alert add --help"));
    }
    remedies.extend(facts.failed_alert_tests.iter().map(|id| {
        let text = format!("The test of the alert {id} failed. Test it again, or replace it.");
        Remedy::new("check-alert", text).about(id).command(format!("kepler alert test {id}"))
    }));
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
