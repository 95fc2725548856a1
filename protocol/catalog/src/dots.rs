//! Gives each write its dot.
//!
//! Dots are reserved durably in blocks, and recorded as open until they are published or closed.
//!
//! A dot must never be given out twice, also not by a machine that is put back in time. So each process has a log of its own.
//! A snapshot with memory resumes a process, and the first member that knows better makes it begin a new log. Such a member
//! may be off, so a log also ends when a member goes away.
//!
//! A write sends no chunk and reserves no name before the record of its dot is durable. While writes follow each other, the
//! commit that publishes one also opens the next dot, which saves the next write a commit. Such a dot is like that of an upload
//! in progress: a crash closes it. It is taken back when the writes pause, so that a snapshot of an idle node has none.

use std::time::Duration;

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Origin};

use crate::storage::{Result, Storage, Table, from_record, to_record};

/// How many sequence numbers one durable record reserves.
const BLOCK: u64 = 256;

/// Writes that are published within this time follow each other.
const SERIES_GAP: Duration = Duration::from_millis(500);

/// Every log stays in the seen dots. So a flapping member ends at most this many logs in a row, and then one in each period.
const RENEWAL_BURST: u32 = 8;
const RENEWAL_PERIOD: Duration = Duration::from_secs(6 * 3600);

const BLOCK_KEY: &[u8] = b"dots";

/// The log of this node's writes.
#[derive(Debug)]
pub(crate) struct Dots {
    origin: Origin,
    /// The last sequence number given out.
    last: u64,
    /// The last sequence number recorded as open. Those after `last` wait for their writes.
    opened: u64,
    /// When the present series of writes is over, unless another one is published.
    series_ends: Instant,
    /// The last one that is reserved on disk.
    reserved: u64,
    /// When the budget for ending logs is whole again.
    budget_whole_at: Instant,
}

impl Dots {
    /// Begins a log of this generation.
    pub fn open(node: NodeId, storage: &dyn Storage, generation: u64) -> Result<Self> {
        let generation = if Bug::ReuseDots.is_planted() { 1 } else { generation };
        let (before, reserved) = match storage.record(Table::Catalog, BLOCK_KEY)? {
            Some(record) => from_record::<(u64, u64)>(&record)?,
            None => (generation, 0),
        };
        // A log continues only if its own record shows how far it got.
        let last = if before == generation { reserved } else { 0 };
        Ok(Self {
            origin: Origin { node, generation },
            last,
            opened: last,
            series_ends: Instant::ZERO,
            reserved: last,
            budget_whole_at: Instant::ZERO,
        })
    }

    /// Starts a new log after the database got a new id.
    pub fn replaced(&mut self, storage: &mut dyn Storage, database: &DatabaseId) -> Result<()> {
        self.take_back(storage)?;
        if !Bug::ReuseDots.is_planted() {
            let Origin { node, generation } = self.origin;
            *self = Self::open(node, storage, database.generation(generation))?;
        }
        Ok(())
    }

    /// Begins another log, within a budget, because the member that went away may know later dots of this one.
    pub fn handle_member_gone(
        &mut self,
        storage: &mut dyn Storage,
        now: Instant,
        rng: &mut fastrand::Rng,
    ) -> Result<()> {
        if [Bug::KeepsLogInOutage, Bug::ReuseDots, Bug::OneLogADatabase].into_iter().any(Bug::is_planted) {
            return Ok(());
        }
        let is_used = self.last > 0;
        if is_used {
            let budget_whole_at = self.budget_whole_at.max(now) + RENEWAL_PERIOD;
            if budget_whole_at > now + RENEWAL_PERIOD * RENEWAL_BURST {
                return Ok(());
            }
            self.budget_whole_at = budget_whole_at;
        }
        self.renew(storage, now, rng)
    }

    /// Begins a log that this process cannot have used before a rollback.
    pub fn renew(&mut self, storage: &mut dyn Storage, now: Instant, rng: &mut fastrand::Rng) -> Result<()> {
        // A snapshot repeats the generator's numbers, but not the exact time of an event.
        rng.seed(rng.get_seed() ^ now.as_micros());
        self.begin_anew(storage, rng)
    }

    /// Begins another log of the same database.
    pub fn begin_anew(&mut self, storage: &mut dyn Storage, rng: &mut fastrand::Rng) -> Result<()> {
        self.take_back(storage)?;
        self.origin.generation ^= rng.u64(1..1 << 40);
        self.last = 0;
        self.opened = 0;
        self.reserved = 0;
        Ok(())
    }

    /// The dot that is given out next.
    pub const fn peek(&self) -> Dot {
        self.dot(self.last + 1)
    }

    /// The next dot; it is recorded as open.
    pub fn next(&mut self, storage: &mut dyn Storage) -> Result<Dot> {
        if self.last == self.opened {
            self.open_next(storage)?;
        }
        self.last += 1;
        debug_assert!(self.last <= self.opened, "a dot is recorded as open before it is used");
        Ok(self.dot(self.last))
    }

    /// The next dot, for a version that is stored in this transaction. It needs no record as an open one.
    pub fn next_stored(&mut self, storage: &mut dyn Storage) -> Result<Dot> {
        if self.last == self.opened {
            self.reserve_next(storage)?;
        } else {
            forget_open(storage, &self.peek())?;
        }
        self.last += 1;
        Ok(self.dot(self.last))
    }

    /// A write is published in this transaction. In a series, opens a dot for the next one, unless `most` are waiting.
    pub fn open_ahead(&mut self, storage: &mut dyn Storage, now: Instant, most: u64) -> Result<()> {
        let is_in_series = now < self.series_ends;
        self.series_ends = now + SERIES_GAP;
        if is_in_series && self.opened - self.last < most { self.open_next(storage) } else { Ok(()) }
    }

    pub fn poll_timeout(&self) -> Option<Instant> {
        (self.opened > self.last).then_some(self.series_ends)
    }

    pub fn handle_timeout(&mut self, storage: &mut dyn Storage, now: Instant) -> Result<()> {
        if self.series_ends <= now { self.take_back(storage) } else { Ok(()) }
    }

    /// Removes the records of the dots that no write has taken. Their numbers are used later, so the log gets no gap.
    pub fn take_back(&mut self, storage: &mut dyn Storage) -> Result<()> {
        while self.opened > self.last {
            forget_open(storage, &self.dot(self.opened))?;
            self.opened -= 1;
        }
        Ok(())
    }

    fn open_next(&mut self, storage: &mut dyn Storage) -> Result<()> {
        self.reserve_next(storage)?;
        storage.put_record(Table::Open, &to_record(self.dot(self.opened)), Some(&[]))
    }

    fn reserve_next(&mut self, storage: &mut dyn Storage) -> Result<()> {
        if self.opened == self.reserved {
            self.reserved += BLOCK;
            let block = to_record((self.origin.generation, self.reserved));
            storage.put_record(Table::Catalog, BLOCK_KEY, Some(&block))?;
        }
        self.opened += 1;
        debug_assert!(self.opened <= self.reserved, "a dot is reserved on disk before it is opened");
        Ok(())
    }

    const fn dot(&self, sequence: u64) -> Dot {
        Dot { origin: self.origin, sequence }
    }
}

/// The dots that are recorded as open.
pub(crate) fn left_open(storage: &dyn Storage) -> Result<Vec<Dot>> {
    storage.records(Table::Open)?.iter().map(|(key, _)| from_record(key)).collect()
}

/// Removes a dot's open record, after it was published, stored as `fast`, or closed.
pub(crate) fn forget_open(storage: &mut dyn Storage, dot: &Dot) -> Result<()> {
    storage.put_record(Table::Open, &to_record(dot), None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::roster::tests::world::Disk;

    fn open_dots(disk: &Disk) -> Vec<u64> {
        left_open(disk).unwrap().iter().map(|dot| dot.sequence).collect()
    }

    #[test]
    fn a_flapping_member_ends_only_a_few_logs() {
        let mut disk = Disk::default();
        let mut dots = Dots::open("a".parse().unwrap(), &disk, 1).unwrap();
        let mut rng = fastrand::Rng::with_seed(0);
        let mut logs_ended_at = |now: Instant| {
            let ends_log = |_: &u32| {
                let before = dots.next(&mut disk).unwrap().origin;
                dots.handle_member_gone(&mut disk, now, &mut rng).unwrap();
                dots.peek().origin != before
            };
            (0..2 * RENEWAL_BURST).filter(ends_log).count()
        };
        assert_eq!(logs_ended_at(Instant::ZERO), RENEWAL_BURST as usize);
        assert_eq!(logs_ended_at(Instant::ZERO + RENEWAL_PERIOD), 1);
    }

    #[test]
    fn a_series_opens_a_few_dots_ahead_and_a_pause_takes_them_back_without_a_gap() {
        let mut disk = Disk::default();
        let mut dots = Dots::open("a".parse().unwrap(), &disk, 1).unwrap();
        dots.open_ahead(&mut disk, Instant::ZERO, 3).unwrap();
        assert!(open_dots(&disk).is_empty(), "one upload is no series");
        (0..5).for_each(|_| dots.open_ahead(&mut disk, Instant::ZERO, 3).unwrap());
        assert_eq!(dots.next(&mut disk).unwrap().sequence, 1);
        assert_eq!(open_dots(&disk), [1, 2, 3]);

        dots.handle_timeout(&mut disk, dots.poll_timeout().unwrap()).unwrap();
        assert_eq!(open_dots(&disk), [1]);
        assert_eq!(dots.poll_timeout(), None);
        assert_eq!(dots.next(&mut disk).unwrap().sequence, 2);
        assert_eq!(open_dots(&disk), [1, 2]);

        dots.open_ahead(&mut disk, Instant::ZERO, 3).unwrap();
        assert_eq!([(); 2].map(|()| dots.next_stored(&mut disk).unwrap().sequence), [3, 4]);
        assert_eq!(dots.next(&mut disk).unwrap().sequence, 5);
        assert_eq!(open_dots(&disk), [1, 2, 5], "a stored dot is not open, even if it was opened ahead");
    }
}
