//! What all subjects share.

pub(crate) mod config;
pub(crate) mod error;
pub(crate) mod random;
pub(crate) mod requests;
