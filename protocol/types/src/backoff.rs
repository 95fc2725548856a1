//! Exponential backoff. The caller counts its attempts and adds its own jitter.

use std::time::Duration;

/// Delays that double from the first to the longest.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
}

impl Backoff {
    /// No delay exceeds `longest`, not even the first.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// For a caller that limits its attempts instead.
    pub const fn uncapped(first: Duration) -> Self {
        Self::new(first, Duration::MAX)
    }

    /// The first delay times 2^`doublings`, up to the longest. The factor saturates at `u32::MAX`.
    pub fn delay(self, doublings: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(doublings)).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_longest() {
        let backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(30));
        assert_eq!([0, 1, 2, 3, 32, u32::MAX].map(|n| backoff.delay(n).as_secs()), [5, 10, 20, 30, 30, 30]);
        assert_eq!(Backoff::new(Duration::MAX, Duration::ZERO).delay(0), Duration::ZERO);
    }

    #[test]
    fn an_uncapped_delay_saturates() {
        assert_eq!(Backoff::uncapped(Duration::from_secs(1)).delay(64).as_secs(), u64::from(u32::MAX));
        assert_eq!(Backoff::uncapped(Duration::MAX).delay(1), Duration::MAX);
    }
}
