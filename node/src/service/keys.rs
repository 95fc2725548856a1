//! Keys: who is let in beside whoever has the cluster's own token.
//!
//! | name | what is there |
//! | --- | --- |
//! | `access/secret` | the secret from which those of all keys follow, sealed |
//! | `access/keys/ID` | a key |
//! | `access/revoked/ID` | nothing: that the key was revoked |
//! | `access/used/ID` | when it was last used, to the hour |
//!
//! Every node knows all names, so each checks every key by itself, also while it is cut off. What it does not know it asks a
//! majority for before it refuses. A revocation holds on a node within [`FRESH`] after that has heard of it.

mod known;
mod secret;

use std::sync::Arc;
use std::time::Duration;

use kepler_protocol::access::{Caller, CallerId, Grant, Key, KeyId, KeyKind, RANDOM};
use kepler_protocol::api::{self, Durability};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::name::Name;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::Version;
use tracing::{debug, info, warn};

use self::known::KnownKeys;
use self::secret::Secret;
pub use self::secret::is_same;
use super::names::Names;
use super::writer::Writer;
use super::{ReadError, WriteError};
use crate::clock::wall_clock;
use crate::config::ClusterKey;
use crate::replication::Handles;
use crate::store::Store;
use crate::tasks::Tasks;

/// How long what was read of a key is relied on.
const FRESH: Duration = Duration::from_secs(1);

/// How long a key that has ended is still listed.
const LISTED_FOR: Duration = Duration::from_secs(30 * 86_400);

/// How many keys may have made one another.
const MOST_MAKERS: usize = 8;

/// Where keys are.
const KEYS: &str = "access/keys/";
const REVOKED: &str = "access/revoked/";
const USED: &str = "access/used/";

/// What health says while the secret is not sealed by the first cluster key.
const SEALED_BEFORE: &str = "the master secret of the access keys is still encrypted with an earlier CLUSTER_KEY: keep that key \
 configured until this message disappears, or all access keys stop working";
const SEALED_BY_OTHERS: &str = "the master secret of the access keys is encrypted with a CLUSTER_KEY that this node does not have: \
 it accepts only the API token";

/// The attribute that holds what is kept.
const RECORD: &str = "record";

fn name_of(folder: &str, id: &KeyId) -> Name {
    Name::system(&format!("{folder}{id}")).expect("letters and digits make a name")
}

fn secret_name() -> Name {
    Name::system("access/secret").expect("it is a name")
}

fn record(version: &Version) -> Option<&[u8]> {
    version.content.as_ref()?.attributes.get(RECORD)
}

fn to_record(bytes: Vec<u8>) -> Result<Attributes, WriteError> {
    let mut attributes = Attributes::default();
    attributes.insert(RECORD, bytes)?;
    Ok(attributes)
}

/// Access keys. Gateways authenticate callers with the public methods.
pub struct Keys {
    store: Store,
    tasks: Tasks,
    names: Arc<Names>,
    writer: Arc<Writer>,
    known: KnownKeys,
}

impl Keys {
    pub(super) fn new(handles: &Handles, names: Arc<Names>, writer: Arc<Writer>) -> Self {
        let Handles { store, tasks, .. } = handles.clone();
        Self { store, tasks, names, writer, known: KnownKeys::default() }
    }

    /// The secret that proves the key `id`, whether or not that key exists; `None` before the first key is created.
    pub async fn secret(&self, id: &KeyId) -> Result<Option<String>, ReadError> {
        Ok(self.cluster_secret().await?.map(|secret| secret.of(id)))
    }

    /// The permissions of a key; `None` if it is unknown, revoked or expired.
    pub async fn caller(&self, id: &KeyId) -> Result<Option<Caller>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.caller(id, now) {
            return Ok(known);
        }
        let caller = self.read_key(id).await?.map(|key| key.caller());
        self.known.learn(id, caller.clone(), now);
        Ok(caller)
    }

    /// The permissions that everybody has.
    pub async fn public(&self) -> Result<Vec<Grant>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.public(now) {
            return Ok(known);
        }
        let mut grants = Vec::new();
        for key in self.all_keys(KeyKind::Public.prefix()).await? {
            // It may have ended, or its maker.
            grants.extend(self.read_key(&key.id).await?.into_iter().flat_map(|key| key.grants));
        }
        self.known.learn_public(grants.clone(), now);
        Ok(grants)
    }

    pub(super) async fn create_key(
        &self,
        new: api::NewKey,
        by: Option<CallerId>,
    ) -> Result<api::CreatedKey, WriteError> {
        let api::NewKey { name, kind, grants, expires_in_secs } = new;
        let mut random = [0; RANDOM];
        getrandom::fill(&mut random)
            .map_err(|error| WriteError::Store(anyhow::anyhow!("generate an id: {error}")))?;
        let created_at = wall_clock();
        let end = |secs: u64| UnixMillis(created_at.0.saturating_add(secs.saturating_mul(1000)));
        let (id, expires, made_by) =
            (KeyId::new(kind, random), expires_in_secs.map(end), by.clone().unwrap_or(CallerId::Root));
        let key = Key { id, name, grants, created_at, expires, made_by };
        key.check()?;
        let secret = match kind {
            KeyKind::Public => None,
            KeyKind::Key | KeyKind::Link => Some(self.make_cluster_secret().await?.of(&key.id)),
        };
        let attributes = to_record(minicbor::to_vec(&key).expect("writing to memory cannot fail"))?;
        self.writer
            .write_attributes(
                name_of(KEYS, &key.id),
                None,
                attributes,
                Precondition::None,
                Durability::Quorum,
                by,
            )
            .await?;
        self.known.forget(&key.id);
        info!(key = %key.id, by = %key.made_by, "made a key");
        Ok(api::CreatedKey { id: key.id, secret, grants: key.grants, expires: key.expires })
    }

    pub(super) async fn keys(&self, after: Option<KeyId>) -> Result<api::Keys, ReadError> {
        let (keys, next) = self.keys_after("", after).await?;
        let mut listed = Vec::with_capacity(keys.len());
        for key in keys {
            // One that ended with its maker's is no more to be seen than that.
            let lives = key.made_by.key().is_none() || self.read_key(&key.id).await?.is_some();
            if !lives && !key.has_ended(wall_clock()) {
                continue;
            }
            let used = self.last_used(&key.id).await?.max(self.known.last_used(&key.id));
            listed.push(api::KeyInfo::new(key, used));
        }
        Ok(api::Keys { keys: listed, next })
    }

    pub(super) async fn key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        self.read_key(id).await
    }

    pub(super) async fn revoke_key(&self, id: &KeyId, by: Option<CallerId>) -> Result<(), WriteError> {
        let revoked = name_of(REVOKED, id);
        // A key is known to a majority, or there never was one.
        if let Ok(None) = self.here_or_there(&name_of(KEYS, id)).await
            && let Ok(None) = self.here_or_there(&revoked).await
        {
            return Err(WriteError::NotFound(format!("key {id}")));
        }
        let write = |durability| {
            self.writer.write_attributes(
                revoked.clone(),
                None,
                Attributes::default(),
                Precondition::None,
                durability,
                by.clone(),
            )
        };
        match write(Durability::Quorum).await {
            // On the smaller side of a split it holds where it is heard, and everywhere afterwards.
            Err(WriteError::NoQuorum { .. } | WriteError::Unknown { .. }) => {
                warn!(key = %id, "revoked a key on this node; other members follow when they are reachable");
                write(Durability::Fast).await?;
            }
            done => drop(done?),
        }
        self.known.forget(id);
        info!(key = %id, "revoked a key");
        // What is left of it is only listed, and that less and less.
        let (writer, id) = (self.writer.clone(), id.clone());
        self.tasks.spawn(async move {
            for name in [name_of(KEYS, &id), name_of(USED, &id)] {
                if let Err(error) = writer.delete_if_present(&name, None).await {
                    debug!(%error, key = %id, "deferred the cleanup of a revoked key");
                }
            }
        });
        Ok(())
    }

    /// Keys of the cluster from now on: the first seals.
    pub fn set_cluster_keys(&self, keys: Vec<ClusterKey>) {
        self.known.set_cluster_keys(keys);
    }

    /// The head of a name in this node's catalog; if there is none, a majority is asked.
    async fn here_or_there(&self, name: &Name) -> Result<Option<Version>, ReadError> {
        if let Some(version) = self.names.local_head(name).await? {
            return Ok(Some(version));
        }
        match self.names.survivor(name, None, Consistency::Majority).await {
            Ok((version, _)) => Ok(Some(version)),
            Err(ReadError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// A key that was neither revoked nor has ended, and whose maker was not either: whoever got hold of a key keeps nothing
    /// by those that they made with it.
    async fn read_key(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        let found = self.read_one(id).await?;
        let mut maker = found.as_ref().and_then(|key| key.made_by.key().cloned());
        for _ in 0..MOST_MAKERS {
            let Some(id) = maker else { return Ok(found) };
            let Some(key) = self.read_one(&id).await? else { return Ok(None) };
            maker = key.made_by.key().cloned();
        }
        Ok(None)
    }

    async fn read_one(&self, id: &KeyId) -> Result<Option<Key>, ReadError> {
        let revoked = name_of(REVOKED, id);
        if self.names.local_head(&revoked).await?.is_some() {
            return Ok(None);
        }
        let known = self.names.local_head(&name_of(KEYS, id)).await?;
        let version = match known {
            Some(version) => Some(version),
            // Who has not heard of the key may not have heard of its end either.
            None if self.here_or_there(&revoked).await?.is_some() => None,
            None => self.here_or_there(&name_of(KEYS, id)).await?,
        };
        let key = version.as_ref().and_then(record).and_then(|bytes| minicbor::decode::<Key>(bytes).ok());
        Ok(key.filter(|key| key.id == *id && !key.has_ended(wall_clock())))
    }

    /// A page of the keys whose ids begin so and that were not revoked.
    async fn keys_after(
        &self,
        prefix: &str,
        after: Option<KeyId>,
    ) -> Result<(Vec<Key>, Option<KeyId>), ReadError> {
        let folder = Name::system(KEYS).expect("it is a name");
        let after = after.map(|id| name_of(KEYS, &id).to_string());
        let page = self.store.catalog().list(format!("{folder}{prefix}"), None, after, 1000).await?;
        let mut keys = Vec::new();
        for listed in page.files {
            let key = record(&listed.head).and_then(|bytes| minicbor::decode::<Key>(bytes).ok());
            if let Some(key) = key
                && self.names.local_head(&name_of(REVOKED, &key.id)).await?.is_none()
            {
                keys.push(key);
            }
        }
        let next = page.next.and_then(|name| name.strip_prefix(folder.as_str())?.parse().ok());
        Ok((keys, next))
    }

    /// All of them.
    async fn all_keys(&self, prefix: &str) -> Result<Vec<Key>, ReadError> {
        let (mut keys, mut next) = self.keys_after(prefix, None).await?;
        while next.is_some() {
            let (more, after) = self.keys_after(prefix, next).await?;
            keys.extend(more);
            next = after;
        }
        Ok(keys)
    }

    /// The secret from which those of all keys follow; None before the first key is made.
    ///
    /// # Errors
    /// Among others: it is sealed with a key that this node was not given.
    async fn cluster_secret(&self) -> Result<Option<Secret>, ReadError> {
        let now = self.store.now();
        if let Some(known) = self.known.secret(now) {
            return Ok(known);
        }
        let version = self.here_or_there(&secret_name()).await?;
        let sealed = version.as_ref().and_then(record);
        let opened = sealed.map(|sealed| {
            let opened = Secret::open(sealed, &self.known.cluster_keys());
            let why = "the master secret of the access keys is encrypted with a CLUSTER_KEY that this node does \
             not have";
            opened.map(|(secret, _)| secret).ok_or_else(|| ReadError::NotReady(why.to_owned()))
        });
        let secret = opened.transpose()?;
        self.known.learn_secret(secret.clone(), now);
        Ok(secret)
    }

    /// The same; it is drawn where there is none. Of two who do that at once one does it.
    async fn make_cluster_secret(&self) -> Result<Secret, WriteError> {
        if let Some(secret) = self.cluster_secret().await? {
            return Ok(secret);
        }
        let sealed = Secret::draw().and_then(|secret| secret.seal(&self.known.cluster_keys()));
        let attributes = to_record(sealed.map_err(WriteError::Store)?)?;
        match self
            .writer
            .write_attributes(secret_name(), None, attributes, Precondition::Absent, Durability::Quorum, None)
            .await
        {
            Ok(_) | Err(WriteError::PreconditionFailed { .. }) => {}
            Err(error) => return Err(error),
        }
        self.known.forget_secret();
        let made = self.cluster_secret().await?;
        made.ok_or_else(|| {
            WriteError::NotReady("the master secret of the access keys was not found".to_owned())
        })
    }

    async fn last_used(&self, id: &KeyId) -> Result<Option<UnixMillis>, ReadError> {
        let version = self.names.local_head(&name_of(USED, id)).await?;
        Ok(version.map(|version| version.created_at))
    }

    /// Writes down which keys were used, seals the secret anew where the first cluster key is another, and forgets keys that
    /// ended long ago.
    pub(super) async fn tidy(&self) {
        for id in self.known.unwritten(self.store.now()) {
            let attributes = Attributes::default();
            let written = self.writer.write_attributes(
                name_of(USED, &id),
                None,
                attributes,
                Precondition::None,
                Durability::Fast,
                None,
            );
            if let Err(error) = written.await {
                debug!(%error, key = %id, "could not record the last use of a key");
            }
        }
        if let Err(error) = self.seal_again().await {
            warn!(%error, "could not re-encrypt the master secret with the first CLUSTER_KEY: keep the other keys \
             until this succeeds");
        }
    }

    /// What threatens all keys, for people.
    pub(super) async fn at_risk(&self) -> Option<&'static str> {
        let version = self.names.local_head(&secret_name()).await.ok()??;
        match Secret::open(record(&version)?, &self.known.cluster_keys()) {
            Some((_, true)) => None,
            Some((_, false)) => Some(SEALED_BEFORE),
            None => Some(SEALED_BY_OTHERS),
        }
    }

    async fn seal_again(&self) -> Result<(), WriteError> {
        let name = secret_name();
        let Some(version) = self.names.local_head(&name).await? else { return Ok(()) };
        let keys = self.known.cluster_keys();
        let opened = record(&version).and_then(|sealed| Secret::open(sealed, &keys));
        let Some((secret, false)) = opened else { return Ok(()) };
        if !self.names.looks_after(&name) {
            return Ok(());
        }
        let attributes = to_record(secret.seal(&keys).map_err(WriteError::Store)?)?;
        self.writer
            .write_attributes(
                name,
                None,
                attributes,
                Precondition::Head(version.dot),
                Durability::Quorum,
                None,
            )
            .await?;
        info!("re-encrypted the master secret with the first CLUSTER_KEY");
        Ok(())
    }

    /// Forgets keys that ended long ago.
    pub(super) async fn sweep(&self) {
        let long_ago = UnixMillis(wall_clock().0.saturating_sub(LISTED_FOR.as_millis() as u64));
        for key in self.all_keys("").await.unwrap_or_default().iter().filter(|key| key.has_ended(long_ago)) {
            let name = name_of(KEYS, &key.id);
            if self.names.looks_after(&name) {
                let _ = (
                    self.writer.delete_if_present(&name, None).await,
                    self.writer.delete_if_present(&name_of(USED, &key.id), None).await,
                );
            }
        }
    }
}
