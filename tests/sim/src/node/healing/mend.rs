//! Carries out the replicator's `Mend`: assembles the chunk if a piece has to be made, then brings each target its piece
//! through the throttle, so that a fault can fall between any two.

use kepler_chunks::replicator::{ActionId, ActionOutcome, Input as Told, SendOutcome};
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::PUSH_DEADLINE;
use super::lanes::{Cause, Sending};
use crate::node::Node;
use crate::node::message::{Question, Reply};
use crate::node::requests::Sent;
use crate::node::retrievals::Need;
use crate::node::room::{CHUNK_BYTES, Room};

/// A `Mend` under way.
pub(super) struct Mend {
    chunk: ChunkId,
    holders: Vec<(NodeId, ChunkId)>,
    targets: Vec<(NodeId, ChunkId)>,
    pace: Pace,
    /// The references of the pieces here, and whether there may be others.
    dots: Vec<Dot>,
    recovered: bool,
    /// By target.
    sent: Vec<Option<SendOutcome>>,
}

impl Mend {
    pub(super) fn new(
        chunk: ChunkId,
        holders: Vec<(NodeId, ChunkId)>,
        targets: Vec<(NodeId, ChunkId)>,
        pace: Pace,
    ) -> Self {
        let sent = vec![None; targets.len()];
        Self { chunk, holders, targets, pace, dots: Vec::new(), recovered: false, sent }
    }
}

impl Node {
    pub(super) fn mend(&mut self, room: &mut Room, now: Instant, id: ActionId, mut mend: Mend) {
        let (chunk, own) = (mend.chunk, self.intact(room, now, mend.chunk));
        for row in own.iter().filter_map(|shard| room.rows.row(&chunk.piece(*shard))) {
            mend.dots.extend(&row.dots);
            mend.recovered |= row.recovered;
        }
        let is_made =
            |target: &(NodeId, ChunkId)| !mend.holders.contains(target) && !own.contains(&target.1.shard());
        let needs_chunk = !own.is_empty() && mend.targets.iter().any(is_made);
        let holders = mend.holders.iter().map(|(holder, piece)| (*holder, piece.shard())).collect();
        self.healing.mends.insert(id, mend);
        if needs_chunk {
            self.retrieve(room, now, chunk, holders, Need::Mend(id));
        } else {
            self.mend_assembled(room, now, id, !own.is_empty());
        }
    }

    /// The bytes of all pieces are at hand, or could not be had.
    pub(in crate::node) fn mend_assembled(
        &mut self,
        room: &mut Room,
        now: Instant,
        id: ActionId,
        found: bool,
    ) {
        let Some(mend) = self.healing.mends.get(&id) else { return };
        let (pace, holders) = (mend.pace, mend.holders.clone());
        for (target, (to, chunk)) in mend.targets.clone().into_iter().enumerate() {
            if !found {
                self.mend_answered(room, now, id, target, None);
            } else if holders.contains(&(to, chunk)) {
                self.send_piece(room, now, id, target);
            } else {
                self.healing.lanes.wait(now, pace, Sending { cause: Cause::Mend(id, target), chunk, to });
            }
        }
    }

    /// Brings one target its piece, or only the references if it holds the piece.
    pub(super) fn send_piece(&mut self, room: &mut Room, now: Instant, id: ActionId, target: usize) {
        let Some(mend) = self.healing.mends.get(&id) else { return };
        let ((to, chunk), dots, recovered) = (mend.targets[target], mend.dots.clone(), mend.recovered);
        let is_held = mend.holders.contains(&(to, chunk));
        if to == self.seat.id {
            let (stored, held) = match is_held {
                true => (room.adopt(chunk, &dots), true),
                false => room.take(chunk, &dots, recovered),
            };
            return self.mend_answered(room, now, id, target, Some(Reply::Pushed { stored, held }));
        }
        let question = match is_held {
            true => Question::Adopt(chunk, dots),
            false => Question::Push { chunk, dots, recovered },
        };
        self.request(to, question, now + PUSH_DEADLINE, Sent::Mend(id, target));
    }

    /// A target took its piece, or did not.
    pub(in crate::node) fn mend_answered(
        &mut self,
        room: &mut Room,
        now: Instant,
        id: ActionId,
        target: usize,
        reply: Option<Reply>,
    ) {
        let Some(mend) = self.healing.mends.get_mut(&id) else { return };
        mend.sent[target].get_or_insert_with(|| match reply {
            Some(Reply::Pushed { stored: true, held }) => {
                room.witness.pushed += u64::from(!held);
                SendOutcome::Stored(if held { 0 } else { CHUNK_BYTES })
            }
            Some(Reply::Full) => SendOutcome::NoRoom,
            _ => SendOutcome::Failed,
        });
        if let Some(sent) = mend.sent.iter().copied().collect() {
            self.healing.mends.remove(&id);
            self.healing.machine.handle(now, Told::Done { id, done: ActionOutcome::Mended(sent) });
        }
    }
}
