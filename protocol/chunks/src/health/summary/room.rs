//! How much room is left?

use bytesize::ByteSize;
use kepler_api::{RoomAnswer, Space, SummaryTone};

use super::SummaryFacts;
use super::machines::{Machines, they_are};

/// Room is short when less than one part in so many is free.
const SHORT_BELOW_ONE_IN: u64 = 10;

pub(super) fn answer(facts: &SummaryFacts<'_>, machines: &Machines) -> RoomAnswer {
    let (mut tone, mut text) = match facts.space {
        None => (SummaryTone::Note, "The free room is not shown.".to_owned()),
        Some(Space { used, free }) => {
            let text = format!("{} free for files.", ByteSize(free));
            if free < used.saturating_add(free) / SHORT_BELOW_ONE_IN {
                (SummaryTone::Warn, format!("Only {text}"))
            } else {
                (SummaryTone::Good, text)
            }
        }
    };
    if !machines.full.is_empty() {
        tone = SummaryTone::Warn;
        text += &format!(" {} full.", they_are(&machines.full));
    }
    RoomAnswer::new(facts.space, tone, text)
}
