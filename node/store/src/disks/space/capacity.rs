//! `CAPACITY`: how many bytes of chunks a node holds at most.
//!
//! What counts is the sum that the database keeps, and what is on its way into files that have no row yet. The writer's
//! thread reads the sum after each transaction, before anybody is told of that. So a chunk may count twice for a moment, but
//! there is none that does not count. Names and references are kept without regard to it, and so is what is there already.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::{SpaceShortage, WriteError};

/// What a node holds, and how much it may; clones count together.
#[derive(Clone, Debug)]
pub(crate) struct Capacity {
    /// None where all of the disk is offered.
    most: Option<u64>,
    bytes: Arc<Mutex<Bytes>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Bytes {
    /// Of chunks that have a row.
    held: u64,
    /// Of files that have none yet.
    arriving: u64,
}

impl Capacity {
    /// At most so many bytes, of which so many are held.
    pub(crate) fn new(most: Option<u64>, held: u64) -> Self {
        Self { most, bytes: Arc::new(Mutex::new(Bytes { held, arriving: 0 })) }
    }

    /// Bytes that may be held; none where only the disk is a limit.
    pub(crate) const fn most(&self) -> Option<u64> {
        self.most
    }

    /// How many bytes still fit, where there is a limit.
    pub(crate) fn left(&self) -> Option<u64> {
        let Bytes { held, arriving } = *self.bytes.lock();
        Some(self.most?.saturating_sub(held).saturating_sub(arriving))
    }

    /// The bytes that are taken for files without a row. They are counted only where there is a limit.
    pub(crate) fn arriving(&self) -> u64 {
        self.bytes.lock().arriving
    }

    /// Takes room for a file.
    ///
    /// # Errors
    /// [`SpaceShortage::Capacity`]
    pub(crate) fn reserve(&self, bytes: u64) -> Result<SpaceReservation, WriteError> {
        self.take(bytes, |counted| counted.arriving += bytes)?;
        Ok(SpaceReservation { bytes, of: self.most.map(|_| self.bytes.clone()) })
    }

    /// Counts a chunk whose row is written in the present transaction.
    ///
    /// # Errors
    /// [`SpaceShortage::Capacity`]
    pub(crate) fn hold(&self, bytes: u64) -> Result<(), WriteError> {
        self.take(bytes, |counted| counted.held += bytes)
    }

    /// What the database says is held, after a transaction.
    pub(crate) fn set_held(&self, bytes: u64) {
        self.bytes.lock().held = bytes;
    }

    fn take(&self, bytes: u64, count: impl FnOnce(&mut Bytes)) -> Result<(), WriteError> {
        let Some(capacity) = self.most else { return Ok(()) };
        let mut counted = self.bytes.lock();
        let held = counted.held.saturating_add(counted.arriving);
        if bytes > capacity.saturating_sub(held) {
            return Err(WriteError::Full(SpaceShortage::Capacity { held, capacity }));
        }
        count(&mut counted);
        Ok(())
    }
}

/// Room that is taken for a file. It is free again once this is dropped: when the row counts, or there is no file.
#[derive(Debug, Default)]
pub(crate) struct SpaceReservation {
    bytes: u64,
    of: Option<Arc<Mutex<Bytes>>>,
}

impl Drop for SpaceReservation {
    fn drop(&mut self) {
        if let Some(of) = &self.of {
            of.lock().arriving -= self.bytes;
        }
    }
}
