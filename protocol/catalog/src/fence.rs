//! A home replica's state for conditional writes: reservations in memory, votes on disk.
//!
//! A replica votes only under a standing reservation, so one that is lost in a restart is as safe as one that has expired.
//! But its holder may have published already, and a rival's version would then become a conflict. So a restarted replica
//! grants no reservation until it has heard from the members that it recently voted for, or the lost ones would have
//! expired. A member that is in touch delivers its version by itself, and one that has long been off delays nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use crate::Electorate;
use crate::message::Release;
use crate::storage::{Result, Storage, Table, from_record, to_record};

/// The lifetime of a reservation.
pub(crate) const RESERVATION: Duration = Duration::from_secs(5);

/// How long a recorded vote is kept.
const VOTE_KEPT: Duration = Duration::from_secs(600);

/// Votes that expire within this time are deleted together, to share a commit.
const VOTES_GATHERED: Duration = Duration::from_secs(1);

/// The most reservations, and the most votes, that are kept.
const MAX_RECORDS: usize = 100_000;

#[derive(Clone, Copy, Debug)]
struct Reservation {
    attempt: Dot,
    roster: u64,
    expires: Instant,
}

/// The reservations that an earlier process may have given.
#[derive(Debug)]
struct LostReservations {
    /// The recent writers that this process has not heard from.
    likely_holders: BTreeSet<NodeId>,
    roster: u64,
    expires: Instant,
}

/// The reservations that this node has given, and its votes.
#[derive(Debug, Default)]
pub(crate) struct Fence {
    reservations: BTreeMap<Name, Reservation>,
    expiries: BTreeSet<(Instant, Name)>,
    lost: Option<LostReservations>,
    votes: BTreeSet<Dot>,
    vote_expiries: BTreeSet<(Instant, Dot)>,
}

impl Fence {
    pub fn open(storage: &mut dyn Storage, now: Instant) -> Result<Self> {
        let mut fence = Self::default();
        for (key, _) in storage.records(Table::Reservation)? {
            storage.put_record(Table::Reservation, &key, None)?;
        }
        for (key, _) in storage.records(Table::Vote)? {
            let attempt = from_record(&key)?;
            fence.votes.insert(attempt);
            fence.vote_expiries.insert((now + VOTE_KEPT, attempt));
        }
        Ok(fence)
    }

    /// Notes that the members with recorded votes may hold a reservation from before the start of `node`.
    pub fn handle_start(&mut self, node: NodeId, electorate: &Electorate, now: Instant) {
        let writers = self.votes.iter().map(|attempt| attempt.origin.node);
        let others = writers.filter(|writer| *writer != node && electorate.members.contains_key(writer));
        self.lost = electorate.number.map(|roster| LostReservations {
            likely_holders: others.collect(),
            roster,
            expires: now + RESERVATION,
        });
    }

    pub fn handle_contact(&mut self, member: &NodeId) {
        if let Some(lost) = &mut self.lost {
            lost.likely_holders.remove(member);
        }
    }

    /// Whether a silent member may still rely on a reservation from before the start.
    pub fn may_have_lost_reservation(&self, roster: u64, now: Instant) -> bool {
        let Some(lost) = &self.lost else { return false };
        lost.expires > now && lost.roster == roster && !lost.likely_holders.is_empty()
    }

    /// Reserves these names for an attempt, replacing earlier reservations. Returns `false` at the limit of
    /// reservations.
    pub fn reserve(&mut self, names: &[&Name], (attempt, roster): (Dot, u64), expires: Instant) -> bool {
        if self.reservations.len() >= MAX_RECORDS {
            return false;
        }
        for name in names {
            self.remove(name);
            self.insert((*name).clone(), Reservation { attempt, roster, expires });
        }
        true
    }

    /// The attempts that hold reservations.
    pub fn attempts(&self) -> impl Iterator<Item = Dot> {
        self.reservations.values().map(|reservation| reservation.attempt)
    }

    /// Remembers that this attempt was voted for.
    pub fn voted(&mut self, storage: &mut dyn Storage, attempt: Dot, now: Instant) -> Result<()> {
        self.votes.insert(attempt);
        self.vote_expiries.insert((now + VOTE_KEPT, attempt));
        storage.put_record(Table::Vote, &to_record(attempt), Some(&[]))
    }

    pub fn has_voted(&self, attempt: &Dot) -> bool {
        self.votes.contains(attempt)
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        debug_assert_eq!(self.reservations.len(), self.expiries.len(), "each reservation expires once");
        let reservation = self.expiries.first().map(|(at, _)| *at);
        let vote = self.vote_expiries.first().map(|(at, _)| *at + VOTES_GATHERED);
        reservation.into_iter().chain(vote).min()
    }

    pub fn handle_timeout(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        while let Some((_, name)) = self.expiries.first().filter(|(at, _)| *at <= now).cloned() {
            self.remove(&name);
        }
        while let Some((at, attempt)) = self.vote_expiries.first().copied() {
            if at > now && self.votes.len() <= MAX_RECORDS {
                break;
            }
            self.vote_expiries.remove(&(at, attempt));
            self.votes.remove(&attempt);
            storage.put_record(Table::Vote, &to_record(attempt), None)?;
        }
        Ok(())
    }

    /// Reservations of another roster are void.
    pub fn handle_roster(&mut self, number: Option<u64>) {
        let void = self.reservations.iter().filter(|(_, r)| Some(r.roster) != number);
        let void: Vec<Name> = void.map(|(name, _)| name.clone()).collect();
        void.iter().for_each(|name| self.remove(name));
    }

    /// Ends the reservation of an attempt that was given up.
    pub fn release(&mut self, release: &Release) {
        if self.reservations.get(&release.name).is_some_and(|r| r.attempt == release.attempt) {
            self.remove(&release.name);
        }
    }

    fn insert(&mut self, name: Name, reservation: Reservation) {
        self.expiries.insert((reservation.expires, name.clone()));
        self.reservations.insert(name, reservation);
    }

    fn remove(&mut self, name: &Name) {
        if let Some(old) = self.reservations.remove(name) {
            self.expiries.remove(&(old.expires, name.clone()));
        }
    }

    /// The attempt that holds a valid reservation of the name, if any.
    pub fn standing(&self, name: &Name, roster: u64, now: Instant) -> Option<Dot> {
        let reservation = self.reservations.get(name)?;
        (reservation.expires > now && reservation.roster == roster).then_some(reservation.attempt)
    }
}
