//! The state of an operation: one command that this node coordinates.
//!
//! An operation goes through stages. Each sends requests to the home replicas of a name until it has its quorums or
//! times out. `read`, `reserve` and `publish` define the requests of the stages. `drive` retries and backs off for all.

use std::collections::{BTreeMap, BTreeSet};

use kepler_types::access::CallerId;
use kepler_types::durability::Durability;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::version::{Content, Dot, Moved, Note, Version};

use crate::command::{CommandId, Consistency, Electorate, HomeList, Precondition, Refusal};
use crate::storage::Survivor;

/// The most concurrent operations. Further commands are refused.
pub(crate) const MAX_OPERATIONS: usize = 8192;

/// The kind of an operation.
#[derive(Clone, Debug)]
pub(crate) enum Goal {
    Read {
        least: Consistency,
    },
    /// A write whose upload is still running.
    Upload,
    /// Without content it deletes the name.
    Write {
        content: Option<Content>,
        created_at: UnixMillis,
        by: Option<CallerId>,
    },
    /// Deletes the live versions of the name, or only `version`.
    Delete {
        version: Option<Dot>,
        created_at: UnixMillis,
        by: Option<CallerId>,
    },
}

/// The request state of one home replica within a stage.
#[derive(Clone, Debug, Default)]
pub(crate) struct Target {
    /// Unanswered requests of this stage. A late answer is as good as a timely one.
    pub requests: Vec<u64>,
    /// The newest request and when it was sent; `None` if none is awaited.
    pub waiting: Option<(u64, Instant)>,
    /// No request is sent before this time, for backoff or hedging.
    pub not_before: Option<Instant>,
    /// Failures in a row.
    pub failures: u32,
}

/// One command in progress.
#[derive(Clone, Debug)]
pub(crate) struct Operation {
    /// The command to answer; `None` during an upload, and for background publishing.
    pub command: Option<CommandId>,
    pub name: Name,
    pub goal: Goal,
    pub precondition: Precondition,
    /// The source of a move.
    pub moved: Option<Moved>,
    /// The history note of the tombstone that is written.
    pub note: Option<Note>,
    /// The identity of the file whose version is written again under its name.
    pub source_file: Option<Box<Dot>>,
    /// Whether the version has [deferred references](crate::deferred).
    pub is_deferred: bool,
    pub durability: Durability,
    /// The dot of the new version. A delete gets one only once it has found something to delete.
    pub dot: Option<Dot>,
    pub number: Option<u64>,
    pub homes: Vec<HomeList>,
    /// The responses that the durability level needs, under the last roster that gave the name home replicas.
    pub needed: usize,
    pub targets: BTreeMap<NodeId, Target>,
    pub stage: Stage,
    /// The survivors that the last quorum read found, plus this node's unpublished `fast` ones; `None` without a read.
    /// A quorum must know a version before it is superseded. Otherwise a replica could get the successor alone, and
    /// still show what the missing version had superseded. This is a snapshot: a version that another local operation
    /// supersedes meanwhile is superseded here too, because that operation may yet be lost.
    pub agreed: Option<BTreeMap<Dot, Survivor>>,
    /// The deadline of the current stage.
    pub deadline: Option<Instant>,
    /// The deadline of the whole operation.
    pub end: Option<Instant>,
    /// The operation's entry in the catalog's `alarms`.
    pub alarm: Option<Instant>,
}

impl Operation {
    pub fn new(
        command: Option<CommandId>,
        name: Name,
        goal: Goal,
        precondition: Precondition,
        durability: Durability,
    ) -> Self {
        Self {
            command,
            name,
            goal,
            precondition,
            moved: None,
            note: None,
            source_file: None,
            is_deferred: false,
            durability,
            dot: None,
            number: None,
            homes: Vec::new(),
            needed: 1,
            targets: BTreeMap::new(),
            stage: Stage::Idle { read_at: None },
            agreed: None,
            deadline: None,
            end: None,
            alarm: None,
        }
    }

    /// Takes the stage out, so that it can be changed while the operation is borrowed. The caller puts it back, enters
    /// another, or finishes the operation.
    pub const fn take_stage(&mut self) -> Stage {
        std::mem::replace(&mut self.stage, Stage::Idle { read_at: None })
    }

    /// Whether the write is conditional, or a move, and so needs reservations.
    pub fn is_fenced(&self) -> bool {
        self.precondition != Precondition::None || self.moved.is_some()
    }

    /// The names that it reserves and writes.
    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.moved.iter().map(|moved| &moved.name).chain([&self.name])
    }

    /// The home lists in each of which it needs a majority. Those of its own name come last.
    pub fn home_lists(&self, electorate: &Electorate) -> Vec<HomeList> {
        self.names().flat_map(|name| electorate.homes(name)).collect()
    }

    /// The failure of a write whose version is published, and may surface.
    pub fn unknown(&self, publishing: &PublishPhase) -> Refusal {
        let (answered, needed) = self.shortfall(publishing.counted());
        Refusal::Unknown { dot: publishing.version.dot, answered, needed }
    }

    /// Ends the hedging delay of the replicas that were held back. Returns whether there were any.
    pub fn hedge_now(&mut self) -> bool {
        let spared = self.targets.values_mut().filter(|target| target.failures == 0);
        spared.filter_map(|target| target.not_before.take()).count() > 0
    }

    /// Whether `node` is on any of the operation's home lists.
    pub fn is_home(&self, node: &NodeId) -> bool {
        self.homes.iter().any(|list| list.nodes.contains(node))
    }

    /// N: the number of home replicas under the current roster.
    pub fn wanted(&self) -> usize {
        self.homes.last().map_or(0, |list| list.nodes.len())
    }

    /// How many replicas of the current list have answered, and how many the durability level needs. If those suffice,
    /// it counts another list that lacks its majority.
    pub fn shortfall(&self, tally: &Tally) -> (usize, usize) {
        let answered = |list: &HomeList| list.nodes.iter().filter(|node| tally.has(node)).count();
        let current = (self.homes.last().map_or(0, answered), self.needed);
        let majorities = self.homes.iter().map(|list| (answered(list), list.majority));
        [current]
            .into_iter()
            .chain(majorities)
            .find(|(answered, needed)| answered < needed)
            .unwrap_or(current)
    }

    /// The refusal for a missed quorum, or `NotReady` if this node is not admitted yet.
    pub fn too_few(&self, electorate: &Electorate, tally: &Tally) -> Refusal {
        if self.homes.is_empty() {
            return Refusal::NotReady(electorate.waits_for());
        }
        let (answered, needed) = self.shortfall(tally);
        Refusal::NoQuorum { answered, needed }
    }

    /// Whether all replicas of the present list are in the tally.
    pub fn has_all(&self, tally: &Tally) -> bool {
        self.homes.last().is_some_and(|list| list.nodes.iter().all(|node| tally.has(node)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// It waits for a response or a timer.
    Waiting,
    /// Its state changed: advance it again.
    Moved,
    /// It is complete and can be removed.
    Finished,
}

/// The stage of an operation, with the responses collected in it.
#[derive(Clone, Debug)]
pub(crate) enum Stage {
    /// The upload is still running. `read_at` is when the name was last read.
    Idle {
        read_at: Option<Instant>,
    },
    /// The quorum read, with each replica's response.
    Reading(BTreeMap<NodeId, Answer>),
    Reserving(ReservePhase),
    Publishing(Box<PublishPhase>),
}

impl Stage {
    /// The start of the quorum read.
    pub const READING: Self = Self::Reading(BTreeMap::new());

    /// The same stage without its responses, to be repeated under a new roster.
    pub fn restarted(&self) -> Self {
        match self {
            Self::Idle { read_at } => Self::Idle { read_at: *read_at },
            Self::Reading(_) => Self::READING,
            Self::Reserving(ReservePhase { attempts, .. }) => {
                Self::Reserving(ReservePhase { attempts: *attempts, ..ReservePhase::default() })
            }
            Self::Publishing(publishing) => {
                let verdicts = publishing.verdicts.as_ref().map(|_| Verdicts::new());
                Self::publishing(publishing.version.clone(), publishing.ended.clone(), verdicts)
            }
        }
    }

    /// The start of publishing. `verdicts` has the replicas' reservations if the write is conditional.
    pub fn publishing(version: Version, ended: Option<Box<Version>>, verdicts: Option<Verdicts>) -> Self {
        Self::Publishing(Box::new(PublishPhase {
            version,
            ended,
            verdicts,
            acks: Tally::default(),
            votes: Tally::default(),
            refused: BTreeSet::new(),
            grace_end: None,
        }))
    }
}

/// One replica's responses to a read, accumulated.
#[derive(Clone, Debug, Default)]
pub(crate) struct Answer {
    pub holds: BTreeSet<Dot>,
    /// The dots that the replica has reported as surviving or as superseded.
    pub covered: BTreeSet<Dot>,
    /// Whether it contradicts what this node knows.
    pub is_disputed: bool,
    pub rounds: u32,
}

/// A replica's response to an attempt at a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Reserved,
    Voted,
    /// Another attempt has the reservation.
    Held,
    /// The base version does not survive on the replica.
    Gone,
}

/// The verdict of each replica that has responded.
pub(crate) type Verdicts = BTreeMap<NodeId, Verdict>;

/// The state of the reservation stage.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReservePhase {
    pub verdicts: Verdicts,
    /// How often the attempt backed off.
    pub attempts: u32,
    /// The end of the current backoff.
    pub resume: Option<Instant>,
}

impl ReservePhase {
    /// The replicas that gave one of these verdicts.
    pub fn tally(&self, accepted: &[Verdict]) -> Tally {
        let mut tally = Tally::default();
        self.verdicts.iter().filter(|(_, v)| accepted.contains(v)).for_each(|(node, _)| tally.add(*node));
        tally
    }
}

/// The state of the publishing stage: the version, and the replicas that have stored it.
#[derive(Clone, Debug)]
pub(crate) struct PublishPhase {
    pub version: Version,
    /// In a move, the tombstone of the old name.
    pub ended: Option<Box<Version>>,
    /// In a conditional write, what the replicas said to the attempt.
    pub verdicts: Option<Verdicts>,
    pub acks: Tally,
    pub votes: Tally,
    pub refused: BTreeSet<NodeId>,
    /// Set once the durability is reached: stragglers are waited for until then.
    pub grace_end: Option<Instant>,
}

impl PublishPhase {
    /// The responses that count toward the quorum: votes in a conditional write, otherwise acknowledgements.
    pub const fn counted(&self) -> &Tally {
        if self.verdicts.is_some() { &self.votes } else { &self.acks }
    }
}

/// The number of responses of one kind from each node. A quorum counts each node once.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tally(pub BTreeMap<NodeId, usize>);

impl Tally {
    pub fn add(&mut self, node: NodeId) {
        *self.0.entry(node).or_default() += 1;
    }

    pub fn has(&self, node: &NodeId) -> bool {
        self.0.contains_key(node)
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.0.keys().copied().collect()
    }
}
