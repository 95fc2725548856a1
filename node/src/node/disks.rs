//! Runs the checks and the background work of the store's disks, and exports their state as metrics.

use std::time::Duration;

use kepler_api::DiskStatus;
use kepler_base::telemetry::Metrics;
use kepler_replication::{Handles, replicator};
use kepler_store::Disks;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::sleep;
use tracing::warn;

/// How often the disks are checked, and how soon a drain begins.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// The pause after a failure of the database.
const RETRY_AFTER: Duration = Duration::from_secs(10);

/// Starts both tasks. They are separate, so that a long scan does not delay the checks.
pub(super) fn keep(Handles { store, tasks, .. }: &Handles, replicator: &replicator::Handle) {
    let (stop, checking) = (tasks.stop().clone(), check(store.disks().clone(), replicator.clone()));
    tasks.spawn_vital(
        "disk checks",
        async move { stop.run_until_cancelled(checking).await.unwrap_or_default() },
    );
    let (stop, working) = (tasks.stop().clone(), work(store.disks().clone(), replicator.clone()));
    tasks
        .spawn_vital("disk work", async move { stop.run_until_cancelled(working).await.unwrap_or_default() });
}

async fn check(disks: Disks, replicator: replicator::Handle) {
    loop {
        match disks.check().await {
            Ok(true) => replicator.report_disk_change().await.unwrap_or_default(),
            Ok(false) if disks.has_several() => {}
            // No disk can appear before the next start.
            Ok(false) => std::future::pending().await,
            Err(error) => {
                warn!(%error, "could not check the disks");
                replicator.report_disk_change().await;
                sleep(RETRY_AFTER).await;
            }
        }
        sleep(CHECK_EVERY).await;
    }
}

async fn work(disks: Disks, replicator: replicator::Handle) {
    while disks.has_several() {
        match disks.work().await {
            Ok(worked) => {
                for id in worked.unreadable {
                    replicator.report_bad(id).await;
                }
                if worked.holdings_changed {
                    replicator.report_disk_change().await;
                }
                if !worked.has_more {
                    sleep(CHECK_EVERY).await;
                }
            }
            Err(error) => {
                warn!("could not scan or drain a disk: {error:#}");
                sleep(RETRY_AFTER).await;
            }
        }
    }
    std::future::pending().await
}

type Gauges = Family<[(&'static str, String); 1], Gauge>;

/// The gauges of all disks.
#[derive(Default)]
pub(super) struct DiskMetrics {
    faulty: Gauges,
    used_bytes: Gauges,
    free_bytes: Gauges,
}

impl DiskMetrics {
    pub(super) fn register(metrics: &Metrics) -> Self {
        let gauges = Self::default();
        metrics.register(|registry| {
            let help = "1 while a disk is missing, failed, read-only, refused or unlisted";
            registry.register("chunk_dir_faulty", help, gauges.faulty.clone());
            registry.register("chunk_dir_used_bytes", "Bytes of chunks on a disk", gauges.used_bytes.clone());
            registry.register("chunk_dir_free_bytes", "Bytes free on a disk", gauges.free_bytes.clone());
        });
        gauges
    }

    pub(super) fn set(&self, disks: &[DiskStatus]) {
        [&self.faulty, &self.used_bytes, &self.free_bytes].into_iter().for_each(Family::clear);
        for disk in disks {
            let labels = [("path", disk.path.clone())];
            // A missing disk and its successor can share a path.
            let add = |gauges: &Gauges, value: u64| {
                gauges.get_or_create(&labels).inc_by(i64::try_from(value).unwrap_or(i64::MAX));
            };
            add(&self.faulty, u64::from(disk.state.is_fault()));
            add(&self.used_bytes, disk.bytes);
            add(&self.free_bytes, disk.free);
        }
    }
}
