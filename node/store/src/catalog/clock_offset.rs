//! Keeps the difference between the wall clock and the running time, so that a node notices a wrong clock after a restart.

use std::time::Duration;

use crate::Store;
use crate::database::columns::{meta, set_meta};
use crate::error::DatabaseError;

const CLOCK_OFFSET: &str = "clock_offset";

impl Store {
    /// All the time that processes have run on this database.
    pub fn running(&self) -> Duration {
        self.database().clock().running()
    }

    /// The offset that was saved last, in milliseconds.
    ///
    /// # Errors
    /// The database failed.
    pub async fn clock_offset(&self) -> Result<Option<i64>, DatabaseError> {
        self.database().query(|db| meta(db, CLOCK_OFFSET)).await
    }

    /// Saves the offset.
    ///
    /// # Errors
    /// The database failed.
    pub async fn save_clock_offset(&self, offset: i64) -> Result<(), DatabaseError> {
        self.database().execute(move |db| Ok(set_meta(db, CLOCK_OFFSET, offset)?)).await
    }
}
