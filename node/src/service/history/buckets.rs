//! Reads and changes the versioning, object lock and lifecycle settings of buckets.

use kepler_protocol::history::bucket::{self, Bucket};
use kepler_protocol::history::folders;
use kepler_protocol::history::lifecycle::{self, Lifecycle};
use kepler_protocol::name::Name;

use super::Base;
use crate::service::{ReadError, WriteError};

/// The settings of buckets, each under the name of its folder.
pub struct Buckets(pub(super) Base);

impl Buckets {
    /// The settings, read from a majority.
    pub async fn get(&self, bucket: &Name) -> Result<Bucket, ReadError> {
        Ok(self.0.records.get(bucket).await?.map(|stored| stored.value).unwrap_or_default())
    }

    /// See [`bucket::change`].
    pub async fn change(
        &self,
        bucket: &Name,
        edit: impl Fn(&mut Bucket) + Send + Sync + 'static,
    ) -> Result<(), WriteError> {
        self.0.past.enable().await?;
        self.0.procedures.run(&mut bucket::change(bucket.clone(), edit), None).await
    }

    /// The lifecycle rules, read from a majority.
    pub async fn lifecycle(&self, bucket: &Name) -> Result<Lifecycle, ReadError> {
        Ok(self.0.records.get(bucket).await?.map(|stored| stored.value).unwrap_or_default())
    }

    /// Replaces the lifecycle rules.
    pub async fn set_lifecycle(&self, bucket: &Name, rules: Lifecycle) -> Result<(), WriteError> {
        if rules.rules.is_empty() && !self.0.past.is_on().await? {
            return Ok(());
        }
        // The sweep, which applies them, runs only while history is on.
        self.0.past.enable().await?;
        self.0.procedures.run(&mut lifecycle::set(bucket.clone(), rules), None).await
    }

    /// See [`folders::forget_bucket`].
    pub async fn forget(&self, bucket: &Name) -> Result<(), WriteError> {
        self.0.procedures.run(&mut folders::forget_bucket(bucket.clone()), None).await
    }
}
