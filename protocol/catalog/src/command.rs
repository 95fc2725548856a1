//! The catalog's interface: settings, the electorate, commands and their outcomes, outgoing requests, and events.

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

/// The voters on names, and whether this node may vote. The council provides it for each step.
#[derive(Clone, Debug)]
pub struct Electorate {
    /// The roster phase that every request on a name carries; `None` before admission.
    pub number: Option<u64>,
    /// All members of the roster with the database id under which each is bound.
    pub members: Arc<BTreeMap<NodeId, DatabaseId>>,
    /// The rings that must each give a majority, with their N. The current roster's is last. Until its floor is known,
    /// the previous roster's comes first (a joint quorum). Empty before admission.
    pub rings: Vec<(Ring, usize)>,
    /// `Ok` if this node may vote under its roster, otherwise what it waits for.
    pub standing: Result<(), String>,
    /// Whether peers can rely on this database: it is the latest, and has caught up at some time. This is weaker than
    /// `standing`. If nodes that are catching up did not trust each other, none might ever become ready.
    pub is_intact: bool,
    /// Whether no write can have been acknowledged without this node, as in a cluster of two.
    pub has_every_write: bool,
    /// Whether this node is sure to learn when one of its versions is superseded.
    pub ends: Ends,
    /// Whether the cluster was founded with history, which its first write then turns on.
    pub has_default_history: bool,
}

/// Whether a node is sure to learn when one of its versions is superseded. Peers keep the stub until all roster members
/// have seen it, so this holds for a node that has stayed a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ends {
    /// The node has been a member throughout, with this database.
    Met,
    /// Like `Met` if its database is the latest, which a majority has yet to confirm.
    Unproved,
    /// Peers may have garbage-collected stubs that the node has not seen.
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

    /// Whether this node is sure to learn when one of its versions is superseded.
    pub fn ends(&self) -> Ends {
        if Bug::LossSpreads.is_planted() { Ends::Missed } else { self.ends }
    }

    pub fn may_vote(&self) -> bool {
        self.standing.is_ok() || Bug::AnswerBeforeReady.is_planted()
    }

    /// Why this node may not vote yet.
    pub fn waits_for(&self) -> String {
        self.standing.clone().err().unwrap_or_default()
    }
}

/// Identifies a command. The caller chooses it, and never reuses it within a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u64);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Precondition {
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
        name: Name,
        precondition: Precondition,
        durability: Durability,
        /// The source of a move, which must have been read from a quorum. It is deleted atomically with the write.
        moved: Option<Moved>,
    },
    /// Publishes what a begun write has stored, once its chunks have their acknowledgements.
    /// A `fast` version is stored here alone until [`Command::Settle`]. Answered by
    /// [`Outcome::Published`] or [`Outcome::Refused`].
    Publish {
        /// The begun write.
        dot: Dot,
        /// The uploaded content; `None` deletes the name.
        content: Option<Content>,
        /// If the content is taken from a version of the same name, as in a restore: the identity of that version's file.
        source_file: Option<Box<Dot>>,
        /// Whether the version has [deferred references](crate::deferred).
        is_deferred: bool,
        /// The wall clock, which dates the version.
        created_at: UnixMillis,
        /// The caller, for display.
        by: Option<CallerId>,
        /// The time that the upload has left of the request's timeout. It is capped at the catalog's write timeout.
        within: Duration,
    },
    /// Aborts a begun write and closes its dot. Answered by [`Outcome::Done`].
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
        name: Name,
        /// Only this version of it.
        version: Option<Dot>,
        precondition: Precondition,
        durability: Durability,
        /// The wall clock, which dates the version.
        created_at: UnixMillis,
        /// The caller, for display.
        by: Option<CallerId>,
    },
    /// Writes a delete marker: a tombstone that is a past version too, even where nothing is live. Turns history on.
    /// Answered by [`Outcome::Published`] or [`Outcome::Refused`].
    WriteMarker {
        name: Name,
        attributes: Attributes,
        precondition: Precondition,
        /// The wall clock.
        created_at: UnixMillis,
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
        by: Option<CallerId>,
    },
    /// Reads the survivors of a name from a majority. Answered by [`Outcome::Read`] or
    /// [`Outcome::Refused`] with [`Refusal::NoQuorum`] or [`Refusal::NotReady`].
    Read {
        name: Name,
        /// The weakest acceptable consistency. A caller that writes what it reads needs a majority.
        least: Consistency,
    },
    /// Fetches all writes that are acknowledged by now, so that a listing shows them. Answered by [`Outcome::Synced`]
    /// within a second, or longer if members are distant.
    Sync,
    /// Reads [`seen_for_snapshot`](crate::relocation::seen_for_snapshot). Answered by [`Outcome::Seen`].
    SeenForSnapshot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Consistency {
    /// A majority of the home replicas answered.
    Majority,
    /// No quorum answered in time. The result is from the local catalog, and may be stale.
    Local,
}

impl Consistency {
    /// The name shown to users.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Majority => "majority",
            Self::Local => "local",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(
    clippy::large_enum_variant,
    reason = "outcomes are not stored; a box would add an allocation to each write"
)]
pub enum Outcome {
    /// The write may go on under this dot.
    Begun {
        dot: Dot,
    },
    /// The version is durable as the write asked.
    Published {
        version: Version,
        /// Home replicas that acknowledged it, or this node alone for `fast`.
        acked: Vec<NodeId>,
        /// How many home replicas there are.
        wanted: usize,
    },
    /// The survivors of a name, tombstones included; empty where a majority knows none.
    Read {
        /// The survivors, ordered by dot.
        survivors: Vec<Version>,
        /// Whether a quorum confirmed them.
        consistency: Consistency,
    },
    /// `Majority` if this node is up to date, `Local` if it could not confirm that.
    Synced(Consistency),
    /// The dots of a snapshot.
    Seen(Seen),
    /// The command succeeded without a result.
    Done,
    Refused(Refusal),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// This node is not admitted or not ready.
    #[error("this node is not ready: {0}")]
    NotReady(String),
    /// Too few home replicas answered; nothing was published and the dot is closed.
    #[error("{answered} of the {needed} needed replicas answered")]
    NoQuorum {
        /// The replicas that answered, including this node if it is one.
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
        /// The replicas that acknowledged it.
        answered: usize,
        /// The acknowledgements that were needed.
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
    pub to: NodeId,
    /// The id to pass back with the response.
    pub id: u64,
    pub request: Request,
    /// When to give up and report [`Unreachable`](kepler_types::wire::Unreachable).
    pub deadline: Instant,
}

/// A notification for the services or the council.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(clippy::large_enum_variant, reason = "it carries an `Outcome`, which is not boxed either")]
pub enum Event {
    /// A command is answered.
    Completed(CommandId, Outcome),
    /// This replica has a new surviving version, written locally or received from a peer.
    Written {
        name: Name,
        /// The version.
        dot: Dot,
        created_at: UnixMillis,
        /// Whether it is a tombstone.
        deleted: bool,
        /// The caller that wrote it.
        by: Option<CallerId>,
    },
    /// A name has just gained a second live version, concurrent with the first.
    Conflict { name: Name },
    /// This many versions were repaired, because the local disk had lost or resurrected them.
    Repaired(usize),
    /// The seen dots grew, or an exchange completed. Announce [`crate::Catalog::seen_digest`] and notify the council.
    SeenChanged,
    /// `from` holds a newer roster than this node: the council should fetch it.
    Behind {
        /// The member that has it.
        from: NodeId,
        /// Its number.
        number: u64,
    },
}
