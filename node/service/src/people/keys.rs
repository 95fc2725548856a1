//! Access keys and users: all callers other than the holder of the API token.
//!
//! Keys, revocations and the master secret are records, so each node checks every key by itself, also during a partition. It
//! asks a majority only before it refuses a key that it does not know. A revocation takes effect on a node within [`FRESH`] of
//! reaching it.
//!
//! | module | owns |
//! | --- | --- |
//! | this file, `known`, `secret`, `aliases` | whether a key is in force; its cache; its secret; chosen S3 credentials |
//! | `master`, `reset` | the record of the master secret; ending all keys after a theft |
//! | `links`, `selections`, `shares` | the check that a share link's file, folder or selection is still there; changing a link |
//! | `ended_links` | the links that stay listed after their file or folder is gone |
//! | `users`, `memberships`, `folders` | users, the shared folders that they belong to, and the records of those folders |
//! | `login_certificates` | the certificates that saved logins pin |
//! | `temporary` | read-only sign-ins while one of two machines is off |
//! | `setup_keys` | the end of the key that a setup link gave |
//! | `second_factors` | the codes that a sign-in needs besides the password |
//! | `refusals` | the words with which a caller is refused |
//! | `passwords`, `sessions`, `confirmations`, `signins`, `welcomes` | signing in with a password or a one-time code |

mod aliases;
mod confirmations;
mod ended_links;
mod folders;
mod known;
mod links;
mod login_certificates;
mod master;
mod memberships;
mod passwords;
mod refusals;
mod reset;
mod second_factors;
mod secret;
mod selections;
mod sessions;
mod setup_keys;
mod shares;
mod signins;
mod temporary;
mod users;
mod welcomes;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use futures::future::BoxFuture;
use kepler_api as api;
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_base::config::ClusterKey;
use kepler_base::tasks::Tasks;
use kepler_records::keys::temporary::{TemporaryKeys, read_only};
use kepler_records::keys::{FormerKey, LinkSelection, TypedPassword};
use kepler_store::Store;
use kepler_types::access::{
    Caller, CallerId, Grant, InvalidKey, Key, KeyId, KeyKind, MAX_PASSWORD_CHARS, Owner, Right,
};
use kepler_types::key_records::{Author, LastUse, RestoredSecret, Revocation};
use kepler_types::record::Record;
use kepler_types::time::UnixMillis;
use kepler_types::{level, record};
use parking_lot::Mutex;
use tracing::{info, warn};

pub(crate) use self::folders::moved_name;
pub use self::known::ChosenKey;
use self::known::KnownKeys;
pub use self::passwords::PasswordError;
use self::passwords::Passwords;
pub use self::second_factors::SecondFactorError;
use self::second_factors::UnstoredAttempts;
use self::secret::Purpose;
pub use self::secret::is_same;
pub use self::signins::SignInError;
pub use self::temporary::READ_ONLY_SIGN_IN;
use crate::storage::{Names, Procedures, Records, Storage};
use crate::{Limits, MissingResource, ReadError, WriteError, random};

/// How long a key is cached.
const FRESH: Duration = Duration::from_secs(1);

/// How long an expired key or an ended link is still listed.
const LISTED_FOR: Duration = Duration::from_secs(30 * 86_400);

/// The longest chain of keys that were created by one another.
const MAX_CREATORS: usize = 8;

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

/// Access keys. Gateways authenticate callers with the public methods.
pub struct Keys {
    store: Store,
    tasks: Tasks,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    known: KnownKeys,
    temporary: Mutex<TemporaryKeys>,
    passwords: Passwords,
    unstored_attempts: UnstoredAttempts,
    limits: Limits,
    /// Whether the links of earlier releases have been bound.
    has_bound_links: AtomicBool,
}

impl Keys {
    pub(crate) fn new(storage: &Storage) -> Self {
        let Storage { handles, names, records, procedures, limits, .. } = storage.clone();
        Self {
            store: handles.store,
            tasks: handles.tasks,
            names,
            records,
            procedures,
            known: KnownKeys::default(),
            temporary: Mutex::default(),
            passwords: Passwords::default(),
            unstored_attempts: UnstoredAttempts::default(),
            limits,
            has_bound_links: AtomicBool::new(false),
        }
    }

    /// Sets the cluster keys. The first encrypts the master secret, and any may decrypt it.
    pub fn set_cluster_keys(&self, keys: Vec<ClusterKey>) {
        self.known.set_cluster_keys(keys);
    }

    /// The secret that proves the key `id`, whether or not that key exists; `None` before the first key is created.
    pub fn secret<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, Result<Option<String>, ReadError>> {
        Box::pin(async move {
            if let Some(held) = self.current_temporary_key(id).await? {
                return Ok(Some(held.secret));
            }
            let Some(master) = self.master_secret().await? else { return Ok(None) };
            let now = self.store.now();
            if let Some(known) = self.known.key_secret(id, now) {
                return Ok(Some(known));
            }
            // A local read, because the caller has proved nothing yet.
            let secret = match self.records.get_local::<RestoredSecret>(id).await? {
                Some(restored) => {
                    String::from_utf8_lossy(&self.unseal(&restored.value.0).await?).into_owned()
                }
                None => master.of(id),
            };
            self.known.learn_key_secret(id, secret.clone(), now);
            Ok(Some(secret))
        })
    }

    /// The permissions of a key; `None` if it is unknown, revoked or expired.
    pub async fn caller(&self, id: &KeyId) -> Result<Option<Caller>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.caller(id, now) {
            return Ok(known);
        }
        if id.kind() == KeyKind::Link {
            self.bind_stored(id).await;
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

    pub(crate) async fn create_key(
        &self,
        new: api::NewKey,
        maker: Maker,
    ) -> Result<api::CreatedKey, WriteError> {
        let mut key = self.draft(new, maker).await?;
        self.bind(&mut key).await?;
        let created = self.with_secret(key.clone()).await?;
        self.records.put(&key.id, &key, Durability::Quorum).await?;
        self.known.forget(&key.id);
        info!(key = %key.id, by = %key.made_by, "made a key");
        Ok(created)
    }

    /// A key with the secret that its holder is given.
    async fn with_secret(&self, key: Key) -> Result<api::CreatedKey, WriteError> {
        let secret = match (key.id.kind(), key.password) {
            (KeyKind::Public, _) => None,
            (_, None) => Some(self.create_master_secret().await?.of(&key.id)),
            (_, Some(_)) => Some(self.create_master_secret().await?.derive(Purpose::Locked, &key.id)),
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

    /// What history calls a key, also a deleted one.
    pub(crate) async fn author(&self, id: &KeyId) -> Result<Option<String>, ReadError> {
        Ok(match self.records.get_local::<Key>(id).await? {
            Some(key) => Some(key.value.author()).filter(|name| !name.is_empty()),
            None => self.records.get_local::<Author>(id).await?.map(|author| author.value.0),
        })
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
            let is_revoked = match key.has_ended(wall_clock()) {
                true => self.is_revoked(&key.id).await?,
                false => match self.key(&key.id).await {
                    Err(
                        ReadError::Undecodable(_)
                        | ReadError::NoQuorum { .. }
                        | ReadError::ChunkUnavailable(_),
                    ) => false,
                    found => found?.is_none(),
                },
            };
            if !is_revoked {
                let used = self.last_used(&key.id).await?;
                // A link whose selection cannot be read is listed too, so that it can be revoked.
                let selected = self.selection(&key).await.ok().flatten().map(|selection| selection.0.len());
                let access_key = aliases.remove(&key.id);
                keys.push(api::KeyInfo { selected, access_key, ..api::KeyInfo::new(key, used) });
            }
        }
        Ok(api::Keys { keys, next })
    }

    /// A key, unless it or one of its creators is revoked or expired. A link also ends with its file or folder.
    /// What a user's device has made ends with the user, not with the device.
    /// The `grants` of a user's key are those that it has now.
    pub(crate) fn key<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, Result<Option<Key>, ReadError>> {
        Box::pin(async move {
            let is_temporary = self.temporary_key(id).is_some();
            let Some(key) = self.valid_key(id).await? else { return Ok(None) };
            let key = self.in_force(Box::pin(self.with_selection(key)).await?).await?;
            if is_temporary {
                return Ok(key.map(|key| Key { grants: read_only(key.grants), ..key }));
            }
            Ok(key)
        })
    }

    /// A key as it was created, whether or not it is in force.
    pub(crate) async fn stored_key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        if let Some(held) = self.temporary_key(id) {
            return Ok(Some(held.key));
        }
        Ok(self.records.get_local_first::<Key>(id).await?.map(|stored| stored.value))
    }

    /// Whether a caller that had admin permission on the whole store still has it.
    pub(crate) async fn is_still_admin(&self, caller: &CallerId) -> Result<bool, ReadError> {
        let Some(id) = caller.key() else { return Ok(true) };
        Ok(self.key(id).await?.is_some_and(|key| key.caller().may_all(Right::Admin, "")))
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
        // An ended link is listed while it has its records, and the caller may list again at once.
        let mut awaits_deletion = id.kind() == KeyKind::Link && by.is_some();
        match self.records.put(id, &Revocation, Durability::Quorum).await {
            Err(WriteError::NoQuorum { .. } | WriteError::Unknown { .. }) => {
                warn!(key = %id, "revoked a key on this node; other members follow when they are reachable");
                self.records.put(id, &Revocation, Durability::Fast).await?;
                awaits_deletion = false;
            }
            written => drop(written?),
        }
        self.known.forget_all();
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

    /// Revokes links whose targets are gone, and old setup keys. Deletes expired sign-in codes, and keys that ended long ago.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let links = self.sweep_links().await;
        let mut result = links.and(self.sweep_sign_ins().await);
        result = result.and(self.sweep_folders().await);
        result = result.and(self.sweep_ended_links().await);
        result = result.and(Box::pin(self.end_setup_keys()).await);
        let long_ago = listed_since();
        for stored in self.records.scan::<Key>().await?.records {
            if stored.value.has_ended(long_ago) && self.looks_after::<Key>(&stored.key) {
                result = result.and(delete_key(&self.records, &stored.key).await);
            }
        }
        result
    }

    /// Makes `secret` prove a key from a backup.
    pub(crate) async fn restore_secret(&self, id: &KeyId, secret: &str) -> Result<(), WriteError> {
        if self.secret(id).await?.as_deref() != Some(secret) {
            let sealed = RestoredSecret(self.seal(secret.as_bytes()).await?);
            self.records.put(id, &sealed, Durability::Quorum).await?;
            self.known.forget(id);
        }
        Ok(())
    }

    /// A new key that is checked and not stored yet.
    async fn draft(
        &self,
        new: api::NewKey,
        Maker { id: made_by, owner, until, is_home_only }: Maker,
    ) -> Result<Key, WriteError> {
        let api::NewKey { name, kind, grants, expires_in_secs, password } = new;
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
        key.check()?;
        if let Some(owner) = key.owner.as_ref().filter(|owner| !owner.is_device) {
            self.make_room(owner).await?;
        } else if key.grants.iter().any(|grant| grant.right == Right::Share) {
            self.names.requires(level::USERS).await?;
        }
        Ok(key)
    }

    async fn last_used(&self, id: &KeyId) -> Result<Option<UnixMillis>, ReadError> {
        let recorded = self.records.get_local::<LastUse>(id).await?.map(|used| used.written_at);
        Ok(recorded.max(self.known.last_used(id)))
    }

    /// A key with the grants that it has now, unless it has ended with its user, its creator or its target.
    async fn in_force(&self, mut key: Key) -> Result<Option<Key>, ReadError> {
        if let Some(owner) = &key.owner {
            let Some(person) = self.person(owner).await? else { return Ok(None) };
            let Some(grants) = person.grants_of(&key) else { return Ok(None) };
            key.grants = grants;
            key.owner = Some(Owner { epoch: person.user.epoch, ..owner.clone() });
        }
        let is_useful = key.is_device() || !key.grants.is_empty();
        Ok((is_useful && self.has_valid_creators(&key).await? && self.has_targets(&key).await?)
            .then_some(key))
    }

    /// Whether the keys that led to `key` are valid, and not too many. Their chain ends at the API token or at the key's user.
    async fn has_valid_creators(&self, key: &Key) -> Result<bool, ReadError> {
        let mut creator = key.made_by.key().cloned();
        let user = key.owner.as_ref().map(|owner| &owner.id);
        for _ in 0..MAX_CREATORS {
            let Some(id) = creator.filter(|id| Some(id) != user) else { return Ok(true) };
            let Some(key) = self.valid_key(&id).await? else { return Ok(false) };
            creator = key.made_by.key().cloned();
        }
        Ok(false)
    }

    /// Whether this node knows that a key, or one of its creators, is revoked. Expiry does not count.
    pub(crate) async fn is_chain_revoked(&self, id: &KeyId) -> Result<bool, ReadError> {
        let mut id = id.clone();
        for _ in 0..=MAX_CREATORS {
            // The key is read first, because a revocation deletes it.
            let stored = self.records.get_local::<Key>(&id).await?;
            if self.is_revoked(&id).await? {
                return Ok(true);
            }
            let Some(CallerId::Key(creator)) = stored.map(|stored| stored.value.made_by) else { break };
            id = creator;
        }
        Ok(false)
    }

    /// Whether a key is revoked, by this node's catalog.
    async fn is_revoked(&self, id: &KeyId) -> Result<bool, ReadError> {
        Ok(self.records.get_local::<Revocation>(id).await?.is_some())
    }

    /// A key that is neither revoked nor expired, whatever became of its creator.
    async fn valid_key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        if let Some(held) = self.current_temporary_key(id).await? {
            return Ok(Some(held.key).filter(|key| !key.has_ended(wall_clock())));
        }
        if self.is_revoked(id).await? {
            return Ok(None);
        }
        let stored = match self.records.get_local::<Key>(id).await? {
            // A node that has missed the key may have missed its revocation too.
            None if self.records.get::<Revocation>(id).await?.is_none() => self.records.get(id).await?,
            known => known,
        };
        Ok(stored.map(|stored| stored.value).filter(|key| key.id == *id && !key.has_ended(wall_clock())))
    }

    fn looks_after<R: Record>(&self, key: &R::Key) -> bool {
        record::name_of::<R>(key).is_ok_and(|name| self.names.looks_after(&name))
    }
}

/// Keys that ended before this time are no longer listed.
fn listed_since() -> UnixMillis {
    UnixMillis(wall_clock().0.saturating_sub(LISTED_FOR.as_millis() as u64))
}

/// The end of a key that is to last `secs` from `now`, but no longer than `until`.
fn expiry(now: UnixMillis, secs: Option<u64>, until: Option<UnixMillis>) -> Option<UnixMillis> {
    let asked = secs.map(|secs| UnixMillis(now.0.saturating_add(secs.saturating_mul(1000))));
    asked.into_iter().chain(until).min()
}

/// Deletes the records of a key. Its revocation, its name and the id of its user stay.
async fn delete_key(records: &Records, id: &KeyId) -> Result<(), WriteError> {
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
