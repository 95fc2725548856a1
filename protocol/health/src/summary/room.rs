//! How much room is left?

use bytesize::ByteSize;
use kepler_api::{Health, RoomAnswer, Space, SummaryTone};
use kepler_types::name::Name;

use super::SummaryFacts;
use super::machines::{Machines, named, they_are};

/// Room is short when less than one part in so many is free.
const SHORT_BELOW_ONE_IN: u64 = 10;

/// Less data beside the chunks is taken for the node's own database.
const NOTABLE_BYTES: u64 = 64 << 20;

pub(super) fn is_short(Space { used, free }: Space) -> bool {
    free < used.saturating_add(free) / SHORT_BELOW_ONE_IN
}

pub(super) fn answer(facts: &SummaryFacts<'_>, machines: &Machines, health: &Health) -> RoomAnswer {
    let is_complete = machines.missing.is_empty();
    let meanwhile = if is_complete || machines.is_isolated {
        String::new()
    } else {
        format!(" while {} away", they_are(&machines.missing))
    };
    let free = |space: Space| format!("{} free for files{meanwhile}.", ByteSize(space.free));
    let space = if facts.shows_space { facts.space } else { None };
    let (mut tone, mut text) = match space {
        None => (SummaryTone::Note, "The free room is not shown.".to_owned()),
        Some(space) if is_short(space) => (SummaryTone::Warn, format!("Only {}", free(space))),
        Some(space) => (SummaryTone::Good, free(space)),
    };
    if facts.room_advice.is_some() {
        tone = SummaryTone::Warn;
        text += " The smallest machine limits the room.";
    }
    let full = &machines.full - &machines.with_full_database;
    if !full.is_empty() {
        tone = SummaryTone::Warn;
        text += &format!(" {} full.", they_are(&full));
    }
    for node in health.nodes.iter().filter(|_| facts.shows_space) {
        if let Some(bytes) = node.other_bytes.filter(|bytes| *bytes >= NOTABLE_BYTES) {
            text += &format!(" Other data takes {} on {}.", ByteSize(bytes), node.node);
        }
    }
    if !machines.with_full_database.is_empty() {
        tone = SummaryTone::Warn;
        text += &format!(" The system disk of {} is full.", named(&machines.with_full_database));
    }
    let mut answer = RoomAnswer::new(space, tone, text);
    if !is_complete {
        // The sum lacks the absent disks, which would look like lost files.
        answer.used_bytes = None;
    }
    answer
}

/// Names an unfinished upload of `bytes` if it takes more than is free.
pub fn mention_upload(room: &mut RoomAnswer, name: &Name, bytes: u64) {
    if room.free_bytes.is_some_and(|free| free < bytes) {
        room.text += &format!(" The unfinished upload of {name} takes {}.", ByteSize(bytes));
    }
}
