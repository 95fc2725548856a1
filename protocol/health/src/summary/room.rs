//! How much room is left?

use bytesize::ByteSize;
use kepler_api::{RoomAnswer, Space, SummaryTone};

use super::SummaryFacts;
use super::machines::{Machines, named, they_are};

/// Room is short when less than one part in so many is free.
const SHORT_BELOW_ONE_IN: u64 = 10;

pub(super) fn is_short(Space { used, free }: Space) -> bool {
    free < used.saturating_add(free) / SHORT_BELOW_ONE_IN
}

pub(super) fn answer(facts: &SummaryFacts<'_>, machines: &Machines) -> RoomAnswer {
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
