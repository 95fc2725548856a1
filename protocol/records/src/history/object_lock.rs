//! Retention, legal hold and removal of one S3 version.
//!
//! All three are changes of one record, so they are ordered: a version that is locked cannot be removed, and one that is
//! removed cannot be locked. Removal only marks the version. Its data ends by a later write, which is made only after the
//! removal flag has been [stored for good](crate::records::update).

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use kepler_catalog::history::PastVersion;
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::record;
use kepler_types::record::{Cbor, Record, Scan, Undecodable};
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};
use minicbor::{Decode, Encode};

use super::bucket::{Bucket, LockSettings, bucket_of};
use super::calls::{sync, time, timelines};
use super::object_version;
use super::object_version::{Mode, Protection, Retention};
use super::refusal::HistoryRefusal;
use super::timeline::{Query, Timeline};
use crate::procedure::{Calls, Procedure, Stop};
use crate::records::{get, scan, update};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VersionKey {
    pub name: Name,
    /// The dot of its first write.
    pub identity: Dot,
}

impl VersionKey {
    /// What the keys of a name's versions begin with. Those of a longer name may do so too.
    pub fn prefix(name: &Name) -> String {
        format!("{name}@")
    }
}

impl fmt::Display for VersionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", Self::prefix(&self.name), self.identity)
    }
}

impl FromStr for VersionKey {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let (name, identity) = text.rsplit_once('@').ok_or(())?;
        Ok(Self { name: name.parse().map_err(drop)?, identity: identity.parse().map_err(drop)? })
    }
}

/// What has changed about a version since it was written. Without this record, the lock that it was created with applies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct VersionState {
    /// Its lock.
    #[n(0)]
    pub protection: Protection,
    /// When it was removed, which made it ordinary history.
    #[n(1)]
    pub removed: Option<UnixMillis>,
    /// Replaces the tags in its attributes.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub tags: Option<Vec<u8>>,
}

impl Record for VersionState {
    const PREFIX: &'static str = "history/versions/";
    type Key = VersionKey;
}

impl Cbor for VersionState {}

/// The states of one name's versions, by identity.
pub type States = BTreeMap<Dot, VersionState>;

/// A change of a [`VersionState`]. `bypass` overrides a retention in governance mode.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Sets or lifts the retention.
    Retention {
        to: Option<Retention>,
        /// Whether governance is bypassed.
        bypass: bool,
    },
    LegalHold(bool),
    /// Replaces the tags.
    Tags(Vec<u8>),
    /// Marks the version as removed.
    Remove {
        /// Whether governance is bypassed.
        bypass: bool,
    },
}

/// Whether a lock forbids removing its version at `now`.
pub fn is_locked(protection: &Protection, now: UnixMillis, bypass: bool) -> bool {
    protection.legal_hold || binding(protection, now, bypass).is_some()
}

/// The retention, unless it has ended or is bypassed.
fn binding(protection: &Protection, now: UnixMillis, bypass: bool) -> Option<Retention> {
    protection
        .retention
        .filter(|retention| retention.until > now && (retention.mode == Mode::Compliance || !bypass))
}

impl VersionState {
    /// The state after an edit at `now`.
    ///
    /// # Errors
    /// The lock forbids the edit, or the version has been removed.
    pub fn apply(mut self, name: &Name, edit: &Edit, now: UnixMillis) -> Result<Self, HistoryRefusal> {
        let protection = self.protection;
        let locked = |protection| Err(HistoryRefusal::Locked { name: name.clone(), protection });
        match edit {
            Edit::Remove { .. } if self.removed.is_some() => {}
            Edit::Remove { bypass } if is_locked(&protection, now, *bypass) => return locked(protection),
            Edit::Remove { .. } => (self.removed, self.protection) = (Some(now), Protection::default()),
            _ if self.removed.is_some() && !Bug::HoldOverridesRemoval.is_planted() => {
                return Err(HistoryRefusal::Removed(name.clone()));
            }
            Edit::Retention { to, bypass } => {
                if let Some(before) = binding(&protection, now, *bypass)
                    && !to.is_some_and(|to| to.mode == before.mode && to.until >= before.until)
                {
                    return locked(Protection { legal_hold: false, ..protection });
                }
                self.protection.retention = *to;
            }
            Edit::LegalHold(on) => self.protection.legal_hold = *on,
            Edit::Tags(tags) => self.tags = Some(tags.clone()),
        }
        Ok(self)
    }
}

/// Changes the state of a version, which was created with the lock `initial`.
pub fn edit(key: VersionKey, initial: Protection, edit: Edit) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let is_lock = matches!(edit, Edit::Retention { .. } | Edit::LegalHold(_));
        let settings = if is_lock { Some(lock_settings(&calls, &key.name).await?) } else { None };
        let now = time(&calls).await?.agreed;
        if let (Some(settings), Edit::Retention { to: Some(retention), .. }) = (settings, &edit) {
            settings.check(*retention, now)?;
        }
        apply(&calls, &key, initial, &edit, now).await?;
        // A removal flag is deleted after its version, so the record may have come too late, also if an earlier request created it.
        if is_lock {
            calls.leave(Some(
                "the lock was stored, but its version may have been deleted: repeat the request".to_owned(),
            ));
            sync(&calls).await?;
            if !has_identity(&calls, &key.name, key.identity).await? {
                return Err(HistoryRefusal::Removed(key.name).into());
            }
        }
        Ok(())
    })
}

/// Whether a name has a write of the S3 version with this identity.
async fn has_identity(calls: &Calls, name: &Name, identity: Dot) -> Result<bool, Stop> {
    let mut query = Some(Query::Name(name.clone()));
    while let Some(next) = query
        && let Some(timeline) = timelines(calls, next).await?.0.pop()
    {
        if identities(&timeline).any(|other| other == identity) {
            return Ok(true);
        }
        query = timeline.older();
    }
    Ok(false)
}

pub(super) async fn apply(
    calls: &Calls,
    key: &VersionKey,
    initial: Protection,
    edit: &Edit,
    now: UnixMillis,
) -> Result<(), Stop> {
    let unchanged = || VersionState { protection: initial, ..VersionState::default() };
    let change =
        |state: Option<VersionState>| Ok(Some(state.unwrap_or_else(unchanged).apply(&key.name, edit, now)?));
    update(calls, key, change).await
}

/// Refuses unless the bucket of a name has object lock.
async fn lock_settings(calls: &Calls, name: &Name) -> Result<LockSettings, Stop> {
    let refusal = || HistoryRefusal::NoObjectLock(name.clone());
    let stored = get::<Bucket>(calls, &bucket_of(name.as_str()).ok_or_else(refusal)?).await?;
    Ok(stored.and_then(|stored| stored.value.lock).ok_or_else(refusal)?)
}

/// The states of a name's versions among the records whose keys begin with its [`VersionKey::prefix`].
///
/// # Errors
/// One of them cannot be decoded.
pub fn states_of(name: &Name, scan: Scan<VersionState>) -> Result<States, Undecodable> {
    let is_of_another = |record: &Undecodable| {
        record::key_of::<VersionState>(&record.name).is_some_and(|key| key.name != *name)
    };
    if let Some(undecodable) = scan.undecodable.into_iter().find(|record| !is_of_another(record)) {
        return Err(undecodable);
    }
    let own = scan.records.into_iter().filter(|stored| stored.key.name == *name);
    Ok(own.map(|stored| (stored.key.identity, stored.value)).collect())
}

/// The states of a name's versions in the local catalog.
pub(super) async fn read_states(calls: &Calls, name: &Name) -> Result<Result<States, Undecodable>, Stop> {
    Ok(states_of(name, scan(calls, &VersionKey::prefix(name)).await?))
}

/// The identity of the S3 version that a live or past write belongs to.
pub(super) fn identity_of(version: &Version) -> Dot {
    version
        .content
        .as_ref()
        .map_or(version.dot, |content| object_version::identity(version.dot, &content.attributes))
}

/// The same for a past version, which may be a delete marker.
pub(super) fn identity_of_past(past_version: &PastVersion) -> Dot {
    past_version.marker().map_or_else(
        || identity_of(&past_version.version),
        |marker| object_version::identity(past_version.dot(), marker),
    )
}

/// The identities of all writes of a name.
pub(super) fn identities(timeline: &Timeline) -> impl Iterator<Item = Dot> {
    timeline.live.iter().map(identity_of).chain(timeline.past.iter().map(identity_of_past))
}

/// The lock that a write was created with.
pub(super) fn initial_protection(version: &Version) -> Protection {
    let content = version.content.as_ref();
    content.map(|content| object_version::initial_protection(&content.attributes)).unwrap_or_default()
}

/// The lock that a write has now.
pub(super) fn protection_of(version: &Version, states: &States) -> Protection {
    states.get(&identity_of(version)).map_or_else(|| initial_protection(version), |state| state.protection)
}
