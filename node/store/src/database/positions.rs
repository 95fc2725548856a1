//! The positions of background checks. They are not worth a commit, so the writer stores them along with its clock.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use rusqlite::Connection;

use super::columns::{meta, set_meta};
use crate::error::DatabaseError;

/// The positions that this process has set, by their keys in `meta`; cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct Positions(Arc<Mutex<BTreeMap<&'static str, String>>>);

impl Positions {
    /// Empty if it was never set.
    pub fn get(&self, db: &Connection, key: &str) -> Result<String, DatabaseError> {
        let stored = meta(db, key)?;
        Ok(self.0.lock().get(key).cloned().or(stored).unwrap_or_default())
    }

    pub fn set(&self, key: &'static str, position: String) {
        self.0.lock().insert(key, position);
    }

    pub fn store(&self, db: &Connection) -> rusqlite::Result<()> {
        let positions = self.0.lock().clone();
        positions.into_iter().try_for_each(|(key, position)| set_meta(db, key, position))
    }
}
