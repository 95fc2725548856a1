//! Finds, lists and mutes mass deletions; see [`kepler_records::history::mass_deletion`].
//!
//! Every node follows its own log of changes, which also has the writes that reach it late.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use kepler_api::wire::FeedPosition;
use kepler_api::{Durability, MassDeletion};
use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_records::history::mass_deletion::{
    CallerDeletions, ChangedFile, Exemptions, LossTally, MutedCaller, Restores, describe_caller,
};
use kepler_records::history::restore_point::RestorePoint;
use kepler_types::access::{CallerId, Key};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;
use tracing::{info, warn};

use super::History;
use crate::common::steps::step_after;
use crate::people::keys::{KeyLayers, KeyRecords, RightsReader};
use crate::storage::Storage;
use crate::{AdminError, ReadError, WriteError};

const LOOK_EVERY: Duration = Duration::from_secs(5);

/// The changed names of one step.
const PAGE: usize = 500;

/// After a start, the losses of this time before the stop are counted again, and the copies of twice that time.
const REPLAYED: Duration = Duration::from_secs(3_600);

/// A transaction dates its past versions before it commits, so each round also reads those from shortly before it.
const OVERLAP: Duration = Duration::from_secs(60);

pub struct MassDeletions {
    storage: Storage,
    history: Arc<History>,
    key_records: Arc<KeyRecords>,
    rights: Arc<RightsReader>,
    /// The records that this node could not store yet, by caller. They are listed and announced all the same.
    unsaved: Mutex<BTreeMap<String, (CallerId, CallerDeletions)>>,
}

struct DeletionWatch {
    deletions: Arc<MassDeletions>,
    tally: LossTally,
    /// When the worker started, or last found that the cluster keeps no history.
    started: UnixMillis,
    reader: Option<FeedReader>,
}

#[derive(Clone, Copy)]
struct FeedReader {
    cursor: FeedPosition,
    /// The past versions that this node stored earlier have been read.
    learned_since: UnixMillis,
    log_began: UnixMillis,
}

impl MassDeletions {
    pub(super) fn new(storage: Storage, history: Arc<History>, keys: &KeyLayers) -> Self {
        Self {
            storage,
            history,
            key_records: keys.key_records.clone(),
            rights: keys.rights.clone(),
            unsaved: Mutex::default(),
        }
    }

    /// The worker that finds them.
    pub(crate) fn worker(self: Arc<Self>) -> impl Worker {
        DeletionWatch { deletions: self, tally: LossTally::default(), started: wall_clock(), reader: None }
    }

    /// The deletions that can still be undone, the newest first; see [`CallerDeletions::list`].
    pub(crate) async fn list(
        &self,
        is_visible: impl Fn(&str, UnixMillis) -> bool,
    ) -> Result<Vec<MassDeletion>, ReadError> {
        let mut all = self.unsaved.lock().clone();
        for stored in self.storage.records.scan::<CallerDeletions>().await?.records {
            let unsaved = all.insert(stored.key.to_string(), (stored.key.clone(), stored.value));
            if let Some(((_, unsaved), (_, record))) = unsaved.zip(all.get_mut(stored.key.as_str())) {
                record.merge(&unsaved);
            }
        }
        if all.is_empty() {
            return Ok(Vec::new());
        }
        let restores = self.restores().await?;
        let mut listed = Vec::new();
        for (caller, record) in all.into_values() {
            if !self.is_muted(&caller).await? {
                listed.extend(record.list(&caller, wall_clock(), &restores, &is_visible));
            }
        }
        listed.sort_by_key(|deletion| Reverse(deletion.began_at));
        Ok(listed)
    }

    pub(crate) async fn muted(&self) -> Result<Vec<CallerId>, ReadError> {
        let scan = self.storage.records.scan::<MutedCaller>().await?;
        Ok(scan.records.into_iter().map(|stored| stored.key).collect())
    }

    pub(crate) async fn mute(&self, id: &str) -> Result<(), AdminError> {
        let caller = parse_caller(id)?;
        if let Some(id) = caller.key()
            && self.key_records.stored_key(id).await?.is_none()
        {
            return Err(AdminError::NotFound(format!("there is no key {id}: `kepler key list` shows them")));
        }
        self.storage.records.put(&caller, &MutedCaller, Durability::Quorum).await?;
        info!(key = %caller, "muted the mass deletions of a key");
        Ok(())
    }

    pub(crate) async fn unmute(&self, id: &str) -> Result<(), AdminError> {
        let caller = parse_caller(id)?;
        if self.storage.records.get::<MutedCaller>(&caller).await?.is_none() {
            return Err(AdminError::NotFound(format!(
                "{caller} is not muted: `kepler alert list` shows the muted keys"
            )));
        }
        Ok(self.storage.records.delete::<MutedCaller>(&caller).await?)
    }

    /// Deletes the records that list nothing any more, and the mutes of revoked keys once they hide nothing.
    pub(crate) async fn sweep(&self) -> Result<(), WriteError> {
        let Storage { records, procedures, .. } = &self.storage;
        for stored in records.scan::<CallerDeletions>().await?.records {
            if stored.value.has_expired(wall_clock()) && records.looks_after::<CallerDeletions>(&stored.key) {
                procedures.delete_if_unchanged(&stored).await?;
            }
        }
        for caller in self.muted().await? {
            if let Some(id) = caller.key()
                && records.looks_after::<MutedCaller>(&caller)
                && self.rights.ignoring_expiry(id).await?.is_none()
                && records.get_local::<CallerDeletions>(&caller).await?.is_none()
            {
                records.delete::<MutedCaller>(&caller).await?;
            }
        }
        Ok(())
    }

    async fn is_muted(&self, caller: &CallerId) -> Result<bool, ReadError> {
        Ok(self.storage.records.get_local::<MutedCaller>(caller).await?.is_some())
    }

    async fn exemptions(&self, log_began: UnixMillis) -> Result<Exemptions, ReadError> {
        // A restore's writes may have arrived before its restore point, and a deletion before its key's mute.
        self.storage.names.catch_up().await?;
        // The log may have begun under a wrong clock.
        let since = if log_began <= wall_clock() { log_began } else { UnixMillis(0) };
        Ok(Exemptions::new(self.history.policies.all().await?, self.restores().await?, since))
    }

    async fn restores(&self) -> Result<Restores, ReadError> {
        let points = self.storage.records.scan::<RestorePoint>().await?.records;
        let moves = self.storage.folder_moves().all().await?;
        Ok(Restores::new(points.into_iter().map(|stored| (stored.key, stored.value)), moves))
    }

    /// A caller's record with all that this node knows. An unreadable one must not hide a new deletion.
    async fn known_of(&self, caller: &CallerId) -> CallerDeletions {
        let stored = self.storage.records.get_local::<CallerDeletions>(caller).await;
        let mut record = stored.ok().flatten().map(|stored| stored.value).unwrap_or_default();
        if let Some((_, unsaved)) = self.unsaved.lock().get(caller.as_str()) {
            record.merge(unsaved);
        }
        record
    }

    async fn describe(&self, caller: &CallerId) -> Result<String, ReadError> {
        let Some(id) = caller.key() else { return Ok(describe_caller(caller, None, None)) };
        let key = self.storage.records.get_local::<Key>(id).await?.map(|stored| stored.value);
        Ok(describe_caller(caller, key.as_ref(), self.key_records.author(id).await?))
    }

    async fn save(&self) -> Result<(), WriteError> {
        self.unsaved.lock().retain(|_, (_, record)| !record.has_expired(wall_clock()));
        let unsaved = self.unsaved.lock().clone();
        let mut result = Ok(());
        for (id, (caller, found)) in unsaved {
            let change = move |stored: Option<CallerDeletions>| {
                let mut merged = stored.clone().unwrap_or_default();
                merged.merge(&found);
                Ok((stored.as_ref() != Some(&merged)).then_some(merged))
            };
            match self.storage.procedures.update::<CallerDeletions>(caller, change).boxed().await {
                Ok(()) => _ = self.unsaved.lock().remove(&id),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

impl Worker for DeletionWatch {
    fn spec(&self) -> Spec {
        Spec::new("mass-deletions", "notices when a key deletes or overwrites many files").wait_first()
    }

    fn is_ready(&self) -> bool {
        self.deletions.storage.names.check_caught_up().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        match self.advance().await {
            Ok(true) => Ok(Step::Worked),
            Ok(false) => step_after(self.deletions.save().await),
            Err(error) => step_after(Err(error.into())),
        }
    }

    async fn wait(&mut self) {
        self.deletions.storage.handles.store.activity().pause(LOOK_EVERY).await;
    }
}

impl DeletionWatch {
    /// Reads a page of changes, and returns whether there are more.
    async fn advance(&mut self) -> Result<bool, ReadError> {
        let Storage { handles, past, .. } = &self.deletions.storage;
        let store = handles.store.clone();
        let began = wall_clock();
        if self.started.is_unset() {
            self.started = began;
        }
        if !past.is_on().await? {
            self.started = began;
            return Ok(false);
        }
        let mut reader = match self.reader {
            Some(reader) => reader,
            None => {
                let replay = store.catalog().replay_changes(self.started, 2 * REPLAYED).await?;
                let learned_since = before(replay.last_change, REPLAYED);
                FeedReader { cursor: replay.cursor, learned_since, log_began: replay.log_began }
            }
        };
        let is_file = |name: &Name| !name.is_folder();
        let Some(page) = store.catalog().changes(Some(reader.cursor), PAGE, is_file).await? else {
            // The log was trimmed past the cursor, or has a damaged row. A replay would meet that row again.
            warn!("lost the position in the log of changes, so a mass deletion may go unnoticed");
            let end = store.catalog().changes(None, PAGE, is_file).await?;
            self.reader = end.map(|end| FeedReader { cursor: end.cursor, ..reader });
            return Ok(false);
        };
        if !page.changes.is_empty() {
            let names = page.changes.iter().map(|change| change.name.clone()).collect();
            let endings = store.catalog().latest_endings(names, reader.learned_since).await?;
            for (change, endings) in page.changes.into_iter().zip(endings) {
                let file = ChangedFile { head: change.head, ended: endings.new, earlier: endings.earlier };
                self.tally.observe(store.now(), &file);
            }
        }
        reader.cursor = page.cursor;
        if !page.more {
            reader.learned_since = before(began, OVERLAP);
        }
        self.reader = Some(reader);
        // A later page may have the copies that make up for the losses.
        if !page.more || self.tally.is_full() {
            let judged = self.judge(reader.log_began).boxed().await;
            self.tally.tidy(store.now());
            judged?;
        }
        Ok(page.more)
    }

    async fn judge(&mut self, log_began: UnixMillis) -> Result<(), ReadError> {
        let Self { deletions, tally, .. } = self;
        let due = tally.due(deletions.storage.handles.store.now());
        if due.is_empty() {
            return Ok(());
        }
        let exemptions = deletions.exemptions(log_began).await?;
        for caller in due {
            let author = deletions.describe(&caller).await?;
            let is_muted = deletions.is_muted(&caller).await?;
            let known = deletions.known_of(&caller).await;
            let mut record = known.clone();
            tally.judge(&caller, &exemptions, &mut record);
            if record != known && !is_muted {
                info!(key = %caller, "a key has deleted or overwritten many files");
                record.author = author;
                deletions.unsaved.lock().insert(caller.to_string(), (caller, record));
            }
        }
        Ok(())
    }
}

/// The error does not repeat `id`, which may be a pasted secret.
fn parse_caller(id: &str) -> Result<CallerId, AdminError> {
    id.parse().map_err(|_| {
        AdminError::Invalid("expected a key's id, as `kepler key list` shows it, or root".to_owned())
    })
}

fn before(time: UnixMillis, span: Duration) -> UnixMillis {
    UnixMillis(time.0.saturating_sub(span.as_millis() as u64))
}
