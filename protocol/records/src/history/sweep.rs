//! The sweep: applies lifecycle rules, and ends the past versions that nothing keeps.
//!
//! A pass keeps no durable state and can stop anywhere. Any node may run one at any time, also beside another node's, because
//! a majority knew every past version that it ends before it read the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_catalog::command::Precondition;
use kepler_catalog::history::{Fate, MAX_ENDED, PastVersion, Why};
use kepler_types::name::Name;
use kepler_types::record::{Scan, Singleton, Undecodable};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, head};

use super::bucket::bucket_of;
use super::calls::{past_versions, timeline, timelines};
use super::lifecycle::{Action, Lifecycle};
use super::object_lock::{
    self, Edit, VersionKey, VersionState, identities, identity_of, identity_of_past, initial_protection,
};
use super::object_version::{Protection, Versioning};
use super::policy::Eviction;
use super::rules::{COST_OF_QUERY, Case, Mandate, Verdict};
use super::snapshot::Snapshot;
use super::thinning::{RestorePoint, restore_point_lifetime};
use super::timeline::{PastQuery, Query, Timeline};
use super::{HOUR, MINUTE, earlier, later};
use crate::multipart::{UploadId, UploadRecord};
use crate::procedure::{Call, ErrorKind, Failure};
use crate::procedure::{Calls, Procedure, Stop};
use crate::records::{delete_if_unchanged, scan, scan_page, update};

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

/// What a pass looks at.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Pass {
    /// Everything.
    Full,
    /// The names that have a version which ended after this time.
    Since(UnixMillis),
    /// The oldest ordinary history, of which it evicts this many bytes if the policies allow it.
    Evict(u64),
}

/// What a pass has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The time of the majority when it began.
    pub began: UnixMillis,
    /// The versions that it has read, as a measure of its cost.
    pub examined: u64,
    /// The past versions that it has ended.
    pub ended: u64,
    /// The bytes of their files.
    pub bytes: u64,
    /// The objects and versions that lifecycle rules have expired.
    pub expired_objects: u64,
    /// When the next of the things that it has kept is due.
    pub next_due: Option<UnixMillis>,
    /// The uploads that lifecycle rules abort; the caller does that.
    pub expired_uploads: Vec<UploadId>,
    /// The names whose survivors do not match their S3 versions after a deletion; the caller repairs them.
    pub interrupted: Vec<(Name, Versioning)>,
    /// Records that could not be decoded.
    pub undecodable: Vec<Undecodable>,
}

/// One pass.
pub fn sweep(pass: Pass) -> Procedure<Report> {
    Procedure::new(async move |calls| {
        let mandate = Mandate::obtain(&calls).await?;
        let report =
            Report { began: mandate.time.agreed, examined: mandate.rules.cost(), ..Report::default() };
        let mut sweep = Sweep { calls, mandate, report };
        match pass {
            Pass::Full => {
                sweep.expire_all().await?;
                sweep.apply_lifecycles().await?;
                sweep.delete_leftovers().await?;
            }
            Pass::Since(time) => sweep.expire_since(time).await?,
            Pass::Evict(bytes) => sweep.evict(bytes).await?,
        }
        let Sweep { mandate, mut report, .. } = sweep;
        mandate.rules.undecodable().for_each(|record| report.note(record.clone()));
        Ok(report)
    })
}

impl Report {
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
    mandate: Mandate,
    report: Report,
}

/// A past version of ordinary history.
struct Candidate {
    dot: Dot,
    bytes: u64,
    until: UnixMillis,
    evictable_from: UnixMillis,
    /// The version that must be marked as removed first, because it could still be locked.
    mark: Option<(VersionKey, Protection)>,
}

impl Sweep {
    const fn now(&self) -> UnixMillis {
        self.mandate.time.agreed
    }

    async fn renew_mandate(&mut self) -> Result<bool, Stop> {
        let is_old = self.calls.now().since(self.mandate.read_at) >= MANDATE_LASTS;
        if is_old {
            self.mandate = Mandate::obtain(&self.calls).await?;
        }
        Ok(is_old)
    }

    async fn expire_all(&mut self) -> Result<(), Stop> {
        let mut after = None;
        loop {
            self.renew_mandate().await?;
            let query = Query::Page { prefix: String::new(), after, with_live: false };
            let (page, next) = timelines(&self.calls, query).await?;
            let mut candidates = Vec::new();
            for timeline in &page {
                candidates.extend(self.candidates(timeline).await?);
            }
            self.expire(candidates).await?;
            after = next;
            if after.is_none() {
                return Ok(());
            }
        }
    }

    async fn expire_since(&mut self, time: UnixMillis) -> Result<(), Stop> {
        let mut query = PastQuery::EndedSince(time);
        loop {
            let (page, candidates) = self.candidates_of(query).await?;
            let Some(last) = page.last() else { return Ok(()) };
            query = PastQuery::EndedAfter(last.ended_at(), last.dot());
            self.expire(candidates.into_values().collect()).await?;
        }
    }

    async fn expire(&mut self, mut candidates: Vec<Candidate>) -> Result<(), Stop> {
        let now = self.now();
        candidates.retain(|candidate| self.report.is_due(candidate.until, now));
        self.end(candidates).await
    }

    async fn evict(&mut self, bytes: u64) -> Result<(), Stop> {
        let least = self.mandate.rules.policies.in_use().map(|keep| keep.minimum).min();
        let youngest = earlier(self.now(), least.unwrap_or_default());
        let mut query = PastQuery::EndedSince(UnixMillis(0));
        while self.report.bytes < bytes {
            let (page, mut candidates) = self.candidates_of(query).await?;
            let Some(last) = page.last() else { break };
            let (mut evicted, mut freed, mut horizon) = (Vec::new(), self.report.bytes, None);
            for past_version in &page {
                if let Some(candidate) = candidates.remove(&past_version.dot())
                    && candidate.evictable_from <= self.now()
                    && freed < bytes
                {
                    (freed, horizon) = (freed.saturating_add(candidate.bytes), Some(past_version.ended_at()));
                    evicted.push(candidate);
                }
            }
            if let Some(horizon) = horizon {
                self.announce_eviction(horizon).await?;
                self.end(evicted).await?;
            }
            if last.ended_at() > youngest {
                break;
            }
            query = PastQuery::EndedAfter(last.ended_at(), last.dot());
        }
        Ok(())
    }

    /// Shortens the reach of history before versions go, so that a restore does not take an evicted file for a new one.
    async fn announce_eviction(&self, horizon: UnixMillis) -> Result<(), Stop> {
        let at = self.now();
        let raise = |before: Option<Eviction>| {
            let before = before.unwrap_or_default();
            Ok(Some(Eviction { horizon: horizon.max(before.horizon), at: at.max(before.at) }))
        };
        // A disk that is too full for this write still needs the space that the eviction frees.
        match update(&self.calls, &Singleton, raise).await {
            Ok(()) | Err(Stop::Call(_)) => Ok(()),
            Err(failure) => Err(failure),
        }
    }

    /// A page of past versions in the order of their ends, and the candidates among all past versions of their names.
    async fn candidates_of(
        &mut self,
        query: PastQuery,
    ) -> Result<(Vec<PastVersion>, BTreeMap<Dot, Candidate>), Stop> {
        self.renew_mandate().await?;
        let (page, mut candidates) = (past_versions(&self.calls, query).await?, BTreeMap::new());
        for name in page.iter().map(|past_version| &past_version.version.name).collect::<BTreeSet<_>>() {
            let timeline = timeline(&self.calls, name).await?;
            self.report.examined += COST_OF_QUERY;
            candidates.extend(self.candidates(&timeline).await?.into_iter().map(|one| (one.dot, one)));
        }
        Ok((page, candidates))
    }

    /// The ordinary history of a name.
    async fn candidates(&mut self, timeline: &Timeline) -> Result<Vec<Candidate>, Stop> {
        self.report.examined += self.mandate.rules.cost_of(timeline);
        let Ok(case) =
            self.mandate.rules.case(&self.calls, timeline).await?.map_err(|record| self.report.note(record))
        else {
            return Ok(Vec::new());
        };
        let (now, mut candidates) = (self.mandate.time.agreed, Vec::new());
        let remaining = remaining_identities(&case);
        for (past_version, verdict) in timeline.past.iter().zip(case.verdicts(self.mandate.time)) {
            match verdict {
                Verdict::Pinned { until: None } => {}
                Verdict::Pinned { until: Some(until) } => _ = self.report.is_due(until, now),
                // The next mandate covers it, so another pass is due at once.
                Verdict::Ordinary { .. } if !self.mandate.covers(past_version) => {
                    self.report.next_due = Some(now)
                }
                Verdict::Ordinary { until, evictable_from, .. } => {
                    let identity = identity_of_past(past_version);
                    let is_marked = case.states.get(&identity).is_some_and(|state| state.removed.is_some());
                    let needs_mark = (case.bucket.lock.is_some() || is_marked)
                        && past_version.marker().is_none()
                        && !remaining.contains(&identity);
                    let key = || VersionKey { name: timeline.name.clone(), identity };
                    let mark = needs_mark.then(|| (key(), initial_protection(&past_version.version)));
                    candidates.push(Candidate {
                        dot: past_version.dot(),
                        bytes: bytes_of(past_version),
                        until,
                        evictable_from,
                        mark,
                    });
                }
            }
        }
        Ok(candidates)
    }

    async fn end(&mut self, candidates: Vec<Candidate>) -> Result<(), Stop> {
        let mut dots = Vec::new();
        for Candidate { dot, bytes, mark, .. } in candidates {
            // A mark in the local catalog may be one that lost its vote, so it is committed again.
            if let Some((key, initial)) = mark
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
            Ok(_) => Ok(true),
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

    async fn apply_lifecycles(&mut self) -> Result<(), Stop> {
        let mut lifecycles = self.lifecycles().await?;
        for bucket in lifecycles.keys().cloned().collect::<Vec<_>>() {
            // The bucket's own marker is no object.
            let mut after = Some(bucket.to_string());
            while after.is_some() {
                let query = Query::Page { prefix: bucket.to_string(), after, with_live: true };
                let (page, next) = timelines(&self.calls, query).await?;
                after = next;
                for timeline in &page {
                    if self.renew_mandate().await? {
                        lifecycles = self.lifecycles().await?;
                    }
                    if let Some(lifecycle) = lifecycles.get(&bucket) {
                        self.apply_lifecycle(
                            lifecycle,
                            &timeline.name.as_str()[bucket.as_str().len()..],
                            timeline,
                        )
                        .await?;
                    }
                }
            }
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
        timeline: &Timeline,
    ) -> Result<(), Stop> {
        self.report.examined += self.mandate.rules.cost_of(timeline);
        let Ok(case) = self.mandate.rules.case(&self.calls, timeline).await? else { return Ok(()) };
        let now = self.now();
        let actions = match &case.chain {
            Some(chain) => lifecycle.actions(key, chain, &case.states, now),
            None => {
                Vec::from_iter(head(&timeline.live).and_then(|head| lifecycle.unversioned_action(key, head)))
            }
        };
        for (due, action) in actions {
            if !self.report.is_due(due, now) {
                continue;
            }
            // The remaining actions were planned on the assumption that this one succeeds.
            if !self.perform(action, timeline).await? {
                break;
            }
            self.report.expired_objects += 1;
        }
        Ok(())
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

    /// Deletes abandoned announcements of snapshots, old restore points, and the states of versions that have ended.
    async fn delete_leftovers(&mut self) -> Result<(), Stop> {
        let Self { calls, mandate, report } = self;
        let (rules, now) = (&mandate.rules, mandate.time.agreed);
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
        let (mut after, mut needed) = (None, None::<(Name, Option<BTreeSet<Dot>>)>);
        loop {
            let mut page = Scan::<VersionState>::default();
            after = scan_page(calls, &mut page, "", after).await?;
            // A version is written before its state, so the sync has brought the versions of the states known before it.
            for state in page.records.iter().filter(|state| mandate.known.contains(&state.version)) {
                let VersionKey { name, identity } = &state.key;
                if needed.as_ref().is_none_or(|(last, _)| last != name) {
                    let timeline = timeline(calls, name).await?;
                    report.examined += COST_OF_QUERY + rules.cost_of(&timeline);
                    if let Ok(case) = rules.case(calls, &timeline).await? {
                        report.note_if_interrupted(&case, now);
                    }
                    // An implied delete marker has the dot of an end as its identity.
                    let ends = timeline
                        .past
                        .iter()
                        .flat_map(|past_version| &past_version.ends)
                        .filter_map(|end| end.dot);
                    let dots =
                        (!timeline.is_truncated()).then(|| identities(&timeline).chain(ends).collect());
                    needed = Some((name.clone(), dots));
                }
                if needed
                    .as_ref()
                    .is_some_and(|(_, dots)| dots.as_ref().is_some_and(|dots| !dots.contains(identity)))
                    && report.is_due(later(state.written_at, LEFTOVER_AFTER), now)
                {
                    delete_if_unchanged::<VersionState>(calls, &state.key, state.version).await?;
                }
            }
            if after.is_none() {
                return Ok(());
            }
        }
    }
}

/// The S3 versions of a name that stay whichever of its ordinary history ends.
fn remaining_identities(case: &Case<'_>) -> BTreeSet<Dot> {
    let Some(chain) = &case.chain else { return case.timeline.live.iter().map(identity_of).collect() };
    chain.entries().iter().map(|entry| entry.identity).collect()
}

/// The bytes that ending a past version can free. A moved file has its chunks under the new name too.
fn bytes_of(past_version: &PastVersion) -> u64 {
    let is_moved = past_version.end().is_some_and(|end| matches!(end.why, Why::Moved { .. }));
    past_version.version.content.as_ref().filter(|_| !is_moved).map_or(0, |content| content.size)
}
