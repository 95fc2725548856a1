//! When a node runs which pass of the sweep.
//!
//! An idle cluster runs no pass until something is due. Otherwise a pass is followed by a pause that grows with the versions
//! that it has read, so the sweep takes a small share of one core however long the history is.

use std::time::Duration;

use kepler_catalog::seen::Seen;
use kepler_types::time::{Instant, UnixMillis};

use super::MINUTE;
use super::sweep::{Pass, Report};

/// The pause for each version that a pass has read.
const PAUSE_PER_VERSION: Duration = Duration::from_micros(500);

/// The shortest pause, and the longest.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(3_600);

/// The shortest pause after a pass that failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The shortest time between two passes over the folders with quotas.
const TRIM_EVERY: Duration = Duration::from_secs(10);

/// The longest time without a full pass, which bounds the effect of a clock that was set forward.
const FULL_EVERY: Duration = Duration::from_secs(6 * 3_600);

/// The pause after a pass that has read `examined` versions.
fn pause(examined: u64) -> Duration {
    rest(examined).max(SHORTEST_PAUSE)
}

/// The same without a minimum.
fn rest(examined: u64) -> Duration {
    (PAUSE_PER_VERSION * u32::try_from(examined).unwrap_or(u32::MAX)).min(LONGEST_PAUSE)
}

/// Spaces passes by what they have read. The largest pass is on credit, so the small ones after it need not wait.
#[derive(Debug, Default)]
pub struct Effort {
    paid_at: Instant,
    credit: Duration,
}

impl Effort {
    /// Takes a pass that has read `examined` versions, and returns when the next may begin.
    pub fn spend(&mut self, now: Instant, examined: u64) -> Instant {
        self.credit = self.credit.max(rest(examined));
        self.paid_at = self.paid_at.max(now) + rest(examined);
        now + self.paid_at.since(now).saturating_sub(self.credit)
    }
}

/// What a node knows when it decides on a pass.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
    /// Whether it is the member that sweeps for all. A node that is short of space evicts even if it is not.
    pub is_sweeper: bool,
    /// What it has seen.
    pub seen: &'a Seen,
    /// Whether its agenda [has changes](super::agenda::Agenda::has_changes).
    pub has_changes: bool,
    /// The live and past versions that it has.
    pub versions: u64,
    /// The bytes that it [may evict](super::shortage::Shortage::evictable).
    pub shortage: u64,
    /// Whether a folder [has history to evict](kepler_types::quota::Quota::has_history_to_evict).
    pub is_over_quota: bool,
    /// Its wall clock.
    pub wall: UnixMillis,
}

/// The passes of one node.
#[derive(Debug)]
pub struct Schedule {
    /// How long the space of an evicted version takes to return.
    frees_after: Duration,
    full_at: Instant,
    effort: Effort,
    /// What the node had seen before the last full pass.
    seen: Option<Seen>,
    evict_at: Instant,
    trim_at: Instant,
    /// When a full pass is due although nothing was written, by the running time and by this node's wall clock.
    due: (Instant, UnixMillis),
    /// When the last full pass began.
    began: Instant,
    /// Evicted bytes whose space has not returned yet, with the time when it will have.
    pending: Vec<(Instant, u64)>,
}

impl Schedule {
    /// A schedule that begins with a full pass. Chunks are collected `frees_after` their last reference has ended.
    pub fn new(frees_after: Duration) -> Self {
        Self {
            frees_after,
            full_at: Instant::ZERO,
            effort: Effort::default(),
            seen: None,
            evict_at: Instant::ZERO,
            trim_at: Instant::ZERO,
            due: (Instant::ZERO, UnixMillis(0)),
            began: Instant::ZERO,
            pending: Vec::new(),
        }
    }

    /// The pass to run now, if any.
    pub fn next(&mut self, now: Instant, situation: Situation<'_>) -> Option<Pass> {
        self.pending.retain(|(returns_at, _)| *returns_at > now);
        let shortage =
            self.pending.iter().fold(situation.shortage, |left, (_, bytes)| left.saturating_sub(*bytes));
        if shortage > 0 && now >= self.evict_at {
            return Some(Pass::Evict(shortage));
        }
        if !situation.is_sweeper {
            return None;
        }
        if situation.is_over_quota && now >= self.trim_at {
            return Some(Pass::Trim);
        }
        let is_due = now >= self.due.0 || situation.wall >= self.due.1;
        let has_news = situation.has_changes || self.seen.as_ref() != Some(situation.seen);
        self.began = now;
        (now >= self.full_at && (is_due || has_news)).then_some(Pass::Full)
    }

    /// Skips an eviction, because a look at `examined` chunks has shown that the space may return without it.
    pub fn skip_eviction(&mut self, now: Instant, examined: u64) {
        self.evict_at = now + pause(examined);
    }

    /// Takes the report of a pass that began in `situation`; `None` if it failed.
    pub fn finished(&mut self, now: Instant, pass: Pass, situation: Situation<'_>, report: Option<&Report>) {
        let resume_at = now + report.map_or(RETRY_AFTER, |report| pause(report.examined));
        match pass {
            Pass::Full => {
                self.full_at = match report {
                    Some(report) => self.effort.spend(now, report.examined).max(now + SHORTEST_PAUSE),
                    // A long pass may have read everything before it failed.
                    None => resume_at.max(now + pause(situation.versions).min(now.since(self.began) * 10)),
                };
            }
            // A disk can stay full for months with nothing to evict.
            Pass::Evict(_) => self.evict_at = resume_at.max(now + MINUTE),
            // The other passes get their turns in between.
            Pass::Trim => self.trim_at = resume_at.max(now + TRIM_EVERY),
        }
        let Some(report) = report else { return };
        if let Pass::Evict(_) | Pass::Trim = pass {
            self.pending.extend((report.bytes > 0).then_some((now + self.frees_after, report.bytes)));
            return;
        }
        let wait = report.next_due.map(|due| Duration::from_millis(due.0.saturating_sub(report.began.0)));
        let wait = wait.unwrap_or(FULL_EVERY).min(FULL_EVERY);
        self.due = (now + wait, super::later(situation.wall, wait));
        self.seen = Some(situation.seen.clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOON: u64 = 1_800_000_000_000;

    fn second(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn situation(seen: &Seen, seconds: u64) -> Situation<'_> {
        Situation {
            is_sweeper: true,
            seen,
            has_changes: false,
            versions: 0,
            shortage: 0,
            is_over_quota: false,
            wall: UnixMillis(NOON + seconds * 1_000),
        }
    }

    fn after_a_write() -> Seen {
        let mut seen = Seen::default();
        seen.insert("a.0000000000000001.1".parse().unwrap());
        seen
    }

    fn after_a_full_pass(examined: u64, due_in_secs: u64) -> Schedule {
        let (mut schedule, seen) = (Schedule::new(Duration::from_secs(3_600)), Seen::default());
        assert_eq!(schedule.next(second(0), situation(&seen, 0)), Some(Pass::Full));
        let next_due = Some(UnixMillis(NOON + due_in_secs * 1_000));
        let report = Report { began: UnixMillis(NOON), examined, next_due, ..Report::default() };
        schedule.finished(second(0), Pass::Full, situation(&seen, 0), Some(&report));
        schedule
    }

    #[test]
    fn an_idle_cluster_runs_no_pass_until_a_record_is_due() {
        let (mut schedule, idle) = (after_a_full_pass(100, 900), Seen::default());
        assert_eq!(schedule.next(second(899), situation(&idle, 899)), None);
        assert_eq!(schedule.next(second(900), situation(&idle, 900)), Some(Pass::Full));
        assert_eq!(schedule.next(second(2), situation(&after_a_write(), 2)), Some(Pass::Full));
        assert_eq!(
            schedule.next(second(900), Situation { is_sweeper: false, ..situation(&idle, 900) }),
            None
        );
    }

    #[test]
    fn a_large_pass_delays_the_next_only_if_it_is_repeated() {
        let mut schedule = after_a_full_pass(1_000_000, 1);
        let seen = Seen::default();
        let changed = Situation { has_changes: true, ..situation(&seen, 0) };
        for (at, examined) in [(2, 30), (4, 1_000_000)] {
            assert_eq!(schedule.next(second(at), changed), Some(Pass::Full));
            schedule.finished(
                second(at),
                Pass::Full,
                changed,
                Some(&Report { examined, ..Report::default() }),
            );
        }
        assert_eq!(schedule.next(second(499), changed), None);
        assert_eq!(schedule.next(second(501), changed), Some(Pass::Full));
    }

    #[test]
    fn a_full_pass_that_fails_beside_a_million_records_is_not_repeated_at_once() {
        let (mut schedule, seen) = (Schedule::new(Duration::ZERO), Seen::default());
        let large = |seconds| Situation { versions: 1_000_000, ..situation(&seen, seconds) };
        schedule.finished(second(60), Pass::Full, large(0), None);
        assert_eq!(schedule.next(second(559), large(559)), None);
        assert_eq!(schedule.next(second(560), large(560)), Some(Pass::Full));
    }

    #[test]
    fn eviction_waits_for_the_space_that_it_has_freed() {
        let (mut schedule, seen) = (Schedule::new(Duration::from_secs(3_600)), Seen::default());
        let short = |shortage| Situation { is_sweeper: false, shortage, ..situation(&seen, 0) };
        assert_eq!(schedule.next(second(0), short(100)), Some(Pass::Evict(100)));
        schedule.finished(
            second(0),
            Pass::Evict(100),
            short(100),
            Some(&Report { bytes: 120, ..Report::default() }),
        );
        assert_eq!(schedule.next(second(60), short(100)), None);
        assert_eq!(schedule.next(second(60), short(150)), Some(Pass::Evict(30)));
        assert_eq!(schedule.next(second(3_600), short(100)), Some(Pass::Evict(100)));
    }

    #[test]
    fn the_sweeper_trims_a_folder_over_its_quota_between_its_other_passes() {
        let (mut schedule, seen) = (Schedule::new(Duration::ZERO), Seen::default());
        let over = Situation { is_over_quota: true, ..situation(&seen, 0) };
        assert_eq!(schedule.next(second(0), Situation { is_sweeper: false, ..over }), None);
        assert_eq!(schedule.next(second(0), over), Some(Pass::Trim));
        schedule.finished(second(0), Pass::Trim, over, Some(&Report::default()));
        assert_eq!(schedule.next(second(2), over), Some(Pass::Full));
        assert_eq!(schedule.next(second(10), over), Some(Pass::Trim));
    }
}
