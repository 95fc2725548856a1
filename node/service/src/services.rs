//! The wiring of the subjects.

pub(crate) mod chores;
