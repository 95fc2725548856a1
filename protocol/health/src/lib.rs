//! Decides what is wrong with a cluster, and how to tell its owner.
//!
//! | module | owns |
//! | --- | --- |
//! | `summary` | the answers to the owner's questions, and the advice |
//! | `judge` | which problems the members' reports show, and the status that sums them up |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod judge;
mod summary;

pub use self::judge::{
    Facts, KeyRisk, NodeCondition, NodeConditions, NodeReport, Onsets, RemovalRisk, SelfDoubt, judge,
    members, names_without_majority, needs_absent_members, reaches_majority, report_unfinished_lock_out,
    successors, unreadable_catalog, why_keep_master_secret, why_needed, why_no_room_to_leave,
    why_not_forgettable, without_backup,
};
pub use self::summary::{ResetLeftovers, SummaryFacts, summarize};
