//! Gives the disk back what the database does not need.
//!
//! Free pages are given back by moving the last pages of the file into them. It is done in steps so short that no client
//! notices, most of them while the writer has nothing else to do. A database from before version 6 of the schema keeps
//! its free pages for new rows: it does not know what refers to a page, so it could only be written anew as a whole.

use std::time::{Duration, Instant};

use rusqlite::Connection;

use super::measure::spare_bytes;
use crate::error::DatabaseError;

/// So many free bytes stay: they are filled again sooner than it pays to move pages.
const KEPT: u64 = 16 << 20;

/// How long pages are moved in one go.
const STEP: Duration = Duration::from_millis(10);

/// The wait between two steps while nothing else is to be written.
const PAUSE: Duration = Duration::from_millis(30);

/// The wait between two steps beside other work, and between two looks for free pages.
const BUSY_PAUSE: Duration = Duration::from_millis(200);

/// Gives free pages of the database and of packs back to the disk, on the writer's thread.
#[derive(Debug)]
pub(crate) struct Spare {
    looked: Option<Instant>,
    /// There is more to look for, or may be.
    due: bool,
    /// The last step gave something back.
    gave: bool,
    /// The connection's count of changed rows at the last step.
    changes: u64,
}

impl Spare {
    pub(crate) const fn new() -> Self {
        Self { looked: None, due: true, gave: false, changes: 0 }
    }

    /// How long the writer may wait for other work before the next step.
    pub(crate) fn patience(&self) -> Option<Duration> {
        self.due.then_some(PAUSE)
    }

    /// Takes a step if it is time; `idle`: nobody waits for the writer. A transaction may be open after an error.
    pub(crate) fn give_back(
        &mut self,
        db: &Connection,
        punch_holes: impl FnOnce() -> Result<bool, DatabaseError>,
        idle: bool,
    ) -> Result<(), DatabaseError> {
        if !self.due && db.total_changes() == self.changes {
            return Ok(());
        }
        let pause = if idle { PAUSE } else { BUSY_PAUSE };
        self.due = self.looked.is_some_and(|at| at.elapsed() < pause);
        if self.due {
            return Ok(());
        }
        let has_holes = punch_holes()?;
        let gives = spare_bytes(db)? > KEPT && move_pages(db)?;
        if self.gave && !gives {
            // The file gets shorter when the log is copied into it.
            db.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()))?;
        }
        (self.due, self.gave) = (gives || has_holes, gives);
        (self.looked, self.changes) = (Some(Instant::now()), db.total_changes());
        Ok(())
    }
}

/// Shortens the database for a moment; says whether it can.
fn move_pages(db: &Connection) -> Result<bool, DatabaseError> {
    db.execute_batch("BEGIN IMMEDIATE")?;
    let begun = Instant::now();
    let mut moved = false;
    {
        // Each row is a page.
        let mut statement = db.prepare_cached("PRAGMA incremental_vacuum")?;
        let mut pages = statement.query([])?;
        while begun.elapsed() < STEP && pages.next()?.is_some() {
            moved = true;
        }
    }
    db.execute_batch("COMMIT")?;
    Ok(moved)
}
