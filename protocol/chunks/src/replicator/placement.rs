//! Which nodes own a chunk while members are absent or leaving, and how much the others take for them.

pub(super) mod budget;
pub mod departure;
pub(super) mod rings;
mod stand_in;
