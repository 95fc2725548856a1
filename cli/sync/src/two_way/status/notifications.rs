//! The desktop notifications of `--watch`: for a question, for files that keep failing, for conflicts, and for what ends the sync.

use std::time::{Duration, Instant};

use kepler_local::platform::desktop;
use kepler_requests::{Cause, ErrorExt as _};
use kepler_terminal::output::{Output, count};
use tokio::task::JoinSet;

use crate::two_way::state::{Home, State};

/// The key of the lasting problem that was last shown. A sync that is restarted every minute does not show it again.
const NOTIFIED: &str = "notified";

/// The shortest time between two notifications of conflicts.
const CONFLICTS_EVERY: Duration = Duration::from_secs(60);

/// The key of the number of failed files that was last shown.
const NOTIFIED_FAILURES: &str = "notified_failures";

/// The shortest time between two notifications of failed files.
const FAILURES_EVERY: Duration = Duration::from_secs(600);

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
    pub fn after_round(&mut self, question: Option<&str>, conflicts: &mut Conflicts) {
        match question {
            Some(question) => self.show_once("Sync needs your answer", question),
            None => self.remember(""),
        }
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
        let title = if error.status() == Some(401) {
            Some("Sync has stopped: its key is no longer valid")
        } else {
            (Cause::of(error) == Cause::Usage).then_some("Sync has stopped")
        };
        if let Some(title) = title {
            self.show_once(title, &format!("{error:#}"));
        }
        while self.showing.join_next().await.is_some() {}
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
