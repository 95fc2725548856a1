//! What the writer does for room: while the disk is full, and to give back what the database does not need.
//!
//! Free pages are given back by moving the last pages of the file into them. It is done in steps so short that no client
//! notices, most of them while the writer has nothing else to do. A database from before version 6 of the schema keeps
//! its free pages for new rows: it does not know what refers to a page, so it could only be written anew as a whole.

use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use rusqlite::{Connection, params_from_iter};
use tracing::{error, info};

use super::Writer;
use super::batch::{Batch, Failure};
use crate::catalog::Journal;
use crate::chunks::blobs::Packs;
use crate::database::{Message, Room};
use crate::disks::space::ballast::{give_up_ballast, restore_ballast, spare_bytes};
use crate::error::DatabaseError;

/// How often room is looked for while there is little.
pub(super) const LOOK_FOR_ROOM: Duration = Duration::from_millis(500);

/// So many free bytes stay: they are filled again sooner than it pays to move pages.
const KEPT: u64 = 16 << 20;

/// How long pages are moved in one go.
const STEP: Duration = Duration::from_millis(10);

/// The wait between two steps while nothing else is to be written.
const PAUSE: Duration = Duration::from_millis(30);

/// The wait between two steps beside other work, and between two looks for free pages.
const BUSY_PAUSE: Duration = Duration::from_millis(200);

impl Writer {
    /// The transaction did not fit on the disk and was rolled back, but the replica has moved on: its
    /// part is written again, as often as it takes. What it has to say does not leave before. Jobs
    /// fail meanwhile; what else comes waits.
    pub(super) fn write_again(&mut self, batch: &mut Batch) -> Result<(), Failure> {
        error!("the disk is full: accepting only deletes until space is freed");
        give_up_ballast(&self.parts.layout);
        self.room.send_replace(Room::Low);
        loop {
            self.roll_back();
            // What is copied out of the log makes room in it.
            let _ = self.connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |_| Ok(()));
            // A replica that has written nothing has nothing to wait for.
            let written = if batch.journal.is_empty() { Ok(()) } else { self.replay(&batch.journal) };
            match written {
                Ok(()) => {
                    self.room.send_replace(Room::Low);
                    return Err(Failure::Jobs(DatabaseError::Full));
                }
                Err(DatabaseError::Full) => {}
                Err(error) => return Err(Failure::Fatal(error)),
            }
            self.room.send_replace(Room::Nothing);
            let until = Instant::now() + LOOK_FOR_ROOM;
            loop {
                let left = until.saturating_duration_since(Instant::now());
                match self.inbox.receive(left) {
                    Ok(Message::Job(_, answer, _)) => drop(answer.send(Err(DatabaseError::Full))),
                    Ok(Message::Close(answer)) => {
                        // Nothing that was left unwritten has been acknowledged.
                        batch.closing = Some(answer);
                        return Err(Failure::Fatal(DatabaseError::Full));
                    }
                    Ok(other) => self.inbox.postpone(other),
                    Err(RecvTimeoutError::Timeout) => break,
                    Err(RecvTimeoutError::Disconnected) => return Err(Failure::Fatal(DatabaseError::Full)),
                }
            }
        }
    }

    fn replay(&self, journal: &Journal) -> Result<(), DatabaseError> {
        self.statement("BEGIN IMMEDIATE")?;
        for (sql, values) in journal {
            self.connection.prepare_cached(sql)?.execute(params_from_iter(values))?;
        }
        self.commit()
    }

    /// Ends the time of little room once there is enough.
    pub(super) fn look_for_room(&self) {
        if *self.room.borrow() != Room::Enough && restore_ballast(&self.parts.layout) {
            info!("disk space is available again: accepting writes");
            self.room.send_replace(Room::Enough);
        }
    }

    /// Gives free pages of the database back to the disk, if it is time to.
    pub(super) fn give_back(&mut self, idle: bool) {
        if self.stopped.borrow().is_some() {
            return;
        }
        if let Err(error) = self.spare.give_back(&self.connection, &self.parts.packs, idle) {
            self.roll_back();
            // On a full disk it is tried again later.
            if !matches!(error, DatabaseError::Full) {
                self.stop(&error);
            }
        }
    }
}

/// Gives free pages of the database and of packs back to the disk, on the writer's thread.
#[derive(Debug)]
pub(super) struct Spare {
    looked: Option<Instant>,
    /// There is more to look for, or may be.
    due: bool,
    /// The last step gave something back.
    gave: bool,
    /// The connection's count of changed rows at the last step.
    changes: u64,
}

impl Spare {
    pub(super) const fn new() -> Self {
        Self { looked: None, due: true, gave: false, changes: 0 }
    }

    /// How long the writer may wait for other work before the next step.
    pub(super) fn patience(&self) -> Option<Duration> {
        self.due.then_some(PAUSE)
    }

    /// Takes a step if it is time; `idle`: nobody waits for the writer. A transaction may be open after an error.
    pub(super) fn give_back(
        &mut self,
        db: &Connection,
        packs: &Packs,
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
        let has_holes = packs.give_back(db)?;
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
