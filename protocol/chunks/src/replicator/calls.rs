//! The actions in flight, each with its purpose. An action id is used once, so a duplicate result is ignored.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;

use super::interface::action::ActionId;
use super::interface::message::Item;

/// The timeout of a request to a peer.
pub(crate) const DEADLINE: Duration = Duration::from_secs(10);

/// The timeout of a request for a promise. It is longer because the owner hashes its copy first.
pub(crate) const VOUCH_DEADLINE: Duration = Duration::from_secs(20);

/// The number of a batch of releases. Replies that belong to an earlier batch are ignored.
pub(crate) type Batch = u64;

/// Identifies a sheet, which is a batch of chunks in one survey.
pub(crate) type SheetId = u64;

/// The purpose of an action in flight, which selects the handler of its result.
#[derive(Debug)]
pub(crate) enum Call {
    /// The sums for a new pass.
    Sum,
    /// A page for the current pass.
    Page,
    /// A page to find the missing replicas that overflowed the repair queue.
    LeftOut,
    /// A page to refill another queue that overflowed.
    Resumed(QueueKind),
    Compare(NodeId),
    /// A liveness check of a returning member.
    Presence(NodeId),
    Survey(SheetQuestion),
    /// Whether a node that is no owner still has chunks that no other owner has.
    FormerOwner(SheetQuestion),
    Check(Vec<ChunkId>, NodeId),
    References(Batch, Vec<ChunkId>),
    Vouch(Batch, Vec<ChunkId>, NodeId),
    Send(ChunkId, NodeId),
    Fetch(ChunkId),
    Release(ChunkId),
    OwnerReferences(Vec<ChunkId>),
    Collect(Vec<ChunkId>),
    Refer,
    Recount,
    Search,
    Recheck,
    Scrub,
    Look(u64, Vec<Item>),
    Promise(PromiseRequest),
    /// For a survey of stripes.
    Pieces(SheetQuestion),
    /// For a peer's survey, whose question has this token.
    Inspect(u64),
    /// The current step of the stripe job with this number.
    Job(u64),
    /// A request that a peer review a stripe. The reply is ignored.
    Review,
}

/// A request to one node about some chunks of a sheet.
#[derive(Debug)]
pub(crate) struct SheetQuestion {
    pub(crate) sheet: SheetId,
    pub(crate) owner: NodeId,
    /// The indexes of those chunks in the sheet.
    pub(crate) places: Vec<usize>,
}

/// A peer's request for promises that waits for the store.
#[derive(Debug)]
pub(crate) struct PromiseRequest {
    pub(crate) token: u64,
    /// For each chunk, whether this node may promise it and has asked the store to.
    pub(crate) mine: Vec<bool>,
    /// Whether the request was a [`VouchAll`](super::message::Question::VouchAll).
    pub(crate) many: bool,
}

/// A bounded queue whose scan resumes at the point of overflow once it has room.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum QueueKind {
    /// Unreferenced chunks to garbage-collect.
    Collection,
    /// Surplus copies to release.
    Releases,
    /// Owned chunks whose files are missing.
    Fetches,
}

/// The actions in flight.
#[derive(Debug, Default)]
pub(crate) struct Calls {
    pub(crate) under_way: BTreeMap<ActionId, Call>,
    last: u64,
}

impl Calls {
    /// Registers a new action, and returns its id.
    pub(crate) fn begin(&mut self, call: Call) -> ActionId {
        self.last += 1;
        let id = ActionId(self.last);
        self.under_way.insert(id, call);
        id
    }
}
