//! File operations: open, read, write, copy, close and setattr.

use std::io;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::SystemTime;

use bytes::Bytes;
use fuser::{Errno, FileAttr, FileType};
use tokio::sync::OwnedMutexGuard;

use super::WriteMode;
use super::descriptors::is_open_for_writing;
use super::drive::Drive;
use super::inode::{Inode, Stat};
use super::interrupt::interruptible;
use super::publish::PublishTrigger;
use super::reader::ReadPattern;
use super::retry::{errno, is_outdated};
use super::spool::{Part, Spool};
use super::store::Entry;
use super::tree::{ROOT, STATUS, Tree};

/// While this many files have failed to publish, writes to further files fail with `ENOSPC`.
const MAX_FAILED_FILES: usize = 256;

/// The limit for one `copy_file_range`. Its reply has 32 bits, and programs continue after a short copy.
const MAX_COPY_BYTES: u64 = 1 << 30;

/// The fields of a `setattr` request.
#[derive(Clone, Copy, Default)]
pub struct StatChange {
    pub size: Option<u64>,
    pub mode: Option<u32>,
    pub mtime: Option<SystemTime>,
    pub atime: Option<SystemTime>,
}

impl StatChange {
    fn apply(self, stat: &mut Stat) {
        if self.size.is_some() {
            stat.touch();
        }
        stat.atime = self.atime.unwrap_or(stat.atime);
        stat.mode = self.mode.map_or(stat.mode, |mode| mode & 0o777);
        (stat.mtime, stat.ctime) = (self.mtime.unwrap_or(stat.mtime), SystemTime::now());
    }
}

impl Drive {
    /// Locks an inode's spool, which is `None` if the file has no unpublished changes.
    pub(super) async fn spool(&self, number: u64) -> Result<OwnedMutexGuard<Option<Spool>>, Errno> {
        let spool = Arc::clone(&self.tree.lock().get(number)?.spool);
        Ok(spool.lock_owned().await)
    }

    pub(super) fn new_spool(&self, size: u64) -> Result<Spool, Errno> {
        let failed = self.tree.lock().failures();
        if failed >= MAX_FAILED_FILES { Err(Errno::ENOSPC) } else { Ok(Spool::new(&self.journal, size)) }
    }

    pub(super) fn has_deferred_attributes(&self, number: u64) -> bool {
        self.queue.lock().write(number).is_some_and(|write| !write.is_ordered())
    }

    /// Whether a file has a deferred time or mode, and a majority says that its version is still the head.
    async fn is_deferred_on_head(&self, number: u64) -> bool {
        let base = self.tree.lock().get(number).ok().and_then(|inode| inode.base.clone());
        match base {
            Some(base) if self.has_deferred_attributes(number) => self.store.is_head(&base).await,
            _ => false,
        }
    }

    /// Publishes a deferred time or mode, as before the file's bytes are used: a dirty inode is not revalidated.
    ///
    /// A failure is only listed in the status, because the caller may not have made the change.
    async fn publish_attributes(&self, number: u64) {
        if self.has_deferred_attributes(number)
            && !self.store.is_read_only
            && let Ok(_guard) = self.lock_path(number).await
        {
            let _ = self.publish(number, PublishTrigger::Finished, None).await;
        }
    }

    /// A descriptor that only reads is closed. That publishes a time that was set while it was open, by which other machines
    /// tell versions apart. A mode waits, because rsync sets it this way just before its rename.
    pub async fn close_reader(&self, number: u64) {
        if self.tree.lock().get(number).is_ok_and(|inode| inode.has_time_set_since_open) {
            self.publish_attributes(number).await;
        }
    }

    /// Opens a file after revalidating it. Returns whether the kernel may keep its cached pages.
    ///
    /// # Errors
    /// As [`Drive::revalidate`].
    pub async fn open(&self, number: u64, thread: u32, writes: bool) -> Result<bool, Errno> {
        if writes {
            self.wait_for_room_unless_queued(number).await?;
        }
        if writes || !self.is_deferred_on_head(number).await {
            self.publish_attributes(number).await;
        }
        self.revalidate(number, thread).await?;
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        inode.has_time_set_since_open = false;
        inode.writers += usize::from(writes);
        Ok(!std::mem::take(&mut inode.has_stale_pages))
    }

    /// Reads up to the end of the file, from the spool and the stored version. Unavailable chunks give `EIO`.
    pub async fn read(
        &self,
        number: u64,
        offset: u64,
        length: u32,
        pattern: ReadPattern,
    ) -> Result<Bytes, Errno> {
        let (parts, base) = {
            let mut spool = interruptible(self.spool(number)).await??;
            let (size, base) =
                self.tree.lock().get(number).map(|inode| (inode.stat.size, inode.base.clone()))?;
            let range = offset.min(size)..offset.saturating_add(length.into()).min(size);
            match &mut *spool {
                Some(spool) => (spool.parts(range)?, spool.origin.clone().or(base)),
                None => (vec![Part::InBase(range)], base),
            }
        };
        let mut pieces = Vec::new();
        for part in parts {
            match part {
                Part::Here(bytes) => pieces.push(bytes),
                Part::InBase(range) => {
                    let read = pin!(self.reader.read(base.as_ref().ok_or(Errno::EIO)?, range, pattern));
                    pieces.extend(interruptible(read).await?.map_err(|_| Errno::EIO)?);
                }
            }
        }
        Ok(if let [one] = &pieces[..] { one.clone() } else { pieces.concat().into() })
    }

    pub async fn write(&self, number: u64, offset: u64, bytes: &[u8]) -> Result<(), Errno> {
        let range = offset..offset.saturating_add(bytes.len() as u64);
        let note = |inode: &mut Inode| inode.note_written(range.clone());
        let written = self.edit(number, |spool| spool.write(offset, bytes), note).await;
        if let Err(error) = written {
            self.note_failed_write(number, range, error)?;
        }
        written
    }

    /// Blocks publishing until this range is rewritten or truncated away.
    fn note_failed_write(&self, number: u64, range: Range<u64>, error: Errno) -> Result<(), Errno> {
        // An interrupted write never reached the spool, so the earlier ones are intact.
        if error == Errno::EINTR {
            return Ok(());
        }
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        inode.unwritten.add(range);
        inode.write_error = error;
        inode.has_stale_pages = true;
        Ok(())
    }

    /// Copies bytes of a stored file to the same offset of a new one, without reading them. Returns how many.
    ///
    /// # Errors
    /// `EOPNOTSUPP` for any other copy, which the kernel then makes by reading and writing.
    pub async fn copy(&self, from: u64, to: u64, offset: u64, length: u64) -> Result<u32, Errno> {
        // A delete or a move of the source waits for this lock, and then finds the copy.
        let ([path], _guard) = self.lock_path(from).await.map_err(|_| Errno::EOPNOTSUPP)?;
        let origin = self.origin_at(&self.tree.lock(), from, &path).ok_or(Errno::EOPNOTSUPP)?;
        let length = length.min(origin.size.saturating_sub(offset)).min(MAX_COPY_BYTES);
        if length == 0 {
            return Ok(0);
        }
        let range = offset..offset + length;
        let append = |spool: &mut Spool| {
            let mut tree = self.tree.lock();
            // The source may have been written while this call waited for the spool.
            if self.origin_at(&tree, from, &path).is_none_or(|now| now.etag != origin.etag) {
                return Err(rustix::io::Errno::OPNOTSUPP.into());
            }
            spool.append_from(origin, range.clone())?;
            tree.note_copy(to, path);
            Ok(())
        };
        let note = |inode: &mut Inode| inode.note_written(range.clone());
        match self.edit(to, append, note).await {
            Ok(()) => Ok(length as u32),
            Err(error) if error == Errno::EOPNOTSUPP => Err(error),
            Err(error) => {
                self.note_failed_write(to, range, error)?;
                Err(error)
            }
        }
    }

    /// The stored version of a file, unless it has unpublished changes or is known to have left its name.
    fn origin_at(&self, tree: &Tree, number: u64, path: &str) -> Option<Entry> {
        if tree.is_dirty(number) || tree.number(path) != Some(number) {
            return None;
        }
        let name = self.store.name(path).ok()?;
        tree.base(path).filter(|base| base.name == name)
    }

    /// Changes a file's spool and, if that succeeds, its inode.
    async fn edit(
        &self,
        number: u64,
        bytes: impl FnOnce(&mut Spool) -> io::Result<()>,
        note: impl FnOnce(&mut Inode),
    ) -> Result<(), Errno> {
        let mut slot = interruptible(self.spool(number)).await??;
        let spool = match &mut *slot {
            Some(spool) => spool,
            None => {
                let size = self.tree.lock().get(number)?.stat.size;
                slot.insert(self.new_spool(size)?)
            }
        };
        self.tree.lock().mark_dirty(number);
        spool.is_recorded = false;
        let had_record = spool.has_record();
        bytes(spool)?;
        self.tree.lock().get(number).map(|inode| {
            inode.stat.size = spool.size();
            note(inode);
        })?;
        if had_record && !spool.has_record() && self.is_ordered(number) {
            // A truncation has removed the record, and later changes rely on this file.
            self.record_queued(number, spool)?;
        }
        Ok(())
    }

    /// The thread `closer` closes a descriptor that `writer` opened for writing or last wrote to.
    ///
    /// Two kinds of `close` do not mean that the file is finished, and publish nothing while the writer has another descriptor: that
    /// of a child process which only inherited one, and that of a shell, which truncates the target of `>`, duplicates the descriptor
    /// and closes the first before anything is written.
    ///
    /// # Errors
    /// As [`Drive::flush`].
    pub async fn close(&self, number: u64, closer: u32, writer: u32) -> Result<(), Errno> {
        let may_go_on = |inode: &Inode| inode.is_unflushed && (closer != writer || inode.stat.size == 0);
        let path =
            self.tree.lock().get(number).map(|inode| inode.path.clone().filter(|_| may_go_on(inode)))?;
        if let Some(path) = path
            && is_open_for_writing(writer, number, path).await
        {
            return Ok(());
        }
        if self.mode == WriteMode::WriteBack {
            self.defer_or_flush(number).await
        } else {
            self.flush(number).await
        }
    }

    async fn defer_or_flush(&self, number: u64) -> Result<(), Errno> {
        if !self.end_writing(number)? || self.defer(number).await? {
            Ok(())
        } else {
            self.flush(number).await
        }
    }

    /// The last descriptor of a file that was opened for writing is gone.
    pub async fn release(&self, number: u64) {
        let left = self.tree.lock().get(number).map(|inode| {
            inode.writers = inode.writers.saturating_sub(1);
            inode.writers
        });
        if left.is_ok_and(|left| left == 0) {
            self.withdraw_failed(number).await;
            // Changes made through `mmap` arrive only now.
            let is_whole = {
                let mut tree = self.tree.lock();
                tree.is_dirty(number) && tree.get(number).is_ok_and(|inode| inode.failed_write().is_none())
            };
            let is_deferred =
                is_whole && self.mode == WriteMode::WriteBack && self.defer(number).await == Ok(true);
            if !is_deferred {
                self.publish_finished(number).await;
            }
        }
    }

    /// Changes size, permissions or times. If the file is open for writing, the change is published together with its
    /// writes. Otherwise a time or a mode is deferred. `by_name` is the calling thread, unless the request came with a file handle.
    ///
    /// # Errors
    /// As [`Drive::revalidate`] and [`Drive::flush`].
    pub async fn change(
        &self,
        number: u64,
        change: StatChange,
        by_name: Option<u32>,
    ) -> Result<FileAttr, Errno> {
        let writers = || self.tree.lock().get(number).map(|inode| inode.writers);
        let is_deferred = self.path(number).is_ok_and(|path| self.defers_attributes(&path));
        let before = self.stat(number)?;
        match before.kind {
            _ if number == STATUS => return Err(Errno::EPERM),
            // These changes stay local: the mount's root has no marker of its own, and the store has no access times.
            _ if number == ROOT || (change.size, change.mode, change.mtime) == (None, None, None) => {
                change.apply(&mut self.tree.lock().get(number)?.stat)
            }
            FileType::RegularFile => {
                self.wait_for_room_unless_queued(number).await?;
                if change.size.is_some() {
                    self.publish_attributes(number).await;
                }
                if change.size.is_some_and(|size| size < before.size) && self.is_ordered(number) {
                    // Otherwise its turn may come while it is half-written. After a failure it may still shrink to fit a quota.
                    let _ = self.flush(number).await;
                }
                // A mode applies to whichever version the file has when it is sent. A size or a time is true of only one.
                let is_listed =
                    self.path(number).is_ok_and(|path| self.tree.lock().number(&path) == Some(number));
                let needs_head =
                    change.size.is_some() || change.mtime.is_some() || !is_deferred || !is_listed;
                if let (Some(thread), 0, true) = (by_name, writers()?, needs_head) {
                    self.revalidate(number, thread).await?;
                }
                let resize = |spool: &mut Spool| spool.resize(change.size.unwrap_or(spool.size()));
                let note = |inode: &mut Inode| {
                    change.apply(&mut inode.stat);
                    inode.has_time_set_since_open |= change.mtime.is_some();
                    if let Some(size) = change.size {
                        inode.is_unflushed = true;
                        inode.unwritten.cut(size);
                    }
                };
                self.edit(number, resize, note).await?;
                if let (Some(0), Ok(path)) = (change.size, self.path(number)) {
                    self.unfinished.replace(&path);
                }
                if writers()? == 0 {
                    self.defer_or_flush(number).await?;
                }
            }
            _ if is_deferred => {
                self.wait_for_room_unless_queued(number).await?;
                self.edit(number, |_| Ok(()), |inode| change.apply(&mut inode.stat)).await?;
                self.defer_or_flush(number).await?;
            }
            _ => self.change_empty(number, change).await?,
        }
        self.stat(number)
    }

    /// Rewrites a link or a folder's marker with changed attributes.
    async fn change_empty(&self, number: u64, change: StatChange) -> Result<(), Errno> {
        let ([path], _guard) = self.lock_path(number).await?;
        self.rewrite_empty(number, &path, change).await
    }

    /// Like [`Self::change_empty`], for a caller that has locked `path`.
    pub(super) async fn rewrite_empty(
        &self,
        number: u64,
        path: &str,
        change: StatChange,
    ) -> Result<(), Errno> {
        let (mut stat, base) = self.tree.lock().get(number).map(|inode| (inode.stat, inode.base.clone()))?;
        change.apply(&mut stat);
        let name = self.store.name_of(path, stat.kind)?;
        let attributes = stat.attributes(base.as_ref()).map_err(errno)?;
        let written = self.store.write_empty(name, base, attributes).await;
        let written =
            written.map_err(|error| if is_outdated(&error) { Errno::ESTALE } else { errno(error) })?;
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        (inode.stat, inode.base) = (stat, Some(written));
        tree.note_marker_written(path);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use kepler_requests::Client;
    use kepler_requests::login::Login;

    use super::*;
    use crate::cache::Cache;
    use crate::journal::Journal;
    use crate::login::CurrentClient;
    use crate::reader::Reader;
    use crate::spool::tests::entry;
    use crate::store::{Store, StoreItem};

    #[tokio::test]
    async fn a_copy_that_the_disk_refuses_is_a_failed_write() -> anyhow::Result<()> {
        let place = tempfile::tempdir()?;
        let silent_node = TcpListener::bind("127.0.0.1:0")?;
        let login = Login { url: format!("http://{}", silent_node.local_addr()?), ..Login::default() };
        let client = CurrentClient::new(Client::new(&login)?);
        let store = Store::new(client.clone(), String::new(), None, place.path(), false)?;
        let reader = Reader::new(client, Cache::new(place.path().to_owned(), 0), false);
        // No spool can be made in a folder that is missing.
        let journal = Journal::open(&place.path().join("missing"))?;
        let drive = Drive::new(store, reader, journal, None, WriteMode::OnClose, (0, 0));
        let learn = |name, size| drive.tree.lock().learn(name, &StoreItem::File(Arc::new(entry(name, size))));
        let source = learn("source", 9);
        let target = learn("target", 0);
        let failed_write = |number| drive.tree.lock().get(number).expect("it is known").failed_write();

        let error = drive.copy(source, target, 0, 9).await.expect_err("the disk refuses it");
        assert_ne!(error, Errno::EOPNOTSUPP);
        assert_eq!(failed_write(target), Some(error));

        let used = learn("used", 1);
        assert_eq!(drive.copy(source, used, 0, 9).await, Err(Errno::EOPNOTSUPP));
        assert_eq!(failed_write(used), None, "the kernel makes this copy itself");
        Ok(())
    }
}
