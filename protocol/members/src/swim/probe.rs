//! Probes: testing whether a member is alive, by a direct ping, then through helpers and over a stream.
//!
//! SWIM (Das, Gupta, Motivala, 2002), sections 3 and 4.3. One probe starts in each period. Targets are taken in a
//! random order that is reshuffled each round. If no path reaches the target, this node suspects it (see
//! [`super::suspicion`]). A suspicion received from another member can start an extra probe, which confirms it
//! independently.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::time::Instant;
use kepler_types::view::State;

use super::config::INDIRECT;
use super::member::{Member, Slot};
use super::session::Purpose;
use super::{Event, Swim};
use crate::wire::gossip::Message;

const MAX_PROBES: usize = 32;

#[derive(Debug)]
struct Probe {
    slot: Slot,
    sent: Instant,
    /// When the direct ping times out and the indirect probe starts. `None` afterwards.
    direct: Option<Instant>,
    /// When the whole probe times out.
    verdict: Instant,
    helpers: u8,
    nacks: u8,
    /// The stream probe has failed, for any reason.
    refused: bool,
    /// The probe was extended by one period to wait for the stream probe.
    extended: bool,
}

impl Probe {
    fn next(&self) -> Instant {
        self.direct.unwrap_or(self.verdict)
    }
}

/// The targets of the current round, and the open probes by nonce.
#[derive(Debug, Default)]
pub(super) struct Probes {
    order: Vec<Slot>,
    at: usize,
    open: BTreeMap<u64, Probe>,
}

impl Probes {
    /// Inserts a new member at a random position in the rest of the round.
    pub fn add(&mut self, rng: &mut fastrand::Rng, slot: Slot) {
        self.order.push(slot);
        let last = self.order.len() - 1;
        self.order.swap(rng.usize(self.at.min(last)..=last), last);
    }

    pub fn next(&self) -> Option<Instant> {
        self.open.values().map(Probe::next).min()
    }

    /// Drops all open probes without a verdict.
    pub fn abandon(&mut self) {
        self.open.clear();
    }

    /// Ends a probe whose target answered. Returns when it started, if it was still open.
    pub fn succeed(&mut self, nonce: u64) -> Option<Instant> {
        self.open.remove(&nonce).map(|probe| probe.sent)
    }

    pub fn nack(&mut self, nonce: u64) {
        if let Some(probe) = self.open.get_mut(&nonce) {
            probe.nacks = probe.nacks.saturating_add(1).min(probe.helpers);
        }
    }

    fn due(&self, now: Instant) -> Option<u64> {
        self.open.iter().find(|(_, probe)| probe.next() <= now).map(|(nonce, _)| *nonce)
    }
}

impl Swim {
    /// Probes the next member of the round.
    pub(super) fn probe_next(&mut self, now: Instant) {
        for _ in 0..=self.probes.order.len() {
            if self.probes.at >= self.probes.order.len() {
                self.begin_round();
            }
            let Some(slot) = self.probes.order.get(self.probes.at).copied() else { return };
            self.probes.at += 1;
            let Some(member) = self.members.get(slot).filter(|m| m.state().is_reachable()) else { continue };
            let health = member.health;
            if !self.skips_overloaded(health) {
                return self.start_probe(now, slot);
            }
        }
    }

    fn begin_round(&mut self) {
        self.probes.at = 0;
        self.probes.order.clear();
        let reachable = self.members.iter().filter(|(_, m)| m.state().is_reachable()).map(|(slot, _)| slot);
        self.probes.order.extend(reachable);
        self.rng.shuffle(&mut self.probes.order);
    }

    pub(super) fn start_probe(&mut self, now: Instant, slot: Slot) {
        let busy = self.probes.open.len() >= MAX_PROBES || self.probes.open.values().any(|p| p.slot == slot);
        let Some(member) = self.members.get(slot).filter(|_| !busy) else { return };
        let peer = member.health;
        let stretch = |duration: Duration| self.health.stretch(duration, peer);
        let probe = Probe {
            slot,
            sent: now,
            direct: Some(now + stretch(self.config.direct_timeout())),
            verdict: now + stretch(self.config.period),
            helpers: 0,
            nacks: 0,
            refused: false,
            extended: false,
        };
        let until = probe.verdict + self.config.period * 4;
        if let Some(nonce) = self.ping_member(now, slot, Purpose::Probe, until) {
            self.probes.open.insert(nonce, probe);
        }
    }

    /// Advances every probe whose timeout has passed.
    pub(super) fn handle_probe_timeouts(&mut self, now: Instant) {
        while let Some(nonce) = self.probes.due(now) {
            let Some(probe) = self.probes.open.get_mut(&nonce) else { return };
            let slot = probe.slot;
            if probe.direct.take().is_some() {
                self.mark_route_failed(slot);
                self.ask_helpers(nonce, slot);
            } else if !probe.refused && !probe.extended {
                // The stream probe has no result yet, so it gets one more period.
                probe.extended = true;
                probe.verdict = now + self.config.period;
            } else {
                self.fail_probe(now, nonce);
            }
        }
    }

    fn ask_helpers(&mut self, nonce: u64, target: Slot) {
        let healthy =
            |slot: Slot, m: &Member| slot != target && m.state() == State::Alive && m.session.is_some();
        let mut helpers = self.members.choose(&mut self.rng, INDIRECT, healthy);
        if helpers.is_empty() {
            let here = |slot: Slot, m: &Member| slot != target && m.state().is_reachable();
            helpers = self.members.choose(&mut self.rng, INDIRECT, here);
        }
        let Some(id) = self.members.get(target).map(Member::id) else { return };
        if let Some(probe) = self.probes.open.get_mut(&nonce) {
            probe.helpers = helpers.len() as u8;
        }
        for slot in helpers {
            self.send_to_member(slot, Message::PingReq { nonce, target: id });
        }
        self.push_event(Event::StreamProbe { target: id, token: nonce });
    }

    /// Suspects the target of a probe that no path reached.
    fn fail_probe(&mut self, now: Instant, nonce: u64) {
        let Some(probe) = self.probes.open.remove(&nonce) else { return };
        // If the helpers did not answer either, the fault is probably ours (Lifeguard, section IV-A).
        self.health.worsen(if probe.helpers == 0 { 1 } else { probe.helpers - probe.nacks });
        self.suspect(now, probe.slot);
    }

    /// Takes the result of an [`Event::StreamProbe`]: `ok` if the member answered.
    pub fn handle_stream_probe(&mut self, now: Instant, token: u64, ok: bool) {
        let Some(probe) = self.probes.open.get_mut(&token) else { return };
        if ok {
            self.members.note_answer(probe.slot, now);
            self.probes.open.remove(&token);
        } else {
            probe.refused = true;
        }
    }
}
