//! How large a request body may be, behind a proxy that limits the time of a request.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::Failure;

/// The lowest limit: one chunk of the default size.
const MIN_BYTES: u64 = 4 << 20;

/// The timeout of a body up to this size says nothing about the link, and such a body waits for no other.
pub const SMALL_BYTES: u64 = 256 << 10;

/// The limit is this fraction of what was sent in time. Some of that was still in buffers, and a link's speed varies.
const MARGIN: u64 = 4;

/// A laptop may have a better link after this time.
const KEPT_FOR: Duration = Duration::from_secs(3_600);

/// A connection that breaks sooner than this has met no time limit.
const SHORTEST_TIME_LIMIT: Duration = Duration::from_secs(25);

/// What the uploads of a client have learned from timeouts.
#[derive(Debug, Default)]
pub struct BodyLimit {
    /// The bytes, and when they were learned.
    limit: Mutex<Option<(u64, Instant)>>,
    link: tokio::sync::Mutex<()>,
}

impl BodyLimit {
    /// The most bytes that one request should carry, if a timeout was seen.
    pub fn bytes(&self) -> Option<u64> {
        self.limit.lock().filter(|(_, learned)| learned.elapsed() < KEPT_FOR).map(|(bytes, _)| bytes)
    }

    /// After a timeout, waits until no other body shares the link with this one of `length` bytes. Hold the result until the
    /// request ends.
    pub async fn reserve_link(&self, length: u64) -> Option<tokio::sync::MutexGuard<'_, ()>> {
        if length <= SMALL_BYTES || self.bytes().is_none() {
            return None;
        }
        Some(self.link.lock().await)
    }

    /// Notes a request that failed after it had sent `sent` bytes in `elapsed`. Returns whether it looks like a proxy's timeout.
    pub fn note_failure(&self, failure: &Failure, sent: u64, elapsed: Duration) -> bool {
        let is_timeout = match failure {
            Failure::Unreachable { proxy_status: Some(499 | 504 | 524), .. } => true,
            // A proxy that closes the connection resets it, and its status is lost.
            Failure::Unreachable { proxy_status: None | Some(502), .. } => elapsed >= SHORTEST_TIME_LIMIT,
            Failure::Problem(problem) => problem.status == 408 && problem.kind == "unknown-answer",
            _ => false,
        };
        if is_timeout {
            let bytes = (sent / MARGIN).max(MIN_BYTES).min(self.bytes().unwrap_or(u64::MAX));
            *self.limit.lock() = Some((bytes, Instant::now()));
        }
        is_timeout
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Effect;

    #[test]
    fn only_a_timeout_lowers_the_limit_and_never_below_a_chunk() {
        let limit = BodyLimit::default();
        for (proxy_status, seconds, sent_mib, limit_mib) in [
            (None, 1, 60, None),
            (Some(502), 1, 60, None),
            (Some(503), 60, 60, None),
            (None, 60, 80, Some(20)),
            (Some(504), 1, 60, Some(15)),
            (Some(504), 60, 100, Some(15)),
            (Some(499), 60, 1, Some(4)),
        ] {
            let failure = Failure::Unreachable {
                url: String::new(),
                reason: String::new(),
                effect: Effect::Unknown,
                proxy_status,
            };
            limit.note_failure(&failure, sent_mib << 20, Duration::from_secs(seconds));
            assert_eq!(
                limit.bytes().map(|bytes| bytes >> 20),
                limit_mib,
                "{proxy_status:?} after {seconds} s"
            );
        }
    }
}
