//! Lists the snapshots, and decides which one a restore reads. A doubt about which is the newest is never passed over.

use std::time::Duration;

use kepler_api::{BackupSnapshots, DAY, ListedBackupSnapshot, SkippedFile};
use kepler_types::time::UnixMillis;

use crate::age;
use crate::format::Id;
use crate::format::documents::{INCOMPLETE, Snapshot, TAG};
use crate::io::{Error, Folder, ListedFile, Result};
use crate::repository::Repository;
use crate::repository::snapshots::Snapshots;

/// How far a snapshot's time may be ahead of this clock.
const CLOCK_SKEW: Duration = Duration::from_secs(5 * 60);

const CHOOSE: &str = "see `kepler backup snapshots`, and choose one with --snapshot";

/// The snapshot to restore.
#[derive(Clone, Copy, Debug)]
pub enum SnapshotSelector<'a> {
    /// The one whose id begins with these digits.
    Id(&'a str),
    /// The newest of a backup that this cluster runs.
    Newest,
    /// The newest, unless that is this cluster's own and hides another cluster's.
    NewestUnlessHiding,
}

impl<'a> From<Option<&'a str>> for SnapshotSelector<'a> {
    fn from(digits: Option<&'a str>) -> Self {
        digits.map_or(Self::NewestUnlessHiding, Self::Id)
    }
}

pub struct ChosenSnapshot {
    pub listed: ListedBackupSnapshot,
    pub snapshot: Snapshot,
    pub doubts: Vec<SkippedFile>,
    pub warnings: Vec<String>,
}

/// The snapshots that clusters have written.
pub async fn list(repository: &Repository<'_>) -> Result<BackupSnapshots> {
    let all = of_clusters(repository).await?;
    Ok(BackupSnapshots {
        snapshots: all.list.iter().map(|(id, snapshot)| listed(repository, *id, snapshot)).collect(),
        damaged: all.damaged.iter().map(Id::short).collect(),
    })
}

pub async fn choose(repository: &Repository<'_>, wanted: SnapshotSelector<'_>) -> Result<ChosenSnapshot> {
    let all = of_clusters(repository).await?;
    let now = repository.io.now();
    let (id, snapshot) = match wanted {
        SnapshotSelector::Id(digits) => by_digits(&all, digits)?,
        SnapshotSelector::Newest => newest(&all, now)?,
        SnapshotSelector::NewestUnlessHiding => {
            check_hides_none(&all, &repository.client.cluster)?;
            newest(&all, now)?
        }
    };
    let mut doubts = Vec::new();
    let mut warnings = Vec::new();
    let files =
        if all.damaged.is_empty() { Vec::new() } else { repository.io.list(Folder::Snapshots).await? };
    for file in files.iter().filter(|file| all.damaged.contains(&file.id)) {
        let name = format!("snapshot {}", file.id.short());
        if matches!(wanted, SnapshotSelector::Id(_)) || is_superseded(&all, file, snapshot.time.min(now)) {
            warnings.push(format!("the {name} is damaged and was skipped"));
        } else {
            let problem =
                format!("it is damaged, and may be newer than {0}: --snapshot {0} accepts that", id.short());
            doubts.push(SkippedFile { name, problem });
        }
    }
    Ok(ChosenSnapshot {
        listed: listed(repository, *id, snapshot),
        snapshot: snapshot.clone(),
        doubts,
        warnings,
    })
}

async fn of_clusters(repository: &Repository<'_>) -> Result<Snapshots> {
    let mut all = repository.snapshots().await?;
    all.list.retain(|(_, snapshot)| snapshot.has_tag(TAG));
    Ok(all)
}

fn by_digits<'a>(all: &'a Snapshots, digits: &str) -> Result<&'a (Id, Snapshot)> {
    let digits = digits.trim().to_ascii_lowercase();
    let matches = |id: &Id| id.to_string().starts_with(&digits);
    if let Some(id) = all.damaged.iter().find(|id| matches(id)) {
        return Err(Error::Refused(format!("the snapshot {} is damaged: {CHOOSE}", id.short())));
    }
    let mut found = all.list.iter().filter(|(id, _)| matches(id));
    let first = found
        .next()
        .ok_or_else(|| Error::Refused(format!("the repository has no such snapshot: {CHOOSE}")))?;
    if found.next().is_some() {
        return Err(Error::Refused("several snapshots begin with these digits: give more".to_owned()));
    }
    Ok(first)
}

fn newest(all: &Snapshots, now: UnixMillis) -> Result<&(Id, Snapshot)> {
    match &all.list[..] {
        [] if all.damaged.is_empty() => {
            Err(Error::Refused("the repository has no snapshot of a cluster".to_owned()))
        }
        [] => Err(Error::Damaged("none of a cluster's snapshots can be read".to_owned())),
        // Earlier releases wrote no parent, and did not date a later run after such a snapshot.
        [first @ (_, snapshot), _, ..]
            if snapshot.parent.is_none() && age(now, snapshot.time) > CLOCK_SKEW =>
        {
            Err(Error::Refused(format!(
                "the snapshot {} is dated in the future, so another may be the newest: {CHOOSE}",
                describe(first)
            )))
        }
        [first, ..] => Ok(first),
    }
}

/// A new, empty cluster may have backed itself up to the old one's repository.
fn check_hides_none(all: &Snapshots, cluster: &str) -> Result<()> {
    match all.list.iter().position(|(_, snapshot)| snapshot.hostname != cluster) {
        None | Some(0) => Ok(()),
        Some(foreign) => Err(Error::Refused(format!(
            "the newest snapshot, {}, is this cluster's own, and {} is another cluster's: {CHOOSE}",
            describe(&all.list[0]),
            describe(&all.list[foreign])
        ))),
    }
}

/// Whether a damaged snapshot is known to be older than a readable one. Copying a file only makes it look newer, and the day
/// allows for the target's clock and time zone.
fn is_superseded(all: &Snapshots, damaged: &ListedFile, newest: UnixMillis) -> bool {
    all.list.iter().any(|(_, snapshot)| snapshot.parent == Some(damaged.id))
        || damaged.written_at.is_some_and(|written_at| age(written_at, newest) > DAY)
}

fn describe((id, snapshot): &(Id, Snapshot)) -> String {
    format!("{} of {}", id.short(), snapshot.time.to_seconds_string())
}

fn listed(repository: &Repository<'_>, id: Id, snapshot: &Snapshot) -> ListedBackupSnapshot {
    ListedBackupSnapshot {
        id: id.short(),
        time: snapshot.time,
        cluster: snapshot.hostname.clone(),
        own: snapshot.hostname == repository.client.cluster,
        complete: !snapshot.has_tag(INCOMPLETE),
        files: snapshot.summary.total_files_processed,
        bytes: snapshot.summary.total_bytes_processed,
    }
}
