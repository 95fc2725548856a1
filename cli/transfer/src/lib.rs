//! Moves the bytes of files between a client and a cluster.
//!
//! | module | owns |
//! | --- | --- |
//! | [`upload`] | a file's way to a node |
//! | [`download`] | its way back, each chunk verified |
//! | [`leaves`] | which chunks a local file shares with a stored one |
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod download;
pub mod leaves;
pub mod upload;

/// How many files a command transfers at the same time.
pub const TRANSFERS: usize = 16;
