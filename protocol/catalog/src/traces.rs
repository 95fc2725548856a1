//! Decides whether a version has ended, by the traces that a replica has of it.

use kepler_types::version::Dot;

use crate::seen::Seen;
use crate::storage::{Result, Storage};

/// What one replica knows of a version.
#[derive(Clone, Copy, Debug)]
pub struct VersionTraces {
    /// The version survives there.
    pub is_held: bool,
    /// Its dot is seen. That outlasts the stub.
    pub is_seen: bool,
    /// It has a stub or a past version. A context leaves a stub before the version itself is seen.
    pub has_stub: bool,
}

impl VersionTraces {
    pub fn read(storage: &dyn Storage, seen: &Seen, dot: &Dot) -> Result<Self> {
        Ok(Self {
            is_held: storage.survivor(dot)?.is_some(),
            is_seen: seen.contains(dot),
            has_stub: storage.stub(dot)?.is_some(),
        })
    }

    /// Whether the replica knows of the version and does not hold it. Only the word of an
    /// [intact](crate::roster::council::Council::is_intact) replica may remove the version elsewhere.
    pub const fn has_ended(self) -> bool {
        !self.is_held && (self.is_seen || self.has_stub)
    }
}
