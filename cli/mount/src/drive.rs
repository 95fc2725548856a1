//! The shared state of a mount, and name lookup.
//!
//! Lock order: the round, a path, a spool, the feed's progress, the tree, the queue. The last three are never held across an
//! `await`.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fuser::{Errno, FileAttr, INodeNo};
use hashlink::LruCache;
use kepler_local::paths::{LONGEST_PART, join};
use kepler_requests::Client;
use kepler_transfer::upload::Pages;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::WriteMode;
use super::deadline::Deadlines;
use super::feed::{Feed, FeedTarget};
use super::inode::{CACHE_TTL, Stat};
use super::journal::{Journal, RecordFile};
use super::locks::{Access, PathGuard, PathLocks};
use super::queue::Queue;
use super::reader::Reader;
use super::status::PendingFile;
use super::store::Store;
use super::tree::{STATUS, Tree};
use super::unfinished::UnfinishedFiles;
use super::walks::Walks;

/// The I/O size that `stat` recommends. It is large because each write is a FUSE request.
const IO_BLOCK_BYTES: u32 = 128 << 10;

const MAX_STALE_RETRIES: usize = 1024;

/// The pages of the last round of sending, with their client. The next round keeps them, because they have learned their size.
type RoundPages = Option<(Arc<Client>, Arc<Pages>)>;

/// A mounted folder of the store.
pub struct Drive {
    pub(super) store: Store,
    pub(super) reader: Arc<Reader>,
    /// `None` for a mount of a past time.
    pub(super) feed: Option<Feed>,
    pub(super) mode: WriteMode,
    /// The state folder, which holds the spools and their records.
    pub(super) journal: Arc<Journal>,
    pub(super) queue: Mutex<Queue<RecordFile>>,
    /// Deferred changes that were given up, until the next `fsync` of a folder.
    pub(super) dropped: Mutex<VecDeque<PendingFile>>,
    /// Notified when the queue gets a change.
    pub(super) queued: Notify,
    /// Held while the queue is being sent.
    pub(super) round: tokio::sync::Mutex<RoundPages>,
    pub(super) unfinished: UnfinishedFiles,
    pub(super) deadlines: Deadlines,
    pub(super) tree: Mutex<Tree>,
    pub(super) paths: PathLocks,
    /// Threads that got `ESTALE` and have not retried yet, with the path and the time of their last request. The path is
    /// `None` for a conflict copy, whose new name the kernel does not know.
    stale_retries: Mutex<LruCache<u32, (Option<String>, Instant)>>,
    pub(super) walks: Mutex<Walks>,
    /// The uid and gid of all files.
    pub(super) owner: (u32, u32),
}

impl Drive {
    pub fn new(
        store: Store,
        reader: Reader,
        journal: Arc<Journal>,
        feed: Option<Feed>,
        mode: WriteMode,
        owner: (u32, u32),
    ) -> Self {
        Self {
            store,
            deadlines: reader.deadlines.clone(),
            reader: Arc::new(reader),
            unfinished: UnfinishedFiles::in_state(&journal.folder),
            feed,
            mode,
            journal,
            queue: Mutex::default(),
            dropped: Mutex::default(),
            queued: Notify::new(),
            round: None.into(),
            tree: Mutex::new(Tree::new()),
            paths: PathLocks::default(),
            stale_retries: Mutex::new(LruCache::new(MAX_STALE_RETRIES)),
            walks: Mutex::default(),
            owner,
        }
    }

    pub(super) const fn feed_target(&self) -> FeedTarget<'_> {
        FeedTarget { store: &self.store, tree: &self.tree }
    }

    /// Fails with `ENOENT` if the inode was deleted.
    pub fn path(&self, number: u64) -> Result<String, Errno> {
        self.tree.lock().get(number)?.path.clone().ok_or(Errno::ENOENT)
    }

    pub(super) fn child(&self, parent: u64, name: &str) -> Result<String, Errno> {
        Ok(join(&self.path(parent)?, name))
    }

    /// Takes a shared lock on an inode's path, so that this mount cannot move or delete it.
    pub(super) async fn lock_path(&self, number: u64) -> Result<([String; 1], PathGuard<'_>), Errno> {
        self.paths.lock(Access::Shared, || Ok([self.path(number)?])).await
    }

    /// Like [`Self::lock_path`], but `None` if the inode has no path. Fails only if the call is interrupted.
    pub(super) async fn lock_unless_deleted(
        &self,
        number: u64,
    ) -> Result<Option<([String; 1], PathGuard<'_>)>, Errno> {
        match self.lock_path(number).await {
            Err(error) if error == Errno::EINTR => Err(error),
            locked => Ok(locked.ok()),
        }
    }

    /// Locks the path of `name` in the folder `parent`.
    pub(super) async fn lock_child(
        &self,
        access: Access,
        parent: u64,
        name: &str,
    ) -> Result<([String; 1], PathGuard<'_>), Errno> {
        self.paths.lock(access, || Ok([self.child(parent, name)?])).await
    }

    /// Looks up a name for a thread, and increments the inode's lookup count. Also returns the entry's cache timeout.
    pub async fn lookup(&self, parent: u64, name: &str, thread: u32) -> Result<(FileAttr, Duration), Errno> {
        // The retry ends if the lookup fails, so the thread's next `open` must be revalidated.
        let retry = self.take_stale_retry(thread);
        let ([path], _guard) = self.lock_child(Access::Shared, parent, name).await?;
        let missing = if name.len() > LONGEST_PART { Errno::ENAMETOOLONG } else { Errno::ENOENT };
        if self.queue.lock().is_deleted(&path) {
            return Err(missing);
        }
        let is_local = {
            let tree = self.tree.lock();
            tree.number(&path).is_some_and(|number| number == STATUS || tree.is_dirty(number))
        };
        // An `open` that is retried after `ESTALE` is not revalidated, so its lookup must ask the store.
        if retry.is_none()
            && !is_local
            && let Some((cached, as_of)) = self.cached_item(thread, &path).await
        {
            let tree = &mut *self.tree.lock();
            if tree.agrees_with(&path, cached.as_ref()) {
                let number = tree.learn(&path, &cached.ok_or(missing)?);
                return Ok((self.add_lookup(tree, number)?, CACHE_TTL.saturating_sub(as_of.elapsed())));
            }
        }
        let found = self.refresh(&path, |tree, number| self.add_lookup(tree, number.ok_or(missing)?)).await?;
        if let Some(from) = retry {
            self.stale_retries.lock().insert(thread, (from, Instant::now()));
        }
        Ok((found, CACHE_TTL))
    }

    fn take_stale_retry(&self, thread: u32) -> Option<Option<String>> {
        self.stale_retries
            .lock()
            .remove(&thread)
            .filter(|(_, at)| at.elapsed() < CACHE_TTL)
            .map(|(from, _)| from)
    }

    /// Refreshes a path from the store, unless it has unpublished changes, and passes its inode number to `then`.
    async fn refresh<T>(
        &self,
        path: &str,
        then: impl FnOnce(&mut Tree, Option<u64>) -> Result<T, Errno>,
    ) -> Result<T, Errno> {
        let mut asked = None;
        loop {
            let (known, before) = {
                let tree = &mut *self.tree.lock();
                let known = (tree.number(path), tree.base(path));
                if known.0.is_some_and(|number| number == STATUS || tree.is_dirty(number)) {
                    return then(tree, known.0);
                }
                // Ask again if this mount changed the path during the request, because the answer may be outdated.
                if let Some((_, found)) = asked.take().filter(|(then_known, _)| *then_known == known) {
                    let number = match &found {
                        Some(found) => Some(tree.learn(path, found)),
                        None => tree.confirm(path, None),
                    };
                    if known.0.is_some() && number != known.0 {
                        self.store.own_changes.note_seen(&self.store.name(path)?);
                    }
                    return then(tree, number);
                }
                (known, tree.found(path))
            };
            asked = Some((known, self.store.lookup(path, before.as_ref()).await?));
        }
    }

    /// Checks that an inode is still the file that the store has under its name.
    ///
    /// # Errors
    /// `ESTALE` if it is not. The kernel then repeats the lookup and retries only once, so that retry passes unchecked,
    /// however often other clients write.
    pub(super) async fn revalidate(&self, number: u64, thread: u32) -> Result<(), Errno> {
        let retry = self.take_stale_retry(thread);
        // A file that was deleted here has no name to check: it can be reopened only through a descriptor.
        let Some(([path], _guard)) = self.lock_unless_deleted(number).await? else { return Ok(()) };
        if retry.is_some_and(|from| from.is_none_or(|from| from == path)) {
            return Ok(());
        }
        let check = |tree: &mut Tree, now: Option<u64>| {
            // Drop the inode again if the kernel has no reference to it.
            now.inspect(|now| tree.forget(*now, 0));
            let is_conflict_copy =
                tree.get(number)?.conflict_copy_at.is_some_and(|at| at.elapsed() <= 2 * CACHE_TTL);
            if now == Some(number) && !is_conflict_copy {
                return Ok(());
            }
            self.stale_retries
                .lock()
                .insert(thread, ((!is_conflict_copy).then(|| path.clone()), Instant::now()));
            Err(Errno::ESTALE)
        };
        self.refresh(&path, check).await
    }

    /// An inode's attributes, without asking the store: the kernel repeats the lookup whenever they expire.
    pub fn stat(&self, number: u64) -> Result<FileAttr, Errno> {
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        Ok(FileAttr { nlink: inode.path.is_some().into(), ..self.attributes(number, inode.stat) })
    }

    /// Increments an inode's lookup count, and returns its attributes for the reply to the kernel.
    pub(super) fn add_lookup(&self, tree: &mut Tree, number: u64) -> Result<FileAttr, Errno> {
        let inode = tree.get(number)?;
        inode.lookups += 1;
        Ok(self.attributes(number, inode.stat))
    }

    pub(super) fn attributes(
        &self,
        number: u64,
        Stat { kind, size, mode, mtime, ctime, atime }: Stat,
    ) -> FileAttr {
        FileAttr {
            ino: INodeNo(number),
            size,
            blocks: size.div_ceil(512),
            atime,
            mtime,
            ctime,
            crtime: mtime,
            kind,
            perm: u16::try_from(mode).unwrap_or(0o644),
            // For a folder, 1 means that subfolders are not counted. With 2, tree walkers would assume that it has none.
            nlink: 1,
            uid: self.owner.0,
            gid: self.owner.1,
            rdev: 0,
            blksize: IO_BLOCK_BYTES,
            flags: 0,
        }
    }
}
