//! A cluster under a virtual clock, network and disk, from one seed, and the checker that judges what its clients saw.
//!
//! | module | owns |
//! | --- | --- |
//! | [`node`], [`process`] | the machines of the crates in `protocol`, put together as a node does it |
//! | [`mod@run`], [`stepped`], [`world`] | one run from a seed, phase by phase or step by step, and what happens in it |
//! | [`faults`], [`client`] | what goes wrong, and what clients ask |
//! | [`trace`], [`rng`] | the fingerprint of all that happened; a generator for each part of a run |
//! | [`network`], [`disk`] | what becomes of a message; chunk files: durable image and page cache |
//! | [`invariants`], [`history`] | what must hold, step by step and of the answers that clients got |
//! | [`counts`] | a disk filled with a million chunks, each a bit |
//! | [`membership`] | membership alone, at sizes that the whole cluster is not simulated at |

pub mod client;
pub mod counts;
pub mod disk;
pub mod faults;
pub mod history;
pub mod invariants;
pub mod membership;
pub mod node;
pub mod process;
pub mod rng;
pub mod run;
pub mod stepped;
pub mod trace;
pub mod world;

#[cfg(test)]
mod toy;

pub use kepler_testkit::effort::{full_or, seeds};
pub use kepler_testkit::network;
use node::{Node, Setup};
use run::{Plan, Report};

/// Runs a plan on the machines that ship. They are compiled in here once, and not again in each test.
pub fn run(plan: &Plan, setup: Setup) -> Report {
    run::run::<Node>(plan, setup)
}

/// The smallest plan found within so many attempts that breaks the same invariant.
pub fn shrink(plan: &Plan, setup: &Setup, attempts: usize) -> Plan {
    run::shrink::<Node>(plan, setup, attempts)
}
