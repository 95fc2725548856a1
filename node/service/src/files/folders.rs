//! Runs folder jobs ([`kepler_records::folder`]) and reports their progress to the client that asked.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, FuturesUnordered};
use futures::{FutureExt as _, StreamExt as _};
use kepler_api::FolderLine;
use kepler_base::clock::wall_clock;
use kepler_base::tasks::Tasks;
use kepler_catalog::command::Consistency;
use kepler_records::folder::begin::{Begin, BeginOutcome};
use kepler_records::folder::job::{Event, Job};
use kepler_records::folder::takeover::{Surroundings, Takeover, TakeoverAction};
use kepler_records::folder::{FolderWork, JobRecord, OverwritePolicy, PartialMove};
use kepler_records::history::Folder;
use kepler_records::history::folders::{copied_policies, prepare_move};
use kepler_records::procedure::{Call, CallError as _, ErrorKind, Failure, Reply};
use kepler_replication::Handles;
use kepler_store::Store;
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::record;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{info, warn};

use crate::files::locks::{Locks, SubmittedLocks};
use crate::people::keys::SharedFolders;
use crate::storage::{Admission, Names, Procedures, Records, Storage};
use crate::{FolderStream, WriteError, random};

/// How often a node tries to catch up before a job. One attempt may fail because a member is busy.
const SYNC_ATTEMPTS: usize = 3;

/// The time between two progress lines.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// A client that takes no line for this long gets no more. The job continues.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines that are buffered for a client.
const BUFFERED_LINES: usize = 64;

/// How long a partial move is remembered.
const PARTIAL_MOVE_KEPT: Duration = Duration::from_secs(30 * 86_400);

/// Operations on whole folders.
pub struct Folders {
    me: NodeId,
    store: Store,
    tasks: Tasks,
    shared_folders: Arc<SharedFolders>,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    locks: Arc<Locks>,
    admission: Arc<Admission>,
    /// The jobs that this node is starting or running, by the names of their records.
    running: Mutex<BTreeSet<Name>>,
    takeover: Mutex<Takeover>,
}

/// The client of a job. A job that was taken over has none.
#[derive(Default)]
struct Client {
    by: Option<CallerId>,
    /// A WebDAV client's locks. Its job leaves alone what others have locked.
    submitted: Option<SubmittedLocks>,
    lines: Option<mpsc::Sender<FolderLine>>,
}

impl Client {
    async fn send(&mut self, line: FolderLine) {
        if let Some(sender) = &self.lines
            && sender.send_timeout(line, CLIENT_TIMEOUT).await.is_err()
        {
            self.lines = None;
        }
    }
}

/// Keeps a job in [`Folders::running`] until it is dropped.
struct RunningJobGuard {
    folders: Arc<Folders>,
    job: Name,
}

impl Drop for RunningJobGuard {
    fn drop(&mut self) {
        self.folders.running.lock().remove(&self.job);
    }
}

impl Folders {
    pub fn new(storage: &Storage, shared_folders: Arc<SharedFolders>, locks: Arc<Locks>) -> Self {
        let Storage { handles, names, records, procedures, admission, .. } = storage.clone();
        let Handles { me, store, tasks, .. } = handles;
        let running = Mutex::default();
        let takeover = Mutex::new(Takeover::new(me));
        Self {
            me,
            store,
            tasks,
            shared_folders,
            names,
            records,
            procedures,
            locks,
            admission,
            running,
            takeover,
        }
    }

    /// Starts a job. If the same work is already running, the job waits for it and then does what is left.
    pub async fn change_folder(
        self: &Arc<Self>,
        work: FolderWork,
        submitted: Option<SubmittedLocks>,
        by: Option<CallerId>,
        is_admin_of_target: bool,
    ) -> Result<FolderStream, WriteError> {
        let left = self.admit(&work, is_admin_of_target).await?;
        let from = work.from().clone();
        let begin = Begin::new(random::id()?, self.me, work, self.store.catalog().seen().await?);
        let running = self.mark_running(begin.name());
        let mut begun = self.procedures.run(begin.attempt(), None).await.map_err(|error| match left {
            Some(left) if error.kind() != ErrorKind::Unknown => error.unfinished(left),
            _ => error,
        })?;
        let (sender, mut receiver) = mpsc::channel(BUFFERED_LINES);
        let mut client = Client { by, submitted, lines: Some(sender) };
        self.tasks.spawn(async move {
            let this = &running.folders;
            loop {
                let begin = match begun {
                    BeginOutcome::Owned(job) => return this.run(*job, client).await,
                    BeginOutcome::Repeated(begin) => begin,
                };
                let total = match this.store.catalog().count(from.as_str()).await {
                    Ok(total) => total,
                    Err(error) => return warn!(%error, folder = %from, "a folder operation did not start"),
                };
                client.send(FolderLine::Progress { done: 0, total }).await;
                if client.lines.is_none() {
                    return;
                }
                begun = match this.procedures.run(begin.attempt(), None).await {
                    Ok(begun) => begun,
                    Err(error) => return warn!(%error, folder = %from, "a folder operation did not start"),
                };
            }
        });
        Ok(Box::pin(stream::poll_fn(move |cx| receiver.poll_recv(cx))))
    }

    /// Resumes the jobs whose node is gone or has restarted.
    pub async fn resume_jobs(self: &Arc<Self>) -> Result<(), WriteError> {
        let jobs = self.records.scan::<JobRecord>().await?.records;
        let abandoned = self.takeover.lock().abandoned(self.store.now(), jobs, &**self);
        let mut result = Ok(());
        for abandoned in abandoned {
            let dealt_with = match abandoned {
                TakeoverAction::Discard(call) => self.procedures.perform(call, None).await.map(drop),
                TakeoverAction::Resume(stored) => Job::take_over(*stored, self.me, self.store.now())
                    .map(|job| self.resume(job))
                    .map_err(Into::into),
            };
            result = result.and(dealt_with);
        }
        result
    }

    /// Forgets partial moves that were never retried.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        for partial in self.records.scan::<PartialMove>().await?.records {
            if partial.age(wall_clock()) > PARTIAL_MOVE_KEPT
                && record::name_of::<PartialMove>(&partial.key)
                    .is_ok_and(|name| self.names.looks_after(&name))
            {
                result = result.and(self.procedures.delete_if_unchanged(&partial).await.map(drop));
            }
        }
        result
    }

    /// Refuses work that cannot succeed, and brings this node up to date so that the job covers every acknowledged file. Returns
    /// what it leaves behind if the job does not start.
    async fn admit(&self, work: &FolderWork, is_admin_of_target: bool) -> Result<Option<String>, WriteError> {
        if let Some(to) = work.to()
            && to.as_str().starts_with(work.from().as_str())
        {
            return Err(WriteError::IntoItself { from: work.from().clone(), to: to.clone() });
        }
        let mut consistency = Consistency::Local;
        for _ in 0..SYNC_ATTEMPTS {
            consistency = self.names.sync().await?;
            if consistency == Consistency::Majority {
                break;
            }
        }
        self.admit_size(work).await?;
        if let FolderWork::Move { from, to, .. } = work
            && self.names.keeps_history().await?
        {
            if consistency != Consistency::Majority {
                return Err(Failure::NotSynced.into());
            }
            let prepare = prepare_move(Folder::of(from), Folder::of(to), is_admin_of_target);
            return Ok(self.procedures.run(prepare, None).await?.then(|| copied_policies(&Folder::of(to))));
        }
        Ok(None)
    }

    async fn admit_size(&self, work: &FolderWork) -> Result<(), WriteError> {
        match work.to() {
            // Replaced files make room, which shows only name by name.
            Some(to)
                if work.existing() == OverwritePolicy::Keep
                    || self.store.catalog().count(to.as_str()).await? == 0 =>
            {
                self.admission.admit_folder(work.from(), to, matches!(work, FolderWork::Move { .. })).await
            }
            _ => Ok(()),
        }
    }

    fn mark_running(self: &Arc<Self>, job: &Name) -> RunningJobGuard {
        self.running.lock().insert(job.clone());
        RunningJobGuard { folders: self.clone(), job: job.clone() }
    }

    fn resume(self: &Arc<Self>, job: Job) {
        info!(folder = %job.work().from(), "resuming a folder operation");
        let running = self.mark_running(job.name());
        self.tasks.spawn(async move {
            running.folders.run(job, Client::default()).await;
            drop(running);
        });
    }

    fn run(&self, mut job: Job, mut client: Client) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            if let Err(error) = self.drive(&mut job, &mut client).await {
                warn!(%error, folder = %job.work().from(), "a folder operation was interrupted and will be resumed");
            }
        })
    }

    async fn drive(&self, job: &mut Job, client: &mut Client) -> Result<(), WriteError> {
        if let FolderWork::Move { from, to, .. } = job.work().clone() {
            // Before the first file moves, so that no member's sync sees the folder being emptied.
            let seen = job.seen().clone();
            self.shared_folders.follow_move(&from, &to, |marker| seen.contains(marker)).boxed().await?;
        }
        let total = self.store.catalog().count(job.work().from().as_str()).await?;
        let by = client.by.clone();
        let submitted = client.submitted.clone();
        let mut calls = FuturesUnordered::new();
        let mut reported_at = Instant::now();
        loop {
            while let Some((id, call)) = job.poll_call() {
                let performing = self.perform(call, submitted.as_ref(), by.clone());
                calls.push(async move { (id, performing.await) });
            }
            let Some((id, result)) = calls.next().await else { return Ok(()) };
            job.handle_reply(self.store.now(), id, result)?;
            if reported_at.elapsed() >= PROGRESS_EVERY {
                reported_at = Instant::now();
                client.send(FolderLine::Progress { done: job.done(), total }).await;
            }
            while let Some(event) = job.poll_event() {
                let line = match event {
                    Event::Failed { name, problem, code } => {
                        FolderLine::Failed { name, problem, code: code.map(str::to_owned) }
                    }
                    Event::Finished { done, mut failed } => {
                        if let Some(failure) = self.finish(job.work().clone()).boxed().await {
                            failed += 1;
                            client.send(failure).await;
                        }
                        FolderLine::Total { done, failed }
                    }
                };
                client.send(line).await;
            }
        }
    }

    /// Brings the shared folders up to date after a job, and returns the line that reports a failure.
    async fn finish(&self, work: FolderWork) -> Option<FolderLine> {
        self.shared_folders.forget_folders();
        let FolderWork::Move { from, to, .. } = work else { return None };
        let error = self.shared_folders.move_quotas(&from, &to).await.err()?;
        warn!(%error, %from, %to, "could not move the quota of a shared folder");
        let problem = format!("its quota may not have moved: {error}");
        Some(FolderLine::Failed { name: from, problem, code: None })
    }

    async fn perform(
        &self,
        call: Call,
        submitted: Option<&SubmittedLocks>,
        by: Option<CallerId>,
    ) -> Result<Reply, WriteError> {
        if let Some(submitted) = submitted {
            for name in call.changed_files() {
                self.locks.check_entry(name, submitted).await?;
            }
        }
        self.procedures.perform(call, by).await
    }
}

impl Surroundings for Folders {
    fn is_running(&self, job: &Name) -> bool {
        self.running.lock().contains(job)
    }

    fn is_reachable(&self, node: &NodeId) -> bool {
        self.names.is_reachable(node)
    }

    fn looks_after(&self, name: &Name) -> bool {
        self.names.looks_after(name)
    }
}
