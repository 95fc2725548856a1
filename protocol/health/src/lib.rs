//! Decides what is wrong with a cluster, and how to tell its owner.
//!
//! | module | owns |
//! | --- | --- |
//! | `summary` | the answers to the owner's questions, and the advice |
//! | `judge` | which problems the members' reports show, and the status that sums them up |
//! | `problem` | every problem, and what it means |
//!
//! `judge` and `summary` need the feature `judge`, which a client leaves out.
//!
//! This crate is internal to KeplerFS: any release may change it.

#[cfg(feature = "judge")]
mod judge;
mod problem;
#[cfg(feature = "judge")]
mod summary;

#[cfg(feature = "judge")]
pub use self::judge::{
    Facts, KeyRisk, NodeCondition, NodeConditions, NodeReport, Onsets, RemovalRisk, SelfDoubt, judge,
    members, names_without_majority, needs_absent_members, reaches_majority, records,
    report_unfinished_lock_out, successors, unreadable_catalog, why_keep_master_secret, why_needed,
    why_no_room_to_leave, why_not_forgettable, without_backup,
};
pub use self::problem::{Coverage, LinkEnds, Meaning, MemberPart, Problem, needs_attention, proves_end};
#[cfg(feature = "judge")]
pub use self::summary::{ResetLeftovers, SummaryFacts, mention_upload, summarize};
