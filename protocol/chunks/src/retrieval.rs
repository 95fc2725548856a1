//! The read of one chunk, from copies or shards: which pieces to ask for, when to hedge, and when to give up.
//!
//! A read begins with a guess of the holders, and `plan` chooses among them by the speed of their links. If a holder is late,
//! others are asked too. A miss leads to a lookup if the chunk may be coded. At last every member is asked for a copy, because
//! only that answer tells a lost chunk from a collected one.
//!
//! A lookup is no snapshot: during a conversion it can see the new owners before they have their shards and the old ones after
//! they have released their copies. So lookups end only after two in a row have found too little.

mod plan;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use kepler_types::chunk::{ChunkId, SMALL_BYTES};
use kepler_types::link;
use kepler_types::link::Direction::Receive;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Redundancy, Scheme, Shard};
use kepler_types::time::Instant;

use crate::cluster::Cluster;
use crate::coding::is_codable;

/// The most lookups of one read.
const MAX_LOOKUPS: u8 = 4;

/// How often a client's read is checked for whether to hedge it or give it up.
const CHECK_EVERY: Duration = Duration::from_millis(100);

/// When no holder that was asked has sent a byte for this long, they are frozen or cut off. A client waits at most twice
/// this for its first byte: for a manifest node and for a leaf.
const GIVE_UP_AFTER: Duration = Duration::from_millis(4_500);

/// How long this node's disk may take before other holders are asked too.
pub const LOCAL_HEDGE_AFTER: Duration = Duration::from_secs(2);

/// How long reads then prefer other holders. So only a few reads wait for a disk that hangs, and hold a thread.
pub const AVOID_LATE_DISK_FOR: Duration = Duration::from_secs(10);

/// A node with the shard that it holds; `None` stands for a whole copy.
pub type Holder = (NodeId, Option<Shard>);

#[derive(Clone, Debug)]
pub struct ReadTarget {
    pub chunk: ChunkId,
    /// Its size. An upper estimate will do for a read without a `part`.
    pub size: u64,
    /// The bytes to read; `None` for the whole chunk, verified against its CID.
    pub part: Option<Range<u64>>,
    /// Whether it is throttled work for a chunk that is lacking here. That is never hedged or timed out.
    pub is_background: bool,
}

/// What to fetch from a holder, which may be this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The node and its piece.
    pub holder: Holder,
    /// The bytes of the piece, unless all of it is wanted.
    pub part: Option<Range<u64>>,
}

impl Request {
    /// How many bytes it moves of a chunk of `size` bytes.
    pub fn bytes(&self, size: u64) -> u64 {
        self.part.as_ref().map_or_else(|| piece_bytes(self.holder.1, size), |part| part.end - part.start)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The bytes have arrived.
    Delivered,
    /// The node has no such piece, and keeps no reference to one.
    Missing,
    /// The node's piece is corrupt, unreadable or lost.
    Damaged,
    /// The node did not answer, or refused.
    Failed,
}

/// What the reader does next. Requests are numbered from zero.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this request, and report how it ends.
    Ask(usize, Request),
    /// Ask the members which pieces they hold; then [`Retrieval::handle_lookup`].
    LookUp,
    /// Wait for an answer, or until [`Retrieval::poll_timeout`].
    Wait,
    /// The wanted bytes are these ranges of the pieces of these requests, in this order.
    Join(Vec<(usize, Range<u64>)>),
    /// The answer to this request is the whole chunk.
    Take(usize),
    /// The answers to these requests are k distinct shards.
    Decode(Vec<usize>),
    /// The read fails, because too few pieces are available.
    GiveUp,
}

#[derive(Clone, Debug)]
struct SentRequest {
    request: Request,
    read: link::Read,
    answer: Option<Answer>,
    is_late: bool,
}

/// The read of one chunk, or of a part of it. Call [`Retrieval::poll`] until it returns a result.
#[derive(Clone, Debug)]
pub struct Retrieval {
    wanted: ReadTarget,
    /// The pieces that may be asked for.
    holders: Vec<Holder>,
    asked: Vec<SentRequest>,
    /// How many of `asked` were handed to the driver.
    sent: usize,
    /// Pieces that are not asked for again.
    failed: BTreeSet<Holder>,
    /// The index that is left out because decoding has failed.
    excluded: Option<usize>,
    /// Whether a piece was missing since the last lookup.
    is_stale: bool,
    is_looking: bool,
    lookups_left: u8,
    /// The lookups since the last request.
    fruitless: u8,
    /// Whether a member has or had a piece, or did not say.
    has_trace: bool,
    /// When the read began, or a piece last arrived.
    moved: Instant,
    checked: Instant,
    is_stalled: bool,
    avoids_own_disk: bool,
}

impl Retrieval {
    /// Begins a read with the `known` pieces, or with a guess if there are none.
    pub fn new(cluster: &Cluster<'_>, mut wanted: ReadTarget, known: Vec<Holder>) -> Self {
        // A small chunk has no block checksums that could verify a part.
        wanted.part.take_if(|_| wanted.size <= SMALL_BYTES as u64);
        let redundancy = cluster.redundancy().filter(|_| is_codable(&wanted.chunk, wanted.size));
        Self {
            holders: if known.is_empty() {
                guess(cluster, &wanted, redundancy.unwrap_or_default())
            } else {
                known
            },
            wanted,
            asked: Vec::new(),
            sent: 0,
            failed: BTreeSet::new(),
            excluded: None,
            is_stale: false,
            is_looking: false,
            lookups_left: if redundancy.is_some() { MAX_LOOKUPS } else { 0 },
            fruitless: 0,
            has_trace: false,
            moved: cluster.now,
            checked: cluster.now,
            is_stalled: false,
            avoids_own_disk: false,
        }
    }

    pub fn poll(&mut self, cluster: &Cluster<'_>) -> Step {
        while self.sent == self.asked.len() {
            if let Some(step) = self.result().or_else(|| self.advance(cluster)) {
                return step;
            }
        }
        self.sent += 1;
        Step::Ask(self.sent - 1, self.asked[self.sent - 1].request.clone())
    }

    /// A lookup has found these pieces. It `is_complete` if every reachable member has answered.
    pub fn handle_lookup(&mut self, mut holders: Vec<Holder>, is_complete: bool) {
        self.has_trace |= !is_complete || !holders.is_empty();
        holders.retain(|holder| !self.failed.contains(holder));
        (self.holders, self.is_stale, self.is_looking) = (holders, false, false);
    }

    pub fn handle_answer(&mut self, now: Instant, number: usize, answer: Answer) {
        let holder = self.holder_of(number);
        // The chunk may have no shard to spare, so a node that still answers a lookup gets a second try.
        let fails_again = answer == Answer::Failed && self.answered(answer).any(|(node, _)| node == holder.0);
        self.asked[number].answer = Some(answer);
        self.has_trace |= answer != Answer::Missing;
        if answer == Answer::Delivered {
            self.moved = now;
            return;
        }
        self.holders.retain(|other| *other != holder);
        self.failed.extend(fails_again.then_some(holder));
        self.is_stale |= !fails_again;
    }

    /// Makes this node's pieces a last resort, because its disk was late a moment ago.
    pub const fn avoid_own_disk(&mut self) {
        self.avoids_own_disk = true;
    }

    /// Switches the read to the whole chunk, verified against its CID.
    pub fn want_whole(&mut self) {
        self.wanted.part = None;
    }

    /// The shards of [`Step::Decode`] did not give the chunk, so one of them is wrong. Each index is left out in turn.
    pub fn handle_undecodable(&mut self, scheme: Scheme) {
        let next = self.excluded.map_or(0, |index| index + 1);
        self.excluded = Some(next);
        if next >= scheme.width() {
            let is_of_scheme = |(_, shard): &Holder| shard.is_some_and(|shard| shard.scheme() == scheme);
            for asked in self.asked.iter_mut().filter(|asked| is_of_scheme(&asked.request.holder)) {
                asked.answer = Some(Answer::Damaged);
            }
            self.failed.extend(self.holders.extract_if(.., |holder| is_of_scheme(holder)));
        }
    }

    /// When to call [`Retrieval::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        (!self.wanted.is_background).then(|| self.checked + CHECK_EVERY)
    }

    /// Finds the requests that are late. What they deliver still counts.
    pub fn handle_timeout(&mut self, cluster: &Cluster<'_>) {
        (self.checked, self.is_stalled) = (cluster.now, self.has_stalled(cluster));
        for number in 0..self.asked.len() {
            let asked = &self.asked[number];
            if asked.answer.is_none() && self.should_hedge(cluster, asked) {
                self.asked[number].is_late = true;
            }
        }
    }

    /// The parameters of the read. [`Step::Decode`] must produce their `part`.
    pub const fn wanted(&self) -> &ReadTarget {
        &self.wanted
    }

    /// The piece that a request asked for.
    pub fn holder_of(&self, number: usize) -> Holder {
        self.asked[number].request.holder
    }

    /// The nodes that are late and have not answered. Once the read has its result, the next reads should avoid them.
    pub fn overtaken(&self) -> impl Iterator<Item = NodeId> {
        self.open().filter(|asked| asked.is_late).map(|asked| asked.request.holder.0)
    }

    /// The owners that lack an intact copy although another node has delivered one of `size` bytes. A chunk that is to be
    /// coded is owed to none.
    pub fn owed(&self, cluster: &Cluster<'_>, size: u64) -> Vec<NodeId> {
        let is_coded = cluster.redundancy().and_then(Redundancy::scheme).is_some()
            && is_codable(&self.wanted.chunk, size);
        if is_coded || self.answered(Answer::Delivered).all(|(_, shard)| shard.is_some()) {
            return Vec::new();
        }
        let lacking: Vec<Holder> =
            self.answered(Answer::Missing).chain(self.answered(Answer::Damaged)).collect();
        cluster
            .owners(self.wanted.chunk)
            .into_iter()
            .filter(|node| lacking.contains(&(*node, None)))
            .collect()
    }

    /// Whether every member of the roster has answered that it has no piece and keeps no reference to one.
    pub fn is_nowhere(&self, cluster: &Cluster<'_>) -> bool {
        let lacks = |node: &NodeId| self.answered(Answer::Missing).any(|holder| holder == (*node, None));
        !self.has_trace && cluster.roster.is_some_and(|roster| roster.members.keys().all(lacks))
    }

    /// Returns a step, or else adds requests or widens the search.
    fn advance(&mut self, cluster: &Cluster<'_>) -> Option<Step> {
        if self.is_stalled {
            return Some(Step::GiveUp);
        }
        let prompt = self.best(cluster, false);
        let awaits_lookup = self.is_stale && prompt.as_ref().is_none_or(|plan| plan.decodes);
        if self.is_looking {
            if awaits_lookup {
                return Some(Step::Wait);
            }
        } else if self.lookups_left == 0 {
            if prompt.is_none()
                && let Some(request) = self.next_member(cluster)
            {
                self.ask(cluster, request);
                return None;
            }
        } else if awaits_lookup || prompt.is_none() && self.lookups_left == MAX_LOOKUPS {
            return Some(self.look_up());
        }
        match prompt.or_else(|| self.best(cluster, true)) {
            Some(plan) if plan.new.is_empty() => return Some(Step::Wait),
            Some(plan) => plan.new.into_iter().for_each(|request| self.ask(cluster, request)),
            None if self.is_looking => return Some(Step::Wait),
            None if self.lookups_left == 0 => return Some(Step::GiveUp),
            None if self.fruitless < 2 => return Some(self.look_up()),
            None => self.lookups_left = 0,
        }
        None
    }

    fn ask(&mut self, cluster: &Cluster<'_>, request: Request) {
        let node = request.holder.0;
        let ahead = if node == cluster.me { 0 } else { (cluster.link)(node).half(Receive).queued };
        let read = link::Read { asked: cluster.now, bytes: request.bytes(self.wanted.size), ahead };
        self.asked.push(SentRequest { request, read, answer: None, is_late: false });
        self.fruitless = 0;
    }

    fn look_up(&mut self) -> Step {
        (self.is_looking, self.lookups_left, self.fruitless) =
            (true, self.lookups_left - 1, self.fruitless + 1);
        Step::LookUp
    }

    /// The request to the next member clockwise that was not asked for a copy yet.
    fn next_member(&self, cluster: &Cluster<'_>) -> Option<Request> {
        let ReadTarget { chunk, size, part, is_background } = &self.wanted;
        let peers = cluster.view.sources(chunk.key(), cluster.copies(), cluster.me, |_| 0.0);
        let mut members = (!is_background).then_some(cluster.me).into_iter().chain(peers);
        let node = members.find(|node| !self.was_asked((*node, None)))?;
        Some(Request { holder: (node, None), part: part.clone().filter(|part| *part != (0..*size)) })
    }

    fn should_hedge(&self, cluster: &Cluster<'_>, SentRequest { request, read, .. }: &SentRequest) -> bool {
        let Cluster { me, now, link, .. } = *cluster;
        if request.holder.0 == me {
            return now.since(read.asked) >= LOCAL_HEDGE_AFTER;
        }
        // A spare piece on this node is at least as fast as any peer.
        let is_spare_here = self.holders.iter().any(|holder| holder.0 == me && !self.was_asked(*holder));
        let peers = self.holders.iter().filter(|(node, _)| *node != me && cluster.is_reachable(*node));
        let spare = peers.filter(|holder| is_spare_here || !self.was_asked(**holder));
        let next = spare.map(|(node, _)| link(*node)).min_by_key(|next| next.read_time(now, read.bytes));
        let own = link(request.holder.0);
        own.should_hedge(now, read, &next.unwrap_or(own))
    }

    /// Whether all nodes that were asked are frozen or cut off. This node's disk is waited for.
    fn has_stalled(&self, cluster: &Cluster<'_>) -> bool {
        if self.open().any(|asked| !asked.is_late || asked.request.holder.0 == cluster.me) {
            return false;
        }
        let mut awaited: Vec<NodeId> = self.overtaken().collect();
        if awaited.is_empty() {
            // The answers to a lookup may wait behind other chunks.
            awaited.extend(cluster.view.ring().nodes().filter(|node| *node != cluster.me));
        }
        let received = awaited.into_iter().filter_map(|node| (cluster.link)(node).half(Receive).moved);
        cluster.now.since(received.fold(self.moved, Ord::max)) >= GIVE_UP_AFTER
    }

    fn open(&self) -> impl Iterator<Item = &SentRequest> {
        self.asked.iter().filter(|asked| asked.answer.is_none())
    }

    fn answered(&self, answer: Answer) -> impl Iterator<Item = Holder> {
        self.asked.iter().filter(move |asked| asked.answer == Some(answer)).map(|asked| asked.request.holder)
    }

    fn was_asked(&self, holder: Holder) -> bool {
        self.asked.iter().any(|asked| asked.request.holder == holder)
    }
}

/// Where the pieces of a chunk in this form probably are. Shard i is on the i-th owner.
fn guess(cluster: &Cluster<'_>, wanted: &ReadTarget, form: Redundancy) -> Vec<Holder> {
    let ring = cluster.view.ring();
    let key = wanted.chunk.key();
    let Some(scheme) = form.scheme() else {
        let peers = ring.owners(key, cluster.copies()).into_iter().filter(|node| *node != cluster.me);
        return peers.chain((!wanted.is_background).then_some(cluster.me)).map(|node| (node, None)).collect();
    };
    // If the ring is too small to replace absent members, the shards are still at their positions on the roster's ring.
    let ring = if ring.len() < scheme.width() { cluster.roster_ring } else { ring };
    ring.spread(key, scheme.width()).into_iter().zip(scheme.shards().map(Some)).collect()
}

pub fn piece_bytes(shard: Option<Shard>, size: u64) -> u64 {
    shard.map_or(size, |shard| shard.scheme().shard_bytes(size))
}

fn forms() -> impl Iterator<Item = Redundancy> {
    [Redundancy::Copies].into_iter().chain(Scheme::ALL.map(Redundancy::Coded))
}

/// How many distinct pieces give the chunk.
fn needs(form: Redundancy) -> usize {
    form.scheme().map_or(1, Scheme::data)
}

fn distinct(holders: &[Holder], form: Redundancy) -> usize {
    let of_form = holders.iter().map(|(_, shard)| *shard).filter(|shard| Redundancy::of(*shard) == form);
    of_form.collect::<BTreeSet<_>>().len()
}

/// Whether these pieces are enough to read the chunk.
pub fn is_readable(holders: &[Holder]) -> bool {
    forms().any(|form| distinct(holders, form) >= needs(form))
}

/// Whether these pieces include no copy, and no complete stripe of any scheme.
pub fn lacks_shards(holders: &[Holder]) -> bool {
    let is_complete = |form: Redundancy| distinct(holders, form) >= form.scheme().map_or(1, Scheme::width);
    !holders.is_empty() && !forms().any(is_complete)
}

#[cfg(test)]
mod schedules;
#[cfg(test)]
mod tests;
