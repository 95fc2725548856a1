//! Puts changes into the [queue](super::queue) instead of publishing them: times and modes, and with `--write-back` also files,
//! folders, deletes, and renames of files that the store does not have yet.
//!
//! Each change is [recorded](super::journal) before its call returns.

use std::io;
use std::sync::Arc;

use fuser::{Errno, FileType};
use kepler_protocol::api::FileEntry;
use serde::{Deserialize, Serialize};

use super::WriteMode;
use super::drive::Drive;
use super::interrupt::interruptible;
use super::journal::Recovered;
use super::queue::WriteOrder;
use super::retry::errno;
use super::spool::{Record, Spool};
use super::store::Entry;

/// The file extension of a [`DeletionRecord`].
pub const DELETION_EXTENSION: &str = "deletion";

/// What another mount needs to send a deletion.
#[derive(Serialize, Deserialize)]
pub struct DeletionRecord {
    /// Relative to the mount's root, with a trailing slash for a folder.
    pub path: String,
    pub seen: Option<FileEntry>,
}

impl Drive {
    /// Whether a change of time or mode at this path is deferred. One that the key may not make fails in its own call.
    pub(super) fn defers_attributes(&self, path: &str) -> bool {
        self.mode != WriteMode::Sync && self.store.may_write(path)
    }

    /// Whether all changes at this path are deferred.
    pub(super) fn writes_back(&self, path: &str) -> bool {
        self.mode == WriteMode::WriteBack && self.store.may_write(path)
    }

    /// Queues the unpublished changes of an inode. Returns false if they must be published now.
    pub(super) async fn defer(&self, number: u64) -> Result<bool, Errno> {
        let Some(([path], _guard)) = self.lock_unless_deleted(number).await? else { return Ok(true) };
        let mut slot = interruptible(self.spool(number)).await??;
        let Some(spool) = &mut *slot else { return Ok(true) };
        let order = if self.has_content(number, spool) { WriteOrder::Plain } else { WriteOrder::Attributes };
        let is_deferred =
            self.writes_back(&path) || order == WriteOrder::Attributes && self.defers_attributes(&path);
        if is_deferred {
            self.enqueue(number, spool, order)?;
        }
        Ok(is_deferred)
    }

    /// Whether more than a time or a mode has changed.
    pub(super) fn has_content(&self, number: u64, spool: &Spool) -> bool {
        self.tree.lock().get(number).is_ok_and(|inode| {
            inode.stat.kind == FileType::RegularFile
                && inode.base.as_ref().is_none_or(|base| !spool.has_bytes_of(base))
        })
    }

    /// Queues a write, for a caller that has locked its path.
    pub(super) fn enqueue(&self, number: u64, spool: &mut Spool, order: WriteOrder) -> io::Result<()> {
        let bytes = spool.changed().iter().map(|range| range.end - range.start).sum();
        self.queue.lock().add_write(number, order, bytes);
        self.queued.notify_one();
        if spool.is_recorded { Ok(()) } else { self.record_queued(number, spool, None) }
    }

    /// Records a queued write. `supersedes` is the id of a spool that it makes obsolete.
    pub(super) fn record_queued(
        &self,
        number: u64,
        spool: &mut Spool,
        supersedes: Option<String>,
    ) -> io::Result<()> {
        spool.attempts.begin_series();
        let queued = self.queue.lock().write(number);
        self.record_of(number, spool)
            .map_or(Ok(()), |record| spool.append(&Record { queued, supersedes, ..record }))
    }

    /// Queues the deletion of a version, for a caller that has locked its path. A folder's `key` ends in a slash.
    pub(super) fn enqueue_deletion(&self, key: String, seen: Option<Entry>) -> io::Result<()> {
        let mut record = self.journal.new_record(DELETION_EXTENSION);
        record.append(&DeletionRecord { path: key.clone(), seen: seen.as_deref().cloned() })?;
        self.queue.lock().add_deletion(key, seen, record);
        self.queued.notify_one();
        Ok(())
    }

    /// Renames a new file that was not sent yet, for a caller that has locked both paths. Returns false for any other.
    pub(super) async fn rename_unsent(&self, from: &str, to: &str, replace: bool) -> Result<bool, Errno> {
        self.store.name(to)?;
        let (number, target) = {
            let tree = self.tree.lock();
            (tree.number(from).ok_or(Errno::ESTALE)?, tree.number(to))
        };
        if !self.writes_back(from) || !self.writes_back(to) || target.is_some() && !replace {
            return Ok(false);
        }
        let mut replaced = self.tree.lock().base(to);
        let mut superseded = None;
        if let Some(target) = target
            && let Some(spool) = &*self.spool(target).await?
        {
            if !spool.attempts.are_refused() {
                return Ok(false);
            }
            replaced = replaced.or_else(|| spool.replaces.clone());
            superseded = Some(spool.id());
        }
        self.detach_copies(to).await.map_err(errno)?;
        let mut slot = self.spool(number).await?;
        let is_new = self.tree.lock().get(number).is_ok_and(|inode| {
            inode.stat.kind == FileType::RegularFile && inode.base.is_none() && inode.failed_write().is_none()
        });
        let Some(spool) = slot.as_mut().filter(|spool| is_new && spool.attempts.are_refused()) else {
            return Ok(false);
        };

        self.enqueue(number, spool, WriteOrder::Plain)?;
        self.queue.lock().note_rename(number, target, replaced.is_some());
        let uncovered = std::mem::replace(&mut spool.replaces, replaced);
        self.tree.lock().rename(from, to);
        let recorded = self.record_queued(number, spool, superseded);
        drop(slot);
        if let Some(target) = target
            && let Ok(mut slot) = self.spool(target).await
            && let Some(spool) = &mut *slot
        {
            spool.unpersist()?;
        }
        if uncovered.is_some() {
            self.enqueue_deletion(from.to_owned(), uncovered)?;
        }
        recorded?;
        Ok(true)
    }

    /// Queues the deletions that an earlier mount has left. Call it after its writes are queued.
    pub(super) fn recover_deletions(&self, discard: bool) -> anyhow::Result<()> {
        for (mut file, record) in self.journal.load(DELETION_EXTENSION)? {
            match record {
                Recovered::Intact(DeletionRecord { path, seen }) if !discard => {
                    self.queue.lock().add_deletion(path, seen.map(Arc::new), file)
                }
                // After a power cut, the writes that it waited for may be lost.
                _ => file.remove()?,
            }
        }
        Ok(())
    }
}
