//! Deletes this cluster's expired snapshots, and frees the blobs that nothing needs.
//!
//! Nothing is deleted unless every kept snapshot has all its blobs in the index. One prune only *retires* a pack: it takes the
//! pack out of the index, and records the time. A prune that comes at least a day later deletes it.
//!
//! It finds an unfinished run's chunks by reading the store, so it needs no clock for them.

use std::collections::BTreeSet;

use kepler_api::{BackupRetention, DAY};
use kepler_types::time::UnixMillis;

use crate::check::{Damage, LOST_SNAPSHOTS, read_back};
use crate::format::Id;
use crate::format::documents::{INCOMPLETE, IndexFile, IndexedPack};
use crate::format::pack::{Blob, Kind};
use crate::io::{Error, Folder, ListedFile, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::repository::lock::{HeldLock, with_lock};
use crate::repository::snapshots::Snapshots;
use crate::repository::writer::Writer;
use crate::run::{Plan, Source};
use crate::{age, retention};

/// Prunes a repository at the time of `plan`. While a run is `unfinished`, the blobs that it would send again stay.
///
/// # Errors
/// The repository is in use or damaged, or the target failed.
pub async fn prune(
    repository: &Repository<'_>,
    unfinished: Option<&mut dyn Source>,
    plan: Plan<'_>,
    keep: BackupRetention,
    damage: &mut Damage,
) -> Result<()> {
    with_lock(repository, true, async |lock| {
        let snapshots = repository.snapshots().await?;
        let mut index = Index::load(repository, &damage.corrupt).await?;
        damage.note_files(&snapshots, &index);
        damage.require_files()?;
        damage.note_loss(&snapshots, &repository.client.cluster, plan.expects_snapshots);
        if damage.has_lost_snapshots {
            return Err(Error::Refused(LOST_SNAPSHOTS.to_owned()));
        }
        // An empty listing is no proof that nothing is needed.
        if snapshots.list.is_empty() {
            return Ok(());
        }
        let expired = expired(&snapshots, &repository.client.cluster, keep, plan.time);
        for (_, snapshot) in snapshots.list.iter().filter(|(id, _)| !expired.contains(id)) {
            index.mark_tree(lock, snapshot.tree).await?;
        }
        let is_run_unfinished = unfinished.is_some();
        if let Some(source) = unfinished {
            mark_leaves(lock, &mut index, source, plan).await?;
        }
        delete(lock, Folder::Snapshots, expired).await?;

        let writer = Writer::new(lock)?;
        let mut prune = Prune { lock, index, writer, damage, now: plan.time, is_run_unfinished };
        prune.delete_retired().await?;
        // Unused packs go first, because a full target has no room for copies.
        prune.rewrite_index(false).await?;
        let staying = prune.rewrite_index(true).await?;
        prune.damage.count(&staying, &prune.index.unsound, &prune.index);
        Ok(())
    })
    .await
    .inspect_err(|error| damage.note_error(error))
    .map_err(with_lasting_remedy)
}

/// Restoring an archived pack helps only one prune, since the bucket's rule archives further ones.
fn with_lasting_remedy(error: Error) -> Error {
    match error {
        Error::Archived(why) => Error::Archived(format!(
            "{why}. Every prune reads old packs, so remove the bucket's lifecycle rule, or add the backup again with \
             --append-only"
        )),
        other => other,
    }
}

fn expired(snapshots: &Snapshots, cluster: &str, keep: BackupRetention, now: UnixMillis) -> BTreeSet<Id> {
    let times = snapshots.of(cluster).map(|(_, snapshot)| (snapshot.time, !snapshot.has_tag(INCOMPLETE)));
    let kept = retention::kept(times, keep, now);
    snapshots.of(cluster).zip(kept).filter(|(_, is_kept)| !is_kept).map(|((id, _), _)| *id).collect()
}

/// Marks the leaves that a run would back up now.
async fn mark_leaves(
    lock: &HeldLock<'_>,
    index: &mut Index<'_>,
    source: &mut dyn Source,
    plan: Plan<'_>,
) -> Result<()> {
    while let Some(entries) = source.next().await? {
        for entry in entries.iter().filter(|entry| plan.includes(entry) && entry.content.size > 0) {
            lock.renew().await?;
            // A run leaves an unreadable file out, and reports it.
            for (leaf, _) in source.leaves(entry).await.unwrap_or_default() {
                index.mark_leaf(Id(*leaf.digest()))?;
            }
        }
    }
    Ok(())
}

/// A prune whose index has every needed blob marked.
struct Prune<'a> {
    lock: &'a HeldLock<'a>,
    index: Index<'a>,
    writer: Writer<'a>,
    damage: &'a mut Damage,
    now: UnixMillis,
    is_run_unfinished: bool,
}

impl Prune<'_> {
    /// Deletes the packs that were retired a day ago, and retires those that no index file knows.
    async fn delete_retired(&mut self) -> Result<()> {
        let mut unknown = Vec::new();
        for ListedFile { id, .. } in self.index.unindexed() {
            match self.index.retired.get(&id) {
                Some(time) if age(*time, self.now) >= DAY => {
                    delete(self.lock, Folder::Data, [id]).await?;
                    self.index.stored.remove(&id);
                }
                None if !self.is_run_unfinished => unknown.push(id),
                _ => {}
            }
        }
        for id in unknown {
            self.writer.retire(id, self.now).await?;
        }
        Ok(())
    }

    /// Retires the packs that can be emptied. Returns those that stay.
    async fn rewrite_index(&mut self, may_copy: bool) -> Result<BTreeSet<Id>> {
        let repository = self.lock.repository;
        let mut staying = BTreeSet::new();
        let mut replaced = Vec::new();
        let files = repository.io.list(Folder::Index).await?;
        for (number, ListedFile { id, .. }) in files.iter().enumerate() {
            let file = repository.load(Folder::Index, *id).await?;
            if self.rewrite_file(file, may_copy, &mut staying).await? {
                replaced.push(*id);
            }
            // Copies take long, so an interrupted prune keeps those that it has made.
            if !self.writer.packs.is_empty() {
                self.commit(std::mem::take(&mut replaced)).await?;
            }
            repository.io.report(number as u64 + 1, files.len() as u64);
        }
        self.commit(replaced).await?;
        Ok(staying)
    }

    /// If an index file is outdated, gives what remains of it to the writer and returns `true`.
    async fn rewrite_file(
        &mut self,
        file: IndexFile,
        may_copy: bool,
        staying: &mut BTreeSet<Id>,
    ) -> Result<bool> {
        let listed = file.packs.len();
        let mut retired = file.retired.clone();
        let mut kept = Vec::new();
        for pack in file.packs {
            self.lock.renew().await?;
            if staying.contains(&pack.id) {
                continue;
            }
            if self.empty(&pack, may_copy).await? {
                retired.insert(pack.id, self.now);
            } else {
                staying.insert(pack.id);
                kept.push(pack);
            }
        }
        retired.retain(|pack, _| self.index.stored.contains_key(pack));
        // A time in the future is that of a wrong clock.
        retired.values_mut().for_each(|time| *time = self.now.min(*time));
        if kept.len() == listed && retired == file.retired {
            return Ok(false);
        }
        for pack in kept {
            self.writer.list(pack).await?;
        }
        for (pack, time) in retired {
            self.writer.retire(pack, time).await?;
        }
        Ok(true)
    }

    /// Stores what the writer has, and deletes the index files that this replaces.
    async fn commit(&mut self, replaced: Vec<Id>) -> Result<()> {
        self.writer.flush().await?;
        // Blobs that only old snapshots have cannot be sent again, so the copies are verified before their sources go.
        let mut failed = 0;
        for pack in std::mem::take(&mut self.writer.packs) {
            failed += u64::from(!read_back(self.lock, pack, self.damage).await?);
        }
        if failed > 0 {
            self.damage.packs += failed;
            let why =
                "the target did not store a pack correctly, so the old packs stay: check the target's disk";
            return Err(Error::Refused(why.to_owned()));
        }
        delete(self.lock, Folder::Index, replaced).await
    }

    /// Copies the needed blobs of a pack that is damaged or mostly unused. Returns whether the pack is no longer needed.
    async fn empty(&mut self, pack: &IndexedPack, may_copy: bool) -> Result<bool> {
        let mut used = Vec::new();
        for blob in &pack.blobs {
            if self.index.is_used(blob.kind, blob.id)? {
                used.push(blob);
            }
        }
        if self.is_worth_keeping(pack, &used)? || !may_copy && !used.is_empty() {
            return Ok(false);
        }
        let to_copy = match self.without_other_copy(pack.id, used).await {
            // The pack may be all that is left of a blob.
            Err(Error::Damaged(_) | Error::Archived(_)) => return Ok(false),
            blobs => blobs?,
        };
        for blob in to_copy {
            self.writer.add(blob.kind, blob.id, self.index.read(blob.kind, blob.id).await?).await?;
        }
        Ok(true)
    }

    fn is_worth_keeping(&self, pack: &IndexedPack, used: &[&Blob]) -> Result<bool> {
        if self.index.unsound.contains(&pack.id) {
            return Ok(false);
        }
        // Which trees the run needs is known only once it builds them.
        if self.is_run_unfinished && pack.blobs.iter().any(|blob| blob.kind == Kind::Tree) {
            return Ok(true);
        }
        let mut needed_bytes = 0;
        for blob in used {
            if self.other_pack(pack.id, blob)?.is_none() {
                needed_bytes += u64::from(blob.length);
            }
        }
        Ok(needed_bytes * 2 >= pack.blobs.iter().map(|blob| u64::from(blob.length)).sum::<u64>())
    }

    /// The blobs of a pack that no other pack has intact. All are read before any is copied, so that a pack that has to stay
    /// is not copied in part each day.
    async fn without_other_copy<'b>(&mut self, pack: Id, blobs: Vec<&'b Blob>) -> Result<Vec<&'b Blob>> {
        let mut alone = Vec::new();
        for blob in blobs {
            if let Some(other) = self.other_pack(pack, blob)? {
                match self.index.read_first(blob.kind, blob.id).await {
                    Ok(_) => continue,
                    Err(Error::Damaged(_)) => {
                        self.lock.confirm().await?;
                        self.damage.note(other, false);
                    }
                    Err(error) => return Err(error),
                }
            }
            self.index.read(blob.kind, blob.id).await?;
            alone.push(blob);
        }
        Ok(alone)
    }

    /// The pack with the first copy of a blob, unless that is `pack`.
    fn other_pack(&self, pack: Id, blob: &Blob) -> Result<Option<Id>> {
        Ok(self.index.locate(blob.kind, blob.id)?.map(|first| first.pack).filter(|first| *first != pack))
    }
}

async fn delete(lock: &HeldLock<'_>, folder: Folder, ids: impl IntoIterator<Item = Id>) -> Result<()> {
    for id in ids {
        lock.confirm().await?;
        lock.repository.io.delete(&folder.path(id)).await?;
    }
    Ok(())
}
