//! Reads and changes the versioning, object lock and lifecycle settings of buckets.

use std::sync::Arc;
use std::time::Instant;

use kepler_api::wire::{Answer, Question};
use kepler_records::history::bucket::Bucket;
use kepler_records::history::lifecycle::Lifecycle;
use kepler_records::history::{HistoryRefusal, bucket, folders, lifecycle};
use kepler_records::procedure::CallError as _;
use kepler_types::name::Name;

use crate::storage::Storage;
use crate::storage::bucket_cache::BucketCache;
use crate::storage::leases::EXPIRE_WITHIN;
use crate::{ReadError, WriteError};

/// The settings of buckets, each under the name of its folder.
pub struct Buckets {
    base: Storage,
    lifecycles: BucketCache<Arc<Lifecycle>>,
}

impl Buckets {
    pub(super) fn new(base: Storage) -> Self {
        Self { lifecycles: BucketCache::default(), base }
    }

    /// The settings, read from a majority.
    pub async fn get(&self, bucket: &Name) -> Result<Bucket, ReadError> {
        Ok(self.base.records.get(bucket).await?.map(|stored| stored.value).unwrap_or_default())
    }

    /// The settings with every acknowledged change.
    pub async fn acknowledged(&self, bucket: &Name) -> Result<Bucket, ReadError> {
        Ok(self.base.records.get_acknowledged(bucket).await?.map(|stored| stored.value).unwrap_or_default())
    }

    /// See [`bucket::change`].
    pub async fn change(
        &self,
        bucket: &Name,
        edit: impl Fn(&mut Bucket) + Send + Sync + 'static,
    ) -> Result<(), WriteError> {
        self.base.past.enable().await?;
        self.base.procedures.run(bucket::change(bucket.clone(), edit), None).await?;
        self.revoke_leases().await;
        Ok(())
    }

    /// Sets or removes the longest retention of a bucket with object lock.
    pub async fn limit_retention(&self, bucket: &Name, max_days: Option<u32>) -> Result<(), WriteError> {
        match self.get(bucket).await?.lock {
            None if max_days.is_some() => Err(HistoryRefusal::NoObjectLock(bucket.clone()).into()),
            Some(lock) if lock.max_days != max_days => {
                self.change(bucket, move |settings| {
                    settings.lock.iter_mut().for_each(|lock| lock.max_days = max_days)
                })
                .await
            }
            _ => Ok(()),
        }
    }

    /// The lifecycle rules with every acknowledged change.
    pub async fn lifecycle(&self, bucket: &Name) -> Result<Lifecycle, ReadError> {
        Ok(self.base.records.get_acknowledged(bucket).await?.map(|stored| stored.value).unwrap_or_default())
    }

    /// The lifecycle rules in this node's catalog, cached.
    pub async fn local_lifecycle(&self, bucket: &Name) -> Result<Arc<Lifecycle>, ReadError> {
        if let Some(rules) = self.lifecycles.get(bucket.as_str(), &self.base.leases) {
            return Ok(rules);
        }
        let read_at = Instant::now();
        let stored = self.base.records.get_local::<Lifecycle>(bucket).await?;
        let rules = Arc::new(stored.map(|stored| stored.value).unwrap_or_default());
        self.lifecycles.insert(bucket.as_str(), read_at, rules.clone());
        Ok(rules)
    }

    pub async fn set_lifecycle(&self, bucket: &Name, rules: Lifecycle) -> Result<(), WriteError> {
        if rules.rules.is_empty() && !self.base.past.is_on().await? {
            return Ok(());
        }
        // The sweep, which applies them, runs only while history is on.
        self.base.past.enable().await?;
        self.base.procedures.run(lifecycle::set(bucket.clone(), rules), None).await?;
        self.revoke_leases().await;
        Ok(())
    }

    /// See [`folders::prepare_bucket_deletion`].
    pub async fn prepare_deletion(&self, bucket: &Name) -> Result<(), WriteError> {
        self.base.procedures.run(folders::prepare_bucket_deletion(bucket.clone()), None).await
    }

    /// See [`folders::forget_bucket`] and [`folders::keep_bucket_if_used`].
    pub async fn forget(&self, bucket: &Name) -> Result<(), WriteError> {
        let settings = self.base.procedures.run(folders::forget_bucket(bucket.clone()), None).await?;
        if settings == Bucket::default() {
            return Ok(());
        }
        self.revoke_leases().await;
        let keep = folders::keep_bucket_if_used(bucket.clone(), settings);
        match self.base.procedures.run(keep, None).await {
            Ok(()) => Ok(()),
            Err(refused @ WriteError::History(_)) => {
                self.revoke_leases().await;
                Err(refused)
            }
            Err(error) => {
                Err(error.unfinished("its versioning and lock settings may be gone too".to_owned()))
            }
        }
    }

    /// Gives a deleted bucket its `settings` back, if it has an object.
    pub async fn revive(&self, bucket: &Name, settings: Bucket) -> Result<(), WriteError> {
        match self.base.procedures.run(folders::keep_bucket_if_used(bucket.clone(), settings), None).await {
            Err(WriteError::History(HistoryRefusal::HasVersions(_))) => {
                self.revoke_leases().await;
                Ok(())
            }
            other => other,
        }
    }

    /// Waits until no member uses settings that it read before now. Only a member that does not confirm it makes this wait for
    /// the leases to expire.
    async fn revoke_leases(&self) {
        let Storage { names, members, .. } = &self.base;
        let revoking = async {
            let is_accepted = |answer: &Option<Answer>| *answer == Some(Answer::Accepted);
            if !members.ask(names.voters(), &Question::RevokeBuckets).await.values().all(is_accepted) {
                std::future::pending().await
            }
        };
        let _ = tokio::time::timeout(EXPIRE_WITHIN, revoking).await;
    }
}
