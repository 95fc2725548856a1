//! The desktop notifications of `--watch`: for a question, for files that keep failing or waiting, for conflicts, for a refused
//! login, and for what ends the sync.

use std::time::{Duration, Instant};

use kepler_local::platform::desktop;
use kepler_protocol::time::UnixMillis;
use kepler_requests::{Cause, ErrorExt as _};
use kepler_terminal::output::{Output, count};
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::refusals::{OtherServerError, OutdatedLoginError};
use crate::two_way::state::{Home, State};

/// The key of the lasting problem that was last shown. A sync that is restarted every minute does not show it again.
const NOTIFIED: &str = "notified";

/// The shortest time between two notifications of conflicts.
const CONFLICTS_EVERY: Duration = Duration::from_secs(60);

/// The key of the number of failed files that was last shown.
const NOTIFIED_FAILURES: &str = "notified_failures";

/// The shortest time between two notifications of failed files.
const FAILURES_EVERY: Duration = Duration::from_secs(600);

/// The key of the [`Backlog`].
const BACKLOG: &str = "backlog";

/// The user is notified whenever files have waited for this many more days.
const BACKLOG_DAYS: u64 = 3;

const DAY_MILLIS: u64 = 86_400_000;

/// The most notifications that are being shown at a time.
const MAX_SHOWING: usize = 4;

/// The conflicts that the user has not been told of.
#[derive(Default)]
pub struct Conflicts {
    count: u64,
    first: String,
}

impl Conflicts {
    pub fn add(&mut self, path: &str) {
        if self.count == 0 {
            path.clone_into(&mut self.first);
        }
        self.count += 1;
    }
}

pub struct FailedFiles {
    pub count: usize,
    /// The path and the reason of one that will not succeed by itself.
    pub lasting: Option<String>,
}

/// Files that are unsent because rounds fail. It outlasts restarts, and goes by the wall clock, which runs while a laptop sleeps.
#[derive(Serialize, Deserialize)]
struct Backlog {
    since: UnixMillis,
    /// Its age at the last notification.
    notified_days: u64,
}

impl Backlog {
    /// Its age in days, if a notification is due.
    fn take_due(&mut self, now: UnixMillis) -> Option<u64> {
        // The clock may have been set back.
        self.since = self.since.min(now);
        let days = (now.0 - self.since.0) / DAY_MILLIS;
        self.notified_days = self.notified_days.min(days);
        if days < self.notified_days + BACKLOG_DAYS {
            return None;
        }
        self.notified_days = days;
        Some(days)
    }
}

pub struct Notices<'a> {
    home: &'a Home,
    state: &'a State,
    output: Output,
    /// The title of the lasting problem that was last shown; empty if there is none.
    notified: String,
    conflicts_shown_at: Option<Instant>,
    failures_shown_at: Option<Instant>,
    showing: JoinSet<()>,
}

impl<'a> Notices<'a> {
    pub fn new(home: &'a Home, state: &'a State, output: &Output) -> Self {
        let notified = state.get(NOTIFIED).ok().flatten().unwrap_or_default();
        Self {
            home,
            state,
            output: *output,
            notified,
            conflicts_shown_at: None,
            failures_shown_at: None,
            showing: JoinSet::new(),
        }
    }

    /// Shows what is new after a round that has not failed.
    pub fn after_round(&mut self, question: Option<&str>, is_idle: bool) {
        match question {
            Some(question) => self.show_once("Sync needs your answer", question),
            None => self.remember(""),
        }
        if is_idle {
            self.forget_backlog();
        }
    }

    /// Shows what is new after a round that has failed. `unsent` is one of the files that wait.
    pub fn after_failure(&mut self, error: &anyhow::Error, unsent: Option<&str>, now: UnixMillis) {
        if error.is::<OutdatedLoginError>() {
            self.show_once("Sync needs a new login", &format!("{error:#}"));
        }
        let Some(unsent) = unsent else { return self.forget_backlog() };
        let stored = self.state.get(BACKLOG).ok().flatten();
        let mut backlog = stored.unwrap_or(Backlog { since: now, notified_days: 0 });
        let due = backlog.take_due(now);
        // If this fails, the notification is shown again.
        let _ = self.state.set(BACKLOG, &backlog);
        let Some(days) = due else { return };
        let title = match Cause::of(error) {
            Cause::Unavailable => "Sync cannot reach your cluster",
            _ => "Sync keeps failing",
        };
        self.show(
            title,
            &format!("changes have waited for {days} days, and are only on this machine, such as {unsent}"),
        );
    }

    pub fn conflicts(&mut self, conflicts: &mut Conflicts) {
        if conflicts.count > 0 && self.conflicts_shown_at.is_none_or(|at| at.elapsed() >= CONFLICTS_EVERY) {
            let Conflicts { count: number, first } = std::mem::take(conflicts);
            let others =
                if number > 1 { format!(" and {}", count(number - 1, "other file")) } else { String::new() };
            self.show("Sync conflict", &format!("both versions of {first}{others} are kept"));
            self.conflicts_shown_at = Some(Instant::now());
        }
    }

    /// Shows lasting failures once, and again if they have become more. Only an idle sync knows that they have become fewer.
    pub fn failures(&mut self, FailedFiles { count: number, lasting }: FailedFiles, is_idle: bool) {
        let mut shown: usize = self.state.get(NOTIFIED_FAILURES).ok().flatten().unwrap_or_default();
        if is_idle {
            shown = shown.min(number);
        }
        let is_due = shown == 0 || self.failures_shown_at.is_none_or(|at| at.elapsed() >= FAILURES_EVERY);
        if let Some(first) = lasting
            && number > shown
            && is_due
        {
            let others = match number as u64 - 1 {
                0 => String::new(),
                others => format!(" ({} failed too)", count(others, "other file")),
            };
            self.show("Some files are not synchronized", &format!("{first}{others}"));
            self.failures_shown_at = Some(Instant::now());
            shown = number;
        }
        // If this fails, the notification is shown again.
        let _ = self.state.set(NOTIFIED_FAILURES, &shown);
    }

    /// Shows why the sync ends, if only the user can end that. Waits until all notifications are out.
    pub async fn finish(mut self, error: &anyhow::Error) {
        let title = if error.is::<OtherServerError>() {
            (error.status() == Some(401)).then_some("Sync has stopped")
        } else if error.status() == Some(401) {
            Some("Sync has stopped: its key is no longer valid")
        } else {
            (Cause::of(error) == Cause::Usage).then_some("Sync has stopped")
        };
        if let Some(title) = title {
            self.show_once(title, &format!("{error:#}"));
        }
        while self.showing.join_next().await.is_some() {}
    }

    fn forget_backlog(&self) {
        // If this fails, the next outage is announced early.
        let _ = self.state.remove(BACKLOG);
    }

    fn show_once(&mut self, title: &'static str, text: &str) {
        if self.notified != title {
            self.show(title, text);
        }
        self.remember(title);
    }

    fn remember(&mut self, title: &str) {
        if self.notified != title {
            title.clone_into(&mut self.notified);
            // If this fails, a restart shows the notification again.
            let _ = self.state.set(NOTIFIED, &title);
        }
    }

    fn show(&mut self, title: &'static str, text: &str) {
        while self.showing.try_join_next().is_some() {}
        if self.showing.len() >= MAX_SHOWING {
            return;
        }
        let text = format!("{}: {text}", self.home.root.display());
        let output = self.output;
        self.showing.spawn(async move {
            if let Err(error) = desktop::notify(title, &text).await {
                output.note(&format!("warning: no desktop notification was shown: {error}"));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backlog_is_announced_every_three_days_whatever_the_clock_does() {
        let day = |number: u64| UnixMillis(number * DAY_MILLIS);
        let mut backlog = Backlog { since: day(100), notified_days: 0 };
        assert_eq!(backlog.take_due(UnixMillis(day(103).0 - 1)), None);
        let due = [103, 103, 105, 108, 10, 13].map(|number| backlog.take_due(day(number)));
        assert_eq!(due, [Some(3), None, None, Some(8), None, Some(3)]);
    }
}
