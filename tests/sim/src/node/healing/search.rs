//! The search for chunks that this node has never received.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_chunks::replicator::message::{Answer, Question as Asked};
use kepler_chunks::replicator::{
    ActionId, ActionOutcome, Input as Told, SearchGoal, SearchReport, SearchRequest,
};
use kepler_chunks::retrieval::{self, Holder};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::wire::Message;

use super::act::roots;
use crate::client::shared_of;
use crate::node::Node;
use crate::node::message::{Question, Reply};
use crate::node::requests::Sent;
use crate::node::room::{CHUNK_BYTES, Room};

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// A search that waits for its peers.
pub struct PendingSearch {
    id: ActionId,
    request: SearchRequest,
    lacking: BTreeMap<ChunkId, Vec<Holder>>,
    awaited: BTreeSet<NodeId>,
}

impl Node {
    pub(super) fn search(&mut self, room: &mut Room, now: Instant, id: ActionId, request: SearchRequest) {
        let me = self.seat.id;
        let roster = self.held_roster().expect("only a member searches");
        let ring = roster.ring_after(self.view.ring());
        let held: BTreeSet<ChunkId> = room.rows.iter().map(|(piece, _)| piece.whole()).collect();
        let needed = roots(room).into_iter().flat_map(|(_, root)| [root, shared_of(&root)]);
        let owned = needed.filter(|chunk| ring.is_owner(chunk.key(), roster.copies(), &me));
        let lacking: BTreeMap<_, _> =
            owned.filter(|chunk| !held.contains(chunk)).map(|chunk| (chunk, Vec::new())).collect();
        let mut awaited = BTreeSet::new();
        if request.goal != SearchGoal::Fill && !lacking.is_empty() {
            let peers = self.view.members().filter(|member| member.id != me && member.state.is_reachable());
            awaited.extend(peers.map(|member| member.id));
        }
        for peer in &awaited {
            let question = Asked::Pieces(lacking.keys().copied().collect());
            self.request(
                *peer,
                Question::Heal(question.to_bytes()),
                now + ANSWER_WITHIN,
                Sent::Search(id, *peer),
            );
        }
        self.healing.search = Some(PendingSearch { id, request, lacking, awaited });
        self.finish_search(room, now);
    }

    pub(in crate::node) fn search_answered(
        &mut self,
        room: &mut Room,
        now: Instant,
        id: ActionId,
        peer: NodeId,
        reply: Option<Reply>,
    ) {
        let Some(search) = self.healing.search.as_mut().filter(|search| search.id == id) else { return };
        if search.awaited.remove(&peer)
            && let Some(Reply::Heal(bytes)) = reply
            && let Ok(Answer::Pieces(answer)) = Answer::from_bytes(&bytes)
        {
            for (holders, pieces) in search.lacking.values_mut().zip(answer.pieces) {
                holders.extend(pieces.iter().map(|piece| (peer, piece.shard)));
            }
        }
        self.finish_search(room, now);
    }

    fn finish_search(&mut self, room: &mut Room, now: Instant) {
        let Some(search) = self.healing.search.take_if(|search| search.awaited.is_empty()) else { return };
        let mut report = SearchReport::default();
        report.lacks_chunks = !search.lacking.is_empty();
        for (chunk, holders) in search.lacking {
            if search.request.goal != SearchGoal::Fill && !retrieval::is_readable(&holders) {
                report.add_unreachable(chunk);
                if search.request.goal == SearchGoal::Losses {
                    self.record_loss(room, now, chunk);
                }
            }
        }
        room.last_search = search.request.record(&report);
        let done = ActionOutcome::Searched(Some(report));
        self.healing.machine.handle(now, Told::Done { id: search.id, done });
    }

    /// Keeps the references of a chunk that has no row, as for a quarantined one.
    fn record_loss(&mut self, room: &mut Room, now: Instant, chunk: ChunkId) {
        let needs = roots(room).into_iter().filter(|(_, root)| [*root, shared_of(root)].contains(&chunk));
        let dots = Vec::from_iter(needs.map(|(dot, _)| dot));
        if room.rows.row(&chunk).is_none() && room.rows.enter(chunk, CHUNK_BYTES, &dots, false) {
            room.rows.set_aside(&chunk);
            self.healing.machine.handle(now, Told::Lost(chunk));
        }
    }
}
