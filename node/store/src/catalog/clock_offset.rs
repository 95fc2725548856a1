//! Keeps the difference between the wall clock and the running time, so that a node notices a wrong clock after a restart.

use std::time::Duration;

use crate::Store;
use crate::database::columns::{meta, set_meta};
use crate::error::DatabaseError;

impl Store {
    /// All the time that processes have run on this database.
    pub fn running(&self) -> Duration {
        self.database().clock().running()
    }

    /// The offset that was saved last under `key`, in milliseconds.
    pub async fn clock_offset(&self, key: &'static str) -> Result<Option<i64>, DatabaseError> {
        self.database().query(move |db| meta(db, key)).await
    }

    pub async fn save_clock_offset(&self, key: &'static str, offset: i64) -> Result<(), DatabaseError> {
        self.database().execute(move |db| Ok(set_meta(db, key, offset)?)).await
    }
}
