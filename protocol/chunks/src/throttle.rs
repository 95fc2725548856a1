//! The bandwidth limit for background traffic.
//!
//! There are two token buckets. Every byte takes from the one with the full cap. Bytes of [`Pace::Tenth`] first take from one
//! with a tenth of the cap. The caller queues the waiters of each bucket: only the first one asks, until it has all its
//! tokens.
//!
//! Invariants: in any period `t`, at most `rate * (t + 1/20 s)` bytes pass a bucket. So no second exceeds the cap by more
//! than a twentieth, which leaves room for framing. A change of the cap applies at once, and grants no second burst.
//!
//! Small chunks and names cost CPU and disk time but few bytes. The cap misses that work, so it yields to [`Clients`].

use std::time::Duration;

use kepler_types::planted::Bug;
use kepler_types::time::Instant;

/// The maximum bytes of a background transfer that are sent at once.
pub const PIECE_BYTES: u64 = 64 << 10;

/// The smallest cap, in bytes per second. Below it, transfers would time out.
pub const MIN_CAP: u64 = 64 << 10;

/// The burst size is the bytes of one second divided by this.
const BURST_PARTS: u64 = 20;

const MICROS: u128 = 1_000_000;

/// Client load is measured by dividing a second into this many slots, and counting those in which a client was served.
const PARTS: u32 = 20;
const PART_MICROS: u64 = 1_000_000 / PARTS as u64;

/// Up to this many busy slots, client load is light and background work does not pause.
const FEW: u32 = 4;

/// Under full client load, background work pauses this many times as long as it ran, up to `LONGEST_REST`.
pub const REST: u32 = 6;
const LONGEST_REST: Duration = Duration::from_secs(2);

/// Measures client load, and paces background work by it. Clients get most of the time, but background work never starves.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clients {
    /// One bit for each slot of the last second. The lowest bit is the latest slot.
    served: u32,
    /// The number of the latest slot since the origin of time.
    part: u64,
}

impl Clients {
    /// Records that a client was served.
    pub fn served(&mut self, now: Instant) {
        self.served = self.recent_slots(now) | 1;
        self.part = Self::part(now).max(self.part);
    }

    fn part(now: Instant) -> u64 {
        now.as_micros() / PART_MICROS
    }

    /// The slots of the second before `now`.
    fn recent_slots(&self, now: Instant) -> u32 {
        let passed = Self::part(now).saturating_sub(self.part);
        let served = u32::try_from(passed).ok().and_then(|passed| self.served.checked_shl(passed));
        served.unwrap_or(0) & ((1 << PARTS) - 1)
    }

    /// Whether client load is high, so that background work proceeds in small steps.
    pub fn are_many(&self, now: Instant) -> bool {
        self.recent_slots(now).count_ones() > FEW
    }

    /// How long background work pauses after it ran for `took`.
    pub fn rest(&self, now: Instant, took: Duration) -> Duration {
        if !self.are_many(now) {
            return Duration::ZERO;
        }
        (took * REST * self.recent_slots(now).count_ones() / PARTS).min(LONGEST_REST)
    }
}

/// The bandwidth class of background traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Pace {
    /// As fast as the cap allows.
    #[default]
    Full,
    /// A tenth of the cap, shared by all transfers of this class. It is for mass repair while other work is more urgent.
    Tenth,
}

/// A token bucket, which refills at a steady rate up to its burst size.
#[derive(Clone, Copy, Debug)]
struct Bucket {
    /// Bytes a second; at least 1.
    rate: u64,
    /// Bytes; at least 1.
    burst: u64,
    /// Millionths of a byte.
    credit: u128,
    at: Instant,
}

impl Bucket {
    fn new(now: Instant, rate: u64) -> Self {
        let parts = if Bug::Bursts.is_planted() { 1 } else { BURST_PARTS };
        let burst = (rate / parts).max(1);
        Self { rate: rate.max(1), burst, credit: u128::from(burst) * MICROS, at: now }
    }

    fn refill(&mut self, now: Instant) {
        let came = now.since(self.at).as_micros() * u128::from(self.rate);
        self.credit = (self.credit + came).min(u128::from(self.burst) * MICROS);
        self.at = self.at.max(now);
    }

    fn set_rate(&mut self, now: Instant, rate: u64) {
        self.refill(now);
        let credit = self.credit;
        *self = Self::new(self.at, rate);
        self.credit = self.credit.min(credit);
    }

    fn take(&mut self, now: Instant, bytes: u64) -> Result<u64, Instant> {
        self.refill(now);
        let wanted = bytes.min(self.burst);
        let price = u128::from(wanted) * MICROS;
        if let Some(left) = self.credit.checked_sub(price) {
            self.credit = left;
            return Ok(wanted);
        }
        let micros = (price - self.credit).div_ceil(u128::from(self.rate));
        Err(self.at + Duration::from_micros(u64::try_from(micros).unwrap_or(u64::MAX)))
    }
}

/// The rate limiter for background traffic.
#[derive(Clone, Copy, Debug)]
pub struct Throttle {
    all: Bucket,
    tenth: Bucket,
}

impl Throttle {
    /// Creates a limit of `cap` bytes per second, at least [`MIN_CAP`].
    pub fn new(now: Instant, cap: u64) -> Self {
        let cap = cap.max(MIN_CAP);
        Self { all: Bucket::new(now, cap), tenth: Bucket::new(now, cap / 10) }
    }

    /// The cap, in bytes a second.
    pub const fn cap(&self) -> u64 {
        self.all.rate
    }

    /// Changes the cap, to at least [`MIN_CAP`]. Waiting callers must ask again.
    pub fn set_cap(&mut self, now: Instant, cap: u64) {
        let cap = cap.max(MIN_CAP);
        self.all.set_rate(now, cap);
        self.tenth.set_rate(now, cap / 10);
    }

    /// The bytes of a transfer to send at once. A larger piece would collect tokens over several calls, and then leave as a
    /// burst.
    pub fn piece(&self) -> u64 {
        PIECE_BYTES.min(self.all.burst)
    }

    /// Takes tokens for up to `bytes` from the bucket of this pace. Returns the bytes granted, at least one unless `bytes` is
    /// 0.
    ///
    /// # Errors
    /// The instant at which enough tokens will be available, unless another caller takes some.
    pub fn take(&mut self, now: Instant, bucket: Pace, bytes: u64) -> Result<u64, Instant> {
        match bucket {
            Pace::Full => self.all.take(now, bytes),
            Pace::Tenth => self.tenth.take(now, bytes),
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::planted::Bugs;

    use super::*;

    /// Takes as much as it gets until `end`: when how much passed.
    fn greedy(throttle: &mut Throttle, from: Instant, end: Instant, bucket: Pace) -> Vec<(Instant, u64)> {
        let (mut now, mut passed) = (from, Vec::new());
        while now < end {
            match throttle.take(now, bucket, throttle.piece()) {
                Ok(bytes) => passed.push((now, bytes)),
                Err(at) => {
                    assert!(at > now, "waiting must end");
                    now = at;
                }
            }
        }
        passed
    }

    fn busiest_second(passed: &[(Instant, u64)]) -> u64 {
        let (mut first, mut sum, mut most) = (0, 0, 0);
        for (at, bytes) in passed {
            sum += bytes;
            while at.since(passed[first].0) > Duration::from_secs(1) {
                sum -= passed[first].1;
                first += 1;
            }
            most = most.max(sum);
        }
        most
    }

    #[test]
    fn no_second_is_above_the_cap_by_more_than_a_tenth_at_any_cap() {
        for cap in [MIN_CAP, 100_003, 1_000_000, 50_000_000, 2_000_000_000] {
            let start = Instant::from_micros(77);
            let mut throttle = Throttle::new(start, cap);
            let passed = greedy(&mut throttle, start, start + Duration::from_secs(3), Pace::Full);
            let busiest = busiest_second(&passed);
            assert!(busiest * 10 <= cap * 11, "{busiest} bytes in a second, with a cap of {cap}");
            let all: u64 = passed.iter().map(|(_, bytes)| bytes).sum();
            assert!(all * 100 >= cap * 3 * 95, "{all} bytes in three seconds waste a cap of {cap}");
        }
    }

    #[test]
    fn changing_the_cap_gives_nobody_a_second_burst() {
        let mut now = Instant::ZERO;
        let mut throttle = Throttle::new(now, 1_000_000);
        let mut passed = Vec::new();
        for step in 0..200 {
            let end = now + Duration::from_millis(20);
            passed.extend(greedy(&mut throttle, now, end, Pace::Full));
            now = end;
            throttle.set_cap(now, if step % 2 == 0 { 900_000 } else { 1_000_000 });
        }
        assert!(busiest_second(&passed) <= 1_100_000, "{}", busiest_second(&passed));
    }

    #[test]
    fn a_tenth_is_a_tenth() {
        let mut throttle = Throttle::new(Instant::ZERO, 1_000_000);
        let passed = greedy(&mut throttle, Instant::ZERO, Instant::from_micros(5_000_000), Pace::Tenth);
        assert!(busiest_second(&passed) <= 110_000);
    }

    #[test]
    fn work_leaves_as_much_of_the_time_to_clients_as_they_take() {
        let took = Duration::from_millis(10);
        // Served every so many milliseconds, for two seconds: how much of the full rest work takes, in percent.
        let rest = |every: u64| {
            let mut clients = Clients::default();
            let end = 2_000_000 / (every * 1000);
            (0..=end).for_each(|i| clients.served(Instant::from_micros(i * every * 1000)));
            let now = Instant::from_micros(end * every * 1000);
            assert_eq!(clients.are_many(now), !clients.rest(now, took).is_zero());
            assert_eq!(clients.rest(now + Duration::from_secs(1), took), Duration::ZERO, "they have gone");
            clients.rest(now, took).as_micros() * 100 / (took * REST).as_micros()
        };
        assert_eq!([1, 10, 50, 100, 200, 250, 1000].map(rest), [100, 100, 100, 50, 25, 0, 0]);
        let mut busy = Clients::default();
        (0..100).for_each(|i| busy.served(Instant::from_micros(i * 10_000)));
        assert_eq!(busy.rest(Instant::from_micros(1_000_000), took * 1000), LONGEST_REST);
    }

    #[test]
    fn a_planted_burst_of_a_second_is_seen_by_the_check_above() {
        let _planted = Bugs::from([Bug::Bursts]).plant();
        let mut throttle = Throttle::new(Instant::ZERO, 1_000_000);
        let passed = greedy(&mut throttle, Instant::ZERO, Instant::from_micros(2_000_000), Pace::Full);
        assert!(busiest_second(&passed) > 1_900_000);
    }
}
