//! Loads the facts from which [`kepler_records::rights`] decides what a key may do. It caches nothing.
//!
//! Facts come from this node's catalog. Other members are asked before a missing record or target ends a key.

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_records::keys::LinkSelection;
use kepler_records::rights::{
    Credential, Ended, Facts, Identities, MAX_CREATORS, Rights, creator_of, rights,
};
use kepler_records::sharing::person::Person;
use kepler_types::access::{Key, KeyId, KeyKind};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;

use super::folders::SharedFolders;
use super::key_records::KeyRecords;
use crate::ReadError;
use crate::storage::{Names, Records};

/// Names that are looked up at a time.
pub(super) const AT_ONCE: usize = 8;

/// A time at which no key has expired.
pub(crate) const BEFORE_EXPIRY: UnixMillis = UnixMillis(0);

/// Evaluates keys and links.
pub(crate) struct RightsReader {
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) shared_folders: Arc<SharedFolders>,
}

impl RightsReader {
    /// What a key may do now; `None` if it is unknown or has ended.
    pub(crate) async fn current(&self, id: &KeyId) -> Result<Option<Rights>, ReadError> {
        Ok(self.evaluate(id, wall_clock()).await?.ok())
    }

    /// The same as if no key ever expired, for what a key has begun and may finish.
    pub(crate) async fn ignoring_expiry(&self, id: &KeyId) -> Result<Option<Rights>, ReadError> {
        Ok(self.evaluate(id, BEFORE_EXPIRY).await?.ok())
    }

    /// The public keys that are in force, with their expiry judged at `now`.
    pub(crate) async fn public(&self, now: UnixMillis) -> Result<Vec<Rights>, ReadError> {
        let mut public = Vec::new();
        for id in self.public_ids().await? {
            match self.evaluate(&id, now).await {
                // Its creator's key is undecodable.
                Err(ReadError::Undecodable(_)) => {}
                rights => public.extend(rights?),
            }
        }
        Ok(public)
    }

    pub(super) async fn public_ids(&self) -> Result<Vec<KeyId>, ReadError> {
        let stored = self.records.scan_prefix::<Key>(KeyKind::Public.prefix()).await?.records;
        Ok(stored.into_iter().map(|stored| stored.key).collect())
    }

    fn evaluate<'a>(
        &'a self,
        id: &'a KeyId,
        now: UnixMillis,
    ) -> BoxFuture<'a, Result<Result<Rights, Ended>, ReadError>> {
        Box::pin(async move {
            let is_temporary = self.key_records.temporary_key(id).is_some();
            let credential = match self.key_records.unrevoked_key(id).await? {
                Some(key) if is_temporary => Credential::temporary(key),
                Some(key) => self.decode(key).await?,
                None => return Ok(Err(Ended::Revoked)),
            };
            Ok(rights(&credential, &Facts { now, ..self.facts(&credential).await? }))
        })
    }

    /// What a key may do now, whether or not it is stored or revoked.
    pub(super) async fn of(&self, credential: &Credential) -> Result<Result<Rights, Ended>, ReadError> {
        Ok(rights(credential, &self.facts(credential).await?))
    }

    /// A key together with its selection.
    pub(super) async fn decode(&self, key: Key) -> Result<Credential, ReadError> {
        if !LinkSelection::applies_to(&key) {
            return Ok(Credential::new(key, None));
        }
        let selection = self.records.get_local_first::<LinkSelection>(&key.id).boxed().await?;
        Ok(Credential::new(key, selection.map(|stored| stored.value)))
    }

    pub(super) fn facts<'a>(&'a self, credential: &'a Credential) -> BoxFuture<'a, Result<Facts, ReadError>> {
        Box::pin(async move {
            let key = credential.key();
            let mut identities = self.present_targets(&key.bound()).await?;
            if let Some(items) = credential.items() {
                identities.extend(self.present_items(items).await?);
            }
            let creators = self.creators(key).await?;
            let person = match creators.first() {
                Some(creator) if key.is_for_metrics() => self.person(creator).await?,
                _ => self.person(key).await?,
            };
            Ok(Facts { now: wall_clock(), creators, person, identities })
        })
    }

    pub(super) async fn person(&self, key: &Key) -> Result<Option<Arc<Person>>, ReadError> {
        match &key.owner {
            Some(owner) => self.shared_folders.person(owner).await,
            None => Ok(None),
        }
    }

    /// The keys that led to `key`, up to the first one that is revoked.
    pub(super) async fn creators(&self, key: &Key) -> Result<Vec<Key>, ReadError> {
        let mut creators = Vec::new();
        while creators.len() < MAX_CREATORS
            && let Some(id) = creator_of(creators.last().unwrap_or(key))
            && let Some(creator) = self.key_records.unrevoked_key(id).await?
        {
            creators.push(creator);
        }
        Ok(creators)
    }

    /// The identities under the names of a link's targets. The replicas are asked for each that differs here.
    async fn present_targets(&self, targets: &Identities) -> Result<Identities, ReadError> {
        let mut present = self.local_identities(targets).await?;
        for (name, file) in targets {
            if present.get(name) != Some(file) {
                present.remove(name);
                // `Local` still asks the replicas. It only permits a local answer if there is no majority.
                let found = self.identity_at(name, Consistency::Local).await?;
                present.extend(found.map(|found| (name.clone(), found)));
            }
        }
        Ok(present)
    }

    /// The same for the items of a selection, which can be too many to ask for one by one.
    async fn present_items(&self, items: &Identities) -> Result<Identities, ReadError> {
        let present = self.local_identities(items).await?;
        if present == *items {
            return Ok(present);
        }
        self.names.catch_up().await?;
        self.local_identities(items).await
    }

    /// The identities under the names of `shared` in this node's catalog.
    pub(super) async fn local_identities(&self, shared: &Identities) -> Result<Identities, ReadError> {
        let names: Vec<Name> = shared.keys().cloned().collect();
        let heads = stream::iter(names).map(|name| async move { self.names.local_head(&name).await });
        let heads: Vec<Option<Version>> = heads.buffer_unordered(AT_ONCE).try_collect().await?;
        Ok(heads.into_iter().flatten().map(|head| (head.name.clone(), identity(&head))).collect())
    }

    /// The identity of what is under a name now.
    pub(super) async fn identity_at(
        &self,
        name: &Name,
        least: Consistency,
    ) -> Result<Option<String>, ReadError> {
        match self.names.survivor(name, None, least).await {
            Ok((head, _)) => Ok(Some(identity(&head))),
            Err(ReadError::NotFound(_)) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// The identity of a version's file, as a link stores it.
pub(super) fn identity(version: &Version) -> String {
    version.file().to_string()
}
