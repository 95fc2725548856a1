//! The disks of a client's machine: what is on them, and how names of the store are written there.
//!
//! | module | owns |
//! | --- | --- |
//! | [`platform`] | the calls that are specific to an operating system, except those of the mount |
//! | [`item`] | files, links and folders, on a disk and in the store |
//! | [`paths`], [`places`] | relative paths and the names of conflict copies; where names of the store go on a disk |
//! | [`glob`] | patterns for names |
//! | [`boundary`] | the mount points at which recursive commands stop |
//! | [`links`] | symbolic links that another user planted where a file is to be written |
//! | [`replace`] | the atomic replacement of settings and states |
//! | [`restore`] | modes and times of fetched files |
//! | [`tree_writer`] | the folders of a tree that is being fetched |
//!
//! Nothing here makes a request or prints.
//!
//! This crate is internal to KeplerFS: any release may change it.

pub mod boundary;
pub mod glob;
pub mod item;
pub mod links;
pub mod paths;
pub mod places;
pub mod platform;
pub mod replace;
pub mod restore;
pub mod tree_writer;
