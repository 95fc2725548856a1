//! The data directory and the folders of `CHUNK_DIRS`: which there are, in what state, and how much space they have.
//!
//! Nothing here reads a chunk. `recovery::upkeep` scans, drains and adopts disks.

pub(crate) mod file_system;
pub(crate) mod gate;
pub(crate) mod inherited;
pub(crate) mod probe;
pub(crate) mod set;
pub(crate) mod space;
pub(crate) mod watch;
