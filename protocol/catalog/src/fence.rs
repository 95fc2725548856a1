//! A home replica's durable state for conditional writes: its reservations and its votes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::name::Name;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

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

/// How many tickets one durable record reserves.
const TICKET_BLOCK: u64 = 1_024;

const TICKETS_KEY: &[u8] = b"tickets";

#[derive(Clone, Copy, Debug)]
struct Reservation {
    attempt: Dot,
    roster: u64,
    expires: Instant,
}

/// The reservations that this node has given, and its votes.
#[derive(Debug, Default)]
pub(crate) struct Fence {
    /// The last ticket that a move has got.
    tickets: u64,
    /// The last ticket that this process has reserved on disk. The next process continues after it.
    reserved_tickets: u64,
    reservations: BTreeMap<Name, Reservation>,
    expiries: BTreeSet<(Instant, Name)>,
    votes: BTreeSet<Dot>,
    vote_expiries: BTreeSet<(Instant, Dot)>,
}

impl Fence {
    pub fn open(storage: &dyn Storage, now: Instant) -> Result<Self> {
        let tickets = storage.record(Table::Catalog, TICKETS_KEY)?;
        let mut fence = Self { tickets: tickets.as_deref().map_or(Ok(0), from_record)?, ..Self::default() };
        for (key, value) in storage.records(Table::Reservation)? {
            let (attempt, roster) = from_record(&value)?;
            fence.insert(from_record(&key)?, Reservation { attempt, roster, expires: now + RESERVATION });
        }
        for (key, _) in storage.records(Table::Vote)? {
            let attempt = from_record(&key)?;
            fence.votes.insert(attempt);
            fence.vote_expiries.insert((now + VOTE_KEPT, attempt));
        }
        Ok(fence)
    }

    /// Reserves these names for an attempt, replacing earlier reservations. Returns `false` at the limit of
    /// reservations.
    pub fn reserve(
        &mut self,
        storage: &mut dyn Storage,
        names: &[&Name],
        (attempt, roster): (Dot, u64),
        expires: Instant,
    ) -> Result<bool> {
        if self.reservations.len() >= MAX_RECORDS {
            return Ok(false);
        }
        let record = to_record((attempt, roster));
        for name in names {
            self.remove(storage, name)?;
            storage.put_record(Table::Reservation, &to_record(*name), Some(&record))?;
            self.insert((*name).clone(), Reservation { attempt, roster, expires });
        }
        Ok(true)
    }

    /// Counts a reservation for a move.
    pub fn count_ticket(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.tickets += 1;
        if self.tickets <= self.reserved_tickets {
            return Ok(());
        }
        self.reserved_tickets = self.tickets + TICKET_BLOCK;
        storage.put_record(Table::Catalog, TICKETS_KEY, Some(&to_record(self.reserved_tickets)))
    }

    /// The ticket of the last reservation for a move. Tickets only rise.
    pub const fn tickets(&self) -> u64 {
        self.tickets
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
            self.remove(storage, &name)?;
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
    pub fn handle_roster(&mut self, storage: &mut dyn Storage, number: Option<u64>) -> Result<()> {
        let void = self.reservations.iter().filter(|(_, r)| Some(r.roster) != number);
        let void: Vec<Name> = void.map(|(name, _)| name.clone()).collect();
        void.iter().try_for_each(|name| self.remove(storage, name))
    }

    /// Ends the reservation of an attempt that was given up.
    pub fn release(&mut self, storage: &mut dyn Storage, release: &Release) -> Result<()> {
        if self.reservations.get(&release.name).is_some_and(|r| r.attempt == release.attempt) {
            self.remove(storage, &release.name)?;
        }
        Ok(())
    }

    fn insert(&mut self, name: Name, reservation: Reservation) {
        self.expiries.insert((reservation.expires, name.clone()));
        self.reservations.insert(name, reservation);
    }

    fn remove(&mut self, storage: &mut dyn Storage, name: &Name) -> Result<()> {
        if let Some(old) = self.reservations.remove(name) {
            self.expiries.remove(&(old.expires, name.clone()));
            storage.put_record(Table::Reservation, &to_record(name), None)?;
        }
        Ok(())
    }

    /// The attempt that holds a valid reservation of the name, if any.
    pub fn standing(&self, name: &Name, roster: u64, now: Instant) -> Option<Dot> {
        let reservation = self.reservations.get(name)?;
        (reservation.expires > now && reservation.roster == roster).then_some(reservation.attempt)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roster::tests::world::Disk;

    #[test]
    fn tickets_rise_across_blocks_and_restarts() {
        let mut disk = Disk::default();
        let mut last = 0;
        for count in [1, TICKET_BLOCK + 1, TICKET_BLOCK + 2, 1] {
            let mut fence = Fence::open(&disk, Instant::ZERO).unwrap();
            for _ in 0..count {
                fence.count_ticket(&mut disk).unwrap();
                assert!(fence.tickets() > last);
                last = fence.tickets();
            }
        }
    }
}
