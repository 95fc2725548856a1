//! Runs the protocols on records (folder jobs, upload completion, locks) on the simulated nodes.
//!
//! A task is one machine on one run of a process, and dies with it. Its calls become ordinary client requests to that
//! process. Simulated files have no bytes or attributes, so a record is stored as the id of its encoding.
//!
//! | module | decides |
//! | --- | --- |
//! | [`calls`], [`history_calls`] | how a call is performed |
//! | [`folders`], [`uploads`], [`locks`] | what clients ask for, and what must hold of the results |
//! | [`invitations`] | one-time secrets that several clients present |
//! | [`renames`] | snapshots and restores of files that are being renamed |
//! | [`versions`] | deleting S3 versions |
//! | [`past`] | purges, and what must hold of past versions |
//! | [`retention`] | policies, snapshots and object lock beside sweeps and purges |

mod calls;
mod folders;
mod history_calls;
mod invitations;
mod locks;
mod past;
mod renames;
mod retention;
mod uploads;
mod versions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_records::procedure::{Call, Procedure, Reply, Step};
use kepler_types::chunk::ChunkId;
use kepler_types::record::EncodedRecord;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};

use self::calls::Error;
use super::{RESTART, Run};
use crate::client::Records;
use crate::invariants::{Invariant, Violation};
use crate::network::Place;
use crate::process::{Answer, Durable as _, Process};
use crate::rng;

/// The first operation number and alarm that belongs to this module.
pub(super) const FIRST: u64 = 1 << 43;

/// One in so many moves, and one in so many writes of records, is followed by a crash before any message about it leaves.
const MOVE_CRASH_ONE_IN: u32 = 4;
const RECORD_CRASH_ONE_IN: u32 = 20;

/// What happens with the result of a call, or when a timer fires.
type Then<P, T> = Box<dyn FnOnce(&mut Run<P>, T)>;

/// One run of a node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Host {
    place: Place,
    run: u64,
}

/// The tasks under way and what they have observed.
pub(super) struct Procedures<P: Process> {
    random: fastrand::Rng,
    last: u64,
    timers: BTreeMap<u64, Then<P, ()>>,
    /// `None` stands for an answer that never came.
    requests: BTreeMap<u64, Then<P, Option<Answer>>>,
    /// The records that were written, by the id that stands for each.
    encodings: BTreeMap<ChunkId, EncodedRecord>,
    folders: folders::Observed,
    uploads: uploads::Observed,
    invitations: invitations::Observed,
    locks: locks::Observed,
    renames: renames::Observed,
    versions: versions::Observed,
    past: past::Observed,
    retention: retention::Observed,
    /// The past versions that procedures have tried to end.
    ended: BTreeSet<Dot>,
    /// Jobs that finished, uploads that were completed, locks that were granted, purges, and protections.
    pub(super) succeeded: u64,
}

impl<P: Process> Procedures<P> {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: rng::stream(seed, "procedures", 0),
            last: FIRST,
            timers: BTreeMap::new(),
            requests: BTreeMap::new(),
            encodings: BTreeMap::new(),
            folders: folders::Observed::default(),
            uploads: uploads::Observed::default(),
            invitations: invitations::Observed::default(),
            locks: locks::Observed::default(),
            renames: renames::Observed::default(),
            versions: versions::Observed::default(),
            past: past::Observed::default(),
            retention: retention::Observed::default(),
            ended: BTreeSet::new(),
            succeeded: 0,
        }
    }
}

impl<P: Process> Run<P> {
    /// Starts the clients of the plan's kind of records. They stop when the faults do.
    pub(super) fn start_procedures(&mut self) {
        match self.plan.options.workload.records {
            None => {}
            Some(Records::Folders) => self.start_folder_clients(),
            Some(Records::Uploads) => self.repeat(Duration::from_secs(2), Self::begin_upload),
            Some(Records::Locks) => self.repeat(Duration::from_secs(2), Self::use_new_lock_table),
            Some(Records::Invitations) => self.start_invitation_clients(),
            Some(Records::Renames) => self.repeat(Duration::from_secs(4), Self::snapshot_renamed_file),
            Some(Records::Versions) => self.repeat(Duration::from_secs(2), Self::use_versions),
            Some(Records::Policies) => self.start_retention(Self::use_policy),
            Some(Records::Snapshots) => self.start_retention(Self::use_snapshot),
            Some(Records::ObjectLock) => self.start_retention(Self::use_object_lock),
        }
    }

    /// Lets what is under way finish, and checks the final state.
    pub(super) fn judge_procedures(&mut self) -> Result<(), Violation> {
        let Some(records) = self.plan.options.workload.records else { return Ok(()) };
        if records == Records::Folders {
            self.await_jobs()?;
        }
        // Requests that began before the faults ended are answered.
        self.advance(Duration::from_secs(20));
        self.clean_up_uploads();
        self.repair_versions();
        self.advance(Duration::from_secs(10));
        let mut files = self.world.nodes[0].durable.survivors();
        files.retain(|version| !version.is_tombstone());
        self.judge_folders(&files);
        self.judge_uploads(&files);
        self.judge_versions(&files);
        self.judge_restores(&files);
        self.judge_links(&files);
        self.judge_retention();
        Ok(())
    }

    /// A version reached the disk of a node. Now and then its writer crashes at that point, with the only copy.
    pub(super) fn crash_after_write(&mut self, place: Place, version: &Version) {
        let is_exposed = self.plan.options.workload.records.is_some()
            && !self.healed
            && (version.name.is_system() || version.moved.is_some())
            && version.dot.origin.node == self.world.nodes[place].id
            && (0..self.world.nodes.len()).all(|other| self.world.is_responsive(other));
        let one_in = if version.moved.is_some() { MOVE_CRASH_ONE_IN } else { RECORD_CRASH_ONE_IN };
        if is_exposed && self.procedures.random.u32(..one_in) == 0 {
            self.world.kill(place, false);
            let back = self.world.now() + self.up_to(Duration::from_secs(15));
            self.world.set_alarm(back, RESTART + place as u64);
        }
    }

    pub(super) fn timer_fired(&mut self, alarm: u64) {
        if let Some(then) = self.procedures.timers.remove(&alarm) {
            then(self, ());
        }
    }

    pub(super) fn request_ended(&mut self, operation: u64, answer: Option<Answer>) {
        if let Some(then) = self.procedures.requests.remove(&operation) {
            then(self, answer);
        }
    }

    /// Drives a procedure to its end, unless its process dies first.
    fn drive<T: 'static>(
        &mut self,
        host: Host,
        machine: Procedure<T>,
        then: impl FnOnce(&mut Self, Result<T, Error>) + 'static,
    ) {
        let call = machine.start();
        self.drive_from(host, machine, call, Box::new(then));
    }

    fn drive_from<T: 'static>(
        &mut self,
        host: Host,
        mut machine: Procedure<T>,
        call: Call,
        then: Then<P, Result<T, Error>>,
    ) {
        self.perform(host, call, move |run, result: Result<Reply, Error>| {
            match machine.resume(run.now(), result) {
                Ok(Step::Call(call)) => run.drive_from(host, machine, call, then),
                Ok(Step::Done(output)) => then(run, Ok(output)),
                Err(error) => then(run, Err(error)),
            }
        });
    }

    /// Does something again and again until the faults end, with this mean time in between.
    fn repeat(&mut self, every: Duration, action: fn(&mut Self)) {
        let wait = self.up_to(every * 2);
        self.after(wait, move |run| {
            if !run.healed {
                action(run);
                run.repeat(every, action);
            }
        });
    }

    /// Has a random node do something within a time, if it runs then and the faults have not ended.
    fn on_any_node(&mut self, within: Duration, action: impl FnOnce(&mut Self, Host) + 'static) {
        let (wait, place) = (self.up_to(within), self.procedures.random.usize(..self.world.nodes.len()));
        self.after(wait, move |run| {
            if !run.healed && run.world.is_responsive(place) {
                action(run, Host { place, run: run.world.nodes[place].run });
            }
        });
    }

    fn after(&mut self, wait: Duration, action: impl FnOnce(&mut Self) + 'static) {
        self.procedures.last += 1;
        self.procedures.timers.insert(self.procedures.last, Box::new(move |run, ()| action(run)));
        self.world.set_alarm(self.now() + wait, self.procedures.last);
    }

    fn is_alive(&self, host: Host) -> bool {
        self.world.is_up(host.place) && self.world.nodes[host.place].run == host.run
    }

    fn up_to(&mut self, most: Duration) -> Duration {
        Duration::from_micros(self.procedures.random.u64(..=most.as_micros() as u64))
    }

    fn now(&self) -> Instant {
        self.world.now()
    }

    fn violated(&mut self, invariant: Invariant, detail: String) {
        self.ledger.violations.push(self.violation(invariant, detail));
    }
}
