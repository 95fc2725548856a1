//! Decides whether a request's key is accepted, and what it may do.
//!
//! 1. The gateway compares the presented secret with [`Authenticator::secret`], or checks an S3 signature with it.
//!    For HTTP, that is `by_key` in `node/http/src/access.rs`.
//! 2. It then asks for [`Authenticator::caller`], which caches the answer of [`Authenticator::key`].
//! 3. `GuardedServices` checks each operation against that caller's grants.

mod link_passwords;
mod refusals;

use std::sync::Arc;

use futures::future::BoxFuture;
use kepler_api::ChosenId;
use kepler_records::keys::KeyAlias;
use kepler_records::keys::temporary::read_only;
use kepler_store::Store;
use kepler_types::access::{Caller, CallerId, Grant, Key, KeyId, KeyKind, Owner, Right};
use kepler_types::key_records::RestoredSecret;

use super::folders::SharedFolders;
use super::key_records::KeyRecords;
use super::known::{ChosenKey, KnownKeys};
use super::links::Links;
use super::passwords::Passwords;
use super::secrets::Secrets;
use crate::ReadError;
use crate::storage::Records;

/// Identifies callers for the gateways.
pub struct Authenticator {
    pub(super) store: Store,
    pub(super) records: Records,
    pub(super) known: Arc<KnownKeys>,
    pub(super) passwords: Arc<Passwords>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) shared_folders: Arc<SharedFolders>,
    pub(super) links: Arc<Links>,
}

impl Authenticator {
    /// The secret that proves the key `id`, whether or not that key exists; `None` before the first key is created.
    pub fn secret<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, Result<Option<String>, ReadError>> {
        Box::pin(async move {
            if let Some(held) = self.key_records.current_temporary_key(id).await? {
                return Ok(Some(held.secret));
            }
            let Some(master) = self.secrets.master_secret().await? else { return Ok(None) };
            let now = self.store.now();
            if let Some(known) = self.known.key_secret(id, now) {
                return Ok(Some(known));
            }
            // A local read, because the caller has proved nothing yet.
            let secret = match self.records.get_local::<RestoredSecret>(id).await? {
                Some(restored) => {
                    String::from_utf8_lossy(&self.secrets.unseal(&restored.value.0).await?).into_owned()
                }
                None => master.of(id),
            };
            self.known.learn_key_secret(id, secret.clone(), now);
            Ok(Some(secret))
        })
    }

    /// Whether a key reset explains why a key is refused. A reset changes every secret, so a key with a proved secret has ended
    /// in another way. The exception is a restored key, which keeps its secret until late in the reset.
    pub fn may_have_ended_by_reset(&self, is_proved: bool) -> BoxFuture<'_, Result<bool, ReadError>> {
        Box::pin(async move {
            let Some(masters) = self.secrets.masters().await? else { return Ok(false) };
            Ok(masters.is_resetting || masters.generation > 0 && !is_proved)
        })
    }

    /// The id and secret behind an S3 access key whose name its creator chose, also if the key has ended.
    pub fn chosen_key<'a>(
        &'a self,
        name: &'a ChosenId,
    ) -> BoxFuture<'a, Result<Option<ChosenKey>, ReadError>> {
        Box::pin(async {
            let now = self.store.now();
            if let Some(known) = self.known.chosen(name, now) {
                return Ok(Some(known));
            }
            let Some(alias) = self.records.get_local_first::<KeyAlias>(name).await? else { return Ok(None) };
            let chosen = self.open_alias(alias.value).await?;
            self.known.learn_chosen(name, chosen.clone(), now);
            Ok(Some(chosen))
        })
    }

    pub(crate) async fn open_alias(&self, alias: KeyAlias) -> Result<ChosenKey, ReadError> {
        let secret = String::from_utf8_lossy(&self.secrets.unseal(&alias.sealed_secret).await?).into_owned();
        Ok(ChosenKey { id: alias.key, secret })
    }

    /// The permissions of a key; `None` if it is unknown or has ended for any reason. It does not check the key's secret.
    pub async fn caller(&self, id: &KeyId) -> Result<Option<Caller>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.caller(id, now) {
            return Ok(known);
        }
        if id.kind() == KeyKind::Link {
            // This binds a link of an earlier release, or revokes it if its target is missing.
            self.links.bind_stored(id).await;
        }
        let key = self.key(id).await?;
        let caller = key.as_ref().map(Key::caller);
        if let Some(owner) = key.and_then(|key| key.owner) {
            self.known.learn_owner(id, owner);
        }
        self.known.learn(id, caller.clone(), now);
        Ok(caller)
    }

    /// The permissions that everybody has.
    pub fn public(&self) -> BoxFuture<'_, Result<Vec<Grant>, ReadError>> {
        Box::pin(async move {
            let now = self.store.now();
            if let Some(known) = self.known.public(now) {
                return Ok(known);
            }
            let mut grants = Vec::new();
            for stored in self.records.scan_prefix::<Key>(KeyKind::Public.prefix()).await?.records {
                match self.key(&stored.key).await {
                    // Its creator's key is undecodable.
                    Err(ReadError::Undecodable(_)) => {}
                    key => grants.extend(key?.into_iter().flat_map(|key| key.grants)),
                }
            }
            self.known.learn_public(grants.clone(), now);
            Ok(grants)
        })
    }

    /// A key, unless it or one of its creators is revoked or expired. A link also ends with its file or folder.
    /// What a user's device has made ends with the user, not with the device.
    /// The `grants` of a user's key are those that it has now.
    pub(crate) fn key<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, Result<Option<Key>, ReadError>> {
        Box::pin(async move {
            let is_temporary = self.key_records.temporary_key(id).is_some();
            let Some(key) = self.key_records.valid_key(id).await? else { return Ok(None) };
            let key = self.in_force(Box::pin(self.links.with_selection(key)).await?).await?;
            if is_temporary {
                return Ok(key.map(|key| Key { grants: read_only(key.grants), ..key }));
            }
            Ok(key)
        })
    }

    /// A key with the grants that it has now, unless it has ended with its user, its creator or its target.
    pub(super) async fn in_force(&self, mut key: Key) -> Result<Option<Key>, ReadError> {
        if let Some(owner) = &key.owner {
            let Some(person) = self.shared_folders.person(owner).await? else { return Ok(None) };
            let Some(grants) = person.grants_of(&key) else { return Ok(None) };
            key.grants = grants;
            key.owner = Some(Owner { epoch: person.user.epoch, ..owner.clone() });
        }
        // A device needs no grant to manage its user's account. Any other key ends with its last grant.
        let is_useful = key.is_device() || !key.grants.is_empty();
        Ok((is_useful
            && self.key_records.has_valid_creators(&key).await?
            && self.links.has_targets(&key).await?)
            .then_some(key))
    }

    /// Whether a caller that had admin permission on the whole store still has it.
    pub(crate) async fn is_still_admin(&self, caller: &CallerId) -> Result<bool, ReadError> {
        let Some(id) = caller.key() else { return Ok(true) };
        Ok(self.key(id).await?.is_some_and(|key| key.caller().may_all(Right::Admin, "")))
    }

    pub(super) async fn is_valid_issuer(&self, issuer: &CallerId) -> Result<bool, ReadError> {
        let Some(id) = issuer.key() else { return Ok(true) };
        Ok(self.key(id).await?.is_some())
    }
}
