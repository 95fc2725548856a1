//! Pings on the transfer connections: when each peer gets one, and which peers do not answer.
//!
//! Gossip uses small datagrams, so it notices neither a blocked TCP port nor a path that loses large packets. One ping a
//! minute is padded beyond one packet, as Ceph's heartbeats are.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_types::fitness::Speed;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::{Observations, should_answer};

/// How long a peer has to answer.
pub const PING_WITHIN: Duration = Duration::from_secs(5);

/// The time from one ping of a peer to the next: usually, on an idle node, and after a loss.
const EVERY: Duration = Duration::from_secs(5);
const IDLE_EVERY: Duration = Duration::from_secs(15);
const RETRY_EVERY: Duration = Duration::from_secs(2);

/// The same while it is open whether a peer is slower than the others.
const SUSPECTED_EVERY: Duration = Duration::from_millis(10);

/// The time between two padded pings of a peer that answers.
const PADDED_EVERY: Duration = Duration::from_secs(60);

/// A peer is unreached once it has lost every ping for this long: two timeouts in a row.
const UNREACHED_AFTER: Duration = Duration::from_secs(9);

/// The most pings under way. With more peers each is pinged less often, so that the cost does not grow with the cluster.
pub(super) const AT_ONCE: usize = 16;

/// A ping that the driver is to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ping {
    pub to: NodeId,
    /// Whether it and its answer are to be larger than one packet.
    pub is_padded: bool,
}

#[derive(Debug, Default)]
pub(super) struct Pings {
    /// The reachable members other than this node.
    peers: BTreeMap<NodeId, PingedPeer>,
    transmits: VecDeque<Ping>,
}

#[derive(Debug, Default)]
struct PingedPeer {
    /// When its latest ping was sent.
    sent: Option<Instant>,
    is_awaited: bool,
    /// When it last got a padded ping, or else became known.
    padded: Instant,
    /// When the first of a run of lost pings was sent, and when the last was given up.
    lost: Option<(Instant, Instant)>,
    /// The loss of a ping that was sent before this time proves nothing.
    excused_until: Instant,
    speed: Speed,
}

impl PingedPeer {
    fn excuse(&mut self, until: Instant) {
        self.excused_until = self.excused_until.max(until);
        self.lost.take_if(|(first, _)| *first < until);
    }

    fn is_unreached(&self) -> bool {
        self.lost.is_some_and(|(first, last)| last.since(first) >= UNREACHED_AFTER)
    }
}

impl Pings {
    pub fn handle_tick(&mut self, me: NodeId, observed: &Observations<'_>, suspected: &BTreeSet<NodeId>) {
        let Observations { now, view, link, disk, .. } = *observed;
        self.peers.retain(|id, _| view.member(id).is_some_and(|member| member.state.is_reachable()));
        // An unset clock prevents connections, and health names that cause.
        let can_connect = view.member(&me).is_some_and(should_answer);
        for member in view.members().filter(|member| member.id != me && member.state.is_reachable()) {
            let new = || PingedPeer { padded: now, ..PingedPeer::default() };
            let peer = self.peers.entry(member.id).or_insert_with(new);
            if !can_connect || !should_answer(member) {
                peer.excuse(now);
            }
            // On a full link a ping may wait behind chunks, which show as well that the peer answers.
            if let Some(moved) = link(member.id).last_moved() {
                peer.excuse(moved);
            }
        }
        self.send_due(now, if disk.is_idle { IDLE_EVERY } else { EVERY }, suspected);
    }

    pub fn poll(&mut self) -> Option<Ping> {
        self.transmits.pop_front()
    }

    pub fn handle_result(&mut self, now: Instant, peer: NodeId, answer: Option<Speed>) {
        let Some(peer) = self.peers.get_mut(&peer).filter(|peer| peer.is_awaited) else { return };
        peer.is_awaited = false;
        match (answer, peer.sent) {
            (Some(speed), _) => {
                peer.speed = speed;
                peer.lost = None;
            }
            (None, Some(sent)) if sent >= peer.excused_until => {
                let first = peer.lost.map_or(sent, |(first, _)| first);
                peer.lost = Some((first, now));
            }
            (None, _) => {}
        }
    }

    /// Forgets the losses so far, because this process has stood still.
    pub fn discount_losses(&mut self, now: Instant) {
        self.peers.values_mut().for_each(|peer| peer.excuse(now));
    }

    pub fn unreached(&self) -> impl Iterator<Item = NodeId> {
        self.peers.iter().filter(|(_, peer)| peer.is_unreached()).map(|(id, _)| *id)
    }

    /// What a peer said in its latest answer.
    pub fn speed_of(&self, peer: &NodeId) -> Speed {
        self.peers.get(peer).map(|peer| peer.speed).unwrap_or_default()
    }

    /// Pings the peers that have waited longest.
    fn send_due(&mut self, now: Instant, every: Duration, suspected: &BTreeSet<NodeId>) {
        let rounds = u32::try_from(self.peers.len().div_ceil(AT_ONCE)).unwrap_or(u32::MAX);
        let awaited = self.peers.values().filter(|peer| peer.is_awaited).count();
        let is_due = |id: &NodeId, peer: &PingedPeer| {
            let pause = if peer.lost.is_some() {
                RETRY_EVERY
            } else if suspected.contains(id) {
                SUSPECTED_EVERY
            } else {
                every
            };
            !peer.is_awaited && peer.sent.is_none_or(|sent| now.since(sent) >= pause * rounds)
        };
        let mut due: Vec<_> = self.peers.iter_mut().filter(|(id, peer)| is_due(id, peer)).collect();
        due.sort_by_key(|(_, peer)| peer.sent);
        for (id, peer) in due.into_iter().take(AT_ONCE.saturating_sub(awaited)) {
            // A small ping could pass where the lost one did not.
            let is_padded = peer.lost.is_some() || now.since(peer.padded) >= PADDED_EVERY;
            if is_padded {
                peer.padded = now;
            }
            peer.sent = Some(now);
            peer.is_awaited = true;
            self.transmits.push_back(Ping { to: *id, is_padded });
        }
    }
}
