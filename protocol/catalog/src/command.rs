//! What goes into a catalog and comes out of it: its settings, what the services ask and are answered, what is
//! to be sent to others, and what everybody should know.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::durability::Durability;
use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::ring::Ring;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Content, Dot, Fate, Moved, Version};

use crate::message::{MAX_BATCH, Request};
use crate::seen::Seen;

/// Settings of a catalog.
#[derive(Clone, Debug)]
pub struct Config {
    /// This node.
    pub node: NodeId,
    /// How long stragglers are waited for once a majority has acknowledged (`ACK_GRACE_MS`).
    pub ack_grace: Duration,
    /// The least time between two windows of names that this node compares by fingerprints.
    pub audit_interval: Duration,
    /// The pause between two such passes over a large catalog (`SCRUB_INTERVAL_SECS`).
    pub audit_rest: Duration,
    /// The sizes of batches.
    pub limits: Limits,
}

impl Config {
    /// The defaults, for this node.
    pub fn new(node: NodeId) -> Self {
        Self {
            node,
            ack_grace: Duration::from_millis(500),
            audit_interval: Duration::from_secs(2),
            audit_rest: Duration::from_secs(7 * 86_400),
            limits: Limits::default(),
        }
    }
}

/// How much a catalog handles at a time. Nodes use the defaults; tests lower them to need several batches.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Past versions in one request that asks a peer which of them have ended.
    pub past_per_check: usize,
    /// Past versions in one part of a name, in a page of an exchange.
    pub past_per_part: usize,
    /// Past versions in one window of a review.
    pub review_window: usize,
    /// Names in one page of an exchange, and the rows that are scanned by name for it.
    pub page_names: usize,
    /// Missed rows that are read by dot for one page.
    pub search_rows: usize,
    /// The memory for the names that one peer has missed.
    pub search_bytes: usize,
    /// Requests in one message to a member; at most [`MAX_BATCH`].
    pub batch_requests: usize,
    /// Dots that are recorded as open before their uploads begin.
    pub dots_ahead: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            past_per_check: 1024,
            past_per_part: 2048,
            review_window: 512,
            page_names: 1000,
            search_rows: 2048,
            search_bytes: 8 << 20,
            batch_requests: MAX_BATCH,
            dots_ahead: 16,
        }
    }
}

/// Who votes on names, and whether this node may: what the council says at the time of a step.
#[derive(Clone, Debug)]
pub struct Electorate {
    /// The number every request on a name carries; `None` before admission.
    pub number: Option<u64>,
    /// All members of the roster with the database id under which each is bound.
    pub members: Arc<BTreeMap<NodeId, DatabaseId>>,
    /// The rings of the rosters that each must give a majority, with N: one, or two while the floor of the present
    /// roster is unknown. That of the present roster is the last. Empty before admission.
    pub rings: Vec<(Ring, usize)>,
    /// Whether this node may answer for its roster, else what it waits for.
    pub standing: Result<(), String>,
    /// Whether what this node's database says can be relied on: it is the latest, and once was
    /// caught up. Such a node may still wait for what others have seen; if nobody took its word
    /// while all wait for one another, none would ever be ready.
    pub is_intact: bool,
    /// Whether no write can have been acknowledged without this node, as in a cluster of two.
    pub has_every_write: bool,
    /// Whether this node meets the end of every version that it holds.
    pub ends: Ends,
    /// Whether the cluster was founded with history, which its first write then turns on.
    pub has_default_history: bool,
    /// Whether new versions are [dated](kepler_types::version::DATED): no member is known to run a release that ignores that.
    pub dates_versions: bool,
}

/// Whether a node meets the end of every version that it holds. The others keep what says that one has ended until
/// all members have seen it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ends {
    /// It was a member all the time, under this database.
    Met,
    /// The same, if its database is the latest: a majority has still to say so.
    Unproved,
    /// Others may have forgotten some by now.
    Missed,
}

/// The home replicas of a name under one roster, and how many of them are a majority.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomeList {
    /// The preference list of the name over the roster, dead members included.
    pub nodes: Vec<NodeId>,
    /// floor(N/2) + 1.
    pub majority: usize,
}

impl Electorate {
    /// The home lists of a name, one for each ring.
    pub fn homes(&self, name: &Name) -> Vec<HomeList> {
        let lists = self.rings.iter().map(|(ring, replicas)| ring.owners(name.key(), *replicas));
        lists.map(|nodes| HomeList { majority: nodes.len() / 2 + 1, nodes }).collect()
    }

    /// Whether this node meets the end of every version that it holds.
    pub fn ends(&self) -> Ends {
        if Bug::LossSpreads.is_planted() { Ends::Missed } else { self.ends }
    }

    /// Whether this node may vote.
    pub fn may_vote(&self) -> bool {
        self.standing.is_ok() || Bug::AnswerBeforeReady.is_planted()
    }

    /// What this node waits for until it may.
    pub fn waits_for(&self) -> String {
        self.standing.clone().err().unwrap_or_default()
    }
}

/// Names one command until it is answered; drawn by the caller, never reused in a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u64);

/// What must hold of a name for a write to happen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Precondition {
    /// Nothing: the write is not fenced.
    #[default]
    None,
    /// `If-Match`: the head has this dot.
    Head(Dot),
    /// `If-None-Match: *`: no live version.
    Absent,
}

/// A request of the services. Every command is answered by exactly one [`Outcome`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Reserves a dot for a write of `name` and begins to read the name from a majority.
    /// Answered by [`Outcome::Begun`] or [`Outcome::Refused`] as soon as the dot is durable.
    Begin {
        /// The name to be written.
        name: Name,
        /// What must hold.
        precondition: Precondition,
        /// What the write must reach.
        durability: Durability,
        /// What is moved here: it ends when the write is published, and neither happens without the other. It must have
        /// been read from a majority.
        moved: Option<Moved>,
    },
    /// Publishes what a begun write has stored, once its chunks have their acknowledgements.
    /// A `fast` version is stored here alone until [`Command::Settle`]. Answered by
    /// [`Outcome::Published`] or [`Outcome::Refused`].
    Publish {
        /// The begun write.
        dot: Dot,
        /// What was stored; `None` deletes the name.
        content: Option<Content>,
        /// If the content is taken from a version of the same name, as in a restore: the identity of that version's file.
        source_file: Option<Box<Dot>>,
        /// The wall clock, which dates the version.
        created_at: UnixMillis,
        /// Who has it done, for display.
        by: Option<CallerId>,
        /// How long it may take: what the chunks have left of the time until a refusal. Never more
        /// than the catalog's own write timeout.
        within: Duration,
    },
    /// Gives a begun write up and closes its dot. Answered by [`Outcome::Done`].
    Abort {
        /// The begun write.
        dot: Dot,
    },
    /// Every chunk of a `fast` version has a majority of its owners: publish it to the home
    /// replicas. Answered by [`Outcome::Done`]; harmless to repeat.
    Settle {
        /// The version.
        dot: Dot,
    },
    /// Writes a tombstone. With `version`, supersedes that version alone. Answered by
    /// [`Outcome::Published`] or [`Outcome::Refused`].
    Delete {
        /// The name to delete.
        name: Name,
        /// Only this version of it.
        version: Option<Dot>,
        /// What must hold.
        precondition: Precondition,
        /// What the tombstone must reach.
        durability: Durability,
        /// The wall clock, which dates the version.
        created_at: UnixMillis,
        /// Who has it done, for display.
        by: Option<CallerId>,
    },
    /// Writes a delete marker: a tombstone that is a past version too, even where nothing is live. Turns history on.
    /// Answered by [`Outcome::Published`] or [`Outcome::Refused`].
    Mark {
        /// The name to delete.
        name: Name,
        /// The attributes of the marker.
        attributes: Attributes,
        /// What must hold.
        precondition: Precondition,
        /// The wall clock.
        created_at: UnixMillis,
        /// The caller.
        by: Option<CallerId>,
    },
    /// Ends past versions, and turns history on; without dots it does only that. A version that is still live or unknown
    /// leaves no past version later. Answered by [`Outcome::Published`] or [`Outcome::Refused`].
    End {
        /// The past versions; at most [`MAX_ENDED`](kepler_types::version::MAX_ENDED).
        dots: Vec<Dot>,
        /// How they end.
        fate: Fate,
        /// The wall clock.
        created_at: UnixMillis,
        /// The caller.
        by: Option<CallerId>,
    },
    /// Reads the survivors of a name from a majority. Answered by [`Outcome::Read`] or
    /// [`Outcome::Refused`] with [`Refusal::NoQuorum`] or [`Refusal::NotReady`].
    Read {
        /// The name.
        name: Name,
        /// What the answer must be worth: whoever writes what it reads needs a majority.
        least: Consistency,
    },
    /// Takes over what any member has acknowledged by now, so that a listing shows it. Answered by [`Outcome::Synced`]
    /// within a second.
    Sync,
    /// Reads [`seen_for_snapshot`](crate::relocation::seen_for_snapshot). Answered by [`Outcome::Seen`].
    SeenForSnapshot,
}

/// How much an answer to a read can be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// A majority of the home replicas answered.
    Majority,
    /// None answered in time; a survivor was known here. It may have been replaced or deleted since.
    Local,
}

impl Consistency {
    /// What people are told.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Local => "local",
        }
    }
}

/// The answer to a command.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "outcomes are not stored; a box would add an allocation to each write"
)]
pub enum Outcome {
    /// The write may go on under this dot.
    Begun {
        /// Its name.
        dot: Dot,
    },
    /// The version is durable as the write asked.
    Published {
        /// The version.
        version: Version,
        /// Home replicas that acknowledged it, or this node alone for `fast`.
        acked: Vec<NodeId>,
        /// How many home replicas there are.
        wanted: usize,
    },
    /// The survivors of a name, tombstones included; empty where a majority knows none.
    Read {
        /// By dot.
        survivors: Vec<Version>,
        /// Who answered.
        consistency: Consistency,
    },
    /// This node is up to date, or could not make sure of it.
    Synced(Consistency),
    /// The dots of a snapshot.
    Seen(Seen),
    /// There is nothing to say.
    Done,
    /// It was not done.
    Refused(Refusal),
}

/// Why a command was not done.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node is not admitted or not ready.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// Too few home replicas answered; nothing was published and the dot is closed.
    #[error("{answered} of the {needed} needed replicas answered")]
    NoQuorum {
        /// Who answered, this node included where it is a home replica.
        answered: usize,
        /// The majority, or N for `all`.
        needed: usize,
    },
    /// The base of a conditional write is gone.
    #[error("the file was changed concurrently")]
    PreconditionFailed {
        /// The head now, if there is one.
        head: Option<Dot>,
    },
    /// Published, but not known to have reached its durability: it may surface.
    #[error("the write may or may not have been stored: {answered} of the {needed} needed replicas answered")]
    Unknown {
        /// The version.
        dot: Dot,
        /// Who acknowledged it.
        answered: usize,
        /// Who was needed.
        needed: usize,
    },
    /// There is no such live name or version.
    #[error("there is no such file")]
    NotFound,
    /// The name has too many concurrent versions.
    #[error("the name has too many concurrent versions: delete or overwrite some first")]
    TooManyConflicts,
    /// There is no such begun write: it was aborted, or this node restarted.
    #[error("no such write is in progress")]
    NotBegun,
}

/// A request that is to be sent to a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transmit {
    /// The member.
    pub to: NodeId,
    /// Names the request; hand it back with the answer.
    pub id: u64,
    /// The request.
    pub request: Request,
    /// When to give up and report [`Unreachable`](kepler_types::wire::Unreachable).
    pub deadline: Instant,
}

/// What the services and the council should know.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "it carries an `Outcome`, which is not boxed either")]
pub enum Event {
    /// A command is answered.
    Completed(CommandId, Outcome),
    /// A version survives here that did not before: written here (its dot's node is this one) or
    /// learnt.
    Written {
        /// The name.
        name: Name,
        /// The version.
        dot: Dot,
        /// When it was written.
        created_at: UnixMillis,
        /// Whether it is a tombstone.
        deleted: bool,
        /// Who had it written.
        by: Option<CallerId>,
    },
    /// A name has a second live version since just now, concurrent with the first.
    Conflict {
        /// The name.
        name: Name,
    },
    /// So many versions were put back that this node's disk had lost, or dropped that it had brought back.
    Repaired(usize),
    /// More is seen than before, or a peer's catalog was gone through to its end: announce
    /// [`crate::Catalog::seen_digest`] and tell the council.
    SeenChanged,
    /// `from` holds a newer roster than this node: the council should fetch it.
    Behind {
        /// Who has it.
        from: NodeId,
        /// Its number.
        number: u64,
    },
}
