//! Lets the disks of `CHUNK_DIRS` spin down: the routine inventory takes their rows on trust while nothing happens to them.
//!
//! A file that vanishes from a resting disk is found by the scrub, by a read, or by the next inventory with a reason to look.

use std::time::Duration;

use kepler_types::time::Instant;
use rusqlite::Connection;

use crate::error::DatabaseError;

/// For how long inventories look at the files after the start, and after each reason to.
const LOOKS_FOR: Duration = Duration::from_secs(300);

/// How many chunks those disks hold, and their bytes.
pub(super) type Stock = (i64, i64);

/// When the disks were last disturbed.
#[derive(Debug, Default)]
pub(super) struct Rest {
    disturbed_at: Instant,
    stock: Option<Stock>,
}

impl Rest {
    /// There is a reason to look at the files.
    pub(super) fn disturb(&mut self, now: Instant) {
        self.disturbed_at = now;
    }

    /// Whether the disks rest. A change of their `stock` since the last call disturbs them.
    pub(super) fn is_resting(&mut self, now: Instant, stock: Stock) -> bool {
        if self.stock.replace(stock) != Some(stock) {
            self.disturb(now);
        }
        now.since(self.disturbed_at) >= LOOKS_FOR
    }
}

pub(super) fn stock(db: &Connection) -> Result<Stock, DatabaseError> {
    let sql = "SELECT coalesce(sum(chunks), 0), coalesce(sum(bytes), 0) FROM disks";
    Ok(db.prepare_cached(sql)?.query_row([], |row| Ok((row.get(0)?, row.get(1)?)))?)
}
