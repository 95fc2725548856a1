//! The versioning and lock settings of buckets, cached. Every write and every S3 request needs them.
//!
//! A cached value is a lease of one second. Invariant: a change of settings is acknowledged only after every member has given
//! up its leases, or they have expired. So [`LocalBuckets::recent`] has every acknowledged
//! change, and still asks a majority only about once a second.

use std::sync::Arc;
use std::time::{Duration, Instant};

use hashlink::LruCache;
use kepler_base::clock::wall_clock;
use kepler_records::history::bucket::Bucket;
use kepler_records::history::calls::agreed_time;
use kepler_types::name::Name;
use kepler_types::record;
use kepler_types::record::StoredRecord;
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;
use parking_lot::Mutex;

use super::leases::Leases;
use crate::ReadError;
use crate::storage::members::Members;
use crate::storage::names::{Freshness, Names};

/// The most buckets in a cache. The least recently used one makes room.
const MAX_CACHED: usize = 1_000;

/// How often the members' clocks are read while writes get a default retention.
const CLOCKS_EVERY: Duration = Duration::from_secs(60);

/// One leased value for each bucket.
pub struct BucketCache<T>(Mutex<LruCache<String, (Instant, T)>>);

impl<T> Default for BucketCache<T> {
    fn default() -> Self {
        Self(Mutex::new(LruCache::new(MAX_CACHED)))
    }
}

impl<T: Clone> BucketCache<T> {
    /// The value for a bucket, while its lease is valid.
    pub fn get(&self, bucket: &str, leases: &Leases) -> Option<T> {
        let mut cached = self.0.lock();
        cached.get(bucket).filter(|(read_at, _)| leases.is_valid(*read_at)).map(|(_, value)| value.clone())
    }

    /// `read_at` is when the read of the value began.
    pub fn insert(&self, bucket: &str, read_at: Instant, value: T) {
        self.0.lock().insert(bucket.to_owned(), (read_at, value));
    }
}

/// Looks up the settings of the bucket that a name is in. A name outside of any gets the default.
pub struct LocalBuckets {
    names: Arc<Names>,
    members: Arc<Members>,
    leases: Arc<Leases>,
    local: BucketCache<Bucket>,
    recent: BucketCache<Bucket>,
    /// The time of the majority, and when it was read.
    agreed: Mutex<Option<(UnixMillis, Instant)>>,
}

impl LocalBuckets {
    pub fn new(names: Arc<Names>, members: Arc<Members>, leases: &Arc<Leases>) -> Self {
        let local = BucketCache::default();
        let recent = BucketCache::default();
        Self { names, members, leases: leases.clone(), local, recent, agreed: Mutex::default() }
    }

    /// The settings without asking other members. They can be outdated on a node that was cut off.
    pub async fn local(&self, name: &Name) -> Result<Bucket, ReadError> {
        let Some(bucket) = bucket_of(name) else { return Ok(Bucket::default()) };
        if let Some(settings) =
            self.recent.get(bucket, &self.leases).or_else(|| self.local.get(bucket, &self.leases))
        {
            return Ok(settings);
        }
        let read_at = Instant::now();
        let settings = decode(self.names.local_head(&record_of(bucket)?).await?)?;
        self.local.insert(bucket, read_at, settings);
        Ok(settings)
    }

    /// The settings with every acknowledged change.
    pub async fn recent(&self, name: &Name) -> Result<Bucket, ReadError> {
        let Some(bucket) = bucket_of(name) else { return Ok(Bucket::default()) };
        if let Some(settings) = self.recent.get(bucket, &self.leases) {
            return Ok(settings);
        }
        let read_at = Instant::now();
        let (read_at, settings) = match self.names.look_up(&record_of(bucket)?, Freshness::Acknowledged).await
        {
            Ok((head, _)) => (read_at, decode(Some(head))?),
            Err(ReadError::NotFound(_)) => (read_at, Bucket::default()),
            // A bucket without versioning must not depend on the home replicas of a record that it does not have.
            Err(error @ ReadError::NoQuorum { .. }) => {
                if self.local(name).await? != Bucket::default() {
                    return Err(error);
                }
                (Instant::now(), Bucket::default())
            }
            Err(error) => return Err(error),
        };
        self.recent.insert(bucket, read_at, settings);
        Ok(settings)
    }

    /// When a default retention begins. A clock that is behind the majority's would shorten it, so the later time counts.
    pub async fn start_of_retention(&self) -> Result<UnixMillis, ReadError> {
        let known = *self.agreed.lock();
        let (agreed, read_at) = match known.filter(|(_, read_at)| read_at.elapsed() < CLOCKS_EVERY) {
            Some(known) => known,
            None => {
                let clocks = self.members.clocks(self.names.voters()).await;
                let agreed = agreed_time(&clocks).ok_or_else(|| self.names.no_quorum())?;
                *self.agreed.lock().insert((agreed, Instant::now()))
            }
        };
        Ok(wall_clock().max(UnixMillis(agreed.0 + read_at.elapsed().as_millis() as u64)))
    }
}

/// The folder of the bucket that a name is in.
fn bucket_of(name: &Name) -> Option<&str> {
    let end = name.as_str().find('/').filter(|_| !name.is_system())?;
    Some(&name.as_str()[..=end])
}

fn record_of(bucket: &str) -> Result<Name, ReadError> {
    let name = bucket.parse().and_then(|folder| record::name_of::<Bucket>(&folder));
    name.map_err(|error| ReadError::Store(error.into()))
}

fn decode(head: Option<Version>) -> Result<Bucket, ReadError> {
    let Some(head) = head else { return Ok(Bucket::default()) };
    // The record is small, so it has no body.
    Ok(StoredRecord::<Bucket>::decode(&head, Vec::new())?.value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_drops_only_its_oldest_bucket() {
        let cache = BucketCache::default();
        for number in 0..=MAX_CACHED {
            cache.insert(&format!("{number}/"), Instant::now(), number);
        }
        let cached = cache.0.lock();
        assert_eq!(cached.len(), MAX_CACHED);
        assert!(!cached.contains_key("0/") && cached.contains_key("1/"));
    }
}
