//! Repair, conversion and handoff of erasure-coded chunks. A [survey] finds the work, and [jobs] do it.

pub(super) mod jobs;
pub(super) mod survey;
