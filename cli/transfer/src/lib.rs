//! Moves the bytes of files between a client and a cluster.
//!
//! | module | owns |
//! | --- | --- |
//! | [`upload`] | a file's way to a node |
//! | [`attempts`], [`strays`] | whether a write happened, after its answer was lost; recognizing one that surfaces later |
//! | [`download`] | a file's way back, each chunk verified |
//! | `hashing`, `read_ahead` | the threads and the memory for verifying chunks |
//! | [`stage`] | the partial file that a download resumes, and its final name |
//! | `remote` | [`Remote`]: a version of a stored file, and its lookup |
//! | [`compare`] | which chunks a local file shares with a stored one |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod attempts;
pub mod compare;
pub mod download;
mod hashing;
mod read_ahead;
mod remote;
pub mod stage;
pub mod strays;
pub mod upload;

pub use self::remote::{Remote, find_by_cid, head_of, look_up};

/// How many files a command transfers at the same time.
pub const TRANSFERS: usize = 16;

/// `put` and `get` compare a file with its previous version only above this size, in bytes.
pub const REUSED_ABOVE: u64 = 8 << 20;
