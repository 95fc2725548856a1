//! Namespace operations: create, rename and delete. Except for a non-exclusive create, each reaches the store before it
//! returns, unless it is [deferred](super::deferred).

use std::sync::Arc;

use fuser::{Errno, FileAttr, FileType};
use kepler_local::paths::split;
use kepler_protocol::file_meta::{FileMeta, Kind};

use super::drive::Drive;
use super::inode::Stat;
use super::locks::{Access, PathGuard};
use super::opened::StatChange;
use super::publish::PublishTrigger;
use super::queue::WriteOrder;
use super::retry::errno;
use super::store::{Entry, StoreItem};
use super::tree::{ROOT, STATUS_NAME};

impl Drive {
    /// Creates a file and opens it for writing. An `exclusive` create is published at once, so that other clients get
    /// `EEXIST`.
    pub async fn create(
        &self,
        parent: u64,
        name: &str,
        mode: u32,
        exclusive: bool,
    ) -> Result<FileAttr, Errno> {
        let stat = Stat::new(FileType::RegularFile, mode);
        let is_published = exclusive && !self.writes_back(&self.child(parent, name)?);
        let made = if is_published {
            self.make(parent, name, stat, None).await?
        } else {
            self.make_here(parent, name, stat).await?
        };
        let mut tree = self.tree.lock();
        let inode = tree.get(made.ino.0)?;
        inode.writers += 1;
        inode.is_unflushed = !is_published;
        Ok(made)
    }

    /// Creates a folder, an empty file, or a symbolic link to `target`.
    pub async fn make(
        &self,
        parent: u64,
        name: &str,
        mut stat: Stat,
        target: Option<&[u8]>,
    ) -> Result<FileAttr, Errno> {
        if stat.kind == FileType::Directory && self.writes_back(&self.child(parent, name)?) {
            return self.make_here(parent, name, stat).await;
        }
        let ([path], _guard) = self.lock_after_deletions(|| Ok([self.child(parent, name)?])).await?;
        let mut attributes = stat.attributes(None).map_err(errno)?;
        if let Some(target) = target {
            let link = FileMeta { kind: Kind::Link(target.to_vec()), ..FileMeta::default() };
            link.write(&mut attributes).map_err(|_| Errno::ENAMETOOLONG)?;
            stat.size = target.len() as u64;
        }
        let name = self.store.name_of(&path, stat.kind)?;
        let written = self.store.write_empty(name, None, attributes).await.map_err(errno)?;
        self.add_inode(parent, &path, Some(written), stat)
    }

    /// Creates a file or a folder without a request. A folder is queued.
    async fn make_here(&self, parent: u64, name: &str, stat: Stat) -> Result<FileAttr, Errno> {
        self.wait_for_room().await?;
        let ([path], _guard) = self.lock_after_deletions(|| Ok([self.child(parent, name)?])).await?;
        self.store.name_of(&path, stat.kind)?;
        let spool = self.new_spool(0)?;
        let made = self.add_inode(parent, &path, None, stat)?;
        let mut slot = self.spool(made.ino.0).await?;
        self.tree.lock().mark_dirty(made.ino.0);
        let spool = slot.insert(spool);
        if stat.kind == FileType::Directory && self.enqueue(made.ino.0, spool, WriteOrder::Plain).is_err() {
            // The disk is too full for its record. If this fails too, the status lists it.
            drop(slot);
            let _ = self.publish(made.ino.0, PublishTrigger::Now, None).await;
        }
        Ok(made)
    }

    /// Locks paths exclusively, once no deletion is queued at or below them. Writing over a deleted name instead would keep its
    /// links and members.
    async fn lock_after_deletions<const N: usize>(
        &self,
        resolve: impl Fn() -> Result<[String; N], Errno>,
    ) -> Result<([String; N], PathGuard<'_>), Errno> {
        let is_clear = |path: &String| {
            let queue = self.queue.lock();
            !queue.is_deleted(path) && !queue.has_deletions_in(&format!("{path}/"))
        };
        loop {
            let (paths, guard) = self.paths.lock(Access::Exclusive, &resolve).await?;
            if paths.iter().all(is_clear) {
                return Ok((paths, guard));
            }
            drop(guard);
            let drained = self.drain().await;
            if !paths.iter().all(is_clear) {
                drained?;
            }
        }
    }

    fn add_inode(&self, parent: u64, path: &str, base: Option<Entry>, stat: Stat) -> Result<FileAttr, Errno> {
        let tree = &mut *self.tree.lock();
        tree.touch_folder(parent)?;
        let number = tree.insert(path, base, stat);
        self.add_lookup(tree, number)
    }

    pub fn read_link(&self, number: u64) -> Result<Vec<u8>, Errno> {
        let base = self.tree.lock().get(number)?.base.clone();
        base.and_then(|base| FileMeta::of(&base.attributes).link().map(<[u8]>::to_vec)).ok_or(Errno::EINVAL)
    }

    /// Deletes a file. Open descriptors remain usable.
    pub async fn delete(&self, parent: u64, name: &str) -> Result<(), Errno> {
        self.wait_to_delete(parent, name).await?;
        let ([path], _guard) = self.lock_child(Access::Exclusive, parent, name).await?;
        self.prepare_removal(parent, &path).await?;
        self.detach_copies(&path).await.map_err(errno)?;
        let (number, mut stored) = {
            let tree = self.tree.lock();
            (tree.number(&path), tree.base(&path))
        };
        // `None` without a spool.
        let mut is_unsent = None;
        if let Some(number) = number
            && let Some(spool) = &*self.spool(number).await?
        {
            is_unsent = Some(spool.attempts.are_refused());
            stored = stored.or_else(|| spool.replaces.clone());
        }
        if self.writes_back(&path) {
            // The kernel's entry may be of a file that has become a conflict copy.
            number.ok_or(Errno::ESTALE)?;
            let queued =
                stored.clone().map_or(Ok(()), |seen| self.enqueue_deletion(path.clone(), Some(seen)));
            // On a full disk, it is deleted at once if it need not wait.
            if queued.is_ok() || self.queue.lock().has_ordered(u64::MAX) {
                queued?;
                // An attempt that got no answer is deleted as a stray.
                return self.remove(parent, &path).await;
            }
        }
        let is_only_here = stored.is_none() && is_unsent == Some(true);
        let was_there =
            is_only_here || self.store.delete(&self.store.name(&path)?, stored).await.map_err(errno)?;
        self.remove(parent, &path).await?;
        if was_there || is_unsent.is_some() { Ok(()) } else { Err(Errno::ENOENT) }
    }

    pub async fn delete_folder(&self, parent: u64, name: &str, thread: u32) -> Result<(), Errno> {
        if !self.writes_back(&self.child(parent, name)?) {
            let ([path], _guard) = self.lock_after_deletions(|| Ok([self.child(parent, name)?])).await?;
            self.prepare_removal(parent, &path).await?;
            self.clear_folder(&path).await?;
            return self.remove(parent, &path).await;
        }
        self.wait_to_delete(parent, name).await?;
        let ([path], _guard) = self.lock_child(Access::Exclusive, parent, name).await?;
        self.prepare_removal(parent, &path).await?;
        let marker = self.marker_if_empty(&path, Some(thread)).await?;
        let key = format!("{path}/");
        if marker.is_some() || self.queue.lock().has_deletions_in(&key) {
            self.enqueue_deletion(key, marker)?;
        }
        self.remove(parent, &path).await
    }

    /// Waits until the queue has room for a deletion, if this one will be queued.
    async fn wait_to_delete(&self, parent: u64, name: &str) -> Result<(), Errno> {
        let path = self.child(parent, name)?;
        let number = self.tree.lock().number(&path);
        match number {
            Some(number) if self.writes_back(&path) => self.wait_for_room_unless_queued(number).await,
            _ => Ok(()),
        }
    }

    /// Prepares to remove `path` from its folder. A folder without a marker gets one, or it would vanish with its last
    /// entry.
    async fn prepare_removal(&self, parent: u64, path: &str) -> Result<(), Errno> {
        if path == STATUS_NAME {
            return Err(Errno::EPERM);
        }
        let lacks_marker = {
            let mut tree = self.tree.lock();
            parent != ROOT && !tree.is_dirty(parent) && tree.get(parent)?.base.is_none()
        };
        if lacks_marker {
            let change = StatChange { mtime: Some(std::time::SystemTime::now()), ..StatChange::default() };
            // Errors are ignored: another client may have written the marker first, and a full store must still allow
            // deletes.
            let _ = self.rewrite_empty(parent, split(path).0, change).await;
        }
        Ok(())
    }

    /// Drops a path that is gone from the store, together with its unpublished changes.
    async fn remove(&self, parent: u64, path: &str) -> Result<(), Errno> {
        let number = self.tree.lock().number(path);
        if let Some(number) = number
            && let Ok(mut slot) = self.spool(number).await
            && let Some(spool) = &mut *slot
        {
            self.store.abandon(&self.store.name_of(path, self.stat(number)?.kind)?, &mut spool.attempts);
            self.discard(number, spool)?;
        }
        let mut tree = self.tree.lock();
        tree.remove(path);
        tree.touch_folder(parent)
    }

    /// Deletes a folder's marker, or fails with `ENOTEMPTY`.
    async fn clear_folder(&self, path: &str) -> Result<(), Errno> {
        if let Some(marker) = self.marker_if_empty(path, None).await? {
            self.store.delete(&self.store.folder(path)?, Some(marker)).await.map_err(errno)?;
        }
        Ok(())
    }

    /// A folder's marker, or `ENOTEMPTY`. Names that wait to be deleted do not count. With a `thread`, the name cache may answer.
    async fn marker_if_empty(&self, path: &str, thread: Option<u32>) -> Result<Option<Entry>, Errno> {
        let folder = self.store.folder(path)?;
        if self.tree.lock().waiting(&format!("{path}/")).next().is_some() {
            return Err(Errno::ENOTEMPTY);
        }
        let mut marker = None;
        let mut after = None;
        loop {
            let page = match thread {
                Some(thread) => self.folder_page(thread, path, after.as_deref()).await?.0,
                None => self.store.list(path, after.as_deref()).await?,
            };
            let files = page.files.iter().map(|entry| entry.name.as_str());
            let mut names = files.chain(page.folders.iter().map(|(prefix, _)| prefix.as_str()));
            let is_deleted =
                |name: &str| self.queue.lock().deletions().contains_key(&name[self.store.top.len()..]);
            if names.any(|name| name != folder.as_str() && !is_deleted(name)) {
                return Err(Errno::ENOTEMPTY);
            }
            marker = marker.or_else(|| page.files.iter().find(|entry| entry.name == folder).map(Arc::clone));
            after = page.next;
            if after.is_none() {
                return Ok(marker);
            }
        }
    }

    /// `old` and `new` are each a parent inode and a name. Without `replace`, an existing target gives `EEXIST`.
    pub async fn rename(&self, old: (u64, &str), new: (u64, &str), replace: bool) -> Result<(), Errno> {
        let both = || Ok([self.child(old.0, old.1)?, self.child(new.0, new.1)?]);
        let mut is_drained = false;
        let (number, _guard) = loop {
            let ([from, to], guard) = self.lock_after_deletions(both).await?;
            if to == STATUS_NAME {
                return Err(Errno::EPERM);
            }
            self.prepare_removal(old.0, &from).await?;
            let number = self.tree.lock().number(&from).ok_or(Errno::ESTALE)?;
            if self.rename_unsent(&from, &to, replace).await? {
                self.tree.lock().touch_folder(new.0)?;
                break (number, guard);
            }
            // The times and modes in a folder are sent sooner in pages.
            let is_folder = self.stat(number)?.kind == FileType::Directory;
            if is_drained || !is_folder && !self.queue.lock().has_ordered(u64::MAX) {
                self.rename_stored(number, (new.0, &to), replace).await?;
                break (number, guard);
            }
            drop(guard);
            self.drain().await?;
            is_drained = true;
        };
        let mut tree = self.tree.lock();
        tree.get(number)?.stat.ctime = std::time::SystemTime::now();
        tree.touch_folder(old.0)
    }

    /// Renames an inode in the store, to the path `to` in the folder `parent`. The caller has locked both paths.
    async fn rename_stored(
        &self,
        number: u64,
        (parent, to): (u64, &str),
        replace: bool,
    ) -> Result<(), Errno> {
        let is_folder = self.stat(number)?.kind == FileType::Directory;
        let carries_attributes = match &*self.spool(number).await? {
            Some(spool) => !is_folder && !self.has_content(number, spool) && spool.attempts.are_refused(),
            None => false,
        };
        // Publish other pending writes first, so that they move to the new name.
        let from = self.path(number)?;
        let waiting = self.tree.lock().waiting_within(&from);
        for waiting in waiting.into_iter().filter(|waiting| *waiting != number || !carries_attributes) {
            self.publish(waiting, PublishTrigger::Now, None).await?;
        }
        // It may have become a conflict copy.
        let from = self.path(number)?;
        self.detach_copies(&from).await.map_err(errno)?;
        self.detach_copies(to).await.map_err(errno)?;
        let arrived = if is_folder {
            self.rename_folder(&from, to, replace).await?;
            None
        } else {
            Some(StoreItem::File(self.rename_file(number, &from, to, replace).await?))
        };
        self.remove(parent, to).await?;
        let mut tree = self.tree.lock();
        tree.rename(&from, to);
        if arrived.is_some() {
            tree.confirm(to, arrived.as_ref());
        }
        Ok(())
    }

    /// Moves a file or a link. A deferred time or mode shares that write.
    async fn rename_file(&self, number: u64, from: &str, to: &str, replace: bool) -> Result<Entry, Errno> {
        let mut slot = self.spool(number).await?;
        let has_attributes = slot.as_ref().is_some_and(|spool| !self.has_content(number, spool));
        let stat = self.tree.lock().get(number)?.stat;
        let known = [from, to].map(|path| self.tree.lock().base(path));
        let base = known[0].clone();
        let describe =
            |head: &Entry| if has_attributes { stat.attributes_over(base.as_ref(), head) } else { Ok(None) };
        let from = self.store.name(from)?;
        let to = self.store.name(to)?;
        let arrived = self.store.rename(&from, &to, replace, known, describe).await.map_err(errno)?;
        if has_attributes {
            self.clear_spool(number, &mut slot)?;
        }
        Ok(arrived)
    }

    async fn rename_folder(&self, from: &str, to: &str, replace: bool) -> Result<(), Errno> {
        let old = self.store.folder(from)?;
        let new = self.store.folder(to)?;
        self.store.check_movable(&old, &new).await?;
        match self.store.lookup(to, None).await? {
            Some(_) if !replace => return Err(Errno::EEXIST),
            Some(StoreItem::File(_)) => return Err(Errno::ENOTDIR),
            Some(StoreItem::Folder(_)) => self.clear_folder(to).await?,
            None => {}
        }
        self.store.rename_folder(old, new).await.map_err(errno)
    }
}
