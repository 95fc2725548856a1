//! Namespace operations: create, rename and delete. Except for a non-exclusive create, each reaches the store before it
//! returns.

use fuser::{Errno, FileAttr, FileType};
use kepler_local::paths::split;
use kepler_protocol::file_meta::{FileMeta, Kind};

use super::drive::Drive;
use super::inode::Stat;
use super::locks::Access;
use super::opened::StatChange;
use super::publish::PublishTrigger;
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
        let made = if exclusive {
            self.make(parent, name, stat, None).await?
        } else {
            let ([path], _guard) = self.lock_child(Access::Exclusive, parent, name).await?;
            self.store.name(&path)?;
            let spool = self.new_spool(0)?;
            let made = self.add_inode(parent, &path, None, stat)?;
            *self.spool(made.ino.0).await? = Some(spool);
            self.tree.lock().mark_dirty(made.ino.0);
            made
        };
        let mut tree = self.tree.lock();
        let inode = tree.get(made.ino.0)?;
        inode.writers += 1;
        inode.is_unflushed = !exclusive;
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
        let ([path], _guard) = self.lock_child(Access::Exclusive, parent, name).await?;
        let mut attributes = stat.attributes(None).map_err(errno)?;
        if let Some(target) = target {
            let link = FileMeta { kind: Kind::Link(target.to_vec()), ..FileMeta::default() };
            link.write(&mut attributes).map_err(|_| Errno::ENAMETOOLONG)?;
            stat.size = target.len() as u64;
        }
        let name =
            if stat.kind == FileType::Directory { self.store.folder(&path) } else { self.store.name(&path) }?;
        let written = self.store.write_empty(name, None, attributes).await.map_err(errno)?;
        self.add_inode(parent, &path, Some(written), stat)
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
        let ([path], _guard) = self.lock_child(Access::Exclusive, parent, name).await?;
        self.prepare_removal(parent, &path).await?;
        self.detach_copies(&path).await.map_err(errno)?;
        let (number, base) = {
            let tree = self.tree.lock();
            (tree.number(&path), tree.base(&path))
        };
        // `None` without a spool.
        let is_unsent = match number {
            Some(number) => self.spool(number).await?.as_ref().map(|spool| spool.attempts.are_refused()),
            None => None,
        };
        let is_only_here = base.is_none() && is_unsent == Some(true);
        let was_there =
            is_only_here || self.store.delete(&self.store.name(&path)?, base).await.map_err(errno)?;
        self.remove(parent, &path).await?;
        if was_there || is_unsent.is_some() { Ok(()) } else { Err(Errno::ENOENT) }
    }

    pub async fn delete_folder(&self, parent: u64, name: &str) -> Result<(), Errno> {
        let ([path], _guard) = self.lock_child(Access::Exclusive, parent, name).await?;
        self.prepare_removal(parent, &path).await?;
        self.clear_folder(&path).await?;
        self.remove(parent, &path).await
    }

    /// Prepares to remove `path` from its folder. A folder without a marker gets one, or it would vanish with its last
    /// entry.
    async fn prepare_removal(&self, parent: u64, path: &str) -> Result<(), Errno> {
        if path == STATUS_NAME {
            return Err(Errno::EPERM);
        }
        if parent != ROOT && self.tree.lock().get(parent)?.base.is_none() {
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
            self.store.abandon(&self.store.name(path)?, &mut spool.attempts);
            spool.unpersist()?;
        }
        let mut tree = self.tree.lock();
        tree.remove(path);
        tree.touch_folder(parent)
    }

    /// Deletes a folder's marker, or fails with `ENOTEMPTY`.
    async fn clear_folder(&self, path: &str) -> Result<(), Errno> {
        let folder = self.store.folder(path)?;
        let mut page = self.store.list(path, None).await?;
        let is_used = !page.prefixes.is_empty() || page.files.iter().any(|entry| entry.name != folder);
        if is_used || !self.tree.lock().waiting_within(path).is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        if let Some(marker) = page.files.pop() {
            self.store.delete(&folder, Some(marker.into())).await.map_err(errno)?;
        }
        Ok(())
    }

    /// `old` and `new` are each a parent inode and a name. Without `replace`, an existing target gives `EEXIST`.
    pub async fn rename(&self, old: (u64, &str), new: (u64, &str), replace: bool) -> Result<(), Errno> {
        let both = || Ok([self.child(old.0, old.1)?, self.child(new.0, new.1)?]);
        let ([from, to], _guard) = self.paths.lock(Access::Exclusive, both).await?;
        if to == STATUS_NAME {
            return Err(Errno::EPERM);
        }
        self.prepare_removal(old.0, &from).await?;
        let number = self.tree.lock().number(&from).ok_or(Errno::ESTALE)?;
        // Publish pending writes first, so that they move to the new name.
        let waiting = self.tree.lock().waiting_within(&from);
        for number in waiting {
            self.publish(number, PublishTrigger::Now).await?;
        }
        // It may have become a conflict copy.
        let from = self.path(number)?;
        self.detach_copies(&from).await.map_err(errno)?;
        self.detach_copies(&to).await.map_err(errno)?;
        let arrived = if self.stat(number)?.kind == FileType::Directory {
            self.rename_folder(&from, &to, replace).await?;
            None
        } else {
            let known = [&from, &to].map(|path| self.tree.lock().base(path));
            let from = self.store.name(&from)?;
            let to = self.store.name(&to)?;
            Some(StoreItem::File(self.store.rename(&from, &to, replace, known).await.map_err(errno)?))
        };
        self.remove(new.0, &to).await?;
        let mut tree = self.tree.lock();
        tree.rename(&from, &to);
        if arrived.is_some() {
            tree.confirm(&to, arrived.as_ref());
        }
        tree.get(number)?.stat.ctime = std::time::SystemTime::now();
        tree.touch_folder(old.0)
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
