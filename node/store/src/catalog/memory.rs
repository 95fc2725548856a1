//! What the writer keeps of the catalog between the replica's steps.

use std::cell::RefCell;
use std::time::Duration;

use kepler_types::time::Instant;
use rusqlite::Connection;

use super::buffered::BufferedWrites;
use super::cache::CatalogCache;
use super::journal::Journal;

/// The cache is emptied this often, so that it hides no row that the disk has lost from the catalog's audit.
const CACHE_LIFETIME: Duration = Duration::from_secs(10);

/// The cache, and the replica's writes in the open transaction.
#[derive(Default)]
pub(crate) struct CatalogMemory {
    pub(super) cache: RefCell<CatalogCache>,
    /// Until when the cache is valid, and for which `data_version` of SQLite.
    validity: Option<(Instant, i64)>,
    pub(super) journal: Journal,
    pub(super) buffered: BufferedWrites,
    pub(super) writes: usize,
}

impl CatalogMemory {
    /// Empties the cache if it is old, or another connection has written. Call it at the start of a transaction.
    pub fn check_cache(&mut self, db: &Connection, now: Instant) -> rusqlite::Result<()> {
        let version: i64 = db.prepare_cached("PRAGMA data_version")?.query_row([], |row| row.get(0))?;
        if self.validity.is_none_or(|(until, known)| until <= now || known != version) {
            self.clear_cache();
            self.validity = Some((now + CACHE_LIFETIME, version));
        }
        Ok(())
    }

    pub fn clear_cache(&self) {
        self.cache.take();
    }

    /// Forgets the cached facts that a job can change. No job writes versions or stubs.
    pub fn before_job(&mut self) {
        let cache = self.cache.get_mut();
        cache.has_quotas = None;
        cache.has_records.clear();
    }

    /// How many writes the replica has asked for in this transaction.
    pub const fn writes(&self) -> usize {
        self.writes
    }

    /// Repeats the transaction's statements after a rollback.
    pub fn replay(&self, db: &Connection) -> rusqlite::Result<()> {
        self.journal.replay(db)
    }

    /// Forgets the writes of a transaction that was committed or given up.
    pub fn end_transaction(&mut self) {
        self.journal.clear();
        self.buffered = BufferedWrites::default();
        self.writes = 0;
    }
}
