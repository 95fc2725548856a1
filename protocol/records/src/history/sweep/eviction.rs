//! The passes that end history early: when a disk is nearly full, and when a folder's history exceeds its quota.
//!
//! Both first thin long series to one version an hour. Then they evict a folder's oldest history, down to its policy's minimum.

use std::collections::{BTreeMap, BTreeSet};

use kepler_catalog::history::{MAX_ENDED, PastVersion};
use kepler_types::name::Name;
use kepler_types::quota::QuotaLimit;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use super::{Candidate, Sweep};
use crate::history::calls::{past_versions, sync};
use crate::history::policy::{Eviction, FolderEviction};
use crate::history::rules::COST_OF_QUERY;
use crate::history::space::{Load, Scales, Urgency, largest_first, payer_of, shares};
use crate::history::timeline::PastQuery;
use crate::history::walk::Walk;
use crate::history::{Folder, FolderKey, earlier};
use crate::procedure::{Calls, Procedure, Stop};
use crate::records::{scan, update};

/// The attempts to record an eviction on a full disk.
const ANNOUNCEMENTS: usize = 3;

/// A pass remembers this many of the folders with the most history, and at most twice as many in all.
const MAX_FOLDERS: usize = 256;

/// Why space is short, which decides whose history a name's is.
enum Pressure {
    /// A folder exceeds its quota.
    Quota(Folder),
    /// A disk is nearly full. These are the folders with quotas.
    Disk(BTreeSet<Folder>),
}

impl Pressure {
    fn scope(&self) -> Folder {
        match self {
            Self::Quota(folder) => folder.clone(),
            Self::Disk(_) => Folder::ROOT,
        }
    }
}

impl Sweep {
    pub(super) async fn evict(&mut self, bytes: u64) -> Result<(), Stop> {
        let pressure = Pressure::Disk(self.quotas().await?.into_keys().collect());
        let loads = self.loads(&pressure).await?;
        let evictable = loads.iter().flat_map(|(_, load)| [load.surplus, load.evictable]);
        if evictable.fold(0, u64::saturating_add) < self.conditions.least_evictable {
            return Ok(());
        }
        self.relieve(&pressure, loads, bytes).await
    }

    pub(super) async fn trim(&mut self) -> Result<(), Stop> {
        // A subfolder comes first, because what it gives up may be enough for its parent.
        for (folder, quota) in self.quotas().await?.into_iter().rev() {
            let pressure = Pressure::Quota(folder);
            let loads = self.loads(&pressure).await?;
            if let Some((_, load)) = loads.first()
                && load.total > quota
                && (load.surplus > 0 || load.evictable > 0)
            {
                let excess = load.total - quota;
                self.relieve(&pressure, loads, excess).await?;
            }
        }
        Ok(())
    }

    /// The quotas as a majority has them, by folder.
    async fn quotas(&self) -> Result<BTreeMap<Folder, u64>, Stop> {
        let quotas = scan::<QuotaLimit>(&self.calls, "").await?.records;
        Ok(quotas.into_iter().map(|quota| (Folder::of(&quota.key), quota.value.0)).collect())
    }

    /// The folder that answers for a name, unless the pressure is elsewhere.
    fn payer(&self, pressure: &Pressure, name: &Name) -> Option<Folder> {
        match pressure {
            Pressure::Quota(folder) => folder.contains(name.as_str()).then(|| folder.clone()),
            Pressure::Disk(quotas) => {
                Some(Folder(payer_of(name, &self.mandate.rules.policies, quotas).to_owned()))
            }
        }
    }

    /// The history of each folder that answers for some, the largest first.
    async fn loads(&mut self, pressure: &Pressure) -> Result<Vec<(Folder, Load)>, Stop> {
        let mut scales = Scales::new(pressure.scope());
        let mut walk = Walk::folder(scales.folder.as_str(), false);
        let mut loads = BTreeMap::new();
        while let Some(timeline) = walk.next(&self.calls).await? {
            self.renew_mandate().await?;
            let Some(payer) = self.payer(pressure, &timeline.name) else { continue };
            if loads.len() >= 2 * MAX_FOLDERS && !loads.contains_key(&payer) {
                loads = most_promising(loads, &timeline.name);
            }
            let load: &mut Load = loads.entry(payer).or_default();
            for candidate in self.candidates(&mut walk, &timeline, Some(&mut scales)).await? {
                load.add(candidate.urgency, candidate.bytes);
            }
        }
        Ok(largest_first(loads))
    }

    /// Frees `bytes`, or as many as the policies allow.
    async fn relieve(
        &mut self,
        pressure: &Pressure,
        mut loads: Vec<(Folder, Load)>,
        bytes: u64,
    ) -> Result<(), Stop> {
        let goal = self.report.bytes.saturating_add(bytes);
        for (folder, load) in loads.iter_mut().filter(|(_, load)| load.surplus > 0) {
            self.thin(pressure, folder, goal).await?;
            if self.report.bytes >= goal {
                return Ok(());
            }
            load.total = load.total.saturating_sub(load.surplus);
        }
        self.evict_oldest(pressure, shares(loads, goal - self.report.bytes), goal).await
    }

    /// Ends the surplus that a folder answers for, until the report has `goal` bytes.
    async fn thin(&mut self, pressure: &Pressure, folder: &Folder, goal: u64) -> Result<(), Stop> {
        let mut walk = Walk::folder(folder.as_str(), false);
        let mut scales = Scales::new(pressure.scope());
        let mut surplus = Vec::new();
        let mut freed = self.report.bytes;
        while freed < goal
            && let Some(timeline) = walk.next(&self.calls).await?
        {
            if self.payer(pressure, &timeline.name).as_ref() == Some(folder) {
                let candidates = self.candidates(&mut walk, &timeline, Some(&mut scales)).await?;
                for candidate in candidates.into_iter().filter(|one| one.urgency == Urgency::Surplus) {
                    freed = freed.saturating_add(candidate.bytes);
                    surplus.push(candidate);
                }
            }
            if surplus.len() >= MAX_ENDED || self.is_mandate_old() {
                self.end(std::mem::take(&mut surplus)).await?;
                self.renew_mandate().await?;
            }
        }
        self.end(surplus).await
    }

    /// Evicts the oldest history of each folder until it has given up its share, or the report has `goal` bytes.
    async fn evict_oldest(
        &mut self,
        pressure: &Pressure,
        mut shares: BTreeMap<Folder, u64>,
        goal: u64,
    ) -> Result<(), Stop> {
        let least = self.mandate.rules.policies.in_use().map(|keep| keep.minimum).min();
        let youngest = earlier(self.now(), least.unwrap_or_default());
        let mut query = PastQuery::EndedSince(UnixMillis(0));
        while self.report.bytes < goal && !shares.is_empty() {
            self.renew_mandate().await?;
            let mut page = past_versions(&self.calls, query).await?;
            let Some((ended, dot)) = page.last().map(|last| (last.ended_at(), last.dot())) else { break };
            self.report.examined += page.len() as u64;
            let payer = |sweep: &Self, past: &PastVersion| sweep.payer(pressure, &past.version.name);
            page.retain(|past| payer(self, past).is_some_and(|payer| shares.contains_key(&payer)));
            let mut candidates = self.candidates_among(pressure, &page).await?;
            let mut evicted = Vec::new();
            let mut freed = self.report.bytes;
            let mut horizons = BTreeMap::new();
            for past in &page {
                if let Some(candidate) = candidates.remove(&past.dot())
                    && let Some(payer) = payer(self, past).filter(|_| freed < goal)
                    && let Some(share) = shares.get_mut(&payer).filter(|share| **share > 0)
                {
                    *share = share.saturating_sub(candidate.bytes);
                    freed = freed.saturating_add(candidate.bytes);
                    let horizon: &mut UnixMillis = horizons.entry(payer).or_default();
                    *horizon = candidate.horizon.max(*horizon);
                    evicted.push(candidate);
                }
            }
            for (folder, horizon) in horizons {
                self.announce(pressure, folder, horizon).await?;
            }
            self.end(evicted).await?;
            shares.retain(|_, share| *share > 0);
            if ended > youngest {
                break;
            }
            query = PastQuery::EndedAfter(ended, dot);
        }
        Ok(())
    }

    /// Those of some past versions that may be evicted.
    async fn candidates_among(
        &mut self,
        pressure: &Pressure,
        page: &[PastVersion],
    ) -> Result<BTreeMap<Dot, Candidate>, Stop> {
        let dots: BTreeSet<Dot> = page.iter().map(PastVersion::dot).collect();
        let mut scales = Scales::new(pressure.scope());
        let mut found = BTreeMap::new();
        for name in page.iter().map(|past| &past.version.name).collect::<BTreeSet<_>>() {
            let mut walk = Walk::name(name);
            self.report.examined += COST_OF_QUERY;
            while let Some(timeline) = walk.next(&self.calls).await? {
                let candidates = self.candidates(&mut walk, &timeline, Some(&mut scales)).await?.into_iter();
                let meant =
                    candidates.filter(|one| one.urgency != Urgency::Protected && dots.contains(&one.dot));
                found.extend(meant.map(|one| (one.dot, one)));
            }
        }
        Ok(found)
    }

    /// Shortens the reach of a folder before versions go, so that a restore does not take an evicted file for a new one.
    async fn announce(
        &mut self,
        pressure: &Pressure,
        folder: Folder,
        horizon: UnixMillis,
    ) -> Result<(), Stop> {
        let eviction = Eviction { horizon, at: self.now() };
        for _ in 0..ANNOUNCEMENTS {
            match (shorten_reach(&self.calls, folder.clone(), eviction).await, pressure) {
                // Ends the pass if the majority is gone.
                (Err(Stop::Call(_)), Pressure::Disk(_)) => sync(&self.calls).await?,
                (announced, _) => return announced,
            }
        }
        // A disk that is too full for this write still needs the space that the eviction frees.
        self.report.unrecorded.insert(folder, eviction);
        Ok(())
    }
}

/// Records evictions that a pass [could not](super::Report::unrecorded).
pub fn record_evictions(evictions: BTreeMap<Folder, Eviction>) -> Procedure<()> {
    Procedure::new(async move |calls| {
        for (folder, eviction) in evictions {
            shorten_reach(&calls, folder, eviction).await?;
        }
        Ok(())
    })
}

async fn shorten_reach(calls: &Calls, folder: Folder, eviction: Eviction) -> Result<(), Stop> {
    let raise =
        |before: Option<FolderEviction>| Ok(Some(FolderEviction(eviction.and(before.unwrap_or_default().0))));
    update(calls, &FolderKey(folder), raise).await
}

/// The largest folders that can give anything up, and those that `name` is in, which are still being weighed.
fn most_promising(loads: BTreeMap<Folder, Load>, name: &Name) -> BTreeMap<Folder, Load> {
    let (open, weighed): (BTreeMap<_, _>, _) =
        loads.into_iter().partition(|(folder, _)| folder.contains(name.as_str()));
    let useful =
        largest_first(weighed).into_iter().filter(|(_, load)| load.surplus > 0 || load.evictable > 0);
    useful.take(MAX_FOLDERS).chain(open).collect()
}
