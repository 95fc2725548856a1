//! Stores the reports of each device's two-way sync; see [`kepler_records::syncs`].
//!
//! Reports wait in memory for a periodic job, so no request waits for a write, and no client decides how often one happens.

use std::collections::BTreeMap;
use std::sync::Arc;

use kepler_api::{Durability, HealthProblem, SyncInfo, SyncReport, SyncState};
use kepler_base::clock::wall_clock;
use kepler_records::syncs::{SyncKey, SyncRecord};
use kepler_types::access::{CallerId, UserName};
use kepler_types::record::{self, StoredRecord};
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;
use tracing::debug;

use crate::people::keys::Authenticator;
use crate::storage::{Names, Records, Storage};
use crate::{Limits, ReadError, WriteError};

/// The most stuck syncs that health lists, beginning with the oldest.
const MAX_PROBLEMS: usize = 20;

/// The syncs of all devices.
pub struct Syncs {
    names: Arc<Names>,
    records: Records,
    authenticator: Arc<Authenticator>,
    limits: Limits,
    /// The latest report of each sync that is not stored yet, by its key as text.
    pending: Mutex<BTreeMap<String, PendingReport>>,
    /// Held while reports are stored, so that those taken earlier are stored first.
    storing: tokio::sync::Mutex<()>,
}

struct PendingReport {
    key: SyncKey,
    report: SyncReport,
    at: UnixMillis,
}

/// What became of the key that a sync uses.
enum KeyState {
    /// It is valid, and belongs to this user.
    Valid(Option<UserName>),
    Ended,
}

impl Syncs {
    pub(crate) fn new(storage: &Storage, authenticator: Arc<Authenticator>) -> Self {
        let Storage { names, records, limits, .. } = storage.clone();
        let storing = tokio::sync::Mutex::default();
        Self { names, records, authenticator, limits, pending: Mutex::default(), storing }
    }

    /// Queues a report. One that exceeds a cap is dropped, and the sync's next request brings it again.
    pub(crate) fn note(&self, account: CallerId, caller: CallerId, report: SyncReport) {
        let prefix = format!("{account}/");
        let key = SyncKey { account, caller, id: report.id().to_owned() };
        let text = key.to_string();
        let mut pending = self.pending.lock();
        // That a sync is working says less than the result of its last pass.
        if *report.state() == SyncState::Working && pending.contains_key(&text) {
            return;
        }
        let of_account = pending.range(prefix.clone()..).take_while(|(other, _)| other.starts_with(&prefix));
        let has_room = of_account.count() < self.limits.syncs_of_a_user && pending.len() < self.limits.syncs;
        if has_room || pending.contains_key(&text) {
            pending.insert(text, PendingReport { key, report, at: wall_clock() });
        } else {
            debug!(account = %key.account, "too many reports of syncs are waiting");
        }
    }

    /// Stores the queued reports that change anything.
    ///
    /// # Errors
    /// One could not be stored. The sync's next request brings it again.
    pub async fn store_reports(&self) -> Result<(), WriteError> {
        let _turn = self.storing.lock().await;
        let pending = std::mem::take(&mut *self.pending.lock());
        let mut result = Ok(());
        for pending in pending.into_values() {
            result = result.and(self.store(pending).await);
        }
        result
    }

    /// The syncs with a valid key that `is_shown` accepts.
    pub(crate) async fn list(&self, is_shown: impl Fn(&SyncKey) -> bool) -> Result<Vec<SyncInfo>, ReadError> {
        self.names.check_caught_up()?;
        let now = wall_clock();
        let mut syncs = Vec::new();
        for StoredRecord { key, value, .. } in self.records.scan::<SyncRecord>().await?.records {
            if is_shown(&key)
                && let KeyState::Valid(user) = self.key_state(&key).await?
            {
                syncs.push(value.into_info(key, user, now));
            }
        }
        syncs.sort_by_cached_key(|sync| {
            let user = sync.user.as_ref().map(ToString::to_string);
            (sync.stuck_since.is_none(), user, sync.device.clone(), sync.folder.clone())
        });
        Ok(syncs)
    }

    /// The syncs that have been stuck for too long.
    pub(crate) async fn problems(&self) -> Result<Vec<HealthProblem>, ReadError> {
        let now = wall_clock();
        let mut overdue = Vec::new();
        for stored in self.records.scan::<SyncRecord>().await?.records {
            if let Some(since) = stored.value.overdue_since(now, self.limits.sync_stuck_for) {
                overdue.push((since, stored));
            }
        }
        overdue.sort_by_key(|(since, _)| *since);
        let mut problems = Vec::new();
        for (since, stored) in overdue.into_iter().take(MAX_PROBLEMS) {
            if let KeyState::Valid(user) = self.key_state(&stored.key).await? {
                let (id, device) = (stored.key.public_id(), stored.value.device());
                problems.push(kepler_health::records::stuck_sync(id, device, user.as_ref(), since));
            }
        }
        Ok(problems)
    }

    /// Deletes the records of syncs whose keys have ended, or that have long been silent.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let now = wall_clock();
        for StoredRecord { key, value, .. } in self.records.scan::<SyncRecord>().await?.records {
            if self.names.looks_after(&record::name_of::<SyncRecord>(&key)?)
                && (value.has_expired(now) || matches!(self.key_state(&key).await?, KeyState::Ended))
            {
                self.records.delete::<SyncRecord>(&key).await?;
            }
        }
        Ok(())
    }

    async fn store(&self, PendingReport { key, report, at }: PendingReport) -> Result<(), WriteError> {
        let stored = self.records.get_local::<SyncRecord>(&key).await?.map(|stored| stored.value);
        let Some(new) = SyncRecord::after(stored.as_ref(), &report, at) else { return Ok(()) };
        if stored.is_none() {
            self.make_room(&key.account).await?;
        }
        // Without a condition: if an outdated write wins, the next report replaces it.
        self.records.put(&key, &new, Durability::Quorum).await.map(drop)
    }

    /// Makes room for a new sync of an account, by deleting those of its own that have been silent for longest.
    async fn make_room(&self, account: &CallerId) -> Result<(), WriteError> {
        let mut own = self.records.scan_prefix::<SyncRecord>(&format!("{account}/")).await?.records;
        own.sort_by_key(|stored| std::cmp::Reverse(stored.value.last_contact()));
        for stored in own.iter().skip(self.limits.syncs_of_a_user - 1) {
            self.records.delete::<SyncRecord>(&stored.key).await?;
        }
        if self.records.count::<SyncRecord>("").await? >= self.limits.syncs {
            let most = self.limits.syncs;
            return Err(WriteError::Denied(format!("the cluster lists {most} syncs: revoke unused keys")));
        }
        Ok(())
    }

    async fn key_state(&self, key: &SyncKey) -> Result<KeyState, ReadError> {
        let Some(id) = key.caller.key() else { return Ok(KeyState::Valid(None)) };
        Ok(match self.authenticator.rights(id).await? {
            Some(rights) => KeyState::Valid(rights.owner().map(|owner| owner.name.clone())),
            None => KeyState::Ended,
        })
    }
}
