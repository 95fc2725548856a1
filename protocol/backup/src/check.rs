//! Reads a repository back: all of it on request, and a rotating sample in the runs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

use crate::age;
use crate::format::documents::{IndexFile, IndexedPack};
use crate::format::{Id, pack};
use crate::io::{Error, Folder, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::repository::lock::{HeldLock, with_lock};
use crate::repository::snapshots::Snapshots;

/// The most corrupt packs that are remembered. With more, the repository [is broken](Damage::is_broken).
pub const MAX_CORRUPT: usize = 64;

/// The time in which runs read back [`SampleRequest::percent`] of the repository.
const SAMPLE_PERIOD: Duration = Duration::from_hours(30 * 24);

/// The most time that one run makes up for, since its snapshot waits for the sample.
const MAX_SAMPLE_BACKLOG: Duration = SAMPLE_PERIOD;

/// What to do if a repository [has lost its snapshots](Damage::has_lost_snapshots).
pub(crate) const LOST_SNAPSHOTS: &str = "earlier snapshots have vanished from the target: `restic recover` finds their \
    files. Nothing is pruned until `kepler backup check` passes";

/// What is known to be wrong with a repository, and how far it was read back.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Damage {
    /// Packs that failed their check. No new snapshot relies on them.
    #[n(0)]
    pub corrupt: BTreeSet<Id>,
    /// How many indexed packs are corrupt or missing.
    #[n(1)]
    pub packs: u64,
    /// The next sample begins after this pack.
    #[n(2)]
    pub sampled: Option<Id>,
    /// Whether there is damage beyond the `corrupt` packs, such as a lost index file. Only a clean check ends that.
    #[n(3)]
    pub is_broken: bool,
    // Stored records of earlier releases use the index 4.
    /// The first snapshot or index file that cannot be read, with the way to repair it.
    #[n(5)]
    pub bad_file: Option<String>,
    /// Whether a task has found none of the cluster's snapshots. Only a clean check ends that.
    #[n(6)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    pub has_lost_snapshots: bool,
    /// How much the next sample may read; `None` before the first.
    #[n(7)]
    pub allowance: Option<SampleAllowance>,
}

/// What a run knows of its sample.
#[derive(Clone, Copy)]
pub(crate) struct SampleRequest {
    /// The percentage of the repository that is read in a [`SAMPLE_PERIOD`].
    pub percent: u8,
    /// The time of the run.
    pub time: UnixMillis,
    /// Whether an earlier attempt at the run has failed.
    pub is_retry: bool,
}

/// The bytes that samples may read. They accrue with time, so frequent runs read no more than rare ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SampleAllowance {
    #[n(0)]
    bytes: u64,
    #[n(1)]
    accrued_at: UnixMillis,
}

impl SampleAllowance {
    fn accrue(&mut self, repository_bytes: u64, percent: u8, now: UnixMillis) {
        let elapsed = age(self.accrued_at, now).min(MAX_SAMPLE_BACKLOG);
        let per_period = u128::from(repository_bytes) * u128::from(percent) / 100;
        let accrued = per_period * elapsed.as_millis() / SAMPLE_PERIOD.as_millis();
        self.bytes = self.bytes.saturating_add(accrued as u64).min(repository_bytes);
        self.accrued_at = now;
    }
}

impl Damage {
    /// Whether it knows of a fault that a run would not find again by itself.
    pub fn is_worth_remembering(&self) -> bool {
        self.is_broken || !self.corrupt.is_empty()
    }

    /// Notes that all snapshots of `cluster` are gone, if some `are_expected`.
    pub(crate) fn note_loss(&mut self, snapshots: &Snapshots, cluster: &str, are_expected: bool) {
        if are_expected && snapshots.damaged.is_empty() && snapshots.of(cluster).next().is_none() {
            self.has_lost_snapshots = true;
            self.is_broken = true;
        }
    }

    pub(crate) fn note(&mut self, pack: Id, is_intact: bool) {
        if is_intact {
            self.corrupt.remove(&pack);
        } else if self.corrupt.len() < MAX_CORRUPT {
            self.corrupt.insert(pack);
        } else {
            self.is_broken |= !self.corrupt.contains(&pack);
        }
    }

    pub(crate) fn note_error(&mut self, error: &Error) {
        self.is_broken |= matches!(error, Error::Damaged(_));
    }

    /// Notes whether a snapshot or index file cannot be read.
    pub(crate) fn note_files(&mut self, snapshots: &Snapshots, index: &Index<'_>) {
        let snapshot = snapshots.damaged.first().map(|id| {
            format!("{} cannot be read: move that file out of the repository", Folder::Snapshots.path(*id))
        });
        let index = index
            .damaged_files
            .first()
            .map(|id| format!("{} cannot be read: run `restic repair index`", Folder::Index.path(*id)));
        self.bad_file = index.or(snapshot);
    }

    /// Fails if [`Damage::note_files`] has found a file.
    pub(crate) fn require_files(&self) -> Result<()> {
        self.bad_file.clone().map_or(Ok(()), |problem| Err(Error::Refused(problem)))
    }

    /// Counts the `indexed` packs that are damaged. Any other is remembered while it is stored, because `restic repair index`
    /// would list it again.
    pub(crate) fn count(&mut self, indexed: &BTreeSet<Id>, unsound: &BTreeSet<Id>, index: &Index<'_>) {
        self.corrupt.retain(|pack| indexed.contains(pack) || index.stored.contains_key(pack));
        self.packs = self.corrupt.union(unsound).filter(|pack| indexed.contains(pack)).count() as u64;
    }
}

/// Verifies every pack and blob, and that every snapshot has all its blobs. The snapshot with the short id `newest` must exist.
///
/// # Errors
/// Something is damaged, or the target failed.
pub async fn check(repository: &Repository<'_>, newest: Option<&str>, damage: &mut Damage) -> Result<()> {
    with_lock(repository, false, async |lock| {
        let snapshots = repository.snapshots().await?;
        let mut index = Index::load(repository, &BTreeSet::new()).await?;
        damage.note_files(&snapshots, &index);
        let mut checked = BTreeSet::new();
        let mut failed = BTreeSet::new();
        let mut archived = None;
        for file in &index.files {
            for pack in repository.load::<IndexFile>(Folder::Index, *file).await?.packs {
                match verify(lock, &pack, damage).await {
                    Ok(true) => {}
                    Ok(false) => failed.extend([pack.id]),
                    Err(Error::Archived(why)) => archived = Some(why),
                    Err(error) => return Err(error),
                }
                checked.insert(pack.id);
                repository.io.report(checked.len() as u64, index.packs.len() as u64);
            }
        }
        damage.count(&checked, &failed, &index);
        if !failed.is_empty() {
            return Err(Error::Refused(format!(
                "{} of {} packs are unreadable, corrupt or missing: check the target's disk. The next run sends their chunks again, \
                 if the cluster still has them, and the next prune then drops them",
                failed.len(),
                checked.len()
            )));
        }
        damage.require_files()?;
        for (_, snapshot) in &snapshots.list {
            index.mark_tree(lock, snapshot.tree).await?;
        }
        if let Some(id) = newest.filter(|newest| !has_snapshot(&snapshots, newest)) {
            return Err(Error::Damaged(format!("the newest snapshot, {id}, is missing")));
        }
        if let Some(why) = archived {
            return Err(Error::Archived(format!("no damage was found, but some packs could not be checked: {why}")));
        }
        damage.is_broken = false;
        damage.has_lost_snapshots = false;
        Ok(())
    })
    .await
    .inspect_err(|error| damage.note_error(error))
}

/// Whether a snapshot with this short id exists, perhaps as restic has changed it.
fn has_snapshot(snapshots: &Snapshots, short: &str) -> bool {
    let ids = snapshots.list.iter().flat_map(|(id, snapshot)| [Some(*id), snapshot.original]);
    ids.flatten().any(|id| id.short() == short)
}

/// Verifies the next packs, as far as the allowance goes. Returns whether those are intact.
pub(crate) async fn sample(
    lock: &HeldLock<'_>,
    index: &Index<'_>,
    request: SampleRequest,
    damage: &mut Damage,
) -> Result<bool> {
    if request.percent == 0 {
        damage.allowance = None;
        return Ok(true);
    }
    let sizes: BTreeMap<Id, u64> =
        index.packs.iter().filter_map(|id| Some((*id, index.stored.get(id)?.size))).collect();
    let mut allowance = damage.allowance.unwrap_or(SampleAllowance { bytes: 0, accrued_at: request.time });
    // Retries share the allowance of the first attempt, so that the sample ends even on a bad line.
    if !request.is_retry {
        allowance.accrue(sizes.values().sum(), request.percent, request.time);
    }
    damage.allowance = Some(allowance);
    let last = damage.sampled;
    let later = sizes.iter().filter(|(id, _)| Some(**id) > last);
    let mut are_intact = true;
    for (&id, &size) in later.chain(&sizes).take(sizes.len()) {
        if size > allowance.bytes {
            break;
        }
        // A read that fails counts too. A line that never lasts for a whole pack would otherwise stop every run here.
        allowance.bytes -= size;
        damage.allowance = Some(allowance);
        are_intact &= !is_found_damaged(lock, id, damage).await?;
        damage.sampled = Some(id);
    }
    Ok(are_intact)
}

/// Like [`read_back`], but it passes over an archived pack.
pub(crate) async fn is_found_damaged(lock: &HeldLock<'_>, id: Id, damage: &mut Damage) -> Result<bool> {
    match read_back(lock, id, damage).await {
        Err(Error::Archived(_)) => Ok(false),
        is_intact => Ok(!is_intact?),
    }
}

/// Verifies a pack by its SHA-256, and returns whether it is intact.
pub(crate) async fn read_back(lock: &HeldLock<'_>, id: Id, damage: &mut Damage) -> Result<bool> {
    verify(lock, &IndexedPack { id, blobs: Vec::new() }, damage).await
}

async fn verify(lock: &HeldLock<'_>, pack: &IndexedPack, damage: &mut Damage) -> Result<bool> {
    let is_intact = is_intact(lock, pack).await?;
    damage.note(pack.id, is_intact);
    Ok(is_intact)
}

async fn is_intact(lock: &HeldLock<'_>, IndexedPack { id, blobs }: &IndexedPack) -> Result<bool> {
    let key = &lock.repository.key;
    lock.renew().await?;
    let bytes = match lock.repository.get(&Folder::Data.path(*id), None).await {
        Ok(Some(bytes)) => bytes,
        // On a disk that was unplugged, the lock is missing too.
        Ok(None) | Err(Error::Damaged(_)) => return lock.confirm().await.map(|()| false),
        Err(error) => return Err(error),
    };
    let open = |blob: &pack::Blob| {
        let sealed = bytes.get(blob.offset as usize..)?.get(..blob.length as usize)?;
        pack::verify(key, blob.id, blob.uncompressed_length.is_some(), sealed)
    };
    Ok(Id::of(&bytes) == *id && blobs.iter().all(|blob| open(blob).is_some()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_monthly_run_reads_the_whole_share_and_a_later_one_no_more() {
        for (days, expected) in [(10, 100), (30, 300), (90, 300)] {
            let mut allowance = SampleAllowance { bytes: 0, accrued_at: UnixMillis(0) };
            allowance.accrue(1000, 30, UnixMillis(days * 86_400_000));
            assert_eq!(allowance.bytes, expected, "after {days} days");
        }
    }
}
