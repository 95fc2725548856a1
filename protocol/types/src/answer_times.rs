//! How long a peer takes to answer one kind of request.
//!
//! Queues and a busy processor only ever lengthen an answer. So the shortest of many shows what the peer can do.

use std::time::Duration;

use crate::time::Instant;

/// The shortest time is that of the last one or two such periods, so that it can rise when a machine moves.
const PERIOD: Duration = Duration::from_secs(60);

/// So many answers in a row show that the shortest one was not slow by chance.
const ENOUGH_ANSWERS: u32 = 16;

/// After this time without an answer the peer may have changed.
const STALE_AFTER: Duration = Duration::from_secs(600);

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct AnswerTimes {
    /// The present period and the one before.
    periods: [Period; 2],
    period_began: Instant,
    /// When the last counted answer came.
    counted: Instant,
}

#[derive(Clone, Copy, Debug, Default)]
struct Period {
    shortest: Option<Duration>,
    /// Requests that overlap count once, because one pause delays them all.
    answers: u32,
}

/// The figures by which a node compares its peers.
#[derive(Clone, Copy, Debug)]
pub struct AnswerTime {
    /// Of the last minute or two.
    pub shortest: Duration,
    /// Smoothed, including time in queues.
    pub usual: Duration,
    /// Whether `shortest` rests on enough answers.
    pub is_certain: bool,
}

impl AnswerTimes {
    pub fn add(&mut self, now: Instant, took: Duration) {
        if now.since(self.period_began) >= PERIOD {
            self.periods = [Period::default(), self.periods[0]];
            self.period_began = now;
        }
        let period = &mut self.periods[0];
        period.shortest = Some(period.shortest.map_or(took, |shortest| shortest.min(took)));
        if now.since(self.counted) >= took {
            period.answers = ENOUGH_ANSWERS.min(period.answers + 1);
            self.counted = now;
        }
    }

    pub fn shortest(&self) -> Option<Duration> {
        self.periods.iter().filter_map(|period| period.shortest).min()
    }

    /// `None` without a recent answer.
    pub fn figures(&self, now: Instant, usual: Duration) -> Option<AnswerTime> {
        if now.since(self.counted) >= STALE_AFTER {
            return None;
        }
        let answers: u32 = self.periods.iter().map(|period| period.answers).sum();
        Some(AnswerTime { shortest: self.shortest()?, usual, is_certain: answers >= ENOUGH_ANSWERS })
    }
}
