//! Finds the losses that comparing inventories cannot show, and rules out false ones.

pub(super) mod doubts;
pub(super) mod recheck;
pub(super) mod scrub;
pub(super) mod search;
