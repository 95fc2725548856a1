//! Stripe jobs: the repair, conversion and handoff of one erasure-coded chunk.
//!
//! A *stripe* is all pieces of a chunk on all nodes. Its *margin* is the number of holders that it can lose and stay readable.
//! It is *complete* when each owner has its piece in the cluster's redundancy. Any further piece is then *surplus*.
//! "Owner" includes a *stand-in*, which holds the shard of a full owner, and an *heir*, which takes a leaving node's piece.
//!
//! A job asks the possible holders what they have. [`Stripe::judge`] turns the replies into a [`Verdict`], and the first row
//! that matches applies:
//!
//! | verdict | the job |
//! | --- | --- |
//! | pieces are missing, and this node is not a *maker* (a holder of a kept piece) | asks the first maker to *review* the stripe (queue its own job), and ends |
//! | a local piece is surplus, and may be deleted | asks every owner to promise to keep its piece, deletes the local one, and ends |
//! | pieces are missing, or their references differ | sends them, and surveys again. It sends a second time only after a failure |
//!
//! Stripes with the least margin go first. The node for which a job is cheapest starts it at once. Other holders wait a
//! [`TURN`] or two and use a different order, so they replace a node that stalls and seldom repeat its work.
//!
//! Invariant: at most [`Limits::stripe_jobs`] jobs wait. A later round finds those that did not fit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::planted::Bug;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;
use kepler_types::version::Dot;

use super::survey::{SurveyPurpose, SurveySubject};
use crate::coding::stripe::{Slot, Stripe, Verdict};
use crate::replicator::Replicator;
use crate::replicator::calls::{Call, DEADLINE, VOUCH_DEADLINE};
use crate::replicator::interface::action::{Action, Event, SendOutcome};
use crate::replicator::interface::limits::Limits;
use crate::replicator::interface::message::{MAX_DOTS, Question, Vouch};
use crate::replicator::rules::{Claim, KeepReason};
use crate::throttle::Pace;

/// The maximum number of running jobs.
const MAX_RUNNING: usize = 4;

/// How long a holder waits for each holder ahead of it, and the maximum number of such turns.
const TURN: Duration = Duration::from_secs(15);
const MAX_TURNS: usize = 2;

/// For how long nothing is converted for an owner that failed to take its piece while others took theirs. Each such attempt
/// leaves a partial stripe beside the old form, so one full disk would otherwise fill the others.
/// Also how long jobs send no new pieces to an owner that had no room.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(5);

/// The smallest runs first. Fields are compared from top to bottom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct JobPriority {
    margin: i8,
    /// The number of holders ahead of this node.
    turn: usize,
    /// See [`Replicator::shuffled`].
    shuffle: u64,
    chunk: ChunkId,
}

#[derive(Debug)]
struct WaitingJob {
    priority: JobPriority,
    due: Instant,
    subject: SurveySubject,
}

#[derive(Debug)]
enum JobStep {
    Surveying,
    /// These pieces are being made or given references.
    Sending(Vec<(NodeId, ChunkId)>),
    /// The references of this surplus piece are being read. The owners in the slots must adopt them.
    Reading(ChunkId, Vec<Slot>),
    /// The claim, and the number of outstanding promises.
    Asking(Claim, usize),
    Releasing(ChunkId),
}

#[derive(Debug)]
struct Job {
    subject: SurveySubject,
    step: JobStep,
    /// How often it has sent pieces or references.
    attempts: u8,
    /// Whether the last attempt failed.
    has_failed: bool,
    /// Whether it has stored or released a piece. Sending only references does not count.
    has_progressed: bool,
}

#[derive(Debug, Default)]
pub(crate) struct StripeJobs {
    limits: Limits,
    waiting: BTreeMap<ChunkId, WaitingJob>,
    /// The waiting jobs that are due. `delayed` has the others, ordered by due time.
    ready: BTreeSet<JobPriority>,
    delayed: BTreeSet<(Instant, JobPriority)>,
    running: BTreeMap<u64, Job>,
    last_number: u64,
    /// Owners that have lately failed to take a piece, and until when that counts.
    refusing: BTreeMap<NodeId, Instant>,
    /// Nodes that have lately had no room for a piece, and until when that counts. The flag is set if the piece was an absent
    /// member's, because those have a [smaller budget](crate::replicator::placement::budget).
    full: BTreeMap<(NodeId, bool), Instant>,
    /// Whether stripes have changed since the last round. Another round then updates health once the jobs are done.
    has_progressed: bool,
}

impl StripeJobs {
    pub(crate) fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Queues a job, merging it with an earlier one for the stripe. A full queue drops the least urgent job.
    fn enqueue(&mut self, mut priority: JobPriority, mut due: Instant, mut subject: SurveySubject) {
        if let Some(before) = self.forget(&priority.chunk) {
            priority = priority.min(before.priority);
            due = due.min(before.due);
            subject.merge(&before.subject);
        }
        if self.waiting.len() >= self.limits.stripe_jobs {
            let last_delayed = self.delayed.last().map(|(_, priority)| *priority);
            let last_ready = self.ready.last().copied();
            match last_delayed.max(last_ready) {
                Some(last) if last > priority => self.forget(&last.chunk),
                _ => return,
            };
        }
        self.delayed.insert((due, priority));
        self.waiting.insert(priority.chunk, WaitingJob { priority, due, subject });
        debug_assert!(self.waiting.len() <= self.limits.stripe_jobs, "the job queue exceeds its limit");
    }

    fn forget(&mut self, chunk: &ChunkId) -> Option<WaitingJob> {
        let waiting = self.waiting.remove(chunk)?;
        self.ready.remove(&waiting.priority);
        self.delayed.remove(&(waiting.due, waiting.priority));
        Some(waiting)
    }

    /// Starts the most urgent job that is due, unless one runs for its stripe.
    fn start(&mut self, now: Instant) -> Option<(u64, SurveySubject)> {
        while let Some((_, priority)) = self.delayed.first().copied().filter(|(due, _)| *due <= now) {
            self.delayed.pop_first();
            self.ready.insert(priority);
        }
        if self.running.len() >= MAX_RUNNING {
            return None;
        }
        let is_free = |priority: &&JobPriority| {
            self.running.values().all(|job| job.subject.stripe.chunk() != priority.chunk)
        };
        debug_assert!(self.waiting.len() == self.ready.len() + self.delayed.len(), "the job index is stale");
        let chunk = self.ready.iter().find(is_free)?.chunk;
        let subject = self.forget(&chunk)?.subject;
        self.last_number += 1;
        let job = Job {
            subject: subject.clone(),
            step: JobStep::Surveying,
            attempts: 0,
            has_failed: false,
            has_progressed: false,
        };
        self.running.insert(self.last_number, job);
        Some((self.last_number, subject))
    }

    /// When the next delayed job is due.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.delayed.first().map(|(due, _)| *due)
    }

    /// Whether no job is under way or due.
    pub(crate) fn is_idle(&self) -> bool {
        self.running.is_empty() && self.ready.is_empty()
    }

    /// The number of pieces that are being sent, including those that only need references.
    pub(crate) fn moving(&self) -> u64 {
        let pieces =
            |job: &Job| if let JobStep::Sending(targets) = &job.step { targets.len() as u64 } else { 0 };
        self.running.values().map(pieces).sum()
    }
}

impl Replicator {
    /// Queues a job if a round's verdict gives this node work. Returns whether it does.
    pub(crate) fn plan_job(
        &mut self,
        now: Instant,
        subject: &SurveySubject,
        margin: i8,
        verdict: &Verdict,
    ) -> bool {
        let chunk = subject.stripe.chunk();
        let turn = if !verdict.lacking.is_empty() && !verdict.makers.is_empty() {
            verdict.makers.iter().position(|maker| *maker == self.config.node).unwrap_or(0).min(MAX_TURNS)
        } else if !verdict.differing.is_empty() || self.releasable(subject, verdict).is_some() {
            0
        } else {
            self.stripe_jobs.forget(&chunk);
            return false;
        };
        let mut fresh = subject.clone();
        fresh.stripe = Stripe::new(chunk);
        let priority = JobPriority { margin, turn, shuffle: self.shuffled(&chunk), chunk };
        self.stripe_jobs.enqueue(priority, now + TURN * turn as u32, fresh);
        self.rounds.retry_later(now);
        true
    }

    /// Queues a job that surveys and repairs the stripe of a piece.
    pub(crate) fn review(&mut self, now: Instant, piece: ChunkId) {
        let priority =
            JobPriority { margin: 0, turn: 0, shuffle: self.shuffled(&piece), chunk: piece.whole() };
        self.stripe_jobs.enqueue(priority, now, SurveySubject::of(piece));
    }

    /// A chunk's place in an order that differs from node to node.
    fn shuffled(&self, chunk: &ChunkId) -> u64 {
        let node = self.config.node.as_str();
        let seed = node.bytes().fold(0, |seed: u64, byte| seed.rotate_left(8) ^ u64::from(byte));
        fastrand::Rng::with_seed(seed ^ chunk.key()).u64(..)
    }

    /// A local piece that may be released now. A shard that is only misplaced waits for the handoff grace period, so that an
    /// owner's brief restart moves nothing back. An owner's second piece, and a piece in a former redundancy, do not wait.
    fn releasable(&self, subject: &SurveySubject, verdict: &Verdict) -> Option<ChunkId> {
        let me = self.config.node;
        let is_owner = verdict.complete.iter().any(|slot| slot.node == me);
        let may_go = |piece: &ChunkId| {
            is_owner || subject.is_handoff_due || Redundancy::of(piece.shard()) != self.rings.redundancy()
        };
        verdict.surplus.iter().filter(|(node, _)| *node == me).map(|(_, piece)| *piece).find(may_go)
    }

    /// Starts the jobs that are due.
    pub(crate) fn start_stripe_jobs(&mut self, now: Instant) {
        while let Some((job, subject)) = self.stripe_jobs.start(now) {
            self.survey_stripes(SurveyPurpose::Job(job), vec![subject]);
        }
        if self.stripe_jobs.is_idle() && std::mem::take(&mut self.stripe_jobs.has_progressed) {
            self.rounds.progress();
            self.rounds.schedule_paced(now, now);
        }
    }

    /// Judges a job's stripe. If the last attempt failed or an owner cannot take its piece, the verdict repairs the form that
    /// this node holds instead of converting it.
    fn job_verdict(&self, job: &Job, stripe: &Stripe) -> Verdict {
        let lacks_room = |(owner, piece): &(NodeId, ChunkId)| {
            let is_foreign = self.rings.is_foreign(piece, owner);
            stripe.is_waiting(owner) || self.stripe_jobs.full.contains_key(&(*owner, is_foreign))
        };
        let has_refused = |(owner, _): &(NodeId, ChunkId)| self.stripe_jobs.refusing.contains_key(owner);
        let mut verdict = self.judge_stripe(&job.subject, stripe, job.has_failed);
        if verdict.lacking.iter().any(|target| has_refused(target) || lacks_room(target)) {
            verdict = self.judge_stripe(&job.subject, stripe, true);
            verdict.lacking.retain(|target| !lacks_room(target));
        }
        verdict
    }

    /// Chooses a job's next step once its survey is complete.
    pub(crate) fn handle_job_survey(&mut self, now: Instant, number: u64, stripe: &Stripe) {
        self.stripe_jobs.refusing.retain(|_, until| now < *until);
        self.stripe_jobs.full.retain(|_, until| now < *until);
        let Some(job) = self.stripe_jobs.running.get(&number) else { return };
        let me = self.config.node;
        let verdict = self.job_verdict(job, stripe);
        let releasable = if self.may_delete() { self.releasable(&job.subject, &verdict) } else { None };
        let may_send = job.attempts == 0 || (job.attempts == 1 && job.has_failed);
        if job.has_progressed && job.attempts > 0 {
            // The holders of what is now surplus need not wait for their next round.
            let mut others: BTreeMap<NodeId, ChunkId> = verdict.surplus.iter().copied().collect();
            others.remove(&me);
            for (node, piece) in others {
                self.request_review(node, piece);
            }
        }
        let Verdict { lacking, differing, makers, complete, .. } = verdict;
        if let Some((_, piece)) = lacking.first()
            && !makers.contains(&me)
        {
            if let Some(maker) = makers.first() {
                self.request_review(*maker, *piece);
            }
            return self.end_job(now, number);
        }
        if let Some(piece) = releasable {
            self.set_step(number, JobStep::Reading(piece, complete));
            return self.act(Call::Job(number), |id| Action::References { id, chunks: vec![piece] });
        }
        let targets = [lacking, differing].concat();
        if targets.is_empty() || !may_send {
            return self.end_job(now, number);
        }
        // After correlated failures, only stripes without margin are repaired at full speed.
        let is_slow = self.rings.died_together() && stripe.margin() > 0;
        let pace = if is_slow { Pace::Tenth } else { Pace::Full };
        let chunk = stripe.chunk();
        let holders = stripe.holders();
        self.set_step(number, JobStep::Sending(targets.clone()));
        self.act(Call::Job(number), |id| Action::Mend { id, chunk, holders, targets, pace });
    }

    /// Asks a peer to queue a job of its own for the stripe.
    fn request_review(&mut self, node: NodeId, piece: ChunkId) {
        self.ask(node, Question::Review(piece), DEADLINE, Call::Review);
    }

    fn set_step(&mut self, number: u64, step: JobStep) {
        if let Some(job) = self.stripe_jobs.running.get_mut(&number) {
            job.step = step;
        }
    }

    /// Handles the results of a job's transfers, and surveys the stripe again.
    pub(crate) fn handle_job_sent(&mut self, now: Instant, number: u64, sent: &[SendOutcome]) {
        let Some(job) = self.stripe_jobs.running.get_mut(&number) else { return };
        let JobStep::Sending(targets) = std::mem::replace(&mut job.step, JobStep::Surveying) else { return };
        job.attempts += 1;
        job.has_failed =
            sent.len() != targets.len() || sent.iter().any(|sent| !matches!(sent, SendOutcome::Stored(_)));
        // `Stored(0)` means that the owner only needed references.
        let has_stored = sent.iter().any(|sent| matches!(sent, SendOutcome::Stored(1..)));
        job.has_progressed |= has_stored;
        let subject = job.subject.clone();
        for ((to, piece), sent) in targets.into_iter().zip(sent) {
            match *sent {
                SendOutcome::Stored(bytes @ 1..) => {
                    self.repaired = (self.repaired.0 + 1, self.repaired.1 + bytes);
                    self.rate.add(now, bytes);
                    self.events.push_back(Event::Moved { chunk: piece.whole(), to, bytes });
                }
                SendOutcome::NoRoom => {
                    self.rounds.lacked_room = true;
                    self.stripe_jobs
                        .full
                        .insert((to, self.rings.is_foreign(&piece, &to)), now + PAUSE_AFTER_REFUSAL);
                }
                // If no target took its piece, the cause may be this one chunk, which must not hold up the others.
                SendOutcome::Failed if has_stored => {
                    self.stripe_jobs.refusing.insert(to, now + PAUSE_AFTER_REFUSAL);
                }
                _ => {}
            }
        }
        self.survey_stripes(SurveyPurpose::Job(number), vec![subject]);
    }

    /// Takes the references of a job's surplus piece, and asks each owner to adopt them and promise its own piece.
    pub(crate) fn handle_job_dots(&mut self, now: Instant, number: u64, dots: Option<Vec<Dot>>) {
        let Some(Job { step: JobStep::Reading(chunk, slots), .. }) = self.stripe_jobs.running.get(&number)
        else {
            return;
        };
        let chunk = *chunk;
        let slots = slots.clone();
        debug_assert!(!slots.is_empty(), "a piece would be released without promises");
        let Some(dots) = dots else { return self.end_job(now, number) };
        let parts: Vec<&[Dot]> = if dots.is_empty() { vec![&[]] } else { dots.chunks(MAX_DOTS).collect() };
        for Slot { node, piece, .. } in &slots {
            let question = match piece.shard() {
                Some(_) if slots.len() == 1 => Question::VouchAsHeir,
                Some(_) if !self.rings.owners(piece).contains(node) => Question::VouchAsStandIn,
                _ => Question::Vouch,
            };
            for part in &parts {
                let vouch = Vouch::new(*piece, part.to_vec(), self.config.promise);
                if *node == self.config.node {
                    self.act(Call::Job(number), |id| Action::Promise { id, vouches: vec![vouch] });
                } else {
                    self.ask(*node, question(vouch), VOUCH_DEADLINE, Call::Job(number));
                }
            }
        }
        let claim = Claim {
            chunk,
            asked_at: now,
            period: self.config.promise,
            owners: slots.iter().map(|slot| slot.node).collect(),
            promises: BTreeSet::new(),
            references: dots.iter().copied().collect(),
            shards: slots.iter().filter_map(|slot| slot.piece.shard()).collect(),
        };
        self.set_step(number, JobStep::Asking(claim, slots.len() * parts.len()));
    }

    /// Asks the store to delete the piece once all owners have promised. One refusal ends the job.
    pub(crate) fn handle_job_promise(&mut self, now: Instant, number: u64, is_promised: bool) {
        let Some(Job { step: JobStep::Asking(claim, awaited), .. }) =
            self.stripe_jobs.running.get_mut(&number)
        else {
            return;
        };
        if !is_promised && !Bug::ReleasedBeforeShards.is_planted() {
            return self.end_job(now, number);
        }
        *awaited -= 1;
        if *awaited == 0 {
            let claim = Claim { promises: claim.owners.clone(), ..claim.clone() };
            self.set_step(number, JobStep::Releasing(claim.chunk));
            self.act(Call::Job(number), |id| Action::Release { id, claim });
        }
    }

    /// The store has decided about a job's surplus piece.
    pub(crate) fn handle_job_release(&mut self, now: Instant, number: u64, result: Result<u64, KeepReason>) {
        let Some(job) = self.stripe_jobs.running.get_mut(&number) else { return };
        let JobStep::Releasing(piece) = job.step else { return };
        match result {
            Ok(bytes) => {
                job.has_progressed = true;
                self.uncount_foreign(&piece, bytes);
                if Redundancy::of(piece.shard()) != self.rings.redundancy() {
                    self.stripes.converted(bytes);
                }
                self.events.push_back(Event::Released { chunk: piece.whole(), bytes });
            }
            Err(KeepReason::Promised) => self.rounds.schedule_paced(now, now + self.config.promise),
            Err(_) => {}
        }
        self.end_job(now, number);
    }

    /// Ends a job. A later round finds any remaining work: soon if the job made progress and did not fail, else with backoff.
    fn end_job(&mut self, now: Instant, number: u64) {
        match self.stripe_jobs.running.remove(&number) {
            Some(job) if job.has_progressed && !job.has_failed => self.stripe_jobs.has_progressed = true,
            _ => self.rounds.retry_later(now),
        }
    }
}
