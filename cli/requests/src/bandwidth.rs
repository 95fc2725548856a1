//! `--bwlimit`: one limit for all file data that a command transfers.
//!
//! A node closes a connection that is too slow. So the limit is shared by a few requests at a time, and the others wait for
//! their turn before they connect.

use std::str::FromStr;
use std::time::Duration;

use bytesize::ByteSize;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep_until};

/// The lowest limit, in bytes per second: each of three uploads must stay above the 1 KiB/s that a node demands.
const MIN_RATE: u64 = 4 << 10;

/// The lowest rate at which a chunk is read, in bytes per second. Below it, socket buffers drain so slowly that the node
/// takes the connection for stalled.
const MIN_READ_RATE: u64 = 128 << 10;

/// The largest request that may pass others, in bytes.
const EXPRESS_BYTES: u64 = 1 << 20;

/// How much unused time a transfer may make up for.
const BURST: Duration = Duration::from_millis(100);

/// A limit in bytes per second; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rate(Option<u64>);

impl FromStr for Rate {
    type Err = String;

    /// As in rsync, a bare number is KiB/s, `K`, `M` and `G` are binary, `KB`, `MB` and `GB` are decimal, and 0 is no limit.
    fn from_str(text: &str) -> Result<Self, String> {
        let size = text.trim().trim_end_matches("/s");
        let unit = match size.chars().last() {
            Some('0'..='9') => "KiB",
            Some('k' | 'K' | 'm' | 'M' | 'g' | 'G') => "iB",
            _ if size.ends_with("Mb") || size.ends_with("Kb") || size.ends_with("kb") => {
                return Err("the limit is in bytes, not bits: for 20 Mbit/s write 2.5MB".to_owned());
            }
            _ => "",
        };
        match format!("{size}{unit}").parse::<ByteSize>().map(|size| size.as_u64()) {
            Ok(0) => Ok(Self(None)),
            Ok(..MIN_RATE) => Err("the lowest limit is 4K (4 KiB/s)".to_owned()),
            Ok(rate) => Ok(Self(Some(rate))),
            Err(_) => Err("give bytes per second, such as 500K or 2.5M, or 0 for no limit".to_owned()),
        }
    }
}

impl std::fmt::Display for Rate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}B", self.0.unwrap_or(0))
    }
}

/// Paces transfers so that together they keep to a rate.
pub struct Limiter {
    bytes_per_second: u64,
    /// When the bytes counted so far have used up their time.
    paid_until: Mutex<Instant>,
    /// One permit for each byte of the requests in flight.
    window: Semaphore,
    /// One more small request may run, so that it need not wait for large ones to end.
    express: Semaphore,
    /// The most permits that one request takes: half of the window.
    share: u32,
}

impl Limiter {
    /// A limiter for `rate`, unless that is no limit.
    pub fn new(Rate(rate): Rate) -> Option<Self> {
        let bytes_per_second = rate?;
        let share = bytes_per_second.min(128 << 20) as u32;
        let window = Semaphore::new(2 * share as usize);
        Some(Self {
            bytes_per_second,
            paid_until: Mutex::new(Instant::now()),
            window,
            express: Semaphore::new(1),
            share,
        })
    }

    /// Waits until a request of `bytes` may start; `None` is an unknown length. Hold the permit until the request ends.
    pub async fn admit(&self, bytes: Option<u64>) -> SemaphorePermit<'_> {
        let permits = bytes.map_or(self.share, |bytes| bytes.min(self.share.into()) as u32);
        let admitted = tokio::select! {
            biased;
            permit = self.window.acquire_many(permits) => permit,
            permit = self.express.acquire(), if bytes.is_some_and(|bytes| bytes <= EXPRESS_BYTES) => permit,
        };
        admitted.expect("the semaphores are never closed")
    }

    /// How many bytes to send at once for an even flow.
    pub fn piece(&self) -> usize {
        self.share as usize / 10
    }

    /// Waits for the time that `bytes` take, after all that was counted before.
    pub async fn pace(&self, bytes: usize) {
        sleep_until(self.count(Instant::now(), bytes)).await;
    }

    /// Like [`Self::pace`], but never slower than a node tolerates for an answer. Call `pace(0)` after the answer to wait
    /// for the remainder.
    pub async fn pace_answer(&self, bytes: usize) {
        let now = Instant::now();
        sleep_until(self.count(now, bytes).min(now + time_for(bytes, MIN_READ_RATE))).await;
    }

    /// Counts `bytes` and returns when their time is over.
    fn count(&self, now: Instant, bytes: usize) -> Instant {
        let mut paid_until = self.paid_until.lock();
        let start = (*paid_until).max(now.checked_sub(BURST).unwrap_or(now));
        *paid_until = start + time_for(bytes, self.bytes_per_second);
        *paid_until
    }
}

fn time_for(bytes: usize, bytes_per_second: u64) -> Duration {
    Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn rates_are_written_as_for_rsync() {
        for (text, rate) in [
            ("100", Some(100 << 10)),
            ("1.5m", Some(3 << 19)),
            ("2MB/s", Some(2_000_000)),
            (" 1 GiB ", Some(1 << 30)),
            ("0", None),
        ] {
            assert_eq!(text.parse(), Ok(Rate(rate)), "{text}");
        }
        for bad in ["", "fast", "-5", "3", "100B", "20Mbit", "20Mb/s"] {
            assert!(bad.parse::<Rate>().is_err(), "{bad}");
        }
    }

    #[test]
    fn transfers_share_the_rate_and_idle_time_is_not_saved_up() {
        let limiter = Limiter::new(Rate(Some(10_000))).expect("a limit");
        let later = Instant::now() + Duration::from_secs(3600);
        assert_eq!(limiter.count(later, 10_000), later - BURST + Duration::from_secs(1));
        assert_eq!(limiter.count(later, 20_000), later - BURST + Duration::from_secs(3));
    }

    #[test]
    fn two_large_requests_or_many_small_ones_run_at_a_time() {
        let limiter = Limiter::new(Rate(Some(10_000))).expect("a limit");
        for (bytes, admitted) in [(None, 2), (Some(1 << 40), 2), (Some(1_000), 21)] {
            let permits: Vec<_> = (0..100).filter_map(|_| limiter.admit(bytes).now_or_never()).collect();
            assert_eq!(permits.len(), admitted, "{bytes:?}");
        }
    }
}
