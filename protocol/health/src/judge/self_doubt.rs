//! Holds alerts back while a node finds out whether it is the one that is cut off.
//!
//! A check of health notices silent members sooner than the pings reach their verdict. An alert in between would blame them.

use std::time::Duration;

use crate::problem::Problem;
use kepler_api::{Health, NodeHealth};
use kepler_types::time::Instant;
use kepler_types::view::View;

/// The pings have a verdict by then, even if only large packets are lost.
const RESOLVED_WITHIN: Duration = Duration::from_secs(90);

/// Since when a majority has gossiped without answering, for no known reason.
#[derive(Debug, Default)]
pub struct SelfDoubt {
    since: Option<Instant>,
}

impl SelfDoubt {
    /// Takes a check of health, and returns whether it is too early to announce its problems.
    pub fn withholds(&mut self, now: Instant, health: &Health, view: &View) -> bool {
        if !may_be_cut_off(health, view) {
            self.since = None;
            return false;
        }
        now.since(*self.since.get_or_insert(now)) < RESOLVED_WITHIN
    }
}

fn may_be_cut_off(health: &Health, view: &View) -> bool {
    let should_answer = |node: &NodeHealth| {
        let is_running = view.member(&node.node).is_some_and(|member| member.state.is_running());
        is_running && !node.clock_unset && !view.fitness(&node.node).blames_disk()
    };
    let half = health.nodes.len() / 2;
    !Problem::Isolation.is_in(health)
        && health.nodes.iter().filter(|node| node.answered).count() <= half
        && health.nodes.iter().filter(|node| should_answer(node)).count() > half
}
