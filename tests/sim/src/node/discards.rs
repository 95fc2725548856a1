//! Gives back the room of a refused upload at once, on all members that are reachable.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::Node;
use super::message::Question;
use super::requests::Sent;
use super::room::Room;
use super::uploads::DEADLINE;

/// When a real node repeats its request, counted from the first.
const REPEATED_AFTER: [Duration; 2] = [Duration::from_secs(1), Duration::from_secs(11)];

#[derive(Default)]
pub(super) struct Discards {
    /// The refused uploads that this process has heard of. A real node remembers only the latest, and so discards less.
    abandoned: BTreeSet<Dot>,
    repeats: BTreeSet<Instant>,
}

impl Discards {
    /// When [`Node::discards_timeout`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        self.repeats.first().copied()
    }
}

impl Node {
    /// An upload of this node was refused and aborted.
    pub(super) fn discard(&mut self, room: &mut Room, now: Instant, dot: Dot) {
        self.discards.abandoned.insert(dot);
        self.discards.repeats.extend(REPEATED_AFTER.map(|pause| now + pause));
        self.discard_everywhere(room, now);
    }

    pub(super) fn discards_timeout(&mut self, room: &mut Room, now: Instant) {
        if self.discards.poll_timeout().is_some_and(|due| due <= now) {
            self.discards.repeats.retain(|due| *due > now);
            self.discard_everywhere(room, now);
        }
    }

    fn discard_everywhere(&mut self, room: &mut Room, now: Instant) {
        let reachable = self.view.members().filter(|member| member.state.is_reachable());
        let peers: Vec<NodeId> = reachable.map(|member| member.id).filter(|id| *id != self.seat.id).collect();
        for peer in peers {
            let question = Question::Discard(self.discards.abandoned.clone());
            self.request(peer, question, now + DEADLINE, Sent::Discard);
        }
        self.discard_here(room, now, BTreeSet::new());
    }

    /// Discards the pieces of `abandoned` uploads, and of those that were named earlier.
    pub(super) fn discard_here(&mut self, room: &mut Room, now: Instant, abandoned: BTreeSet<Dot>) {
        self.discards.abandoned.extend(abandoned);
        self.discard_pieces(room, now, &self.discards.abandoned.clone());
    }
}
