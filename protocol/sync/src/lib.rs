//! The decisions of two-way sync. It does no I/O and reads no clock.
//!
//! A client keeps three trees: its folder, the store, and the base on which both last agreed. It works in rounds:
//!
//! 1. Scan the folder, and read the change feed to its end. Only the feed and listings change the remote tree.
//! 2. [`Entry::reconcile`] each entry that is not settled, and [`plan()`] them. Leave out the paths whose local state is
//!    unknown, those that are [`Busy`] or that the store [is moving](Moves::holds).
//! 3. For each task that the [`Scheduler`] starts, make [`Task::begin`] durable, act, and record [`Task::finish`]. A task must
//!    fail if its side is no longer as its entry says. The next round may begin while tasks run, but no result is recorded
//!    between its first and its second step.
//!
//! | module | owns |
//! | --- | --- |
//! | `trees` | what each tree holds of a path |
//! | `entry`, `reconcile` | the next step of one path, and its bookkeeping; the same for all paths of a round |
//! | `plan`, `folders` | the order of steps and when to pause and ask the user; renamed folders |
//! | `context`, `moves` | what the planner knows of the whole folder; folders that the store moves |
//! | `successors`, `quotas`, `room` | deletes that wait for a file that cannot be sent; those that make room for it |
//! | `local_deletes` | deletes on the disk that wait for downloads |
//! | `sharing` | shared folders that were removed or replaced on the disk, or have a local folder's name |
//! | `schedule`, `task` | when each step starts; the steps that have started |
//! | `pace` | when a changed file is ready to be sent |
//! | `save` | which concurrent versions their own writer has replaced |
//! | `answer`, `guards` | the user's answer; copied states, nested folders and writes to the trash |
//! | `torn` | the signs of a save that a power cut has damaged |
//! | `planted` | the bugs that the simulation must find |
//!
//! This crate is internal to KeplerFS: any release may change it.

mod action;
mod answer;
mod context;
mod entry;
mod folders;
mod guards;
mod local_deletes;
mod moves;
mod pace;
mod plan;
mod planted;
mod quotas;
mod reconcile;
mod room;
mod save;
mod schedule;
mod sharing;
mod successors;
mod task;
mod torn;
mod trees;

#[cfg(test)]
mod tests;

pub use self::action::{Action, Pause, Phase, Question};
pub use self::answer::apply_answer;
pub use self::context::{Departure, Folder};
pub use self::entry::{Answer, Entry, Expect, Outcome, Step};
pub use self::folders::lineage;
pub use self::guards::{Origin, enters_subfolder, has_late_writes};
pub use self::moves::Moves;
pub use self::pace::Pace;
pub use self::plan::{DELETION_WINDOW, Plan, is_git_object, is_mass_deletion, plan, vanished};
pub use self::quotas::{FullQuotas, QuotaRoom, growth};
pub use self::reconcile::{folders_to_plan, local_renames, reconcile};
pub use self::save::Save;
pub use self::schedule::{Busy, SMALL_TRANSFERS, Scheduler, is_small_transfer, transfer_size};
pub use self::sharing::{namesakes, unchanged_copies};
pub use self::successors::Successors;
pub use self::task::{Entries, Task};
pub use self::torn::EarlierSave;
pub use self::trees::{Content, Local, Remote};
