//! Deletes this cluster's expired snapshots, and frees the blobs that no snapshot needs.
//!
//! Nothing is deleted unless every kept snapshot has all its blobs in the index. One prune only takes a pack out of the
//! index. A prune that comes at least a day later deletes it.

use std::collections::BTreeSet;

use kepler_api::DAY;
use kepler_types::time::UnixMillis;

use crate::check::{Damage, read_back};
use crate::format::Id;
use crate::format::documents::{INCOMPLETE, IndexFile, IndexedPack, TAG};
use crate::io::{Error, Folder, Listed, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::repository::lock::{Held, with_lock};
use crate::repository::writer::Writer;
use crate::{age, retention};

/// Prunes a repository. `pruned_at` is when an earlier prune last ran.
///
/// # Errors
/// The repository is in use or damaged, or the target failed.
pub async fn prune(repository: &Repository<'_>, pruned_at: UnixMillis, damage: &mut Damage) -> Result<()> {
    with_lock(repository, true, async |lock| {
        let (snapshots, now) = (repository.snapshots().await?, repository.io.now());
        let own =
            snapshots.iter().filter(|(_, it)| it.has_tag(TAG) && it.hostname == repository.client.cluster);
        let kept = retention::kept(own.clone().map(|(_, it)| (it.time, !it.has_tag(INCOMPLETE))), now);
        let expired: BTreeSet<Id> =
            own.zip(kept).filter(|(_, is_kept)| !is_kept).map(|((id, _), _)| *id).collect();
        // An empty listing is no proof that nothing is needed.
        if snapshots.is_empty() {
            return Ok(());
        }
        let mut index = Index::load(repository, &damage.corrupt).await?;
        for (_, snapshot) in snapshots.iter().filter(|(id, _)| !expired.contains(id)) {
            index.mark(lock, snapshot.tree).await?;
        }
        delete(lock, Folder::Snapshots, expired).await?;

        let indexed: BTreeSet<Id> = index.packs.iter().copied().collect();
        let is_old = |written_at: UnixMillis| age(written_at.max(pruned_at), now) >= DAY;
        let unindexed =
            index.stored.values().filter(|it| !indexed.contains(&it.id) && it.written_at.is_some_and(is_old));
        delete(lock, Folder::Data, unindexed.map(|file| file.id).collect()).await?;

        // Unused packs go first, because a full target has no room for copies.
        rewrite_index(lock, &mut index, false, damage).await?;
        let staying = rewrite_index(lock, &mut index, true, damage).await?;
        damage.count(&staying, &index.unsound);
        Ok(())
    })
    .await
    .inspect_err(|error| damage.note_error(error))
}

/// Takes the packs that are emptied out of the index. Returns those that stay.
async fn rewrite_index(
    lock: &Held<'_>,
    index: &mut Index<'_>,
    may_copy: bool,
    damage: &mut Damage,
) -> Result<BTreeSet<Id>> {
    let (repository, mut writer) = (lock.repository, Writer::new(lock));
    let (mut staying, mut replaced, mut done) = (BTreeSet::new(), BTreeSet::new(), 0);
    for Listed { id: file, .. } in repository.io.list(Folder::Index).await? {
        let mut kept = Vec::new();
        for pack in repository.load::<IndexFile>(Folder::Index, file).await?.packs {
            lock.renew().await?;
            if !staying.contains(&pack.id) && !empty(index, &mut writer, &pack, may_copy).await? {
                staying.insert(pack.id);
                kept.push(pack);
            } else {
                replaced.insert(file);
            }
            done += 1;
            repository.io.report(done, done.max(index.packs.len() as u64));
        }
        for pack in kept.into_iter().filter(|_| replaced.contains(&file)) {
            writer.list(pack).await?;
        }
    }
    writer.flush().await?;
    // Blobs that only old snapshots have cannot be sent again, so the copies are verified before their sources go.
    let mut failed = 0;
    for pack in &writer.packs {
        failed += u64::from(!read_back(lock, *pack, damage).await?);
    }
    if failed > 0 {
        damage.packs += failed;
        let why = "the target did not store a pack correctly, so the old packs stay: check the target's disk";
        return Err(Error::Refused(why.to_owned()));
    }
    delete(lock, Folder::Index, replaced).await?;
    Ok(staying)
}

/// Copies the used blobs of a pack that is damaged or mostly unused. Returns whether the pack is no longer needed.
async fn empty(
    index: &mut Index<'_>,
    writer: &mut Writer<'_>,
    pack: &IndexedPack,
    may_copy: bool,
) -> Result<bool> {
    let (used, unused): (Vec<_>, Vec<_>) =
        pack.blobs.iter().copied().partition(|blob| index.is_used(blob.kind, blob.id));
    let [used_bytes, unused_bytes] =
        [&used, &unused].map(|blobs| blobs.iter().map(|it| u64::from(it.length)).sum::<u64>());
    let is_sound = !index.unsound.contains(&pack.id);
    if is_sound && used_bytes >= unused_bytes || !may_copy && !used.is_empty() {
        return Ok(false);
    }
    // All are read before any is copied, so that a pack that has to stay is not copied in part each day.
    for blob in &used {
        match index.read(blob.kind, blob.id).await {
            // The pack may be all that is left of this blob.
            Err(Error::Damaged(_)) => return Ok(false),
            read => drop(read?),
        }
    }
    for blob in used {
        writer.add(blob.kind, blob.id, index.read(blob.kind, blob.id).await?).await?;
    }
    Ok(true)
}

async fn delete(lock: &Held<'_>, folder: Folder, ids: BTreeSet<Id>) -> Result<()> {
    for id in ids {
        lock.confirm().await?;
        lock.repository.io.delete(&folder.path(id)).await?;
    }
    Ok(())
}
