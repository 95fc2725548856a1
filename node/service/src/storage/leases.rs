//! Leases that limit how long this node may use cached bucket settings.

use std::sync::Arc;
use std::time::{Duration, Instant};

use kepler_catalog::command::Consistency;
use parking_lot::Mutex;

use crate::storage::names::Names;

/// How long settings are cached, from the start of their read.
const CACHED_FOR: Duration = Duration::from_secs(1);

/// Time for a change to reach the catalogs of members that did not vote on it.
const SPREADS_WITHIN: Duration = Duration::from_millis(250);

/// After this time every member uses a change, also one that was not told of it.
pub const EXPIRE_WITHIN: Duration = CACHED_FOR.saturating_add(SPREADS_WITHIN);

/// This node's leases on the settings of all buckets.
pub struct Leases {
    names: Arc<Names>,
    revoked_at: Mutex<Option<Instant>>,
}

impl Leases {
    pub const fn new(names: Arc<Names>) -> Self {
        Self { names, revoked_at: Mutex::new(None) }
    }

    /// Catches up, and gives up the values whose read began before that. Returns whether a majority confirmed the catch-up.
    pub async fn revoke(&self) -> bool {
        let synced = self.names.sync().await;
        *self.revoked_at.lock() = Some(Instant::now());
        matches!(synced, Ok(Consistency::Majority))
    }

    /// Whether a value whose read began at this time may still be used.
    pub fn is_valid(&self, read_at: Instant) -> bool {
        read_at.elapsed() < CACHED_FOR && *self.revoked_at.lock() < Some(read_at)
    }
}
