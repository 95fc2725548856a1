//! What the user sees and answers. `--status`, `--list` and `--resume` work whether or not the sync is running.
//!
//! | module | owns |
//! | --- | --- |
//! | `question`, `pause` | changes that look like an accident; `--pause` and its end |
//! | `progress`, `step_lines` | how far the sync has come; the line that it prints for each step |
//! | `notifications`, `log` | desktop notifications; the log of an installed sync |
//! | `refusals` | whether a refused login is a reason for a new one |

pub mod log;
mod notifications;
pub mod pause;
mod progress;
pub mod question;
pub mod refusals;
pub mod step_lines;

use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_local::platform::autostart;
use kepler_local::replace::{Readers, replace};
use kepler_protocol::time::UnixMillis;
use kepler_requests::Failure;
use kepler_sync::{Answer, DELETION_WINDOW};
use kepler_terminal::causes;
use kepler_terminal::output::{Output, count, literal, size};
use kepler_terminal::screen::Stream;
use serde::{Deserialize, Serialize};
use serde_json::json;

pub use self::notifications::{Conflicts, FailedFiles, Notices};
pub use self::pause::{PauseError, unless_paused};
pub use self::progress::Progress;
use self::question::HELD;
use super::state::{ANSWER, FOLDER, Home, MissingStateError, State};

const STATUS: &str = "status";

/// The most names of one kind that are listed.
const MAX_LISTED: usize = 100;

/// What a sync is doing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", content = "reason", rename_all = "snake_case")]
pub enum Condition {
    #[default]
    Working,
    /// It has done what it can.
    Idle,
    Paused(String),
    Offline(String),
    Failed(String),
}

#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    #[serde(flatten)]
    pub condition: Condition,
    pub pending: Sample,
    pub failed: Sample,
    pub skipped: Sample,
    /// The folders that are scanned every minute, because they cannot be watched.
    #[serde(default)]
    pub unwatched: Sample,
    /// The folders whose changes wait, because the store is moving or deleting them.
    #[serde(default)]
    pub moving: Sample,
    /// When the sync opened the folder.
    pub started_at: Option<UnixMillis>,
    /// When it last read the store's changes to their end.
    pub last_contact: Option<UnixMillis>,
    #[serde(default)]
    pub progress: Progress,
    /// Whether a watching sync has done all it could at least once. It may still wait for files that are being written.
    #[serde(default)]
    pub first_pass_done: bool,
}

impl Status {
    pub fn save(&self, state: &State) -> Result<()> {
        state.set(STATUS, self)
    }
}

/// A number of paths, and the first of them.
#[derive(Default, Serialize, Deserialize)]
pub struct Sample {
    count: usize,
    first: Vec<ListedPath>,
}

#[derive(Serialize, Deserialize)]
struct ListedPath {
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<String>,
}

impl Sample {
    pub fn of<'a>(paths: impl Iterator<Item = &'a String>) -> Self {
        Self::new(paths.map(|path| (path, None)))
    }

    pub fn with_reasons<'a>(paths: impl Iterator<Item = (&'a String, &'a String)>) -> Self {
        Self::new(paths.map(|(path, reason)| (path, Some(reason))))
    }

    fn new<'a>(mut paths: impl Iterator<Item = (&'a String, Option<&'a String>)>) -> Self {
        let first = paths.by_ref().take(MAX_LISTED);
        let first: Vec<_> =
            first.map(|(name, reason)| ListedPath { name: name.clone(), reason: reason.cloned() }).collect();
        Self { count: first.len() + paths.count(), first }
    }
}

#[derive(Default, Serialize)]
pub struct Summary {
    path: String,
    folder: Option<String>,
    pub running: bool,
    installed: bool,
    /// The log of an installed sync.
    log: Option<String>,
    #[serde(flatten)]
    pub status: Status,
    held: Sample,
    conflicts: Sample,
    /// Whether a sync would wait without locking the folder.
    #[serde(skip)]
    is_suspended: bool,
}

impl Summary {
    pub fn of(home: &Home) -> Result<Self> {
        let installed = autostart::is_installed(&home.service_name());
        let mut summary = Self {
            path: home.root.display().to_string(),
            installed,
            log: if installed { Some(log::path(home)?.display().to_string()) } else { None },
            ..Self::default()
        };
        match summary.read_state(home).and_then(|()| pause::check(home)) {
            Err(error) if let Some(why) = pause::why_paused(&error) => {
                summary.status.condition = Condition::Paused(why);
                summary.is_suspended = true;
            }
            Err(error) if State::is_damage(&error) => {
                let why = "its state is damaged; the next sync sets it aside, and merges both sides";
                summary.status.condition = Condition::Failed(why.to_owned());
            }
            read => read?,
        }
        summary.running = home.is_running();
        Ok(summary)
    }

    /// Whether the sync can go on, and no file has failed.
    pub const fn is_healthy(&self) -> bool {
        let can_go_on = matches!(self.status.condition, Condition::Idle | Condition::Working);
        can_go_on && self.status.failed.count == 0 && !self.has_exited()
    }

    /// Whether it is installed, and should be running but is not.
    pub const fn has_exited(&self) -> bool {
        self.installed && !self.running && !self.is_suspended
    }

    fn read_state(&mut self, home: &Home) -> Result<()> {
        let state = open(home)?;
        let (mut status, mut held) = read(&state)?;
        held.retain(|path| !path.ends_with('/'));
        if matches!(status.condition, Condition::Paused(_)) && home.path(ANSWER).exists() {
            status.condition = Condition::Working;
            held.clear();
        }
        self.folder = state.get(FOLDER)?;
        self.status = status;
        self.held = Sample::of(held.iter());
        self.conflicts = Sample::of(state.conflict_copies()?.iter());
        Ok(())
    }

    /// What the sync is doing, or did last, in one line.
    pub fn activity(&self) -> String {
        let Status { condition, pending, failed, progress, .. } = &self.status;
        match condition {
            Condition::Working if self.running && progress.bytes_total > 0 => format!(
                "synchronizing: {} of {}, {} done",
                size(progress.bytes_done),
                size(progress.bytes_total),
                count(progress.files_done, "file")
            ),
            Condition::Working if self.running => "synchronizing".to_owned(),
            Condition::Working => "unfinished".to_owned(),
            Condition::Idle if pending.count + failed.count == 0 => "up to date".to_owned(),
            Condition::Idle => "some files are not synchronized".to_owned(),
            Condition::Paused(why) => format!("paused: {why}"),
            Condition::Offline(why) => format!("offline: {why}"),
            Condition::Failed(why) => format!("failed: {why}"),
        }
    }

    const fn process(&self) -> &'static str {
        if self.running {
            "running"
        } else if self.has_exited() {
            "installed, but not running"
        } else if self.is_suspended {
            "on hold"
        } else {
            "not running"
        }
    }
}

/// When the last run last read the store's changes.
pub fn last_contact(state: &State) -> Option<UnixMillis> {
    state.get::<Status>(STATUS).ok()??.last_contact
}

/// Whether the last run did what it could within the deletion window. Any file that is new now has appeared since.
pub fn was_idle_lately(state: &State) -> bool {
    let now = UnixMillis::from(SystemTime::now());
    let is_recent = |time: UnixMillis| u128::from(now.0.abs_diff(time.0)) < DELETION_WINDOW.as_millis();
    is_idle(state).unwrap_or(false) && last_contact(state).is_some_and(is_recent)
}

/// Whether the last pass did what it could.
pub fn is_idle(state: &State) -> Result<bool> {
    Ok(state.get::<Status>(STATUS)?.is_some_and(|status| status.condition == Condition::Idle))
}

/// `--resume` without an answer. It ends `--pause`, and never answers a question.
pub fn resume(output: &Output, local: &Path) -> Result<()> {
    let home = Home::of(local)?;
    if pause::check(&home).is_ok()
        && let Condition::Paused(question) = Summary::of(&home)?.status.condition
    {
        bail!(Failure::Usage(format!("the sync waits for an answer: {question}")));
    }
    pause::end(output, local)
}

/// `--resume` with an answer.
pub fn answer(output: &Output, local: &Path, answer: Answer) -> Result<()> {
    let home = Home::of(local)?;
    match open(&home) {
        Err(error) if error.is::<MissingStateError>() && answer == Answer::Keep => home.forget()?,
        state => {
            let (_, held) = read(&state?)?;
            if held.is_empty() {
                pause::check(&home)?;
            }
            ensure!(!held.is_empty(), "the sync of {} is not paused", local.display());
            let json = serde_json::to_vec(&(answer, held))?;
            replace(&home.path(ANSWER), &home.path("answer.tmp"), Readers::Umask, &json)
                .context("write the answer")?;
        }
    }
    let text = "the answer is recorded: a running sync applies it now, otherwise the next one does";
    output.print(&json!({ "answer": answer }), |_| text.to_owned())
}

/// `--status`. It exits with 1 if the sync cannot go on, files have failed, or an installed sync is not running.
pub fn show(output: &Output, local: &Path) -> Result<()> {
    let summary = Summary::of(&Home::of(local)?)?;
    output.print(&summary, describe)?;
    ensure!(summary.is_healthy(), Failure::AlreadyReported(1));
    Ok(())
}

/// `--list`
pub fn list(output: &Output) -> Result<()> {
    let summary = |root: PathBuf| {
        Home::of(&root).and_then(|home| Summary::of(&home)).unwrap_or_else(|error| Summary {
            path: root.display().to_string(),
            status: Status { condition: Condition::Failed(format!("{error:#}")), ..Status::default() },
            ..Summary::default()
        })
    };
    let folders: Vec<Summary> = Home::all()?.into_iter().map(summary).collect();
    let line = |summary: &Summary| {
        let folder =
            summary.folder.as_ref().map(|folder| format!(" with kepler:{folder}")).unwrap_or_default();
        format!("{}{folder} ({}): {}", summary.path, summary.process(), summary.activity())
    };
    output.print(&json!({ "folders": folders }), |_| match folders.as_slice() {
        [] => "no folder has a two-way sync".to_owned(),
        folders => folders.iter().map(line).collect::<Vec<_>>().join("\n"),
    })
}

fn open(home: &Home) -> Result<State> {
    home.require_state()?;
    State::open(&home.database())
}

/// The status, and the paths that wait for an answer.
fn read(state: &State) -> Result<(Status, Vec<String>)> {
    let status: Status = state.get(STATUS)?.unwrap_or_default();
    let held = if matches!(status.condition, Condition::Paused(_)) { state.get(HELD)? } else { None };
    Ok((status, held.unwrap_or_default()))
}

fn describe(summary: &Summary) -> String {
    let Summary { folder, running, log, status, held, conflicts, .. } = summary;
    let Status { pending, failed, skipped, unwatched, moving, last_contact, .. } = status;
    let mut lines = Vec::new();
    if let Some(folder) = folder {
        let age = if *running || summary.is_suspended { "" } else { "; this is the state of its last run" };
        lines.push(format!("sync with kepler:{folder}: {}{age}", summary.process()));
    }
    lines.push(summary.activity());
    lines.extend(last_contact.map(|time| format!("last contact: {}", time.to_seconds_string())));
    lines.extend(log.as_ref().map(|log| format!("log: {log}")));
    let waiting = if held.count > 0 { ("waiting for an answer", held) } else { ("pending", pending) };
    for (title, Sample { count, first }) in [
        waiting,
        ("waiting until the store has moved or deleted", moving),
        ("failed", failed),
        ("conflicts", conflicts),
        ("skipped", skipped),
        ("not watched, so scanned every minute", unwatched),
    ] {
        lines.extend((*count > 0).then(|| format!("{title}: {count}")));
        let mut explained = Vec::new();
        for ListedPath { name, reason } in first {
            match reason {
                Some(reason) => explained.push(causes::Message::about(name, reason)),
                None => lines.push(format!("  {}", literal(name))),
            }
        }
        lines.extend(causes::group(Stream::Stdout, &explained).iter().map(|text| format!("  {text}")));
        lines.extend((*count > first.len()).then(|| format!("  and {} more", count - first.len())));
    }
    lines.join("\n")
}
