//! Quota settings. Each is a record, so every node knows it; `admission` enforces it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::NewQuota;
use kepler_base::clock::wall_clock;
use kepler_catalog::seen::Seen;
use kepler_records::folder::move_quota;
use kepler_records::history::agenda::Agenda;
use kepler_records::history::space;
use kepler_store::Store;
use kepler_types::name::Name;
use kepler_types::quota::{Quota, QuotaLimit};
use kepler_types::record;
use kepler_types::version::Dot;
use tracing::{debug, warn};

use crate::storage::{Names, Procedures, Records, Storage};
use crate::{ReadError, WriteError};

/// How long a request waits for the usage of a folder to be counted.
const COUNTED_WITHIN: Duration = Duration::from_secs(5);

/// The names that are read at a time.
const PAGE: usize = 1_000;

/// The quota settings.
pub struct Quotas {
    store: Store,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
}

impl Quotas {
    pub fn new(storage: &Storage) -> Self {
        let Storage { handles, names, records, procedures, .. } = storage.clone();
        Self { store: handles.store, names, records, procedures }
    }

    /// All quotas with their usage.
    pub async fn quotas(&self) -> Result<Vec<Quota>, ReadError> {
        self.names.catch_up().await?;
        self.refresh_briefly().await;
        Ok(self.store.quotas().all().await?)
    }

    /// Sets the quota of a folder, or removes it with `None`.
    pub async fn set_quota(&self, folder: Name, new: Option<NewQuota>) -> Result<(), WriteError> {
        match new {
            None => self.records.delete::<QuotaLimit>(&folder).await?,
            Some(NewQuota { bytes, force, .. }) => {
                if !force {
                    self.check_history_fits(&folder, bytes).await?;
                }
                self.procedures.update(folder, move |_| Ok(Some(QuotaLimit(bytes)))).await?;
            }
        }
        self.refresh_briefly().await;
        Ok(())
    }

    /// Refuses a new or lower quota under which history would be evicted.
    async fn check_history_fits(&self, folder: &Name, bytes: u64) -> Result<(), WriteError> {
        self.names.catch_up().await?;
        if self.limits().await?.get(folder).is_some_and(|present| *present <= bytes) {
            return Ok(());
        }
        let counting = space::count(Agenda::default(), vec![folder.clone()], wall_clock());
        let history = self.procedures.run(counting, None).await?.folders[folder].ordinary;
        if history > bytes {
            return Err(WriteError::EvictsHistory { folder: folder.clone(), history });
        }
        Ok(())
    }

    /// Moves the quotas in a folder that has moved from `from` to `to`. One stays if its folder has left files behind, or was
    /// merged into another, which it must not limit. `seen` has the writes before the move.
    pub async fn follow_move(&self, from: &Name, to: &Name, seen: &Seen) -> Result<(), WriteError> {
        for quota in self.records.scan_prefix::<QuotaLimit>(from.as_str()).await?.records {
            let target: Name = format!("{to}{}", &quota.key.as_str()[from.as_str().len()..]).parse()?;
            let is_older = |dot: &Dot| seen.contains(dot);
            if self.has_file(&target, |_| true).await?
                && !self.has_file(&quota.key, is_older).await?
                && !self.has_file(&target, is_older).await?
            {
                self.procedures.run(move_quota(quota.key, target), None).await?;
                self.refresh_briefly().await;
            }
        }
        Ok(())
    }

    async fn has_file(&self, folder: &Name, is_meant: impl Fn(&Dot) -> bool) -> Result<bool, ReadError> {
        let mut after = None;
        loop {
            let page = self.store.catalog().list(folder.to_string(), None, after, PAGE).await?;
            if page.files.iter().any(|listed| is_meant(&listed.head.dot)) {
                return Ok(true);
            }
            after = page.next;
            if after.is_none() {
                return Ok(false);
            }
        }
    }

    /// Refreshes for up to [`COUNTED_WITHIN`], and leaves the rest to the background task.
    async fn refresh_briefly(&self) {
        match tokio::time::timeout(COUNTED_WITHIN, self.refresh()).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => warn!(%error, "deferred the quota refresh"),
            Err(_) => debug!("the usage of a folder with a quota is still being counted"),
        }
    }

    /// Hands the limits to the store, which counts the usage of new ones in batches.
    pub async fn refresh(&self) -> Result<(), ReadError> {
        while self.store.quotas().set(self.limits().await?).await? {}
        Ok(())
    }

    /// The limits in this node's catalog. A folder whose record is undecodable keeps the limit that it had.
    async fn limits(&self) -> Result<BTreeMap<Name, u64>, ReadError> {
        let scan = self.records.scan::<QuotaLimit>().await?;
        let mut limits: BTreeMap<Name, u64> =
            scan.records.into_iter().map(|quota| (quota.key, quota.value.0)).collect();
        for folder in scan.undecodable.iter().filter_map(|record| record::key_of::<QuotaLimit>(&record.name))
        {
            let before = self.store.quotas().all().await?.into_iter().find(|quota| quota.folder == folder);
            limits.extend(before.map(|quota| (folder, quota.bytes)));
        }
        Ok(limits)
    }
}
