//! Has the store renew the copies of its database on the chunk disks.

use std::time::Duration;

use kepler_replication::Handles;
use tracing::warn;

/// How often the store is asked whether a copy is due. The first one also waits this long, so that it does not compete
/// with the work after a start.
const ASK_EVERY: Duration = Duration::from_secs(600);

/// Starts the task, unless `every` is zero or the node has no chunk disks.
pub(super) fn keep(Handles { store, tasks, .. }: &Handles, every: Duration) {
    let (stop, disks) = (tasks.stop().clone(), store.disks().clone());
    if every.is_zero() || !disks.has_several() {
        return;
    }
    let renewing = async move {
        loop {
            tokio::time::sleep(every.min(ASK_EVERY)).await;
            if let Err(error) = disks.renew_database_copies(every).await {
                warn!(%error, "could not renew the copies of the database");
            }
        }
    };
    tasks.spawn_vital("database copies", async move {
        let _: Option<()> = stop.run_until_cancelled(renewing).await;
    });
}
