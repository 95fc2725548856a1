//! The rules by which a copy may be deleted and vouched for: pure predicates.
//!
//! The store evaluates them *inside* the one transaction that then marks the chunk *gone* or records
//! the promise, on facts read in that transaction. Whatever the machine believed when it asked for
//! the step is only a reason to try.
//!
//! Why no two nodes delete against each other: whoever releases has promises of all N owners, each
//! given after hashing its copy and sent less than [`PROMISE_VALID`] after the question; whoever gave
//! one releases and collects nothing for [`PROMISE`], which is longer, and gives none for a chunk that
//! is marked. So at the instant of a release N other copies exist, none of which can be released or
//! collected before the release is over. The same holds of k+m distinct shards in place of N copies, whatever form is
//! released, and whether owners or stand-ins hold them. Promises that follow each other closely may share one hash of an
//! unchanged file.
//!
//! Both periods are those of the node that asks. It may name a [shorter promise](super::message::Vouch::period), and then
//! acts on it for [half of that](valid_for). So members with different settings are safe together.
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
use kepler_types::view::{State, View};

/// For how long an owner that gave a promise keeps the chunk, whatever happens; again from the start
/// after a restart. This is the default and the maximum of `PROMISE_SECS`.
pub const PROMISE: Duration = Duration::from_secs(120);

/// For how long a promise of the default length may be acted upon.
pub const PROMISE_VALID: Duration = valid_for(PROMISE);

/// For how long a promise of this length may be acted upon, counted from *sending* the question.
pub const fn valid_for(period: Duration) -> Duration {
    Duration::from_secs(period.as_secs() / 2)
}

/// What a reference is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference {
    /// A surviving version has the dot.
    Live,
    /// Nothing is known of the dot: an upload under way, or a version that is still to come.
    Unseen,
    /// Nobody here has seen the dot, and no log is bound any more that it could be of. Counts as ended, but for a longer
    /// [grace](GcGrace): a member that was given up may come back with the version.
    Lost,
    /// The dot was seen and no version that has it survives.
    Ended,
}

impl Reference {
    /// Judges a reference. `survives`: a surviving version, published or not, has the dot.
    /// `declared`: its origin belongs to a database that the roster dropped, and the floor of that
    /// roster lacks the dot.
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

    /// Whether nothing that members know of needs what it refers to.
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Lost | Self::Ended)
    }
}

/// How long a chunk is kept that nothing refers to, in running time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GcGrace {
    /// `GC_GRACE_SECS`.
    pub ended: Duration,
    /// Where one of its references is [lost](Reference::Lost).
    pub lost: Duration,
}

impl GcGrace {
    /// What may come back is kept a hundred times as long, for some minutes at least: four days by default. It is what was
    /// being written when a member disappeared, and little.
    pub fn new(ended: Duration) -> Self {
        Self { ended, lost: ended.max(Duration::from_secs(1)).saturating_mul(100) }
    }

    /// That of a chunk. `lost`: whether any of its references is.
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

/// Nodes a database of which was dropped by a roster, with the database that they have now.
pub type Dropped = BTreeMap<NodeId, Option<DatabaseId>>;

/// What was dropped once the databases bound are `after`: what was known to be, what `before` bound that `after` does not,
/// and whatever those had before that are new: they may have come and gone while this node saw no roster.
pub fn dropped(known: &Dropped, before: &Databases, after: &Databases) -> Dropped {
    let other = |one: &Databases, (node, database): (&NodeId, &DatabaseId)| one.get(node) != Some(database);
    let lost = before.iter().filter(|bound| other(after, *bound));
    let new = after.iter().filter(|bound| other(before, *bound));
    let nodes = known.keys().chain(lost.chain(new).map(|(node, _)| node));
    nodes.map(|node| (*node, after.get(node).copied())).collect()
}

/// Which databases a node has seen rosters bind and drop: durable, in the database that it is about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bound {
    /// By the roster that was last noted.
    pub databases: Databases,
    /// Those that were dropped by then.
    pub dropped: Dropped,
}

impl Bound {
    /// What is to be noted of a roster, if that is anything new. `ready`: this node has seen all that the others
    /// know of the logs that end with it; before that nothing is noted, for what is still to come is not lost.
    pub fn follow(&self, roster: &Roster, ready: bool) -> Option<Self> {
        let bound = roster.members.iter().map(|(node, entry)| (node, &entry.database));
        if !ready || self.databases.iter().eq(bound) {
            return None;
        }
        let databases = databases(roster);
        // What came before the first roster that is noted is over, whatever it was: else a node that lost its own
        // database would keep for ever what others know to be lost.
        let dropped = dropped(&self.dropped, &self.databases, &databases);
        Some(Self { databases, dropped })
    }

    /// Whether what nobody saw of a log is ended.
    pub fn is_ended(&self, origin: &Origin) -> bool {
        let any = Bug::SuccessorIsDropped.is_planted() && self.dropped.contains_key(&origin.node);
        (any || is_dropped(origin, &self.dropped)) && !Bug::LostLogsLive.is_planted()
    }
}

/// Whether the dots of a log that the floor lacks are ended for collection: a database of its node was
/// dropped, and the log does not belong to the one that the node has now.
pub fn is_dropped(origin: &Origin, dropped: &Dropped) -> bool {
    let began_in = |now: &Option<DatabaseId>| now.is_some_and(|database| database.began(origin.generation));
    dropped.get(&origin.node).is_some_and(|now| !began_in(now))
}

/// Why a copy stays.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Kept {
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
    /// A reference came that the owners were not told of, or one that has not ended.
    #[error("there is a reference that keeps the chunk")]
    Referenced,
    /// The grace is not over.
    #[error("the grace period is not over")]
    Grace,
    /// This node's catalog cannot be relied on.
    #[error("this node's catalog is not ready")]
    NotReady,
}

/// What the transaction finds out about a chunk.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Facts {
    /// Whether its row is here and not marked gone.
    pub here: bool,
    /// Until when it is promised. After a restart each promise on disk counts from the start.
    pub promised_until: Option<Instant>,
    /// Its references.
    pub references: BTreeMap<Dot, Reference>,
    /// Whether references may have been lost with a database.
    pub recovered: bool,
    /// For how much running time it is noted as unreferenced.
    pub unreferenced_for: Option<Duration>,
}

impl Facts {
    fn free(&self, now: Instant, breaker: bool) -> Result<(), Kept> {
        if !self.here {
            return Err(Kept::Gone);
        }
        if self.promised_until.is_some_and(|until| now < until) && !Bug::PromiseForgotten.is_planted() {
            return Err(Kept::Promised);
        }
        if breaker && !Bug::BreakerIgnored.is_planted() { Err(Kept::Breaker) } else { Ok(()) }
    }
}

/// What a release rests on: the machine's account of the promises it got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    /// The chunk.
    pub chunk: ChunkId,
    /// When the first of the questions was *sent*; of this process.
    pub asked_at: Instant,
    /// For how long the owners were asked to keep their pieces.
    pub period: Duration,
    /// All owners: N of copies, or k+m of shards with the stand-ins for full ones. Or the one heir of a shard.
    pub owners: BTreeSet<NodeId>,
    /// Those that gave a promise.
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
/// Why it stays.
pub fn release(claim: &Claim, facts: &Facts, now: Instant, breaker: bool) -> Result<(), Kept> {
    facts.free(now, breaker)?;
    let is_replaced = claim.covers_scheme() || claim.is_inherited();
    if claim.owners.is_empty() || claim.promises != claim.owners || !is_replaced {
        return Err(Kept::NoPromise);
    }
    if now.since(claim.asked_at) >= valid_for(claim.period) && !Bug::StalePromises.is_planted() {
        return Err(Kept::Stale);
    }
    let told = |dot: &Dot, worth: &Reference| worth.has_ended() || claim.references.contains(dot);
    let carried = facts.references.iter().all(|(dot, worth)| told(dot, worth));
    if carried || Bug::ReferencesLeftBehind.is_planted() { Ok(()) } else { Err(Kept::Referenced) }
}

/// Whether a copy may be marked gone because nothing refers to it. `ready`: the catalog is ready and
/// its roster's majority answers.
///
/// # Errors
/// Why it stays.
pub fn collect(
    facts: &Facts,
    now: Instant,
    gc_grace: GcGrace,
    ready: bool,
    breaker: bool,
) -> Result<(), Kept> {
    facts.free(now, breaker)?;
    if !ready && !Bug::CollectWhenCutOff.is_planted() {
        return Err(Kept::NotReady);
    }
    if facts.recovered || !facts.references.values().all(|worth| worth.has_ended()) {
        return Err(Kept::Referenced);
    }
    let grace = gc_grace.of(facts.references.values().any(|worth| *worth == Reference::Lost));
    if facts.unreferenced_for.is_none_or(|waited| waited < grace) && !Bug::NoGcGrace.is_planted() {
        return Err(Kept::Grace);
    }
    Ok(())
}

/// Whether a reference may be deleted from a chunk that others keep. It waits as long as an unshared chunk would, because a
/// version can look ended until its history arrives. Garbage keeps its references until it is collected.
pub fn prune(worth: Reference, ended_for: Duration, gc_grace: GcGrace) -> bool {
    worth == Reference::Ended && ended_for >= gc_grace.ended
}

/// Whether a promise may be recorded: the chunk is here, not marked gone. The caller has verified
/// the file, and adopts the references in the same transaction.
pub fn promise(here: bool, gone: bool) -> bool {
    here && (!gone || Bug::GoneIsAHit.is_planted())
}

/// Whether so much of the roster is dead in a view that nothing may be unlinked: at least two
/// members and more than a third of them. A member that the view does not know counts as dead.
pub fn breaker(roster: &Roster, view: &View) -> bool {
    let is_dead = |id: &&NodeId| view.member(id).is_none_or(|member| member.state == State::Dead);
    let dead = roster.members.keys().filter(is_dead).count();
    dead >= 2 && 3 * dead > roster.members.len()
}
