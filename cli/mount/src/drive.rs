//! A mounted folder: what its parts share, and how something is found in it.
//!
//! Locks are taken in this order: a path, a spool, the tree, the scans. The last two are never held during a wait.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use fuser::{Errno, FileAttr, INodeNo};
use hashlink::LruCache;
use kepler_local::paths::{LONGEST_PART, join};
use parking_lot::Mutex;

use super::deadline::Deadlines;
use super::inode::{FRESH, Stat};
use super::locks::{Access, PathGuard, PathLocks};
use super::reader::Reader;
use super::scans::{Answer, Page, Scans};
use super::store::{Store, StoreItem};
use super::tree::{STATUS, Tree};
use super::unfinished::UnfinishedFiles;

/// Bytes that programs are advised to read and write at a time: each write is a question of the kernel.
const BLOCK: u32 = 128 << 10;

/// Threads of which it is remembered that they were sent back.
const MOST_SENT_BACK: usize = 1024;

/// A mounted folder of the store.
pub struct Drive {
    pub(super) store: Store,
    pub(super) reader: Arc<Reader>,
    /// The folder of its spools.
    pub(super) state: PathBuf,
    pub(super) unfinished: UnfinishedFiles,
    pub(super) deadlines: Deadlines,
    pub(super) tree: Mutex<Tree>,
    pub(super) paths: PathLocks,
    /// Threads that were told `ESTALE` and have not come back yet: of which path, unless that is one of a conflict copy which the
    /// kernel does not know, and when they were last heard of.
    sent_back: Mutex<LruCache<u32, (Option<String>, Instant)>>,
    scans: Mutex<Scans>,
    /// To whom all files belong: user and group.
    pub(super) owner: (u32, u32),
}

impl Drive {
    /// The folder of `store`.
    pub fn new(store: Store, reader: Reader, state: PathBuf, owner: (u32, u32)) -> Self {
        Self {
            store,
            reader: Arc::new(reader),
            unfinished: UnfinishedFiles::in_state(&state),
            state,
            deadlines: Deadlines::default(),
            tree: Mutex::new(Tree::new()),
            paths: PathLocks::default(),
            sent_back: Mutex::new(LruCache::new(MOST_SENT_BACK)),
            scans: Mutex::default(),
            owner,
        }
    }

    /// The path of an inode.
    ///
    /// # Errors
    /// `ENOENT`: it was deleted.
    pub fn path(&self, number: u64) -> Result<String, Errno> {
        self.tree.lock().get(number)?.path.clone().ok_or(Errno::ENOENT)
    }

    /// The path of a name in a folder.
    pub(super) fn child(&self, parent: u64, name: &str) -> Result<String, Errno> {
        Ok(join(&self.path(parent)?, name))
    }

    /// The path of an inode, which stays that while the guard is held.
    pub(super) async fn hold(&self, number: u64) -> Result<([String; 1], PathGuard<'_>), Errno> {
        self.paths.lock(Access::Shared, || Ok([self.path(number)?])).await
    }

    /// The same of a name in a folder.
    pub(super) async fn hold_child(
        &self,
        access: Access,
        parent: u64,
        name: &str,
    ) -> Result<([String; 1], PathGuard<'_>), Errno> {
        self.paths.lock(access, || Ok([self.child(parent, name)?])).await
    }

    /// Finds a name in a folder for a thread; the kernel knows its number from then on. Also returns how long the kernel may rely
    /// on the answer.
    ///
    /// # Errors
    /// `ENOENT`, or nobody answers.
    pub async fn lookup(&self, parent: u64, name: &str, thread: u32) -> Result<(FileAttr, Duration), Errno> {
        // A thread that finds nothing does not come back: what it opens next, it has found at another time.
        let on_its_way = self.take_sent_back(thread);
        let ([path], _held) = self.hold_child(Access::Shared, parent, name).await?;
        let missing = if name.len() > LONGEST_PART { Errno::ENAMETOOLONG } else { Errno::ENOENT };
        let mut ahead = None;
        // The `open` of a thread that was sent back is not checked again, so only the store may answer it.
        if on_its_way.is_none() {
            let tree = &mut *self.tree.lock();
            match self.follow_scan(tree, thread, &path) {
                Some((number, Answer::Confirmed(fresh))) => return Ok((self.tell(tree, number)?, fresh)),
                Some((_, Answer::AskAhead(names))) => ahead = Some(names),
                Some((_, Answer::Ask)) | None => {}
            }
        }
        // First, so that the answer does not age while a slow page is awaited.
        if let Some(names) = ahead {
            self.look_ahead(thread, &path, names).await;
        }
        let found = self.refresh(&path, |tree, number| self.tell(tree, number.ok_or(missing)?)).await?;
        if let Some(from) = on_its_way {
            self.sent_back.lock().insert(thread, (from, Instant::now()));
        }
        Ok((found, FRESH))
    }

    /// Notes a lookup in the thread's scan of its folder, if the path is that of a known file without unpublished changes.
    fn follow_scan(&self, tree: &Tree, thread: u32, path: &str) -> Option<(u64, Answer)> {
        let number = tree.number(path).filter(|number| !tree.is_dirty(*number))?;
        let StoreItem::File(known) = tree.found(path)? else { return None };
        Some((number, self.scans.lock().follow(thread, path, &known.etag, Instant::now())))
    }

    /// Fetches a page of so many names after `path` for the next lookups. Without it they ask the store, and report its errors.
    async fn look_ahead(&self, thread: u32, path: &str, names: u16) {
        let asked = Instant::now();
        if let Some(etags) = self.store.etags_after(path, names).await {
            self.scans.lock().keep(thread, path, Page { asked, etags });
        }
    }

    fn take_sent_back(&self, thread: u32) -> Option<Option<String>> {
        self.sent_back.lock().remove(&thread).filter(|(_, at)| at.elapsed() < FRESH).map(|(from, _)| from)
    }

    /// Asks the store what is at a path, unless something waits to be published there, and hands its inode to `then`.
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
                // What was published here while the store was asked is newer than its answer.
                if let Some((_, found)) = asked.take().filter(|(then_known, _)| *then_known == known) {
                    let number = match &found {
                        Some(found) => Some(tree.learn(path, found)),
                        None => tree.confirm(path, None),
                    };
                    return then(tree, number);
                }
                (known, tree.found(path))
            };
            asked = Some((known, self.store.look(path, before.as_ref()).await?));
        }
    }

    /// Makes sure that a file which a thread has found by its name is what the store has under it now.
    ///
    /// # Errors
    /// `ESTALE` where it is not. The kernel then looks the name up anew, and comes back once with what it finds; that is let
    /// through, however often others write. Or nobody answers.
    pub(super) async fn revalidate(&self, number: u64, thread: u32) -> Result<(), Errno> {
        let has_come_back = self.take_sent_back(thread);
        // What was deleted here can be opened by its descriptor alone.
        let Ok(([path], _held)) = self.hold(number).await else { return Ok(()) };
        if has_come_back.is_some_and(|from| from.is_none_or(|from| from == path)) {
            return Ok(());
        }
        let check = |tree: &mut Tree, now: Option<u64>| {
            // The kernel was not told of it.
            now.inspect(|now| tree.forget(*now, 0));
            let is_set_aside = tree.get(number)?.set_aside.is_some_and(|at| at.elapsed() <= 2 * FRESH);
            if now == Some(number) && !is_set_aside {
                return Ok(());
            }
            self.sent_back.lock().insert(thread, ((!is_set_aside).then(|| path.clone()), Instant::now()));
            Err(Errno::ESTALE)
        };
        self.refresh(&path, check).await
    }

    /// What an inode is. The kernel looks its name up anew whenever this is due, so the store is not asked.
    ///
    /// # Errors
    /// There is no such inode.
    pub fn stat(&self, number: u64) -> Result<FileAttr, Errno> {
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        Ok(FileAttr { nlink: inode.path.is_some().into(), ..self.attributes(number, inode.stat) })
    }

    /// The same where the kernel is told its number.
    pub(super) fn tell(&self, tree: &mut Tree, number: u64) -> Result<FileAttr, Errno> {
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
            // Of a folder: those in it are not counted. With 2, programs that walk trees would believe that there are none.
            nlink: 1,
            uid: self.owner.0,
            gid: self.owner.1,
            rdev: 0,
            blksize: BLOCK,
            flags: 0,
        }
    }
}
