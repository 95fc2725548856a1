//! Gives each write its dot.
//!
//! Dots are reserved durably in blocks, and recorded as open until they are published or closed. Those that an earlier process
//! left open are closed only once the database is known to be the latest: an older copy would close what was published since.

use kepler_types::identity::DatabaseId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::version::{Dot, Origin};

use crate::merge::Knowledge;
use crate::storage::{Result, Storage, Table, from_record, to_record};

/// How many sequence numbers one durable record reserves.
const BLOCK: u64 = 256;

const BLOCK_KEY: &[u8] = b"dots";

/// The log of this node's writes.
#[derive(Debug)]
pub(crate) struct Dots {
    origin: Origin,
    /// The last sequence number given out.
    last: u64,
    /// The last one that is reserved on disk.
    reserved: u64,
    /// Left open by earlier processes.
    left: Vec<Dot>,
}

impl Dots {
    /// Finds what was left open, and begins a log of this generation.
    pub fn open(node: NodeId, storage: &dyn Storage, generation: u64) -> Result<Self> {
        let records = storage.records(Table::Open)?;
        let left = records.iter().map(|(key, _)| from_record(key)).collect::<Result<_>>()?;
        let generation = if Bug::ReuseDots.is_planted() { 1 } else { generation };
        let (before, reserved) = match storage.record(Table::Catalog, BLOCK_KEY)? {
            Some(record) => from_record::<(u64, u64)>(&record)?,
            None => (generation, 0),
        };
        // A log goes on only where its own record says how far it came.
        let last = if before == generation { reserved } else { 0 };
        Ok(Self { origin: Origin { node, generation }, last, reserved: last, left })
    }

    /// The database is the latest: what was left open was never published.
    pub fn close_left(&mut self, storage: &mut dyn Storage, knowledge: &mut Knowledge) -> Result<()> {
        for dot in std::mem::take(&mut self.left) {
            knowledge.close(storage, dot)?;
            forget_open(storage, &dot)?;
        }
        Ok(())
    }

    /// The database was found to be behind, and has another id: others know better what became of what
    /// it left open, and its log begins anew.
    pub fn replaced(&mut self, storage: &mut dyn Storage, database: &DatabaseId) -> Result<()> {
        let left = std::mem::take(&mut self.left);
        if !Bug::ReuseDots.is_planted() {
            let Origin { node, generation } = self.origin;
            *self = Self { left: Vec::new(), ..Self::open(node, storage, database.generation(generation))? };
        }
        left.iter().try_for_each(|dot| forget_open(storage, dot))
    }

    /// Begins another log of the same database.
    pub fn begin_anew(&mut self, rng: &mut fastrand::Rng) {
        self.origin.generation ^= rng.u64(1..1 << 40);
        (self.last, self.reserved) = (0, 0);
    }

    /// The next dot; it is recorded as open.
    pub fn next(&mut self, storage: &mut dyn Storage) -> Result<Dot> {
        if self.last == self.reserved {
            self.reserved += BLOCK;
            let block = to_record((self.origin.generation, self.reserved));
            storage.put_record(Table::Catalog, BLOCK_KEY, Some(&block))?;
        }
        self.last += 1;
        let dot = Dot { origin: self.origin, sequence: self.last };
        storage.put_record(Table::Open, &to_record(dot), Some(&[]))?;
        Ok(dot)
    }
}

/// Forgets that an upload has this dot: it was published, kept as `fast`, or closed.
pub(crate) fn forget_open(storage: &mut dyn Storage, dot: &Dot) -> Result<()> {
    storage.put_record(Table::Open, &to_record(dot), None)
}
