//! Files that could not be published: they are persisted locally, listed, retried, and passed to the next mount.

use std::collections::HashSet;
use std::io;
use std::path::Path;
use std::sync::Arc;

use anyhow::Result;
use fuser::FileType;
use futures::StreamExt as _;
use kepler_local::item::Time;
use kepler_terminal::output::complain;
use kepler_transfer::strays::remember;

use super::deferred::{DELETION_EXTENSION, DeletionRecord};
use super::drive::Drive;
use super::inode::{Inode, Stat};
use super::journal::{Journal, Recovered};
use super::spool::{Record, Spool};
use super::status::{PendingFile, Status};
use super::store::StoreItem;
use super::unfinished::{Cause, UnfinishedFiles};

const CONCURRENT_RETRIES: usize = 8;

/// The status lists so many changes that were given up. The log has all.
const MAX_DROPPED: usize = 256;

impl PendingFile {
    fn of(path: &str, inode: &Inode, problem: Option<&String>) -> Self {
        let failed_write = inode.failed_write().map(|error| {
            let error = io::Error::from_raw_os_error(error.code());
            format!("not published, because a write to it failed: {error}; save it again or delete it")
        });
        let name = shown_name(path, inode.stat.kind == FileType::Directory);
        Self {
            name,
            size: inode.stat.size,
            problem: failed_write.or_else(|| problem.cloned()),
            ..Self::default()
        }
    }

    fn deletion(name: String, problem: Option<String>) -> Self {
        Self { name, problem, is_deletion: true, ..Self::default() }
    }
}

fn shown_name(path: &str, is_folder: bool) -> String {
    if is_folder { format!("{path}/") } else { path.to_owned() }
}

/// The unpublished changes and unfinished files that a mount has left in the folder `state`.
pub fn left_in(state: &Path) -> Result<Vec<PendingFile>> {
    let journal = Journal::open(state)?;
    let mut left = Vec::new();
    for (_, recovered) in Spool::load_persisted(&journal)? {
        let record = match recovered {
            Recovered::Intact(record) => record,
            Recovered::Unsynced(Some(record)) => {
                Record { problem: Some(Cause::PowerCut.explanation().to_owned()), ..record }
            }
            Recovered::Unsynced(None) => continue,
        };
        let name = shown_name(&record.path, record.is_folder);
        left.push(PendingFile { name, size: record.size, problem: record.problem, ..PendingFile::default() });
    }
    for (_, recovered) in journal.load(DELETION_EXTENSION)? {
        if let Recovered::Intact(DeletionRecord { path, .. }) = recovered {
            left.push(PendingFile::deletion(path, None));
        }
    }
    left.sort_by(|one, other| one.name.cmp(&other.name));
    left.extend(UnfinishedFiles::in_state(state).list());
    Ok(left)
}

impl Drive {
    pub fn status(&self) -> Status {
        let mut waiting = Vec::new();
        let obstacle = self.obstacle();
        {
            let tree = self.tree.lock();
            for (number, path, inode) in tree.waiting("") {
                let is_held_back = self.queue.lock().write(number).is_some_and(|write| write.waits());
                let problem = tree.problem(number).or(if is_held_back { obstacle.as_ref() } else { None });
                waiting.push(PendingFile::of(path, inode, problem));
            }
        }
        waiting.extend(self.pending_deletions());
        waiting.extend(self.unfinished.list());
        Status { folder: self.store.top.clone(), nodes: self.store.client.get().nodes.to_string(), waiting }
    }

    /// Why renames and deletes are not sent, if a write that they wait for has failed.
    fn obstacle(&self) -> Option<String> {
        let tree = self.tree.lock();
        let (_, path) = tree.stuck().find(|(number, _)| self.is_ordered(*number))?;
        Some(format!("waits until {path} is uploaded, or deleted here"))
    }

    /// The queued deletions, and the changes that were given up.
    fn pending_deletions(&self) -> Vec<PendingFile> {
        let obstacle = self.obstacle();
        let queue = self.queue.lock();
        let queued = queue.deletions().iter();
        let queued = queued
            .map(|(key, it)| PendingFile::deletion(key.clone(), it.problem.clone().or(obstacle.clone())));
        queued.chain(self.dropped.lock().iter().cloned()).collect()
    }

    /// Reports a deferred change that will not be sent, although its call has succeeded.
    pub(super) fn report_dropped(&self, name: &str, is_deletion: bool, problem: &str) {
        complain(&format!("kepler: warning: {name}: {problem}"));
        let problem = Some(problem.to_owned());
        let dropped = PendingFile { name: name.to_owned(), problem, is_deletion, ..PendingFile::default() };
        remember(&mut self.dropped.lock(), dropped, MAX_DROPPED);
    }

    /// Restores the stored version of a file that was closed after a failed write, and saves the partial content as an
    /// unfinished file. A partial file that hides no stored bytes stays in place, unpublished, so that its program can
    /// delete it. So does a queued file, for which later changes must go on waiting.
    pub(super) async fn withdraw_failed(&self, number: u64) {
        let has_failed = self.tree.lock().get(number).is_ok_and(|inode| inode.failed_write().is_some());
        if !has_failed || self.is_ordered(number) {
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
        self.queue.lock().finish(number);
        let mut tree = self.tree.lock();
        if let Ok(inode) = tree.get(number) {
            inode.stat = base.map_or(inode.stat, |base| Stat::of(&StoreItem::File(base)));
            inode.unwritten = Default::default();
        }
        // The kernel has cached the partial file's size and pages, so the stored version needs a new inode.
        tree.unlist(number, Some(path));
        tree.mark_clean(number);
    }

    /// What another mount needs to publish a spool. `None` if its file was deleted.
    pub(super) fn record_of(&self, number: u64, spool: &Spool) -> Option<Record> {
        let mut tree = self.tree.lock();
        let problem = tree.problem(number).cloned();
        let inode = tree.get(number).ok()?;
        Some(Record {
            path: inode.path.clone()?,
            base: inode.base.as_deref().cloned(),
            origin: spool.origin.as_deref().cloned(),
            size: spool.size(),
            mode: inode.stat.mode,
            mtime: Time::nearest(inode.stat.mtime).to_string(),
            problem,
            changed: spool.changed().iter().collect(),
            attempts: spool.attempts.clone(),
            is_folder: inode.stat.kind == FileType::Directory,
            replaces: spool.replaces.as_deref().cloned(),
            queued: None,
            supersedes: None,
        })
    }

    /// Records why publishing failed, and persists the spool for the next mount.
    pub(super) fn persist(&self, number: u64, spool: &mut Spool, problem: &str) {
        self.tree.lock().set_problem(number, problem.to_owned());
        let queued = self.queue.lock().write(number);
        let saved = if queued.is_some_and(|write| write.is_ordered() || !self.has_content(number, spool)) {
            self.record_queued(number, spool)
        } else {
            // If it was queued for its time or mode, it has been written since.
            self.queue.lock().finish(number);
            self.record_of(number, spool).map_or(Ok(()), |record| spool.persist(&record))
        };
        if let Err(error) = saved {
            let problem = format!(
                "{problem}; it will be LOST at unmount, because the local disk could not save it: {error}"
            );
            self.tree.lock().set_problem(number, problem);
        }
    }

    /// Recovers the changes that the previous mount has left, or deletes them if `discard` is set.
    pub fn recover(&self, discard: bool) -> Result<()> {
        Spool::remove_orphans(&self.journal.folder)?;
        self.unfinished.prepare(discard)?;
        let persisted = Spool::load_persisted(&self.journal)?;
        let superseded = persisted.iter().filter_map(|(_, recovered)| match recovered {
            Recovered::Intact(record) => record.supersedes.clone(),
            Recovered::Unsynced(_) => None,
        });
        let superseded: HashSet<String> = superseded.collect();
        let has_lost_writes =
            persisted.iter().any(|(_, recovered)| matches!(recovered, Recovered::Unsynced(_)));
        for (mut spool, recovered) in persisted {
            match recovered {
                _ if discard || superseded.contains(&spool.id()) => spool.unpersist()?,
                Recovered::Intact(record) => self.recover_spool(spool, record)?,
                Recovered::Unsynced(record) if spool.has_file() => {
                    let path = record.map_or_else(|| "unknown".to_owned(), |record| record.path);
                    self.unfinished.add(&mut spool, &path, Cause::PowerCut)?;
                }
                Recovered::Unsynced(_) => spool.unpersist()?,
            }
        }
        self.recover_deletions(discard)?;
        if has_lost_writes {
            self.cancel_deletions()?;
        }
        Ok(())
    }

    fn recover_spool(&self, mut spool: Spool, record: Record) -> Result<()> {
        let Record { path, base, size, mode, mtime, problem, is_folder, queued, .. } = record;
        spool.trim()?;
        let base = base.map(Arc::new);
        let kind = match &base {
            _ if is_folder => FileType::Directory,
            Some(base) => Stat::of(&StoreItem::File(Arc::clone(base))).kind,
            None => FileType::RegularFile,
        };
        let mut stat = Stat { size, ..Stat::new(kind, mode) };
        stat.mtime = Time::parse(&mtime).map_or(stat.mtime, Into::into);
        let number = self.tree.lock().insert(&path, base, stat);
        if let Some(queued) = queued {
            self.queue.lock().restore(number, queued);
            // A later checkpoint would cover the lines that a power cut has made untrue, so they must not be the last.
            // On a full disk the old record still serves.
            let _ = self.record_queued(number, &mut spool);
        }
        if queued.is_some_and(|write| write.is_ordered()) && !is_folder {
            spool.attempts.resume_series(size);
        }
        let mut tree = self.tree.lock();
        tree.mark_dirty(number);
        if let Some(origin) =
            spool.origin.as_ref().and_then(|it| it.name.as_str().strip_prefix(&self.store.top))
        {
            tree.note_copy(number, origin.to_owned());
        }
        if let Some(problem) = problem {
            tree.set_problem(number, problem);
        }
        if let Ok(inode) = tree.get(number) {
            inode.spool = Arc::new(Some(spool).into());
        }
        Ok(())
    }

    /// Retries the unpublished files that are not queued. One that is open for writing is included only if `also_open`, and never while
    /// half-written.
    pub async fn publish_waiting(&self, also_open: bool) {
        let numbers: Vec<u64> = {
            let tree = self.tree.lock();
            let queue = self.queue.lock();
            tree.waiting("")
                .filter(|(number, _, inode)| {
                    queue.write(*number).is_none() && (also_open || inode.writers == 0)
                })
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
        let numbers: Vec<_> = self.tree.lock().waiting("").map(|(number, ..)| number).collect();
        let mut left = Vec::new();
        for number in numbers {
            let Ok(mut slot) = self.spool(number).await else { continue };
            left.extend(slot.as_mut().and_then(|spool| self.persist_at_unmount(number, spool)));
            // Hold the lock for ever, so that a program that still has the file open cannot change it.
            std::mem::forget(slot);
        }
        left.extend(self.pending_deletions());
        if !self.queue.lock().is_empty()
            && let Err(error) = self.journal.checkpoint()
        {
            complain(&format!(
                "kepler: warning: the changes that are left may not survive a power cut: {error}"
            ));
        }
        left.extend(self.unfinished.list());
        left
    }

    /// Keeps one file at the end of the mount, and describes it unless it became an unfinished file.
    fn persist_at_unmount(&self, number: u64, spool: &mut Spool) -> Option<PendingFile> {
        let describe = || {
            let mut tree = self.tree.lock();
            let problem = tree.problem(number).cloned();
            let inode = tree.get(number).ok()?;
            // Later changes wait for a file that was closed before.
            let was_closed = self.is_ordered(number);
            let open = (inode.is_being_written() && !was_closed).then_some(Cause::StillOpen);
            Some((
                PendingFile::of(inode.path.as_ref()?, inode, problem.as_ref()),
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
            Some(cause) if self.is_ordered(number) => {
                self.cancel_deletions().and_then(|()| self.unfinished.add(spool, &file.name, cause))
            }
            Some(cause) => self.unfinished.add(spool, &file.name, cause),
        };
        let problem = format!("half-written, and LOST because this disk did not keep it: {}", kept.err()?);
        Some(PendingFile { problem: Some(problem), ..file })
    }
}
