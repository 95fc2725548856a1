//! Format levels, which ensure that no node is sent data that it would reject during a rolling upgrade.
//!
//! Each member announces its level in its metadata. A member below [`OLDEST_PEER`] is [fenced](crate::view): nodes of this
//! release keep no connection with it. Its gossip is still accepted, so that it is not removed as dead.
//!
//! A new wire or catalog feature gets a constant with the next level here. It is used
//!
//! - towards one member, once that member announces the level;
//! - in data that all members read, once `Roster::level` has reached it. The council must then admit no node below that level.
//!
//! The cluster's level is never stored, so reading stored data needs no level.

/// A format level. Each contains those before it.
pub type Level = u16;

/// The level of this release.
pub const CURRENT: Level = 11;

/// The level of 0.6.0, the oldest release that can run beside this one.
pub const OLDEST_PEER: Level = 11;
