//! A run of the machines that ship, which a test drives step by step.
//!
//! [`Run`] is generic, so a test that called it directly would compile the whole simulator again.

use std::time::Duration;

use crate::network::{Network, Place};
use crate::node::{Node, Setup};
use crate::run::{Plan, Report, Run};
use crate::world::World;

/// A run under way.
pub struct SteppedRun(Run<Node>);

impl SteppedRun {
    /// A cluster whose nodes have not started.
    pub fn new(plan: &Plan, setup: Setup) -> Self {
        Self(Run::new(plan, setup))
    }

    /// The nodes and their network.
    pub fn world(&self) -> &World<Node> {
        &self.0.world
    }

    /// The network, to change its links.
    pub fn network(&mut self) -> &mut Network {
        &mut self.0.world.network
    }

    pub fn start(&mut self, place: Place) {
        self.0.world.start(place);
    }

    pub fn kill(&mut self, place: Place) {
        self.0.world.kill(place, true);
    }

    /// Lets virtual time pass.
    pub fn advance(&mut self, time: Duration) {
        self.0.advance(time);
    }

    /// Runs the whole plan.
    pub fn finish(self) -> Report {
        self.0.to_end()
    }
}
