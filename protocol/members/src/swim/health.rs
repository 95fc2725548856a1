//! The local health multiplier: this node's estimate of its own slowness.
//!
//! Lifeguard (Dadgar, Phillips, Currey, 2018), section IV-A: a node that misses expected messages is probably slow
//! itself, so it lengthens its timeouts.

use std::time::Duration;

use kepler_types::time::Instant;

use super::Swim;

/// The greatest multiplier.
pub const MAX_HEALTH: u8 = 8;

/// The multiplier, from 0 (healthy) to [`MAX_HEALTH`].
#[derive(Clone, Copy, Debug, Default)]
pub struct Health(u8);

impl Health {
    /// The present multiplier.
    pub const fn value(self) -> u8 {
        self.0
    }

    /// Raises the multiplier after a missed message or a late timer.
    pub fn worsen(&mut self, by: u8) {
        self.0 = self.0.saturating_add(by).min(MAX_HEALTH);
    }

    /// Lowers the multiplier after a successful probe.
    pub fn improve(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    /// Scales `duration` by one plus the greater of this node's and the peer's multiplier.
    pub fn stretch(self, duration: Duration, peer: u8) -> Duration {
        duration * (1 + u32::from(self.0.max(peer.min(MAX_HEALTH))))
    }
}

impl Swim {
    /// Handles a timer that fired `late`. This node was paused or starved of CPU, so its peers are not to blame for
    /// missed messages. Open probes end without a verdict, and suspicions are extended by the delay.
    pub(super) fn notice_stall(&mut self, now: Instant, late: Duration) {
        if late <= self.config.period / 2 {
            return;
        }
        self.counters.stalls += 1;
        self.health.worsen(1);
        self.probes.abandon();
        self.suspicions.postpone_all(late);
        self.doubted_at = now;
    }

    /// Raises the multiplier if a backlog of datagrams delays the timers. Every packet carries it, so peers slow down.
    pub(super) fn notice_backlog(&mut self, now: Instant) {
        let last = self.probe_at.max(self.doubted_at);
        if now.since(last) > self.config.period {
            self.doubted_at = now;
            self.health.worsen(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubt_is_bounded_and_passes() {
        let mut health = Health::default();
        health.worsen(200);
        assert_eq!(health.stretch(Duration::from_secs(1), 255), Duration::from_secs(9));
        (0..20).for_each(|_| health.improve());
        assert_eq!(health.stretch(Duration::from_secs(1), 0), Duration::from_secs(1));
        assert_eq!(health.stretch(Duration::from_secs(1), 2), Duration::from_secs(3));
    }
}
