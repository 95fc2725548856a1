//! Has the store renew the copies and the stamp of its database on the chunk disks.

use std::time::Duration;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_store::{Disks, Store};
use tracing::warn;

/// How often the store is asked whether a copy is due. It keeps the time of each copy in the database.
const ASK_EVERY: Duration = Duration::from_secs(600);

/// How long the copies of a large database to slow disks may take.
const OVERDUE_AFTER: Duration = Duration::from_secs(12 * 3_600);

/// How often the stamp is renewed while files change.
const STAMP_EVERY: Duration = Duration::from_secs(5);

/// Starts the workers, if the node has chunk disks. If `every` is zero, it makes no copies.
pub(super) fn keep(Handles { store, tasks, .. }: &Handles, every: Duration) {
    if !store.disks().has_several() {
        return;
    }
    tasks.spawn_worker(DatabaseStamps { store: store.clone() });
    if !every.is_zero() {
        tasks.spawn_worker(DatabaseCopies { disks: store.disks().clone(), every });
    }
}

/// A disk that refuses its copy is reported with that disk, and is no failure of this worker.
struct DatabaseCopies {
    disks: Disks,
    every: Duration,
}

impl Worker for DatabaseCopies {
    fn spec(&self) -> Spec {
        Spec::new("database-copies", "copies the database to the chunk disks")
            .overdue_after(OVERDUE_AFTER)
            .wait_first()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        self.disks.renew_database_copies(self.every).await?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(self.every.min(ASK_EVERY)).await;
    }
}

/// It is separate, so that a long copy does not delay the stamp.
struct DatabaseStamps {
    store: Store,
}

impl Worker for DatabaseStamps {
    fn spec(&self) -> Spec {
        Spec::new("database-stamp", "notes the latest change on a chunk disk")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        self.store.disks().renew_database_stamp().await?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.store.activity().pause(STAMP_EVERY).await;
    }
}

/// Stamps the last changes of a node that stops. If that fails, the next start does it.
pub(super) async fn stamp_last_changes(store: &Store) {
    if let Err(error) = store.disks().renew_database_stamp().await {
        warn!("could not note the last changes on a chunk disk: {error:#}");
    }
}
