//! `--watch`: runs a pass whenever a side may have changed, and outlasts outages.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use kepler_requests::{Cause, Client, ErrorExt as _};
use kepler_terminal::exit;
use kepler_terminal::output::Output;
use kepler_transfer::upload::snapshot::RECENT_SECS;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use super::Config;
use super::home::Missing;
use super::session::Session;
use super::status::{ANSWER, Condition};

/// Between full scans, which find what events missed.
const RESCAN: Duration = Duration::from_secs(3_600);

/// The same for a folder that sends no events.
const RESCAN_WITHOUT_EVENTS: Duration = Duration::from_secs(60);

/// Until a file that was new at its scan is read again.
const REREAD: Duration = Duration::from_secs(RECENT_SECS + 1);

/// Between looks at `DIR/.kepler/`, and the first pause after a failure.
const TICK: Duration = Duration::from_secs(1);

/// The longest pause after a pass has failed.
const MAX_PASS_DELAY: Duration = Duration::from_secs(30);

/// The longest pause before files that failed are tried again.
const MAX_FILE_DELAY: Duration = Duration::from_secs(300);

/// Runs until the key is refused or the program is stopped.
pub async fn run(client: &Client, output: &Output, local: &Path, config: &Config) -> Result<()> {
    let mut watch = Watch { output, config, warnings: BTreeSet::new(), was_unauthorized: false };
    loop {
        let Err(error) = async { watch.follow(Session::open(client, local, config)?).await }.await;
        if !error.is::<Missing>() {
            return Err(error);
        }
        watch.warn([error.to_string()].into());
        sleep(TICK).await;
    }
}

struct Watch<'a> {
    output: &'a Output,
    config: &'a Config,
    /// Those of the last pass, which are not repeated.
    warnings: BTreeSet<String>,
    /// Whether the last pass was refused with 401.
    was_unauthorized: bool,
}

impl Watch<'_> {
    async fn follow(&mut self, mut session: Session<'_>) -> Result<Infallible> {
        let events = session.hints.clone().follow(&session.home.root, self.config.clone());
        if let Err(error) = &events {
            self.warn(
                [format!("the folder cannot be watched, so it is scanned every minute: {error}")].into(),
            );
        }
        let rescan = if events.is_ok() { RESCAN } else { RESCAN_WITHOUT_EVENTS };
        let (mut rescan_at, mut retry_at) = (Instant::now() + rescan, None);
        let (mut pass_delay, mut file_delay) = (TICK, TICK);
        let mut reread: Option<(Instant, Vec<String>)> = None;
        loop {
            let now = Instant::now();
            if now >= rescan_at {
                session.hints.add("");
                rescan_at = now + rescan;
            }
            if retry_at.take_if(|at| now >= *at).is_some() {
                session.retry();
                file_delay = MAX_FILE_DELAY.min(2 * file_delay);
            }
            if let Some((_, paths)) = reread.take_if(|(at, _)| now >= *at) {
                paths.iter().for_each(|path| session.hints.add(path));
            }
            let Some(condition) = self.pass(&mut session).await? else {
                sleep(pass_delay).await;
                pass_delay = MAX_PASS_DELAY.min(2 * pass_delay);
                continue;
            };
            pass_delay = TICK;
            if session.failures().next().is_none() {
                (retry_at, file_delay) = (None, TICK);
            } else {
                retry_at.get_or_insert_with(|| Instant::now() + file_delay);
            }
            if reread.is_none() {
                reread = Some((Instant::now() + REREAD, session.recent_files()?))
                    .filter(|(_, paths)| !paths.is_empty());
            }
            let reread_at = reread.as_ref().map(|(at, _)| *at);
            let again_at = (condition == Condition::Working).then(|| Instant::now() + TICK);
            wait(
                &session,
                [retry_at, reread_at, again_at].into_iter().flatten().fold(rescan_at, Instant::min),
            )
            .await;
        }
    }

    /// `None` if the pass failed, and a later one may succeed.
    async fn pass(&mut self, session: &mut Session<'_>) -> Result<Option<Condition>> {
        let mut report = self.config.report(self.output);
        let passed = session.pass(&mut report).await;
        report.bar.finish_and_clear();
        let problems = session.failures().chain(session.skipped());
        let mut warnings: BTreeSet<_> = problems.map(|(path, why)| format!("{path}: {why}")).collect();
        // A valid key also gets 401 if its permissions change during a request, so only a second one ends the sync.
        let is_unauthorized = passed.as_ref().is_err_and(|error| error.status() == Some(401));
        let was_unauthorized = std::mem::replace(&mut self.was_unauthorized, is_unauthorized);
        let may_recover = is_unauthorized && !was_unauthorized;
        warnings.extend(match &passed {
            Err(error) if is_final(error) && !may_recover => return passed.map(Some),
            Err(error) => Some(format!("{error:#}; retrying")),
            Ok(Condition::Paused(why)) => Some(format!("paused: {why}")),
            Ok(_) => None,
        });
        self.warn(warnings);
        Ok(passed.ok())
    }

    fn warn(&mut self, warnings: BTreeSet<String>) {
        for text in warnings.difference(&self.warnings) {
            self.output.warn(&json!({ "type": "problem", "message": text }), text);
        }
        self.warnings = warnings;
    }
}

/// Waits until there may be something to do.
async fn wait(session: &Session<'_>, until: Instant) {
    let store = async {
        // The next pass reports what is wrong.
        if let Err(error) = session.wait_for_store().await {
            sleep(if error.status() == Some(429) { MAX_PASS_DELAY } else { TICK }).await;
        }
    };
    let home = async {
        while session.home.check().is_ok() && !session.home.path(ANSWER).exists() {
            sleep(TICK).await;
        }
    };
    tokio::select! {
        biased;
        () = session.hints.wait() => {}
        () = home => {}
        () = sleep_until(until) => {}
        () = store => {}
    }
}

fn is_final(error: &anyhow::Error) -> bool {
    error.is::<Missing>()
        || error.status() == Some(401)
        || Cause::of(error) == Cause::Usage
        || exit::reader_left(error)
}
