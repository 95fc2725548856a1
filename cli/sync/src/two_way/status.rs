//! What a sync tells `--status`, and how `--resume` answers a pause. Both work whether or not the sync is running.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use kepler_local::replace::{Readers, replace};
use kepler_requests::Failure;
use kepler_sync::Answer;
use kepler_terminal::output::Output;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::home::{Home, Missing};
use super::question::{ANSWER, HELD};
use super::state::State;
use crate::flags::Resume;

/// The key of the folder in the store.
pub const FOLDER: &str = "folder";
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
    first: Vec<Listed>,
}

#[derive(Serialize, Deserialize)]
struct Listed {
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
            first.map(|(name, reason)| Listed { name: name.clone(), reason: reason.cloned() }).collect();
        Self { count: first.len() + paths.count(), first }
    }
}

#[derive(Default, Serialize)]
struct Summary {
    folder: Option<String>,
    running: bool,
    #[serde(flatten)]
    status: Status,
    held: Sample,
    conflicts: Sample,
}

/// Fails if the state belongs to another folder of the store.
pub fn check_folder(state: &State, home: &Home, prefix: &str) -> Result<()> {
    let Some(known) = state.get::<String>(FOLDER)?.filter(|known| known != prefix) else { return Ok(()) };
    let (root, database) = (home.root.display(), home.database());
    bail!(Failure::Usage(format!(
        "{root} is synchronized with kepler:{known}; to merge it with another folder, remove {} and run \
         `kepler sync --resume keep \"{root}\"`",
        database.display()
    )))
}

/// Whether the last pass did what it could.
pub fn is_idle(state: &State) -> Result<bool> {
    Ok(state.get::<Status>(STATUS)?.is_some_and(|status| status.condition == Condition::Idle))
}

/// `--resume`
pub fn resume(output: &Output, local: &Path, resume: Resume) -> Result<()> {
    let home = Home::of(local)?;
    let answer = if resume == Resume::Keep { Answer::Keep } else { Answer::Apply };
    match open(&home) {
        Err(error) if error.is::<Missing>() && answer == Answer::Keep => home.forget()?,
        state => {
            let (_, held) = read(&state?)?;
            ensure!(!held.is_empty(), "the sync of {} is not paused", local.display());
            let json = serde_json::to_vec(&(answer, held))?;
            replace(&home.path(ANSWER), &home.path("answer.tmp"), Readers::Umask, &json)
                .context("write the answer")?;
        }
    }
    let text = "the answer is recorded: a running sync applies it now, otherwise the next one does";
    output.print(&json!({ "answer": answer }), |_| text.to_owned())
}

/// `--status`. It exits with 1 if the sync cannot go on, or files have failed.
pub fn show(output: &Output, local: &Path) -> Result<()> {
    let home = Home::of(local)?;
    let mut summary = Summary { running: home.is_running(), ..Summary::default() };
    match open(&home) {
        Err(error) if error.is::<Missing>() => {
            summary.status.condition = Condition::Paused(error.to_string().replacen("paused: ", "", 1));
        }
        state => {
            let state = state?;
            let (mut status, mut held) = read(&state)?;
            held.retain(|path| !path.ends_with('/'));
            if matches!(status.condition, Condition::Paused(_)) && home.path(ANSWER).exists() {
                (status.condition, held) = (Condition::Working, Vec::new());
            }
            let (held, conflicts) = (Sample::of(held.iter()), Sample::of(state.conflict_copies()?.iter()));
            summary = Summary { folder: state.get(FOLDER)?, status, held, conflicts, ..summary };
        }
    }
    output.print(&summary, describe)?;
    let Status { condition, failed, .. } = summary.status;
    ensure!(matches!(condition, Condition::Idle | Condition::Working) && failed.count == 0, Failure::Told(1));
    Ok(())
}

fn open(home: &Home) -> Result<State> {
    ensure!(home.has_state()?, Failure::NotFound(format!("{} has no two-way sync", home.root.display())));
    State::open(&home.database())
}

/// The status, and the paths that wait for an answer.
fn read(state: &State) -> Result<(Status, Vec<String>)> {
    let status: Status = state.get(STATUS)?.unwrap_or_default();
    let held = if matches!(status.condition, Condition::Paused(_)) { state.get(HELD)? } else { None };
    Ok((status, held.unwrap_or_default()))
}

fn describe(Summary { folder, running, status, held, conflicts }: &Summary) -> String {
    let Status { condition, pending, failed, skipped, unwatched } = status;
    let process = if *running { "running" } else { "not running; this is the state of its last run" };
    let mut lines =
        Vec::from_iter(folder.as_ref().map(|folder| format!("sync with kepler:{folder}: {process}")));
    lines.push(match condition {
        Condition::Working if *running => "synchronizing".to_owned(),
        Condition::Working => "unfinished".to_owned(),
        Condition::Idle if pending.count + failed.count == 0 => "up to date".to_owned(),
        Condition::Idle => "some files are not synchronized".to_owned(),
        Condition::Paused(why) => format!("paused: {why}"),
        Condition::Offline(why) => format!("offline: {why}"),
        Condition::Failed(why) => format!("failed: {why}"),
    });
    let waiting = if held.count > 0 { ("waiting for an answer", held) } else { ("pending", pending) };
    for (title, Sample { count, first }) in [
        waiting,
        ("failed", failed),
        ("conflicts", conflicts),
        ("skipped", skipped),
        ("not watched, so scanned every minute", unwatched),
    ] {
        lines.extend((*count > 0).then(|| format!("{title}: {count}")));
        lines.extend(first.iter().map(|Listed { name, reason }| match reason {
            Some(reason) => format!("  {name}: {reason}"),
            None => format!("  {name}"),
        }));
        lines.extend((*count > first.len()).then(|| format!("  and {} more", count - first.len())));
    }
    lines.join("\n")
}
