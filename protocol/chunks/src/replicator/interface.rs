//! The data that the replicator exchanges with its executor, the store, its peers and operators.

pub(super) mod action;
pub mod health;
pub mod holding;
pub(super) mod limits;
pub mod message;
pub(super) mod search;
pub mod sums;
