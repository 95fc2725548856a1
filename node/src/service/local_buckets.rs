//! The versioning and lock settings of buckets, as this node's catalog has them. Every write and every S3 request needs
//! them, so they are cached until any record changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use kepler_protocol::history::bucket::Bucket;
use kepler_protocol::name::Name;
use kepler_protocol::record::{self, Stored};
use parking_lot::Mutex;

use super::ReadError;
use super::names::Names;
use crate::replication::catalog::CatalogHandle;

/// The cache is emptied when it reaches this size.
const MAX_CACHED: usize = 1_000;

/// Looks up the settings of buckets without asking other members.
pub struct LocalBuckets {
    names: Arc<Names>,
    catalog: CatalogHandle,
    /// By bucket name: the count of record writes at which the settings were read.
    cached: Mutex<BTreeMap<String, (u64, Bucket)>>,
}

impl LocalBuckets {
    pub fn new(names: Arc<Names>, catalog: CatalogHandle) -> Self {
        Self { names, catalog, cached: Mutex::default() }
    }

    /// The settings of the bucket that `name` is in; the default for a name outside of any.
    pub async fn of(&self, name: &Name) -> Result<Bucket, ReadError> {
        let Some((bucket, _)) = name.as_str().split_once('/').filter(|_| !name.is_system()) else {
            return Ok(Bucket::default());
        };
        let writes = self.catalog.system_writes();
        if let Some((_, settings)) = self.cached.lock().get(bucket).filter(|(read_at, _)| *read_at == writes)
        {
            return Ok(*settings);
        }
        let settings = self.read(bucket).await?;
        let mut cached = self.cached.lock();
        if cached.len() >= MAX_CACHED {
            cached.clear();
        }
        cached.insert(bucket.to_owned(), (writes, settings));
        Ok(settings)
    }

    async fn read(&self, bucket: &str) -> Result<Bucket, ReadError> {
        let name = format!("{bucket}/").parse().and_then(|folder| record::name_of::<Bucket>(&folder));
        let name = name.map_err(|error| ReadError::Store(error.into()))?;
        let Some(head) = self.names.local_head(&name).await? else { return Ok(Bucket::default()) };
        // The record is small, so it has no body.
        Ok(Stored::<Bucket>::decode(&head, Vec::new())?.value)
    }
}
