//! Can we work? A write needs a majority of its name's voters, and enough machines with room for its chunks.

use std::collections::BTreeSet;

use kepler_api::SavingState::{Limited, Stopped, Works};
use kepler_api::{Durability, Health, SavingAnswer, SavingState, SummaryTone};
use kepler_catalog::roster::Roster;
use kepler_types::node_id::NodeId;

use super::machines::{Machines, named};
use super::{SummaryFacts, ailments};
use crate::judge::{ALL_NAMES, hosts, unwritable_names};
use crate::problem::Problem;
use kepler_chunks::quorum;

/// A mount shows less room than this as none.
const BLOCK_BYTES: u64 = 4 << 10;

pub(super) fn answer(facts: &SummaryFacts<'_>, machines: &Machines, health: &Health) -> SavingAnswer {
    if hosts::is_cut_off(&health.nodes) {
        let text = format!("Saving does not work, because the clock of {} is not set.", facts.me);
        return SavingAnswer { state: Stopped, tone: SummaryTone::Bad, text };
    }
    let (state, verdict) = match facts.roster {
        Some(_) if machines.is_isolated && facts.view.fitness(&facts.me).is_unfit() => {
            (Stopped, "Saving does not work on this machine.")
        }
        Some(_) if machines.is_isolated => (Limited, "Saving may fail on this machine."),
        Some(roster) => verdict(facts, roster, machines, health),
        None => (Stopped, "Saving does not work on this machine yet."),
    };
    let mut sentences = ailments::sentences(facts, machines);
    let tone = match state {
        Works if !machines.away.is_empty() || !machines.unwritable.is_empty() => SummaryTone::Warn,
        Works if !sentences.is_empty() => SummaryTone::Note,
        Works => SummaryTone::Good,
        _ => SummaryTone::Bad,
    };
    sentences.extend(machines.absences(facts));
    if !machines.unwritable.is_empty() {
        sentences.push(format!("{} cannot write to disk.", named(&machines.unwritable)));
    }
    sentences.push(verdict.to_owned());
    SavingAnswer { state, tone, text: sentences.join(" ") }
}

fn verdict(
    facts: &SummaryFacts<'_>,
    roster: &Roster,
    machines: &Machines,
    health: &Health,
) -> (SavingState, &'static str) {
    let members: BTreeSet<NodeId> = roster.members.keys().copied().collect();
    let blocked_without =
        |voteless: &BTreeSet<NodeId>| unwritable_names(roster, facts.joint_roster, voteless);
    let blocked_by_absence = blocked_without(&machines.missing);
    let not_voting = &members - &machines.voting;
    let blocked = blocked_without(&not_voting);

    let needed = quorum::Config::of(Durability::Quorum, roster, facts.view).needed();
    let holders = roster.sole_holder().map_or(members, |holder| [holder].into());
    let present = &holders - &machines.missing;
    let writable = &present - &machines.unwritable;
    let refusing = &machines.full | &machines.unwritable;
    let with_room = &writable - &machines.full;
    let with_any_room =
        health.nodes.iter().filter(|node| writable.contains(&node.node) && node.room_left != Some(0));
    let full_databases = &machines.with_full_database;
    let needs_full_database = full_databases.contains(&facts.me)
        || blocked_without(&(&not_voting | full_databases)) > blocked
        || (&with_room - full_databases).len() < needed;
    let is_on_ring = |node: &&NodeId| facts.view.member(node).is_some_and(|it| it.state.is_on_ring());

    if !machines.restored.is_empty()
        && blocked_without(&(&machines.restored | &machines.missing)) >= ALL_NAMES
    {
        (Stopped, "Saving does not work.")
    } else if blocked_by_absence >= ALL_NAMES || present.len() < needed {
        (Stopped, "Saving does not work, because too few machines are running.")
    } else if writable.len() < needed {
        (Stopped, "Saving does not work.")
    } else if with_any_room.count() < needed {
        (Stopped, "Saving does not work, because there is no room.")
    } else if Problem::UndecryptableMasterSecret.is_in(health) {
        (Limited, "Nobody can sign in, because the cluster key was overwritten. Saving needs the API token.")
    } else if with_room.len() < needed {
        (Limited, "Only very small files can be saved, because there is almost no room.")
    } else if needs_full_database {
        (Limited, "Saving may fail, because a system disk is full.")
    } else if blocked_by_absence > 0.0 {
        (Limited, "Some files cannot be saved, because too few machines are running.")
    } else if !facts.is_ready || facts.view.fitness(&facts.me).is_unfit() {
        (Limited, "Saving may fail, because this machine is not ready.")
    } else if blocked > 0.0 || with_room.iter().filter(is_on_ring).count() < needed {
        (Limited, "Saving may fail, because too few machines are ready.")
    } else if refusing.len() + machines.missing.len() > quorum::FALLBACKS {
        (Limited, "Saving may fail, because many machines are full, faulty or away.")
    } else if facts.space.is_some_and(|space| space.free < BLOCK_BYTES) {
        (Limited, "Saving may fail, because there is no room for all copies of a new file.")
    } else if roster.members.len() == 2 {
        (Works, "Saving works, as long as both machines are on.")
    } else {
        (Works, "Saving works.")
    }
}
