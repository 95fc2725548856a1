//! How long the latest commits took, so that health can name a slow disk.

use std::collections::VecDeque;
use std::time::Duration;

/// A disk is slow when this many commits in a row were. Single slow commits are normal beside large writes.
const COMMITS: usize = 8;

/// A commit that takes this long is slow: twenty times what a hard disk needs.
const SLOW: Duration = Duration::from_millis(200);

/// The latest commits, if they were all slow.
#[derive(Debug, Default)]
pub struct CommitTimes(VecDeque<Duration>);

impl CommitTimes {
    /// A commit took this long.
    pub fn record(&mut self, took: Duration) {
        if took < SLOW {
            return self.0.clear();
        }
        self.0.push_front(took);
        self.0.truncate(COMMITS);
    }

    /// The median time of the latest commits, if the disk is slow.
    pub fn slow(&self) -> Option<Duration> {
        let mut times = Vec::from(self.0.clone());
        times.sort();
        (times.len() == COMMITS).then(|| times[COMMITS / 2])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_after_a_run_of_slow_commits_and_until_a_fast_one() {
        let mut times = CommitTimes::default();
        for millis in [300, 5000, 300, 300, 300, 300, 300, 300] {
            assert_eq!(times.slow(), None);
            times.record(Duration::from_millis(millis));
        }
        assert_eq!(times.slow(), Some(Duration::from_millis(300)));
        times.record(Duration::from_millis(5));
        assert_eq!(times.slow(), None);
    }
}
