//! The replicator's interface: its settings, inputs, actions and events.

use std::sync::Arc;
use std::time::Duration;

use kepler_api as api;
use kepler_catalog::roster::Roster;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::version::Dot;
use kepler_types::view::View;
pub use kepler_types::wire::Unreachable;

use super::holding::{Need, Note, Page};
use super::limits::Limits;
use super::message::{Answer, Holds, Item, Question, StripeReport, Vouch};
use super::search::{SearchRecord, SearchReport, SearchRequest};
use super::sums::{Cuts, PassScope, Sums};
use crate::replicator::rules::{Claim, GcGrace, KeepReason, PROMISE};
use crate::throttle::Pace;

/// The replicator's settings. Durations count only the time in which the node runs.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// `REPAIR_DELAY_SECS`: how long repair waits for a dead member before it copies that member's chunks.
    pub repair_delay: Duration,
    /// `HANDOFF_GRACE_SECS`: how long a surplus copy is kept.
    pub handoff_grace: Duration,
    /// `PROMISE_SECS`: how long owners are asked to keep a chunk when this node releases its copy. At most [`PROMISE`].
    pub promise: Duration,
    /// `GC_GRACE_SECS`: how long a chunk is kept after its last reference ended.
    pub gc_grace: GcGrace,
    /// `INVENTORY_INTERVAL_SECS`: the time between two anti-entropy rounds.
    pub inventory_interval: Duration,
    /// `SCRUB_INTERVAL_SECS`: the period in which every chunk is hashed again.
    pub scrub_interval: Duration,
    /// The capacities of queues, and the sizes of batches.
    pub limits: Limits,
}

impl Config {
    /// The defaults.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            repair_delay: Duration::from_secs(30),
            handoff_grace: Duration::from_secs(600),
            promise: PROMISE,
            gc_grace: GcGrace::new(Duration::from_secs(3600)),
            inventory_interval: Duration::from_secs(600),
            scrub_interval: Duration::from_secs(604_800),
            limits: Limits::default(),
        }
    }
}

/// Identifies an action in flight. A replicator never reuses an id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActionId(pub u64);

#[derive(Clone, Debug)]
pub enum Input {
    View(Arc<View>),
    /// A decided roster was adopted.
    Roster(Roster),
    /// Whether the catalog is ready, according to the council's standing.
    Ready(bool),
    /// A request from a peer. The replicator replies with one [`Action::Answer`].
    Question {
        /// The sender, as authenticated by the transport.
        from: NodeId,
        /// The correlation token, which the reply repeats.
        token: u64,
        question: Question,
    },
    /// A request to a peer was answered, or has failed.
    Answer {
        /// The id of the [`Action::Ask`].
        id: ActionId,
        result: Result<Answer, Unreachable>,
    },
    /// The executor has finished an action.
    Done {
        id: ActionId,
        done: ActionOutcome,
    },
    /// The local copy of this chunk is missing, or was corrupt and is quarantined. It must be fetched again.
    Lost(ChunkId),
    /// A reader or writer found that the stripe of this piece lacks a shard or a reference.
    Review(ChunkId),
    /// A piece has failed two reads in a row, and was marked as [unreadable](super::holding::Holding::unreadable).
    Unreadable(ChunkId),
    /// A piece that is marked as unreadable was read intact, so the others may have recovered too.
    Readable,
    /// A local disk was lost, or came back with its chunks. The counts of the last pass are invalid.
    DiskChanged,
    /// Copies that are to be coded have arrived since the last pass, and an operator waits for their conversion.
    Uncoded,
    /// An operator controls repair. While it is paused, nothing is sent, fetched or deleted. A start begins a pass at once.
    Repair(api::Action),
    /// An operator controls the scrub. While it is paused, nothing is hashed. A start hashes all chunks at full disk speed.
    Scrub(api::Action),
    /// Sent at startup if an earlier process completed a scrub, and no other scrub has begun since.
    LastScrub(LastScrub),
    /// Sent before the first roster: what an earlier process stored of its search.
    LastSearch(SearchRecord),
}

/// Work for the executor. The table in the [module](super) has the details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Bring the sums of the settled chunks up to date, and read them.
    Sum {
        id: ActionId,
        /// The keys at which ranges must end.
        cuts: Cuts,
        /// Whether ended references may be deleted.
        may_prune: bool,
    },
    /// Read one page of the local inventory.
    Page {
        id: ActionId,
        /// The key prefixes in which settled chunks are read too.
        scope: PassScope,
        /// The last chunk of the previous page; `None` for the first page.
        after: Option<ChunkId>,
    },
    /// Store these grace times durably.
    Note(Note),
    Ask {
        id: ActionId,
        to: NodeId,
        question: Question,
        /// The timeout after which the executor reports [`Unreachable`].
        deadline: Duration,
    },
    Answer {
        /// The token of the [`Input::Question`].
        token: u64,
        answer: Answer,
    },
    /// Look up which of these chunks are stored locally.
    Look {
        id: ActionId,
        /// The chunks, each with a digest of the references that the requester knows.
        items: Vec<Item>,
    },
    /// Look up the pieces that are here of these chunks, and whether there is room for another.
    Inspect {
        id: ActionId,
        /// Ids of whole chunks.
        chunks: Vec<ChunkId>,
    },
    /// Send pieces of a chunk to their owners, each with the references of all local pieces.
    Mend {
        id: ActionId,
        /// The whole chunk.
        chunk: ChunkId,
        /// The pieces that exist, with their holders. This node is one.
        holders: Vec<(NodeId, ChunkId)>,
        /// The pieces to send, with their owners, which may include this node. An owner that already holds its piece gets
        /// only the references.
        targets: Vec<(NodeId, ChunkId)>,
        /// The bandwidth class.
        pace: Pace,
    },
    /// Promise to keep chunks.
    Promise {
        id: ActionId,
        /// The chunks, with references to be adopted.
        vouches: Vec<Vouch>,
    },
    /// Read the references of chunks.
    References { id: ActionId, chunks: Vec<ChunkId> },
    /// Send a chunk, or many small ones together.
    Send {
        /// The chunks. Each has its own action id and result.
        chunks: Vec<(ActionId, ChunkId)>,
        to: NodeId,
        /// The bandwidth class.
        pace: Pace,
    },
    Fetch {
        id: ActionId,
        chunk: ChunkId,
        /// The nodes that should hold it, the most likely first.
        from: Vec<NodeId>,
    },
    /// Delete a surplus copy that its owners have promised to keep.
    Release {
        id: ActionId,
        /// The promises that justify the deletion.
        claim: Claim,
    },
    /// Garbage-collect unreferenced chunks.
    Collect { id: ActionId, chunks: Vec<ChunkId> },
    /// Record the references that known versions have to chunks in doubt. The chunks stay in doubt.
    Refer { id: ActionId },
    /// Rebuild the references that were lost with a database: record those that surviving versions have to local chunks.
    /// Afterwards no chunk is in doubt.
    Recount { id: ActionId },
    /// Search all files for chunks that this node owns but has no record of. Then store [`SearchRequest::record`].
    Search {
        id: ActionId,
        /// What to search for.
        request: SearchRequest,
    },
    /// Quarantine an unreadable piece whose stripe is complete without it, unless it can be read by now; then [`Input::Lost`].
    SetAside {
        /// The piece.
        chunk: ChunkId,
    },
    /// Read some pieces again that are marked as unreadable, or are needed and exist only in the quarantine.
    Recheck {
        id: ActionId,
        /// [`RecheckReport::next`] of the previous step.
        after: Option<ChunkId>,
    },
    /// Compare a local shard with what its chunk encodes to, and replace it if it differs.
    Rebuild { shard: ChunkId },
    /// Hash a batch of chunks to detect corruption.
    Scrub {
        id: ActionId,
        /// Whether to start at the first chunk, instead of at the durable cursor.
        restart: bool,
        /// The maximum number of chunks to hash.
        limit: usize,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionOutcome {
    /// Of [`Action::Sum`]; `None` if the store failed.
    Summed(Option<Sums>),
    /// Of [`Action::Page`]; `None` if the store failed.
    Page(Option<Page>),
    /// Of [`Action::Look`]: one for each chunk. It is [`Holds::Lacks`] if the chunk is unknown, is marked gone or has no
    /// file. Only the replicator produces [`Holds::NotMine`].
    Looked(Vec<Holds>),
    /// Of [`Action::Inspect`]; `None` if the store failed.
    Inspected(Option<StripeReport>),
    /// Of [`Action::Mend`]: one for each target. A piece that was stored on this node counts with its size.
    Mended(Vec<SendOutcome>),
    /// Of [`Action::Promise`]: one for each chunk.
    Promised(Vec<bool>),
    /// Of [`Action::References`]: one for each chunk; `None` if it is not here or the store failed.
    References(Vec<Option<Vec<Dot>>>),
    /// Of one chunk of [`Action::Send`].
    Sent(SendOutcome),
    /// Of [`Action::Fetch`]: the chunk's size if it is now stored locally.
    Fetched(Option<u64>),
    /// Of [`Action::Fetch`]: a peer has the chunk, but this node has no room for it.
    NoRoom,
    /// Of [`Action::Fetch`]: the chunk is not here, and no known version has a reference to it.
    NotNeeded {
        /// Whether such a reference may have been lost with a database.
        in_doubt: bool,
    },
    /// Of [`Action::Release`]: the bytes freed, or why the copy was kept.
    Released(Result<u64, KeepReason>),
    /// Of [`Action::Collect`]: what was freed.
    Collected {
        chunks: u64,
        /// The bytes freed.
        bytes: u64,
    },
    /// Of [`Action::Refer`]: whether all files could be examined.
    Referred(bool),
    /// Of [`Action::Recount`], whether it succeeded or not.
    Recounted,
    /// Of [`Action::Search`]; `None` if it failed.
    Searched(Option<SearchReport>),
    Rechecked(RecheckReport),
    Scrubbed(ScrubReport),
}

impl ActionOutcome {
    /// The result of an [`Action::Fetch`] that failed.
    pub const fn not_fetched(need: Need) -> Self {
        match need {
            Need::Version => Self::Fetched(None),
            Need::InDoubt => Self::NotNeeded { in_doubt: true },
            Need::Nothing => Self::NotNeeded { in_doubt: false },
        }
    }
}

/// The result of sending one chunk or shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SendOutcome {
    /// The receiver has stored it durably with its references. Holds the bytes sent, which are zero if the receiver had it.
    Stored(u64),
    /// The local copy is missing or corrupt. The executor quarantines a corrupt copy, and reports [`Input::Lost`].
    NotHere,
    /// The receiver has no room for it.
    NoRoom,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastScrub {
    pub began_ago: Duration,
    pub ended_ago: Duration,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ScrubReport {
    /// Chunks hashed.
    pub checked: u64,
    /// The corrupt chunks, which are now quarantined.
    pub bad: Vec<ChunkId>,
    /// Chunks that could not be tried since the pass began, in this step or an earlier one.
    pub untried: u64,
    /// Whether this step ended the pass.
    pub finished: bool,
}

/// The result of reading failed pieces again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecheckReport {
    /// The pieces that are intact, and count again.
    pub recovered: Vec<ChunkId>,
    /// How many still cannot be read, or could not be put back.
    pub unreadable: u64,
    /// How many fail their checksum.
    pub corrupt: u64,
    /// The last piece that was tried, if there may be more.
    pub next: Option<ChunkId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Repair has begun to copy the chunks of an absent or removed member.
    RepairStarted {
        /// That member.
        node: NodeId,
    },
    /// A copy was made.
    Moved {
        chunk: ChunkId,
        /// The node that received the copy.
        to: NodeId,
        bytes: u64,
    },
    /// The repair queue is empty again.
    Repaired {
        /// The chunks sent since the queue was last empty.
        chunks: u64,
        bytes: u64,
    },
    /// A surplus copy was deleted.
    Released { chunk: ChunkId, bytes: u64 },
    /// Garbage collection has deleted unreferenced chunks.
    Collected { chunks: u64, bytes: u64 },
    /// A pass of the scrub is over, and has tried every chunk.
    Scrubbed {
        /// Chunks hashed.
        checked: u64,
        /// Corrupt chunks found.
        bad: u64,
    },
    /// A pass of the scrub is over, but has left chunks to the next one.
    ScrubIncomplete {
        /// Chunks hashed.
        checked: u64,
        /// Corrupt chunks found.
        bad: u64,
        /// Chunks that could not be tried.
        untried: u64,
    },
    /// This node is leaving, and still holds chunks.
    Leaving {
        /// The number of chunks left to hand off.
        left: u64,
    },
    /// This node is leaving and has handed off all its chunks, so it may announce that it has left.
    Drained,
}
