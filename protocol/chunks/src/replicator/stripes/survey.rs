//! The pass over erasure-coded chunks: which stripes a round surveys, and what it reports to health.
//!
//! Comparing summaries shows that an owner lacks a shard or a reference, but not that two owners hold the same index. That
//! can happen only when a shard is stored or owners change. So beside what differs, a round surveys the pending pieces. A
//! shard is pending until a survey finds its stripe in order with all members present. After a change of the placement, the
//! first reachable owner of each stripe surveys it too.
//!
//! A stripe with a stand-in is surveyed in every round: by the stand-in, whose shard is out of place, and by the owners, whose
//! summaries differ from the full owner's. So references reach the stand-in, and the owner gets its shard once it has room.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::Instant;

use crate::coding::is_codable;
use crate::coding::stripe::{Stripe, Verdict};
use crate::replicator::Replicator;
use crate::replicator::calls::{Call, DEADLINE, SheetId, SheetQuestion};
use crate::replicator::interface::action::Action;
use crate::replicator::interface::health::Health;
use crate::replicator::interface::holding::{Holding, Note};
use crate::replicator::interface::message::{Item, Question, StripeReport};
use crate::replicator::interface::sums::Sums;

/// Surveys of a pass that may be open before it stops reading.
const MAX_OPEN: usize = 4;

/// A piece that no version refers to yet is left alone for this long: its upload is still storing the others.
const SETTLING: Duration = Duration::from_secs(60);

/// For this long after its start, a node may not have heard of members that are up.
const STARTING: Duration = Duration::from_secs(5);

/// How often the stripes that health reports as unreadable are surveyed again, because an upload may have replaced them.
const LOSSES_EVERY: Duration = Duration::from_secs(10);

/// A stripe that is being surveyed, with what this node's disk showed before the questions were sent.
#[derive(Clone, Debug)]
pub(crate) struct SurveySubject {
    pub(crate) stripe: Stripe,
    /// The size of a piece here.
    size: u64,
    /// Whether a version needs the chunk. Its upload is then complete, so missing pieces are really missing.
    live: bool,
    /// Whether the references of a piece here may have been lost with a database.
    in_doubt: bool,
    /// Whether its upload is presumed over, see [`SETTLING`]. Unrelated to [`Note::settled`].
    is_settled: bool,
    /// Whether a shard here belongs to other nodes and its handoff grace is over.
    pub(crate) is_handoff_due: bool,
    /// The widest layout that may hold pieces.
    form: Redundancy,
    /// A piece here that is marked as unreadable.
    unreadable: Option<ChunkId>,
    /// The local piece, if there is just one and it is [at rest](Replicator::is_at_rest). The survey may then settle it.
    at_rest: Option<Item>,
    /// Whether that piece is pending.
    is_pending: bool,
}

impl SurveySubject {
    /// The stripe of a piece, of which nothing else is known.
    pub(crate) fn of(piece: ChunkId) -> Self {
        let form = Redundancy::of(piece.shard());
        Self {
            stripe: Stripe::new(piece),
            size: 0,
            live: false,
            in_doubt: false,
            is_settled: false,
            is_handoff_due: false,
            form,
            unreadable: None,
            at_rest: None,
            is_pending: false,
        }
    }

    /// Adds what is known from another piece of the stripe.
    pub(crate) fn merge(&mut self, other: &Self) {
        self.size = self.size.max(other.size);
        self.live |= other.live;
        self.in_doubt |= other.in_doubt;
        self.is_settled |= other.is_settled;
        self.is_handoff_due |= other.is_handoff_due;
        self.form = self.form.max(other.form);
        self.unreadable = self.unreadable.or(other.unreadable);
        self.at_rest = None;
    }
}

/// The purpose of a survey.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SurveyPurpose {
    /// The round under way.
    Round,
    /// The job with this number.
    Job(u64),
    /// Shards that are about to be collected.
    Collection,
    /// Stripes that the last round found unreadable.
    Losses,
}

#[derive(Debug)]
struct Survey {
    purpose: SurveyPurpose,
    subjects: Vec<SurveySubject>,
    outstanding: usize,
    all_answered: bool,
}

/// What a round has found.
#[derive(Clone, Debug, Default)]
struct Tally {
    margin: Option<i8>,
    /// The holders of the stripes that have no more than that margin, or than zero.
    critical: BTreeSet<NodeId>,
    /// Chunks with too little margin that this node is the first to repair.
    degraded: u64,
    /// Those of them that survive no further loss.
    at_risk: u64,
    lacking_bytes: u64,
    /// The unreadable chunks, each with the widest layout that may hold its pieces.
    unreadable: BTreeMap<ChunkId, Redundancy>,
    unreadable_unlisted: u64,
    /// Pieces here in another form than the cluster's.
    unconverted: u64,
    unconverted_bytes: u64,
}

impl Tally {
    fn note_margin(&mut self, margin: i8, holders: impl Iterator<Item = NodeId>) {
        let least = self.margin.unwrap_or(i8::MAX);
        if margin.max(0) < least {
            self.critical.clear();
        }
        if margin <= least.max(0) {
            self.critical.extend(holders);
        }
        self.margin = Some(least.min(margin));
    }
}

#[derive(Debug)]
struct Round {
    placement: Option<u64>,
    surveys_all: bool,
    /// Whether the store has no record of a survey of all stripes under this placement.
    is_placement_new: bool,
    tally: Tally,
}

/// The surveys of stripes, and their results.
#[derive(Debug, Default)]
pub(crate) struct Stripes {
    /// Subjects of the pass that have not been asked about yet.
    sheet: Vec<SurveySubject>,
    surveys: BTreeMap<SheetId, Survey>,
    last_survey: SheetId,
    round: Option<Round>,
    /// Of the last round that ended.
    tally: Tally,
    /// Whether the last round found unreadable chunks.
    had_losses: bool,
    /// When those are surveyed again.
    losses_due: Instant,
}

impl Stripes {
    fn open(&self) -> usize {
        self.surveys.values().filter(|survey| survey.purpose == SurveyPurpose::Round).count()
    }

    /// Whether the round waits for no answer about stripes.
    pub(crate) fn is_idle(&self) -> bool {
        self.open() == 0
    }

    /// Whether the pass must pause until surveys complete.
    pub(crate) fn is_busy(&self) -> bool {
        self.open() >= MAX_OPEN
    }

    /// When the unreadable stripes are surveyed again, if there are any.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        (!self.tally.unreadable.is_empty()).then_some(self.losses_due)
    }

    pub(crate) fn begin_round(&mut self, placement: Option<u64>) {
        self.sheet.clear();
        self.round =
            Some(Round { placement, surveys_all: false, is_placement_new: false, tally: Tally::default() });
    }

    /// A piece in another form than the cluster's was released.
    pub(crate) fn converted(&mut self, bytes: u64) {
        self.tally.unconverted = self.tally.unconverted.saturating_sub(1);
        self.tally.unconverted_bytes = self.tally.unconverted_bytes.saturating_sub(bytes);
    }

    /// Adds the counts of stripes to a health report.
    pub(crate) fn report(&self, health: &mut Health) {
        let tally = &self.tally;
        // A round that is under way may lower the margin at once, but only its end confirms a loss.
        let so_far = self.round.as_ref().and_then(|round| round.tally.margin).map(|margin| margin.max(0));
        health.margin = tally.margin.into_iter().chain(so_far).min();
        let tallies = [Some(tally), self.round.as_ref().map(|round| &round.tally)].into_iter().flatten();
        for tally in tallies.filter(|tally| tally.margin <= health.margin.max(Some(0))) {
            health.discounted.retain(|node| !tally.critical.contains(node));
        }
        health.under_replicated += tally.degraded;
        health.single_copy += tally.at_risk;
        health.lacking_bytes += tally.lacking_bytes;
        health.missing.extend(tally.unreadable.keys());
        health.missing_unlisted += tally.unreadable_unlisted;
        (health.unconverted, health.unconverted_bytes) = (tally.unconverted, tally.unconverted_bytes);
    }
}

impl Replicator {
    /// Notes the margin of the settled shards whose owners are not all reachable. Returns whether the round surveys all stripes.
    pub(crate) fn survey_ranges(&mut self, now: Instant, sums: &Sums) -> bool {
        let Some(round) = &mut self.stripes.round else { return false };
        let goal = self.rings.redundancy();
        let Some(scheme) = goal.scheme() else { return false };
        let shards = sums.ranges.iter().filter(|range| range.form == Some(goal)).map(|range| range.example());
        let owned = shards.filter(|shard| self.rings.is_mine(shard));
        let fewest = owned.map(|shard| self.rings.reachable_owners(&shard).len() + 1).min();
        round.is_placement_new = sums.surveyed != round.placement;
        round.surveys_all = round.is_placement_new;
        if let Some(present) = fewest.filter(|present| *present < scheme.width()) {
            match present.checked_sub(scheme.data()) {
                Some(margin) => {
                    round.tally.note_margin(margin as i8, self.rings.peers().chain([self.config.node]));
                }
                None if self.rings.age(now) < STARTING => self.rounds.invalidate(now),
                // Health names the unreadable chunks.
                None => round.surveys_all = true,
            }
        }
        round.surveys_all
    }

    /// Counts a holding that is not in the cluster's form, also if too few nodes are up to convert it.
    pub(crate) fn count_unconverted(&mut self, holding: &Holding) {
        let Holding { chunk, size, file, kept, .. } = *holding;
        let form = Redundancy::of(chunk.shard());
        let is_due = form != self.rings.redundancy() && (form.scheme().is_some() || is_codable(&chunk, size));
        if is_due
            && kept
            && file
            && self.rounds.is_counting()
            && let Some(Round { tally, .. }) = &mut self.stripes.round
        {
            tally.unconverted += 1;
            tally.unconverted_bytes += holding.on_disk;
        }
    }

    /// Processes a shard that the pass has found, or a copy that is due for coding.
    pub(crate) fn process_striped_piece(&mut self, now: Instant, holding: &Holding, note: &mut Note) {
        let Holding { chunk, size, file, kept, live, recovered: in_doubt, age, references, .. } = *holding;
        let is_converted = Redundancy::of(chunk.shard()) == self.rings.redundancy();
        // The row of a lost piece can stay for good, and must not make the piece after it look like a second one.
        let is_second = file && self.pass.last_stripe.replace(chunk.whole()) == Some(chunk.whole());
        let is_in_place = is_converted && self.rings.is_mine(&chunk);
        let is_surplus = file && (!is_in_place || is_second);
        if !kept && !is_surplus {
            return;
        }
        let mut is_listed = false;
        if kept && file {
            self.pass.counting.kept += 1;
            self.pass.counting.surplus += u64::from(is_converted && !is_in_place);
            is_listed = is_in_place && !is_second && self.count_shard(chunk, references);
        }
        let is_handoff_due =
            is_converted && !is_in_place && file && self.is_past_handoff_grace(now, holding, note);
        let Some(round) = &self.stripes.round else { return };
        let is_suspect =
            is_surplus || !file || holding.pending || (round.surveys_all && self.rings.leads(&chunk));
        // The pass that lists differences leaves out what the pass that counted has surveyed.
        let is_due = if self.rounds.is_counting() { is_suspect } else { is_listed && !is_suspect };
        let is_settled = live || in_doubt || age >= SETTLING;
        let is_uploading = kept && !is_settled && !self.rings.is_leaving();
        if !is_due || is_uploading {
            return;
        }
        let unreadable = holding.unreadable.then_some(chunk);
        let at_rest = self.is_at_rest(holding).then_some(Item { chunk, references });
        let is_pending = holding.pending;
        let subject = SurveySubject {
            size,
            live,
            in_doubt,
            is_settled,
            is_handoff_due,
            unreadable,
            at_rest,
            is_pending,
            ..SurveySubject::of(chunk)
        };
        if let Some(last) = self.stripes.sheet.last_mut().filter(|last| last.stripe.chunk() == chunk.whole())
        {
            return last.merge(&subject);
        }
        if self.stripes.sheet.len() >= self.config.limits.chunks_per_question {
            self.survey_sheet();
        }
        self.stripes.sheet.push(subject);
    }

    /// Counts a shard for the other owners. Whether it is listed for any of them.
    fn count_shard(&mut self, shard: ChunkId, references: u64) -> bool {
        let item = Item { chunk: shard, references };
        let mut is_listed = false;
        for owner in self.rings.other_owners(&shard) {
            is_listed |= self.rounds.count(owner, &item);
        }
        is_listed
    }

    /// Asks about the stripes that the pass has gathered.
    pub(crate) fn survey_sheet(&mut self) {
        let subjects = std::mem::take(&mut self.stripes.sheet);
        if !subjects.is_empty() {
            self.survey_stripes(SurveyPurpose::Round, subjects);
        }
    }

    /// Asks this node and all possible holders which pieces of these stripes they have. `subjects` must not be empty.
    pub(crate) fn survey_stripes(&mut self, purpose: SurveyPurpose, subjects: Vec<SurveySubject>) {
        let mut questions: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        for (place, subject) in subjects.iter().enumerate() {
            for node in self.rings.possible_holders(&subject.stripe.chunk(), subject.form) {
                questions.entry(node).or_default().push(place);
            }
        }
        self.stripes.last_survey += 1;
        let sheet = self.stripes.last_survey;
        let outstanding = questions.len();
        debug_assert!(outstanding > 0, "a survey without requests would never end");
        for (owner, places) in questions {
            let chunks: Vec<ChunkId> = places.iter().map(|place| subjects[*place].stripe.chunk()).collect();
            let call = Call::Pieces(SheetQuestion { sheet, owner, places });
            if owner == self.config.node {
                self.act(call, |id| Action::Inspect { id, chunks });
            } else {
                self.ask(owner, Question::Pieces(chunks), DEADLINE, call);
            }
        }
        self.stripes.surveys.insert(sheet, Survey { purpose, subjects, outstanding, all_answered: true });
    }

    /// Handles a node's reply to a survey of stripes; `None` means that the request failed.
    pub(crate) fn handle_pieces(&mut self, now: Instant, asked: &SheetQuestion, reply: Option<StripeReport>) {
        let Some(mut survey) = self.stripes.surveys.remove(&asked.sheet) else { return };
        match reply.filter(|reply| reply.pieces.len() == asked.places.len()) {
            Some(StripeReport { pieces, is_full, awaits_disk }) => {
                for (place, pieces) in asked.places.iter().zip(pieces) {
                    let stripe = &mut survey.subjects[*place].stripe;
                    stripe.answer(asked.owner, pieces);
                    if awaits_disk == Some(true) {
                        stripe.mark_waiting(asked.owner);
                    } else if is_full {
                        stripe.mark_full(asked.owner);
                    }
                }
            }
            None if survey.purpose == SurveyPurpose::Round => self.rounds.missed(now, asked.owner),
            None => survey.all_answered = false,
        }
        survey.outstanding -= 1;
        if survey.outstanding > 0 {
            self.stripes.surveys.insert(asked.sheet, survey);
            return;
        }
        let Survey { purpose, mut subjects, all_answered, .. } = survey;
        match purpose {
            SurveyPurpose::Round => {
                let mut note = Note::default();
                subjects.iter().for_each(|subject| self.surveyed_stripe(now, subject, &mut note));
                if !note.is_empty() {
                    self.actions.push_back(Action::Note(note));
                }
                self.continue_pass();
            }
            SurveyPurpose::Job(job) => self.handle_job_survey(now, job, &subjects.remove(0).stripe),
            SurveyPurpose::Losses => self.losses_surveyed(now, &subjects),
            SurveyPurpose::Collection => {
                let is_referred = |stripe: &Stripe| stripe.pieces().any(|(_, piece)| piece.references != 0);
                let stripes = subjects.iter().map(|subject| &subject.stripe);
                let kept = stripes.filter(|stripe| !all_answered || is_referred(stripe));
                self.handle_stripe_references(&kept.map(Stripe::chunk).collect());
            }
        }
    }

    /// Surveys the stripes that are reported as unreadable, if that is due.
    pub(crate) fn survey_losses(&mut self, now: Instant) {
        if self.stripes.poll_timeout().is_none_or(|due| now < due) {
            return;
        }
        self.stripes.losses_due = now + LOSSES_EVERY;
        let subject = |(chunk, form): (&ChunkId, &Redundancy)| SurveySubject {
            form: *form,
            ..SurveySubject::of(*chunk)
        };
        let subjects: Vec<SurveySubject> = self.stripes.tally.unreadable.iter().map(subject).collect();
        for sheet in subjects.chunks(self.config.limits.chunks_per_question) {
            self.survey_stripes(SurveyPurpose::Losses, sheet.to_vec());
        }
    }

    /// Withdraws the report of the stripes that can be read again. A new round finds their margin.
    fn losses_surveyed(&mut self, now: Instant, subjects: &[SurveySubject]) {
        for SurveySubject { stripe, .. } in subjects.iter().filter(|subject| subject.stripe.margin() >= 0) {
            self.stripes.tally.unreadable.remove(&stripe.chunk());
            self.rounds.invalidate(now);
        }
        let tally = &mut self.stripes.tally;
        if tally.unreadable.is_empty() && tally.unreadable_unlisted == 0 {
            tally.margin = tally.margin.map(|margin| margin.max(0));
        }
    }

    /// What this node can do about the stripe of a subject, as a survey has just shown it.
    /// With `fall_back`, it repairs the form that it holds instead of converting the chunk.
    pub(crate) fn judge_stripe(&self, subject: &SurveySubject, stripe: &Stripe, fall_back: bool) -> Verdict {
        let me = self.config.node;
        let goal = self.rings.redundancy();
        let layout = |redundancy| self.rings.layout_with_stand_ins(stripe, redundancy);
        // An upload that is under way may yet give the heir another shard, and would count the two as separate.
        if self.rings.is_leaving()
            && subject.is_settled
            && let Some(verdict) =
                stripe.hand_over(me, goal, &self.rings.nearest(&stripe.chunk(), goal), layout)
        {
            return verdict;
        }
        stripe.judge(me, goal, fall_back, layout)
    }

    /// Acts on a round's survey of a stripe: plans a job, settles the local shard or makes it pending, and counts for health.
    fn surveyed_stripe(&mut self, now: Instant, subject: &SurveySubject, note: &mut Note) {
        let stripe = &subject.stripe;
        let me = self.config.node;
        let chunk = stripe.chunk();
        let margin = stripe.margin();
        let verdict = self.judge_stripe(subject, stripe, false);
        let has_work = self.plan_job(now, subject, margin, &verdict);
        let wanted = self.rings.layout(&chunk, self.rings.redundancy()).margin();
        if let Some(chunk) = subject.unreadable.filter(|_| margin >= wanted && !verdict.complete.is_empty()) {
            self.actions.push_back(Action::SetAside { chunk });
            self.rounds.retry_later(now);
        }
        if let Some(item) = subject.at_rest {
            self.count_differences(subject, &item);
            let is_part = verdict.complete.iter().any(|slot| slot.node == me && slot.piece == item.chunk);
            let is_in_order = is_part && !has_work;
            // An absent member may return with the same index.
            if is_in_order && subject.is_pending && self.rings.is_whole() {
                note.settled.push(item);
            } else if !is_in_order && !subject.is_pending {
                note.pending.push(item.chunk);
            }
        }
        let Some(Round { tally, .. }) = &mut self.stripes.round else { return };
        if !subject.live && !subject.in_doubt {
            return;
        }
        // A readable stripe in doubt is repaired, and counted until then. An unreadable one is a loss only if a version needs it.
        if !subject.live && margin < 0 {
            return self.doubts.suspect(now, self.config.inventory_interval);
        }
        tally.note_margin(margin, stripe.pieces().map(|(node, _)| node));
        if margin < 0 && tally.unreadable.len() < self.config.limits.listed_unreadable {
            tally.unreadable.insert(chunk, subject.form);
        } else if margin < 0 {
            tally.unreadable_unlisted += 1;
        } else if margin < wanted && !verdict.lacking.is_empty() && stripe.reporter(&verdict) == Some(me) {
            tally.degraded += 1;
            tally.at_risk += u64::from(margin == 0);
            tally.lacking_bytes += subject.size * verdict.lacking.len() as u64;
        }
    }

    /// Tells the round which owners have no piece with the references of the shard here.
    fn count_differences(&mut self, subject: &SurveySubject, shard: &Item) {
        let stripe = &subject.stripe;
        for owner in self.rings.other_owners(&shard.chunk) {
            let agrees =
                stripe.pieces().any(|(node, piece)| node == owner && piece.references == shard.references);
            if !agrees && stripe.has_answered(&owner) {
                self.rounds.found(owner, subject.is_pending);
            }
        }
    }

    /// The round has all its answers: its results replace those of the last one.
    pub(crate) fn end_stripe_round(&mut self, now: Instant) {
        let Some(Round { placement, is_placement_new, mut tally, .. }) = self.stripes.round.take() else {
            return;
        };
        let had_losses = std::mem::replace(&mut self.stripes.had_losses, !tally.unreadable.is_empty());
        if !had_losses && !tally.unreadable.is_empty() {
            // Nodes answer at different times, so a stripe that is being converted can look unreadable once.
            (tally.margin, tally.unreadable, tally.unreadable_unlisted) = (Some(0), BTreeMap::new(), 0);
            self.rounds.incomplete.get_or_insert(now);
            self.rounds.mark_unsure(now);
        }
        if is_placement_new && self.rounds.is_sure() && placement == self.rings.placement() {
            self.actions.push_back(Action::Note(Note { surveyed: placement, ..Note::default() }));
        }
        (self.stripes.tally, self.stripes.losses_due) = (tally, now + LOSSES_EVERY);
    }
}
