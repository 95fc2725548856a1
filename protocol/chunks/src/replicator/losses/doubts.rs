//! Whether a chunk that cannot be read is a loss, when its references may have been lost with a database.
//!
//! Doubt keeps bytes, but only a version that needs them makes a loss. A piece in doubt may be all that an interrupted upload
//! left, or a row that a restored database still has of a deleted file. The recount settles that only after all members have
//! been present for an interval. So when such a chunk cannot be read, the known versions are walked at once and get their
//! references back. That walk clears no doubt, so it lets nothing be collected. Until it has ended, health says that its counts
//! may be too low.

use std::time::Duration;

use kepler_types::time::Instant;

use crate::replicator::Replicator;
use crate::replicator::calls::Call;
use crate::replicator::interface::action::Action;

/// The wait after a walk that failed.
const RETRY: Duration = Duration::from_secs(30);

/// When the versions are walked for the chunks in doubt.
#[derive(Debug, Default)]
pub(crate) struct Doubts {
    /// Whether an unreadable chunk in doubt waits for a walk.
    is_wanted: bool,
    under_way: Option<Walk>,
    /// When the last walk ended, unless it is outdated.
    walked: Option<Instant>,
    /// No walk begins before this.
    next: Instant,
}

#[derive(Debug)]
struct Walk {
    began: Instant,
    is_outdated: bool,
}

impl Doubts {
    /// A chunk in doubt cannot be read, and has no reference of a known version. A walk counts for one `interval`, because
    /// peers may bring further versions and pieces in doubt.
    pub fn suspect(&mut self, now: Instant, interval: Duration) {
        self.is_wanted |= self.walked.is_none_or(|at| now.since(at) >= interval);
    }

    /// The members, the disks or the catalog have changed, so an earlier walk may have missed a version or a piece.
    pub const fn outdate(&mut self) {
        self.walked = None;
        if let Some(walk) = &mut self.under_way {
            walk.is_outdated = true;
        }
    }

    /// Whether a chunk may be lost that is not reported. A routine repetition of the walk does not count.
    pub const fn may_hide_loss(&self) -> bool {
        self.is_wanted && self.walked.is_none()
    }

    /// When a walk is due.
    pub fn poll_timeout(&self) -> Option<Instant> {
        (self.is_wanted && self.under_way.is_none()).then_some(self.next)
    }

    fn begin(&mut self, now: Instant) -> bool {
        let is_due = self.poll_timeout().is_some_and(|due| due <= now);
        if is_due {
            self.under_way = Some(Walk { began: now, is_outdated: false });
        }
        is_due
    }

    fn end(&mut self, now: Instant, is_complete: bool) {
        let Some(walk) = self.under_way.take() else { return };
        // However often walks are outdated, they take at most half of the time.
        let took = now.since(walk.began);
        self.next = now + if is_complete { took } else { took.max(RETRY) };
        if is_complete && !walk.is_outdated {
            self.is_wanted = false;
            self.walked = Some(now);
        }
    }
}

impl Replicator {
    /// Begins a walk, if one is due. A catalog that is not ready may lack versions.
    pub(crate) fn start_reference_walk(&mut self, now: Instant) {
        if self.ready && self.doubts.begin(now) {
            self.act(Call::Refer, |id| Action::Refer { id });
        }
    }

    /// A walk has ended. The chunks that it was for are judged again, with the references that it recorded.
    pub(crate) fn handle_reference_walk(&mut self, now: Instant, is_complete: bool) {
        if self.doubts.may_hide_loss() {
            self.fetches.retry_unneeded(now);
            self.rounds.invalidate(now);
        }
        self.doubts.end(now, is_complete);
    }

    /// Rebuilds lost references once all members have been up for an interval. An absent member may be the only one that
    /// knows a version. References of running uploads are in no catalog, and the other owners send them within an interval.
    pub(crate) fn recount(&mut self, now: Instant) {
        let whole = self.rings.is_whole_for(now, self.config.inventory_interval);
        if self.ready && whole && !self.recounting {
            self.recounting = true;
            self.act(Call::Recount, |id| Action::Recount { id });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(600);

    #[test]
    fn a_failed_or_outdated_walk_is_repeated_and_settles_nothing() {
        let mut doubts = Doubts::default();
        let mut now = Instant::ZERO;
        assert!(!doubts.begin(now), "no chunk is suspected");
        doubts.suspect(now, INTERVAL);
        assert!(doubts.begin(now) && !doubts.begin(now), "one at a time");
        doubts.end(now, false);
        assert!(doubts.may_hide_loss() && !doubts.begin(now));

        now += RETRY;
        assert!(doubts.begin(now));
        doubts.outdate();
        doubts.end(now, true);
        assert!(doubts.may_hide_loss() && doubts.begin(now));
        doubts.end(now, true);
        assert!(!doubts.may_hide_loss());
    }

    #[test]
    fn a_lasting_suspect_costs_one_walk_an_interval_and_no_warning() {
        let mut doubts = Doubts::default();
        doubts.suspect(Instant::ZERO, INTERVAL);
        assert!(doubts.begin(Instant::ZERO));
        doubts.end(Instant::ZERO, true);
        doubts.suspect(Instant::ZERO + INTERVAL / 2, INTERVAL);
        assert_eq!(doubts.poll_timeout(), None);
        doubts.suspect(Instant::ZERO + INTERVAL, INTERVAL);
        assert!(doubts.begin(Instant::ZERO + INTERVAL) && !doubts.may_hide_loss());
    }
}
