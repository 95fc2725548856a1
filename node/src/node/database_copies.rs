//! Has the store renew the copies of its database on the chunk disks.

use std::time::Duration;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_store::Disks;

/// How often the store is asked whether a copy is due. It keeps the time of each copy in the database.
const ASK_EVERY: Duration = Duration::from_secs(600);

/// How long the copies of a large database to slow disks may take.
const OVERDUE_AFTER: Duration = Duration::from_secs(12 * 3_600);

/// Starts the worker, unless `every` is zero or the node has no chunk disks.
pub(super) fn keep(Handles { store, tasks, .. }: &Handles, every: Duration) {
    if !every.is_zero() && store.disks().has_several() {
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
