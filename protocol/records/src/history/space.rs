//! What history takes in a folder, what that counts against the folder's quota, and whose history goes first.
//!
//! A name's content counts once, however many of its versions have it. A moved file counts under its new name for as long as
//! that has the version. Sizes are those of whole files, also where versions share chunks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use kepler_catalog::history::{PastVersion, Why};
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::quota::{HistoryBytes, Quota, folders_of};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Version, head};

use super::agenda::Agenda;
use super::busy_files::BusyFiles;
use super::calls::{Time, timeline};
use super::ledger::{Finding, earliest};
use super::policy::Policies;
use super::rules::{COST_OF_QUERY, Case, Rules, Verdict};
use super::timeline::Timeline;
use super::walk::Walk;
use super::{Folder, MINUTE, later};
use crate::procedure::{Calls, Procedure, Stop};

/// The history in folders with quotas.
#[derive(Clone, Debug, Default)]
pub struct HistoryUsage {
    /// By folder.
    pub folders: BTreeMap<Name, HistoryBytes>,
    /// By folder.
    pub busy_files: BTreeMap<Name, BusyFiles>,
    /// The versions that were read, as a measure of the cost.
    pub examined: u64,
    /// When a figure may change although nothing is written.
    pub next_due: Option<UnixMillis>,
    /// For the next count.
    pub agenda: Agenda,
}

/// Counts the history in `folders` from the local catalog, by this node's clock. It reads only what is changed or due in the
/// `agenda`. A moved file depends on its new name, so a change of that must be reported for the old name too.
pub fn count(mut agenda: Agenda, folders: Vec<Name>, now: UnixMillis) -> Procedure<HistoryUsage> {
    Procedure::new(async move |calls| {
        let rules = Rules::read(&calls).await?;
        agenda.begin_pass(now);
        let mut ledgers = std::mem::take(&mut agenda.past);
        let mut counted = HistoryUsage { examined: rules.cost(), agenda, ..HistoryUsage::default() };
        for name in &folders {
            let mut scales = Scales::new(Folder::of(name));
            let mut ledger = ledgers.remove(&scales.folder).unwrap_or_default();
            let mut busy_files = std::mem::take(&mut ledger.busy_files);
            let mut revision = ledger.revise(now, folders.len(), counted.agenda.range_size);
            while let Some(range) = revision.next_range() {
                busy_files.forget(&range);
                let mut walk = Walk::range(name.as_str(), range, false);
                while let Some(timeline) = walk.next(&calls).await? {
                    let finding = match walk.case(&calls, &rules, &timeline).await? {
                        Ok(case) => count_case(&calls, &case, &mut scales, &mut busy_files, now).await?,
                        Err(_) => count_undecided(&timeline, now),
                    };
                    let cost = rules.cost_of(&timeline);
                    counted.examined += cost;
                    revision.add(timeline.name.as_str(), Finding { cost, ..finding });
                }
            }
            let mut ledger = revision.finish();
            counted.busy_files.insert(name.clone(), busy_files.clone());
            ledger.busy_files = busy_files;
            let Finding { due, pinned, ordinary, protected, .. } = ledger.total();
            let pinned = can_pin(&rules, &scales.folder).then_some(pinned);
            counted.folders.insert(name.clone(), HistoryBytes { pinned, ordinary, protected });
            counted.examined += scales.examined;
            counted.next_due = earliest(counted.next_due, due);
            counted.agenda.past.insert(scales.folder, ledger);
        }
        Ok(counted)
    })
}

async fn count_case(
    calls: &Calls,
    case: &Case<'_>,
    scales: &mut Scales,
    busy_files: &mut BusyFiles,
    now: UnixMillis,
) -> Result<Finding, Stop> {
    let time = Time { agreed: now, own: now };
    let verdicts = case.verdicts(time);
    let mut pinned = 0_u64;
    let mut load = Load::default();
    for (verdict, bytes) in verdicts.iter().zip(scales.weigh(calls, case.timeline, &verdicts).await?) {
        let urgency = Urgency::of(*verdict, now);
        if urgency == Some(Urgency::Protected) && bytes > 0 {
            busy_files.add(&case.timeline.name, bytes);
        }
        match urgency {
            Some(urgency) => load.add(urgency, bytes),
            None if *verdict == Verdict::InBackup => {}
            None => pinned = pinned.saturating_add(bytes),
        }
    }
    let protected = load.total.saturating_sub(load.surplus).saturating_sub(load.evictable);
    Ok(Finding { cost: 0, due: case.next_change(&verdicts, time), pinned, ordinary: load.total, protected })
}

/// Whatever an undecodable record may protect is kept. The record may be readable again soon.
fn count_undecided(timeline: &Timeline, now: UnixMillis) -> Finding {
    let bytes = sum(timeline.past.iter().map(|past| size(&past.version)), 0);
    Finding { due: Some(later(now, MINUTE)), ordinary: bytes, protected: bytes, ..Finding::default() }
}

fn can_pin(rules: &Rules, folder: &Folder) -> bool {
    rules.bucket(folder.as_str()).is_some_and(|bucket| bucket.versioning.is_some())
        || rules.snapshots().any(|snapshot| snapshot.key.folder.overlaps(folder))
}

/// What the changes of a restore add to quotas in the end.
#[derive(Clone, Debug, Default)]
pub struct Growth {
    by_folder: BTreeMap<Folder, i128>,
}

impl Growth {
    /// No growth in the folders of these quotas.
    pub fn new(quotas: &[Quota]) -> Self {
        Self { by_folder: quotas.iter().map(|quota| (Folder::of(&quota.folder), 0)).collect() }
    }

    /// Whether a name is under one of the quotas.
    pub fn covers(&self, name: &Name) -> bool {
        folders_of(name.as_str()).any(|folder| self.by_folder.contains_key(folder))
    }

    /// Adds changes, each of which gives a name a content or deletes it.
    pub fn with(mut self, changes: Vec<(Name, Option<Content>)>, now: UnixMillis) -> Procedure<Self> {
        Procedure::new(async move |calls| {
            let rules = Rules::read(&calls).await?;
            for (name, content) in changes {
                let more = growth_of(&calls, &rules, &name, content.as_ref(), now).await?;
                for folder in folders_of(name.as_str()) {
                    self.by_folder.get_mut(folder).into_iter().for_each(|sum| *sum += more);
                }
            }
            Ok(self)
        })
    }

    /// The bytes by which a quota's folder grows; 0 if it shrinks.
    pub fn of(&self, quota: &Quota) -> u64 {
        let more = self.by_folder.get(quota.folder.as_str()).copied().unwrap_or(0);
        u64::try_from(more.max(0)).unwrap_or(u64::MAX)
    }
}

/// What a name counts against a quota once it has `content`, less what it counts now.
async fn growth_of(
    calls: &Calls,
    rules: &Rules,
    name: &Name,
    content: Option<&Content>,
    now: UnixMillis,
) -> Result<i128, Stop> {
    let mut walk = Walk::name(name);
    let mut scales = Scales::new(Folder::ROOT);
    // Those of the live and the new contents that count whether or not they are live.
    let mut live = Vec::new();
    let mut pinned = BTreeSet::<ChunkId>::new();
    while let Some(timeline) = walk.next(calls).await? {
        let case = walk.case(calls, rules, &timeline).await??;
        pinned.extend(timeline.live.iter().filter(|version| would_pin(&case, version)).filter_map(root));
        let roots: Vec<ChunkId> =
            timeline.live.iter().filter_map(root).chain(content.map(|new| new.root)).collect();
        for (past_version, verdict) in timeline.past.iter().zip(case.verdicts(Time { agreed: now, own: now }))
        {
            if let Some(root) = root(&past_version.version).filter(|root| roots.contains(root))
                && matches!(verdict, Verdict::Pinned { .. })
                && !scales.counts_elsewhere(calls, past_version, true).await?
            {
                pinned.insert(root);
            }
        }
        live.clone_from(&timeline.live);
    }
    // A write replaces only the head, and a delete ends conflicts too.
    let head = head(&live).map(|head| head.dot);
    let ended = live.iter().filter(|version| content.is_none() || Some(version.dot) == head);
    let counts =
        |content: &Content| if pinned.contains(&content.root) { 0 } else { i128::from(content.size) };
    let freed: i128 = ended.filter_map(|version| version.content.as_ref()).map(counts).sum();
    Ok(content.map_or(0, counts) - freed)
}

/// Whether a live version would go on counting against a quota after its end.
fn would_pin(case: &Case<'_>, version: &Version) -> bool {
    case.chain.is_some()
        || case.rules.snapshots_of(&version.name).any(|snapshot| snapshot.value.holds(&version.dot, None))
}

/// How readily an ordinary past version goes when space is short.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Urgency {
    /// It has expired, is kept only as one of the newest, or a long series has it beyond one version an hour. It goes first,
    /// and shortens no reach.
    Surplus,
    /// It is older than its policy's minimum.
    Evictable,
    /// It stays.
    Protected,
}

impl Urgency {
    /// `None` if the version is pinned, or a backup holds it.
    pub fn of(verdict: Verdict, now: UnixMillis) -> Option<Self> {
        let Verdict::Ordinary { evictable_from, surplus_from, .. } = verdict else { return None };
        Some(match () {
            () if surplus_from <= now => Self::Surplus,
            () if evictable_from <= now => Self::Evictable,
            () => Self::Protected,
        })
    }
}

/// The bytes of ordinary history in a folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Load {
    pub total: u64,
    pub surplus: u64,
    pub evictable: u64,
}

impl Load {
    pub const fn add(&mut self, urgency: Urgency, bytes: u64) {
        self.total = self.total.saturating_add(bytes);
        match urgency {
            Urgency::Surplus => self.surplus = self.surplus.saturating_add(bytes),
            Urgency::Evictable => self.evictable = self.evictable.saturating_add(bytes),
            Urgency::Protected => {}
        }
    }
}

/// The folder that answers for a name's history when the disks are full: the innermost one with a quota or a policy, or else
/// the top-level folder.
pub(super) fn payer_of<'a>(name: &'a Name, policies: &Policies, quotas: &BTreeSet<Folder>) -> &'a str {
    let own =
        folders_of(name.as_str()).filter(|folder| quotas.contains(*folder) || policies.is_set_on(folder));
    own.last().or_else(|| folders_of(name.as_str()).next()).unwrap_or_default()
}

/// The folders with the most history first.
pub(super) fn largest_first(loads: BTreeMap<Folder, Load>) -> Vec<(Folder, Load)> {
    let mut loads = Vec::from_iter(loads);
    loads.sort_by_key(|(_, load)| Reverse(load.total));
    loads
}

/// The bytes that each folder gives up so that `bytes` are freed. The largest is cut down to the size of the next, then both
/// to that of the third, and so on. If that cannot free enough, each gives up all that it can.
pub(super) fn shares(loads: Vec<(Folder, Load)>, bytes: u64) -> BTreeMap<Folder, u64> {
    let share = |load: &Load, level: u64| load.total.saturating_sub(level).min(load.evictable);
    let suffices = |level| sum(loads.iter().map(|(_, load)| share(load, level)), 0) >= bytes;
    if !suffices(0) {
        return loads.into_iter().map(|(folder, _)| (folder, u64::MAX)).collect();
    }
    let bits = (0..u64::BITS).rev().map(|bit| 1 << bit);
    let level = bits.fold(0, |level, bit| if suffices(level | bit) { level | bit } else { level });
    let shares = loads.into_iter().map(|(folder, load)| (folder, share(&load, level)));
    shares.filter(|(_, share)| *share > 0).collect()
}

/// Finds the bytes that past versions take.
pub(super) struct Scales {
    /// The folder that is weighed.
    pub folder: Folder,
    /// The versions that were read under other names.
    pub examined: u64,
    /// The last name that a file was moved to. An editor moves many temporary files to one name.
    target: Option<Timeline>,
}

impl Scales {
    pub const fn new(folder: Folder) -> Self {
        Self { folder, examined: 0, target: None }
    }

    /// The bytes of each past version. A content counts for a live version if one has it, else for a pinned one, else for the
    /// newest.
    pub async fn weigh(
        &mut self,
        calls: &Calls,
        timeline: &Timeline,
        verdicts: &[Verdict],
    ) -> Result<Vec<u64>, Stop> {
        let mut counted: BTreeSet<ChunkId> = timeline.live.iter().filter_map(root).collect();
        let mut bytes = vec![0; verdicts.len()];
        for is_pinned in [true, false] {
            for (index, past_version) in timeline.past.iter().enumerate() {
                if matches!(verdicts[index], Verdict::Pinned { .. }) == is_pinned
                    && root(&past_version.version).is_some_and(|root| counted.insert(root))
                    && !self.counts_elsewhere(calls, past_version, is_pinned).await?
                {
                    bytes[index] = size(&past_version.version);
                }
            }
        }
        Ok(bytes)
    }

    /// Whether a file was moved, and counts under its new name. A pinned one must count against the same quota there.
    async fn counts_elsewhere(
        &mut self,
        calls: &Calls,
        past_version: &PastVersion,
        is_pinned: bool,
    ) -> Result<bool, Stop> {
        let Some(Why::Moved { name, dot }) = past_version.end().map(|end| &end.why) else { return Ok(false) };
        if is_pinned && !self.folder.contains(name.as_str()) {
            return Ok(false);
        }
        let target = match self.target.take().filter(|target| target.name == *name) {
            Some(target) => target,
            None => {
                let target = timeline(calls, name).await?;
                self.examined += COST_OF_QUERY + target.past.len() as u64;
                target
            }
        };
        let target = self.target.insert(target);
        let is_live = target.live.iter().any(|version| version.dot == *dot);
        Ok(is_live || !is_pinned && target.past.iter().any(|past| past.dot() == *dot))
    }
}

fn root(version: &Version) -> Option<ChunkId> {
    version.content.as_ref().map(|content| content.root)
}

fn size(version: &Version) -> u64 {
    version.content.as_ref().map_or(0, |content| content.size)
}

fn sum(bytes: impl Iterator<Item = u64>, start: u64) -> u64 {
    bytes.fold(start, u64::saturating_add)
}
