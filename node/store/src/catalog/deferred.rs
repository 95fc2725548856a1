//! The list of [`kepler_catalog::deferred`], for the replicator.

use kepler_catalog::deferred;
use kepler_catalog::storage::StorageError;
use kepler_types::version::{Dot, Version};
use rusqlite::Connection;

use super::{CatalogMemory, CatalogTables, SqlStorage};
use crate::database::schema::in_snapshot;
use crate::error::DatabaseError;

impl CatalogTables {
    /// See [`deferred::page`].
    pub async fn deferred(
        &self,
        after: Option<Dot>,
        limit: usize,
    ) -> Result<Vec<(Dot, Option<Version>)>, DatabaseError> {
        let read = move |db: &Connection| with_storage(db, |storage| deferred::page(storage, after, limit));
        self.db.query(move |db| in_snapshot(db, read)).await
    }

    /// See [`deferred::finish`].
    ///
    /// # Errors
    /// The database failed; the versions stay listed.
    pub async fn finish_deferred(&self, done: Vec<(Dot, Option<Version>)>) -> Result<(), DatabaseError> {
        self.db
            .execute(move |db| {
                with_storage(db, |storage| deferred::finish(storage, &done).and_then(|()| storage.flush()))
            })
            .await
    }

    /// See [`deferred::published_version`].
    pub async fn published_version(&self, dot: Dot) -> Result<Option<Version>, DatabaseError> {
        self.db.query(move |db| with_storage(db, |storage| deferred::published_version(storage, &dot))).await
    }
}

fn with_storage<T>(
    db: &Connection,
    work: impl FnOnce(&mut SqlStorage<'_>) -> Result<T, StorageError>,
) -> Result<T, DatabaseError> {
    let mut memory = CatalogMemory::default();
    let mut storage = SqlStorage::new(db, &mut memory);
    work(&mut storage).map_err(|error| storage.cause(error))
}
