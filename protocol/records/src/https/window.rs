//! Follows the CA's renewal information (RFC 9773): when a node asks for it, and what it changes.
//!
//! Every node asks, and keeps its schedule in memory. A record is written only when the planned renewal leaves the window.

use std::time::Duration;

use kepler_types::backoff::Backoff;
use kepler_types::time::UnixMillis;

use super::{DAY, HOUR, IssuedCertificate, MINUTE};

/// The wait after a lasting error, and after an answer without `Retry-After`.
const DEFAULT_WAIT: u64 = 6 * HOUR;

/// How often a temporary error is retried before it counts as lasting.
const RETRIES: u32 = 4;
const RETRY_BACKOFF: Backoff = Backoff::uncapped(Duration::from_mins(1));

/// The time in which the CA wants a certificate renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    start: UnixMillis,
    end: UnixMillis,
}

impl Window {
    /// `None` unless `start` is before `end`.
    pub fn new(start: UnixMillis, end: UnixMillis) -> Option<Self> {
        (start < end).then_some(Self { start, end })
    }
}

impl IssuedCertificate {
    /// Moves the renewal to a `random` time in the window. `None` if the planned time agrees with the window.
    pub fn follow(&self, window: Window, random: u64, now: UnixMillis) -> Option<Self> {
        // A renewal that fails needs time for its retries, and for the owner to act.
        let latest = UnixMillis(self.until.0 - self.lifetime() / 6);
        let start = window.start.min(latest);
        let end = window.end.min(latest);
        let planned = self.renew_at();
        let is_due_either_way = planned <= now && start <= now;
        if (start..=end).contains(&planned) || is_due_either_way {
            return None;
        }
        // Health counts from this time, so a time in the past would make it warn at once.
        let chosen = UnixMillis(start.0 + random % (end.0 - start.0 + 1)).max(now);
        Some(Self { rescheduled: Some(chosen), ..self.clone() })
    }
}

/// When a node next asks for the window of one certificate. The first time is at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct PollSchedule {
    next: UnixMillis,
    retries: u32,
}

impl PollSchedule {
    /// Whether to ask now. The CA is not asked about an expired certificate.
    pub fn is_due(&self, issued: &IssuedCertificate, now: UnixMillis) -> bool {
        let has_clock_gone_back = self.next.0 > now.0 + 2 * DAY;
        now < issued.until && (self.next <= now || has_clock_gone_back)
    }

    /// Plans the request that follows an answer or a lasting error. `retry_at` is the CA's `Retry-After`.
    pub fn wait(&mut self, retry_at: Option<UnixMillis>, now: UnixMillis) {
        let wait = retry_at.map_or(DEFAULT_WAIT, |at| at.0.saturating_sub(now.0));
        *self = Self { next: UnixMillis(now.0 + wait.clamp(MINUTE, DAY)), retries: 0 };
    }

    /// Plans the request that follows a temporary error.
    pub fn back_off(&mut self, retry_at: Option<UnixMillis>, now: UnixMillis) {
        let delay = RETRY_BACKOFF.delay(self.retries).as_millis() as u64;
        let backoff = if self.retries < RETRIES { delay } else { DEFAULT_WAIT };
        let asked = retry_at.map_or(0, |at| at.0.saturating_sub(now.0));
        self.next = UnixMillis(now.0 + asked.clamp(backoff, DAY));
        self.retries = self.retries.saturating_add(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::https::tests::issued;

    fn day(day: u64) -> UnixMillis {
        UnixMillis(day * DAY)
    }

    fn days(start: u64, end: u64) -> Window {
        Window::new(day(start), day(end)).unwrap()
    }

    #[test]
    fn the_renewal_moves_only_when_it_is_outside_the_window() {
        let moved = |window| issued().follow(window, DAY, day(10)).map(|issued| issued.renew_at());
        assert_eq!(moved(days(59, 61)), None);
        assert_eq!(moved(days(30, 32)), Some(day(31)));
        assert_eq!(moved(days(70, 72)), Some(day(71)));
        assert_eq!(moved(days(1, 2)), Some(day(10)));
        assert_eq!(moved(days(100, 200)), Some(day(75)));
        assert_eq!(Window::new(day(2), day(2)), None);
    }

    #[test]
    fn asking_again_writes_nothing() {
        for window in [days(30, 32), days(1, 2), days(9, 12), days(100, 200)] {
            let moved = issued().follow(window, 7, day(10)).unwrap();
            assert_eq!(moved.follow(window, DAY, day(11)), None, "{window:?}");
        }
    }

    #[test]
    fn polls_follow_retry_after_within_limits_and_back_off_after_errors() {
        let mut polling = PollSchedule::default();
        assert!(polling.is_due(&issued(), day(1)));
        let minutes = [None, Some(0), Some(2 * HOUR), Some(30 * DAY)].map(|retry_at| {
            polling.wait(retry_at.map(UnixMillis), day(0));
            polling.next.0 / MINUTE
        });
        assert_eq!(minutes, [360, 1, 120, 1_440]);
        let minutes = [None, None, Some(HOUR), None, None, None].map(|retry_at| {
            polling.back_off(retry_at.map(UnixMillis), day(0));
            polling.next.0 / MINUTE
        });
        assert_eq!(minutes, [1, 2, 60, 8, 360, 360]);
        polling.wait(None, day(10));
        assert_eq!([1, 10, 11, 90].map(|at| polling.is_due(&issued(), day(at))), [true, false, true, false]);
    }
}
