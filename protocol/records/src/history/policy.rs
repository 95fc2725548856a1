//! How long the history of a folder is kept. A policy is inherited by everything below its folder.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_api::MAX_HISTORY_DAYS;
use kepler_catalog::roster::DefaultHistory;
use kepler_types::record;
use kepler_types::record::{Cbor, Record, Scan, Singleton, Undecodable};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

use super::calls::{sync, time};
use super::{DAY, Folder, FolderKey, ancestors, earlier};
use crate::procedure::{Call, Reply};
use crate::procedure::{Calls, Procedure, Stop};
use crate::records::{scan, update};

/// The minimum of a policy that names none, unless it keeps less.
const DEFAULT_MINIMUM: Duration = Duration::from_secs(2 * DAY.as_secs());

/// How long history is kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(map)]
pub struct Keep {
    /// The time for which the folder can be restored.
    #[n(0)]
    pub keep: Duration,
    /// The part of that time which neither a full disk nor a quota shortens.
    #[n(1)]
    pub minimum: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidPolicy {
    /// It would keep history for more than [`MAX_HISTORY_DAYS`].
    #[error("history can be kept for at most 100 years")]
    TooLong,
    /// The minimum exceeds the time for which history is kept.
    #[error("the minimum must not be longer than the time for which history is kept")]
    MinimumTooLong,
}

impl Keep {
    /// Keeps history for `keep`. The default minimum is two days.
    ///
    /// # Errors
    /// One of the two is too long.
    pub fn new(keep: Duration, minimum: Option<Duration>) -> Result<Self, InvalidPolicy> {
        let minimum = minimum.unwrap_or(DEFAULT_MINIMUM.min(keep));
        if keep > DAY * MAX_HISTORY_DAYS.into() {
            return Err(InvalidPolicy::TooLong);
        }
        if minimum > keep {
            return Err(InvalidPolicy::MinimumTooLong);
        }
        Ok(Self { keep, minimum })
    }
}

/// The policy that is set on a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Policy {
    /// `None` once the folder inherits again.
    #[n(0)]
    pub keep: Option<Keep>,
    /// How far back history reached when this was set. A longer policy brings nothing back.
    #[n(1)]
    pub reach: UnixMillis,
}

impl Record for Policy {
    const PREFIX: &'static str = "history/policies/";
    type Key = FolderKey;
}

impl Cbor for Policy {}

/// The last eviction in the whole store. Only earlier releases have stored this record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Eviction {
    /// Versions that had ended by this time were evicted, unless their policy's minimum kept them.
    #[n(0)]
    pub horizon: UnixMillis,
    #[n(1)]
    pub at: UnixMillis,
}

impl Record for Eviction {
    const PREFIX: &'static str = "history/eviction";
    type Key = Singleton;
}

impl Cbor for Eviction {}

impl Eviction {
    /// The later of two evictions.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self { horizon: self.horizon.max(other.horizon), at: self.at.max(other.at) }
    }

    /// How far back it has left the history under a policy.
    fn reach(self, keep: Keep) -> UnixMillis {
        self.horizon.min(earlier(self.at, keep.minimum))
    }
}

/// The last eviction in one folder. That of the root covers only the files that are in no folder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct FolderEviction(#[n(0)] pub Eviction);

impl Record for FolderEviction {
    const PREFIX: &'static str = "history/evicted/";
    type Key = FolderKey;
}

impl Cbor for FolderEviction {}

/// The policy that applies to a folder.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Effective {
    /// How long history is kept.
    pub keep: Keep,
    /// The folder that it is set on; `None` for the founder's `HISTORY_DAYS`, which is 0 in an upgraded cluster.
    pub set_on: Option<Folder>,
    /// The earliest time to which the folder can be restored.
    pub reach: UnixMillis,
}

#[derive(Clone, Debug, Default)]
pub struct Policies {
    default: Option<DefaultHistory>,
    /// By folder. An undecodable record whose folder is unknown stands at the root.
    set: BTreeMap<Folder, Result<Policy, Undecodable>>,
    eviction: Eviction,
    evicted: BTreeMap<Folder, Eviction>,
}

impl Policies {
    /// The policies among these records. An eviction that cannot be decoded protects nothing, and is left out.
    pub fn new(default: Option<DefaultHistory>, policies: Scan<Policy>, evictions: &Scan<Eviction>) -> Self {
        let decoded = policies.records.into_iter().map(|stored| (stored.key.0, Ok(stored.value)));
        let undecodable = policies.undecodable.into_iter().map(|record| {
            (record::key_of::<Policy>(&record.name).map_or(Folder::ROOT, |key| key.0), Err(record))
        });
        let eviction = evictions.records.last().map(|stored| stored.value).unwrap_or_default();
        Self { default, set: decoded.chain(undecodable).collect(), eviction, evicted: BTreeMap::new() }
    }

    /// Adds the evictions in single folders.
    #[must_use]
    pub fn with_evicted(self, evicted: Scan<FolderEviction>) -> Self {
        Self {
            evicted: evicted.records.into_iter().map(|stored| (stored.key.0, stored.value.0)).collect(),
            ..self
        }
    }

    /// The policies in the local catalog.
    pub(super) async fn read(calls: &Calls) -> Result<Self, Stop> {
        let Reply::DefaultHistory(default) = calls.perform(Call::DefaultHistory).await? else {
            unreachable!("the founder's policy was asked for")
        };
        let policies = Self::new(default, scan(calls, "").await?, &scan(calls, "").await?);
        Ok(policies.with_evicted(scan(calls, "").await?))
    }

    /// The policy that applies to a name or a folder at `now`.
    ///
    /// # Errors
    /// It cannot be decoded.
    pub fn effective(&self, name: &str, now: UnixMillis) -> Result<Effective, Undecodable> {
        let mut found = Ok((self.default_keep(), None, self.default.map_or(now, |default| default.since)));
        for (folder, policy) in ancestors(name).filter_map(|folder| self.set.get_key_value(folder)) {
            found = match policy {
                Err(undecodable) => Err(undecodable),
                Ok(Policy { keep: Some(keep), reach }) => Ok((*keep, Some(folder), *reach)),
                Ok(Policy { keep: None, reach }) => {
                    found.map(|(keep, on, since)| (keep, on, since.max(*reach)))
                }
            };
        }
        let (keep, set_on, since) = found.map_err(Undecodable::clone)?;
        let folders = ancestors(name).skip(usize::from(name.contains('/')));
        let evictions = folders.filter_map(|folder| self.evicted.get(folder).copied());
        let evicted = evictions.fold(self.eviction, Eviction::and).reach(keep);
        let reach = earlier(now, keep.keep).max(since).max(evicted).min(now);
        Ok(Effective { keep, set_on: set_on.cloned(), reach })
    }

    /// The earliest time to which the store can be restored under the root's policy, after the evictions in all folders.
    ///
    /// # Errors
    /// That policy cannot be decoded.
    pub fn of_store(&self, now: UnixMillis) -> Result<Effective, Undecodable> {
        let root = self.effective("", now)?;
        let evicted = self.evicted.values().map(|eviction| eviction.reach(root.keep).min(now));
        Ok(Effective { reach: evicted.fold(root.reach, UnixMillis::max), ..root })
    }

    /// The subfolders of `folder` whose history does not reach back to `time`, because of a policy or an eviction.
    ///
    /// # Errors
    /// One of their policies cannot be decoded.
    pub fn not_reaching(
        &self,
        folder: &Folder,
        time: UnixMillis,
        now: UnixMillis,
    ) -> Result<Vec<Folder>, Undecodable> {
        let mut found = Vec::new();
        let folders: BTreeSet<&Folder> = self.set.keys().chain(self.evicted.keys()).collect();
        for below in folders.into_iter().filter(|below| *below != folder && folder.contains(below.as_str())) {
            if time < self.effective(below.as_str(), now)?.reach {
                found.push(below.clone());
            }
        }
        Ok(found)
    }

    /// Whether a folder has a policy of its own.
    pub(super) fn is_set_on(&self, folder: &str) -> bool {
        matches!(self.set.get(folder), Some(Ok(Policy { keep: Some(_), .. })))
    }

    /// The folders that have a policy of their own.
    pub(super) fn own(&self) -> impl Iterator<Item = (&Folder, Keep)> {
        self.set.iter().filter_map(|(folder, policy)| Some((folder, policy.as_ref().ok()?.keep?)))
    }

    /// The policies that apply anywhere and keep any history.
    pub(super) fn in_use(&self) -> impl Iterator<Item = Keep> {
        self.own().map(|(_, keep)| keep).chain([self.default_keep()]).filter(|keep| !keep.keep.is_zero())
    }

    fn default_keep(&self) -> Keep {
        let keep = DAY * self.default.map_or(0, |default| default.days.into());
        Keep { keep, minimum: DEFAULT_MINIMUM.min(keep) }
    }

    pub(super) fn undecodable(&self) -> impl Iterator<Item = &Undecodable> {
        self.set.values().filter_map(|policy| policy.as_ref().err())
    }
}

/// Sets the policy of a folder. With `None` it inherits again.
pub fn set(folder: Folder, keep: Option<Keep>) -> Procedure<()> {
    Procedure::new(async move |calls| {
        sync(&calls).await?;
        let now = time(&calls).await?.agreed;
        write(&calls, &Policies::read(&calls).await?, folder, keep, now).await
    })
}

pub(super) async fn write(
    calls: &Calls,
    policies: &Policies,
    folder: Folder,
    keep: Option<Keep>,
    now: UnixMillis,
) -> Result<(), Stop> {
    let policy = Policy { keep, reach: policies.effective(folder.as_str(), now)?.reach };
    update(calls, &FolderKey(folder), |_| Ok(Some(policy))).await
}
