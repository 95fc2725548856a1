//! Folders: moved, copied and deleted, name by name.
//!
//! Each name is moved in one step, as `POST /v1/move` does it. Only what was there when the work began is touched, and nothing
//! that is at the new place is replaced.
//!
//! What is under way is written down under a name of the store's own, with what had been seen by then, so that another node
//! goes on where the first one dies. Of two that touch the same folder one waits, or is refused.

mod job;
mod work;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, FuturesUnordered};
use kepler_protocol::access::CallerId;
use kepler_protocol::api::{Durability, FolderLine};
use kepler_protocol::catalog::command::{Command, Consistency, Outcome, Precondition};
use kepler_protocol::catalog::seen::Seen;
use kepler_protocol::name::Name;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::relocation::is_to_copy;
use kepler_protocol::version::{Dot, Version, head};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::warn;

use self::job::Job;
pub use self::work::FolderWork;
use super::admission::Admission;
use super::error::refused;
use super::names::Names;
use super::reader::Reader;
use super::writer::{Options, Writer};
use super::{FolderStream, Piece, ReadError, Source, WriteError, WriteRequest};
use crate::replication::Handles;
use crate::replication::catalog::CatalogHandle;
use crate::store::Store;
use crate::tasks::Tasks;

/// Names after which it is written down how far the work is.
const PAGE: usize = 250;

/// Names under way at a time.
const AT_ONCE: usize = 16;

/// How often a name is tried for which too few members answer.
const TRIES: u32 = 3;

/// A copy of a small file takes no longer, or is begun anew.
const COPIED_WITHIN: Duration = Duration::from_secs(4);

/// Between two looks whether the work is still this node's.
const LOOKED_EVERY: Duration = Duration::from_secs(1);

/// Between two lines about progress.
const TOLD_EVERY: Duration = Duration::from_millis(500);

/// A client that takes no line for so long is told no more; the work goes on.
const PATIENCE: Duration = Duration::from_secs(10);

/// Lines that wait for a client.
const WAITING: usize = 64;

/// How often it is looked whether the same work, which somebody else does, is done; and up to a quarter of a second more,
/// so that of two that began at once one is first.
const WAIT: Duration = Duration::from_millis(500);

/// The client that asked, as long as it listens.
struct Listener(Option<mpsc::Sender<FolderLine>>);

impl Listener {
    async fn tell(&mut self, line: FolderLine) {
        if let Some(sender) = &self.0
            && !matches!(tokio::time::timeout(PATIENCE, sender.send(line)).await, Ok(Ok(())))
        {
            self.0 = None;
        }
    }
}

/// Operations on whole folders.
pub struct Folders {
    me: NodeId,
    store: Store,
    tasks: Tasks,
    catalog: CatalogHandle,
    names: Arc<Names>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    admission: Arc<Admission>,
    /// The jobs that this node is running, by the names of their records.
    running: Mutex<BTreeSet<Name>>,
}

impl Folders {
    pub fn new(
        handles: &Handles,
        catalog: CatalogHandle,
        names: Arc<Names>,
        reader: Arc<Reader>,
        writer: Arc<Writer>,
        admission: Arc<Admission>,
    ) -> Self {
        let Handles { me, store, tasks, .. } = handles.clone();
        Self { me, store, tasks, catalog, names, reader, writer, admission, running: Mutex::default() }
    }

    pub async fn change_folder(
        self: &Arc<Self>,
        work: FolderWork,
        by: Option<CallerId>,
    ) -> Result<FolderStream, WriteError> {
        if let Some(to) = work.to()
            && to.as_str().starts_with(work.from().as_str())
        {
            return Err(WriteError::IntoItself { from: work.from().clone(), to: to.clone() });
        }
        self.names.sync().await?;
        if let Some(to) = work.to() {
            self.admission.admit_folder(work.from(), to, matches!(work, FolderWork::Move { .. })).await?;
        }
        let mut job = Job::new(work, by)?;
        let seen = self.store.catalog().seen().await?;
        let mut begun = self.begin_job(&mut job, &seen).await?;
        let (sender, mut receiver) = mpsc::channel(WAITING);
        let (this, mut listener) = (self.clone(), Listener(Some(sender)));
        self.tasks.spawn(async move {
            // Somebody else does just this: what is left then is little.
            while !begun && listener.0.is_some() {
                let total = this.store.catalog().count(job.work.from().as_str()).await.unwrap_or_default();
                listener.tell(FolderLine::Progress { done: 0, total }).await;
                tokio::time::sleep(WAIT + Duration::from_millis(fastrand::u64(..256))).await;
                begun = match this.begin_job(&mut job, &seen).await {
                    Ok(begun) => begun,
                    Err(error) => {
                        return warn!(%error, folder = %job.work.from(), "a folder operation did not start");
                    }
                };
            }
            if begun {
                this.run_job(job, seen, listener).await;
            }
        });
        Ok(Box::pin(stream::poll_fn(move |cx| receiver.poll_recv(cx))))
    }

    async fn do_job(&self, mut job: Job, seen: Seen, mut listener: Listener) {
        let from = job.work.from().clone();
        let done = match self.change_names(&mut job, &seen, &mut listener).await {
            Ok(total) => self.end_job(&job).await.map(|()| total),
            // It stays written down. Where it is another node's by now, a client that asks again is told how that one gets on.
            Err(error) => Err(error),
        };
        match done {
            Ok(total) => listener.tell(total).await,
            Err(error) => {
                warn!(%error, folder = %from, "a folder operation was interrupted and will be resumed")
            }
        }
    }

    /// Does all there is to do, as long as this node runs and the job is its own.
    async fn change_names(
        &self,
        job: &mut Job,
        seen: &Seen,
        listener: &mut Listener,
    ) -> Result<FolderLine, WriteError> {
        let from = job.work.from().to_string();
        let total = self.store.catalog().count(&from).await?;
        let (mut done, mut failed, mut told, mut looked) = (0, 0, Instant::now(), Instant::now());
        loop {
            let page = self.store.catalog().list(from.clone(), None, job.after.clone(), PAGE).await?;
            let heads = page.files.into_iter().map(|listed| listed.head);
            let mut names = heads.filter(|head| seen.contains(&head.dot)).map(|head| head.name);
            let mut under_way = FuturesUnordered::new();
            loop {
                while under_way.len() < AT_ONCE
                    && let Some(name) = names.next()
                {
                    under_way.push(self.change_name(job, seen, name));
                }
                let Some((name, result)) = under_way.next().await else { break };
                // After standing still it may be another node's.
                if looked.elapsed() >= LOOKED_EVERY {
                    looked = Instant::now();
                    if !self.is_ours(job).await? {
                        return Err(WriteError::Busy(job.work.from().clone()));
                    }
                }
                match result {
                    Ok(()) => done += 1,
                    Err(error) => {
                        failed += 1;
                        listener.tell(FolderLine::Failed { name, problem: error.to_string() }).await;
                    }
                }
                if told.elapsed() >= TOLD_EVERY {
                    told = Instant::now();
                    listener.tell(FolderLine::Progress { done, total }).await;
                }
            }
            drop(under_way);
            job.after = page.next;
            if job.after.is_none() {
                return Ok(FolderLine::Total { done, failed });
            }
            self.write_down(job, None, true).await?;
        }
    }

    async fn change_name(&self, job: &Job, seen: &Seen, name: Name) -> (Name, Result<(), WriteError>) {
        let mut result = self.change(job, seen, &name).await;
        for _ in 1..TRIES {
            // Whether it was done after all shows when it is looked at again.
            if !matches!(
                result,
                Err(WriteError::NoQuorum { .. }
                    | WriteError::Unknown { .. }
                    | WriteError::HalfMoved { .. }
                    | WriteError::TimedOut(_))
            ) {
                break;
            }
            result = self.change(job, seen, &name).await;
        }
        (name, result)
    }

    async fn change(&self, job: &Job, seen: &Seen, name: &Name) -> Result<(), WriteError> {
        // What the name holds now: since it was listed it may have been deleted, or written anew.
        let mut survivors = match self.names.find(name, Consistency::Majority).await {
            Err(ReadError::NotFound(_)) => return Ok(()),
            found => found?.survivors,
        };
        let Some(to) = job.work.to() else {
            for version in survivors.iter().filter(|version| seen.contains(&version.dot)) {
                self.end_version(name, version.dot, job.by.clone()).await?;
            }
            return Ok(());
        };
        if survivors.iter().any(|version| !seen.contains(&version.dot)) {
            return Ok(());
        }
        let to = format!("{to}{}", &name.as_str()[job.work.from().as_str().len()..]);
        let to: Name = to.parse()?;
        if let FolderWork::Copy { .. } = job.work {
            let version = survivors.pop().filter(|_| survivors.is_empty());
            let version = version.ok_or_else(|| WriteError::Conflicted(name.to_string()))?;
            return self.copy_version(version, to, seen, job.by.clone()).await;
        }
        let durability = Durability::Quorum;
        let mut precondition = Precondition::Absent;
        loop {
            let done = self
                .writer
                .relocate(&survivors, name, to.clone(), precondition, durability, job.by.clone())
                .await;
            return match done {
                // Somebody deleted it, or moved it, since it was read.
                Ok(_) | Err(WriteError::NotFound(_)) => Ok(()),
                Err(WriteError::PreconditionFailed { .. }) if precondition == Precondition::Absent => {
                    // Nothing is lost where the same is there already.
                    let there = self.names.head(&to).await?;
                    if !to.is_folder() && survivors.iter().any(|version| version.content != there.content) {
                        return Err(WriteError::Taken(to));
                    }
                    precondition = Precondition::Head(there.dot);
                    continue;
                }
                Err(WriteError::PreconditionFailed { .. }) => Err(WriteError::Taken(to)),
                Err(error) => Err(error),
            };
        }
    }

    /// Writes what a version has under a name at which nothing is, nor was deleted since `seen`: a node that died may have come so
    /// far, and somebody else deleted what it wrote.
    async fn copy_version(
        &self,
        version: Version,
        to: Name,
        seen: &Seen,
        by: Option<CallerId>,
    ) -> Result<(), WriteError> {
        let read = Command::Read { name: to.clone(), least: Consistency::Majority };
        let there = match self.catalog.command(read).await? {
            Outcome::Read { survivors, .. } => survivors,
            // What was deleted there is not known, so nothing is written.
            other => return Err(refused(other, &to)),
        };
        if head(&there).is_none() && !is_to_copy(&there, |dot| seen.contains(dot)) {
            return Ok(());
        }
        let content = version.content.clone();
        let chunks = content.as_ref().map_or(0, |content| content.chunks);
        let copy = WriteRequest {
            name: to.clone(),
            pieces: vec![Piece::Whole(Source::Version(Box::new(version)))],
            description: None,
            precondition: Precondition::Absent,
            durability: Durability::Quorum,
            sums: None,
        };
        // Who stood still looks again before it writes.
        let within = COPIED_WITHIN + Duration::from_millis(chunks.saturating_mul(5));
        let copying =
            tokio::time::timeout(within, self.writer.write(copy, Options { by, ..Options::default() }));
        match copying.await.unwrap_or(Err(WriteError::TimedOut(within))) {
            Err(WriteError::PreconditionFailed { .. }) => {
                let is_there = to.is_folder() || self.names.head(&to).await?.content == content;
                if is_there { Ok(()) } else { Err(WriteError::Taken(to)) }
            }
            done => done.map(drop),
        }
    }

    /// Deletes a version and nothing newer, if it is there.
    async fn end_version(&self, name: &Name, dot: Dot, by: Option<CallerId>) -> Result<(), WriteError> {
        match self.writer.delete(name, Some(dot), Precondition::None, Durability::Quorum, by).await {
            Err(WriteError::NotFound(_)) => Ok(()),
            done => done,
        }
    }
}
