//! `--watch`: runs a round whenever a side may have changed, and outlasts outages.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::path::Path;
use std::time::{Duration, SystemTime};

use anyhow::Result;
use kepler_requests::{Cause, Client, ErrorExt as _, LoginWatch};
use kepler_terminal::output::Output;
use kepler_terminal::screen::Stream;
use kepler_terminal::{causes, exit};
use kepler_transfer::upload::snapshot::RECENT_SECS;
use kepler_types::backoff::Backoff;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until};

use super::Session;
use super::locked_folder::Folder;
use super::signals::Signals;
use crate::two_way::Config;
use crate::two_way::feed::FolderRenamed;
use crate::two_way::state::{ANSWER, MissingStateError, Settings, State};
use crate::two_way::status::refusals::{OutdatedLoginError, note_key_reset};
use crate::two_way::status::{Condition, Notices, PauseError, unless_paused};

/// Between full scans, which find what events missed.
const RESCAN: Duration = Duration::from_secs(3_600);

/// Between scans of the folders that cannot be watched.
const POLL: Duration = Duration::from_secs(60);

/// Until a file that was new at its scan is read again.
const REREAD: Duration = Duration::from_secs(RECENT_SECS + 1);

/// Between looks at `DIR/.kepler/`, and the first pause after a failure.
const TICK: Duration = Duration::from_secs(1);

/// The longest pause after a round has failed.
const MAX_ROUND_DELAY: Duration = Duration::from_secs(30);

/// The pause before files that failed are tried again.
const FILE_BACKOFF: Backoff = Backoff::new(TICK, Duration::from_secs(300));

/// After this many retries, which take about a minute, the user is notified of a failure of any kind.
const LASTING_AFTER: u32 = 6;

/// Runs until the key is revoked or the program is stopped. A new login of the same cluster and user replaces `client`.
pub async fn run(client: &mut Client, output: &Output, local: &Path, config: &Config) -> Result<()> {
    let mut signals = Signals::new()?;
    let uses_saved_login = client.uses_saved_login();
    let mut watch =
        Watch { output, config, uses_saved_login, warnings: BTreeSet::new(), was_unauthorized: false };
    loop {
        let error = match watch.open_and_follow(client, local, &mut signals).await {
            Ok(renewed) => {
                output.note("continuing with the new login");
                *client = renewed;
                watch.was_unauthorized = false;
                continue;
            }
            Err(error) => error,
        };
        if !error.is::<MissingStateError>() && !error.is::<PauseError>() {
            return Err(error);
        }
        watch.warn([error.to_string().into()].into());
        signals.unless_stopped(sleep(TICK)).await?;
    }
}

struct Watch<'a> {
    output: &'a Output,
    config: &'a Config,
    /// Whether `kepler login` can give it a new key, so that it waits for one after a key reset.
    uses_saved_login: bool,
    /// Those of the last round, which are not repeated.
    warnings: BTreeSet<causes::Message>,
    /// Whether the last round was refused with 401.
    was_unauthorized: bool,
}

impl Watch<'_> {
    /// Returns the client of a new login.
    async fn open_and_follow(
        &mut self,
        client: &Client,
        local: &Path,
        signals: &mut Signals,
    ) -> Result<Client> {
        let config = self.config.for_folder(local)?;
        let folder = Folder::open(local, &config, self.output)?;
        let disk = folder.disk();
        let mut session = Session::new(client, &config, &folder, &disk)?;
        let mut notices = Notices::new(&folder.home, &folder.state, self.output);
        let output = *self.output;
        let warn = move |text: &str| output.warn(&json!({ "type": "problem", "message": text }), text);
        let mut logins = LoginWatch::new(client, warn);
        let account = || Settings::load(&folder.home).ok()?.account;
        let following = Box::pin(async {
            let error = tokio::select! {
                Err(error) = self.follow(&folder, &config, &mut session, &mut notices) => error,
                renewed = logins.wait(account) => return Ok(renewed),
            };
            if error.status() == Some(401) { logins.look(account).await.ok_or(error) } else { Err(error) }
        });
        match signals.unless_stopped(unless_paused(&folder.home, following)).await.and_then(|ended| ended) {
            Ok(Ok(renewed)) => session.stop(&mut self.config.report(self.output)).await.map(|()| renewed),
            Ok(Err(error)) => {
                notices.finish(&error).await;
                Err(error)
            }
            Err(stopped) => session.stop(&mut self.config.report(self.output)).await.and(Err(stopped)),
        }
    }

    async fn follow(
        &mut self,
        folder: &Folder,
        config: &Config,
        session: &mut Session<'_>,
        notices: &mut Notices<'_>,
    ) -> Result<Infallible> {
        let _following = folder.hints.clone().follow(&folder.home.root, config.clone());
        let mut timers = Timers::new();
        let mut failed_rounds = 0;
        let mut report = None;
        loop {
            timers.fire(folder, session);
            let news = news(folder, session.store_changed(), session.trash_changed(), timers.next());
            let mut ended =
                session.round(report.get_or_insert_with(|| self.config.report(self.output)), news).await;
            if self.uses_saved_login {
                ended = ended.map_err(note_key_reset);
            }
            if !matches!(ended, Ok(Condition::Working))
                && let Some(report) = report.take()
            {
                report.end_quietly();
            }
            notices.conflicts(&mut session.new_conflicts);
            // If the state cannot be read, the round has failed for that reason too.
            if let Err(error) = &ended
                && let Ok(unsent) = session.unsent_file()
            {
                notices.after_failure(error, unsent.as_deref(), SystemTime::now().into());
            }
            let Some(condition) = self.judge(session, ended)? else {
                session.beside(sleep(Backoff::new(TICK, MAX_ROUND_DELAY).delay(failed_rounds))).await;
                failed_rounds = failed_rounds.saturating_add(1);
                continue;
            };
            failed_rounds = 0;
            timers.set(session)?;
            notices.after_round(session.question(), condition != Condition::Working);
            notices.failures(
                session.failed_files(timers.retries >= LASTING_AFTER),
                condition != Condition::Working,
            );
            if condition != Condition::Working {
                let until = session.next_look().map_or(timers.next(), |look| look.min(timers.next()));
                self::news(folder, session.store_changed(), session.trash_changed(), until).await;
            }
        }
    }

    /// Warns of new problems. Returns `None` if the round failed, and a later one may succeed.
    fn judge(&mut self, session: &Session<'_>, ended: Result<Condition>) -> Result<Option<Condition>> {
        let problems = session.failures().chain(session.skipped());
        let mut warnings: BTreeSet<causes::Message> =
            problems.map(|(path, why)| causes::Message::about(path, why)).collect();
        warnings.extend(session.question().map(|why| format!("paused: {why}").into()));
        warnings.extend(session.unwatched().map(|why| {
            format!("some folders are not watched, so they are scanned every minute: {why}").into()
        }));
        // A valid key also gets 401 if its permissions change during a request, so only a second one ends the sync.
        let is_unauthorized = ended.as_ref().is_err_and(is_key_refused);
        let was_unauthorized = std::mem::replace(&mut self.was_unauthorized, is_unauthorized);
        let may_recover = is_unauthorized && !was_unauthorized;
        match &ended {
            Err(error) if is_final(error) && !may_recover => return ended.map(Some),
            Err(error) => drop(warnings.insert(format!("{error:#}; retrying").into())),
            Ok(_) => {}
        }
        self.warn(warnings);
        Ok(ended.ok())
    }

    fn warn(&mut self, warnings: BTreeSet<causes::Message>) {
        for text in &causes::group(Stream::Stderr, warnings.difference(&self.warnings)) {
            self.output.warn(&json!({ "type": "problem", "message": text }), text);
        }
        self.warnings = warnings;
    }
}

/// The rounds that are due by time.
struct Timers {
    rescan_at: Instant,
    poll_at: Option<Instant>,
    /// When the files that failed are tried again.
    retry_at: Option<Instant>,
    retries: u32,
    /// The files that were new at their scan, and when they are read again.
    reread: Option<(Instant, Vec<String>)>,
}

impl Timers {
    fn new() -> Self {
        Self { rescan_at: Instant::now() + RESCAN, poll_at: None, retry_at: None, retries: 0, reread: None }
    }

    /// Adds what is due to the next round.
    fn fire(&mut self, folder: &Folder, session: &mut Session<'_>) {
        let now = Instant::now();
        if now >= self.rescan_at {
            folder.hints.add("");
            self.rescan_at = now + RESCAN;
        }
        if self.poll_at.take_if(|at| now >= *at).is_some() {
            folder.hints.poll(&folder.home.root);
        }
        if self.retry_at.take_if(|at| now >= *at).is_some() {
            session.retry();
            self.retries = self.retries.saturating_add(1);
        }
        if let Some((_, paths)) = self.reread.take_if(|(at, _)| now >= *at) {
            paths.iter().for_each(|path| folder.hints.add(path));
        }
    }

    /// Sets the timers after a round.
    fn set(&mut self, session: &Session<'_>) -> Result<()> {
        if session.failures().next().is_some() {
            self.retry_at.get_or_insert_with(|| Instant::now() + FILE_BACKOFF.delay(self.retries));
        } else if !session.has_work() {
            self.retry_at = None;
            self.retries = 0;
        }
        if session.unwatched().is_some() {
            self.poll_at.get_or_insert_with(|| Instant::now() + POLL);
        }
        if self.reread.is_none() {
            let paths = session.recent_files()?;
            self.reread = (!paths.is_empty()).then(|| (Instant::now() + REREAD, paths));
        }
        Ok(())
    }

    fn next(&self) -> Instant {
        let reread_at = self.reread.as_ref().map(|(at, _)| *at);
        self.retry_at.into_iter().chain(reread_at).chain(self.poll_at).fold(self.rescan_at, Instant::min)
    }
}

/// Waits until there may be something to do.
async fn news(
    folder: &Folder,
    store_changed: impl Future<Output = Result<()>>,
    trash_changed: impl Future<Output = ()>,
    until: Instant,
) {
    let store = async {
        // The next round reports what is wrong.
        if let Err(error) = store_changed.await {
            sleep(if error.status() == Some(429) { MAX_ROUND_DELAY } else { TICK }).await;
        }
    };
    let home = async {
        while folder.home.check().is_ok() && !folder.home.path(ANSWER).exists() {
            sleep(TICK).await;
        }
    };
    tokio::select! {
        biased;
        () = folder.hints.wait() => {}
        () = home => {}
        () = trash_changed => {}
        () = sleep_until(until) => {}
        () = store => {}
    }
    folder.hints.quiet().await;
}

fn is_final(error: &anyhow::Error) -> bool {
    error.is::<MissingStateError>()
        || error.is::<FolderRenamed>()
        || State::is_damage(error)
        || is_key_refused(error)
        || Cause::of(error) == Cause::Usage
        || exit::reader_left(error)
}

/// Whether the node has refused the key, and the sync does not wait for a new login.
fn is_key_refused(error: &anyhow::Error) -> bool {
    error.status() == Some(401) && !error.is::<OutdatedLoginError>()
}
