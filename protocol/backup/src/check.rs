//! Reads a repository back: all of it on request, and a rotating sample in each run.

use std::collections::BTreeSet;

use minicbor::{Decode, Encode};

use crate::format::documents::{IndexFile, IndexedPack};
use crate::format::{Id, pack};
use crate::io::{Error, Folder, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::repository::lock::{Held, with_lock};

/// The most corrupt packs that are remembered. With more, the repository [is broken](Damage::is_broken).
pub const MAX_CORRUPT: usize = 64;

/// What is known to be wrong with a repository's packs.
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
}

impl Damage {
    fn note(&mut self, pack: Id, is_intact: bool) {
        if is_intact {
            self.corrupt.remove(&pack);
        } else if self.corrupt.len() < MAX_CORRUPT {
            self.corrupt.insert(pack);
        } else {
            self.is_broken |= !self.corrupt.contains(&pack);
        }
    }

    /// Notes the error of a procedure.
    pub(crate) fn note_error(&mut self, error: &Error) {
        self.is_broken |= matches!(error, Error::Damaged(_));
    }

    /// Forgets the packs that are no longer `indexed`, and counts the others.
    pub(crate) fn count(&mut self, indexed: &BTreeSet<Id>, unsound: &BTreeSet<Id>) {
        self.corrupt.retain(|pack| indexed.contains(pack));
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
        let (mut checked, mut failed) = (BTreeSet::new(), BTreeSet::new());
        for file in &index.files {
            for pack in repository.load::<IndexFile>(Folder::Index, *file).await?.packs {
                let is_intact = is_intact(lock, &pack).await?;
                damage.note(pack.id, is_intact);
                checked.insert(pack.id);
                failed.extend((!is_intact).then_some(pack.id));
                repository.io.report(checked.len() as u64, index.packs.len() as u64);
            }
        }
        damage.count(&checked, &failed);
        if !failed.is_empty() {
            return Err(Error::Refused(format!(
                "{} of {} packs are unreadable, corrupt or missing: check the target's disk. The next run sends their chunks again, \
                 if the cluster still has them, and the next prune then drops them",
                failed.len(),
                checked.len()
            )));
        }
        for (_, snapshot) in &snapshots {
            index.mark(lock, snapshot.tree).await?;
        }
        if let Some(id) = newest.filter(|newest| snapshots.iter().all(|(id, _)| id.short() != *newest)) {
            return Err(Error::Damaged(format!("the newest snapshot, {id}, is missing")));
        }
        damage.is_broken = false;
        Ok(())
    })
    .await
    .inspect_err(|error| damage.note_error(error))
}

/// Verifies the next hundredth of `packs` by their SHA-256, and returns whether those are intact.
pub(crate) async fn sample(lock: &Held<'_>, packs: &[Id], damage: &mut Damage) -> Result<bool> {
    let (packs, after, mut are_intact) = (BTreeSet::from_iter(packs.iter().copied()), damage.sampled, true);
    for &id in packs.iter().filter(|pack| Some(**pack) > after).chain(&packs).take(packs.len().div_ceil(100))
    {
        let is_intact = read_back(lock, id, damage).await?;
        (damage.sampled, are_intact) = (Some(id), are_intact && is_intact);
    }
    Ok(are_intact)
}

/// Verifies a pack by its SHA-256, and returns whether it is intact.
pub(crate) async fn read_back(lock: &Held<'_>, id: Id, damage: &mut Damage) -> Result<bool> {
    let is_intact = is_intact(lock, &IndexedPack { id, blobs: Vec::new() }).await?;
    damage.note(id, is_intact);
    Ok(is_intact)
}

async fn is_intact(lock: &Held<'_>, IndexedPack { id, blobs }: &IndexedPack) -> Result<bool> {
    let Repository { io, key, .. } = lock.repository;
    lock.renew().await?;
    let Ok(Some(bytes)) = io.get(&Folder::Data.path(*id), None).await else {
        // If the lock can still be read, the fault is this file's, such as a bad sector. Its blobs are then stored again.
        return lock.confirm().await.map(|()| false);
    };
    let open = |blob: &pack::Blob| {
        let sealed = bytes.get(blob.offset as usize..)?.get(..blob.length as usize)?;
        pack::open(key, blob.id, blob.uncompressed_length.is_some(), sealed)
    };
    Ok(Id::of(&bytes) == *id && blobs.iter().all(|blob| open(blob).is_some()))
}
