//! What keeps or brings back the data when the database or a disk is damaged, lost or replaced.

pub(crate) mod check;
pub(crate) mod copies;
pub mod offline;
pub(crate) mod rescue;
pub(crate) mod upkeep;
