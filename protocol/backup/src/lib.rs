//! Off-site backups in restic's repository format.
//!
//! A restic blob is named by the SHA-256 of its plaintext, as a leaf is. So a run reads only the chunks that the repository
//! lacks. The procedures reach the world only through [`io::Io`] and [`run::Source`], which the node and the simulation provide.
//!
//! | module | owns |
//! | --- | --- |
//! | [`format`](mod@format) | restic's ids, encryption, packs and JSON documents |
//! | [`io`] | the target's files, the clock and randomness; errors |
//! | [`repository`] | opening and locking a repository; reading and writing blobs |
//! | [`entry`], `trees` | how a version becomes a node of a tree, and names become trees |
//! | [`run`], [`check`], [`prune`], [`restore`] | the four procedures |
//! | [`task`] | which procedure performs a task of the schedule |
//! | [`hold`] | when a run has abandoned its hold on the cluster's versions |
//! | [`last_replica`] | when and how lost chunks are looked for in a backup |
//! | `retention` | which snapshots are kept |
//! | [`target`], [`schedule`] | where a backup goes; its records, and which task runs when |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod check;
pub mod entry;
pub mod format;
pub mod hold;
pub mod io;
pub mod last_replica;
pub mod prune;
pub mod repository;
pub mod restore;
mod retention;
pub mod run;
pub mod schedule;
pub mod target;
pub mod task;
mod trees;

use std::time::Duration;

use kepler_types::time::UnixMillis;

/// The time from `then` to `now`; zero if `then` is later.
const fn age(then: UnixMillis, now: UnixMillis) -> Duration {
    Duration::from_millis(now.0.saturating_sub(then.0))
}
