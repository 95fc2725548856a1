//! Creates and lists keys and share links.

mod aliases;
mod shares;

use std::collections::BTreeMap;
use std::sync::Arc;

use kepler_api as api;
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_store::Store;
use kepler_types::access::{CallerId, InvalidKey, Key, KeyId, KeyKind, MAX_PASSWORD_CHARS, Owner};
use kepler_types::key_records::{RestoredSecret, Revocation};
use kepler_types::record;
use kepler_types::time::UnixMillis;
use tracing::info;

use super::authenticator::Authenticator;
use super::crypto::Purpose;
use super::key_records::KeyRecords;
use super::known::KnownKeys;
use super::links::Links;
use super::passwords::Passwords;
use super::rights::RightsReader;
use super::secrets::Secrets;
use crate::storage::{Names, Procedures, Records};
use crate::{Limits, ReadError, WriteError, random};

/// Only admins create keys once the cluster has this many.
const MAX_KEYS: u64 = 10_000;

/// The creator of a new key, and what the key inherits from it.
pub(crate) struct Maker {
    pub id: CallerId,
    /// The user whom the key will belong to.
    pub owner: Option<Owner>,
    /// The end of the device that makes it, which the key must not outlast.
    pub until: Option<UnixMillis>,
    /// Whether an access key will work only from the home network.
    pub is_home_only: bool,
}

/// Creates keys. `GuardedServices` has checked that their maker may do so.
pub(crate) struct KeyIssuer {
    pub(super) store: Store,
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) limits: Limits,
    pub(super) known: Arc<KnownKeys>,
    pub(super) passwords: Arc<Passwords>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) rights: Arc<RightsReader>,
    pub(super) links: Arc<Links>,
    pub(super) authenticator: Arc<Authenticator>,
}

impl KeyIssuer {
    /// Creates an access key or a public one.
    pub(crate) async fn create_key(
        &self,
        new: api::NewKey,
        maker: Maker,
    ) -> Result<api::CreatedKey, WriteError> {
        debug_assert!(new.kind != KeyKind::Link, "a link must be bound");
        self.store_key(self.draft(new, maker).await?).await
    }

    async fn store_key(&self, key: Key) -> Result<api::CreatedKey, WriteError> {
        let created = self.with_secret(key.clone()).await?;
        self.records.put(&key.id, &key, Durability::Quorum).await?;
        self.known.forget(&key.id);
        info!(key = %key.id, by = %key.made_by, "made a key");
        Ok(created)
    }

    /// A new key that is checked and not stored yet.
    pub(super) async fn draft(
        &self,
        new: api::NewKey,
        Maker { id: made_by, owner, until, is_home_only }: Maker,
    ) -> Result<Key, WriteError> {
        let api::NewKey { name, kind, grants, expires_in_secs, password, metrics } = new;
        let created_at = wall_clock();
        let expires = expiry(created_at, expires_in_secs, until);
        let password = match password {
            Some(password)
                if kind == KeyKind::Link && (1..=MAX_PASSWORD_CHARS).contains(&password.chars().count()) =>
            {
                Some(self.passwords.hash(&password).await?)
            }
            Some(_) => return Err(InvalidKey::Password.into()),
            None => None,
        };
        let id = match kind {
            KeyKind::Key if is_home_only => KeyId::for_home(random::bytes()?),
            _ => KeyId::new(kind, random::bytes()?),
        };
        let key = Key { id, name, grants, created_at, expires, made_by, password, targets: None, owner };
        if key.is_for_metrics() != metrics {
            return Err(if metrics { InvalidKey::Metrics } else { InvalidKey::Grants }.into());
        }
        key.check()?;
        if let Some(owner) = key.owner.as_ref().filter(|owner| !owner.is_device) {
            self.make_room(owner).await?;
        }
        Ok(key)
    }

    /// A key with the secret that its holder is given.
    async fn with_secret(&self, key: Key) -> Result<api::CreatedKey, WriteError> {
        let secret = match (key.id.kind(), key.password) {
            (KeyKind::Public, _) => None,
            (_, None) => Some(self.secrets.create_master_secret().await?.of(&key.id)),
            (_, Some(_)) => Some(self.secrets.create_master_secret().await?.derive(Purpose::Locked, &key.id)),
        };
        Ok(api::CreatedKey { id: key.id, secret, grants: key.grants, expires: key.expires })
    }

    /// Fails if only admins may create further keys.
    pub(crate) async fn check_room(&self) -> Result<(), WriteError> {
        let count = self.store.catalog().count(&record::prefix_of::<Key>()).await.map_err(ReadError::from)?;
        let full = || {
            WriteError::Denied(format!(
                "the cluster has {MAX_KEYS} keys: revoke some, or ask an admin for a key"
            ))
        };
        (count < MAX_KEYS).then_some(()).ok_or_else(full)
    }

    /// Makes room for another key of a user. The device that has been unused longest gives way, so that signing in always works.
    pub(super) async fn make_room(&self, owner: &Owner) -> Result<(), WriteError> {
        let mut alike = Vec::new();
        for key in self.key_records.keys_of(&owner.id).await? {
            if key.is_device() == owner.is_device
                && self.records.get_local::<Revocation>(&key.id).await?.is_none()
            {
                alike.push((self.key_records.last_used(&key.id).await?.unwrap_or(key.created_at), key.id));
            }
        }
        if !owner.is_device {
            let most = self.limits.keys_of_a_user;
            let full =
                || WriteError::Denied(format!("{} has {most} keys and links: revoke some", owner.name));
            return (alike.len() < most).then_some(()).ok_or_else(full);
        }
        alike.sort();
        for (_, id) in alike.iter().rev().skip(self.limits.devices_of_a_user - 1) {
            self.key_records.revoke_key(id, None).await?;
        }
        Ok(())
    }

    /// A page of the keys that are not revoked and that `is_shown` accepts, expired ones included.
    pub(crate) async fn keys(
        &self,
        after: Option<KeyId>,
        is_shown: impl Fn(&Key) -> bool,
    ) -> Result<api::Keys, ReadError> {
        self.names.check_caught_up()?;
        let (scan, next) = self.records.scan_page::<Key>(after.as_ref()).await?;
        let mut keys = Vec::with_capacity(scan.records.len());
        let shown: Vec<Key> = scan.records.into_iter().map(|stored| stored.value).filter(is_shown).collect();
        let mut aliases = self.aliases().await?;
        for key in shown {
            // `has_ended` checks only the expiry.
            let is_revoked = match key.has_ended(wall_clock()) {
                true => self.key_records.is_revoked(&key.id).await?,
                false => match self.rights.current(&key.id).await {
                    Err(
                        ReadError::Undecodable(_)
                        | ReadError::NoQuorum { .. }
                        | ReadError::ChunkUnavailable(_),
                    ) => false,
                    found => found?.is_none(),
                },
            };
            if !is_revoked {
                let used = self.key_records.last_used(&key.id).await?;
                // A link whose selection cannot be read is listed too, so that it can be revoked.
                let credential = self.rights.decode(key.clone()).await.ok();
                let selected = credential.and_then(|credential| credential.items().map(BTreeMap::len));
                let access_key = aliases.remove(&key.id);
                keys.push(api::KeyInfo { selected, access_key, ..api::KeyInfo::new(key, used) });
            }
        }
        Ok(api::Keys { keys, next })
    }

    /// Makes `secret` prove a key from a backup.
    pub(crate) async fn restore_secret(&self, id: &KeyId, secret: &str) -> Result<(), WriteError> {
        if self.authenticator.secret(id).await?.as_deref() != Some(secret) {
            let sealed = RestoredSecret(self.secrets.seal(secret.as_bytes()).await?);
            self.records.put(id, &sealed, Durability::Quorum).await?;
            self.known.forget(id);
        }
        Ok(())
    }
}

/// The end of a key that is to last `secs` from `now`, but no longer than `until`.
fn expiry(now: UnixMillis, secs: Option<u64>, until: Option<UnixMillis>) -> Option<UnixMillis> {
    let asked = secs.map(|secs| UnixMillis(now.0.saturating_add(secs.saturating_mul(1000))));
    asked.into_iter().chain(until).min()
}
