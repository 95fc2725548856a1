//! Access to SQLite: queries on read-only connections, and jobs and replica inputs for the one thread that writes.

pub(crate) mod activity;
pub(crate) mod columns;
pub(crate) mod commit_times;
pub(crate) mod migrations;
pub(crate) mod page_copy;
pub(crate) mod positions;
pub(crate) mod schema;
pub mod steps;
pub(crate) mod system_calls;
#[cfg(test)]
pub(crate) mod trace;

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::Sender;

use kepler_base::clock::Clock;
use kepler_members::replica;
use kepler_members::replica::{Input, Output};
use kepler_types::time::Instant;
use parking_lot::Mutex;
use rusqlite::Connection;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use self::positions::Positions;
use crate::error::DatabaseError;
use crate::threads::Slots;

/// The most queries at once, and the read-only connections that are opened at the start.
const READERS: usize = 4;

/// The most idle read-only connections. File operations look rows up too, and more of them run at once.
const MAX_READERS: usize = 16;

/// The page cache of each. Reads of many small files fill them all, and every commit empties them, so more would gain little.
const READER_CACHE_KIB: i32 = 1_024;

/// The most jobs that wait for the writer.
const MAX_JOBS: usize = 2_048;

/// The most inputs that wait for the replica. Each request in a peer's batch counts.
const MAX_INPUTS: usize = 4_096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Room {
    /// Enough.
    #[default]
    Enough,
    /// The ballast was deleted: work in progress finishes, and only work that frees space may start.
    Low,
    /// Nothing can be written: the machine waits.
    Nothing,
}

/// Why the writer stopped, once it has.
pub(crate) type StopReason = Option<Arc<str>>;

/// The reason for an orderly stop.
pub(crate) const CLOSED: &str = "it was closed";

/// Receives a job's outcome after the commit or the failure.
pub(crate) type Answer = oneshot::Sender<Result<(), DatabaseError>>;

/// Receives the replica's outputs after a commit. It runs on the writer's thread, so it must not block.
pub(crate) type Outputs = Box<dyn FnMut(Vec<Output>) + Send>;

/// The statements of a job.
pub(crate) type Work = Box<dyn FnOnce(&Connection) -> Result<(), DatabaseError> + Send>;

/// A unit of work that is committed whole or not at all.
pub(crate) struct Job {
    pub work: Work,
    pub isolation: Isolation,
}

/// What is rolled back if a job fails after its first write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Isolation {
    /// Only this job. For that, SQLite copies every page before the job changes it.
    Savepoint,
    /// All jobs of the transaction so far.
    Transaction,
}

/// What the writer takes from its channel. Permits are given back after the transaction.
pub(crate) enum Message {
    /// Background jobs have no permit, so that they do not wait behind clients.
    Job(Job, Answer, Option<OwnedSemaphorePermit>),
    Replica(Box<replica::Config>, Outputs, Answer),
    /// With the time at which it was queued.
    Input(Box<Input>, Instant, OwnedSemaphorePermit),
    Close(oneshot::Sender<()>),
}

/// The channels to and from the writer's thread.
pub(crate) struct WriterLink {
    pub sender: Sender<Message>,
    pub stopped: watch::Receiver<StopReason>,
    pub room: watch::Receiver<Room>,
    pub positions: Positions,
}

/// The node's SQLite database; cheap to clone.
#[derive(Clone)]
pub struct Database {
    inner: Arc<Inner>,
}

struct Inner {
    path: PathBuf,
    clock: Clock,
    sender: Sender<Message>,
    jobs: Arc<Semaphore>,
    inputs: Arc<Semaphore>,
    stopped: watch::Receiver<StopReason>,
    room: watch::Receiver<Room>,
    positions: Positions,
    /// Idle read-only connections; `None` once the database is closed.
    readers: Mutex<Option<Vec<Connection>>>,
    queries: Slots,
    /// Dropping it ends the background check.
    checking: Mutex<Option<Sender<Infallible>>>,
}

/// Opens the read-only connections that a [`Database`] starts with.
pub(crate) fn open_readers(path: &Path) -> rusqlite::Result<Vec<Connection>> {
    (0..READERS).map(|_| open_pooled_reader(path)).collect()
}

fn open_pooled_reader(path: &Path) -> rusqlite::Result<Connection> {
    let connection = schema::open_reader(path)?;
    connection.pragma_update(None, "cache_size", -READER_CACHE_KIB)?;
    Ok(connection)
}

impl Database {
    pub(crate) fn new(
        path: PathBuf,
        clock: Clock,
        readers: Vec<Connection>,
        WriterLink { sender, stopped, room, positions }: WriterLink,
        checking: Sender<Infallible>,
    ) -> Self {
        let inner = Inner {
            path,
            clock,
            sender,
            jobs: Arc::new(Semaphore::new(MAX_JOBS)),
            inputs: Arc::new(Semaphore::new(MAX_INPUTS)),
            stopped,
            room,
            positions,
            readers: Mutex::new(Some(readers)),
            queries: Slots::new(READERS),
            checking: Mutex::new(Some(checking)),
        };
        Self { inner: Arc::new(inner) }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.inner.path
    }

    pub(crate) fn clock(&self) -> Clock {
        self.inner.clock
    }

    pub(crate) fn now(&self) -> Instant {
        self.inner.clock.now()
    }

    /// A handle that does not keep the database open.
    pub(crate) fn downgrade(&self) -> impl Fn() -> Option<Self> + Send + use<> {
        let inner = Arc::downgrade(&self.inner);
        move || Some(Self { inner: inner.upgrade()? })
    }

    /// Runs `work` on a read-only connection, off the async threads.
    pub(crate) async fn query<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let this = self.clone();
        self.inner.queries.run(move || this.read_now(work)).await
    }

    /// Like [`Database::query`], on the calling thread.
    pub(crate) fn read_now<T>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError>,
    ) -> Result<T, DatabaseError> {
        let connection = match self.inner.readers.lock().as_mut() {
            Some(readers) => readers.pop(),
            None => return Err(self.why_stopped()),
        };
        let connection = match connection {
            Some(connection) => connection,
            None => open_pooled_reader(&self.inner.path)?,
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
    pub(crate) fn condemn(&self, damage: DatabaseError) {
        let _ = self.execute_now(move |_| Err::<(), _>(damage));
    }

    /// Runs `work` in the writer's next transaction and answers after its commit.
    pub(crate) async fn execute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let permit = self.inner.jobs.clone().acquire_owned().await.expect("never closed");
        self.submit(work, Isolation::Savepoint, Some(permit)).await
    }

    /// Like [`Database::execute`], for the frequent jobs of a client's write, which fail only if the database does. `work`
    /// must not use the catalog's tables or quotas: it runs before their buffered writes, and unknown to their cache.
    pub(crate) async fn execute_without_savepoint<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        let permit = self.inner.jobs.clone().acquire_owned().await.expect("never closed");
        self.submit(work, Isolation::Transaction, Some(permit)).await
    }

    pub(crate) fn positions(&self) -> &Positions {
        &self.inner.positions
    }

    async fn submit<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
        isolation: Isolation,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Result<T, DatabaseError> {
        let (keep, mut kept) = oneshot::channel();
        let job = move |db: &Connection| -> Result<(), DatabaseError> {
            // The caller may have given up; the work is committed all the same.
            let _ = keep.send(work(db)?);
            Ok(())
        };
        let (answer, answered) = oneshot::channel();
        self.send(Message::Job(Job { work: Box::new(job), isolation }, answer, permit))?;
        answered.await.unwrap_or_else(|_| Err(self.why_stopped()))?;
        kept.try_recv().map_err(|_| self.why_stopped())
    }

    /// Like [`Database::execute`], for a background thread. It blocks, and does not queue behind clients.
    pub(crate) fn execute_now<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Connection) -> Result<T, DatabaseError> + Send + 'static,
    ) -> Result<T, DatabaseError> {
        futures::executor::block_on(self.submit(work, Isolation::Savepoint, None))
    }

    /// Opens the replica, council and catalog of this node, on the writer's thread. It takes part in the writer's
    /// transactions, and `outputs` gets its messages only after the commit, so the replica can act as if its memory were
    /// durable. `outputs` must not block.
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
        self.send(Message::Input(Box::new(input), self.now(), permit))
    }

    /// Hands the replica an input without waiting; whether there was room for it.
    ///
    /// # Errors
    /// The writer has stopped.
    pub fn try_tell_replica(&self, input: Input) -> Result<bool, DatabaseError> {
        let weight = u32::try_from(input.weight()).unwrap_or(u32::MAX);
        let Ok(permit) = self.inner.inputs.clone().try_acquire_many_owned(weight) else { return Ok(false) };
        self.send(Message::Input(Box::new(input), self.now(), permit)).map(|()| true)
    }

    pub fn room(&self) -> Room {
        *self.inner.room.borrow()
    }

    /// Returns once the disk has no room for what the replica writes, at once if that is so already.
    pub async fn stuck(&self) {
        let mut room = self.inner.room.clone();
        if room.wait_for(|room| *room == Room::Nothing).await.is_err() {
            std::future::pending::<()>().await; // The writer has ended, and says so itself.
        }
    }

    /// Waits until the store takes no more writes, and says why.
    pub(crate) async fn stopped(&self) -> Arc<str> {
        let mut stopped = self.inner.stopped.clone();
        let reason = stopped.wait_for(Option::is_some).await.ok().and_then(|reason| reason.clone());
        reason.unwrap_or_else(|| CLOSED.into())
    }

    /// Commits the waiting writes, closes the database and releases the directory.
    pub(crate) async fn close(&self) {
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
    pub(crate) fn failure(&self) -> StopReason {
        self.inner.stopped.borrow().clone()
    }

    fn why_stopped(&self) -> DatabaseError {
        DatabaseError::Stopped(self.failure().unwrap_or_else(|| CLOSED.into()))
    }
}
