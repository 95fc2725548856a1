//! Everything durable of a node: chunk files, and SQLite for the rest.
//!
//! One thread writes to the database, in transactions that many callers share; a few read-only
//! connections answer queries. No async thread waits for a file or runs SQL. Invariants:
//!
//! - What a call has answered survives a power cut: files and folders are synced, then the row is
//!   committed with `synchronous=FULL`, then the answer leaves.
//! - A chunk is vouched for only while its row says so; its file was whole when the row was written.
//! - After a failed commit nothing is written any more, and every caller is told; save where the disk is
//!   merely full: then what was to be said waits for what it depends on, and all else is refused aloud.
//!
//! The store decides nothing about replicas, versions or membership.

mod blocks;
mod capacity;
mod catalog;
mod check;
mod chunks;
mod cluster;
mod columns;
mod commit_times;
mod direct;
mod disk_quota;
mod error;
mod file_system;
mod files;
mod holdings;
mod incoming;
mod open;
mod packs;
mod queue;
mod quotas;
mod references;
mod release;
mod rescue;
mod room;
mod schema;
mod scrub;
mod small;
mod writer;

#[cfg(test)]
mod tests;
#[cfg(test)]
pub(crate) use tests::founder;

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::Sender;

use kepler_protocol::catalog::seen::Seen;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::replica::{self, Input, Output};
use kepler_protocol::time::Instant;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use rusqlite::Connection;
use tokio::sync::{OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::task::JoinHandle;
use tracing::warn;

pub use catalog::{Listed, Page};
pub use chunks::{Entry, Held};
pub use direct::ALIGNMENT;
pub use error::{DatabaseError, DiskError, OpenError, ReadError, WriteError};
pub use file_system::FileSystem;
pub use files::replace_file;
pub use incoming::Incoming;
pub use open::{Config, Opened};
pub use queue::{DueRow, QueueState};
pub use references::Kept;
pub use room::{Room, Usage};
pub use scrub::{Looked, ScrubStep, Unreadable};

use files::Layout;

use crate::clock::Clock;

/// The most queries at once, and read-only connections at the start.
const READERS: usize = 4;

/// Read-only connections kept open: file operations look rows up too, more of them at once.
const MAX_READERS: usize = 16;

/// The most file operations at once.
const DISK_SLOTS: usize = 32;

/// Locks that keep operations on one chunk's file apart; different chunks rarely share one.
const STRIPES: usize = 1_024;

/// The most jobs that wait for the writer.
const MAX_JOBS: usize = 2_048;

/// The most inputs that wait for the replica.
const MAX_INPUTS: usize = 4_096;

/// A data directory in use. Cheap to clone; the directory is released after [`Store::close`], or some
/// time after the last clone is gone.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    layout: Layout,
    file_system: FileSystem,
    min_free: u64,
    capacity: capacity::Capacity,
    packs: packs::Packs,
    clock: Clock,
    sender: Sender<Message>,
    jobs: Arc<Semaphore>,
    inputs: Arc<Semaphore>,
    stopped: watch::Receiver<Stopped>,
    room: watch::Receiver<Room>,
    /// Read-only connections that nobody uses now; none once the store is closed.
    readers: Mutex<Option<Vec<Connection>>>,
    queries: Arc<Semaphore>,
    disk: Arc<Semaphore>,
    opened: blocks::OpenFiles,
    stripes: Vec<Arc<tokio::sync::Mutex<()>>>,
    leases: Mutex<queue::Leases>,
    /// The versions that survived when what is held began to be read, while it is.
    live: Mutex<Option<Arc<Seen>>>,
    /// How often references were found to be in doubt.
    doubts: AtomicU64,
    has_quotas: AtomicBool,
    /// The check of the database goes on until this is dropped, when the store closes.
    checking: Mutex<Option<Sender<Infallible>>>,
    meters: Meters,
}

/// What the store counts, for metrics; clones count together.
#[derive(Clone, Debug)]
pub struct Meters {
    /// Transactions committed that changed something.
    pub commits: Counter,
    /// Seconds that making a chunk's file or a transaction durable took.
    pub sync_seconds: Histogram,
    /// How long the latest transactions took to commit.
    pub commit_times: Arc<parking_lot::Mutex<commit_times::CommitTimes>>,
    /// Commits that are to find a full disk.
    #[cfg(test)]
    planted: Arc<AtomicU64>,
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            commits: Counter::default(),
            sync_seconds: Histogram::new(exponential_buckets(0.0001, 2.0, 18)),
            commit_times: Arc::default(),
            #[cfg(test)]
            planted: Arc::default(),
        }
    }
}

/// Why the writer stopped, once it has.
type Stopped = Option<Arc<str>>;

/// Why it stopped where nothing went wrong.
const CLOSED: &str = "it was closed";

/// Who is told after the commit, or after the failure.
type Answer = oneshot::Sender<Result<(), DatabaseError>>;

/// Who is told what the replica says after a commit. It runs on the writer's thread, so it must not block.
type Outputs = Box<dyn FnMut(Vec<Output>) + Send>;

/// A unit of work with its own savepoint.
type Job = Box<dyn FnOnce(&Connection) -> Result<(), DatabaseError> + Send>;

/// What the writer takes from its channel. Permits are given back after the transaction.
enum Message {
    /// Without a permit what goes on in the background: it does not wait behind clients.
    Job(Job, Answer, Option<OwnedSemaphorePermit>),
    Replica(Box<replica::Config>, Outputs, Answer),
    Input(Box<Input>, OwnedSemaphorePermit),
    Close(oneshot::Sender<()>),
}

impl Store {
    /// The node's one clock: `CLOCK_BOOTTIME` since the store was opened.
    pub fn now(&self) -> Instant {
        self.inner.clock.now()
    }

    /// What is counted here.
    pub fn meters(&self) -> &Meters {
        &self.inner.meters
    }

    /// Runs `work` on a read-only connection, off the async threads.
    async fn query<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        self.blocking(&self.inner.queries, |store| store.read_now(work)).await
    }

    /// The same on a thread that may block.
    fn read_now<T>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError>,
    ) -> Result<T, DatabaseError> {
        let connection = match self.inner.readers.lock().as_mut() {
            Some(readers) => readers.pop(),
            None => return Err(self.why_stopped()),
        };
        let connection = match connection {
            Some(connection) => connection,
            None => schema::open_reader(&self.inner.layout.database())?,
        };
        let result = work(&connection);
        if let Some(readers) = self.inner.readers.lock().as_mut()
            && readers.len() < MAX_READERS
        {
            readers.push(connection);
        }
        if let Err(error) = &result
            && error.is_damage()
        {
            self.condemn(error.clone());
        }
        result
    }

    /// Stops the writer for damage that was found by reading: the next start sets the database aside. Blocks.
    fn condemn(&self, damage: DatabaseError) {
        let _ = self.execute_now(move |_| Err::<(), _>(damage));
    }

    /// Runs file work off the async threads, a bounded number of pieces at once.
    async fn on_disk<T: Send + 'static>(&self, work: impl FnOnce(&Self) -> T + Send + 'static) -> T {
        self.blocking(&self.inner.disk, work).await
    }

    /// Runs work on a thread that may block, once one of the slots is free.
    async fn blocking<T: Send + 'static>(
        &self,
        slots: &Arc<Semaphore>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> T {
        let permit = slots.clone().acquire_owned().await.expect("never closed");
        let store = self.clone();
        joined(tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work(&store)
        }))
        .await
    }

    fn stripe(&self, id: &ChunkId) -> Arc<tokio::sync::Mutex<()>> {
        let at = usize::try_from(id.key() % STRIPES as u64).expect("fewer stripes than addresses");
        self.inner.stripes[at].clone()
    }

    /// Runs work on the file of one chunk while nobody else does, to its end even if the caller gives
    /// up. The guard that comes back keeps others off until it is dropped.
    async fn alone_on_disk<T: Send + 'static>(
        &self,
        id: &ChunkId,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> (OwnedMutexGuard<()>, T) {
        let guard = self.stripe(id).lock_owned().await;
        self.on_disk(move |store| (guard, work(store))).await
    }

    /// Runs `work` in the writer's next transaction and answers after its commit.
    async fn execute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let permit = self.inner.jobs.clone().acquire_owned().await.expect("never closed");
        self.submit(work, Some(permit)).await
    }

    async fn submit<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<T, DatabaseError> {
        let (keep, mut kept) = oneshot::channel();
        let job = move |db: &Connection| -> Result<(), DatabaseError> {
            // Whoever asked may have gone away; what is committed stays.
            let _ = keep.send(work(db)?);
            Ok(())
        };
        let (answer, answered) = oneshot::channel();
        self.send(Message::Job(Box::new(job), answer, permit))?;
        answered.await.unwrap_or_else(|_| Err(self.why_stopped()))?;
        kept.try_recv().map_err(|_| self.why_stopped())
    }

    /// The same on a thread that may block, for work in the background.
    fn execute_now<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        futures::executor::block_on(self.submit(work, None))
    }

    /// Opens the replica, council and catalog of this node, on the writer's thread. It takes part in the writer's
    /// transactions, and `outputs` gets what it says only after the commit; it must not block. So the replica may promise
    /// and answer at once, as if memory were durable.
    ///
    /// # Errors
    /// The transaction failed; the store takes no more writes.
    pub async fn open_replica(
        &self,
        config: replica::Config,
        outputs: impl FnMut(Vec<Output>) + Send + 'static,
    ) -> Result<(), DatabaseError> {
        let (answer, answered) = oneshot::channel();
        self.send(Message::Replica(Box::new(config), Box::new(outputs), answer))?;
        answered.await.unwrap_or_else(|_| Err(self.why_stopped()))
    }

    /// Hands the replica an input; waits while 4,096 inputs wait already.
    ///
    /// # Errors
    /// The writer has stopped. An input that was taken just before is dropped without an output.
    pub async fn tell_replica(&self, input: Input) -> Result<(), DatabaseError> {
        let permit = self.inner.inputs.clone().acquire_owned().await.expect("never closed");
        self.send(Message::Input(Box::new(input), permit))
    }

    /// Hands the replica an input without waiting; whether there was room for it.
    ///
    /// # Errors
    /// The writer has stopped.
    pub fn try_tell_replica(&self, input: Input) -> Result<bool, DatabaseError> {
        let Ok(permit) = self.inner.inputs.clone().try_acquire_owned() else { return Ok(false) };
        self.send(Message::Input(Box::new(input), permit)).map(|()| true)
    }

    /// How much room the database has now.
    pub fn room(&self) -> Room {
        *self.inner.room.borrow()
    }

    /// Why the disk is too slow for writes at the moment, if it is.
    pub fn stall(&self) -> Option<String> {
        let took = self.meters().commit_times.lock().stalled(self.now())?;
        Some(format!("its disk is too slow for writes: a commit takes {} s or more", took.as_secs()))
    }

    /// Returns once the disk has no room for what the replica writes, at once if that is so already.
    pub async fn stuck(&self) {
        let mut room = self.inner.room.clone();
        if room.wait_for(|room| *room == Room::Nothing).await.is_err() {
            std::future::pending::<()>().await; // The writer has ended, and says so itself.
        }
    }

    /// Waits until the store takes no more writes, and says why.
    pub async fn stopped(&self) -> Arc<str> {
        let mut stopped = self.inner.stopped.clone();
        let reason = stopped.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| CLOSED.into())
    }

    /// Commits what waits, closes the database and releases the directory.
    pub async fn close(&self) {
        drop(self.inner.checking.lock().take());
        // The last connection that can write removes the log, if no other is open.
        drop(self.inner.readers.lock().take());
        let (answer, answered) = oneshot::channel();
        if self.inner.sender.send(Message::Close(answer)).is_ok() {
            let _ = answered.await;
        }
    }

    fn send(&self, message: Message) -> Result<(), DatabaseError> {
        if self.failure().is_some() {
            return Err(self.why_stopped());
        }
        self.inner.sender.send(message).map_err(|_| self.why_stopped())
    }

    /// Why the store takes no more writes, if it does not.
    fn failure(&self) -> Stopped {
        self.inner.stopped.borrow().clone()
    }

    fn why_stopped(&self) -> DatabaseError {
        DatabaseError::Stopped(self.failure().unwrap_or_else(|| CLOSED.into()))
    }
}

/// Runs work on a thread of its own. Where it fails, the log says `failed` and why.
fn in_background(
    thread: &str,
    failed: &'static str,
    work: impl FnOnce() -> anyhow::Result<()> + Send + 'static,
) {
    let work = move || work().unwrap_or_else(|error| warn!("{failed}: {error:#}"));
    if let Err(error) = std::thread::Builder::new().name(thread.into()).spawn(work) {
        warn!("{failed}: {error}");
    }
}

/// What a task comes to; if it panicked, so does this one.
async fn joined<T>(task: JoinHandle<T>) -> T {
    match task.await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is going down: nobody waits for the result.
            Err(_) => std::future::pending().await,
        },
    }
}
