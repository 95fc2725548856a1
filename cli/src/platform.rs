//! Every call that is specific to Unix, so that a port to another system replaces only this module.
//!
//! The mount is the exception: it is FUSE throughout, and the `mount` feature leaves it out.

pub mod files;
pub mod folder;
pub mod mounts;
pub mod process;
pub mod terminal;
pub mod users;
