//! The decisions of two-way sync. It does no I/O and reads no clock.
//!
//! A client keeps three trees: its folder, the store, and the base on which both last agreed. It works in rounds:
//!
//! 1. Scan the folder, and read the change feed to its end. Only the feed and listings change the remote tree.
//! 2. [`Entry::reconcile`] each entry that is not settled, and [`plan()`] them. Leave out the paths whose local state is
//!    unknown.
//! 3. For each action, make [`Entry::begin`] durable, act, and record [`Entry::finish`]. An action must fail if its
//!    side is no longer as the entry says.
//!
//! | module | owns |
//! | --- | --- |
//! | `trees` | what each tree holds of a path |
//! | `entry` | the next step of one path, and its bookkeeping |
//! | `plan` | renames, the order of steps, and when to pause |
//! | `save` | which concurrent versions their own writer has replaced |
//! | `planted` | the bugs that the simulation must find |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod entry;
mod plan;
mod planted;
mod save;
mod trees;

#[cfg(test)]
mod tests;

pub use self::entry::{Answer, Entry, Expect, Outcome, Step};
pub use self::plan::{Action, DELETION_WINDOW, Folder, Pause, Phase, Plan, plan};
pub use self::save::Save;
pub use self::trees::{Content, Local, Remote};
