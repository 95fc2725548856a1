//! What a replicator is told, at its start and later, and what it wants done.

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
use super::message::{Answer, Holds, Inspected, Item, Question, Vouch};
use super::rules::{Claim, Databases, GcGrace, Kept, PROMISE};
use super::sums::{Cuts, PassScope, Sums};
use crate::throttle::Pace;

/// Settings; durations are running time.
#[derive(Clone, Copy, Debug)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// `REPAIR_DELAY_SECS`: how long a dead member keeps its place before its chunks are copied.
    pub repair_delay: Duration,
    /// `HANDOFF_GRACE_SECS`: how long a superfluous copy is kept.
    pub handoff_grace: Duration,
    /// `PROMISE_SECS`: how long owners are asked to keep a chunk when this node releases its copy. At most [`PROMISE`].
    pub promise: Duration,
    /// `GC_GRACE_SECS`: how long a chunk is kept after its last reference ended.
    pub gc_grace: GcGrace,
    /// `INVENTORY_INTERVAL_SECS`: between two passes over the disk.
    pub inventory_interval: Duration,
    /// `SCRUB_INTERVAL_SECS`: for one pass of re-hashing.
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

/// Names an action until it is done; never reused by a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ActionId(pub u64);

/// What a replicator is told.
#[derive(Clone, Debug)]
pub enum Input {
    /// Who is here has changed.
    View(Arc<View>),
    /// A decided roster was adopted.
    Roster(Roster),
    /// The most bytes that any one member is known to hold.
    MostHeld(u64),
    /// Whether the catalog is ready: as the council's standing.
    Ready(bool),
    /// A peer asks; answered by one [`Action::Answer`].
    Question {
        /// Who, as the transport proved.
        from: NodeId,
        /// Comes back with the answer.
        token: u64,
        /// What.
        question: Question,
    },
    /// A peer answered, or did not.
    Answer {
        /// The [`Action::Ask`].
        id: ActionId,
        /// The answer.
        result: Result<Answer, Unreachable>,
    },
    /// An action was carried out.
    Done {
        /// The action.
        id: ActionId,
        /// What came of it.
        done: Done,
    },
    /// Somebody found that this node's copy is gone or rotten, and set it aside: fetch it.
    Lost(ChunkId),
    /// A reader or writer found that the stripe of this piece lacks a shard or a reference.
    Review(ChunkId),
    /// A piece has failed two reads in a row, and was marked as [unreadable](super::holding::Holding::unreadable).
    Unreadable(ChunkId),
    /// A piece that is marked as unreadable was read intact, so the others may have recovered too.
    Readable,
    /// One of the node's disks was lost or came back with its chunks: what the last pass counted is void.
    DiskChanged,
    /// Copies that are to be coded have arrived since the last pass, and an operator waits for their conversion.
    Uncoded,
    /// An operator steers repair. Paused, nothing is sent, fetched or deleted; to start it begins a pass over the disk now.
    Repair(api::Action),
    /// The same of the scrub. Paused, nothing is hashed; to start it hashes all chunks now, as fast as the disk gives.
    Scrub(api::Action),
    /// At the start: an earlier process completed a scrub, and no other has begun since.
    LastScrub(LastScrub),
}

/// What a replicator wants done; see the table in the [module](super).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Bring the sums of the settled chunks up to date, and read them.
    Sum {
        /// The action.
        id: ActionId,
        /// Where ranges must end.
        cuts: Cuts,
        /// Whether ended references may be deleted.
        may_prune: bool,
    },
    /// Read what the disk holds.
    Page {
        /// The action.
        id: ActionId,
        /// Where settled chunks are read too.
        scope: PassScope,
        /// The last chunk of the page before; none for the first.
        after: Option<ChunkId>,
    },
    /// Keep these marks.
    Note(Note),
    /// Ask a peer.
    Ask {
        /// The action.
        id: ActionId,
        /// The peer.
        to: NodeId,
        /// What.
        question: Question,
        /// After so long report [`Unreachable`].
        deadline: Duration,
    },
    /// Answer a peer.
    Answer {
        /// The question's.
        token: u64,
        /// What.
        answer: Answer,
    },
    /// Look which of these chunks are here.
    Look {
        /// The action.
        id: ActionId,
        /// With the references that the asker knows.
        items: Vec<Item>,
    },
    /// Look up the pieces that are here of these chunks, and whether there is room for another.
    Inspect {
        /// The action.
        id: ActionId,
        /// Ids of whole chunks.
        chunks: Vec<ChunkId>,
    },
    /// Bring pieces of a chunk to their owners, each with the references of all pieces that are here.
    Mend {
        /// The action.
        id: ActionId,
        /// The whole chunk.
        chunk: ChunkId,
        /// The pieces that exist, with their holders. This node is one.
        holders: Vec<(NodeId, ChunkId)>,
        /// The pieces to bring, with their owners, of which this node may be one. An owner that holds its piece gets only the
        /// references.
        targets: Vec<(NodeId, ChunkId)>,
        /// How fast.
        pace: Pace,
    },
    /// Promise to keep chunks.
    Promise {
        /// The action.
        id: ActionId,
        /// The chunks, with references to be adopted.
        vouches: Vec<Vouch>,
    },
    /// Read the references of chunks.
    References {
        /// The action.
        id: ActionId,
        /// The chunks.
        chunks: Vec<ChunkId>,
    },
    /// Send a chunk, or many small ones together.
    Send {
        /// The chunks; each is an action of its own.
        chunks: Vec<(ActionId, ChunkId)>,
        /// To whom.
        to: NodeId,
        /// How fast.
        pace: Pace,
    },
    /// Fetch a chunk.
    Fetch {
        /// The action.
        id: ActionId,
        /// The chunk.
        chunk: ChunkId,
        /// Who should have it, most likely first.
        from: Vec<NodeId>,
    },
    /// Delete a copy that its owners vouched for.
    Release {
        /// The action.
        id: ActionId,
        /// What it rests on.
        claim: Claim,
    },
    /// Delete chunks that nothing refers to.
    Collect {
        /// The action.
        id: ActionId,
        /// The chunks.
        chunks: Vec<ChunkId>,
    },
    /// Record the references that known versions have to chunks in doubt. The chunks stay in doubt.
    Refer {
        /// The action.
        id: ActionId,
    },
    /// Find the references again that were lost with a database: record those that surviving versions have to chunks
    /// here; then the references of each chunk are known again.
    Recount {
        /// The action.
        id: ActionId,
    },
    /// Look in all files for chunks that belong here, are unknown here and nobody has: then [`Input::Lost`] for each. Not
    /// where that was done for these members before, by an earlier process too.
    Search {
        /// The action.
        id: ActionId,
        /// The members' databases, as the roster binds them.
        members: Databases,
    },
    /// Quarantine an unreadable piece whose stripe is complete without it, unless it can be read by now; then [`Input::Lost`].
    SetAside {
        /// The piece.
        chunk: ChunkId,
    },
    /// Read some pieces again that are marked as unreadable, or are needed and exist only in the quarantine.
    Recheck {
        /// The action.
        id: ActionId,
        /// [`Rechecked::next`] of the step before.
        after: Option<ChunkId>,
    },
    /// Compare a local shard with what its chunk encodes to, and replace it if it differs.
    Rebuild {
        /// The shard.
        shard: ChunkId,
    },
    /// Hash chunks again.
    Scrub {
        /// The action.
        id: ActionId,
        /// Where to go on: from the first chunk, or after where the last one ended (kept on disk).
        restart: bool,
        /// How many at most.
        limit: usize,
    },
}

/// What came of an action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Done {
    /// Of [`Action::Sum`]; `None` if the store failed.
    Summed(Option<Sums>),
    /// Of [`Action::Page`]; `None` if the store failed.
    Page(Option<Page>),
    /// Of [`Action::Look`]: one for each, [`Holds::Lacks`] where the chunk is not here, is marked gone,
    /// or has no file. ([`Holds::NotMine`] is said by the machine.)
    Looked(Vec<Holds>),
    /// Of [`Action::Inspect`]; `None` if the store failed.
    Inspected(Option<Inspected>),
    /// Of [`Action::Mend`]: one for each target. A piece that was stored on this node counts with its size.
    Mended(Vec<Sent>),
    /// Of [`Action::Promise`]: one for each chunk.
    Promised(Vec<bool>),
    /// Of [`Action::References`]: one for each chunk; `None` if it is not here or the store failed.
    References(Vec<Option<Vec<Dot>>>),
    /// Of one chunk of [`Action::Send`].
    Sent(Sent),
    /// Of [`Action::Fetch`]: its size, if it is here now.
    Fetched(Option<u64>),
    /// Of [`Action::Fetch`]: a peer has the chunk, but this node has no room for it.
    NoRoom,
    /// Of [`Action::Fetch`]: the chunk is not here, and no known version has a reference to it.
    NotNeeded {
        /// Whether such a reference may have been lost with a database.
        in_doubt: bool,
    },
    /// Of [`Action::Release`]: the bytes freed, or why it stays.
    Released(Result<u64, Kept>),
    /// Of [`Action::Collect`]: what was freed.
    Collected {
        /// Chunks.
        chunks: u64,
        /// Bytes.
        bytes: u64,
    },
    /// Of [`Action::Refer`]: whether all files could be looked at.
    Referred(bool),
    /// Of [`Action::Recount`], whether it succeeded or not.
    Recounted,
    /// Of [`Action::Search`]: whether all files could be looked at.
    Searched(bool),
    /// Of [`Action::Recheck`].
    Rechecked(Rechecked),
    /// Of [`Action::Scrub`].
    Scrubbed(Scrubbed),
}

impl Done {
    /// The result of an [`Action::Fetch`] that failed.
    pub const fn not_fetched(need: Need) -> Self {
        match need {
            Need::Version => Self::Fetched(None),
            Need::InDoubt => Self::NotNeeded { in_doubt: true },
            Need::Nothing => Self::NotNeeded { in_doubt: false },
        }
    }
}

/// What came of a sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    /// It is durable there with its references; so many bytes went over the wire, none where it was held.
    Stored(u64),
    /// It is not here any more, or not intact: the latter was set aside and [`Input::Lost`] is told.
    NotHere,
    /// It did not get there.
    Failed,
}

/// When the last complete scrub ran.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastScrub {
    /// The time since it began.
    pub began_ago: Duration,
    /// The time since it ended.
    pub ended_ago: Duration,
}

/// What a step of the scrub found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scrubbed {
    /// Chunks hashed.
    pub checked: u64,
    /// Rotten ones, set aside.
    pub bad: Vec<ChunkId>,
    /// Chunks that could not be tried since the pass began, in this step or an earlier one.
    pub untried: u64,
    /// Whether that was the last.
    pub finished: bool,
}

/// What came of reading failed pieces again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rechecked {
    /// The pieces that are intact, and count again.
    pub recovered: Vec<ChunkId>,
    /// How many still cannot be read, or could not be put back.
    pub unreadable: u64,
    /// How many fail their checksum.
    pub corrupt: u64,
    /// The last piece that was tried, if there may be more.
    pub next: Option<ChunkId>,
}

/// What people are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Chunks of a member that is gone are being copied, so many as known so far.
    RepairStarted {
        /// Who is gone.
        node: NodeId,
    },
    /// A copy was made.
    Moved {
        /// The chunk.
        chunk: ChunkId,
        /// Where.
        to: NodeId,
        /// Its bytes.
        bytes: u64,
    },
    /// Nothing is left to be sent.
    Repaired {
        /// Chunks sent since there was nothing.
        chunks: u64,
        /// Their bytes.
        bytes: u64,
    },
    /// A superfluous copy was deleted.
    Released {
        /// The chunk.
        chunk: ChunkId,
        /// Its bytes.
        bytes: u64,
    },
    /// Chunks that nothing refers to were deleted.
    Collected {
        /// How many.
        chunks: u64,
        /// Their bytes.
        bytes: u64,
    },
    /// A pass of the scrub is over, and has tried every chunk.
    Scrubbed {
        /// Chunks hashed.
        checked: u64,
        /// Rotten ones.
        bad: u64,
    },
    /// A pass of the scrub is over, but has left chunks to the next one.
    ScrubIncomplete {
        /// Chunks hashed.
        checked: u64,
        /// Rotten ones.
        bad: u64,
        /// Chunks that could not be tried.
        untried: u64,
    },
    /// This node is leaving, and so many chunks are left here.
    Leaving {
        /// How many.
        left: u64,
    },
    /// This node was leaving and every chunk has its copies elsewhere: it may say that it left.
    Drained,
}
