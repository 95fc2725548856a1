//! Folder jobs beside clients that write and delete the same files.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::folder::begin::{Begin, BeginOutcome};
use kepler_records::folder::job::{Event, Job};
use kepler_records::folder::takeover::{Surroundings, Takeover, TakeoverAction};
use kepler_records::folder::{FolderWork, JobRecord, OverwritePolicy};
use kepler_records::procedure::{Call, Reply};
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::record;
use kepler_types::record::{EncodedRecord, StoredRecord};
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Version};

use super::Host;
use crate::invariants::{Invariant, Violation};
use crate::process::{Durable as _, Process};
use crate::run::Run;

const FILES: usize = 4;

/// How long clients use a set of folders. It is then left alone, so that what went wrong there stays visible.
const USED_FOR: Duration = Duration::from_secs(10);

/// How often a node looks for abandoned jobs.
const TAKEOVER_EVERY: Duration = Duration::from_secs(5);

/// How long jobs may remain once all faults have ended.
const FINISHED_WITHIN: Duration = Duration::from_secs(120);

/// A job on a node; `None` once it has failed there.
type Running = Rc<RefCell<Option<Job>>>;

/// What the jobs of a run did.
#[derive(Default)]
pub(super) struct Observed {
    jobs: BTreeMap<Name, Request>,
    running: BTreeSet<(Host, Name)>,
    takeovers: BTreeMap<Host, Takeover>,
    acknowledged: BTreeMap<Dot, (Version, Instant)>,
    /// Versions that a job found beside another one, and so may have left alone.
    conflicted: BTreeSet<Dot>,
}

/// A job as its client sees it.
struct Request {
    work: FolderWork,
    asked_at: Instant,
    /// When the versions that it may touch were fixed.
    seen_at: Instant,
    has_begun: bool,
    is_ending: bool,
    has_failures: bool,
}

impl Observed {
    pub(super) fn note_acknowledged(&mut self, version: &Version, now: Instant) {
        self.acknowledged.insert(version.dot, (version.clone(), now));
    }

    pub(super) fn note_conflicts(&mut self, survivors: &[Version]) {
        let live = || survivors.iter().filter(|version| !version.is_tombstone());
        if live().count() > 1 {
            self.conflicted.extend(live().map(|version| version.dot));
        }
    }
}

/// What one process knows.
struct Around<'a, P: Process>(&'a Run<P>, Host);

impl<P: Process> Surroundings for Around<'_, P> {
    fn is_running(&self, job: &Name) -> bool {
        self.0.procedures.folders.running.contains(&(self.1, job.clone()))
    }

    fn is_working(&self, node: &NodeId) -> bool {
        self.0.world.nodes[self.1.place].process.as_ref().is_some_and(|process| process.is_working(node))
    }

    fn looks_after(&self, name: &Name) -> bool {
        let nodes = &self.0.world.nodes;
        let homes = nodes[self.1.place].process.as_ref().and_then(|process| process.homes(name).pop());
        homes.into_iter().flatten().find(|home| self.is_working(&nodes[*home].id)) == Some(self.1.place)
    }
}

impl<P: Process> Run<P> {
    pub(super) fn start_folder_clients(&mut self) {
        self.repeat(Duration::from_secs(4), Self::use_new_folders);
        self.take_over_jobs();
    }

    /// Fills two new folders, and then has jobs and other clients work on them.
    fn use_new_folders(&mut self) {
        let top = self.procedures.last;
        let folders = ["a", "b"].map(|folder| format!("{top}/{folder}/").parse::<Name>().expect("a name"));
        let file = |folder: &Name, index: usize| format!("{folder}{index}").parse::<Name>().expect("a name");
        for index in 0..FILES {
            self.change_file(Duration::ZERO, file(&folders[0], index), false, true);
        }
        self.change_file(Duration::ZERO, file(&folders[1], 0), false, true);
        for _ in 0..2 * FILES {
            let random = &mut self.procedures.random;
            let name = file(&folders[usize::from(random.u8(..5) == 0)], random.usize(..FILES));
            let (deletes, writes) =
                [(false, true), (true, true), (true, true), (true, false)][random.usize(..4)];
            self.change_file(USED_FOR, name, deletes, writes);
        }
        for wait in [Duration::from_millis(200), self.up_to(USED_FOR * 2)] {
            let folders = folders.clone();
            self.after(wait, move |run| run.request_jobs(&folders));
        }
    }

    /// Deletes a file, writes it, or does one after the other.
    fn change_file(&mut self, within: Duration, name: Name, deletes: bool, writes: bool) {
        let put = Call::Put {
            name: name.clone(),
            encoded: EncodedRecord::default(),
            precondition: Precondition::None,
        };
        self.on_any_node(within, move |run, host| {
            let first = if deletes { Call::delete(name) } else { Call::Backoff(Duration::ZERO) };
            run.perform(host, first, move |run, _| {
                if writes {
                    run.perform(host, put, |_, _| {});
                }
            });
        });
    }

    /// Asks for one job, or for two at nearly the same time.
    fn request_jobs(&mut self, folders: &[Name; 2]) {
        for _ in 0..self.procedures.random.usize(1..=2) {
            let random = &mut self.procedures.random;
            let source = usize::from(random.u8(..4) == 0);
            let (from, to) = (folders[source].clone(), folders[1 - source].clone());
            let existing = [OverwritePolicy::Keep, OverwritePolicy::Overwrite, OverwritePolicy::Clear]
                [random.usize(..3)];
            let work = match random.u8(..8) {
                0 => FolderWork::Delete(from),
                1 => FolderWork::Copy { from, to, existing },
                _ => FolderWork::Move { from, to, existing },
            };
            self.on_any_node(Duration::from_millis(5), |run, host| {
                let asked_at = run.now();
                run.perform(host, Call::Sync, move |run, synced| {
                    if let Ok(Reply::Synced(Consistency::Majority)) = synced {
                        run.begin_job(host, work, asked_at);
                    }
                });
            });
        }
    }

    fn begin_job(&mut self, host: Host, work: FolderWork, asked_at: Instant) {
        let node = &self.world.nodes[host.place];
        let seen = node.process.as_ref().map(Process::seen).unwrap_or_default();
        let begin = Begin::new(self.procedures.random.u128(..), node.id, work.clone(), seen, None);
        let (name, seen_at) = (begin.name().clone(), self.now());
        let request =
            Request { work, asked_at, seen_at, has_begun: false, is_ending: false, has_failures: false };
        self.procedures.folders.jobs.insert(name.clone(), request);
        self.procedures.folders.running.insert((host, name.clone()));
        self.drive(host, begin.attempt(), move |run, begun| {
            let Ok(BeginOutcome::Owned(job)) = begun else {
                run.procedures.folders.running.remove(&(host, name));
                return;
            };
            let jobs = &mut run.procedures.folders.jobs;
            let is_rival =
                |other: &&Request| other.has_begun && !other.is_ending && other.work.overlaps(job.work());
            let rival = jobs.values().find(is_rival).map(|rival| rival.work.clone());
            let request = jobs.get_mut(&name).expect("it was requested");
            request.has_begun = true;
            // Another node may have finished it while this one was paused.
            if let Some(rival) = rival.filter(|_| !request.is_ending) {
                run.violated(
                    Invariant::FolderJobsExclude,
                    format!("{:?} began beside {rival:?}", job.work()),
                );
            }
            run.pump_job(host, name, &Rc::new(RefCell::new(Some(*job))));
        });
    }

    /// Performs the calls of a job and notes its events.
    fn pump_job(&mut self, host: Host, name: Name, running: &Running) {
        while let Some(event) = running.borrow_mut().as_mut().and_then(Job::poll_event) {
            match event {
                Event::Failed { .. } => self.request(&name).has_failures = true,
                Event::Finished { .. } => {
                    self.procedures.succeeded += 1;
                    self.procedures.folders.running.remove(&(host, name.clone()));
                }
            }
        }
        let calls: Vec<_> = std::iter::from_fn(|| running.borrow_mut().as_mut()?.poll_call()).collect();
        for (id, call) in calls {
            self.judge_call(&name, &call);
            let (name, running) = (name.clone(), Rc::clone(running));
            self.perform(host, call, move |run, result| {
                let handled =
                    running.borrow_mut().as_mut().map(|job| job.handle_reply(run.now(), id, result));
                match handled {
                    Some(Ok(())) => run.pump_job(host, name, &running),
                    Some(Err(_)) => {
                        running.replace(None);
                        run.procedures.folders.running.remove(&(host, name));
                    }
                    None => {}
                }
            });
        }
    }

    fn request(&mut self, job: &Name) -> &mut Request {
        self.procedures.folders.jobs.get_mut(job).expect("every job was requested")
    }

    fn judge_call(&mut self, job: &Name, call: &Call) {
        let replaced = |to: &Name, precondition: &Precondition, moved: Option<&Version>| match precondition {
            // Replacing a file by an equal one loses nothing.
            Precondition::Head(dot) => Some(*dot).filter(|dot| {
                let root = |version: &Version| version.content.as_ref().map(|content| content.root);
                !to.is_system() && self.ledger.stored.get(dot).map(root) != moved.map(root)
            }),
            _ => None,
        };
        let touched = match call {
            Call::Delete { name, .. } if name == job => return self.request(job).is_ending = true,
            Call::Delete { version, .. } => [*version, None],
            Call::Move { relocation, to, precondition } => {
                [Some(relocation.version.dot), replaced(to, precondition, Some(&relocation.version))]
            }
            Call::Copy { to, precondition, .. } => [replaced(to, precondition, None), None],
            _ => return,
        };
        let seen_at = self.request(job).seen_at;
        let is_newer = |dot: &Dot| self.ledger.stored_at.get(dot).is_some_and(|at| *at > seen_at);
        if let Some(dot) = touched.into_iter().flatten().find(is_newer) {
            self.violated(
                Invariant::FolderJobSparesNewFiles,
                format!("{job} ends {dot}, which was written after it began"),
            );
        }
    }

    /// Has every node look for abandoned jobs, now and for the rest of the run.
    fn take_over_jobs(&mut self) {
        for place in 0..self.world.nodes.len() {
            let node = &self.world.nodes[place];
            let (host, id) = (Host { place, run: node.run }, node.id);
            if !self.world.is_responsive(place)
                || node.process.as_ref().is_none_or(|process| process.ready().is_err())
            {
                continue;
            }
            let (heads, _) = self.list(host, &record::prefix_of::<JobRecord>(), None, usize::MAX).into_page();
            let jobs = heads
                .iter()
                .map(|head| StoredRecord::decode(head, self.body(head)).expect("a job"))
                .collect();
            let mut takeover = self.procedures.folders.takeovers.remove(&host).unwrap_or(Takeover::new(id));
            let abandoned = takeover.abandoned(self.now(), jobs, &Around(self, host));
            self.procedures.folders.takeovers.insert(host, takeover);
            for abandoned in abandoned {
                match abandoned {
                    TakeoverAction::Discard(call) => self.perform(host, call, |_, _| {}),
                    TakeoverAction::Resume(stored) => {
                        let job = Job::take_over(*stored, id, self.now()).expect("it was stored before");
                        self.procedures.folders.running.insert((host, job.name().clone()));
                        self.pump_job(host, job.name().clone(), &Rc::new(RefCell::new(Some(job))));
                    }
                }
            }
        }
        self.after(TAKEOVER_EVERY, Self::take_over_jobs);
    }

    pub(super) fn await_jobs(&mut self) -> Result<(), Violation> {
        let (deadline, prefix) = (self.now() + FINISHED_WITHIN, record::prefix_of::<JobRecord>());
        let is_job =
            |version: &Version| !version.is_tombstone() && version.name.as_str().starts_with(&prefix);
        while let Some(job) = self.world.nodes.iter().flat_map(|node| node.durable.survivors()).find(is_job) {
            if self.now() >= deadline {
                return Err(self.violation(
                    Invariant::FolderJobFinishes,
                    format!("no node finishes {:?}", self.described(&job)),
                ));
            }
            self.advance(Duration::from_secs(1));
        }
        Ok(())
    }

    /// Checks the files that exist in the end.
    pub(super) fn judge_folders(&mut self, files: &[Version]) {
        let observed = std::mem::take(&mut self.procedures.folders);
        for file in files.iter().filter(|file| !observed.conflicted.contains(&file.dot)) {
            let Some((_, acknowledged_at)) = observed.acknowledged.get(&file.dot) else { continue };
            let should_have_taken = |job: &&Request| {
                job.has_begun
                    && !job.has_failures
                    && job.asked_at > *acknowledged_at
                    && !matches!(job.work, FolderWork::Copy { .. })
                    && file.name.as_str().starts_with(job.work.from().as_str())
            };
            if let Some(job) = observed.jobs.values().find(should_have_taken) {
                self.violated(
                    Invariant::FolderJobFinishes,
                    format!("{:?} left {} ({}) behind", job.work, file.name, file.dot),
                );
            }
        }
    }
}
