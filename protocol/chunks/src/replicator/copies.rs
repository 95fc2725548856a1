//! Repair of whole copies. A holder [surveys](survey) the owners, and [queues](queue) what they lack. An owner that has
//! the row of a chunk without its file [fetches] it.

pub(super) mod fetches;
pub(super) mod overflow;
pub(super) mod queue;
mod sending;
pub(super) mod survey;
