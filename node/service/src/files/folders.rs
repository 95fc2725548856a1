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
use kepler_catalog::seen::Seen;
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
use crate::files::quotas::Quotas;
use crate::people::keys::SharedFolders;
use crate::storage::{Admission, FolderMoveLog, Names, Procedures, Records, Storage, Writer};
use crate::{FolderStream, WriteError, random};

/// How often a node tries to catch up before a job. One attempt may fail because a member is busy.
const SYNC_ATTEMPTS: usize = 3;

/// The time between two progress lines.
const PROGRESS_EVERY: Duration = Duration::from_millis(500);

/// A client that takes no line for this long gets no more. The job continues.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(10);

/// Lines that are buffered for a client.
const BUFFERED_LINES: usize = 64;

/// The names that are read at a time to report what a delete has kept.
const KEPT_PAGE: usize = 1_000;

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
    writer: Arc<Writer>,
    moves: FolderMoveLog,
    quotas: Quotas,
    /// The jobs that this node is starting or running, by the names of their records.
    running: Mutex<BTreeSet<Name>>,
    takeover: Mutex<Takeover>,
}

/// The client of a job. A job that was taken over has none.
#[derive(Default)]
struct Client {
    /// A WebDAV client's locks. Its job leaves alone what others have locked.
    submitted: Option<SubmittedLocks>,
    /// Whether it has confirmed a preview, and is told what stays.
    has_previewed: bool,
    lines: Option<mpsc::Sender<FolderLine>>,
}

/// What a client asks of a job, beside its work.
pub struct JobOptions {
    /// A WebDAV client's locks.
    pub submitted: Option<SubmittedLocks>,
    pub by: Option<CallerId>,
    pub is_admin_of_target: bool,
    /// The versions that a preview has shown. Without it, the job touches all that exist when it begins.
    pub previewed: Option<Seen>,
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
        let Storage { handles, names, records, procedures, admission, writer, .. } = storage.clone();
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
            writer,
            moves: storage.folder_moves(),
            quotas: Quotas::new(storage),
            running,
            takeover,
        }
    }

    /// Starts a job. If the same work is already running, the job waits for it and then does what is left.
    pub async fn change_folder(
        self: &Arc<Self>,
        work: FolderWork,
        options: JobOptions,
    ) -> Result<FolderStream, WriteError> {
        let JobOptions { submitted, by, is_admin_of_target, previewed } = options;
        let left = self.admit(&work, is_admin_of_target).await?;
        let from = work.from().clone();
        let has_previewed = previewed.is_some();
        let seen = match previewed {
            Some(seen) => seen,
            None => self.store.catalog().seen().await?,
        };
        let is_delete = work.to().is_none();
        let begin = Begin::new(random::id()?, self.me, work, seen, by);
        let running = self.mark_running(begin.name());
        let mut begun = self.procedures.run(begin.attempt(), None).await.map_err(|error| match left {
            Some(left) if error.kind() != ErrorKind::Unknown => error.unfinished(left),
            _ => error,
        })?;
        let (sender, mut receiver) = mpsc::channel(BUFFERED_LINES);
        let mut client = Client { submitted, has_previewed, lines: Some(sender) };
        if has_previewed && is_delete {
            client.send(FolderLine::Started { at: self.writer.cutoff_time() }).await;
        }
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
        let total = self.store.catalog().count(job.work().from().as_str()).await?;
        let mut move_key = None;
        if let FolderWork::Move { from, to, .. } = job.work().clone() {
            // A resumed job has its record already.
            if total > 0 && client.lines.is_some() {
                let added = self.moves.add(from.clone(), to.clone(), job.seen().clone()).boxed().await;
                move_key = added
                    .inspect_err(|error| warn!(%error, %from, "the trash stays under the old name"))
                    .ok();
            }
            // Before the first file moves, so that no member's sync sees the folder being emptied.
            let seen = job.seen().clone();
            self.shared_folders.follow_move(&from, &to, |marker| seen.contains(marker)).boxed().await?;
        }
        let by = job.by().cloned();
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
                        let seen = job.seen().clone();
                        if let Some(key) = move_key.take_if(|_| failed > 0) {
                            self.moves.remove(&key).boxed().await?;
                        }
                        if let FolderWork::Delete(folder) = job.work().clone()
                            && client.has_previewed
                        {
                            self.report_kept(&folder, &seen, client).boxed().await?;
                        }
                        if let Some(failure) = self.finish(job.work().clone(), &seen).boxed().await {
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

    /// Names the files in a deleted folder that the job was not to touch.
    async fn report_kept(&self, folder: &Name, seen: &Seen, client: &mut Client) -> Result<(), WriteError> {
        let mut after = None;
        loop {
            let page = self.store.catalog().list(folder.to_string(), None, after, KEPT_PAGE).await?;
            for head in page.files.into_iter().map(|listed| listed.head) {
                if !head.name.is_folder() && !seen.contains(&head.dot) {
                    client.send(FolderLine::Kept { name: head.name }).await;
                }
            }
            after = page.next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    /// Brings shared folders and quotas up to date after a job, and returns the line that reports a failure.
    async fn finish(&self, work: FolderWork, seen: &Seen) -> Option<FolderLine> {
        self.shared_folders.forget_folders();
        let FolderWork::Move { from, to, .. } = work else { return None };
        let moving = async {
            self.shared_folders.move_quotas(&from, &to).await?;
            self.quotas.follow_move(&from, &to, seen).await
        };
        let error = moving.await.err()?;
        warn!(%error, %from, %to, "could not move the quota of a folder");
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

    fn is_working(&self, node: &NodeId) -> bool {
        self.names.is_working(node)
    }

    fn looks_after(&self, name: &Name) -> bool {
        self.names.looks_after(name)
    }
}
