//! The sweep: applies lifecycle rules, and ends the past versions that nothing keeps.
//!
//! A pass keeps no durable state and can stop anywhere. Any node may run one at any time, also beside another node's, because
//! a majority knew every past version that it ends before it read the rules.

mod eviction;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_catalog::history::{Fate, MAX_ENDED};
use kepler_types::name::Name;
use kepler_types::record::{self, Scan, StoredRecord, Undecodable};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, head};

pub use self::eviction::record_evictions;
use super::agenda::Agenda;
use super::bucket::bucket_of;
use super::ledger::{AT_ONCE, Finding, Ledger, RangeSize, Revision, earliest};
use super::lifecycle::{Action, Lifecycle};
use super::name_range::NameRange;
use super::object_lock::{
    self, Edit, VersionKey, VersionState, identities, identity_of, identity_of_past, initial_protection,
};
use super::object_version::{Chain, Protection, Versioning};
use super::policy::{Eviction, FolderEviction};
use super::restore_point::{RestorePoint, restore_point_lifetime};
use super::rules::{COST_OF_QUERY, Case, Mandate, Verdict};
use super::snapshot::Snapshot;
use super::space::{Scales, Urgency};
use super::steady_clock::ClockReading;
use super::timeline::Timeline;
use super::walk::Walk;
use super::{Folder, HOUR, MINUTE, later};
use crate::multipart::{UploadId, UploadRecord};
use crate::procedure::{Call, ErrorKind, Failure};
use crate::procedure::{Calls, Procedure, Stop};
use crate::records::{PAGE, delete_if_unchanged, scan, scan_page};
use crate::sharing::SharedFolder;

/// A long pass reads the rules again after this time.
const MANDATE_LASTS: Duration = Duration::from_secs(10);

/// After this time an announced snapshot is abandoned, and the state of a version that has ended is no longer needed.
const LEFTOVER_AFTER: Duration = HOUR;

/// After this time the request that marked a version is no longer expected to make the name's latest version current.
const INTERRUPTED_AFTER: Duration = MINUTE;

/// The most interrupted deletions in a report. Finishing them causes another pass.
const MAX_INTERRUPTED: usize = 1_000;

/// The most undecodable records in a report.
const MAX_REPORTED: usize = 20;

/// The states of versions that are read first, since most ranges have few.
const STATES_AT_ONCE: usize = 32;

/// What a pass looks at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Everything that its [`Agenda`] has as changed or due.
    Full,
    /// The folders with the most ordinary history, of which it evicts this many bytes if the policies allow it.
    Evict(u64),
    /// The folders whose ordinary history exceeds their quotas.
    Trim,
}

/// What the node knows beside its catalog when it starts a pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct Conditions {
    /// The time that it believes. The pass stops if the clocks get ahead of that.
    pub believed: Option<ClockReading>,
    /// [`Pass::Evict`] ends nothing unless the policies allow it to end this many bytes.
    pub least_evictable: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The time of the majority when it began.
    pub began: UnixMillis,
    /// The versions that it has read, as a measure of its cost.
    pub examined: u64,
    /// The past versions that it has ended.
    pub ended: u64,
    /// The bytes that it has evicted.
    pub bytes: u64,
    /// The evictions that the full disks could not record. The caller [repeats that](record_evictions).
    pub unrecorded: BTreeMap<Folder, Eviction>,
    /// The objects and versions that lifecycle rules have expired.
    pub expired_objects: u64,
    /// When the next of the things that it has kept is due.
    pub next_due: Option<UnixMillis>,
    /// The uploads that lifecycle rules abort; the caller does that.
    pub expired_uploads: Vec<UploadId>,
    /// The names whose survivors do not match their S3 versions after a deletion; the caller repairs them.
    pub interrupted: Vec<(Name, Versioning)>,
    pub undecodable: Vec<Undecodable>,
}

/// One pass that believes the clocks of a majority.
pub fn sweep(pass: Pass) -> Procedure<Report> {
    sweep_under(Conditions::default(), pass)
}

/// One pass that remembers nothing of earlier ones.
pub fn sweep_under(conditions: Conditions, pass: Pass) -> Procedure<Report> {
    Procedure::new(async move |calls| run(calls, conditions, pass, &mut Agenda::default()).await)
}

/// One pass, which returns the agenda for the next.
pub fn sweep_by(mut agenda: Agenda, conditions: Conditions, pass: Pass) -> Procedure<(Report, Agenda)> {
    Procedure::new(async move |calls| Ok((run(calls, conditions, pass, &mut agenda).await?, agenda)))
}

async fn run(calls: Calls, conditions: Conditions, pass: Pass, agenda: &mut Agenda) -> Result<Report, Stop> {
    let mandate = conditions.mandate(&calls).await?;
    let report = Report { began: mandate.time.agreed, examined: mandate.rules.cost(), ..Report::default() };
    let mut sweep = Sweep { calls, conditions, mandate, report, range_size: agenda.range_size };
    match pass {
        Pass::Full => {
            agenda.begin_pass(sweep.now());
            sweep.expire(agenda.past.entry(Folder::ROOT).or_default()).await?;
            sweep.apply_lifecycles(&mut agenda.objects).await?;
            sweep.delete_leftovers().await?;
            sweep.delete_states(&mut agenda.states).await?;
        }
        Pass::Evict(bytes) => sweep.evict(bytes).await?,
        Pass::Trim => sweep.trim().await?,
    }
    let Sweep { mandate, mut report, .. } = sweep;
    mandate.rules.undecodable().for_each(|record| report.note(record.clone()));
    Ok(report)
}

impl Conditions {
    async fn mandate(self, calls: &Calls) -> Result<Mandate, Stop> {
        let mandate = Mandate::obtain(calls).await?;
        if self.believed.is_some_and(|believed| believed.doubts(mandate.time, calls.now())) {
            return Err(Failure::ClockJumped.into());
        }
        Ok(mandate)
    }
}

impl Report {
    /// Sets the cost and the due time so far aside, so that those of the next name can be told apart.
    fn begin_name(&mut self) -> Finding {
        Finding { cost: self.examined, due: self.next_due.take(), ..Finding::default() }
    }

    /// What was found since [`Report::begin_name`]. A name with work that may still fail is read again by the next pass.
    fn end_name(&mut self, before: Finding, has_work: bool) -> Finding {
        let due = if has_work { AT_ONCE } else { self.next_due };
        self.next_due = earliest(self.next_due, before.due);
        Finding { cost: self.examined - before.cost, due, ..Finding::default() }
    }

    fn finish(&mut self, revision: Revision) -> Ledger {
        self.next_due = earliest(self.next_due, revision.next_due);
        revision.finish()
    }

    /// Whether `time` has come; if not, the next pass is due then at the latest.
    fn is_due(&mut self, time: UnixMillis, now: UnixMillis) -> bool {
        if time > now {
            self.next_due = Some(self.next_due.map_or(time, |next| next.min(time)));
        }
        time <= now
    }

    fn note_if_interrupted(&mut self, case: &Case<'_>, now: UnixMillis) {
        let marked_at = case.states.values().filter_map(|state| state.removed).max();
        if let (Some(chain), Some(versioning), Some(marked_at)) =
            (&case.chain, case.bucket.versioning, marked_at)
            && chain.repair().is_some()
            && self.is_due(later(marked_at, INTERRUPTED_AFTER), now)
            && self.interrupted.len() < MAX_INTERRUPTED
        {
            self.interrupted.push((case.timeline.name.clone(), versioning));
        }
    }

    fn note(&mut self, record: Undecodable) {
        if self.undecodable.len() < MAX_REPORTED && !self.undecodable.contains(&record) {
            self.undecodable.push(record);
        }
    }
}

struct Sweep {
    calls: Calls,
    conditions: Conditions,
    mandate: Mandate,
    report: Report,
    range_size: RangeSize,
}

/// A past version of ordinary history.
struct Candidate {
    dot: Dot,
    /// 0 unless it was weighed.
    bytes: u64,
    until: UnixMillis,
    urgency: Urgency,
    /// The time up to which history is incomplete without it.
    horizon: UnixMillis,
    /// The version that must be marked as removed first, because it could still be locked.
    removal: Option<(VersionKey, Protection)>,
}

impl Sweep {
    const fn now(&self) -> UnixMillis {
        self.mandate.time.agreed
    }

    fn is_mandate_old(&self) -> bool {
        self.calls.now().since(self.mandate.read_at) >= MANDATE_LASTS
    }

    async fn renew_mandate(&mut self) -> Result<bool, Stop> {
        let is_old = self.is_mandate_old();
        if is_old {
            self.mandate = self.conditions.mandate(&self.calls).await?;
        }
        Ok(is_old)
    }

    async fn expire(&mut self, ledger: &mut Ledger) -> Result<(), Stop> {
        let mut revision = std::mem::take(ledger).revise(self.now(), 1, self.range_size);
        let mut due = Vec::new();
        while let Some(range) = revision.next_range() {
            let mut walk = Walk::range("", range, false);
            while let Some(timeline) = walk.next(&self.calls).await? {
                let before = self.report.begin_name();
                let expired = self.expired(&mut walk, &timeline).await?;
                revision.add(timeline.name.as_str(), self.report.end_name(before, !expired.is_empty()));
                due.extend(expired);
                if due.len() >= MAX_ENDED || self.is_mandate_old() {
                    self.end(std::mem::take(&mut due)).await?;
                    self.renew_mandate().await?;
                }
            }
        }
        *ledger = self.report.finish(revision);
        self.end(due).await
    }

    async fn expired(&mut self, walk: &mut Walk, timeline: &Timeline) -> Result<Vec<Candidate>, Stop> {
        let mut candidates = self.candidates(walk, timeline, None).await?;
        let now = self.now();
        candidates.retain(|candidate| self.report.is_due(candidate.until, now));
        Ok(candidates)
    }

    /// The ordinary history in the last timeline of a walk.
    async fn candidates(
        &mut self,
        walk: &mut Walk,
        timeline: &Timeline,
        scales: Option<&mut Scales>,
    ) -> Result<Vec<Candidate>, Stop> {
        self.report.examined += self.mandate.rules.cost_of(timeline);
        let case = walk.case(&self.calls, &self.mandate.rules, timeline).await?;
        let Ok(case) = case.map_err(|record| self.report.note(record)) else {
            self.postpone();
            return Ok(Vec::new());
        };
        let verdicts = case.verdicts(self.mandate.time);
        let mut weights = Vec::new();
        if let Some(scales) = scales {
            weights = scales.weigh(&self.calls, timeline, &verdicts).await?;
            self.report.examined += std::mem::take(&mut scales.examined);
        }
        let now = self.mandate.time.agreed;
        let mut candidates = Vec::new();
        let remaining = remaining_identities(&case);
        for (index, (past_version, verdict)) in timeline.past.iter().zip(verdicts).enumerate() {
            match verdict {
                Verdict::Pinned { until: None } | Verdict::InBackup => {}
                Verdict::Pinned { until: Some(until) } => _ = self.report.is_due(until, now),
                // The next mandate covers it, so another pass is due at once.
                Verdict::Ordinary { .. } if !self.mandate.covers(past_version) => {
                    self.report.next_due = Some(now)
                }
                Verdict::Ordinary { until, .. } => {
                    let identity = identity_of_past(past_version);
                    let is_marked = case.states.get(&identity).is_some_and(|state| state.removed.is_some());
                    let needs_removal = (case.bucket.lock.is_some() || is_marked)
                        && past_version.marker().is_none()
                        && !remaining.contains(&identity);
                    let key = || VersionKey { name: timeline.name.clone(), identity };
                    let removal = needs_removal.then(|| (key(), initial_protection(&past_version.version)));
                    candidates.push(Candidate {
                        dot: past_version.dot(),
                        bytes: weights.get(index).copied().unwrap_or(0),
                        until,
                        urgency: Urgency::of(verdict, now).unwrap_or(Urgency::Protected),
                        horizon: past_version
                            .ended_at()
                            .max(case.witness_until(past_version).unwrap_or_default()),
                        removal,
                    });
                }
            }
        }
        Ok(candidates)
    }

    async fn end(&mut self, candidates: Vec<Candidate>) -> Result<(), Stop> {
        let mut dots = Vec::new();
        for Candidate { dot, bytes, removal, .. } in candidates {
            // A removal flag in the local catalog may be one that lost its vote, so it is committed again.
            if let Some((key, initial)) = removal
                && !self.remove(&key, initial).await?
            {
                continue;
            }
            dots.push(dot);
            self.report.bytes = self.report.bytes.saturating_add(bytes);
        }
        for dots in dots.chunks(MAX_ENDED) {
            self.calls.perform(Call::End { dots: dots.to_vec(), fate: Fate::Expired }).await?;
            self.report.ended += dots.len() as u64;
        }
        Ok(())
    }

    /// Marks a version as removed, and returns false if that was refused.
    async fn remove(&mut self, key: &VersionKey, initial: Protection) -> Result<bool, Stop> {
        match object_lock::apply(&self.calls, key, initial, &Edit::Remove { bypass: false }, self.now()).await
        {
            Ok(()) => Ok(true),
            Err(
                Stop::Failure(Failure::History(_) | Failure::Undecodable(_)) | Stop::Call(ErrorKind::Other),
            ) => Ok(self.postpone()),
            Err(stop) => Err(stop),
        }
    }

    /// Leaves a refused change to a later pass, and returns false. One version must not stop the whole pass.
    fn postpone(&mut self) -> bool {
        self.report.is_due(later(self.now(), MINUTE), self.now())
    }

    async fn lifecycles(&mut self) -> Result<BTreeMap<Name, Lifecycle>, Stop> {
        let Scan { records, undecodable } = scan::<Lifecycle>(&self.calls, "").await?;
        undecodable.into_iter().for_each(|record| self.report.note(record));
        let active = records.into_iter().filter(|stored| stored.value.is_active());
        Ok(active.map(|stored| (stored.key, stored.value)).collect())
    }

    async fn apply_lifecycles(&mut self, ledgers: &mut BTreeMap<Folder, Ledger>) -> Result<(), Stop> {
        let mut lifecycles = self.lifecycles().await?;
        let mut earlier = std::mem::take(ledgers);
        'buckets: for bucket in lifecycles.keys().cloned().collect::<Vec<_>>() {
            let ledger = earlier.remove(bucket.as_str()).unwrap_or_default();
            let mut revision = ledger.revise(self.now(), lifecycles.len(), self.range_size);
            while let Some(mut range) = revision.next_range() {
                // The bucket's own marker is no object.
                range.after.get_or_insert_with(|| bucket.to_string());
                let mut walk = Walk::range(bucket.as_str(), range, true);
                while let Some(timeline) = walk.next(&self.calls).await? {
                    if self.renew_mandate().await? {
                        lifecycles = self.lifecycles().await?;
                    }
                    let Some(lifecycle) = lifecycles.get(&bucket) else { continue 'buckets };
                    let key = &timeline.name.as_str()[bucket.as_str().len()..];
                    let before = self.report.begin_name();
                    self.apply_lifecycle(lifecycle, key, &mut walk, &timeline).await?;
                    revision.add(timeline.name.as_str(), self.report.end_name(before, false));
                }
            }
            ledgers.insert(Folder::of(&bucket), self.report.finish(revision));
        }
        if !lifecycles
            .values()
            .flat_map(|lifecycle| &lifecycle.rules)
            .any(|rule| rule.abort_uploads_days.is_some())
        {
            return Ok(());
        }
        let now = self.now();
        for upload in scan::<UploadRecord>(&self.calls, "").await?.records {
            let name = upload.value.name.as_str();
            let due = bucket_of(name).and_then(|bucket| {
                lifecycles.get(&bucket)?.aborts_at(&name[bucket.as_str().len()..], upload.written_at)
            });
            if upload.value.receipt.is_none() && due.is_some_and(|due| self.report.is_due(due, now)) {
                self.report.expired_uploads.push(upload.key);
            }
        }
        Ok(())
    }

    async fn apply_lifecycle(
        &mut self,
        lifecycle: &Lifecycle,
        key: &str,
        walk: &mut Walk,
        timeline: &Timeline,
    ) -> Result<(), Stop> {
        self.report.examined += self.mandate.rules.cost_of(timeline);
        let Ok(case) = walk.case(&self.calls, &self.mandate.rules, timeline).await? else {
            self.postpone();
            return Ok(());
        };
        let now = self.now();
        let actions = match &case.chain {
            Some(chain) => decided(lifecycle.actions(key, chain, &case.states, now), &case, chain),
            None if case.is_older => Vec::new(),
            None => {
                Vec::from_iter(head(&timeline.live).and_then(|head| lifecycle.unversioned_action(key, head)))
            }
        };
        for (due, action) in actions {
            if !self.report.is_due(due, now) {
                continue;
            }
            if self.is_shared_marker(&timeline.name).await? {
                // It may no longer be shared tomorrow.
                self.report.is_due(later(now, HOUR * 24), now);
                break;
            }
            // The remaining actions were planned on the assumption that this one succeeds.
            if !self.perform(action, timeline).await? {
                self.postpone();
                break;
            }
            self.report.expired_objects += 1;
        }
        Ok(())
    }

    /// Whether a name may be the marker of a home or shared folder. Expiring it would lock the members out.
    async fn is_shared_marker(&self, name: &Name) -> Result<bool, Stop> {
        if !name.is_folder() {
            return Ok(false);
        }
        let Scan { records, undecodable } = scan::<SharedFolder>(&self.calls, "").await?;
        let is_shared = records.iter().any(|folder| folder.value.is_in_use() && folder.value.name() == name);
        Ok(is_shared || !undecodable.is_empty())
    }

    /// Performs what a lifecycle rule asks for, and returns false if that was refused.
    async fn perform(&mut self, action: Action, timeline: &Timeline) -> Result<bool, Stop> {
        let name = timeline.name.clone();
        let (version, precondition) = match action {
            Action::Delete(head) => (None, Precondition::Head(head)),
            Action::Remove(identity, initial) => {
                let is_removed = self.remove(&VersionKey { name: name.clone(), identity }, initial).await?;
                // A conflict is a noncurrent version that is still live.
                match timeline.live.iter().find(|version| identity_of(version) == identity) {
                    Some(conflict) if is_removed => (Some(conflict.dot), Precondition::None),
                    _ => return Ok(is_removed),
                }
            }
        };
        match self.calls.conditionally(Call::Delete { name, version, precondition }).await {
            Err(Stop::Call(ErrorKind::Other)) => Ok(self.postpone()),
            deleted => Ok(deleted?.is_some()),
        }
    }

    /// Deletes abandoned announcements of snapshots, and old restore points and evictions.
    async fn delete_leftovers(&mut self) -> Result<(), Stop> {
        let Self { calls, mandate, report, .. } = self;
        let rules = &mandate.rules;
        let now = mandate.time.agreed;
        for snapshot in rules.snapshots().filter(|snapshot| snapshot.value.seen.is_none()) {
            if report.is_due(later(snapshot.value.created_at, LEFTOVER_AFTER), now) {
                delete_if_unchanged::<Snapshot>(calls, &snapshot.key, snapshot.version).await?;
            }
        }
        let longest = rules.policies.in_use().map(|keep| keep.keep).max().unwrap_or_default();
        for point in rules.restore_points() {
            if report.is_due(later(point.key.at, restore_point_lifetime(longest)), now) {
                delete_if_unchanged::<RestorePoint>(calls, &point.key, point.version).await?;
            }
        }
        for evicted in scan::<FolderEviction>(calls, "").await?.records {
            if report.is_due(later(evicted.value.0.at, longest), now) {
                delete_if_unchanged::<FolderEviction>(calls, &evicted.key, evicted.version).await?;
            }
        }
        Ok(())
    }

    /// Deletes the states of versions that have ended.
    async fn delete_states(&mut self, ledger: &mut Ledger) -> Result<(), Stop> {
        let mut revision = std::mem::take(ledger).revise(self.now(), 1, self.range_size);
        while let Some(range) = revision.next_range() {
            self.delete_states_in(&range, &mut revision).await?;
        }
        *ledger = self.report.finish(revision);
        Ok(())
    }

    async fn delete_states_in(&mut self, range: &NameRange, revision: &mut Revision) -> Result<(), Stop> {
        let name_of = |state: &StoredRecord<VersionState>| {
            format!("{}{}", record::prefix_of::<VersionState>(), state.key)
        };
        let mut after = range.after.clone();
        let mut limit = STATES_AT_ONCE;
        loop {
            let mut page = Scan::<VersionState>::default();
            after = scan_page(&self.calls, &mut page, "", after, limit).await?;
            page.records.retain(|state| !range.ends_before(&name_of(state)));
            for states in page.records.chunk_by(|one, other| one.key.name == other.key.name) {
                let before = self.report.begin_name();
                let interrupted = self.report.interrupted.len();
                self.delete_unneeded(states).await?;
                let has_work = self.report.interrupted.len() > interrupted || interrupted == MAX_INTERRUPTED;
                revision.add(&name_of(&states[states.len() - 1]), self.report.end_name(before, has_work));
            }
            if after.as_deref().is_none_or(|after| range.ends_before(after)) {
                return Ok(());
            }
            limit = PAGE.min(4 * limit);
        }
    }

    /// Deletes those of a name's `states` whose versions have ended.
    async fn delete_unneeded(&mut self, states: &[StoredRecord<VersionState>]) -> Result<(), Stop> {
        let Self { calls, mandate, report, .. } = self;
        let mut unneeded: BTreeMap<Dot, _> = states.iter().map(|state| (state.key.identity, state)).collect();
        let mut walk = Walk::name(&states[0].key.name);
        let now = mandate.time.agreed;
        // A version is written before its state, so the sync has brought the versions of the states known before it.
        unneeded.retain(|_, state| mandate.known.contains(&state.version));
        if unneeded.len() < states.len() {
            report.next_due = Some(now);
        }
        while !unneeded.is_empty()
            && let Some(timeline) = walk.next(calls).await?
        {
            report.examined += COST_OF_QUERY + mandate.rules.cost_of(&timeline);
            if !walk.is_older()
                && let Ok(case) = walk.case(calls, &mandate.rules, &timeline).await?
            {
                report.note_if_interrupted(&case, now);
            }
            // An implied delete marker has the dot of an end as its identity.
            let ends = timeline.past.iter().flat_map(|past| &past.ends).filter_map(|end| end.dot);
            for identity in identities(&timeline).chain(ends) {
                unneeded.remove(&identity);
            }
        }
        for state in unneeded.into_values() {
            if report.is_due(later(state.written_at, LEFTOVER_AFTER), now) {
                delete_if_unchanged::<VersionState>(calls, &state.key, state.version).await?;
            }
        }
        Ok(())
    }
}

/// Those of the lifecycle `actions` that do not depend on the name's other timelines.
fn decided(
    mut actions: Vec<(UnixMillis, Action)>,
    case: &Case<'_>,
    chain: &Chain,
) -> Vec<(UnixMillis, Action)> {
    if !case.is_older && !case.timeline.is_truncated() {
        return actions;
    }
    // Without the latest marker, or the version that implies it, a version of another timeline would become current.
    let noncurrent = chain.entries().iter().skip(1 + usize::from(chain.implied_marker().is_some()));
    let live = case.timeline.live.iter().filter(|_| !case.is_older).map(|version| version.dot);
    let own: BTreeSet<Dot> = case.timeline.past.iter().map(|past| past.dot()).chain(live).collect();
    let removable: BTreeSet<Dot> =
        noncurrent.filter(|entry| own.contains(&entry.dot)).map(|entry| entry.identity).collect();
    actions.retain(|(_, action)| match action {
        Action::Delete(head) => !case.is_older && own.contains(head),
        Action::Remove(identity, _) => removable.contains(identity),
    });
    actions
}

/// The S3 versions of a name that stay whichever of its ordinary history ends.
fn remaining_identities(case: &Case<'_>) -> BTreeSet<Dot> {
    let Some(chain) = &case.chain else { return case.timeline.live.iter().map(identity_of).collect() };
    chain.entries().iter().map(|entry| entry.identity).collect()
}
