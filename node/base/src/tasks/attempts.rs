//! Decides from the attempts of a background task whether it works, when it is retried, and which failures are logged.
//!
//! It reads no clock: each call is given the time.

use std::time::Duration;

use kepler_api::{TaskState, TaskStatus};
use kepler_types::backoff::Backoff;
use kepler_types::time::{Instant, UnixMillis};
use kepler_types::wording::one_line;

use super::Spec;

/// A task is failing only after this many failures in a row, however far apart they are.
const FAILURES: u32 = 3;

/// A task's failures are logged at most this often, apart from the one that makes it failing.
const LOG_EVERY: Duration = Duration::from_secs(600);

/// The same for a failure whose error differs from the one before.
const LOG_OTHER_EVERY: Duration = Duration::from_secs(60);

/// The most bytes of an error that are kept.
const MAX_ERROR_BYTES: usize = 400;

/// How soon background tasks are retried and reported. Tests shorten these times.
#[derive(Clone, Copy, Debug)]
pub struct Patience {
    /// The pause after a first failure. It doubles with each further one.
    pub first_backoff: Duration,
    /// A task is failing once its failures in a row span this time.
    pub failing_after: Duration,
}

impl Patience {
    /// What a node uses.
    pub const USUAL: Self =
        Self { first_backoff: Duration::from_secs(1), failing_after: Duration::from_secs(120) };
}

/// One moment by two clocks.
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    /// For decisions. This clock stands still while the machine is suspended.
    pub awake: Instant,
    /// For display.
    pub wall: UnixMillis,
}

/// The attempts of one task.
#[derive(Debug)]
pub(super) struct Attempts {
    spec: Spec,
    patience: Patience,
    /// When the attempt in progress began.
    running: Option<Moment>,
    last_attempt: Option<UnixMillis>,
    last_success: Option<UnixMillis>,
    last_error: Option<(UnixMillis, String)>,
    streak: Option<Streak>,
    logged_at: Option<Instant>,
}

/// Failures in a row.
#[derive(Clone, Copy, Debug)]
struct Streak {
    count: u32,
    first: Instant,
    last: Instant,
}

impl Attempts {
    pub fn new(spec: Spec, patience: Patience) -> Self {
        Self {
            spec,
            patience,
            running: None,
            last_attempt: None,
            last_success: None,
            last_error: None,
            streak: None,
            logged_at: None,
        }
    }

    pub fn begin(&mut self, now: Moment) {
        self.running = Some(now);
    }

    /// Returns whether the task was failing until now.
    pub fn succeed(&mut self, now: Moment) -> bool {
        let was_failing = self.is_failing();
        self.end_attempt(now);
        self.last_success = Some(now.wall);
        self.streak = None;
        was_failing
    }

    /// Returns whether this failure should be logged.
    pub fn fail(&mut self, now: Moment, error: &str) -> bool {
        let was_failing = self.is_failing();
        self.end_attempt(now);
        // An error may quote a file name or another server.
        let error = one_line(error, MAX_ERROR_BYTES);
        let is_repeated = self.last_error.as_ref().is_some_and(|(_, last)| *last == error);
        let log_every = if is_repeated { LOG_EVERY } else { LOG_OTHER_EVERY };
        self.last_error = Some((now.wall, error));
        let streak = self.streak.get_or_insert(Streak { count: 0, first: now.awake, last: now.awake });
        streak.count = streak.count.saturating_add(1);
        streak.last = now.awake;
        let is_logged = self.is_failing() != was_failing
            || self.logged_at.is_none_or(|at| now.awake.since(at) >= log_every);
        if is_logged {
            self.logged_at = Some(now.awake);
        }
        is_logged
    }

    /// What had begun was no attempt.
    pub fn withdraw(&mut self) {
        self.running = None;
    }

    /// What had begun was no attempt, and earlier failures no longer count.
    pub fn skip(&mut self) {
        self.running = None;
        self.streak = None;
    }

    /// The failures in a row.
    pub fn failures(&self) -> u32 {
        self.streak.map_or(0, |streak| streak.count)
    }

    /// The pause before the next attempt, after a failure.
    pub fn backoff(&self) -> Duration {
        let backoff = Backoff::new(self.patience.first_backoff, self.spec.longest_backoff);
        backoff.delay(self.failures().saturating_sub(1))
    }

    pub fn status(&self, now: Instant) -> TaskStatus {
        TaskStatus {
            name: self.spec.name.to_owned(),
            purpose: self.spec.purpose.to_owned(),
            state: self.state(now),
            last_attempt: self.running.map(|begun| begun.wall).or(self.last_attempt),
            last_success: self.last_success,
            last_error: self.last_error.as_ref().map(|(_, error)| error.clone()),
            last_error_at: self.last_error.as_ref().map(|(at, _)| *at),
            failures: self.failures(),
        }
    }

    fn state(&self, now: Instant) -> TaskState {
        if self.is_failing() {
            TaskState::Failing
        } else if self.running.is_some_and(|begun| now.since(begun.awake) > self.spec.overdue_after) {
            TaskState::Overdue
        } else if self.streak.is_some() {
            TaskState::Retrying
        } else {
            TaskState::Ok
        }
    }

    /// Time alone makes no task failing: it takes a failure after that time.
    fn is_failing(&self) -> bool {
        self.streak.is_some_and(|streak| {
            streak.count >= FAILURES && streak.last.since(streak.first) >= self.patience.failing_after
        })
    }

    fn end_attempt(&mut self, now: Moment) {
        self.last_attempt = Some(self.running.take().unwrap_or(now).wall);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPEC: Spec = Spec::new("sweep", "sweeps");

    fn at(secs: u64) -> Moment {
        Moment { awake: Instant::ZERO + Duration::from_secs(secs), wall: UnixMillis(secs * 1_000) }
    }

    fn failed_at(times: &[u64]) -> Attempts {
        let mut attempts = Attempts::new(SPEC, Patience::USUAL);
        for secs in times {
            attempts.fail(at(*secs), "no room");
        }
        attempts
    }

    #[test]
    fn a_task_is_failing_only_after_three_failures_that_span_two_minutes() {
        let a_day_later = |times: &[u64]| failed_at(times).state(at(86_400).awake);
        assert_eq!(a_day_later(&[]), TaskState::Ok);
        assert_eq!(a_day_later(&[0, 1, 3, 7, 119]), TaskState::Retrying);
        assert_eq!(a_day_later(&[0, 3_600]), TaskState::Retrying);
        assert_eq!(a_day_later(&[0, 1, 120]), TaskState::Failing);
    }

    #[test]
    fn one_success_ends_the_failing_and_keeps_the_last_error() {
        let mut attempts = failed_at(&[0, 60, 120]);
        attempts.begin(at(130));
        assert!(attempts.succeed(at(131)));
        let expected = TaskStatus {
            name: "sweep".to_owned(),
            purpose: "sweeps".to_owned(),
            state: TaskState::Ok,
            last_attempt: Some(at(130).wall),
            last_success: Some(at(131).wall),
            last_error: Some("no room".to_owned()),
            last_error_at: Some(at(120).wall),
            failures: 0,
        };
        assert_eq!(attempts.status(at(140).awake), expected);
    }

    #[test]
    fn a_step_with_nothing_due_keeps_the_failures_and_a_skipped_one_forgets_them() {
        let mut attempts = failed_at(&[0, 60, 120]);
        attempts.begin(at(130));
        attempts.withdraw();
        let status = attempts.status(at(140).awake);
        assert_eq!((status.state, status.last_attempt), (TaskState::Failing, Some(at(120).wall)));
        attempts.skip();
        attempts.fail(at(500), "no room");
        let status = attempts.status(at(500).awake);
        assert_eq!((status.state, status.failures, status.last_success), (TaskState::Retrying, 1, None));
    }

    #[test]
    fn only_an_attempt_that_outlasts_its_limit_is_overdue() {
        let mut attempts = Attempts::new(SPEC.overdue_after(Duration::from_secs(60)), Patience::USUAL);
        attempts.begin(at(1_000));
        assert_eq!(attempts.state(at(1_060).awake), TaskState::Ok);
        assert_eq!(attempts.state(at(1_061).awake), TaskState::Overdue);
        attempts.succeed(at(1_062));
        assert_eq!(attempts.state(at(9_000).awake), TaskState::Ok);
    }

    #[test]
    fn the_backoff_doubles_up_to_its_limit() {
        let after = |failures: usize| failed_at(&vec![0; failures]).backoff().as_secs();
        assert_eq!([1, 2, 3, 4, 5, 100].map(after), [1, 2, 4, 8, 10, 10]);
    }

    #[test]
    fn neither_a_failing_nor_a_flapping_task_floods_the_log() {
        let mut failing = failed_at(&[]);
        let logged: Vec<u64> = (0..1_500).filter(|secs| failing.fail(at(*secs), "no room")).collect();
        assert_eq!(logged, [0, 120, 720, 1_320]);

        let mut flapping = failed_at(&[]);
        let logged = (0..1_500).filter(|secs| {
            assert!(!flapping.succeed(at(*secs)));
            flapping.fail(at(*secs), "no room")
        });
        assert_eq!(logged.collect::<Vec<_>>(), [0, 600, 1_200]);

        let mut varying = failed_at(&[]);
        let logged: Vec<u64> = (0..200).filter(|secs| varying.fail(at(*secs), &secs.to_string())).collect();
        assert_eq!(logged, [0, 60, 120, 180]);
    }
}
