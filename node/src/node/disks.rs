//! Runs the checks and the background work of the store's disks, and exports their state as metrics.

use std::time::Duration;

use kepler_api::DiskStatus;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_base::telemetry::Metrics;
use kepler_replication::{Handles, replicator};
use kepler_store::Disks;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tokio::time::sleep;

/// How often the disks are checked, and how soon a drain begins.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// How long the scan of a large disk may take.
const SCAN_WITHIN: Duration = Duration::from_secs(24 * 3_600);

/// Starts the workers. They are separate, so that a long scan does not delay the checks.
pub(super) fn keep(Handles { store, tasks, .. }: &Handles, replicator: &replicator::Handle) {
    let disks = store.disks();
    tasks.spawn_worker(Checks { disks: disks.clone(), replicator: replicator.clone(), has_changed: false });
    if disks.needs_work() {
        tasks.spawn_worker(Work { disks: disks.clone(), replicator: replicator.clone() });
    }
}

struct Checks {
    disks: Disks,
    replicator: replicator::Handle,
    /// Whether the last check found a change.
    has_changed: bool,
}

impl Worker for Checks {
    fn spec(&self) -> Spec {
        Spec::new("disk-checks", "notices disks that fail or return")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let checked = self.disks.check().await;
        // A check that failed may have changed something first.
        self.has_changed = !matches!(checked, Ok(false));
        if self.has_changed {
            self.replicator.report_disk_change().await;
        }
        checked?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        if !self.has_changed && !self.disks.has_several() {
            // No disk can appear before the next start.
            std::future::pending::<()>().await;
        }
        sleep(CHECK_EVERY).await;
    }
}

struct Work {
    disks: Disks,
    replicator: replicator::Handle,
}

impl Worker for Work {
    fn spec(&self) -> Spec {
        Spec::new("disk-work", "scans, adopts and drains disks, and moves small chunks")
            .overdue_after(SCAN_WITHIN)
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let worked = self.disks.work().await?;
        for id in worked.unreadable {
            self.replicator.report_bad(id).await;
        }
        if worked.holdings_changed {
            self.replicator.report_disk_change().await;
        }
        Ok(if worked.has_more { Step::Worked } else { Step::Idle })
    }

    async fn wait(&mut self) {
        if !self.disks.needs_work() {
            std::future::pending::<()>().await;
        }
        sleep(CHECK_EVERY).await;
    }
}

type Gauges = Family<[(&'static str, String); 1], Gauge>;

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
