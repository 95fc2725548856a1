//! Repeats a transaction that did not fit on the disk, and gives `disks::space` its turns on the writer's thread.

use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use tracing::{error, info};

use super::Writer;
use super::batch::{Batch, Failure};
use crate::database::{Message, Room};
use crate::disks::space::ballast::{give_up_ballast, restore_ballast};
use crate::error::DatabaseError;

/// How often room is looked for while there is little.
pub(super) const LOOK_FOR_ROOM: Duration = Duration::from_millis(500);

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
            let written = if self.memory.writes() == 0 { Ok(()) } else { self.replay() };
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

    fn replay(&self) -> Result<(), DatabaseError> {
        self.begin_with_journal()?;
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
        let punch_holes = || self.parts.packs.give_back(&self.connection);
        if let Err(error) = self.spare.give_back(&self.connection, punch_holes, idle) {
            self.roll_back();
            // On a full disk it is tried again later.
            if !matches!(error, DatabaseError::Full) {
                self.stop(&error);
            }
        }
    }
}
