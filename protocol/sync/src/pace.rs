//! Decides when a changed local file is ready to be sent.
//!
//! A file that a program has open for writing waits until it is closed, or has been quiet for a while. A file that changes
//! again and again, such as a log, has to be quiet for longer and longer. Every wait has an upper limit.

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_types::backoff::Backoff;

use crate::planted::Bug;

/// How long a file that stays open must be unchanged. Office programs keep a document open after they have saved it.
const QUIET_WHILE_OPEN: Duration = Duration::from_secs(15);

/// The longest wait for a file that stays open.
const MAX_WAIT_WHILE_OPEN: Duration = Duration::from_secs(600);

/// How often an open file is checked, since closing it may cause no event.
const POLL_WHILE_OPEN: Duration = Duration::from_secs(2);

/// A change this soon after the last one was released is a strike.
const RAPID: Duration = Duration::from_secs(5);

/// The strikes of a file are forgotten once it has not changed for this long.
const CALM: Duration = Duration::from_secs(120);

/// After this many strikes a file has to be quiet for the first delay of [`QUIET_BACKOFF`]. As many again double it.
const STRIKES_PER_LEVEL: u32 = 10;
const QUIET_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(64));

/// A closed file waits at most this many times as long as it has to be quiet.
const MAX_WAIT_FACTOR: u32 = 10;

/// The most files whose recent changes are remembered. Further ones wait only while they are open.
pub(crate) const MAX_FILES: usize = 4096;

/// The files that have changed recently. Times are durations since any fixed moment.
#[derive(Default)]
pub struct Pace {
    files: BTreeMap<String, ChangingFile>,
    /// When calm files were last removed.
    pruned_at: Duration,
}

#[derive(Default)]
struct ChangingFile {
    strikes: u32,
    released_at: Option<Duration>,
    waiting_since: Option<Duration>,
    seen_at: Duration,
}

impl Pace {
    /// Decides on a file that has changed since it was last read, `age` ago. Returns how long to wait before asking again, or
    /// `None` if it is to be read now. `is_open` is called only for a file that changed a moment ago.
    pub fn delay(
        &mut self,
        path: &str,
        now: Duration,
        age: Duration,
        is_open: impl FnOnce() -> bool,
    ) -> Option<Duration> {
        if age >= CALM {
            self.files.remove(path);
            return None;
        }
        let is_open = age < QUIET_WHILE_OPEN && !Bug::SendsOpenFiles.is_planted() && is_open();
        if now >= self.pruned_at + CALM {
            self.files.retain(|_, file| now < file.seen_at + CALM);
            self.pruned_at = now;
        }
        if self.files.len() >= MAX_FILES && !self.files.contains_key(path) {
            return is_open.then_some(POLL_WHILE_OPEN);
        }
        self.files.entry(path.to_owned()).or_default().delay(now, age, is_open)
    }
}

impl ChangingFile {
    fn delay(&mut self, now: Duration, age: Duration, is_open: bool) -> Option<Duration> {
        self.seen_at = now;
        if self.waiting_since.is_none() {
            match self.released_at.map(|at| now.saturating_sub(at)) {
                Some(gap) if gap <= RAPID => self.strikes = self.strikes.saturating_add(1),
                Some(gap) if gap >= CALM => self.strikes = 0,
                _ => {}
            }
        }
        let waited = now.saturating_sub(*self.waiting_since.get_or_insert(now));
        let mut quiet = self.quiet();
        let mut longest = quiet * MAX_WAIT_FACTOR;
        if is_open {
            quiet = quiet.max(QUIET_WHILE_OPEN);
            longest = longest.max(MAX_WAIT_WHILE_OPEN);
        }
        if age < quiet && waited < longest {
            let delay = (quiet - age).min(longest - waited);
            return Some(if is_open { delay.min(POLL_WHILE_OPEN) } else { delay });
        }
        if age < quiet {
            self.strikes = self.strikes.saturating_add(STRIKES_PER_LEVEL);
        }
        self.waiting_since = None;
        self.released_at = Some(now);
        None
    }

    /// How long the file must be unchanged if it is closed.
    fn quiet(&self) -> Duration {
        match self.strikes / STRIKES_PER_LEVEL {
            0 => Duration::ZERO,
            level => QUIET_BACKOFF.delay(level - 1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which a file is released that changes every `period` milliseconds for an hour.
    fn releases(period: u64, is_open: bool) -> Vec<u64> {
        let mut pace = Pace::default();
        let times = (0..3_600_000).step_by(period as usize).map(Duration::from_millis);
        times
            .filter(|now| pace.delay("log", *now, Duration::ZERO, || is_open).is_none())
            .map(|now| now.as_secs())
            .collect()
    }

    #[test]
    fn a_file_that_keeps_changing_is_sent_less_and_less_often_but_not_never() {
        for is_open in [false, true] {
            let sent = releases(300, is_open);
            assert!(sent.len() < 30, "{sent:?}");
            assert!(
                sent.windows(2).all(|pair| pair[1] - pair[0] < 700) && sent.last() > Some(&2_900),
                "{sent:?}"
            );
        }
    }

    #[test]
    fn ordinary_saves_never_wait() {
        assert_eq!(releases(10_000, false).len(), 360);
    }

    #[test]
    fn an_open_file_goes_once_it_is_closed_or_quiet() {
        let mut pace = Pace::default();
        let mut delay = |secs, age, is_open| {
            pace.delay("f", Duration::from_secs(secs), Duration::from_secs(age), || is_open)
        };
        assert_eq!([delay(0, 0, true), delay(2, 0, false)], [Some(POLL_WHILE_OPEN), None]);
        assert_eq!([delay(60, 14, true), delay(61, 15, true)], [Some(Duration::from_secs(1)), None]);
    }

    #[test]
    fn beyond_the_cap_an_open_file_still_waits() {
        let mut pace = Pace::default();
        for number in 0..=MAX_FILES {
            assert!(pace.delay(&number.to_string(), Duration::ZERO, Duration::ZERO, || true).is_some());
        }
        assert_eq!(pace.files.len(), MAX_FILES);
    }
}
