//! When a receiver that has failed is tried again, and when it counts as failing.

use std::time::Duration;

use kepler_api::DAY;
use kepler_types::time::Instant;

const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const LONGEST_BACKOFF: Duration = Duration::from_secs(5 * 60);

/// A longer `Retry-After` is more likely a mistake than a rate limit.
const LONGEST_RETRY_AFTER: Duration = DAY;

/// A receiver's failures since it last accepted a message.
#[derive(Debug)]
pub struct Outage {
    pub since: Instant,
    pub retry_at: Instant,
    pub error: String,
}

impl Outage {
    /// The outage after one more failure. The backoff is as long as the outage so far, so it doubles.
    pub fn extend(before: Option<&Self>, now: Instant, error: String, retry_after: Option<Duration>) -> Self {
        let since = before.map_or(now, |before| before.since);
        let backoff = now.since(since).clamp(FIRST_BACKOFF, LONGEST_BACKOFF);
        let asked = retry_after.unwrap_or_default().min(LONGEST_RETRY_AFTER);
        Self { since, retry_at: now + backoff.max(asked), error }
    }
}
