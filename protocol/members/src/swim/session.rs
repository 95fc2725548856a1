//! Fresh nonces and the sessions that they prove.
//!
//! A datagram takes effect only within a session: the sender's current process (epoch) has echoed a fresh nonce of
//! ours, and the datagram's counter is new. A sender without a session, a *stranger*, gets a challenge. One datagram
//! for each stranger is stashed, and takes effect once the same process answers. A restart on either side therefore
//! does not allow replays.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::route::Route;
use crate::wire::gossip::{Packet, Update};
use crate::wire::seal::Header;

/// The most outstanding nonces. At the limit, the one that expires first is evicted.
const MAX_NONCES: usize = 8_192;

/// The most strangers with an open challenge.
const MAX_CHALLENGES: usize = 1_024;

/// A stashed datagram takes effect only if its counter is at most this far behind that of the challenge's answer.
const STASH_WINDOW: u64 = 64;

pub(super) const CHALLENGE_LIFE: Duration = Duration::from_secs(5);

/// One stranger is answered at most [`PACE_ANSWERS`] times in this time.
const PACE: Duration = Duration::from_millis(100);
const PACE_ANSWERS: u8 = 4;

/// The reason why a nonce was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Probe,
    Relay { origin: NodeId, nonce: u64 },
    Contact,
    Challenge,
}

#[derive(Clone, Copy, Debug)]
struct PendingNonce {
    to: Option<NodeId>,
    purpose: Purpose,
    until: Instant,
}

/// Nonces whose answers are awaited.
#[derive(Debug, Default)]
pub(super) struct Nonces {
    asked: BTreeMap<u64, PendingNonce>,
    ends: BTreeSet<(Instant, u64)>,
}

impl Nonces {
    pub fn ask(
        &mut self,
        rng: &mut fastrand::Rng,
        now: Instant,
        to: Option<NodeId>,
        purpose: Purpose,
        until: Instant,
    ) -> u64 {
        while let Some((at, nonce)) = self.ends.first().copied() {
            if at > now && self.asked.len() < MAX_NONCES {
                break;
            }
            self.ends.remove(&(at, nonce));
            self.asked.remove(&nonce);
        }
        let nonce = rng.u64(..);
        if let Some(old) = self.asked.insert(nonce, PendingNonce { to, purpose, until }) {
            self.ends.remove(&(old.until, nonce));
        }
        self.ends.insert((until, nonce));
        debug_assert_eq!(self.asked.len(), self.ends.len(), "each nonce expires exactly once");
        nonce
    }

    /// Consumes an unexpired nonce that `from` echoed, if it was sent to `from` or to a seed of unknown id.
    pub fn answer(&mut self, now: Instant, nonce: u64, from: &NodeId) -> Option<Purpose> {
        let asked = self.asked.get(&nonce)?;
        if asked.until < now || asked.to.is_some_and(|to| to != *from) {
            return None;
        }
        let purpose = asked.purpose;
        let until = asked.until;
        self.asked.remove(&nonce);
        self.ends.remove(&(until, nonce));
        Some(purpose)
    }
}

/// A datagram that was opened and parsed.
#[derive(Debug)]
pub(super) struct ReceivedPacket {
    /// The route that it arrived on, which the response takes too.
    pub from: Route,
    pub header: Header,
    pub packet: Packet,
    pub updates: Vec<Update>,
}

/// A stranger's datagram, kept until it proves to be fresh.
#[derive(Debug)]
struct Stash {
    received: ReceivedPacket,
    at: Instant,
    answers: u8,
}

/// Strangers whose answer is awaited.
#[derive(Debug, Default)]
pub(super) struct Challenges {
    open: BTreeMap<NodeId, Stash>,
}

impl Challenges {
    /// Stashes a stranger's datagram. Returns whether the limits allow a response now.
    pub fn keep(&mut self, now: Instant, received: ReceivedPacket) -> bool {
        let sender = received.header.sender;
        if let Some(stash) = self.open.get_mut(&sender)
            && now.since(stash.at) < PACE
        {
            stash.answers = stash.answers.saturating_add(1);
            return stash.answers <= PACE_ANSWERS;
        }
        if self.open.len() >= MAX_CHALLENGES {
            self.open.retain(|_, stash| now.since(stash.at) < CHALLENGE_LIFE);
            if self.open.len() >= MAX_CHALLENGES {
                return false;
            }
        }
        self.open.insert(sender, Stash { received, at: now, answers: 1 });
        true
    }

    /// Takes the stashed datagram of the process that has just answered its challenge, if it is recent enough.
    pub fn release(&mut self, now: Instant, answer: &Header) -> Option<ReceivedPacket> {
        let Stash { received, at, .. } = self.open.remove(&answer.sender)?;
        let gap = answer.counter.checked_sub(received.header.counter);
        let fresh = received.header.process() == answer.process()
            && gap.is_some_and(|gap| (1..=STASH_WINDOW).contains(&gap))
            && now.since(at) < CHALLENGE_LIFE;
        fresh.then_some(received)
    }
}
