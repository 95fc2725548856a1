//! Files that could not be published: they are persisted locally, listed, retried, and passed to the next mount.

use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use fuser::FileType;
use futures::StreamExt as _;
use kepler_local::item::Time;

use super::drive::Drive;
use super::inode::{Inode, Stat};
use super::spool::{Record, Spool};
use super::status::{PendingFile, Status};
use super::store::StoreItem;
use super::unfinished::{Cause, UnfinishedFiles};

const CONCURRENT_RETRIES: usize = 8;

impl PendingFile {
    fn of(path: &str, inode: &Inode) -> Self {
        let failed_write = inode.failed_write().map(|error| {
            let error = io::Error::from_raw_os_error(error.code());
            format!("not published, because a write to it failed: {error}; save it again or delete it")
        });
        let problem = failed_write.or_else(|| inode.problem.clone());
        Self { name: path.to_owned(), size: inode.stat.size, problem, local_file: None }
    }
}

/// The unpublished and unfinished files that a mount has left in the folder `state`.
pub fn left_in(state: &Path) -> Result<Vec<PendingFile>> {
    let mut kept = Spool::load_persisted(state)?;
    kept.sort_by(|(_, one), (_, other)| one.path.cmp(&other.path));
    let waiting =
        |(_, Record { path, size, problem, .. })| PendingFile { name: path, size, problem, local_file: None };
    Ok(kept.into_iter().map(waiting).chain(UnfinishedFiles::in_state(state).list()).collect())
}

impl Drive {
    pub fn status(&self) -> Status {
        let mut waiting: Vec<_> =
            self.tree.lock().waiting().map(|(_, path, inode)| PendingFile::of(path, inode)).collect();
        waiting.extend(self.unfinished.list());
        Status { folder: self.store.top.clone(), nodes: self.store.client.get().nodes.to_string(), waiting }
    }

    /// Restores the stored version of a file that was closed after a failed write, and saves the partial content as an
    /// unfinished file. A partial file that hides no stored bytes stays in place, unpublished, so that its program can
    /// delete it.
    pub(super) async fn withdraw_failed(&self, number: u64) {
        let has_failed = self.tree.lock().get(number).is_ok_and(|inode| inode.failed_write().is_some());
        if !has_failed {
            return;
        }
        let Ok(([path], _guard)) = self.lock_path(number).await else { return };
        let Ok(mut slot) = self.spool(number).await else { return };
        let is_closed = |inode: &&mut Inode| inode.writers == 0 && inode.failed_write().is_some();
        let Some(base) = self.tree.lock().get(number).ok().filter(is_closed).map(|inode| inode.base.clone())
        else {
            return;
        };
        if let Some(spool) = &mut *slot
            && (base.as_ref().is_none_or(|base| base.size == 0)
                || self.unfinished.add(spool, &path, Cause::WriteFailed).is_err())
        {
            return;
        }
        *slot = None;
        let mut tree = self.tree.lock();
        if let Ok(inode) = tree.get(number) {
            inode.stat = base.map_or(inode.stat, |base| Stat::of(&StoreItem::File(base)));
            (inode.unwritten, inode.problem) = Default::default();
        }
        // The kernel has cached the partial file's size and pages, so the stored version needs a new inode.
        tree.unlist(number, Some(path));
        tree.mark_clean(number);
    }

    /// Records why publishing failed, and persists the spool for the next mount.
    pub(super) fn persist(&self, number: u64, spool: &mut Spool, problem: &str) {
        let record = self.tree.lock().get(number).ok().and_then(|inode| {
            Some(Record {
                path: inode.path.clone()?,
                base: inode.base.as_deref().cloned(),
                origin: spool.origin.as_deref().cloned(),
                size: spool.size(),
                mode: inode.stat.mode,
                mtime: Time::nearest(inode.stat.mtime).to_string(),
                problem: Some(problem.to_owned()),
                changed: spool.changed().iter().collect(),
                attempts: spool.attempts.clone(),
            })
        });
        let problem = match record.map(|record| spool.persist(&record)) {
            Some(Err(error)) => {
                format!(
                    "{problem}; it will be LOST at unmount, because the local disk could not save it: \
                 {error}"
                )
            }
            _ => problem.to_owned(),
        };
        if let Ok(inode) = self.tree.lock().get(number) {
            inode.problem = Some(problem);
        }
    }

    /// Recovers the spools that the previous mount persisted, or deletes them if `discard` is set.
    pub fn recover_spools(&self, discard: bool) -> Result<()> {
        Spool::remove_orphans(&self.state)?;
        self.unfinished.prepare(discard)?;
        let mut tree = self.tree.lock();
        for (mut spool, Record { path, base, size, mode, mtime, problem, .. }) in
            Spool::load_persisted(&self.state)?
        {
            if discard {
                spool.unpersist()?;
                continue;
            }
            // The spool may have grown after its record was written.
            spool.resize(size)?;
            let mut stat = Stat { size, ..Stat::new(FileType::RegularFile, mode) };
            stat.mtime = Time::parse(&mtime).map_or(stat.mtime, Into::into);
            let number = tree.insert(&path, base.map(Arc::new), stat);
            tree.mark_dirty(number);
            if let Ok(inode) = tree.get(number) {
                let origin = spool.origin.as_ref().map(|origin| origin.name.as_str());
                inode.copied_from =
                    origin.and_then(|name| name.strip_prefix(&self.store.top)).map(str::to_owned);
                (inode.spool, inode.problem) = (Arc::new(Some(spool).into()), problem);
            }
        }
        Ok(())
    }

    /// Retries unpublished files. One that is open for writing is included only if `also_open`, and never while
    /// half-written.
    pub async fn publish_waiting(&self, also_open: bool) {
        let numbers: Vec<u64> = {
            let tree = self.tree.lock();
            tree.waiting()
                .filter(|(.., inode)| also_open || inode.writers == 0)
                .map(|(number, ..)| number)
                .collect()
        };
        futures::stream::iter(numbers)
            .for_each_concurrent(CONCURRENT_RETRIES, |number| self.publish_finished(number))
            .await;
    }

    /// Ends the mount: finished files are kept for the next mount, half-written ones become unfinished files. Returns all that is
    /// left on this disk. No file changes afterwards.
    pub async fn persist_all(&self) -> Vec<PendingFile> {
        let numbers: Vec<_> = self.tree.lock().waiting().map(|(number, ..)| number).collect();
        let mut left = Vec::new();
        for number in numbers {
            let Ok(mut slot) = self.spool(number).await else { continue };
            left.extend(slot.as_mut().and_then(|spool| self.persist_at_unmount(number, spool)));
            // Hold the lock for ever, so that a program that still has the file open cannot change it.
            std::mem::forget(slot);
        }
        left.extend(self.unfinished.list());
        left
    }

    /// Keeps one file at the end of the mount, and describes it unless it became an unfinished file.
    fn persist_at_unmount(&self, number: u64, spool: &mut Spool) -> Option<PendingFile> {
        let describe = || {
            let mut tree = self.tree.lock();
            let inode = tree.get(number).ok()?;
            let open = inode.is_being_written().then_some(Cause::StillOpen);
            Some((
                PendingFile::of(inode.path.as_ref()?, inode),
                inode.failed_write().map(|_| Cause::WriteFailed).or(open),
            ))
        };
        let (file, cause) = describe()?;
        let kept = match cause {
            None => {
                self.persist(
                    number,
                    spool,
                    file.problem.as_deref().unwrap_or("the mount ended before the upload"),
                );
                return describe().map(|(file, _)| file);
            }
            // Nothing was written to it yet.
            Some(Cause::StillOpen) if spool.size() == 0 => spool.unpersist(),
            Some(cause) => self.unfinished.add(spool, &file.name, cause),
        };
        let problem = format!("half-written, and LOST because this disk did not keep it: {}", kept.err()?);
        Some(PendingFile { problem: Some(problem), ..file })
    }
}
