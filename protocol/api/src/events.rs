//! The shapes of what happens, and of the last hour of the members.

use kepler_types::access::{Caller, CallerId, Right};
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{HealthStatus, Status};

/// Sent in place of the events that a client read too slowly to get.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Lagged {
    /// Events were dropped.
    #[serde(rename = "lagged")]
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    By {
        /// How many events were dropped.
        missed: u64,
    },
}

/// One event of `GET /v1/events`; the server-sent event's name is its `type`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Event {
    /// A member changed its state.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Member {
        /// The member.
        node: NodeId,
        /// The new state.
        status: Status,
    },
    /// The answering node learned of a new version, whichever node wrote it.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Written {
        /// The name.
        name: Name,
        /// Version token.
        version: String,
        /// When it was written, which may be long before the node learnt of it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        created_at: Option<UnixMillis>,
        /// Whether it is a tombstone.
        deleted: bool,
        /// The caller that wrote it; absent for the store's own writes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        by: Option<CallerId>,
    },
    /// Queued copies reached a node.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Delivered {
        /// The receiver.
        node: NodeId,
        /// How many chunks.
        chunks: u64,
    },
    /// A chunk failed its hash and was set aside.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Quarantined {
        /// The chunk.
        cid: ChunkId,
    },
    /// The roster changed.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Roster {
        /// Its number.
        number: u64,
        /// Its members.
        members: Vec<NodeId>,
    },
    /// The answering node became ready, or ceased to be.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Ready {
        /// Whether it is.
        ready: bool,
    },
    /// The answering node began to bring chunks to a node that lacks them.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    RepairStarted {
        /// The node that lacks them.
        node: NodeId,
        /// How many.
        chunks: u64,
    },
    /// It has brought them.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Repaired {
        /// The receiver.
        node: NodeId,
        /// How many.
        chunks: u64,
        /// Their bytes.
        bytes: u64,
    },
    /// A chunk was sent to an owner. At most ten a second are reported.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Moved {
        /// The chunk.
        cid: ChunkId,
        /// The sender.
        from: NodeId,
        /// The receiver.
        to: NodeId,
        /// Its bytes.
        bytes: u64,
    },
    /// Surplus copies were deleted here, all owners having promised to keep theirs.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Released {
        /// How many.
        chunks: u64,
    },
    /// Chunks that nothing refers to any more were deleted here.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Collected {
        /// How many.
        chunks: u64,
        /// Their bytes.
        bytes: u64,
    },
    /// A pass over all chunks of the answering node ended.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Scrubbed {
        /// Chunks hashed.
        checked: u64,
        /// Those that failed.
        bad: u64,
    },
    /// A name has concurrent versions since just now.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Conflict {
        /// The name.
        name: Name,
    },
    /// A node drains, so that it can leave.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Leaving {
        /// The node.
        node: NodeId,
        /// Chunks that are not yet safe elsewhere.
        left_chunks: u64,
    },
    /// The word for the cluster's health changed, as the answering node sees it.
    #[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
    Health {
        /// The new word.
        status: HealthStatus,
    },
}

impl Event {
    /// Whether this caller may be told of it.
    pub fn is_for(&self, caller: &Caller) -> bool {
        match self {
            Self::Written { name, .. } | Self::Conflict { name } => caller.may_list(name),
            // By its CID a chunk tells what is in a file, whatever that is called.
            Self::Quarantined { .. } | Self::Moved { .. } => caller.may_all(Right::Read, ""),
            _ => caller.knows_cluster,
        }
    }
}

/// `GET /v1/recent`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Recent {
    /// The answering node.
    pub node: NodeId,
    /// How far samples lie apart.
    pub interval_secs: u64,
    /// What the answering node measured, the oldest first.
    pub samples: Vec<Sample>,
    /// Sums over all members that answered, where they were asked.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cluster: Option<Vec<Sample>>,
    /// What happened, the oldest first.
    pub events: Vec<PastEvent>,
    /// The earlier writes that `events` has no room for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bursts: Vec<WriteBurst>,
    /// Members that were asked and did not answer.
    #[serde(default)]
    pub silent: Vec<NodeId>,
}

/// Writes that followed each other closely.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct WriteBurst {
    /// The caller that made them; absent for several callers, and for the store's own writes.
    #[n(0)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<CallerId>,
    /// The deepest folder that contains all their names; empty for the whole store.
    #[n(1)]
    pub folder: String,
    /// When the first was made, RFC 3339.
    #[n(2)]
    pub first_at: UnixMillis,
    /// When the last was made, RFC 3339.
    #[n(3)]
    pub last_at: UnixMillis,
    /// How many saved a file or a folder.
    #[n(4)]
    pub saved: u64,
    /// How many deleted one.
    #[n(5)]
    pub deleted: u64,
}

/// What was measured at one time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Sample {
    /// When, by the node's wall clock, RFC 3339.
    #[n(0)]
    pub at: UnixMillis,
    /// Bytes a second from clients, since the sample before.
    #[n(1)]
    pub received: u64,
    /// Bytes a second to clients.
    #[n(2)]
    pub sent: u64,
    /// Copies owed.
    #[n(3)]
    pub queue: u64,
    /// Chunks that lack a copy.
    #[n(4)]
    pub under_replicated: u64,
    /// Chunks to be sent or on the way.
    #[n(5)]
    pub moving: u64,
}

/// An event of `GET /v1/events` that has happened.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PastEvent {
    /// The node that reported it.
    pub node: NodeId,
    /// By that node's clock, RFC 3339.
    pub at: UnixMillis,
    /// Its place among the events of that node since it started, from 1.
    pub number: u64,
    /// What happened.
    pub event: Event,
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn of_what_happens_everybody_learns_what_they_may_see() {
        let mut phone = Caller::new(CallerId::Anyone, Right::Read, "photos/");
        let conflict = |name: &str| Event::Conflict { name: name.parse().unwrap() };
        assert!(conflict("photos/a").is_for(&phone) && !conflict("b").is_for(&phone));
        assert!(Event::Ready { ready: true }.is_for(&phone));
        phone.knows_cluster = false;
        assert!(!Event::Ready { ready: true }.is_for(&phone));
        let damaged = Event::Quarantined { cid: ChunkId::of(Codec::Raw, b"") };
        assert!(!damaged.is_for(&phone) && damaged.is_for(&Caller::root()));
    }
}
