//! Short-lived caches of which buckets exist, so that a request does not look that up each time.

use std::time::{Duration, Instant};

use hashlink::LruCache;
use kepler_types::name::Name;
use parking_lot::Mutex;

/// The most entries of a cache. The least recently used one makes room.
const MAX_ENTRIES: usize = 1000;

/// How long a bucket is assumed to exist. A write into a bucket that was deleted meanwhile creates it again.
const BUCKET_LIFETIME: Duration = Duration::from_secs(1);

/// How long the buckets that a host name could mean are remembered. Finding them takes a listing.
const HOST_LIFETIME: Duration = Duration::from_secs(10);

pub struct KnownBuckets {
    buckets: Mutex<LruCache<Name, Instant>>,
    hosts: Mutex<LruCache<String, (Instant, Vec<String>)>>,
}

impl Default for KnownBuckets {
    fn default() -> Self {
        Self {
            buckets: Mutex::new(LruCache::new(MAX_ENTRIES)),
            hosts: Mutex::new(LruCache::new(MAX_ENTRIES)),
        }
    }
}

impl KnownBuckets {
    pub fn has(&self, folder: &Name) -> bool {
        self.buckets.lock().get(folder).is_some_and(|at| at.elapsed() < BUCKET_LIFETIME)
    }

    pub fn add(&self, folder: Name) {
        self.buckets.lock().insert(folder, Instant::now());
    }

    /// A bucket was created or deleted through this node.
    pub fn forget(&self, folder: &Name) {
        self.buckets.lock().remove(folder);
        self.hosts.lock().clear();
    }

    /// The folders of the buckets whose names `host` begins with.
    pub fn buckets_in_host(&self, host: &str) -> Option<Vec<String>> {
        let mut hosts = self.hosts.lock();
        hosts.get(host).filter(|(at, _)| at.elapsed() < HOST_LIFETIME).map(|(_, buckets)| buckets.clone())
    }

    pub fn set_buckets_in_host(&self, host: &str, buckets: Vec<String>) {
        self.hosts.lock().insert(host.to_owned(), (Instant::now(), buckets));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_cache_drops_only_its_least_recently_used_entry() {
        let seen = KnownBuckets::default();
        let folder = |number: usize| format!("{number}/").parse::<Name>().unwrap();
        for number in 0..=MAX_ENTRIES {
            seen.add(folder(number));
            seen.set_buckets_in_host(&number.to_string(), Vec::new());
            seen.has(&folder(0));
            seen.buckets_in_host("0");
        }
        let buckets = seen.buckets.lock();
        assert_eq!(buckets.len(), MAX_ENTRIES);
        assert!(buckets.contains_key(&folder(0)) && !buckets.contains_key(&folder(1)));
        let hosts = seen.hosts.lock();
        assert_eq!(hosts.len(), MAX_ENTRIES);
        assert!(hosts.contains_key("0") && !hosts.contains_key("1"));
    }
}
