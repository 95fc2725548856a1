//! Holds: dots that keep chunks which no file names, until an operator releases them.
//!
//! A hold is the dot of a write that never happens. No member has seen it, so a reference under it has not ended. That
//! keeps a chunk from garbage collection and travels with it through repair, handoff and conversion, also on earlier
//! releases. A release closes the dot like that of a failed upload, and anti-entropy tells every member.

use kepler_types::version::{Dot, Origin};

use crate::Catalog;
use crate::storage::{Result, Storage};

/// The origin of all holds. No member has this id, so no change of the roster ends a hold.
const ORIGIN: &str = "kepler.unclaimed-chunks";

/// A new hold, from 64 random bits.
pub fn new(random: u64) -> Dot {
    let node = ORIGIN.parse().expect("it is a valid node id");
    Dot { origin: Origin { node, generation: random }, sequence: 1 }
}

/// Whether a dot is a hold.
pub fn is_hold(dot: &Dot) -> bool {
    dot.origin.node.as_str() == ORIGIN
}

impl Catalog {
    /// Ends these holds. Other dots are ignored, because closing one could lose a write.
    pub fn release_holds(&mut self, storage: &mut dyn Storage, holds: &[Dot]) -> Result<()> {
        holds.iter().filter(|dot| is_hold(dot)).try_for_each(|dot| self.knowledge.close(storage, *dot))
    }
}
