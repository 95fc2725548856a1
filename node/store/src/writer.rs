//! The one thread that writes to the database.
//!
//! All waiting jobs and inputs of the replica go into one transaction (group commit), but for inputs that only read: they have
//! one of their own, before. Invariants:
//!
//! - Nothing is answered and no output of the replica leaves before the commit that it depends on.
//! - A job that fails leaves nothing. Its [`Isolation`] says whether earlier jobs fail with it. The replica never does.
//! - A failed commit, a storage error of the replica or damage found in the database stops the
//!   writer for good: all that waits and all that comes is told so, and nothing more is written.

mod batch;
mod inbox;
mod room;

use std::fs::File;
use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::Clock;
use kepler_catalog::storage;
use kepler_members::replica::{Output, Replica};
use kepler_types::time::Instant;
use rusqlite::Connection;
use tokio::sync::{oneshot, watch};
use tracing::{debug, error, warn};

use self::batch::{Batch, Failure};
use self::inbox::{Inbox, Next};
use crate::Meters;
use crate::catalog::{CatalogMemory, SqlStorage};
use crate::chunks::blobs::Packs;
use crate::chunks::restored;
use crate::database::columns::set_meta;
use crate::database::positions::Positions;
use crate::database::{CLOSED, Isolation, Job, Message, Outputs, Room, StopReason, Work, WriterLink};
use crate::disks::space::ballast::restore_ballast;
use crate::disks::space::capacity::Capacity;
use crate::disks::space::measure::held_bytes;
use crate::disks::space::spare::Spare;
use crate::error::DatabaseError;
use crate::layout::Layout;

/// How often running time is kept on disk while nothing else is written. A crash loses at most this much of a grace period.
pub(crate) const IDLE_TICK: Duration = Duration::from_secs(300);

/// How often running time is kept on disk while other things are written.
const BUSY_TICK: Duration = Duration::from_secs(1);

/// A transaction takes no further message after this time, so that slow reads do not add up before anything is answered.
const LONGEST_BATCH: Duration = Duration::from_millis(250);

pub(crate) struct Writer {
    connection: Connection,
    clock: Clock,
    inbox: Inbox,
    /// Council and catalog. An error of their storage stops the writer.
    replica: Option<(Replica, Outputs)>,
    memory: CatalogMemory,
    stopped: watch::Sender<StopReason>,
    ticked: Duration,
    /// Since when jobs have changed rows without the mark being raised.
    unmarked_since: Option<Instant>,
    parts: Parts,
    room: watch::Sender<Room>,
    positions: Positions,
    spare: Spare,
    // On the data directory: released when the thread ends, after the last write.
    lock: File,
    /// The mark that the lock file has.
    noted_mark: Option<u64>,
}

/// What the thread shares with the rest of the store.
pub(crate) struct Parts {
    pub(crate) layout: Layout,
    pub(crate) meters: Meters,
    pub(crate) capacity: Capacity,
    pub(crate) packs: Packs,
}

impl Writer {
    pub(crate) fn start(
        connection: Connection,
        clock: Clock,
        lock: File,
        parts: Parts,
    ) -> std::io::Result<WriterLink> {
        let (sender, receiver) = std::sync::mpsc::channel();
        let (stopped, watched) = watch::channel(None);
        let (room, watched_room) = watch::channel(Room::Enough);
        if !restore_ballast(&parts.layout) {
            warn!("the disk is full: accepting only deletes until space is freed");
            room.send_replace(Room::Low);
        }
        let positions = Positions::default();
        let writer = Self {
            connection,
            clock,
            inbox: Inbox::new(receiver),
            replica: None,
            memory: CatalogMemory::default(),
            stopped,
            ticked: clock.running(),
            unmarked_since: None,
            parts,
            room,
            positions: positions.clone(),
            spare: Spare::new(),
            lock,
            noted_mark: None,
        };
        std::thread::Builder::new().name("store-writer".into()).spawn(move || writer.run())?;
        Ok(WriterLink { sender, stopped: watched, room: watched_room, positions })
    }

    fn run(mut self) {
        while self.inbox.wait(self.patience(), self.replica.is_some()) {
            self.look_for_room();
            let reads = self.inbox.has_reading();
            let idle = !self.inbox.has_others();
            let closing = if reads { self.batch(Inbox::next_reading) } else { None };
            let more = closing.is_none() && !(reads && idle);
            if let Some(closing) = if more { self.batch(Inbox::next) } else { closing } {
                self.close();
                self.stopped.send_replace(Some(CLOSED.into()));
                drop(self);
                let _ = closing.send(());
                return;
            }
            self.give_back(!reads && idle);
        }
        self.close();
    }

    /// How long to wait for the next message.
    fn patience(&self) -> Duration {
        if self.stopped.borrow().is_some() {
            return IDLE_TICK;
        }
        let most = if *self.room.borrow() == Room::Enough { IDLE_TICK } else { room::LOOK_FOR_ROOM };
        let most = self.spare.patience().map_or(most, |patience| patience.min(most));
        self.replica_due().map_or(most, |at| at.since(self.clock.now()).min(most))
    }

    /// When the replica has something to do by itself next.
    fn replica_due(&self) -> Option<Instant> {
        self.replica.as_ref().and_then(|(replica, _)| replica.poll_timeout())
    }

    /// One transaction of what `next` has. Returns whom to tell that the store is closed, if that was asked.
    fn batch(&mut self, next: Next) -> Option<oneshot::Sender<()>> {
        let mut batch = Batch::default();
        let changes = self.connection.total_changes();
        let stopped = self.stopped.borrow().clone();
        let outcome = match stopped {
            None => self.transact(next, &mut batch),
            Some(reason) => {
                self.refuse(next, &mut batch);
                Err(Failure::Batch(DatabaseError::Stopped(reason)))
            }
        };
        self.memory.end_transaction();
        // What the replica has to say may leave.
        let committed = matches!(outcome, Ok(()) | Err(Failure::Jobs(_)));
        self.parts.meters.touched.extend(batch.touched);
        let outcome = outcome.map_err(|failure| {
            // What cannot be rolled back is never committed either: the connection is not used again.
            self.roll_back();
            match failure {
                Failure::Batch(error) | Failure::Jobs(error) => error,
                Failure::Fatal(error) => self.stop(&error),
            }
        });
        if self.parts.capacity.most().is_some()
            && self.connection.total_changes() != changes
            && let Ok(held) = held_bytes(&self.connection)
        {
            self.parts.capacity.set_held(held);
        }
        for (answer, result) in batch.jobs {
            let _ = answer.send(outcome.clone().and(result));
        }
        for answer in batch.opened {
            let _ = answer.send(if committed { Ok(()) } else { outcome.clone() });
        }
        if committed
            && batch.stepped
            && let Some((replica, outputs)) = &mut self.replica
        {
            let mark = replica.council().mark();
            if self.noted_mark != Some(mark) && restored::note_mark(&self.lock, mark).is_ok() {
                self.noted_mark = Some(mark);
            }
            let said: Vec<Output> = std::iter::from_fn(|| replica.poll_output()).collect();
            if !said.is_empty() {
                outputs(said);
            }
        }
        batch.closing
    }

    fn transact(&mut self, next: Next, batch: &mut Batch) -> Result<(), Failure> {
        let changes = self.connection.total_changes();
        let started = self.clock.now();
        if let Err(error) = self.begin(started) {
            self.refuse(next, batch);
            return Err(self.judge(error, batch));
        }
        let mut taken = 0;
        while taken < inbox::MOST
            && batch.closing.is_none()
            && let Some(message) = next(&mut self.inbox)
        {
            self.take(message, batch)?;
            taken += 1;
            if self.clock.now().since(started) >= LONGEST_BATCH {
                break;
            }
        }
        // What becomes due meanwhile waits for the next transaction: what the replica has said by then leaves first.
        if self.replica_due().is_some_and(|at| at <= started) {
            self.step(batch, |replica, storage, now| replica.handle_timeout(storage, now))?;
        }
        self.flush()?;
        let has_work = self.connection.total_changes() != changes;
        self.raise_mark(batch, has_work)?;
        self.tick(has_work).map_err(|error| self.judge(error, batch))?;
        let busy = self.connection.total_changes() != changes;
        let times = self.parts.meters.commit_times.clone();
        if busy {
            times.lock().begin(self.clock.now());
        }
        let committed = self.commit();
        let took = busy.then(|| times.lock().end(self.clock.now()));
        if has_work {
            self.parts.meters.activity.note();
        }
        match committed {
            Ok(()) => {}
            Err(DatabaseError::Full) if batch.stepped => return self.write_again(batch),
            Err(error) => return Err(self.judge(error, batch)),
        }
        if let Some(took) = took {
            self.parts.meters.commits.inc();
            self.parts.meters.sync_seconds.observe(took.as_secs_f64());
        }
        Ok(())
    }

    /// Raises the mark at once for the catalog's writes, and within [`IDLE_TICK`] for those of jobs. Every member makes a
    /// new mark durable, so one for each step of a scrub would keep all disks of the cluster busy.
    fn raise_mark(&mut self, batch: &mut Batch, has_changes: bool) -> Result<(), Failure> {
        let now = self.clock.now();
        let Some((replica, _)) = &mut self.replica else { return Ok(()) };
        let is_overdue = self.unmarked_since.is_some_and(|since| now.since(since) >= IDLE_TICK);
        if replica.raises_mark(self.memory.writes()) || is_overdue && *self.room.borrow() == Room::Enough {
            self.unmarked_since = None;
            self.step(batch, |replica, storage, _| replica.before_commit(storage))?;
            return self.flush();
        }
        if has_changes && !batch.jobs.is_empty() {
            self.unmarked_since.get_or_insert(now);
        }
        Ok(())
    }

    /// Has the replica take a step in the transaction, if there is one.
    fn step(
        &mut self,
        batch: &mut Batch,
        step: impl FnOnce(&mut Replica, &mut SqlStorage<'_>, Instant) -> storage::Result<()>,
    ) -> Result<(), Failure> {
        let Some((replica, _)) = &mut self.replica else { return Ok(()) };
        batch.stepped = true;
        let mut storage = SqlStorage::new(&self.connection, &mut self.memory);
        let stepped = step(replica, &mut storage, self.clock.now());
        batch.touched.append(&mut storage.touched);
        stepped.map_err(|error| Failure::Fatal(storage.cause(error)))
    }

    /// Runs the writes that the replica's steps have buffered.
    fn flush(&mut self) -> Result<(), Failure> {
        let mut storage = SqlStorage::new(&self.connection, &mut self.memory);
        storage.flush().map_err(|error| Failure::Fatal(storage.cause(error)))
    }

    fn begin(&mut self, now: Instant) -> Result<(), DatabaseError> {
        self.statement("BEGIN IMMEDIATE")?;
        Ok(self.memory.check_cache(&self.connection, now)?)
    }

    fn commit(&self) -> Result<(), DatabaseError> {
        #[cfg(any(test, feature = "planted"))]
        if self.parts.meters.planted_full() {
            self.roll_back();
            return Err(DatabaseError::Full);
        }
        self.parts.packs.sync()?;
        self.statement("COMMIT")?;
        self.parts.packs.commit();
        Ok(())
    }

    /// Ends the transaction, if one is open.
    fn roll_back(&self) {
        if !self.connection.is_autocommit() {
            let _ = self.connection.execute_batch("ROLLBACK");
        }
        self.parts.packs.roll_back();
        self.memory.clear_cache();
    }

    /// Does what a message asks for, in the transaction.
    fn take(&mut self, message: Message, batch: &mut Batch) -> Result<(), Failure> {
        match message {
            Message::Job(job, answer, permit) => {
                batch.permits.extend(permit);
                if job.isolation == Isolation::Savepoint {
                    self.memory.before_job();
                    if let Err(failure) = self.flush() {
                        // The job is answered with the failure of its batch.
                        batch.jobs.push((answer, Ok(())));
                        return Err(failure);
                    }
                }
                let result = self.run_job(job);
                batch.jobs.push((answer, result.clone()));
                match result {
                    Err(error) if error.is_damage() || error.is_io() => Err(self.judge(error, batch)),
                    Err(error) if self.connection.is_autocommit() => self.begin_again(batch, &error),
                    _ => Ok(()),
                }
            }
            Message::Replica(config, outputs, answer) => {
                batch.opened.push(answer);
                let mut storage = SqlStorage::new(&self.connection, &mut self.memory);
                let opened = Replica::open(*config, &mut storage, self.clock.now());
                let replica = opened.map_err(|error| Failure::Fatal(storage.cause(error)))?;
                self.replica = Some((replica, outputs));
                batch.stepped = true;
                Ok(())
            }
            Message::Input(input, queued_at, permit) => {
                batch.permits.push(permit);
                if input.is_expired(self.clock.now().since(queued_at)) {
                    debug!("dropped a request whose sender has given up");
                    return Ok(());
                }
                self.step(batch, |replica, storage, now| replica.handle(storage, now, *input))
            }
            Message::Close(answer) => {
                batch.closing = Some(answer);
                Ok(())
            }
        }
    }

    /// Runs a job. If it fails, the whole transaction may have been rolled back.
    fn run_job(&self, Job { work, isolation }: Job) -> Result<(), DatabaseError> {
        let changes = self.connection.total_changes();
        let place = self.parts.packs.end();
        let result = match isolation {
            Isolation::Savepoint => self.in_savepoint(work),
            Isolation::Transaction => work(&self.connection),
        };
        if result.is_err() {
            self.parts.packs.forget_from(place);
            if isolation == Isolation::Transaction && self.connection.total_changes() != changes {
                self.roll_back();
            }
        }
        result
    }

    fn in_savepoint(&self, work: Work) -> Result<(), DatabaseError> {
        self.statement("SAVEPOINT job")?;
        let result = work(&self.connection);
        if !self.connection.is_autocommit() {
            if result.is_err() {
                self.statement("ROLLBACK TO job")?;
            }
            self.statement("RELEASE job")?;
        }
        result
    }

    /// Continues a batch whose transaction a job has ended: its jobs so far fail, and the replica's writes are repeated.
    fn begin_again(&self, batch: &mut Batch, cause: &DatabaseError) -> Result<(), Failure> {
        self.roll_back();
        for (_, result) in &mut batch.jobs {
            *result = Err(cause.clone());
        }
        self.begin_with_journal().map_err(|error| self.judge(error, batch))
    }

    /// Begins a transaction with what the replica wrote in one that was rolled back.
    fn begin_with_journal(&self) -> Result<(), DatabaseError> {
        self.statement("BEGIN IMMEDIATE")?;
        Ok(self.memory.replay(&self.connection)?)
    }

    /// A batch in which the replica has not moved and the disk was merely full may be tried again.
    fn judge(&self, error: DatabaseError, batch: &Batch) -> Failure {
        match error {
            DatabaseError::Full if !batch.stepped => Failure::Batch(error),
            error => Failure::Fatal(error),
        }
    }

    fn tick(&mut self, busy: bool) -> Result<(), DatabaseError> {
        let running = self.clock.running();
        if running.saturating_sub(self.ticked) < if busy { BUSY_TICK } else { IDLE_TICK } {
            return Ok(());
        }
        self.ticked = running;
        set_meta(&self.connection, "running_millis", self.clock.running_millis())?;
        self.positions.store(&self.connection)?;
        Ok(restored::note_use(&self.connection)?)
    }

    fn statement(&self, sql: &str) -> Result<(), DatabaseError> {
        self.connection.prepare_cached(sql)?.execute([])?;
        Ok(())
    }

    /// Takes the messages that wait, without running them. They are told how the batch failed.
    fn refuse(&mut self, next: Next, batch: &mut Batch) {
        while let Some(message) = next(&mut self.inbox) {
            match message {
                Message::Job(_, answer, _) => batch.jobs.push((answer, Ok(()))),
                Message::Replica(.., answer) => batch.opened.push(answer),
                Message::Input(..) => {}
                Message::Close(answer) => {
                    batch.closing = Some(answer);
                    return;
                }
            }
        }
    }

    fn stop(&mut self, cause: &DatabaseError) -> DatabaseError {
        let reason: Arc<str> = cause.to_string().into();
        error!(error = %reason, "the store no longer accepts writes");
        if cause.is_damage() {
            // The next start sets the database aside. If even this fails, it is found damaged again.
            let _ = std::fs::write(self.parts.layout.suspect(), reason.as_bytes());
        }
        // Its memory may be ahead of the disk.
        self.replica = None;
        self.stopped.send_replace(Some(reason.clone()));
        DatabaseError::Stopped(reason)
    }

    fn store_marks(&mut self) -> Result<(), DatabaseError> {
        let Some((replica, _)) = &mut self.replica else { return Ok(()) };
        let transaction = self.connection.transaction()?;
        let mut memory = CatalogMemory::default();
        let mut storage = SqlStorage::new(&transaction, &mut memory);
        replica
            .before_stop(&mut storage)
            .and_then(|()| storage.flush())
            .map_err(|error| storage.cause(error))?;
        Ok(transaction.commit()?)
    }

    fn close(&mut self) {
        if self.stopped.borrow().is_some() {
            return;
        }
        if let Err(error) = self.store_marks() {
            warn!(%error, "the latest progress of the other members was not stored");
        }
        let closed = set_meta(&self.connection, "running_millis", self.clock.running_millis())
            .and_then(|()| restored::note_use(&self.connection))
            .and_then(|()| self.positions.store(&self.connection))
            .and_then(|()| set_meta(&self.connection, "clean", 1))
            .and_then(|()| self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(())));
        if let Err(error) = closed {
            error!(%error, "the database was not closed cleanly: the next start checks it");
        }
    }
}

impl Drop for Writer {
    /// Stops the store if the thread panics.
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.stopped.send_replace(Some("the writer failed unexpectedly".into()));
        }
    }
}
