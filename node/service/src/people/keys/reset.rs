//! The steps of a reset that concern keys and users. Each can be repeated.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::{Durability, NewKey};
use kepler_records::keys::KeyAlias;
use kepler_types::access::{CallerId, Key, KeyId, Owner, Right, User};
use kepler_types::key_records::{RestoredSecret, Revocation, SignIn};

use super::FRESH;
use super::folders::SharedFolders;
use super::issuer::{KeyIssuer, Maker};
use super::key_records::delete_key;
use super::known::KnownKeys;
use super::secrets::Secrets;
use super::users::Users;
use crate::storage::{Procedures, Records};
use crate::{WriteError, random};

const CONCURRENT_REVOCATIONS: usize = 16;

/// Ends all credentials after a theft.
pub(crate) struct KeyReset {
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) known: Arc<KnownKeys>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) users: Arc<Users>,
    pub(super) shared_folders: Arc<SharedFolders>,
    pub(super) issuer: Arc<KeyIssuer>,
}

impl KeyReset {
    /// Waits until the running members have dropped what they had cached.
    pub(crate) async fn outlast_caches(&self) {
        tokio::time::sleep(2 * FRESH).await;
    }

    /// Signs all users out, ends their welcome links, and removes the passwords of admins.
    pub(crate) async fn sign_out_everyone(&self) -> Result<(), WriteError> {
        for person in self.shared_folders.people().await? {
            let is_admin = person.caller().may_all(Right::Admin, "");
            let end = move |user: User| {
                let password = if is_admin { None } else { user.password };
                Some(User { epoch: user.epoch + 1, kept: None, welcome: None, password, ..user })
            };
            self.users.update_user(&person.user.name, end).await?;
        }
        Ok(())
    }

    /// Revokes all keys, links and sign-in codes on a majority, and returns whether there was a key.
    pub(crate) async fn revoke_all(&self) -> Result<bool, WriteError> {
        for code in self.records.scan::<SignIn>().await?.records {
            self.records.delete::<SignIn>(&code.key).await?;
        }
        let ids: Vec<KeyId> =
            self.records.scan::<Key>().await?.records.into_iter().map(|stored| stored.key).collect();
        let has_keys = !ids.is_empty();
        let revocations = stream::iter(ids).map(|id| self.revoke_durably(id));
        revocations.buffer_unordered(CONCURRENT_REVOCATIONS).try_collect::<()>().await?;
        self.known.forget_permissions();
        Ok(has_keys)
    }

    async fn revoke_durably(&self, id: KeyId) -> Result<(), WriteError> {
        self.records.put(&id, &Revocation, Durability::Quorum).await?;
        delete_key(&self.records, &id).await
    }

    /// Destroys the secrets of keys that do not follow from the master secret.
    pub(crate) async fn erase_key_secrets(&self) -> Result<(), WriteError> {
        for restored in self.records.scan::<RestoredSecret>().await?.records {
            self.records.delete::<RestoredSecret>(&restored.key).await?;
        }
        // An alias stays, or `S3_ACCESS_KEY` would create its key again.
        for alias in self.records.scan::<KeyAlias>().await?.records {
            let unknown = self.secrets.seal(hex::encode(random::bytes::<32>()?).as_bytes()).await?;
            let erase =
                move |stored: Option<KeyAlias>| Some(KeyAlias { sealed_secret: unknown.clone(), ..stored? });
            self.procedures.change(alias.key, erase).await?;
        }
        Ok(())
    }

    /// Creates a key with the user, permissions and expiry of one that the reset has ended, and returns its token.
    pub(crate) async fn create_successor(&self, old: Key) -> Result<String, WriteError> {
        let mut maker = Maker {
            id: CallerId::Root,
            owner: None,
            until: old.expires,
            is_home_only: old.id.is_home_only(),
        };
        if let Some(owner) = old.owner {
            let user = self.users.user(&owner.name).await?;
            let user = user.ok_or_else(|| WriteError::Denied(format!("{} was removed", owner.name)))?;
            maker.id = CallerId::Key(owner.id.clone());
            maker.owner = Some(Owner { epoch: user.epoch, ..owner });
        }
        let key = self
            .issuer
            .create_key(NewKey { name: old.name, grants: old.grants, ..NewKey::default() }, maker)
            .await?;
        Ok(format!("{}.{}", key.id, key.secret.unwrap_or_default()))
    }
}
