//! The records that a backup holds beside the files. Links are left out, because they are bound to versions of this cluster.

use std::collections::BTreeMap;

use anyhow::{Result, anyhow};
use kepler_api::Durability;
use kepler_records::history::bucket::Bucket;
use kepler_records::history::lifecycle::Lifecycle;
use kepler_records::history::policy::{Keep, Policy};
use kepler_types::access::{Key, KeyId, KeyKind, User, UserName};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;
use kepler_types::quota::QuotaLimit;
use kepler_types::record::{Record, to_cbor};
use minicbor::{Decode, Encode};

use super::Backups;

/// `/cluster/settings.cbor`. A later release may add optional fields.
#[derive(Default, Encode, Decode)]
#[cbor(map)]
pub(super) struct Settings {
    /// The secrets of the keys.
    #[n(0)]
    secrets: BTreeMap<KeyId, String>,
    #[n(1)]
    keys: Vec<Key>,
    #[n(2)]
    quotas: BTreeMap<Name, u64>,
    /// By folder.
    #[n(3)]
    policies: BTreeMap<String, Keep>,
    #[n(4)]
    buckets: BTreeMap<Name, Bucket>,
    #[n(5)]
    lifecycles: BTreeMap<Name, Lifecycle>,
    #[n(6)]
    users: BTreeMap<String, User>,
}

impl Settings {
    /// Leaves out the rules that can expire files or history. A cluster that has removed one must not get it back with its files.
    pub fn without_expiry(self) -> Self {
        Self { quotas: BTreeMap::new(), policies: BTreeMap::new(), lifecycles: BTreeMap::new(), ..self }
    }
}

impl Backups {
    pub(super) async fn export_settings(&self) -> Result<Vec<u8>> {
        let (mut keys, mut secrets) = (Vec::new(), BTreeMap::new());
        for (id, key) in self.all::<Key>().await?.filter(|(id, _)| id.kind() != KeyKind::Link) {
            if self.keys.key(&id).await?.is_some() {
                secrets.extend(self.keys.secret(&id).await?.map(|secret| (id, secret)));
                keys.push(key);
            }
        }
        let policies = self
            .all::<Policy>()
            .await?
            .filter_map(|(folder, policy)| Some((folder.0.as_str().to_owned(), policy.keep?)));
        Ok(to_cbor(&Settings {
            secrets,
            keys,
            quotas: self.all::<QuotaLimit>().await?.map(|(folder, limit)| (folder, limit.0)).collect(),
            policies: policies.collect(),
            buckets: self.all().await?.collect(),
            lifecycles: self.all().await?.collect(),
            users: self.all::<User>().await?.filter(|(_, user)| !user.is_removed).collect(),
        }))
    }

    /// The users who cannot be restored, because this cluster has given their names to others.
    pub(super) async fn taken_names(&self, settings: &Settings) -> Result<Vec<UserName>> {
        let mut taken = Vec::new();
        for (key, user) in &settings.users {
            if self.records.get::<User>(key).await?.is_some_and(|other| other.value.id != user.id) {
                taken.push(user.name.clone());
            }
        }
        Ok(taken)
    }

    /// Writes the settings that this cluster lacks, and returns their number. Keys come last, so that no device meets a store
    /// without its rules.
    pub(super) async fn import_settings(&self, settings: Settings) -> Result<u64> {
        let Settings { secrets, keys, quotas, policies, buckets, lifecycles, users } = settings;
        let mut written = 0;
        for (folder, keep) in policies {
            if self.records.get::<Policy>(&folder.parse()?).await?.is_none() {
                Box::pin(self.history.policies.set(folder.parse()?, Some(keep))).await?;
                written += 1;
            }
        }
        if !buckets.is_empty() || !lifecycles.is_empty() {
            self.past.enable().await?;
        }
        written += self.put_missing(buckets).await? + self.put_missing(lifecycles).await?;
        written +=
            self.put_missing(quotas.into_iter().map(|(folder, bytes)| (folder, QuotaLimit(bytes)))).await?;
        written += self.put_missing(users).await?;
        for key in keys {
            if self.is_withdrawn(&key).await? {
                continue;
            }
            if let Some(secret) = secrets.get(&key.id) {
                self.keys.restore_secret(&key.id, secret).await?;
            }
            written += self.put_missing([(key.id.clone(), key)]).await?;
        }
        Ok(written)
    }

    /// Whether this cluster has revoked the key, or lacks its user.
    async fn is_withdrawn(&self, key: &Key) -> Result<bool> {
        if let Some(owner) = &key.owner
            && self.keys.owner(owner).await?.is_none()
        {
            return Ok(true);
        }
        Ok(self.records.get::<Revocation>(&key.id).await?.is_some())
    }

    /// The records of a type. One that cannot be decoded is an error, since the backup would lack it.
    async fn all<R: Record>(&self) -> Result<impl Iterator<Item = (R::Key, R)>> {
        let mut scan = self.records.scan::<R>().await?;
        match scan.undecodable.pop() {
            Some(record) => Err(anyhow!("{record}: see `kepler health`")),
            None => Ok(scan.records.into_iter().map(|stored| (stored.key, stored.value))),
        }
    }

    async fn put_missing<R: Record>(&self, records: impl IntoIterator<Item = (R::Key, R)>) -> Result<u64> {
        let mut written = 0;
        for (key, value) in records {
            if self.records.get::<R>(&key).await?.is_none() {
                self.records.put(&key, &value, Durability::Quorum).await?;
                written += 1;
            }
        }
        Ok(written)
    }
}
