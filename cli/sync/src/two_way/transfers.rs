//! Runs the tasks that the scheduler starts, and records their results.
//!
//! Invariants: a task's intent is committed before it runs. Its result is committed only after its changes to the disk are
//! durable, and never while a side is being read.
//!
//! | module | owns |
//! | --- | --- |
//! | `send`, `receive` | the steps that change the store; those that change the local folder |
//! | `folder_metadata` | what file managers have left in a deleted folder |
//! | `make_way` | a local folder that has the name of a shared one |
//! | `failures`, `strays`, `reupload` | the steps that failed; writes that may still surface; files that the cluster has lost |

mod failures;
mod folder_metadata;
mod make_way;
mod receive;
mod reupload;
mod send;
mod strays;

use std::collections::BTreeMap;
use std::pin::pin;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use futures::future::{AbortHandle, LocalBoxFuture, abortable, ready};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use indicatif::ProgressBar;
use kepler_requests::{Cause, Client, ErrorExt as _};
use kepler_sync::{Outcome, QuotaRoom, SMALL_TRANSFERS, Scheduler, Step, Task, is_small_transfer};
use kepler_transfer::strays::Sign;
use kepler_transfer::upload::{Pages, UnansweredAttempts};
use tokio::time::{Instant, sleep_until};

pub use self::failures::Failures;
pub use self::make_way::make_way;
pub use self::receive::INCOMING;
use self::receive::Receiver;
pub use self::reupload::Healer;
use self::send::Sender;
use self::strays::Strays;
use super::Config;
use super::disk::{Disk, Trash};
use super::state::MissingStateError;

/// How long a result may wait for its commit. After a crash, an edit of a download that was not recorded is a conflict.
const RECORD_WITHIN: Duration = Duration::from_secs(1);

/// The tasks of one folder.
pub struct Work<'a> {
    disk: &'a Disk<'a>,
    config: &'a Config,
    /// See [`kepler_sync::Save::writer`].
    writer: &'a str,
    pub scheduler: Scheduler,
    /// As of the last plan. It is empty unless files wait for a quota.
    pub quotas: Vec<QuotaRoom>,
    strays: Rc<Strays>,
    /// Dropped when the work runs out, so that one refusal does not end pages for a sync that runs for weeks.
    pages: Option<Arc<Pages>>,
    running: FuturesUnordered<LocalBoxFuture<'a, FinishedTask>>,
    cancellers: BTreeMap<String, AbortHandle>,
    /// The results that are not recorded yet.
    ended: Vec<FinishedTask>,
    /// When the first of those is due.
    record_at: Option<Instant>,
}

/// A task that no longer runs.
pub struct FinishedTask {
    pub task: Task,
    pub ending: TaskResult,
    unanswered: UnansweredAttempts,
}

pub enum TaskResult {
    Done(Outcome),
    /// There was nothing to do, as for a folder that is not empty.
    Skipped,
    Failed(anyhow::Error),
    /// It failed for a reason that every other task would share.
    Halted(anyhow::Error),
    Cancelled,
}

impl<'a> Work<'a> {
    pub fn new(disk: &'a Disk<'a>, config: &'a Config, writer: &'a str) -> Result<Self> {
        Ok(Self {
            disk,
            config,
            writer,
            scheduler: Scheduler::default(),
            quotas: Vec::new(),
            strays: Rc::new(Strays::load(disk.state)?),
            pages: None,
            running: FuturesUnordered::new(),
            cancellers: BTreeMap::new(),
            ended: Vec::new(),
            record_at: None,
        })
    }

    /// Whether any task runs, or has a result that is not recorded.
    pub fn is_busy(&self) -> bool {
        !self.running.is_empty() || !self.ended.is_empty()
    }

    pub fn has_results(&self) -> bool {
        !self.ended.is_empty()
    }

    /// Starts the tasks that are due. A transaction must be open.
    pub async fn start(&mut self, client: &Client, bar: &ProgressBar) -> Result<()> {
        if self.scheduler.pending().next().is_none() {
            self.pages = None;
            return Ok(());
        }
        let durability = self.config.durability;
        let pages = self.pages.get_or_insert_with(|| Pages::start(client, durability, SMALL_TRANSFERS));
        self.scheduler.uses_pages = pages.are_open();
        let tasks = self.scheduler.start();
        if tasks.is_empty() {
            return Ok(());
        }
        let mut state = self.disk.state;
        tasks.iter().try_for_each(|task| task.begin(&mut state))?;
        state.commit_so_far()?;
        for task in tasks {
            let Self { disk, config, writer, .. } = *self;
            let client = client.clone();
            let bar = bar.clone();
            let planned = task.clone();
            let strays = Rc::clone(&self.strays);
            let unanswered = UnansweredAttempts::default();
            let noted = unanswered.clone();
            let lacks_room = self.quotas.iter().any(|quota| quota.refuses(&task.entry));
            // Under a bandwidth limit the lanes suffice, and a new folder must not wait for a slow transfer's turn.
            let needs_turn = is_small_transfer(&task) && client.limiter.is_none();
            let pages = if needs_turn { self.pages.clone() } else { None };
            let (attempt, canceller) = abortable(Box::pin(async move {
                let turn = match pages {
                    Some(pages) => Some(pages.turn().await),
                    None => None,
                };
                let sender = Sender {
                    client: &client,
                    config,
                    disk,
                    writer,
                    bar: &bar,
                    unanswered: &noted,
                    lacks_room,
                    turn: turn.as_ref(),
                };
                attempt(&sender, &strays, &planned).await
            }));
            self.cancellers.insert(task.entry.path.clone(), canceller);
            let is_sequential = task.phase.is_sequential();
            let ended = attempt.map(|ending| FinishedTask {
                task,
                ending: ending.unwrap_or(TaskResult::Cancelled),
                unanswered,
            });
            self.running.push(if is_sequential {
                ready(ended.await).boxed_local()
            } else {
                ended.boxed_local()
            });
        }
        Ok(())
    }

    /// Waits until a task has ended, or until results are due to be recorded.
    pub async fn progress(&mut self) {
        let record_at = self.record_at;
        tokio::select! {
            biased;
            Some(ended) = self.running.next() => self.note(ended),
            () = sleep_until(record_at.unwrap_or_else(Instant::now)), if record_at.is_some() => {}
            else => {}
        }
        while let Some(Some(ended)) = self.running.next().now_or_never() {
            self.note(ended);
        }
    }

    /// Lets the tasks go on while `other` runs.
    pub async fn beside<T>(&mut self, other: impl Future<Output = T>) -> T {
        let mut other = pin!(other);
        loop {
            tokio::select! {
                biased;
                result = &mut other => return result,
                Some(ended) = self.running.next() => self.note(ended),
            }
        }
    }

    pub fn is_record_due(&self) -> bool {
        let is_halted = self.ended.iter().any(|ended| matches!(ended.ending, TaskResult::Halted(_)));
        self.record_at.is_some_and(|at| is_halted || self.scheduler.awaits_records() || at <= Instant::now())
    }

    /// Stops the tasks of these paths.
    pub fn cancel(&self, paths: &[String]) {
        paths.iter().filter_map(|path| self.cancellers.get(path)).for_each(AbortHandle::abort);
    }

    /// Stops all tasks and empties the queue. Their results are still to be recorded.
    pub async fn halt(&mut self) {
        self.cancellers.values().for_each(AbortHandle::abort);
        while let Some(ended) = self.running.next().await {
            self.note(ended);
        }
        self.scheduler.clear();
        self.pages = None;
    }

    /// Writes the results so far into the open transaction, and returns them.
    pub fn record(&mut self) -> Result<Vec<FinishedTask>> {
        let all = std::mem::take(&mut self.ended);
        self.record_at = None;
        all.iter().for_each(|ended| self.scheduler.recorded(&ended.task));
        // Results that are dropped here are found again, as after a crash.
        let recorded =
            self.disk.sync().and_then(|()| all.iter().try_for_each(|ended| self.record_one(ended)));
        recorded.inspect_err(|_| self.disk.hints.add(""))?;
        self.strays.save(self.disk.state)?;
        Ok(all)
    }

    fn note(&mut self, ended: FinishedTask) {
        self.scheduler.stopped(&ended.task, matches!(ended.ending, TaskResult::Done(_)));
        self.cancellers.remove(&ended.task.entry.path);
        self.record_at.get_or_insert_with(|| Instant::now() + RECORD_WITHIN);
        self.ended.push(ended);
    }

    /// Remembers the writes of a task that got no answer.
    fn note_strays(&self, FinishedTask { task, ending, unanswered }: &FinishedTask) -> Result<()> {
        let path = &task.entry.path;
        let content = match ending {
            TaskResult::Done(Outcome::Stored(stored)) => Some(&stored.content),
            _ => task.entry.local_content(),
        };
        let Some(content) = content else { return Ok(()) };
        unanswered.ids().into_iter().for_each(|id| self.strays.add(path, content, Sign::AttemptId(id)));
        if !unanswered.has_one_without_id() {
            return Ok(());
        }
        if !matches!(task.step, Step::MoveFolder { .. }) {
            self.strays.add(path, content, Sign::until_now());
            return Ok(());
        }
        for path in self.disk.state.scanned(path.trim_end_matches('/'), |_| true)? {
            if let Some(content) = self.disk.state.entry(&path)?.local_content() {
                self.strays.add(&path, content, Sign::until_now());
            }
        }
        Ok(())
    }

    fn record_one(&self, ended: &FinishedTask) -> Result<()> {
        self.note_strays(ended)?;
        let FinishedTask { task, ending, .. } = ended;
        let mut state = self.disk.state;
        if !matches!(ending, TaskResult::Done(_) | TaskResult::Skipped)
            || task.from.as_ref().is_some_and(|from| from.is_folder())
        {
            task.paths().for_each(|path| self.disk.hints.add(path));
        }
        match ending {
            TaskResult::Done(outcome) => task.finish(&mut state, outcome.clone()),
            TaskResult::Failed(error) | TaskResult::Halted(error) if !may_have_effect(task.step, error) => {
                task.withdraw(&mut state)
            }
            _ => Ok(()),
        }
    }
}

async fn attempt(sender: &Sender<'_>, strays: &Strays, task: &Task) -> TaskResult {
    match perform(sender, strays, task).await {
        Ok(Some(outcome)) => TaskResult::Done(outcome),
        Ok(None) => TaskResult::Skipped,
        Err(error) if is_shared(sender, &error).await => TaskResult::Halted(error),
        Err(error) => TaskResult::Failed(error),
    }
}

async fn perform(sender: &Sender<'_>, strays: &Strays, task: &Task) -> Result<Option<Outcome>> {
    let Sender { client, config, disk, bar, .. } = *sender;
    let receiver = Receiver { client, config, disk, trash: Trash::new(disk.home, disk.state), bar };
    let entry = &task.entry;
    let from = task.from.as_ref().unwrap_or(entry);
    let signs = strays.suspects(entry);
    if task.step == Step::Download && !signs.is_empty() && sender.delete_stray(entry, &signs).await? {
        return Ok(Some(Outcome::Changed));
    }
    Ok(Some(match task.step {
        Step::CheckHistory => sender.check_history(entry).await?,
        Step::SplitConflicts => sender.split_conflicts(entry).await?,
        Step::Upload => sender.upload(entry).await?,
        Step::Move { .. } => sender.unanswered.watch(None, sender.rename(from, entry)).await?,
        Step::MoveFolder { .. } => sender.unanswered.watch(None, sender.move_folder(from, entry)).await?,
        Step::MoveAside => sender.move_aside(entry).await?,
        Step::ClearName => sender.clear_name(entry).await?,
        Step::Revive => sender.revive(entry).await?,
        Step::DeleteRemote => sender.delete(entry).await?,
        Step::KeepBoth => receiver.keep_both(entry).await?,
        Step::Download => receiver.download(entry, task.from.as_ref()).await?,
        Step::SetMode => receiver.set_mode(entry)?,
        Step::RenameFolder { .. } => receiver.rename_folder(from, entry)?,
        Step::DeleteLocal => return receiver.delete(entry).await,
    }))
}

/// Whether the other tasks would fail too. A damaged file looks like an outage, and must not hold them up.
async fn is_shared(sender: &Sender<'_>, error: &anyhow::Error) -> bool {
    if Cause::of(error) == Cause::Unavailable {
        return !matches!(sender.client.changes(&sender.config.prefix, None, false).await, Ok((_, true)));
    }
    error.status() == Some(401) || error.is::<MissingStateError>() || error.is::<rusqlite::Error>()
}

/// An upload is retried after a lost answer, so its local error or failed condition may follow an attempt that took effect.
/// A folder's move can stop halfway.
fn may_have_effect(step: Step, error: &anyhow::Error) -> bool {
    match error.status() {
        Some(status) => status == 412 || status >= 500 && status != 507,
        None => {
            matches!(step, Step::Upload | Step::MoveFolder { .. }) || Cause::of(error) == Cause::Unavailable
        }
    }
}
