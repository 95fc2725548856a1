//! Full-state exchange (push-pull): two members send each other their whole member tables over a stream.
//!
//! A member that the peer reports dead and this node sees alive is only suspected. After a partition each side has
//! declared the other dead, and live members need time to refute that before any data moves.

use std::vec;

use kepler_types::identity::ClusterId;
use kepler_types::time::Instant;
use kepler_types::view::State;

use super::Swim;
use crate::wire::gossip::{Accusation, Claim, ExchangeHead, InvalidMessage, MAX_EXCHANGE, Update};

/// Bytes reserved at the end of a payload, enough for the updates about any one member.
const ROOM: usize = 2_048;

/// The number of statements merged in one call. Checking their signatures takes some ten milliseconds.
const PART: usize = 128;

impl Swim {
    /// This node's member table, encoded for [`Event::PushPull`](super::Event::PushPull).
    ///
    /// If the table is too large, the payload holds as many members as fit, from a random one on.
    pub fn exchange_payload(&mut self) -> Vec<u8> {
        let out = self.payload_from(0);
        if out.len() + ROOM <= MAX_EXCHANGE {
            return out;
        }
        let first = self.rng.usize(..self.members.len());
        self.payload_from(first)
    }

    fn payload_from(&self, first: usize) -> Vec<u8> {
        let head = ExchangeHead { cluster: self.constants.map(|c| c.cluster) };
        let mut out = minicbor::to_vec(head).expect("encoding to memory does not fail");
        Update::of(self.paused.as_ref().unwrap_or(&self.me)).encode_to(&mut out);
        let late = self.members.iter().skip(first);
        let early = self.members.iter().take(first);
        for (slot, member) in late.chain(early).filter(|(_, m)| !m.unheard) {
            if out.len() + ROOM > MAX_EXCHANGE {
                break;
            }
            Update::of(&member.record).encode_to(&mut out);
            if let Some(accusation) = self.accusation(slot, member) {
                Update::Accusation(accusation).encode_to(&mut out);
            }
        }
        out
    }

    /// Merges part of a peer's member table, and returns the rest, if any. Signature checks are slow, and a node that
    /// delayed its datagrams for all of them would be declared dead.
    ///
    /// # Errors
    /// The exchange is from another cluster. Nothing was changed.
    pub fn merge(&mut self, now: Instant, mut table: Exchange) -> Result<Option<Exchange>, InvalidMessage> {
        if self.stopped {
            return Ok(None);
        }
        if table.cluster.is_some_and(|cluster| self.is_foreign(cluster)) {
            self.counters.foreign += 1;
            return Err(InvalidMessage::Malformed);
        }
        for accusation in std::mem::take(&mut table.unheard) {
            // The verdict stands for a member that is not reachable here either: it may have been dead for long.
            let here = self.member(&accusation.subject).is_some_and(|(state, _)| state.is_reachable());
            let verdict = if here { State::Suspect } else { accusation.verdict };
            table.accusations.push(Accusation { verdict, ..accusation });
        }
        // A joining node does not rebroadcast what it learns here, because the other members know it already.
        table.claims.by_ref().take(PART).for_each(|claim| self.apply_claim(now, claim, self.synced));
        if table.claims.len() > 0 {
            return Ok(Some(table));
        }
        table.accusations.into_iter().for_each(|accusation| self.apply_accusation(now, accusation));
        self.synced |= table.answers;
        Ok(None)
    }
}

/// A peer's member table, received over an authenticated stream. The input of [`Swim::merge`].
#[derive(Debug)]
pub struct Exchange {
    cluster: Option<ClusterId>,
    /// Whether this is the response to an exchange that this node started.
    answers: bool,
    claims: vec::IntoIter<Claim>,
    /// Accusations as received. The first merge moves them to `accusations`, weakening those against reachable members.
    unheard: Vec<Accusation>,
    accusations: Vec<Accusation>,
}

impl Exchange {
    /// Parses a peer's request. Answer it with [`Swim::exchange_payload`] once all of it is merged.
    ///
    /// # Errors
    /// The payload is malformed or too long.
    pub fn request(payload: &[u8]) -> Result<Self, InvalidMessage> {
        Self::parse(payload, false)
    }

    /// Parses a peer's response to [`Swim::exchange_payload`].
    pub fn answer(payload: &[u8]) -> Result<Self, InvalidMessage> {
        Self::parse(payload, true)
    }

    fn parse(payload: &[u8], answers: bool) -> Result<Self, InvalidMessage> {
        let (ExchangeHead { cluster }, updates) = ExchangeHead::decode(payload)?;
        let mut claims = Vec::new();
        let mut unheard = Vec::new();
        for update in updates {
            match update {
                Update::Claim(claim) => claims.push(claim),
                Update::Accusation(accusation) => unheard.push(accusation),
                Update::Unknown => {}
            }
        }
        Ok(Self { cluster, answers, claims: claims.into_iter(), unheard, accusations: Vec::new() })
    }
}
