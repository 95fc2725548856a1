//! Whether this node may be the one that is cut off.
//!
//! A node whose cable is out sees the same as the last survivor: the others are dead. Only the survivor reaches the receiver
//! meanwhile. So a node announces what it sees without a majority while that lasts, but not afterwards.

use std::time::Duration;

use kepler_api::Health;
use kepler_types::time::Instant;

/// What one node's checks say of its contact with the others.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contact {
    /// A majority answers, and has for a while.
    #[default]
    Steady,
    /// No majority answers.
    Lost,
    /// The same, and the receiver has been told that much at this time, after it was unreachable too.
    LostAndSaid(Instant),
    /// A majority has answered again since this time. Further members may still be taken for dead.
    Regained(Instant),
}

impl Contact {
    /// The state after a check. Members find each other again within `settling`.
    pub fn after(self, now: Instant, health: &Health, settling: Duration) -> Self {
        let silent = health.nodes.iter().filter(|node| !node.answered).count();
        let lacks_majority = silent > 0 && 2 * silent >= health.nodes.len();
        match self {
            Self::Lost | Self::LostAndSaid(_) if lacks_majority => self,
            _ if lacks_majority => Self::Lost,
            Self::Lost | Self::LostAndSaid(_) => Self::Regained(now),
            Self::Regained(since) if now.since(since) < settling => self,
            Self::Regained(_) | Self::Steady => Self::Steady,
        }
    }

    pub const fn is_lost(self) -> bool {
        matches!(self, Self::Lost | Self::LostAndSaid(_))
    }

    /// Whether the node's network may just have come back, so that its view of the others is about to change.
    pub fn is_settling(self, now: Instant, settling: Duration) -> bool {
        match self {
            Self::Regained(_) => true,
            Self::LostAndSaid(at) => now.since(at) < settling,
            Self::Steady | Self::Lost => false,
        }
    }
}
