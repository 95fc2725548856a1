//! All records that protect history, and what they say about each past version of a name.
//!
//! Invariant: whatever an undecodable record may protect is kept.

use std::collections::{BTreeMap, BTreeSet};

use kepler_catalog::history::{PastVersion, Why};
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::record;
use kepler_types::record::{Record, Scan, StoredRecord, Undecodable};
use kepler_types::time::{Instant, UnixMillis};

use super::bucket::{Bucket, bucket_of};
use super::calls::{MajorityDots, Time, sync, time};
use super::object_lock::{States, identity_of_past, is_locked, protection_of, read_states};
use super::object_version::{Chain, Write};
use super::policy::{Keep, Policies};
use super::restore_point::RestorePoint;
use super::snapshot::Snapshot;
use super::thinning::{Cause, PER_DAY, Span, kept_until, newest, surplus};
use super::timeline::Timeline;
use super::{DAY, Folder, SKEW, ancestors, earlier, floor, later};
use crate::procedure::{Calls, Stop};
use crate::records::scan;

/// A query for one name costs as much as reading this many versions in a page.
pub(super) const COST_OF_QUERY: u64 = 8;

/// Checking a version against this many snapshots costs as much as reading it.
const SNAPSHOTS_PER_READ: usize = 100;

/// The records that protect history, as the local catalog has them.
#[derive(Debug, Default)]
pub struct Rules {
    pub(super) policies: Policies,
    snapshots: BTreeMap<Folder, Vec<StoredRecord<Snapshot>>>,
    /// The snapshots of running backups, which are of the whole store.
    pub(super) backups: Vec<Snapshot>,
    /// By their targets.
    restore_points: BTreeMap<String, Vec<StoredRecord<RestorePoint>>>,
    buckets: BTreeMap<Name, Bucket>,
    /// Other undecodable records than policies, each with what the names that it may protect begin with.
    undecodable: Vec<(String, Undecodable)>,
}

/// What becomes of a past version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// A snapshot, S3 versioning or object lock keeps it. It counts against quotas and is never evicted.
    Pinned {
        /// When its retention ends, if nothing else pins it.
        until: Option<UnixMillis>,
    },
    /// A running backup may still read it, and nothing pins it. It counts against no quota and is not evicted.
    InBackup,
    /// Its folder's policy keeps it.
    Ordinary {
        /// When it expires.
        until: UnixMillis,
        /// From when on a full disk or a quota may evict it.
        evictable_from: UnixMillis,
        /// From when on it goes before any other when space is short; see [`surplus`] and [`newest`].
        surplus_from: UnixMillis,
    },
}

impl Rules {
    pub(super) async fn read(calls: &Calls) -> Result<Self, Stop> {
        let mut rules = Self { policies: Policies::read(calls).await?, ..Self::default() };
        for stored in rules.decoded(scan::<Snapshot>(calls, "").await?, |id| id.folder.as_str().to_owned()) {
            if stored.value.is_for_backup {
                rules.backups.push(stored.value);
            } else {
                rules.snapshots.entry(stored.key.folder.clone()).or_default().push(stored);
            }
        }
        for stored in rules.decoded(scan::<RestorePoint>(calls, "").await?, |key| key.target) {
            rules.restore_points.entry(stored.key.target.clone()).or_default().push(stored);
        }
        let buckets = rules.decoded(scan::<Bucket>(calls, "").await?, |bucket| bucket.to_string());
        rules.buckets = buckets.into_iter().map(|stored| (stored.key, stored.value)).collect();
        Ok(rules)
    }

    /// Notes the undecodable records of a scan, and returns the others. One without a valid key may protect any name.
    fn decoded<R: Record>(
        &mut self,
        scan: Scan<R>,
        scope: impl Fn(R::Key) -> String,
    ) -> Vec<StoredRecord<R>> {
        let scope = |record: &Undecodable| record::key_of::<R>(&record.name).map(&scope).unwrap_or_default();
        self.undecodable.extend(scan.undecodable.into_iter().map(|record| (scope(&record), record)));
        scan.records
    }

    pub(super) fn undecodable(&self) -> impl Iterator<Item = &Undecodable> {
        self.policies.undecodable().chain(self.undecodable.iter().map(|(_, record)| record))
    }

    /// Fails if an undecodable record may protect a name that begins with `prefix`.
    pub(super) fn check_decodable_below(&self, prefix: &str) -> Result<(), Undecodable> {
        let found =
            self.undecodable.iter().find(|(scope, _)| prefix.starts_with(scope) || scope.starts_with(prefix));
        found.map_or(Ok(()), |(_, record)| Err(record.clone()))
    }

    pub(super) fn snapshots(&self) -> impl Iterator<Item = &StoredRecord<Snapshot>> {
        self.snapshots.values().flatten()
    }

    /// The snapshots of the folders that a name is in.
    pub(super) fn snapshots_of<'a>(
        &'a self,
        name: &'a Name,
    ) -> impl Iterator<Item = &'a StoredRecord<Snapshot>> {
        ancestors(name.as_str()).filter_map(|folder| self.snapshots.get(folder)).flatten()
    }

    pub(super) fn restore_points(&self) -> impl Iterator<Item = &StoredRecord<RestorePoint>> {
        self.restore_points.values().flatten()
    }

    /// The settings of the bucket that a name or a folder is in, if it ever had any.
    pub(super) fn bucket(&self, name: &str) -> Option<&Bucket> {
        self.buckets.get(&bucket_of(name)?)
    }

    /// The cost of reading these rules, in versions.
    pub(super) fn cost(&self) -> u64 {
        (self.snapshots().count() + self.restore_points().count() + self.buckets.len()) as u64
    }

    /// The cost of reading and judging one name, in versions.
    pub(super) fn cost_of(&self, timeline: &Timeline) -> u64 {
        let each = 1 + self.snapshots_of(&timeline.name).count() / SNAPSHOTS_PER_READ;
        let states = self.bucket(timeline.name.as_str()).map_or(0, |_| COST_OF_QUERY);
        (timeline.versions().count() * each) as u64 + states
    }

    /// Gathers what is known about one name. The inner error is an undecodable record that may protect it. An older timeline
    /// comes with some `newer` writes; see [`Walk::case`](super::walk::Walk::case).
    pub(super) async fn case_after<'a>(
        &'a self,
        calls: &Calls,
        timeline: &'a Timeline,
        newer: Option<&[Write]>,
    ) -> Result<Result<Case<'a>, Undecodable>, Stop> {
        let name = &timeline.name;
        let bucket = self.bucket(name.as_str());
        let states = match bucket {
            Some(_) => read_states(calls, name).await?,
            None => Ok(States::new()),
        };
        let gather = || {
            if let Some((_, record)) =
                self.undecodable.iter().find(|(scope, _)| name.as_str().starts_with(scope))
            {
                return Err(record.clone());
            }
            let keep = self.policies.effective(name.as_str(), UnixMillis(0))?.keep;
            let states = states?;
            let bucket = bucket.copied().unwrap_or_default();
            let chain = bucket.versioning.map(|versioning| {
                let writes =
                    timeline.live.iter().filter_map(Write::live).chain(timeline.past.iter().map(Write::past));
                let writes = writes.chain(newer.into_iter().flatten().cloned());
                let is_removed =
                    |identity| states.get(&identity).is_some_and(|state| state.removed.is_some());
                Chain::new(name, &versioning, writes.collect(), is_removed)
            });
            Ok(Case {
                rules: self,
                timeline,
                is_older: newer.is_some(),
                busy_days: busy_days(timeline),
                keep,
                bucket,
                states,
                chain,
            })
        };
        Ok(gather())
    }
}

/// The days on which so many files were created under a name that thinning may have dropped later ones.
fn busy_days(timeline: &Timeline) -> BTreeSet<UnixMillis> {
    let mut days = BTreeMap::<UnixMillis, usize>::new();
    for version in timeline.versions().filter(|version| version.file() == version.dot) {
        *days.entry(floor(version.created_at, DAY)).or_default() += 1;
    }
    days.into_iter().filter(|(_, files)| *files >= PER_DAY).map(|(day, _)| day).collect()
}

/// One name under the rules.
pub(super) struct Case<'a> {
    pub rules: &'a Rules,
    pub timeline: &'a Timeline,
    /// Whether the name has a newer timeline.
    pub is_older: bool,
    busy_days: BTreeSet<UnixMillis>,
    pub keep: Keep,
    pub bucket: Bucket,
    pub states: States,
    /// Its S3 versions, if its bucket is versioned.
    pub chain: Option<Chain>,
}

impl Case<'_> {
    /// The verdict on each past version, in the timeline's order.
    pub fn verdicts(&self, time: Time) -> Vec<Verdict> {
        let Timeline { name, live, past, .. } = self.timeline;
        let mut destination = None;
        let files = past.iter().rev().filter_map(|past_version| {
            let is_renamed =
                matches!(&past_version.end()?.why, Why::Moved { name, .. } if destination.replace(name) != Some(name));
            Some(Span { is_renamed, ..self.span(past_version, time)? })
        });
        let mut spans: Vec<Span> = files.collect();
        spans.reverse();
        spans.extend(live.iter().map(Span::live));
        let targets = ancestors(name.as_str()).chain([name.as_str()]);
        let points = targets.filter_map(|target| self.rules.restore_points.get(target)).flatten();
        let points: Vec<UnixMillis> = points.map(|point| point.key.at).collect();
        let kinds = surplus(&spans, &points).into_iter().zip(newest(&spans));
        let mut thinned = spans.iter().zip(kept_until(&spans, self.keep.keep, &points)).zip(kinds);
        let verdict = |past_version: &PastVersion| {
            let thinned = if past_version.end().is_some() { thinned.next() } else { None };
            let (ended, until, (is_surplus, is_newest)) = thinned
                .and_then(|((span, until), kinds)| Some((span.end?.0, until, kinds)))
                .unwrap_or_default();
            self.pin(past_version, time.agreed).unwrap_or_else(|| {
                let safe_until = self.safe_until(past_version, time);
                let Keep { keep, minimum } = self.keep;
                let witness = self.witness_until(past_version).filter(|day| *day <= later(ended, DAY));
                let is_part = self.is_older || self.timeline.is_truncated();
                // Thinning does this itself for a whole history.
                let kept = witness.filter(|_| is_part && !keep.is_zero() && until >= later(ended, keep));
                let until = kept.map_or(until, |day| until.max(later(day, keep))).max(safe_until);
                // The policy of a deleted S3 version counts from that deletion, however long ago it was overwritten.
                let until =
                    self.removed_at(past_version).map_or(until, |at| until.max(later(at, self.keep.keep)));
                let needed = witness.filter(|_| !minimum.is_zero()).map_or(ended, |day| day.max(ended));
                let evictable_from = later(needed, minimum).max(safe_until);
                let surplus_from = if is_surplus { safe_until } else { until };
                let is_spared = is_newest && !self.is_older && !keep.is_zero();
                let until = if is_spared { until.max(later(ended, keep)) } else { until };
                Verdict::Ordinary { until, evictable_from, surplus_from }
            })
        };
        past.iter().map(verdict).collect()
    }

    /// When the passing of time next changes one of the `verdicts`, or how readily its version goes.
    pub fn next_change(&self, verdicts: &[Verdict], time: Time) -> Option<UnixMillis> {
        let mut times = Vec::new();
        for (past_version, verdict) in self.timeline.past.iter().zip(verdicts) {
            times.push(earlier(past_version.ended_at(), SKEW));
            match *verdict {
                Verdict::Pinned { until } => times.extend(until),
                Verdict::InBackup => {}
                Verdict::Ordinary { until, evictable_from, surplus_from } => {
                    times.extend([until, evictable_from, surplus_from]);
                }
            }
        }
        times.into_iter().filter(|at| *at > time.agreed).min()
    }

    /// The end of the day, if this is the first version of a file on a busy day. Such versions show that other files of that
    /// day may have left no trace, so they go only when the day is out of reach. In a part of a name's history, any day may be
    /// busy.
    pub fn witness_until(&self, past_version: &PastVersion) -> Option<UnixMillis> {
        let version = &past_version.version;
        let day = floor(past_version.version.created_at, DAY);
        let is_busy = self.is_older || self.timeline.is_truncated() || self.busy_days.contains(&day);
        (is_busy && version.file() == version.dot).then(|| later(day, DAY))
    }

    /// The snapshot that holds a past version, if any does.
    pub fn snapshot_of(&self, past_version: &PastVersion) -> Option<&StoredRecord<Snapshot>> {
        self.rules.snapshots_of(&self.timeline.name).find(|snapshot| snapshot.value.holds_past(past_version))
    }

    fn pin(&self, past_version: &PastVersion, now: UnixMillis) -> Option<Verdict> {
        let protection = protection_of(&past_version.version, &self.states);
        let is_version = self.chain.as_ref().is_some_and(|chain| chain.keeps(past_version.dot()));
        if is_version || protection.legal_hold || self.snapshot_of(past_version).is_some() {
            return Some(Verdict::Pinned { until: None });
        }
        let until = protection.retention.map(|retention| retention.until);
        if is_locked(&protection, now, false) {
            return Some(Verdict::Pinned { until });
        }
        self.rules.backups.iter().any(|backup| backup.holds_past(past_version)).then_some(Verdict::InBackup)
    }

    /// When a file was current. Times from a clock that was ahead would keep it for ever, so they are not believed.
    fn span(&self, past_version: &PastVersion, time: Time) -> Option<Span> {
        let end = past_version.end()?;
        let ended =
            if end.at > later(time.agreed, SKEW) { self.learned_at(past_version, time) } else { end.at };
        let cause = match end.why {
            Why::Replaced => Cause::Replaced,
            Why::Deleted => Cause::Deleted,
            Why::Moved { .. } => Cause::Moved,
        };
        let version = &past_version.version;
        let began = version.created_at.min(ended);
        let is_taken_over = end.by != version.by;
        Some(Span { began, end: Some((ended, cause)), is_taken_over, ..Span::live(version) })
    }

    /// Until when a past version is kept whatever its own times say.
    fn safe_until(&self, past_version: &PastVersion, time: Time) -> UnixMillis {
        let learned_at = self.learned_at(past_version, time);
        let minimum = self.keep.minimum;
        if past_version.is_estimated() {
            return later(learned_at, self.keep.keep.max(DAY));
        }
        if minimum.is_zero() {
            return UnixMillis(0);
        }
        // Its end was written by one clock. If that was behind, this node's clock gives the past version its minimum.
        let doubted = (learned_at > later(past_version.ended_at(), SKEW)).then_some(learned_at);
        doubted.max(self.removed_at(past_version)).map_or(UnixMillis(0), |since| later(since, minimum))
    }

    fn removed_at(&self, past_version: &PastVersion) -> Option<UnixMillis> {
        self.states.get(&identity_of_past(past_version))?.removed
    }

    /// When this node stored a past version. If its clock is wrong, it may or may not have been so then, and the later
    /// time counts.
    fn learned_at(&self, past_version: &PastVersion, Time { agreed, own }: Time) -> UnixMillis {
        let stored =
            self.timeline.learned_at.get(&past_version.dot()).copied().unwrap_or(past_version.ended_at());
        let corrected = UnixMillis(stored.0.saturating_add(agreed.0).saturating_sub(own.0));
        let plausible = [stored, corrected].into_iter().filter(|time| *time <= later(agreed, SKEW));
        plausible.max().unwrap_or(past_version.ended_at().min(agreed))
    }
}

/// Rules that were read from a majority, which is what ending a past version takes.
#[derive(Debug)]
pub(super) struct Mandate {
    pub rules: Rules,
    pub time: Time,
    pub read_at: Instant,
    /// What a majority had seen before this node asked for the rules.
    pub known: MajorityDots,
}

impl Mandate {
    pub async fn obtain(calls: &Calls) -> Result<Self, Stop> {
        let known = MajorityDots::ask(calls).await?;
        let time = time(calls).await?;
        if !Bug::StalePolicy.is_planted() {
            sync(calls).await?;
        }
        Ok(Self { rules: Rules::read(calls).await?, time, read_at: calls.now(), known })
    }

    /// Whether a majority knew that the version had ended before the rules were read. Otherwise a later policy may protect
    /// it, or a later snapshot may miss its end and hold it.
    pub fn covers(&self, past_version: &PastVersion) -> bool {
        let mut ends = past_version.ends.iter().filter_map(|end| end.dot.as_ref()).peekable();
        let has_ended = ends.peek().is_none() || ends.any(|dot| self.known.contains(dot));
        self.known.contains(&past_version.dot()) && has_ended
    }
}
