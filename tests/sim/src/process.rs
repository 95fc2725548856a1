//! What the world needs of a node's process, so that the harness can be tried on a toy too.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::{Precondition, Refusal};
use kepler_catalog::history::{Fate, PastVersion};
use kepler_catalog::roster::recoding::Goal;
use kepler_catalog::seen::Seen;
use kepler_chunks::replicator::health::Health;
use kepler_chunks::replicator::rules::Reference;
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Dot, Moved, Version};

use super::disk::Disk;
use super::network::Place;
use crate::invariants::Invariant;

/// What time a process believes it is.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    /// Monotonic, from an origin of this run of the process.
    pub now: Instant,
    /// The wall clock: anything.
    pub wall: UnixMillis,
}

/// What a client asks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ask {
    /// Stores a value under a name.
    Put {
        name: Name,
        /// The value.
        value: ChunkId,
        precondition: Precondition,
        /// What 200 promises.
        durability: Durability,
        /// The client has no bytes: the value is what another name holds.
        hit: bool,
        /// What ends under another name.
        moved: Option<Box<Moved>>,
    },
    /// Deletes a name or one version of it.
    Delete {
        name: Name,
        /// Only this version.
        only: Option<Dot>,
        precondition: Precondition,
    },
    /// Writes a delete marker.
    WriteMarker { name: Name, attributes: Attributes, precondition: Precondition },
    /// Ends past versions, and turns history on.
    End {
        /// The name that the request is filed under; the records may be of any.
        name: Name,
        /// The records.
        dots: Vec<Dot>,
        /// How they end.
        fate: Fate,
    },
    Get {
        name: Name,
        /// Whether what is read will be written under another name.
        copied: bool,
    },
    /// Lists this name: what the node holds of it once it is up to date.
    List { name: Name },
}

impl Ask {
    pub fn name(&self) -> &Name {
        match self {
            Self::Put { name, .. }
            | Self::Delete { name, .. }
            | Self::WriteMarker { name, .. }
            | Self::End { name, .. }
            | Self::Get { name, .. }
            | Self::List { name } => name,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// 200 or 204.
    Written(Version),
    /// 200 or 404: the survivors, tombstones included.
    Read {
        /// By dot.
        survivors: Vec<Version>,
        /// No majority answered.
        local: bool,
        /// A chunk of the head that no member that answered has.
        lacking: Option<ChunkId>,
    },
    /// What a listing shows of a name.
    Listed {
        head: Option<Version>,
        /// The node could not make sure that it is up to date.
        local: bool,
        /// If not, a client is refused, as by the node's `Names::catch_up`. A new member may drop a superseded version before it
        /// has the successor.
        was_caught_up: bool,
    },
    /// Certainly not done.
    Refused(Refusal),
    /// Not done, for a reason of the harness's own: too few chunk owners answered.
    NoOwners,
}

/// What an operator asks of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Word {
    /// To leave for good; it ends with [`Output::Exit`].
    Leave,
    /// To stay after all.
    Stay,
    /// To have a member forgotten.
    Forget(Place),
    /// To send in the background at most so many bytes a second.
    Cap(u64),
    /// To have these places forgotten, and a majority with them.
    ForgetLost(u64),
    /// To keep these places on the roster, because their chunks would not fit on the others.
    Keep(u64),
    /// To change the cluster's redundancy.
    Recode(Goal),
    /// To use its chunk disk again, which was plugged back in.
    Replug,
    /// To give up its uploads, whose clients are gone.
    DropClients,
}

#[derive(Clone, Debug)]
pub enum Input<P: Process> {
    Operator(Word),
    Datagram {
        /// The node that sent it; its address is what the process sees.
        from: Place,
        bytes: Vec<u8>,
    },
    Request {
        /// Who.
        from: Place,
        /// Names the request for [`Output::Response`]; never reused.
        token: u64,
        request: P::Request,
    },
    /// A peer answered, or the deadline of a request has passed.
    Response {
        /// Who was asked.
        from: Place,
        /// The id in [`Output::Request`].
        id: u64,
        /// What was answered, if anything.
        response: Option<P::Response>,
    },
    Client {
        /// Names the operation.
        operation: u64,
        ask: Ask,
    },
    /// The instant that the process asked for has come.
    Timeout,
}

#[derive(Clone, Debug)]
pub enum Output<P: Process> {
    /// It has left the cluster and ends.
    Exit,
    Datagram {
        to: Place,
        bytes: Vec<u8>,
    },
    /// Ask a peer. Answered by exactly one [`Input::Response`], or more where messages are doubled.
    Request {
        to: Place,
        /// Comes back with the answer; never reused by this run of the process.
        id: u64,
        request: P::Request,
        /// When to give up.
        deadline: Instant,
    },
    Response {
        token: u64,
        response: P::Response,
    },
    Answer {
        operation: u64,
        answer: Box<Answer>,
    },
}

/// A chunk that a node decided to delete: it is marked gone, its file still to be unlinked.
#[derive(Clone, Debug)]
pub struct Deleted {
    pub chunk: ChunkId,
    /// The references recorded with it.
    pub dots: BTreeSet<Dot>,
    /// Because nothing refers to it; else because others own it.
    pub collected: bool,
    /// How many others must have it: N, as the node has it, and of who leaves N as it will be without those who leave.
    pub replicas: usize,
}

/// Who a node is, whatever happens to its disk.
#[derive(Clone, Debug)]
pub struct Seat {
    /// Its place in the cluster.
    pub place: Place,
    pub id: NodeId,
    /// All ids, by place.
    pub ids: Vec<NodeId>,
    /// Counts its starts; part of the seed of the process's own generator.
    pub run: u64,
    /// The seed of the whole run.
    pub seed: u64,
}

/// A step could not be made durable: the process stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Broken;

/// What a kill leaves of a node, and what may happen to it.
pub trait Durable {
    /// The power failed: what was not synced may be gone.
    fn power_cut(&mut self, random: &mut fastrand::Rng);
    /// The chunk files.
    fn disk(&mut self) -> &mut Disk;
    /// Puts a copy of the database aside.
    fn back_up(&mut self);
    /// Replaces the database by the copy, or by nothing where there is none.
    fn restore(&mut self);
    fn lose_database(&mut self);
    /// Makes the next commit fail.
    fn fail_commit(&mut self);
    fn set_commit_time(&mut self, commit: Duration);

    /// Versions stored since this was asked last.
    fn take_stored(&mut self) -> Vec<Version>;
    /// Whether a version, or what supersedes it, is durable here.
    fn knows(&self, version: &Version) -> bool;
    /// Whether a chunk would be here after a power cut.
    fn holds(&self, chunk: &ChunkId) -> bool;
    /// Whether a piece's intact bytes are on the disk, wherever the node has put them and whatever it believes.
    fn has_bytes(&self, piece: &ChunkId) -> bool {
        self.holds(piece)
    }
    /// All published survivors, by dot.
    fn survivors(&self) -> Vec<Version>;

    /// All survivors, by dot, those too that are not published.
    fn known(&self) -> Vec<Version> {
        self.survivors()
    }
    /// All past versions, by dot.
    fn past(&self) -> Vec<PastVersion> {
        Vec::new()
    }
    /// The dots that a snapshot would get here.
    fn seen_for_snapshot(&self) -> Seen {
        Seen::default()
    }
    /// The most that it sent in the background within a second, in percent of its cap.
    fn busiest(&self) -> u64 {
        0
    }
    /// How many copies it delivered that uploads still owed.
    fn delivered(&self) -> u64 {
        0
    }
    /// How many copies uploads still owe.
    fn owed(&self) -> usize {
        0
    }
    /// How many members it was asked to have forgotten and agreed to.
    fn forgotten(&self) -> u64 {
        0
    }

    /// The references recorded with a chunk.
    fn references(&self, chunk: &ChunkId) -> BTreeSet<Dot> {
        let _ = chunk;
        BTreeSet::new()
    }
    /// Whether a chunk is kept for a version, or may be: its references may have been lost.
    fn may_refer(&self, chunk: &ChunkId, dot: &Dot) -> bool {
        self.references(chunk).contains(dot)
    }
    /// The chunks that the database knows of.
    fn entered(&self) -> Vec<ChunkId> {
        Vec::new()
    }
    /// All that the database says of a chunk, for a report.
    fn row(&self, _: &ChunkId) -> String {
        String::new()
    }
    /// What was decided to be deleted since this was asked last.
    fn take_deleted(&mut self) -> Vec<Deleted> {
        Vec::new()
    }
    /// What the node itself found to be broken, by invariant.
    fn take_broken(&mut self) -> Vec<(Invariant, String)> {
        Vec::new()
    }
    /// How many copies it ever set aside because they were rotten or gone.
    fn set_aside(&self) -> u64 {
        0
    }
    /// How many pieces of refused uploads it deleted early.
    fn discarded(&self) -> u64 {
        0
    }
    /// How many chunks it wrote as shards, found as shards when it was to write them, and read from shards.
    fn coded(&self) -> [u64; 3] {
        [0; 3]
    }
    /// How many copies it ever sent in the background.
    fn pushed(&self) -> u64 {
        0
    }
}

/// A node's process: everything that a kill loses. Its effects leave it through [`Process::poll`]
/// only, after the step that made them is durable.
pub trait Process: Sized + 'static {
    /// What a kill leaves.
    type Durable: Durable;
    /// How the process is set up; the same for all nodes.
    type Config: Clone;
    /// A question to a peer.
    type Request: Clone + Debug;
    /// An answer to a peer.
    type Response: Clone + Debug;

    /// What a node has that never ran.
    fn blank(config: &Self::Config, seat: &Seat) -> Self::Durable;
    /// Starts on what is durable.
    ///
    /// # Errors
    /// The disk does not answer.
    fn start(
        config: &Self::Config,
        seat: Seat,
        durable: &mut Self::Durable,
        clocks: Clocks,
    ) -> Result<Self, Broken>;
    /// One step; what it wrote is durable when it returns.
    ///
    /// # Errors
    /// It could not be made durable: nothing of it may leave, and the process is gone.
    fn handle(
        &mut self,
        durable: &mut Self::Durable,
        clocks: Clocks,
        input: Input<Self>,
    ) -> Result<(), Broken>;
    /// What the step wants done.
    fn poll(&mut self) -> Option<Output<Self>>;
    /// When it wants [`Input::Timeout`].
    fn poll_timeout(&self) -> Option<Instant>;
    /// How long the last step's commit took.
    fn commit_time(&self, durable: &Self::Durable) -> Duration;
    /// Whether it serves clients; else why not.
    fn ready(&self) -> Result<(), String>;
    /// A fingerprint of what it believes of the members: states and incarnations.
    fn membership(&self) -> u64 {
        0
    }
    /// Its state in a few words, for whoever looks into a failure.
    fn describe(&self) -> String {
        String::new()
    }
    /// The home replicas of a name: each list must have a majority.
    fn homes(&self, name: &Name) -> Vec<Vec<Place>> {
        let _ = name;
        Vec::new()
    }
    /// The dots that its catalog has seen.
    fn seen(&self) -> Seen {
        Seen::default()
    }
    /// Whether it has reserved a name for this attempt.
    fn has_reserved(&self, _: &Dot) -> bool {
        false
    }
    /// Whether it believes that a member is working.
    fn is_working(&self, _: &NodeId) -> bool {
        true
    }
    /// The number of its roster.
    fn roster(&self) -> Option<u64> {
        None
    }
    /// The members by its roster.
    fn members(&self) -> BTreeSet<Place> {
        BTreeSet::new()
    }
    /// The members by its roster, with the databases that it binds.
    fn databases(&self) -> BTreeMap<Place, DatabaseId> {
        BTreeMap::new()
    }
    /// Whether it is on its way out for good.
    fn is_leaving(&self) -> bool {
        false
    }
    /// N, as its roster has it.
    fn replicas(&self) -> usize;
    /// The copies that its roster is set to, as far as there are members.
    fn copies(&self) -> usize {
        self.replicas()
    }
    /// N, as it is set.
    fn wanted(&self) -> usize {
        3
    }
    /// Who owns a chunk, as it sees it.
    fn owners(&self, chunk: &ChunkId) -> Vec<Place> {
        let _ = chunk;
        Vec::new()
    }
    /// How large chunks are stored, as its roster has it.
    fn redundancy(&self) -> Redundancy {
        Redundancy::Copies
    }
    /// What its replicator reports.
    fn health(&self) -> Health {
        Health::default()
    }
    /// Dots of uploads under way here.
    fn uploading(&self) -> Vec<Dot> {
        Vec::new()
    }
    /// What the best reference to a chunk is worth, as far as the node knows.
    fn worth(&self, durable: &Self::Durable, chunk: &ChunkId) -> Reference {
        let _ = (durable, chunk);
        Reference::Live
    }
}
