//! Pure predicates that decide whether a piece (a copy or a shard) may be deleted or promised.
//!
//! The store evaluates them *inside* the transaction that marks the chunk *gone* or records the promise, on facts read in
//! that transaction. The replicator's earlier knowledge is only a reason to try.
//!
//! Concurrent releases cannot delete the last replicas. A releasing node holds promises from all N owners, each given after
//! hashing the copy. It acts on them less than [`PROMISE_VALID`] after it sent the request. An owner that promised neither
//! releases nor collects the chunk for [`PROMISE`], which is longer, and never promises a chunk that is marked gone. So N
//! other copies exist at the instant of a release, and none can be deleted before it ends. The same holds for k+m distinct
//! shards in place of N copies, whichever form is released, and whether owners or stand-ins hold them. Promises in quick
//! succession may share one hash of an unchanged file.
//!
//! The requester determines both periods. It may ask for a [shorter promise](crate::replicator::interface::message::Vouch::period), and then relies
//! on it for [half of that time](valid_for). So members with different settings are safe together.
//!
//! A leaving node may also [hand a shard over](crate::coding::stripe::Stripe::hand_over) against one promise for the very same shard. That
//! loses no shard, whether the chunk is garbage or its other holders return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_catalog::roster::Roster;
use kepler_catalog::seen::Seen;
use kepler_types::chunk::ChunkId;
use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::Shard;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Origin};
use kepler_types::view::View;

/// How long an owner keeps a chunk that it has promised. A restart begins the period again. This is the default and the
/// maximum of `PROMISE_SECS`.
pub const PROMISE: Duration = Duration::from_secs(120);

/// For how long a promise of the default length may be acted upon.
pub const PROMISE_VALID: Duration = valid_for(PROMISE);

/// For how long a promise of this length may be acted upon, counted from *sending* the question.
pub const fn valid_for(period: Duration) -> Duration {
    Duration::from_secs(period.as_secs() / 2)
}

/// The state of a reference, according to the local catalog.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference {
    /// A surviving version has the dot.
    Live,
    /// The dot is unknown. Its upload is still running, or its version has not arrived yet.
    Unseen,
    /// The dot was never seen, and the roster has dropped the database of its log. It counts as ended, but with a longer
    /// [grace period](GcGrace), because a removed member may return with the version.
    Lost,
    /// The dot was seen and no version that has it survives.
    Ended,
}

impl Reference {
    /// Judges a reference. `survives`: a surviving version, published or not, has the dot.
    /// `declared`: the roster has [dropped](is_dropped) the database of the dot's log.
    pub fn judge(dot: &Dot, seen: &Seen, survives: bool, declared: bool) -> Self {
        if survives {
            Self::Live
        } else if seen.contains(dot) || Bug::UnseenIsEnded.is_planted() {
            Self::Ended
        } else if declared {
            if Bug::LostIsEnded.is_planted() { Self::Ended } else { Self::Lost }
        } else {
            Self::Unseen
        }
    }

    /// Whether the reference no longer keeps its chunk.
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Lost | Self::Ended)
    }
}

/// How long garbage collection keeps an unreferenced chunk, in running time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GcGrace {
    /// `GC_GRACE_SECS`.
    pub ended: Duration,
    /// The period for a chunk with a [lost](Reference::Lost) reference.
    pub lost: Duration,
}

impl GcGrace {
    /// A chunk with a lost reference is kept 100 times as long: at least 100 s, and four days by default. That costs little
    /// space, because it affects only the writes that were running when a member disappeared.
    pub fn new(ended: Duration) -> Self {
        Self { ended, lost: ended.max(Duration::from_secs(1)).saturating_mul(100) }
    }

    /// The period for a chunk. `lost` says whether it has a lost reference.
    pub const fn of(&self, lost: bool) -> Duration {
        if lost { self.lost } else { self.ended }
    }
}

/// Databases of members, as rosters bind them.
pub type Databases = BTreeMap<NodeId, DatabaseId>;

/// The databases that a roster binds.
pub fn databases(roster: &Roster) -> Databases {
    roster.members.iter().map(|(node, entry)| (*node, entry.database)).collect()
}

/// The nodes that have had a database dropped from the roster, each with its current database.
pub type DroppedDatabases = BTreeMap<NodeId, Option<DatabaseId>>;

/// Extends `known` for a change of the roster's databases from `before` to `after`. It adds nodes that lost a database, and
/// nodes with a new one, whose earlier databases may have come and gone in rosters that this node missed.
pub fn dropped(known: &DroppedDatabases, before: &Databases, after: &Databases) -> DroppedDatabases {
    let other = |one: &Databases, (node, database): (&NodeId, &DatabaseId)| one.get(node) != Some(database);
    let lost = before.iter().filter(|bound| other(after, *bound));
    let new = after.iter().filter(|bound| other(before, *bound));
    let nodes = known.keys().chain(lost.chain(new).map(|(node, _)| node));
    nodes.map(|node| (*node, after.get(node).copied())).collect()
}

/// The databases that this node has seen rosters bind and drop. The record is durable in the node's own database.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DatabaseBindings {
    /// The databases of the last recorded roster.
    pub databases: Databases,
    /// The databases that were dropped up to that roster.
    pub dropped: DroppedDatabases,
}

impl DatabaseBindings {
    /// The new record for a roster, if it differs. `ready` means that this node has all that the others know of the logs that
    /// the roster ends. Nothing is recorded before that, because a version that is still in transit is not lost.
    pub fn follow(&self, roster: &Roster, ready: bool) -> Option<Self> {
        let bound = roster.members.iter().map(|(node, entry)| (node, &entry.database));
        if !ready || self.databases.iter().eq(bound) {
            return None;
        }
        let databases = databases(roster);
        // All databases before the first recorded roster count as dropped. Otherwise a node that lost its own database would
        // keep forever what the others know to be lost.
        let dropped = dropped(&self.dropped, &self.databases, &databases);
        Some(Self { databases, dropped })
    }

    /// Whether the unseen dots of a log count as ended.
    pub fn is_ended(&self, origin: &Origin) -> bool {
        let any = Bug::SuccessorIsDropped.is_planted() && self.dropped.contains_key(&origin.node);
        (any || is_dropped(origin, &self.dropped)) && !Bug::LostLogsLive.is_planted()
    }
}

/// Whether garbage collection treats a log's unseen dots as [lost](Reference::Lost). That is so if a database of its node was
/// dropped, and the log does not belong to the node's current database.
pub fn is_dropped(origin: &Origin, dropped: &DroppedDatabases) -> bool {
    let began_in = |now: &Option<DatabaseId>| now.is_some_and(|database| database.began(origin.generation));
    dropped.get(&origin.node).is_some_and(|now| !began_in(now))
}

/// Why the store refuses to delete a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeepReason {
    /// It is being deleted already, or is not here.
    #[error("the chunk is marked gone or is not here")]
    Gone,
    /// This node promised to keep it.
    #[error("another node acts on a promise of this one")]
    Promised,
    /// Too many members are dead.
    #[error("too many members are dead")]
    Breaker,
    /// An owner has not vouched for it.
    #[error("not all owners gave a promise")]
    NoPromise,
    /// The oldest promise is too old.
    #[error("the promises are too old")]
    Stale,
    /// A reference has not ended. In a release, it is one that the owners have not adopted.
    #[error("there is a reference that keeps the chunk")]
    Referenced,
    /// The grace is not over.
    #[error("the grace period is not over")]
    Grace,
    /// This node's catalog cannot be relied on.
    #[error("this node's catalog is not ready")]
    NotReady,
}

/// The state of a chunk, as read in the transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// Whether its row is here and not marked gone.
    pub here: bool,
    /// When its promise expires. A restart begins each stored promise again.
    pub promised_until: Option<Instant>,
    pub references: BTreeMap<Dot, Reference>,
    /// Whether references may have been lost with a database.
    pub recovered: bool,
    /// The running time since it was marked as unreferenced.
    pub unreferenced_for: Option<Duration>,
}

impl Facts {
    fn check_deletable(&self, now: Instant, breaker: bool) -> Result<(), KeepReason> {
        if !self.here {
            return Err(KeepReason::Gone);
        }
        if self.promised_until.is_some_and(|until| now < until) && !Bug::PromiseForgotten.is_planted() {
            return Err(KeepReason::Promised);
        }
        if breaker && !Bug::BreakerIgnored.is_planted() { Err(KeepReason::Breaker) } else { Ok(()) }
    }
}

/// The evidence for a release: the promises that the replicator has collected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub chunk: ChunkId,
    /// When the first request was *sent*, by the clock of this process.
    pub asked_at: Instant,
    /// For how long the owners were asked to keep their pieces.
    pub period: Duration,
    /// All owners: N of copies, or k+m of shards with the stand-ins for full ones. Or the one heir of a shard.
    pub owners: BTreeSet<NodeId>,
    /// The owners that gave a promise.
    pub promises: BTreeSet<NodeId>,
    /// The references that the questions carried.
    pub references: BTreeSet<Dot>,
    /// The shard that each owner was asked for; empty if they were asked for copies.
    pub shards: Vec<Shard>,
}

impl Claim {
    /// Whether one node was asked for the very shard that is released.
    fn is_inherited(&self) -> bool {
        self.owners.len() == 1 && self.chunk.shard().is_some_and(|shard| self.shards == [shard])
    }

    /// Whether the promised shards are all those of one scheme, each on a node of its own.
    fn covers_scheme(&self) -> bool {
        let Some(first) = self.shards.first() else { return true };
        let scheme = first.scheme();
        let is_promised = |shard| self.shards.contains(&shard) || Bug::EqualShardsCount.is_planted();
        self.owners.len() == scheme.width() && scheme.shards().all(is_promised)
    }
}

/// Whether a copy may be marked gone because its owners vouched for theirs. `breaker` is
/// [`breaker`] at `now`.
///
/// # Errors
/// Why the copy must be kept.
pub fn release(claim: &Claim, facts: &Facts, now: Instant, breaker: bool) -> Result<(), KeepReason> {
    facts.check_deletable(now, breaker)?;
    let is_replaced = claim.covers_scheme() || claim.is_inherited();
    if claim.owners.is_empty() || claim.promises != claim.owners || !is_replaced {
        return Err(KeepReason::NoPromise);
    }
    if now.since(claim.asked_at) >= valid_for(claim.period) && !Bug::StalePromises.is_planted() {
        return Err(KeepReason::Stale);
    }
    let is_adopted = |dot: &Dot, state: &Reference| state.has_ended() || claim.references.contains(dot);
    let carried = facts.references.iter().all(|(dot, state)| is_adopted(dot, state));
    if carried || Bug::ReferencesLeftBehind.is_planted() { Ok(()) } else { Err(KeepReason::Referenced) }
}

/// Whether a copy may be marked gone because nothing refers to it. `ready`: the catalog is ready and
/// its roster's majority answers.
///
/// # Errors
/// Why the copy must be kept.
pub fn collect(
    facts: &Facts,
    now: Instant,
    gc_grace: GcGrace,
    ready: bool,
    breaker: bool,
) -> Result<(), KeepReason> {
    facts.check_deletable(now, breaker)?;
    if !ready && !Bug::CollectWhenCutOff.is_planted() {
        return Err(KeepReason::NotReady);
    }
    if facts.recovered || !facts.references.values().all(|state| state.has_ended()) {
        return Err(KeepReason::Referenced);
    }
    let grace = gc_grace.of(facts.references.values().any(|state| *state == Reference::Lost));
    if facts.unreferenced_for.is_none_or(|waited| waited < grace) && !Bug::NoGcGrace.is_planted() {
        return Err(KeepReason::Grace);
    }
    Ok(())
}

/// Whether a piece that came with one of the `abandoned` writes may be marked gone without a grace period. No file will have
/// their dots, and nothing else has referred to the piece. So the node ends as if they had never reached it.
///
/// # Errors
/// Why the piece must be kept.
pub fn discard(
    facts: &Facts,
    abandoned: &BTreeSet<Dot>,
    now: Instant,
    breaker: bool,
) -> Result<(), KeepReason> {
    facts.check_deletable(now, breaker)?;
    let is_abandoned =
        |(dot, state): (&Dot, &Reference)| abandoned.contains(dot) && *state != Reference::Live;
    if facts.recovered || facts.references.is_empty() || !facts.references.iter().all(is_abandoned) {
        return Err(KeepReason::Referenced);
    }
    Ok(())
}

/// Whether a reference may be deleted from a chunk that other references keep. It waits for [`GcGrace::ended`], because a
/// version can look ended until its history arrives. Garbage keeps its references until it is collected.
pub fn prune(state: Reference, ended_for: Duration, gc_grace: GcGrace) -> bool {
    state == Reference::Ended && ended_for >= gc_grace.ended
}

/// Whether a promise may be recorded: the chunk is here, not marked gone. The caller has verified
/// the file, and adopts the references in the same transaction.
pub fn promise(here: bool, gone: bool) -> bool {
    here && (!gone || Bug::GoneIsAHit.is_planted())
}

/// The circuit breaker: whether so many roster members are dead that nothing may be deleted. It opens when at least two
/// members and more than a third are dead. A member that the view does not know counts as dead.
pub fn breaker(roster: &Roster, view: &View) -> bool {
    let dead = roster.dead_members(view).len();
    dead >= 2 && 3 * dead > roster.members.len()
}
