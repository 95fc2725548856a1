//! Copies that one owner fetches from another. Chunks take no time here, so every local link counts as full.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_chunks::forwarding::{self, Chain, ForwardingState, Target};
use kepler_chunks::write::Request;
use kepler_types::link::{Direction, Link};
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Node;
use super::message::{ForwardedCopy, Question, Reply};
use super::requests::Sent;
use super::room::Room;
use super::uploads::DEADLINE;
use crate::process::Output;

#[derive(Default)]
pub(super) struct Forwards {
    state: ForwardingState,
    /// The copies that wait for their source, by placement and follower, each with the time at which it gives up.
    waiting: BTreeMap<(u64, NodeId), (ForwardedCopy, Instant)>,
}

impl Forwards {
    pub fn await_source(&mut self, now: Instant, copy: ForwardedCopy) {
        self.waiting.insert((copy.placement, copy.follower), (copy, now + silence()));
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        self.waiting.values().map(|(_, due)| *due).min()
    }
}

impl Node {
    /// The chain for the copies among these requests.
    pub(super) fn chain(&mut self, now: Instant, requests: &[(NodeId, Request)]) -> Option<Chain> {
        if !self.setup.forwards {
            return None;
        }
        let mut link = Link::default();
        let sending = link.half_mut(Direction::Send);
        sending.meter.add(Instant::ZERO + Duration::from_secs(1), 50_000_000);
        sending.queued = forwarding::MIN_BYTES;
        let mut targets = Vec::new();
        for &(node, request) in requests {
            if node != self.seat.id && request == Request::Store(None) {
                let responsiveness = self.with_cluster(now, |cluster| cluster.responsiveness(node));
                targets.push(Target {
                    node,
                    link,
                    is_relayed: false,
                    is_on_same_machine: false,
                    responsiveness,
                });
            }
        }
        self.forwards.state.plan(now, forwarding::MIN_BYTES, &targets)
    }

    /// A peer has stored its copy or failed to, so its followers go on.
    pub(super) fn first_hop_ended(&mut self, now: Instant, placement: u64, source: NodeId, is_stored: bool) {
        let follows = |copy: &ForwardedCopy| copy.placement == placement && copy.source == source;
        for (_, (copy, _)) in
            Vec::from_iter(self.forwards.waiting.extract_if(.., |_, (copy, _)| follows(copy)))
        {
            if is_stored {
                self.request(copy.follower, Question::Pull(copy), now + silence(), Sent::Pull(copy));
            } else {
                self.send_directly(now, copy);
            }
        }
    }

    pub(super) fn forwards_timeout(&mut self, room: &mut Room, now: Instant) {
        for (_, (copy, _)) in Vec::from_iter(self.forwards.waiting.extract_if(.., |_, (_, due)| *due <= now))
        {
            room.forwards.bypassed += 1;
            self.send_directly(now, copy);
        }
    }

    pub(super) fn second_hop_ended(
        &mut self,
        room: &mut Room,
        now: Instant,
        copy: ForwardedCopy,
        reply: Option<Reply>,
    ) {
        if matches!(reply, Some(Reply::Stored(true))) {
            room.forwards.stored += 1;
            self.placed(room, now, copy.placement, copy.follower, Request::Store(None), reply);
        } else {
            room.forwards.failed += 1;
            self.forwards.state.handle_failure(now, copy.source, copy.follower);
            self.send_directly(now, copy);
        }
    }

    fn send_directly(&mut self, now: Instant, copy: ForwardedCopy) {
        let sent = Sent::Store(copy.placement, Request::Store(None), now);
        self.request(copy.follower, Question::Store(copy.chunk, copy.dot), now + DEADLINE, sent);
    }

    /// A writer asks this node to fetch a copy.
    pub(super) fn pull(&mut self, now: Instant, token: u64, copy: ForwardedCopy) {
        self.request(
            copy.source,
            Question::Fetch(copy.chunk),
            now + DEADLINE,
            Sent::FetchForWriter(token, copy),
        );
    }

    /// The source has sent the copy, or has not.
    pub(super) fn answer_pull(
        &mut self,
        room: &mut Room,
        token: u64,
        copy: ForwardedCopy,
        reply: Option<Reply>,
    ) {
        let is_stored = matches!(reply, Some(Reply::Fetched(true)))
            && self.departure.takes_copies()
            && room.take(copy.chunk, &[copy.dot], false).0;
        self.outputs.push_back(Output::Response { token, response: Reply::Stored(is_stored) });
    }
}

fn silence() -> Duration {
    forwarding::silence(&Link::default())
}
