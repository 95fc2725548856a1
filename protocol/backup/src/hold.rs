//! When a run has abandoned the snapshot by which it holds the cluster's versions.
//!
//! Only the observer's monotonic clock counts, so a wrong wall clock neither ends a hold nor prolongs it.

use kepler_types::time::{Instant, UnixMillis};

use crate::schedule::LEASE;

/// What a node has seen of the lease behind one hold.
#[derive(Debug, Default)]
pub struct Watch {
    renewed_at: Option<UnixMillis>,
    unchanged_since: Option<Instant>,
}

impl Watch {
    /// Notes the last renewal of the lease, if there is one. Returns whether it has not changed for as long as a lease lasts.
    pub fn is_abandoned(&mut self, now: Instant, renewed_at: Option<UnixMillis>) -> bool {
        if self.renewed_at != renewed_at {
            *self = Self { renewed_at, unchanged_since: None };
        }
        now.since(*self.unchanged_since.get_or_insert(now)) >= LEASE
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hold_lasts_while_its_lease_is_renewed_by_any_clock() {
        let mut watch = Watch::default();
        let mut now = Instant::ZERO;
        let renewals = [Some(u64::MAX), Some(5), Some(5), Some(5), None, None, None];
        let abandoned = renewals.map(|time| {
            now += LEASE / 2;
            watch.is_abandoned(now, time.map(UnixMillis))
        });
        assert_eq!(abandoned, [false, false, false, true, false, false, true]);
    }
}
