//! Deletes the snapshot of a run whose lease has ended, for example because the node with the disk is gone.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_backup::hold::Watch;
use kepler_backup::schedule::{Backup, State};
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_records::history::snapshot::{Snapshot, SnapshotId};
use kepler_types::record::{self, StoredRecord};
use kepler_types::time::UnixMillis;
use tracing::warn;

use super::Backups;
use super::registry::snapshot_prefix;
use crate::common::steps::step_after;
use crate::{ReadError, WriteError};

const LOOK_EVERY: Duration = Duration::from_secs(15);

/// What every [`snapshot_prefix`] begins with.
const LABELS: &str = "backup-";

/// Watches the holds that this node looks after.
pub struct HoldSweeper {
    backups: Arc<Backups>,
    watches: BTreeMap<SnapshotId, Watch>,
}

impl HoldSweeper {
    pub const fn new(backups: Arc<Backups>) -> Self {
        Self { backups, watches: BTreeMap::new() }
    }

    async fn sweep(&mut self) -> Result<(), WriteError> {
        let Backups { handles, names, records, .. } = &*self.backups;
        // After a failure the watches start over, because without a majority no runner can renew its lease.
        let mut earlier = std::mem::take(&mut self.watches);
        for StoredRecord { key: id, value: snapshot, .. } in
            records.scan_prefix::<Snapshot>(LABELS).await?.records
        {
            if !snapshot.is_for_backup || !names.looks_after(&record::name_of::<Snapshot>(&id)?) {
                continue;
            }
            let mut watch = earlier.remove(&id).unwrap_or_default();
            if watch.is_abandoned(handles.store.now(), self.last_renewal(&id).await?) {
                records.delete::<Snapshot>(&id).await?;
                warn!(hold = %id.label, "released the versions that an abandoned backup run held");
            } else {
                self.watches.insert(id, watch);
            }
        }
        Ok(())
    }

    /// When the lease of a hold's backup was renewed, according to a majority.
    async fn last_renewal(&self, hold: &SnapshotId) -> Result<Option<UnixMillis>, ReadError> {
        let records = &self.backups.records;
        let all = records.scan::<Backup>().await?.records;
        let owner =
            all.iter().find(|it| hold.label.as_str().starts_with(&snapshot_prefix(&it.key, &it.value)));
        let Some(owner) = owner else { return Ok(None) };
        let state = records.get::<State>(&owner.value.id).await?;
        Ok(state.and_then(|state| state.value.lease).map(|lease| lease.renewed_at))
    }
}

impl Worker for HoldSweeper {
    fn spec(&self) -> Spec {
        Spec::new("backup-holds", "releases the versions of abandoned backup runs").wait_first()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        step_after(self.sweep().await)
    }

    async fn wait(&mut self) {
        self.backups.handles.store.activity().pause(LOOK_EVERY).await;
    }
}
