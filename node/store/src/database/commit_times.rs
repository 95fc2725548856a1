//! How long the latest commits took, so that health can name a slow disk and writes need not wait for a stalled one.

use std::collections::VecDeque;
use std::time::Duration;

use kepler_types::time::Instant;

/// A disk is slow when this many commits in a row were. Single slow commits are normal beside large writes.
const COMMITS: usize = 8;

/// A commit that takes this long is slow: twenty times what a hard disk needs.
const SLOW: Duration = Duration::from_millis(200);

/// Half as many commits of this length suffice.
const VERY_SLOW: Duration = Duration::from_secs(1);

/// A write needs three commits in a row. If each takes this long, it cannot be answered within its 10 s.
const STALLED: Duration = Duration::from_secs(3);

/// A commit that has run this long may never end.
const HUNG: Duration = STALLED.saturating_mul(3);

/// How long a finished commit counts towards a stall. Refused writes commit nothing, so they could not end one.
const STALL_MEMORY: Duration = Duration::from_secs(10);

/// The latest commits, and the one in progress.
#[derive(Debug, Default)]
pub struct CommitTimes {
    /// The latest first.
    latest: VecDeque<Duration>,
    ended: Instant,
    running_since: Option<Instant>,
}

impl CommitTimes {
    pub const fn begin(&mut self, now: Instant) {
        self.running_since = Some(now);
    }

    /// The commit has ended, in whatever way. Returns how long it took.
    pub fn end(&mut self, now: Instant) -> Duration {
        let took = now.since(self.running_since.take().unwrap_or(now));
        self.ended = now;
        self.latest.push_front(took);
        self.latest.truncate(COMMITS);
        took
    }

    /// The median time of the latest commits, once there are enough.
    pub fn usual(&self) -> Option<Duration> {
        let mut times = Vec::from(self.latest.clone());
        times.sort();
        (times.len() == COMMITS).then(|| times[COMMITS / 2])
    }

    /// The same, if the disk is slow.
    pub fn slow(&self) -> Option<Duration> {
        let all_took = |count, least| self.latest.iter().take(count).all(|took| *took >= least);
        self.usual().filter(|_| all_took(COMMITS, SLOW) || all_took(COMMITS / 2, VERY_SLOW))
    }

    /// How long the commit in progress has taken so far.
    pub fn running(&self, now: Instant) -> Option<Duration> {
        self.running_since.map(|since| now.since(since))
    }

    /// How long a commit takes at least, if the disk is too slow for writes: two commits in a row have taken [`STALLED`], or
    /// the one in progress has taken as long as three.
    pub fn stalled(&self, now: Instant) -> Option<Duration> {
        let running = self.running(now).filter(|took| *took >= STALLED);
        let recent = self.latest.iter().copied().filter(|_| now.since(self.ended) < STALL_MEMORY);
        let mut stalled = running.into_iter().chain(recent).take_while(|took| *took >= STALLED);
        match (stalled.next(), stalled.next()) {
            (Some(latest), Some(before)) => Some(latest.max(before)),
            _ => running.filter(|took| *took >= HUNG),
        }
    }

    /// Whether the disk is stalled, but its commits still end.
    pub fn is_stalled_but_commits(&self, now: Instant) -> bool {
        self.stalled(now).is_some() && self.running(now).is_none_or(|took| took < HUNG)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::from_micros(millis * 1000)
    }

    fn commit(times: &mut CommitTimes, from: u64, millis: u64) {
        times.begin(at(from));
        times.end(at(from + millis));
    }

    #[test]
    fn a_disk_is_slow_after_a_run_of_slow_commits_and_until_a_fast_one() {
        let mut times = CommitTimes::default();
        for millis in [300, 5000, 300, 300, 300, 300, 300, 300] {
            assert_eq!(times.slow(), None);
            commit(&mut times, 0, millis);
        }
        assert_eq!(times.slow(), Some(Duration::from_millis(300)));
        commit(&mut times, 0, 5);
        assert_eq!(times.slow(), None);
        assert_eq!(times.usual(), Some(Duration::from_millis(300)));
    }

    #[test]
    fn a_shorter_run_of_very_slow_commits_suffices() {
        let mut times = CommitTimes::default();
        for millis in [5, 5, 5, 5, 2000, 2000, 2000, 2000] {
            assert_eq!(times.slow(), None);
            commit(&mut times, 0, millis);
        }
        assert_eq!(times.slow(), Some(Duration::from_secs(2)));
    }

    #[test]
    fn a_disk_is_stalled_from_its_second_very_slow_commit_until_a_faster_one_or_a_pause() {
        let mut times = CommitTimes::default();
        commit(&mut times, 0, 5000);
        times.begin(at(5000));
        assert_eq!(times.stalled(at(7999)), None, "one pause is no stall");
        assert_eq!(times.stalled(at(8000)), Some(Duration::from_secs(5)));
        assert_eq!(
            [7999, 8000, 14_000].map(|now| times.is_stalled_but_commits(at(now))),
            [false, true, false]
        );
        times.end(at(10_000));
        assert!(times.stalled(at(19_999)).is_some() && times.stalled(at(20_000)).is_none());
        commit(&mut times, 10_000, 300);
        assert_eq!(times.stalled(at(10_300)), None);
    }

    #[test]
    fn a_commit_that_does_not_end_is_a_stall() {
        let mut times = CommitTimes::default();
        times.begin(at(0));
        assert_eq!([8999, 9000].map(|now| times.stalled(at(now)).is_some()), [false, true]);
    }
}
