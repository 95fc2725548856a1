//! Lets share links follow an [editor's save](EditorSave) on a drive.
//!
//! The steps are stored, so they may pass through different nodes, and the sweep on any node waits for them. Only the move of a
//! shared file stores anything. No failure here fails the drive's request: the link then ends, as after any other move.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kepler_base::clock::wall_clock;
use kepler_records::keys::{EditorSave, EditorSaves, LinkSelection, Rebinding};
use kepler_store::Store;
use kepler_types::access::{CallerId, Key, KeyKind};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};
use parking_lot::Mutex;
use tracing::{info, warn};

use super::FRESH;
use super::known::KnownKeys;
use crate::storage::{Names, Procedures, Records, Storage};
use crate::{ReadError, Receipt, WriteError};

/// Watches the moves, writes and deletes of drives.
pub(crate) struct SaveFollower {
    store: Store,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    known: Arc<KnownKeys>,
    shared_names: Mutex<Option<SharedNames>>,
}

/// The targets of all links, so that not every rename reads every link.
struct SharedNames {
    names: BTreeSet<Name>,
    read_at: Instant,
    /// The numbers of links, selections and revoked links, which show at once that a link was made through any node.
    counts: [usize; 3],
}

impl SaveFollower {
    pub(super) fn new(storage: &Storage, known: Arc<KnownKeys>) -> Self {
        Self {
            store: storage.handles.store.clone(),
            names: storage.names.clone(),
            records: storage.records.clone(),
            procedures: storage.procedures.clone(),
            known,
            shared_names: Mutex::default(),
        }
    }

    /// The head of `from`, if a link has that name and a move to `to` would put it aside.
    pub(crate) async fn shared_file(&self, from: &Name, to: &Name) -> Option<Version> {
        let shared = async {
            if EditorSave::can_begin(from, to) && self.is_shared(from).await? {
                return Ok(self.head(from).await?);
            }
            Ok(None)
        };
        report(from, shared.await).flatten()
    }

    /// Notes that `key` has moved exactly the version `old`, which [`Self::shared_file`] returned.
    pub(crate) async fn note_move(&self, key: &CallerId, old: &Version, receipt: &Receipt) {
        report(&old.name, self.begin(key, old, receipt).await);
    }

    /// Notes a write or a move by `key`, which can refill a name.
    pub(crate) async fn note_write(&self, key: &CallerId, receipt: &Receipt) {
        report(&receipt.name, self.refill(key, receipt).await);
    }

    /// The version of `name` whose delete by `key` finishes a save, and the result of that save.
    pub(crate) async fn finishing_delete(&self, key: &CallerId, name: &Name) -> Option<(Dot, Rebinding)> {
        let finishing = async {
            let Some(save) = self.find(key, |save| save.aside == *name).await? else { return Ok(None) };
            let mut live = self.names.survivors(name).await?;
            live.retain(|version| !version.is_tombstone());
            let [aside] = &live[..] else { return Ok(None) };
            Ok(save.finish_with_delete(aside).map(|rebinding| (aside.dot, rebinding)))
        };
        report(name, finishing.await).flatten()
    }

    /// Binds the links of a saved file to the new one.
    pub(crate) async fn finish(&self, rebinding: &Rebinding) {
        report(rebinding.name(), self.rebind(rebinding).await);
    }

    /// Deletes the records of keys that have no recent save.
    pub(super) async fn sweep_saves(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        for stored in self.records.scan::<EditorSaves>().await?.records {
            let is_over = stored.value.recent(wall_clock()).next().is_none();
            if is_over && self.records.looks_after::<EditorSaves>(&stored.key) {
                result = result.and(self.procedures.delete_if_unchanged(&stored).await.map(drop));
            }
        }
        result
    }

    async fn begin(&self, key: &CallerId, old: &Version, receipt: &Receipt) -> Result<(), WriteError> {
        let Some(aside) = self.head(&receipt.name).await? else { return Ok(()) };
        let Some(save) = EditorSave::begin(old, receipt.version, &aside, wall_clock()) else { return Ok(()) };
        self.store_step(key, save).await
    }

    async fn refill(&self, key: &CallerId, receipt: &Receipt) -> Result<(), WriteError> {
        let Some(save) = self.find(key, |save| save.name == receipt.name).await? else { return Ok(()) };
        let Some(head) = self.head(&save.name).await? else { return Ok(()) };
        let Some(aside) = self.head(&save.aside).await? else { return Ok(()) };
        let Some(save) = save.refill(receipt.version, &head, &aside, wall_clock()) else { return Ok(()) };
        let rebinding = save.finish_with_backup();
        self.store_step(key, save).await?;
        match rebinding {
            Some(rebinding) => self.rebind(&rebinding).await,
            None => Ok(()),
        }
    }

    /// A recent save of `key`. Nearly every request has none, which takes one local read to see.
    async fn find(
        &self,
        key: &CallerId,
        is_wanted: impl Fn(&EditorSave) -> bool,
    ) -> Result<Option<EditorSave>, ReadError> {
        let find = |saves: EditorSaves| saves.recent(wall_clock()).find(|save| is_wanted(save)).cloned();
        if self.records.get_local::<EditorSaves>(key).await?.and_then(|stored| find(stored.value)).is_none() {
            return Ok(None);
        }
        Ok(self.records.get::<EditorSaves>(key).await?.and_then(|stored| find(stored.value)))
    }

    async fn store_step(&self, key: &CallerId, save: EditorSave) -> Result<(), WriteError> {
        let add = move |saves: Option<EditorSaves>| Ok(Some(saves.unwrap_or_default().with(save.clone())));
        self.procedures.update(key.clone(), add).await
    }

    async fn rebind(&self, rebinding: &Rebinding) -> Result<(), WriteError> {
        self.names.catch_up().await?;
        // One failure must not end the other links.
        let mut result = Ok(());
        let mut ids = Vec::new();
        for stored in self.records.scan_prefix::<Key>(KeyKind::Link.prefix()).await?.records {
            if rebinding.concerns(&stored.value.bound()) {
                let rebinding = rebinding.clone();
                let change = move |link: Option<Key>| {
                    Ok(link.map(|link| Key { targets: Some(rebinding.apply(link.bound())), ..link }))
                };
                result = result.and(self.procedures.update(stored.key.clone(), change).await);
                ids.push(stored.key);
            }
        }
        for stored in self.records.scan::<LinkSelection>().await?.records {
            if rebinding.concerns(&stored.value.0) {
                let rebinding = rebinding.clone();
                let change = move |selection: Option<LinkSelection>| {
                    Ok(selection.map(|selection| LinkSelection(rebinding.apply(selection.0))))
                };
                result = result.and(self.procedures.update(stored.key.clone(), change).await);
                ids.push(stored.key);
            }
        }
        for id in &ids {
            self.known.forget(id);
        }
        if result.is_ok() && !ids.is_empty() {
            info!(name = %rebinding.name(), links = ids.len(), "share links follow an editor's save");
        }
        result
    }

    /// Whether a link is bound to a file of this name, by this node's catalog.
    async fn is_shared(&self, name: &Name) -> Result<bool, ReadError> {
        let read_at = self.store.now();
        let prefix = KeyKind::Link.prefix();
        let counts = [
            self.records.count::<Key>(prefix).await?,
            self.records.count::<LinkSelection>(prefix).await?,
            self.records.count::<Revocation>(prefix).await?,
        ];
        if let Some(shared) = &*self.shared_names.lock()
            && shared.counts == counts
            && read_at.since(shared.read_at) < FRESH
        {
            return Ok(shared.names.contains(name));
        }
        let links = self.records.scan_prefix::<Key>(prefix).await?.records;
        let selections = self.records.scan::<LinkSelection>().await?.records;
        let bound = links.into_iter().map(|link| link.value.bound());
        let selected = selections.into_iter().map(|selection| selection.value.0);
        let names: BTreeSet<Name> = bound.chain(selected).flat_map(BTreeMap::into_keys).collect();
        let is_shared = names.contains(name);
        *self.shared_names.lock() = Some(SharedNames { names, read_at, counts });
        Ok(is_shared)
    }

    async fn head(&self, name: &Name) -> Result<Option<Version>, ReadError> {
        match self.names.head(name).await {
            Err(ReadError::NotFound(_)) => Ok(None),
            head => head.map(Some),
        }
    }
}

fn report<T>(name: &Name, result: Result<T, WriteError>) -> Option<T> {
    result
        .inspect_err(|error| warn!(%error, %name, "could not follow a save; a share link may have ended"))
        .ok()
}
