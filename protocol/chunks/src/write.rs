//! The write of one chunk: as shards if the cluster uses erasure coding and all shard owners accept them, else as copies.
//!
//! The node and the simulator drive a [`ChunkWrite`]. It tries shards first ([`placement`]), and falls back to a quorum write
//! of copies ([`quorum`]). Each answer names its request, so a late shard never counts as a copy.
//!
//! A client's write treats a sick or lagging owner that it does not need as absent: the owner is owed the chunk, or the
//! version gets deferred references. Background work asks every owner.

use std::collections::{BTreeSet, VecDeque};
use std::iter::from_fn;
use std::time::Duration;

use kepler_api::Durability;
use kepler_types::chunk::ChunkId;
use kepler_types::fitness::Responsiveness;
use kepler_types::link::Link;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::time::Instant;

use crate::cluster::Cluster;
use crate::coding::placement;
use crate::coding::placement::Transmit;
use crate::quorum;

/// A write fails when it has made no progress for this long, with the usual [patience](Cluster::patience).
pub const PLACEMENT_DEADLINE: Duration = Duration::from_secs(9);

/// How often the links to the owners of shards are sampled.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The minimum progress timeout for copies after a fallback from stalled shards.
const FALLBACK_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The size of a leaf chunk that may be erasure coded; `None` if the chunk is always stored as copies.
    pub leaf_size: Option<u64>,
    /// The durability level that the writer requested.
    pub durability: Durability,
    /// See [`quorum::Config::ack_grace`].
    pub ack_grace: Duration,
    /// The progress timeout of a client's write, capped at [`PLACEMENT_DEADLINE`]. `None` for background work, which has no
    /// timeouts and places only shards.
    pub within: Option<Duration>,
}

/// A request from the coordinator to a storing node, which may be the coordinator itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Verify the local shards of this scheme, and add the write's reference to them.
    Refer(Scheme),
    /// Store this shard with the reference; `None` stands for a whole copy.
    Store(Option<Shard>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The node has durably added the reference to these intact shards. The list may be empty.
    Referred(Vec<Shard>),
    /// The piece is synced to the node's disk.
    Stored,
    /// The node has no room.
    Full,
    /// The node did not answer, or refused for another reason.
    Failed,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send these requests, and report each result to [`ChunkWrite::handle_answer`].
    Send(Vec<(NodeId, Request)>),
    /// Cancel the open requests, because the write falls back to copies. Record a late shard on the links to these peers.
    FallBack(Vec<NodeId>),
    /// Wait for an answer, or call [`ChunkWrite::handle_timeout`] at this time.
    Wait(Option<Instant>),
    /// The write has ended with this result.
    End(Result<PlacedChunk, Failure>),
}

/// What a write has learnt of a peer, for the writes after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkEvent {
    /// The write has waited for its copy in vain.
    CopyTimedOut,
    /// It has stored its shard, or timed out.
    Shard { in_time: bool },
    /// A chunk of so many bytes is stored as copies, because the peer is slow.
    ShardSkipped(u64),
}

impl LinkEvent {
    pub fn record(self, link: &mut Link, now: Instant) {
        match self {
            Self::CopyTimedOut => link.handle_copy(now, false),
            Self::Shard { in_time } => link.handle_shard(now, in_time),
            Self::ShardSkipped(bytes) => link.handle_skipped_shard(now, bytes),
        }
    }
}

/// Where a written chunk is stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedChunk {
    pub id: ChunkId,
    /// The nodes that hold it durably.
    pub acked: Vec<NodeId>,
    /// The coding scheme, if each node in `acked` holds a distinct shard instead of a copy.
    pub scheme: Option<Scheme>,
    /// The owners that have no copy yet. They get one by hinted handoff.
    pub owed: Vec<NodeId>,
    /// When a transfer of the chunk last made progress.
    pub progressed: Option<Instant>,
    /// Whether the chunk's stripe is incomplete, so that a replicator should review it.
    pub needs_review: bool,
    /// Whether a holder may have missed the reference, so that the version needs [deferred references](kepler_catalog::deferred).
    pub is_deferred: bool,
}

impl PlacedChunk {
    /// Whether the chunk survives a lost disk only with the piece of a holder that has not answered. The writer must then
    /// check that it belongs to a [published version](kepler_catalog::deferred::published_version), or that piece may not exist.
    pub fn counts_on_absent_holder(&self) -> bool {
        let needed_to_read = self.scheme.map_or(1, Scheme::data);
        self.is_deferred && self.acked.len() <= needed_to_read
    }

    pub(crate) fn copies(id: ChunkId, acked: Vec<NodeId>, owed: Vec<NodeId>) -> Self {
        Self { id, acked, scheme: None, owed, progressed: None, needs_review: false, is_deferred: false }
    }

    pub(crate) fn shards(cluster: &Cluster<'_>, id: ChunkId, scheme: Scheme, acked: Vec<NodeId>) -> Self {
        debug_assert!(acked.len() >= scheme.data(), "a coded write succeeds with fewer than k shards");
        let misses_shard = acked.len() < scheme.width();
        Self {
            id,
            acked,
            scheme: Some(scheme),
            owed: Vec::new(),
            progressed: Some(cluster.now),
            needs_review: misses_shard,
            is_deferred: misses_shard
                && cluster.defers_references()
                && !Bug::AbsentShardsUnflagged.is_planted(),
        }
    }
}

/// Why a write did not reach its durability level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// No copies were tried: this node has no roster yet, or the write is background work.
    NotTried,
    /// The write missed its quorum only because some nodes are full.
    NoRoom,
    /// Too few nodes acknowledged in time.
    NoQuorum {
        /// The number of acknowledgements received.
        answered: usize,
        /// The number of acknowledgements required.
        needed: usize,
    },
}

#[derive(Clone, Debug)]
enum Stage {
    Shards(Box<placement::Placement>),
    /// Copies begin with the next poll, when the driver has the whole chunk.
    BeforeCopies,
    Copies(Box<quorum::Placement>),
}

/// The write of one chunk. Call [`ChunkWrite::poll`] until it ends.
#[derive(Clone, Debug)]
pub struct ChunkWrite {
    me: NodeId,
    chunk: ChunkId,
    terms: Terms,
    stage: Stage,
    /// The nodes that had no room for a copy.
    full: BTreeSet<NodeId>,
    /// Whether an owner has stored or refused a shard. After a fallback, a review completes the stripe or finds a stand-in.
    has_begun_stripe: bool,
    progressed: Option<Instant>,
    /// The owners that were not asked for a shard, because they are slow. A whole copy would take them even longer.
    skipped: Vec<NodeId>,
    events: VecDeque<(NodeId, LinkEvent)>,
}

impl ChunkWrite {
    pub fn new(cluster: &Cluster<'_>, chunk: ChunkId, terms: Terms) -> Self {
        let Cluster { me, now, view, roster, .. } = *cluster;
        let begin = |size| placement::Placement::new(now, me, chunk, size, terms.durability, roster?, view);
        let stage = terms.leaf_size.and_then(begin).map(Box::new).map_or(Stage::BeforeCopies, Stage::Shards);
        let mut write = Self {
            me,
            chunk,
            terms,
            stage,
            full: BTreeSet::new(),
            has_begun_stripe: false,
            progressed: None,
            skipped: Vec::new(),
            events: VecDeque::new(),
        };
        write.leave_out_sick_owners(cluster);
        write
    }

    pub fn poll(&mut self, cluster: &Cluster<'_>) -> Step {
        self.sample_links(cluster);
        let now = cluster.now;
        let requests = self.requests(cluster);
        if !requests.is_empty() {
            return Step::Send(requests);
        }
        let within = self.terms.within;
        match &self.stage {
            Stage::Shards(shards) => match (shards.outcome(), within) {
                (None, _) => Step::Wait(within.and(shards.poll_timeout()).min(Some(now + CHECK_EVERY))),
                (Some(placement::Outcome::Coded(holders)), _) => {
                    self.events.extend(shard_events(shards).filter(|_| within.is_some()));
                    Step::End(Ok(PlacedChunk::shards(cluster, self.chunk, shards.scheme(), holders.clone())))
                }
                (Some(placement::Outcome::Copies), None) => Step::End(Err(Failure::NotTried)),
                (Some(placement::Outcome::Copies), Some(within)) => {
                    let longest = cluster.patience().timeout(PLACEMENT_DEADLINE);
                    let left = within.min(longest).saturating_sub(now.since(shards.progressed()));
                    let late = shards.stragglers().to_vec();
                    let skipped = LinkEvent::ShardSkipped(self.terms.leaf_size.unwrap_or(0));
                    self.events.extend(self.skipped.iter().map(|peer| (*peer, skipped)));
                    self.events.extend(shard_events(shards));
                    self.terms.within = Some(left.max(FALLBACK_WITHIN.min(within)));
                    // The time that the shards took was no stall of the upload.
                    (self.stage, self.progressed) = (Stage::BeforeCopies, Some(now));
                    Step::FallBack(late)
                }
            },
            Stage::BeforeCopies => {
                let Some(copies) = self.begin_copies(cluster) else {
                    return Step::End(Err(Failure::NotTried));
                };
                self.stage = Stage::Copies(Box::new(copies));
                self.poll(cluster)
            }
            Stage::Copies(copies) => match copies.outcome() {
                None => Step::Wait(copies.poll_timeout()),
                Some(outcome) => {
                    if matches!(outcome, quorum::Outcome::Done { .. }) {
                        let late = copies.timed_out().filter(|node| *node != cluster.me);
                        self.events.extend(late.map(|peer| (peer, LinkEvent::CopyTimedOut)));
                    }
                    Step::End(self.result(outcome.clone()))
                }
            },
        }
    }

    /// The next event to record on the link to a peer. Take them after each [`ChunkWrite::poll`].
    pub fn poll_event(&mut self) -> Option<(NodeId, LinkEvent)> {
        self.events.pop_front()
    }

    pub fn handle_answer(&mut self, now: Instant, node: NodeId, request: Request, answer: Answer) {
        self.has_begun_stripe |= matches!(request, Request::Store(Some(_)));
        match (&mut self.stage, request, answer) {
            (Stage::Shards(shards), _, Answer::Referred(held)) => shards.handle_referred(now, node, &held),
            (Stage::Shards(shards), _, Answer::Stored) => shards.handle_ack(now, node),
            (Stage::Shards(shards), ..) => shards.handle_failure(now, node),
            (Stage::Copies(copies), Request::Store(None), Answer::Stored) => {
                self.progressed = self.progressed.max((node != self.me).then_some(now));
                copies.handle_ack(now, node);
            }
            (Stage::Copies(copies), Request::Store(None), answer) => {
                self.full.extend((answer == Answer::Full).then_some(node));
                copies.handle_failure(now, node);
            }
            (Stage::BeforeCopies | Stage::Copies(_), ..) => {}
        }
    }

    /// Records progress of the piece for `node`: it was encoded, or bytes moved on the link on which it is queued.
    pub fn handle_progress(&mut self, at: Instant, node: NodeId) {
        self.progressed = self.progressed.max(Some(at));
        match &mut self.stage {
            Stage::Shards(shards) => shards.handle_progress(at, node),
            Stage::BeforeCopies => {}
            Stage::Copies(copies) => copies.handle_progress(at, node),
        }
    }

    /// Handles the timeout of [`Step::Wait`]. Report progress before this call.
    pub fn handle_timeout(&mut self, cluster: &Cluster<'_>) {
        self.sample_links(cluster);
        match &mut self.stage {
            Stage::Shards(shards) => shards.handle_timeout(cluster.now),
            Stage::BeforeCopies => {}
            Stage::Copies(copies) => copies.handle_timeout(cluster.now),
        }
    }

    /// See [`quorum::Placement::stragglers_due`]. Shards have no stragglers.
    pub fn stragglers_due(&self) -> Option<Instant> {
        if let Stage::Copies(copies) = &self.stage { copies.stragglers_due() } else { None }
    }

    /// Does not ask the owners for a shard that are unfit or slow. The chunk then becomes copies, unless it is a hit.
    fn leave_out_sick_owners(&mut self, cluster: &Cluster<'_>) {
        let (Stage::Shards(shards), Some(_)) = (&mut self.stage, self.terms.within) else { return };
        let now = cluster.now;
        for peer in shards.peers() {
            let link = (cluster.link)(peer);
            // Late copies do not count: a write can do without a copy, so it gives up on one much sooner.
            let is_slow = !cluster.view.fitness(&peer).is_fit()
                || link.is_left_out_of_stripes(now)
                || link.is_slower_and_lagging();
            match cluster.responsiveness(peer) {
                Responsiveness::Unreached => {}
                _ if self.terms.durability == Durability::All => continue,
                Responsiveness::Unfit => {}
                _ if is_slow && link.may_skip_shard(now) => self.skipped.push(peer),
                _ => continue,
            }
            shards.handle_failure(now, peer);
        }
    }

    fn sample_links(&mut self, cluster: &Cluster<'_>) {
        if let (Stage::Shards(shards), Some(_)) = (&mut self.stage, self.terms.within) {
            for peer in shards.peers() {
                shards.handle_link(peer, &(cluster.link)(peer));
            }
        }
    }

    fn requests(&mut self, cluster: &Cluster<'_>) -> Vec<(NodeId, Request)> {
        let next = || match &mut self.stage {
            Stage::Shards(shards) => Some(match shards.poll_transmit()? {
                (node, Transmit::Refer) => (node, Request::Refer(shards.scheme())),
                (node, Transmit::Shard(shard)) => (node, Request::Store(Some(shard))),
            }),
            Stage::BeforeCopies => None,
            Stage::Copies(copies) => {
                let node = copies.poll_transmit()?;
                if !cluster.responsiveness(node).is_awaited() {
                    copies.handle_lagging(node);
                }
                Some((node, Request::Store(None)))
            }
        };
        from_fn(next).collect()
    }

    fn begin_copies(&self, cluster: &Cluster<'_>) -> Option<quorum::Placement> {
        let config = quorum::Config {
            ack_grace: self.terms.ack_grace,
            deadline: self.terms.within?.min(cluster.patience().timeout(PLACEMENT_DEADLINE)),
            ..quorum::Config::of(self.terms.durability, cluster.roster?, cluster.view)
        };
        let owners = cluster.owners(self.chunk);
        let mut candidates = match cluster.sole_holder() {
            Some(holder) if cluster.is_reachable(holder) => vec![holder],
            Some(_) => Vec::new(),
            None => quorum::candidates(cluster.view, self.chunk.key(), config.wanted, &owners),
        };
        if config.durability == Durability::All {
            // No other node may take the place of an owner.
            candidates.truncate(config.wanted);
        }
        candidates.retain(|node| cluster.responsiveness(*node) != Responsiveness::Unreached);
        // A witness keeps its room for an outage. It is the last candidate, so even a skipped owner is asked before it.
        let is_spared = |node: &NodeId| {
            !self.skipped.is_empty() && cluster.roster.is_some_and(|roster| roster.is_witness(node))
        };
        let is_avoided = |node: &NodeId| {
            config.durability == Durability::Quorum
                && (cluster.responsiveness(*node) == Responsiveness::Unfit
                    || self.skipped.contains(node)
                    || is_spared(node))
        };
        let (reserve, preference): (Vec<NodeId>, Vec<NodeId>) = candidates.into_iter().partition(is_avoided);
        Some(quorum::Placement::with_reserve(cluster.now, config, preference, reserve, owners, self.me))
    }

    fn result(&self, outcome: quorum::Outcome) -> Result<PlacedChunk, Failure> {
        let progressed = self.progressed;
        let needs_review = self.has_begun_stripe;
        match outcome {
            quorum::Outcome::Done { acked, owed } => {
                Ok(PlacedChunk { progressed, needs_review, ..PlacedChunk::copies(self.chunk, acked, owed) })
            }
            quorum::Outcome::Failed { answered, needed } if answered + self.full.len() >= needed => {
                Err(Failure::NoRoom)
            }
            quorum::Outcome::Failed { answered, needed } => Err(Failure::NoQuorum { answered, needed }),
        }
    }
}

fn shard_events(shards: &placement::Placement) -> impl Iterator<Item = (NodeId, LinkEvent)> {
    shards.punctuality().iter().map(|&(peer, in_time)| (peer, LinkEvent::Shard { in_time }))
}

#[cfg(test)]
mod sick_owners;

#[cfg(test)]
mod tests {
    use kepler_types::shard::Redundancy;
    use kepler_types::view::State;

    use super::*;
    use crate::cluster::tests::{Members, chunk, node};

    fn members() -> Members {
        Members::new(&[State::Alive; 3], Some(Redundancy::Coded(Scheme::TwoPlusOne)))
    }

    fn sends(write: &mut ChunkWrite, cluster: &Cluster<'_>) -> Vec<(NodeId, Request)> {
        let Step::Send(requests) = write.poll(cluster) else { panic!("nothing is sent: {write:?}") };
        requests
    }

    fn answer(write: &mut ChunkWrite, requests: &[(NodeId, Request)], answer: &Answer) {
        for (node, request) in requests {
            write.handle_answer(Instant::ZERO, *node, *request, answer.clone());
        }
    }

    fn terms(within: Option<Duration>) -> Terms {
        Terms { leaf_size: Some(1 << 20), durability: Durability::Quorum, ack_grace: CHECK_EVERY, within }
    }

    /// A write of a new chunk, with the shards that it has sent.
    fn sending(cluster: &Cluster<'_>, within: Option<Duration>) -> (ChunkWrite, Vec<(NodeId, Request)>) {
        let mut write = ChunkWrite::new(cluster, chunk(), terms(within));
        let references = sends(&mut write, cluster);
        answer(&mut write, &references, &Answer::Referred(Vec::new()));
        let shards = sends(&mut write, cluster);
        (write, shards)
    }

    #[test]
    fn after_a_fallback_only_copies_count_and_the_stripe_is_reviewed() {
        let members = members();
        let cluster = members.seen_by(node(0));
        let (mut write, shards) = sending(&cluster, Some(PLACEMENT_DEADLINE));
        answer(&mut write, &shards[..1], &Answer::Full);
        assert_eq!(write.poll(&cluster), Step::FallBack(Vec::new()));
        let copies = sends(&mut write, &cluster);
        answer(&mut write, &shards, &Answer::Stored);
        assert!(matches!(write.poll(&cluster), Step::Wait(Some(_))));
        answer(&mut write, &copies, &Answer::Stored);
        assert!(matches!(
            write.poll(&cluster),
            Step::End(Ok(PlacedChunk { scheme: None, needs_review: true, .. }))
        ));
    }

    #[test]
    fn a_deduplication_hit_that_misses_a_holder_is_deferred() {
        let scheme = Scheme::FourPlusTwo;
        let mut states = [State::Alive; 6];
        states[5] = State::Dead;
        let members = Members::new(&states, Some(Redundancy::Coded(scheme)));
        let cluster = members.seen_by(node(0));
        let mut write = ChunkWrite::new(&cluster, chunk(), terms(Some(PLACEMENT_DEADLINE)));
        for (request, shard) in sends(&mut write, &cluster).into_iter().zip(scheme.shards()) {
            answer(&mut write, &[request], &Answer::Referred(vec![shard]));
        }
        assert!(matches!(write.poll(&cluster), Step::End(Ok(PlacedChunk { is_deferred: true, .. }))));
    }

    #[test]
    fn background_work_has_no_deadline_and_makes_no_copies() {
        let members = members();
        let cluster = members.seen_by(node(0));
        let (mut write, shards) = sending(&cluster, None);
        assert_eq!(write.poll(&cluster), Step::Wait(None));
        answer(&mut write, &shards[..1], &Answer::Failed);
        assert_eq!(write.poll(&cluster), Step::End(Err(Failure::NotTried)));
    }
}
