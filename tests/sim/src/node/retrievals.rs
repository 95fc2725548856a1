//! Runs [`Retrieval`] for every chunk that a simulated node reads. Pieces have no bytes here, so decoding always succeeds.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_chunks::replicator::ActionId;
use kepler_chunks::retrieval::{Answer, Holder, ReadTarget, Request, Retrieval, Step};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::time::Instant;

use super::Node;
use super::message::{Question, Reply};
use super::queue::Row;
use super::requests::Sent;
use super::room::{CHUNK_BYTES, Room};

/// How long a holder is waited for.
const DEADLINE: Duration = Duration::from_secs(2);

/// What a chunk is read for.
#[derive(Clone, Copy)]
pub(super) enum Need {
    /// The read with this key.
    Read(u64),
    /// A copy that is owed.
    Owed(Row),
    /// The replicator's fetch.
    Fetch(ActionId),
    /// The replicator's work on a stripe.
    Mend(ActionId),
}

struct Retrieving {
    machine: Retrieval,
    need: Need,
    /// What the lookup under way has found, and how many members it waits for.
    listed: Vec<Holder>,
    awaited: usize,
    all_answered: bool,
}

#[derive(Default)]
pub(super) struct Retrievals {
    under_way: BTreeMap<u64, Retrieving>,
    last: u64,
}

impl Retrievals {
    /// When [`Node::retrievals_timeout`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.under_way.values().filter_map(|read| read.machine.poll_timeout()).min()
    }
}

impl Node {
    /// The pieces of a chunk here that pass their check.
    pub(super) fn intact(&mut self, room: &mut Room, now: Instant, chunk: ChunkId) -> Vec<Option<Shard>> {
        let all = Scheme::ALL.into_iter().flat_map(Scheme::shards).map(Some).chain([None]);
        all.filter(|shard| self.hash(room, now, &chunk.piece(*shard))).collect()
    }

    /// Reads a chunk, beginning with the `known` pieces.
    pub(super) fn retrieve(
        &mut self,
        room: &mut Room,
        now: Instant,
        chunk: ChunkId,
        known: Vec<Holder>,
        need: Need,
    ) {
        let is_background = !matches!(need, Need::Read(_));
        // Clients take turns: a range joins data shards, and a read by CID decodes and verifies the whole chunk.
        let part = (!is_background && self.retrievals.last.is_multiple_of(2)).then_some(0..CHUNK_BYTES);
        let wanted = ReadTarget { chunk, size: CHUNK_BYTES, part, is_background };
        let machine = self.with_cluster(now, |cluster| Retrieval::new(cluster, wanted, known));
        let read = Retrieving { machine, need, listed: Vec::new(), awaited: 0, all_answered: true };
        self.retrievals.last += 1;
        self.step_retrieval(room, now, self.retrievals.last, read);
    }

    /// A holder answered the request with this number, or did not.
    pub(super) fn fetched(
        &mut self,
        room: &mut Room,
        now: Instant,
        key: u64,
        number: usize,
        reply: Option<Reply>,
    ) {
        let Some(mut read) = self.retrievals.under_way.remove(&key) else { return };
        let answer = if let Some(Reply::Fetched(is_held)) = reply { answer(is_held) } else { Answer::Failed };
        read.all_answered &= answer != Answer::Failed;
        read.machine.handle_answer(now, number, answer);
        self.step_retrieval(room, now, key, read);
    }

    /// A member answered a lookup, or did not.
    pub(super) fn listed(
        &mut self,
        room: &mut Room,
        now: Instant,
        key: u64,
        node: NodeId,
        reply: Option<Reply>,
    ) {
        let Some(mut read) = self.retrievals.under_way.remove(&key) else { return };
        read.handle_listing(node, reply);
        self.step_retrieval(room, now, key, read);
    }

    pub(super) fn retrievals_timeout(&mut self, room: &mut Room, now: Instant) {
        let is_due = |_: &u64, read: &mut Retrieving| read.machine.poll_timeout().is_some_and(|at| at <= now);
        for (key, mut read) in Vec::from_iter(self.retrievals.under_way.extract_if(.., is_due)) {
            self.with_cluster(now, |cluster| read.machine.handle_timeout(cluster));
            self.step_retrieval(room, now, key, read);
        }
    }

    fn step_retrieval(&mut self, room: &mut Room, now: Instant, key: u64, mut read: Retrieving) {
        let (me, chunk) = (self.seat.id, read.machine.wanted().chunk);
        let last = loop {
            match self.with_cluster(now, |cluster| read.machine.poll(cluster)) {
                Step::Ask(number, Request { holder: (node, shard), .. }) if node == me => {
                    read.machine.handle_answer(
                        now,
                        number,
                        answer(self.hash(room, now, &chunk.piece(shard))),
                    );
                }
                Step::Ask(number, Request { holder: (node, shard), .. }) => {
                    let question = Question::Fetch(chunk.piece(shard));
                    self.request(node, question, now + DEADLINE, Sent::Fetch(key, number));
                }
                Step::LookUp => {
                    let peers =
                        self.view.members().filter(|member| member.state.is_reachable() && member.id != me);
                    let peers: Vec<NodeId> = peers.map(|member| member.id).collect();
                    read.awaited = peers.len() + 1;
                    for peer in peers {
                        self.request(peer, Question::Pieces(chunk), now + DEADLINE, Sent::Pieces(key));
                    }
                    read.handle_listing(me, Some(Reply::Pieces(self.intact(room, now, chunk))));
                }
                Step::Wait => return drop(self.retrievals.under_way.insert(key, read)),
                last => break last,
            }
        };
        let is_found = last != Step::GiveUp;
        match read.need {
            Need::Read(key) => {
                room.witness.decoded += u64::from(matches!(last, Step::Decode(_)));
                self.read_on(room, now, key, (is_found || read.all_answered).then_some(is_found));
            }
            Need::Owed(row) => self.gathered(room, now, row, is_found),
            Need::Fetch(id) => self.heal_fetched(room, now, id, chunk, is_found),
            Need::Mend(id) => self.mend_assembled(room, now, id, is_found),
        }
    }
}

impl Retrieving {
    fn handle_listing(&mut self, node: NodeId, reply: Option<Reply>) {
        match reply {
            Some(Reply::Pieces(pieces)) => self.listed.extend(pieces.into_iter().map(|shard| (node, shard))),
            _ => self.all_answered = false,
        }
        self.awaited -= 1;
        if self.awaited == 0 {
            self.machine.handle_lookup(std::mem::take(&mut self.listed), self.all_answered);
        }
    }
}

const fn answer(is_held: bool) -> Answer {
    if is_held { Answer::Delivered } else { Answer::Missing }
}
