//! Puts changes into the [queue](super::queue) instead of publishing them: times and modes, and with `--write-back` also files,
//! folders, deletes, and renames of files that the store does not have yet.
//!
//! Each change is [recorded](super::journal) before its call returns.

use std::io;
use std::sync::Arc;

use fuser::{Errno, FileType};
use kepler_protocol::api::FileEntry;
use kepler_terminal::output::{complain, count};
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
    /// Its number in the queue; `None` if it waits for all writes.
    pub number: Option<u64>,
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
        // On a full disk the change cannot be recorded.
        Ok(is_deferred && self.enqueue(number, spool, order).is_ok())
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
        if spool.is_recorded { Ok(()) } else { self.record_queued(number, spool) }
    }

    /// Records a queued write.
    pub(super) fn record_queued(&self, number: u64, spool: &mut Spool) -> io::Result<()> {
        spool.attempts.begin_series();
        let queued = self.queue.lock().write(number);
        self.record_of(number, spool).map_or(Ok(()), |record| spool.append(&Record { queued, ..record }))
    }

    /// Whether an inode is queued, and other changes wait for it.
    pub(super) fn is_ordered(&self, number: u64) -> bool {
        self.queue.lock().write(number).is_some_and(|write| write.is_ordered())
    }

    /// Queues the deletion of a version, for a caller that has locked its path. A folder's `key` ends in a slash.
    pub(super) fn enqueue_deletion(&self, key: String, seen: Option<Entry>) -> io::Result<()> {
        let number = self.queue.lock().next_number();
        let mut record = self.journal.new_record(DELETION_EXTENSION);
        record.append(&DeletionRecord {
            path: key.clone(),
            seen: seen.as_deref().cloned(),
            number: Some(number),
        })?;
        self.queue.lock().add_deletion(number, key, seen, record);
        self.queued.notify_one();
        Ok(())
    }

    /// Drops the unpublished changes of a file that was deleted or replaced.
    pub(super) fn discard(&self, number: u64, spool: &mut Spool) -> io::Result<()> {
        self.queue.lock().discard(number, |key, deletion| {
            let record = DeletionRecord {
                path: key.to_owned(),
                seen: deletion.seen.as_deref().cloned(),
                number: None,
            };
            // Deleting must work on a full disk. This mount keeps the order anyway.
            let _ = deletion.record.append(&record);
        });
        spool.discard()
    }

    /// Gives up all queued deletions, because a write that they may wait for will never be sent.
    pub(super) fn cancel_deletions(&self) -> io::Result<()> {
        let deletions = self.queue.lock().take_deletions();
        if !deletions.is_empty() {
            let deleted = count(deletions.len() as u64, "deleted name");
            complain(&format!(
                "kepler: warning: the store keeps {deleted}, because an earlier file is unfinished"
            ));
        }
        deletions.into_values().try_for_each(|mut deletion| deletion.record.remove())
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
        let mut supersedes = None;
        if let Some(target) = target
            && let Some(spool) = &*self.spool(target).await?
        {
            if !spool.attempts.are_refused() {
                return Ok(false);
            }
            replaced = replaced.or_else(|| spool.replaces.clone());
            supersedes = Some(spool.id());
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
        let queued = self.queue.lock().place_after_rename(number, target, replaced.is_some());
        let (Some(place), Some(record)) = (queued, self.record_of(number, spool)) else { return Ok(false) };
        // The record comes first, so that a full disk refuses the rename as a whole.
        let replaces = replaced.as_deref().cloned();
        spool.append(&Record { path: to.to_owned(), replaces, queued, supersedes, ..record })?;
        {
            let mut queue = self.queue.lock();
            target.and_then(|target| queue.finish(target));
            queue.restore(number, place);
        }
        let uncovered = std::mem::replace(&mut spool.replaces, replaced);
        self.tree.lock().rename(from, to);
        drop(slot);
        if let Some(target) = target
            && let Ok(mut slot) = self.spool(target).await
            && let Some(spool) = &mut *slot
        {
            spool.discard()?;
        }
        if uncovered.is_some() {
            self.enqueue_deletion(from.to_owned(), uncovered)?;
        }
        Ok(true)
    }

    /// Queues the deletions that an earlier mount has left. Call it after its writes are queued.
    pub(super) fn recover_deletions(&self, discard: bool) -> anyhow::Result<()> {
        let mut deletions = Vec::new();
        for (mut file, recovered) in self.journal.load::<DeletionRecord>(DELETION_EXTENSION)? {
            match recovered {
                Recovered::Intact(record) if !discard => deletions.push((file, record)),
                _ => file.remove()?,
            }
        }
        deletions.sort_by_key(|(_, record)| record.number.is_none());
        let mut queue = self.queue.lock();
        for (file, DeletionRecord { path, seen, number }) in deletions {
            let number = number.unwrap_or_else(|| queue.next_number());
            queue.add_deletion(number, path, seen.map(Arc::new), file);
        }
        Ok(())
    }
}
