//! Reads, revokes and deletes the records of keys.
//!
//! That a key is not revoked is not enough to accept it: see [`rights`](super::rights).

mod temporary;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_base::tasks::Tasks;
use kepler_records::keys::{FormerKey, LinkSelection, TypedPassword};
use kepler_store::Store;
use kepler_types::access::{CallerId, Key, KeyId, KeyKind};
use kepler_types::key_records::{Author, FileTracking, LastUse, Revocation};
use kepler_types::record::Singleton;
use kepler_types::time::UnixMillis;
use tracing::{info, warn};

pub use self::temporary::READ_ONLY_SIGN_IN;
use super::known::KnownKeys;
use super::secrets::Secrets;
use crate::storage::{Names, Records};
use crate::{MissingResource, ReadError, WriteError};

/// How long an expired key or an ended link is still listed.
const LISTED_FOR: Duration = Duration::from_secs(30 * 86_400);

/// The stored keys with their revocations, and the temporary keys of this node.
pub struct KeyRecords {
    pub(super) store: Store,
    pub(super) tasks: Tasks,
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) known: Arc<KnownKeys>,
    pub(super) secrets: Arc<Secrets>,
}

impl KeyRecords {
    /// A key as it was created, unless it is revoked.
    pub(super) async fn unrevoked_key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        if let Some(held) = self.current_temporary_key(id).await? {
            return Ok(Some(held.key));
        }
        if self.is_revoked(id).await? {
            return Ok(None);
        }
        let stored = match self.records.get_local::<Key>(id).await? {
            // A node that has missed the key may have missed its revocation too.
            None if self.records.get::<Revocation>(id).await?.is_none() => self.records.get(id).await?,
            known => known,
        };
        Ok(stored.map(|stored| stored.value).filter(|key| key.id == *id))
    }

    /// A key as it was created, whether or not it is in force.
    pub(crate) async fn stored_key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        if let Some(held) = self.temporary_key(id) {
            return Ok(Some(held.key));
        }
        Ok(self.records.get_local_first::<Key>(id).await?.map(|stored| stored.value))
    }

    /// The stored keys and links of the user with this id.
    pub(super) async fn keys_of(&self, user: &KeyId) -> Result<Vec<Key>, ReadError> {
        let keys = self.records.scan::<Key>().await?.records.into_iter().map(|stored| stored.value);
        Ok(keys.filter(|key| key.owner.as_ref().is_some_and(|owner| owner.id == *user)).collect())
    }

    /// The ids of all keys and links that the user with this id has or had.
    pub(crate) async fn all_ids_of(&self, user: &KeyId) -> Result<Vec<KeyId>, ReadError> {
        let former = self.records.scan::<FormerKey>().await?.records.into_iter();
        let former = former.filter(|stored| stored.value.0 == *user).map(|stored| stored.key);
        Ok(self.keys_of(user).await?.into_iter().map(|key| key.id).chain(former).collect())
    }

    /// The ids of the access keys with this name, deleted ones too.
    pub(crate) async fn ids_named(&self, name: &str) -> Result<Vec<KeyId>, ReadError> {
        let present = self.records.scan::<Key>().await?.records.into_iter();
        let present = present.filter(|stored| stored.value.name == name).map(|stored| stored.key);
        let deleted = self.records.scan::<Author>().await?.records.into_iter();
        let deleted = deleted.filter(|stored| stored.value.0 == name).map(|stored| stored.key);
        let ids: BTreeSet<KeyId> = present.chain(deleted).filter(|id| id.kind() == KeyKind::Key).collect();
        Ok(ids.into_iter().collect())
    }

    /// What history calls a key, also a deleted one.
    pub(crate) async fn author(&self, id: &KeyId) -> Result<Option<String>, ReadError> {
        Ok(match self.records.get_local::<Key>(id).await? {
            Some(key) => Some(key.value.author()).filter(|name| !name.is_empty()),
            None => self.records.get_local::<Author>(id).await?.map(|author| author.value.0),
        })
    }

    /// Whether a key is revoked, by this node's catalog.
    pub(super) async fn is_revoked(&self, id: &KeyId) -> Result<bool, ReadError> {
        Ok(self.records.get_local::<Revocation>(id).await?.is_some())
    }

    pub(crate) async fn revoke_key(&self, id: &KeyId, by: Option<CallerId>) -> Result<(), WriteError> {
        if self.temporary_key(id).is_some() {
            self.end_temporary(id);
            return Ok(());
        }
        // A key that cannot be read is revoked all the same.
        if let Ok(None) = self.records.get_local_first::<Key>(id).await
            && let Ok(None) = self.records.get_local_first::<Revocation>(id).await
        {
            return Err(WriteError::NotFound(MissingResource::Key(id.clone())));
        }
        match self.records.put(id, &Revocation, Durability::Quorum).await {
            Err(cause @ (WriteError::NoQuorum { .. } | WriteError::Unknown { .. })) => {
                warn!(key = %id, "revoked a key on this node; other members follow when they are reachable");
                self.records.put(id, &Revocation, Durability::Fast).await?;
                self.known.forget_permissions();
                let left = format!(
                    "the revocation is unfinished: this machine refuses the key, but the others accept it until they reach \
                     this one. Run `kepler key revoke {id}` when a majority is up"
                );
                return Err(WriteError::Unfinished { left, cause: Box::new(cause) });
            }
            written => drop(written?),
        }
        // An ended link is listed while it has its records, and the caller may list again at once.
        let awaits_deletion = id.kind() == KeyKind::Link && by.is_some();
        self.known.forget_permissions();
        info!(key = %id, by = %by.unwrap_or(CallerId::Root), "revoked a key");
        let records = self.records.clone();
        let id = id.clone();
        let deletion = async move {
            if let Err(error) = delete_key(&records, &id).await {
                warn!(%error, key = %id, "could not delete the records of a revoked key");
            }
        };
        if awaits_deletion {
            Box::pin(deletion).await;
        } else {
            self.tasks.spawn(deletion);
        }
        Ok(())
    }

    pub(super) async fn last_used(&self, id: &KeyId) -> Result<Option<UnixMillis>, ReadError> {
        let recorded = self.records.get_local::<LastUse>(id).await?.map(|used| used.written_at);
        Ok(recorded.max(self.known.last_used(id)))
    }

    /// Records which keys were used.
    pub(crate) async fn record_uses(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        for id in self.known.unwritten(self.store.now()) {
            if self.temporary_key(&id).is_some() {
                continue;
            }
            if let Err(error) = self.records.put(&id, &LastUse, Durability::Fast).await {
                self.known.write_failed(&id);
                result = Err(error);
            }
        }
        result
    }

    /// Makes versions carry their file's identity from now on.
    pub(super) async fn track_files(&self) -> Result<(), WriteError> {
        if self.records.get_local::<FileTracking>(&Singleton).await?.is_none() {
            self.records.put(&Singleton, &FileTracking, Durability::Quorum).await?;
        }
        Ok(())
    }

    /// Deletes the keys that expired long ago.
    pub(super) async fn sweep_keys(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        let long_ago = listed_since();
        for stored in self.records.scan::<Key>().await?.records {
            if stored.value.has_ended(long_ago) && self.records.looks_after::<Key>(&stored.key) {
                result = result.and(delete_key(&self.records, &stored.key).await);
            }
        }
        result
    }
}

/// Keys that ended before this time are no longer listed.
pub(super) fn listed_since() -> UnixMillis {
    UnixMillis(wall_clock().0.saturating_sub(LISTED_FOR.as_millis() as u64))
}

/// Deletes the records of a key. Its revocation, its name and the id of its user stay.
pub(super) async fn delete_key(records: &Records, id: &KeyId) -> Result<(), WriteError> {
    if let Ok(Some(stored)) = records.get_local::<Key>(id).await {
        let key = stored.value;
        if !key.author().is_empty() {
            records.put(id, &Author(key.author()), Durability::Quorum).await?;
        }
        if let Some(owner) = &key.owner {
            records.put(id, &FormerKey(owner.id.clone()), Durability::Quorum).await?;
        }
        if key.is_device() {
            records.delete::<TypedPassword>(id).await?;
        }
        if LinkSelection::applies_to(&key) {
            records.delete::<LinkSelection>(id).await?;
        }
    }
    records.delete::<Key>(id).await.and(records.delete::<LastUse>(id).await)
}
