//! Snapshots: a folder as it was, kept until the snapshot is deleted.
//!
//! A snapshot is the set of dots that a node had seen after asking a majority, so it depends on no clock and copies nothing.
//! If the set has the tombstone of a move, it also has the moved version, so a file that is renamed meanwhile is in it.
//!
//! It is announced before that set is taken, and an announcement holds everything in its folder. A sweep either reads the
//! announcement, or ends only versions whose end a majority had seen before it, and the snapshot therefore has too.

use std::fmt;
use std::str::FromStr;

use kepler_catalog::command::Precondition;
use kepler_catalog::history::PastVersion;
use kepler_catalog::seen::Seen;
use kepler_types::access::CallerId;
use kepler_types::planted::Bug;
use kepler_types::record;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use minicbor::{Decode, Encode};

use super::Folder;
use super::calls::{seen, sync, time};
use super::refusal::HistoryRefusal;
use crate::procedure::Call;
use crate::procedure::{Calls, Procedure, Stop};
use crate::records::delete_if_unchanged;
use crate::records::{get, scan, update};

/// The most snapshots in a cluster. The sweep holds all of them in memory.
pub const MAX_SNAPSHOTS: usize = 4_096;

/// The most snapshots of a key without admin permission. It must not use up the cluster's.
pub const MAX_OWN_SNAPSHOTS: usize = 256;

const MAX_LABEL_BYTES: usize = 100;

/// What a snapshot is called within its folder.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Label(String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a snapshot's name has 1 to 100 bytes, no slash or control character, and is not \".\" or \"..\"")]
pub struct InvalidLabel;

impl Label {
    /// The label of a snapshot that was given none, such as `snap-20260301-120000`. It cannot be read as a time.
    pub fn at(time: UnixMillis) -> Self {
        Self(format!("snap-{}", time.to_seconds_string().replace(['-', ':', 'Z'], "").replace('T', "-")))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Label {
    type Err = InvalidLabel;

    fn from_str(text: &str) -> Result<Self, InvalidLabel> {
        let is_valid = text.len() <= MAX_LABEL_BYTES
            && !matches!(text, "" | "." | "..")
            && !text.contains(|c: char| c == '/' || c.is_control());
        is_valid.then(|| Self(text.to_owned())).ok_or(InvalidLabel)
    }
}

impl fmt::Display for Label {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    pub folder: Folder,
    /// Its name there.
    pub label: Label,
}

impl SnapshotId {
    /// As messages name it.
    pub fn describe(&self) -> String {
        format!("{} of {}", self.label, self.folder)
    }
}

impl fmt::Display for SnapshotId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.folder.as_str(), self.label)
    }
}

impl FromStr for SnapshotId {
    type Err = InvalidLabel;

    fn from_str(text: &str) -> Result<Self, InvalidLabel> {
        let (folder, label) = text.rsplit_once('/').unwrap_or(("", text));
        Ok(Self { folder: folder.parse().map_err(|_| InvalidLabel)?, label: label.parse()? })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Snapshot {
    #[n(0)]
    pub created_at: UnixMillis,
    /// The caller that took it.
    #[n(1)]
    pub by: Option<CallerId>,
    /// What had been written; `None` while it is only announced.
    #[n(2)]
    pub seen: Option<Seen>,
    /// Whether a running backup took it. Users do not see it, and no quota counts what it holds.
    #[n(3)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    pub is_for_backup: bool,
}

impl Record for Snapshot {
    const PREFIX: &'static str = "history/snapshots/";
    type Key = SnapshotId;
}

impl Cbor for Snapshot {}

impl Snapshot {
    /// Whether it holds a version in its folder, which `ended_by` superseded unless it is live.
    pub fn holds(&self, dot: &Dot, ended_by: Option<&Dot>) -> bool {
        let holds = |seen: &Seen| seen.contains(dot) && !ended_by.is_some_and(|end| seen.contains(end));
        self.seen.as_ref().is_none_or(holds)
    }

    /// Whether it holds a past version in its folder.
    pub fn holds_past(&self, past_version: &PastVersion) -> bool {
        past_version.version.content.is_some()
            && self.seen.as_ref().is_none_or(|seen| past_version.was_current_under(seen))
    }
}

/// Takes a snapshot. An announcement that an earlier attempt left behind is taken over.
pub fn create(id: SnapshotId, by: Option<CallerId>) -> Procedure<Snapshot> {
    create_up_to(MAX_SNAPSHOTS, None, id, by)
}

/// As [`create`], for a caller without admin permission.
pub fn create_as_writer(id: SnapshotId, by: Option<CallerId>) -> Procedure<Snapshot> {
    create_up_to(MAX_SNAPSHOTS, Some(MAX_OWN_SNAPSHOTS), id, by)
}

/// As [`create`], for a run of a backup.
pub fn create_for_backup(id: SnapshotId) -> Procedure<Snapshot> {
    take(MAX_SNAPSHOTS, None, id, None, true)
}

/// As [`create`], in a cluster that may have `limit` snapshots, and `own_limit` by this caller.
pub(super) fn create_up_to(
    limit: usize,
    own_limit: Option<usize>,
    id: SnapshotId,
    by: Option<CallerId>,
) -> Procedure<Snapshot> {
    take(limit, own_limit, id, by, false)
}

fn take(
    limit: usize,
    own_limit: Option<usize>,
    id: SnapshotId,
    by: Option<CallerId>,
    is_for_backup: bool,
) -> Procedure<Snapshot> {
    Procedure::new(async move |calls| {
        let exists = || HistoryRefusal::SnapshotExists(id.describe());
        let base = match get::<Snapshot>(&calls, &id).await? {
            None => Precondition::Absent,
            Some(stored) if stored.value.seen.is_none() => Precondition::Head(stored.version),
            Some(_) => return Err(exists().into()),
        };
        let list = Call::List { prefix: record::prefix_of::<Snapshot>(), after: None, limit };
        if base == Precondition::Absent && calls.perform(list).await?.into_page().0.len() >= limit {
            return Err(HistoryRefusal::TooManySnapshots(limit).into());
        }
        let announced = Snapshot { created_at: time(&calls).await?.agreed, by, seen: None, is_for_backup };
        if Bug::SnapshotUnannounced.is_planted() {
            return complete(&calls, &id, announced).await?.ok_or_else(|| HistoryRefusal::Contended.into());
        }
        let version =
            calls.conditionally(Call::put(&id, &announced, base)?).await?.ok_or_else(exists)?.into_dot();
        calls.leave(Some(format!(
            "the snapshot {} is incomplete, and holds the folder's history for an hour unless it is taken again or deleted",
            id.describe()
        )));
        let completed = async {
            if let Some(limit) = own_limit {
                check_own(&calls, announced.by.as_ref(), limit).await?;
            }
            complete(&calls, &id, announced).await
        };
        let completed = completed.await;
        if completed == Ok(None)
            || completed.is_err() && delete_if_unchanged::<Snapshot>(&calls, &id, version).await == Ok(true)
        {
            calls.leave(None);
        }
        completed?.ok_or_else(|| HistoryRefusal::Contended.into())
    })
}

/// Counts a caller's snapshots after its announcement, so that concurrent requests see each other.
async fn check_own(calls: &Calls, by: Option<&CallerId>, limit: usize) -> Result<(), Stop> {
    sync(calls).await?;
    let own =
        scan::<Snapshot>(calls, "").await?.records.iter().filter(|one| one.value.by.as_ref() == by).count();
    if own > limit { Err(HistoryRefusal::TooManyOwnSnapshots(limit).into()) } else { Ok(()) }
}

/// Gives an announced snapshot its dots. Returns `None` if another request has taken the announcement over, or deleted it.
async fn complete(calls: &Calls, id: &SnapshotId, announced: Snapshot) -> Result<Option<Snapshot>, Stop> {
    sync(calls).await?;
    let snapshot = Snapshot { seen: Some(seen(calls).await?), ..announced.clone() };
    let mut written = None;
    let change = |current: Option<Snapshot>| {
        let is_own = |current| current == announced || current == snapshot;
        written = current.map_or(Bug::SnapshotUnannounced.is_planted(), is_own).then(|| snapshot.clone());
        Ok(written.clone())
    };
    update(calls, id, change).await?;
    Ok(written)
}
