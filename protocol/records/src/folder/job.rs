//! A running folder job: pages of names, several changes at a time, and a checkpoint after each page.
//!
//! Checkpoints are conditional writes, and the record is read once a second in between, so a node that was paused notices
//! soon that another one has taken over. Until then both work, which is harmless because every change is idempotent.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_catalog::seen::Seen;
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::record;
use kepler_types::record::{Encoding as _, StoredRecord};
use kepler_types::time::Instant;
use kepler_types::version::{Dot, head};

use super::change::change;
use super::window::{Window, weight};
use super::{FolderWork, JobRecord, OverwritePolicy, PartialMove};
use crate::procedure::{Call, CallError, ErrorKind, Failure, ListedName, Procedure, Reply, Step, error_kind};

/// Names between two checkpoints.
const PAGE: usize = 1_000;

/// The time between two checks of ownership.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Identifies an outstanding call of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CallId(u64);

/// The job's own calls, of which one is outstanding at a time. The others belong to changes.
const CONTROL: CallId = CallId(0);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Failed {
        name: Name,
        problem: String,
        /// See [`CallError::code`].
        code: Option<&'static str>,
    },
    /// The job is over and its record is deleted. This is the last event.
    Finished {
        /// Source names that this node has dealt with.
        done: u64,
        /// Names that stay as they were.
        failed: u64,
    },
}

/// A job that this node owns or is taking over.
#[derive(Debug)]
pub struct Job {
    name: Name,
    record: JobRecord,
    /// The version of the record that this node wrote last, or is about to replace.
    version: Dot,
    /// The record's `seen`, shared with the changes.
    seen: Arc<Seen>,
    state: State,
    pass: Pass,
    /// Whether a [`PartialMove`] of the same folders was found.
    is_retry: bool,
    checked_at: Instant,
    changes: BTreeMap<CallId, RunningChange>,
    window: Window,
    last_id: u64,
    done: u64,
    failed: u64,
    calls: VecDeque<(CallId, Call)>,
    events: VecDeque<Event>,
}

/// A change in flight.
#[derive(Debug)]
struct RunningChange {
    name: Name,
    weight: usize,
    change: Procedure<()>,
    started: Instant,
}

/// The control call that is outstanding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    TakingOver,
    /// Before the target is cleared: has an earlier attempt left files there?
    FindingPartialMove,
    /// Before the target is cleared: is there anything to put in its place?
    FindingSource,
    Listing,
    /// None; only changes are outstanding.
    Changing,
    CheckingOwner,
    Checkpointing,
    /// After a move: is anything left in the source?
    FindingRest,
    UpdatingPartialMove,
    Ending,
}

/// One walk over a folder: over the target to clear it, or over the source.
#[derive(Debug)]
struct Pass {
    work: Arc<FolderWork>,
    clears: bool,
    /// The rest of the current page.
    names: VecDeque<ListedName>,
    /// Where the next page begins.
    next: Option<String>,
}

impl Pass {
    fn new(work: FolderWork, clears: bool, after: Option<String>) -> Self {
        Self { work: Arc::new(work), clears, names: VecDeque::new(), next: after }
    }
}

impl Job {
    /// Runs a job whose record this node has just written as `version`.
    pub(super) fn start(name: Name, record: JobRecord, version: Dot, now: Instant) -> Self {
        let mut job = Self::new(name, record, version, now);
        job.prepare();
        job
    }

    /// Takes a job over. If several nodes try, one succeeds and the others fail on their first reply.
    ///
    /// # Errors
    /// The record cannot be written again.
    pub fn take_over(stored: StoredRecord<JobRecord>, node: NodeId, now: Instant) -> Result<Self, Failure> {
        let name = record::name_of::<JobRecord>(&stored.key)?;
        let mut job = Self::new(name, JobRecord { node, ..stored.value }, stored.version, now);
        job.write_record(State::TakingOver)?;
        Ok(job)
    }

    fn new(name: Name, record: JobRecord, version: Dot, now: Instant) -> Self {
        Self {
            name,
            version,
            seen: Arc::new(record.seen.clone()),
            state: State::Changing,
            pass: Pass::new(record.work.clone(), false, record.after.clone()),
            record,
            is_retry: false,
            checked_at: now,
            changes: BTreeMap::new(),
            window: Window::new(),
            last_id: CONTROL.0,
            done: 0,
            failed: 0,
            calls: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// The name of its record.
    pub const fn name(&self) -> &Name {
        &self.name
    }

    pub const fn work(&self) -> &FolderWork {
        &self.record.work
    }

    /// The caller that asked for it.
    pub const fn by(&self) -> Option<&CallerId> {
        self.record.by.as_ref()
    }

    /// The versions that it may touch.
    pub fn seen(&self) -> &Seen {
        &self.seen
    }

    /// Source names that this node has dealt with so far.
    pub const fn done(&self) -> u64 {
        self.done
    }

    /// The next call to perform. Calls may be performed concurrently.
    pub fn poll_call(&mut self) -> Option<(CallId, Call)> {
        self.calls.pop_front()
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Takes the result of a call.
    ///
    /// # Errors
    /// The job cannot continue on this node. Its record stays, so it will be resumed unless another node has finished it.
    pub fn handle_reply<E: CallError>(
        &mut self,
        now: Instant,
        id: CallId,
        result: Result<Reply, E>,
    ) -> Result<(), E> {
        match self.changes.remove(&id) {
            None => self.control(now, result)?,
            Some(mut running) => match running.change.resume(now, result) {
                Ok(Step::Call(call)) => {
                    self.changes.insert(id, running);
                    self.calls.push_back((id, call));
                }
                ended => self.finish_change(now, running, ended.err()),
            },
        }
        if self.state == State::Changing {
            self.advance(now)?;
        }
        Ok(())
    }

    fn finish_change(&mut self, now: Instant, running: RunningChange, error: Option<impl CallError>) {
        let RunningChange { name, weight, started, .. } = running;
        self.window.finish(weight, now.since(started));
        match error {
            None => self.done += u64::from(!self.pass.clears),
            Some(error) => {
                self.failed += 1;
                self.events.push_back(Event::Failed { name, problem: error.to_string(), code: error.code() });
            }
        }
    }

    fn control<E: CallError>(&mut self, now: Instant, result: Result<Reply, E>) -> Result<(), E> {
        // Deleting a record that is gone is a success.
        let is_gone = error_kind(&result) == Some(ErrorKind::NotFound)
            && matches!(self.state, State::UpdatingPartialMove | State::Ending);
        let reply = if is_gone { Reply::Done } else { result? };
        match self.state {
            State::TakingOver => {
                (self.version, self.checked_at) = (reply.into_dot(), now);
                self.prepare();
            }
            State::FindingPartialMove => {
                self.is_retry = head(&reply.into_versions()).is_some();
                if self.is_retry { self.list() } else { self.find_in_source(State::FindingSource) }
            }
            State::FindingSource => {
                if let Some(to) = self.record.work.to().filter(|_| !reply.into_page().0.is_empty()) {
                    self.pass = Pass::new(FolderWork::Delete(to.clone()), true, None);
                }
                self.list();
            }
            State::Listing => {
                let (mut names, next) = reply.into_names();
                names.retain(|listed| self.seen.contains(&listed.head.dot));
                self.pass.names = names.into();
                self.pass.next = next;
                self.state = State::Changing;
            }
            State::CheckingOwner => {
                if head(&reply.into_versions()).map(|head| head.dot) != Some(self.version) {
                    return Err(Failure::Busy(self.record.work.from().clone()).into());
                }
                (self.state, self.checked_at) = (State::Changing, now);
            }
            State::Checkpointing => {
                (self.version, self.checked_at) = (reply.into_dot(), now);
                self.list();
            }
            State::FindingRest => self.update_partial_move(!reply.into_page().0.is_empty())?,
            State::UpdatingPartialMove => self.end(),
            State::Ending => self.events.push_back(Event::Finished { done: self.done, failed: self.failed }),
            State::Changing => unreachable!("no control call is outstanding"),
        }
        Ok(())
    }

    /// Clearing is repeated after a takeover. That is safe, because the files that the job has moved are not in `seen`.
    fn prepare(&mut self) {
        match (self.record.work.existing(), self.partial_move()) {
            (OverwritePolicy::Clear, Some(partial)) => {
                self.call(State::FindingPartialMove, Call::Read(partial_name(&partial)))
            }
            (OverwritePolicy::Clear, None) => self.find_in_source(State::FindingSource),
            (OverwritePolicy::Keep | OverwritePolicy::Overwrite, _) => self.list(),
        }
    }

    /// Starts more changes, or moves on when the page is done.
    fn advance(&mut self, now: Instant) -> Result<(), Failure> {
        if !self.pass.names.is_empty() && now.since(self.checked_at) >= CHECK_EVERY {
            self.call(State::CheckingOwner, Call::Read(self.name.clone()));
            return Ok(());
        }
        let weight_of = |listed: &ListedName| weight(&self.pass.work, listed.head.content.as_ref());
        while let Some(listed) = self.pass.names.pop_front_if(|listed| self.window.admit(weight_of(listed))) {
            let name = listed.head.name.clone();
            let weight = weight_of(&listed);
            self.last_id += 1;
            let change = change(Arc::clone(&self.pass.work), Arc::clone(&self.seen), listed);
            self.calls.push_back((CallId(self.last_id), change.start()));
            self.changes.insert(CallId(self.last_id), RunningChange { name, weight, change, started: now });
        }
        if !self.changes.is_empty() {
            return Ok(());
        }
        match (self.pass.clears, self.pass.next.is_some()) {
            (true, true) => self.list(),
            // Nothing is put into a target that could not be cleared.
            (true, false) if self.failed > 0 => self.end(),
            (true, false) => {
                self.pass = Pass::new(self.record.work.clone(), false, self.record.after.clone());
                self.list();
            }
            (false, true) => {
                self.record.after.clone_from(&self.pass.next);
                self.write_record(State::Checkpointing)?;
            }
            (false, false) if self.partial_move().is_some() => self.find_in_source(State::FindingRest),
            (false, false) => self.end(),
        }
        Ok(())
    }

    fn update_partial_move(&mut self, is_partial: bool) -> Result<(), Failure> {
        match self.partial_move() {
            Some(partial) if is_partial => {
                self.call(
                    State::UpdatingPartialMove,
                    Call::put(&partial.key(), &partial, Precondition::None)?,
                );
            }
            Some(partial) if self.is_retry => {
                self.call(State::UpdatingPartialMove, Call::delete(partial_name(&partial)))
            }
            _ => self.end(),
        }
        Ok(())
    }

    fn partial_move(&self) -> Option<PartialMove> {
        let FolderWork::Move { from, to, .. } = &self.record.work else { return None };
        Some(PartialMove { from: from.clone(), to: to.clone() })
    }

    fn list(&mut self) {
        let prefix = self.pass.work.from().to_string();
        let after = self.pass.next.take();
        self.call(State::Listing, Call::List { prefix, after, limit: PAGE });
    }

    fn find_in_source(&mut self, state: State) {
        self.call(state, Call::List { prefix: self.record.work.from().to_string(), after: None, limit: 1 });
    }

    fn write_record(&mut self, state: State) -> Result<(), Failure> {
        let name = self.name.clone();
        let precondition = Precondition::Head(self.version);
        self.call(state, Call::Put { name, encoded: self.record.encode()?, precondition });
        Ok(())
    }

    /// Unconditional, so that it also removes a checkpoint of an earlier owner that surfaced late.
    fn end(&mut self) {
        self.call(State::Ending, Call::delete(self.name.clone()));
    }

    fn call(&mut self, state: State, call: Call) {
        self.state = state;
        self.calls.push_back((CONTROL, call));
    }
}

fn partial_name(partial: &PartialMove) -> Name {
    record::name_of::<PartialMove>(&partial.key()).expect("hex digits make a name")
}
