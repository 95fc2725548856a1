//! Publishing: writing a file's local changes to the store.
//!
//! All changes of a file are published atomically, and replace only the version that was opened. If another client has
//! written the file meanwhile, ours becomes a conflict copy. A file with a failed write is never published.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, anyhow, ensure};
use fuser::{Errno, FileType};
use kepler_local::paths::conflict_path;
use kepler_protocol::chunk::SMALL_BYTES;
use kepler_protocol::name::Name;
use kepler_requests::ErrorExt as _;
use kepler_transfer::attempts::random_id;
use kepler_transfer::upload::{OversizedBodyError, Pages};

use super::deadline;
use super::drive::Drive;
use super::inode::Stat;
use super::interrupt::interruptible;
use super::reader::{MissingChunk, ReadPattern};
use super::retry::{errno, is_forbidden, is_outdated};
use super::spool::Spool;
use super::store::{Attempts, Content, Draft, Entry, OriginGone, StoreItem};

/// The maximum number of ranges that a node accepts in one write.
const MAX_RANGES: usize = 1000;

/// How many bytes of a base are fetched at a time.
const FILL_BYTES: u64 = 4 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum PublishTrigger {
    /// A program has asked for it.
    Now,
    /// Unless a program is in the middle of writing it.
    Finished,
}

/// Bytes of the version that was opened or copied are needed, and the store no longer has them.
#[derive(Debug, thiserror::Error)]
#[error("the version that was opened or copied has been replaced and collected")]
struct BaseCollected;

impl Drive {
    /// Publishes all that was written to a file, as for `fsync`. A file that was deleted while open is not published.
    ///
    /// # Errors
    /// The error of an earlier failed write, or that of the upload. After a failed upload the spool is persisted and
    /// retried.
    pub async fn flush(&self, number: u64) -> Result<(), Errno> {
        if !self.end_writing(number)? {
            return Ok(());
        }
        {
            let Some(_guard) = self.lock_unless_deleted(number).await? else { return Ok(()) };
            if !self.queue.lock().write(number).is_some_and(|write| write.waits()) {
                return self.publish(number, PublishTrigger::Now, None).await;
            }
        }
        let drained = self.drain().await;
        if self.queue.lock().write(number).is_some() { drained } else { Ok(()) }
    }

    /// Notes that a file is complete, and returns whether it has unpublished changes. Fails if a write to it has failed.
    pub(super) fn end_writing(&self, number: u64) -> Result<bool, Errno> {
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        inode.is_unflushed = false;
        inode.failed_write().map_or(Ok(()), Err)?;
        Ok(tree.is_dirty(number))
    }

    /// Publishes a file that no program is waiting for, unless it is queued. A failure is listed in the status.
    pub(super) async fn publish_finished(&self, number: u64) {
        let is_dirty = self.tree.lock().is_dirty(number);
        if is_dirty
            && let Ok(_guard) = self.lock_path(number).await
            && !self.is_ordered(number)
        {
            let _ = self.deadlines.background(self.publish(number, PublishTrigger::Finished, None)).await;
        }
    }

    /// Publishes an inode whose path the caller has locked.
    pub(super) async fn publish(
        &self,
        number: u64,
        when: PublishTrigger,
        pages: Option<&Arc<Pages>>,
    ) -> Result<(), Errno> {
        // This comes first, because no call may lock two spools at once.
        let detached = match self.path(number) {
            Ok(path) => self.detach_copies(&path).await,
            Err(_) => Ok(()),
        };
        let mut slot = interruptible(self.spool(number)).await??;
        let Some(spool) = &mut *slot else { return Ok(()) };
        let (failed_write, is_being_written) =
            self.tree.lock().get(number).map(|inode| (inode.failed_write(), inode.is_being_written()))?;
        failed_write.map_or(Ok(()), Err)?;
        if when == PublishTrigger::Finished && is_being_written {
            return Ok(());
        }
        if !spool.is_recorded && self.is_ordered(number) {
            // The next mount recognizes this attempt by the recorded size. Without that it would make a conflict copy.
            let _ = self.record_queued(number, spool);
        }
        let mut sent = match detached {
            Ok(()) => self.send(number, spool, pages).await.map(Some),
            Err(error) => Err(error),
        };
        let mut is_whole = true;
        if sent.as_ref().is_err_and(|error| is_outdated(error) || error.is::<BaseCollected>()) {
            sent = async {
                if !self.has_content(number, spool) {
                    return self.send_attributes_to_new_head(number, spool).await.map(|()| None);
                }
                is_whole = self.make_conflict_copy(number, spool).await?;
                self.send(number, spool, None).await.map(Some)
            }
            .await;
        }
        match sent {
            Ok(entry) => {
                if let Some(entry) = entry {
                    self.note_published(number, entry)?;
                }
                self.clear_spool(number, &mut slot)?;
                if is_whole { Ok(()) } else { Err(Errno::EIO) }
            }
            // No bytes would be lost, and it could never be sent.
            Err(error)
                if is_forbidden(&error) && !self.has_content(number, spool) && !self.is_ordered(number) =>
            {
                // Any other change fails in its own call.
                if self.has_deferred_attributes(number) {
                    self.report_dropped(
                        &self.path(number)?,
                        false,
                        &format!("time or mode not stored: {error:#}"),
                    );
                }
                if let Ok(inode) = self.tree.lock().get(number) {
                    inode.stat = inode.found().as_ref().map_or(inode.stat, Stat::of);
                }
                self.clear_spool(number, &mut slot)?;
                Err(errno(error))
            }
            Err(error) => {
                self.persist(number, spool, &format!("{error:#}"));
                Err(if is_outdated(&error) { Errno::EIO } else { errno(error) })
            }
        }
    }

    fn note_published(&self, number: u64, entry: Entry) -> Result<(), Errno> {
        let stored = Stat::of(&StoreItem::File(entry.clone()));
        let mut tree = self.tree.lock();
        let inode = tree.get(number)?;
        // Another client may have changed the mode meanwhile.
        inode.stat.mode = stored.mode;
        inode.base = Some(entry);
        if inode.stat.kind == FileType::Directory
            && inode.stat.mtime == stored.mtime
            && let Some(path) = inode.path.clone()
        {
            tree.note_marker_written(&path);
        }
        Ok(())
    }

    /// Drops a spool whose changes are stored.
    pub(super) fn clear_spool(&self, number: u64, slot: &mut Option<Spool>) -> Result<(), Errno> {
        slot.as_mut().map_or(Ok(()), Spool::unpersist)?;
        *slot = None;
        self.queue.lock().finish(number);
        self.tree.lock().mark_clean(number);
        Ok(())
    }

    /// Settles a change of time or mode whose version is no longer the head. It is not worth a conflict copy.
    async fn send_attributes_to_new_head(&self, number: u64, spool: &mut Spool) -> Result<()> {
        let (path, base, stat) = self.describe(number)?;
        let name = self.name(&path, stat.kind)?;
        let mut head = self.store.entry(&name).await?;
        match &head {
            Some(base_now) => {
                if let Some(attributes) = stat.attributes_over(base.as_ref(), base_now)? {
                    let size = base_now.size;
                    let draft = Draft {
                        name,
                        base: head,
                        size,
                        attributes,
                        content: Content::Unchanged,
                        pages: None,
                    };
                    head = Some(self.store.write(draft, &mut spool.attempts).await?);
                }
            }
            None => {
                let problem = "time or mode not stored, because another machine has moved or deleted it";
                self.report_dropped(&path, false, problem)
            }
        }
        let mut tree = self.tree.lock();
        if tree.number(&path) == Some(number) {
            let found = if stat.kind == FileType::Directory {
                Some(StoreItem::Folder(head))
            } else {
                head.map(StoreItem::File)
            };
            tree.confirm(&path, found.as_ref());
        }
        Ok(())
    }

    /// Fetches the bytes of the unpublished copies of `path`, or of files in it. Call it before that name is deleted, moved or
    /// written, because a key without history cannot read the copied version afterwards.
    pub(super) async fn detach_copies(&self, path: &str) -> Result<()> {
        let copies = self.tree.lock().copies_of(path);
        for number in copies {
            let Ok(mut slot) = interruptible(self.spool(number)).await? else { continue };
            let Some(spool) = slot.as_mut().filter(|spool| spool.origin.is_some()) else { continue };
            if !self.tree.lock().get(number).is_ok_and(|inode| inode.failed_write().is_none()) {
                continue;
            }
            // Bytes that are lost already are reported when the copy is published.
            self.fetch_origin(spool).await.context("fetch the bytes of an unpublished copy")?;
            // Its record still names the origin.
            let problem = self.tree.lock().problem(number).cloned();
            if let Some(problem) = problem {
                self.persist(number, spool, &problem);
            } else if self.is_ordered(number) {
                self.record_queued(number, spool)?;
            }
        }
        Ok(())
    }

    /// A file's path, base version and current attributes.
    fn describe(&self, number: u64) -> Result<(String, Option<Entry>, Stat)> {
        let mut tree = self.tree.lock();
        let described = tree
            .get(number)
            .ok()
            .and_then(|inode| Some((inode.path.clone()?, inode.base.clone(), inode.stat)));
        described.ok_or_else(|| anyhow!("it was deleted"))
    }

    fn name(&self, path: &str, kind: FileType) -> Result<Name> {
        self.store.name_of(path, kind).map_err(|_| anyhow!("{path:?} is not a valid name"))
    }

    /// Makes a file a conflict copy, because another client has written its name or removed its origin. Returns whether the
    /// copy is whole.
    ///
    /// If the version that was opened or copied is gone, the unchanged bytes that are not in the cache are lost. The copy then has
    /// zeros in their place, and its name says that it is incomplete.
    async fn make_conflict_copy(&self, number: u64, spool: &mut Spool) -> Result<bool> {
        let (path, base, stat) = self.describe(number)?;
        // From now on lookups find the other client's version, even if the conflict copy cannot be assembled yet.
        self.tree.lock().unlist(number, Some(path.clone()));
        let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H.%M.%SZ").to_string();
        // The random part is needed because two mounts may create conflict copies in the same second.
        let label = format!("{now} {:.4}", random_id());
        let mut copy_path = conflict_path(&path, &label, self.store.longest_path());
        let unchanged = spool.unchanged();
        let mut copy = None;
        let mut lost = Vec::new();
        if spool.origin.is_some() {
            lost = self.fetch_origin(spool).await?;
        } else if let Some(base) = base
            && !unchanged.is_empty()
        {
            match self.store.copy(&base, self.name(&copy_path, stat.kind)?).await {
                Ok(entry) => copy = Some(entry),
                // The key may not copy by CID, or some chunks are gone.
                Err(error) => lost = self.fill(spool, &base, unchanged, error.status() == Some(404)).await?,
            }
        }
        let is_whole = lost.is_empty();
        if !is_whole {
            copy_path = conflict_path(&path, &format!("{label} incomplete"), self.store.longest_path());
            if spool.origin.take().is_some() {
                // An unanswered attempt may have stored the whole copy, which must not be deleted as a stray.
                spool.attempts = Attempts::default();
            }
        }
        self.store.abandon(&self.name(&path, stat.kind)?, &mut spool.attempts);
        spool.replaces = None;
        lost.into_iter().for_each(|range| spool.replace_by_zeros(range));
        let mut tree = self.tree.lock();
        tree.relocate(number, &copy_path);
        tree.touch_folder_of(&copy_path);
        if let Ok(inode) = tree.get(number) {
            (inode.base, inode.conflict_copy_at) = (copy, Some(Instant::now()));
        }
        Ok(is_whole)
    }

    async fn send(&self, number: u64, spool: &mut Spool, pages: Option<&Arc<Pages>>) -> Result<Entry> {
        if let Some(origin) = spool.origin.clone()
            && let Some(entry) = self.send_copy(number, spool, &origin).await?
        {
            return Ok(entry);
        }
        match self.send_changes(number, spool, pages).await {
            Err(error) if error.is::<OversizedBodyError>() => {}
            sent => return sent,
        }
        // Only a whole file can be sent in parts.
        if let (_, Some(base), _) = self.describe(number)? {
            let unchanged = spool.unchanged();
            ensure!(self.fill(spool, &base, unchanged, false).await?.is_empty(), BaseCollected);
        }
        self.send_changes(number, spool, pages).await
    }

    async fn send_changes(
        &self,
        number: u64,
        spool: &mut Spool,
        pages: Option<&Arc<Pages>>,
    ) -> Result<Entry> {
        let (path, base, stat) = self.describe(number)?;
        if let Some(base) = &base {
            // Fill the smallest gaps from the base, until the number of ranges is within the node's limit.
            let mut gaps = spool.changed().gaps();
            gaps.truncate((gaps.len() + 1).saturating_sub(MAX_RANGES));
            ensure!(self.fill(spool, base, gaps, false).await?.is_empty(), BaseCollected);
        }
        let name = self.name(&path, stat.kind)?;
        let attributes = stat.attributes(base.as_ref())?;
        let size = if stat.kind == FileType::RegularFile { spool.size() } else { 0 };
        let file = spool.path().to_owned();
        let content = if base.is_some() && !self.has_content(number, spool) {
            Content::Unchanged
        } else if size == 0 {
            Content::Empty
        } else if size <= SMALL_BYTES as u64 && spool.unchanged().is_empty() {
            Content::Bytes(spool.read_whole()?)
        } else {
            Content::Changed(&file, spool.changed().iter().collect())
        };
        let draft =
            Draft { name, base: base.or_else(|| spool.replaces.clone()), size, attributes, content, pages };
        self.store.write(draft, &mut spool.attempts).await
    }

    /// Has a node copy `origin`. If the copy was changed, or the store no longer has that version by its name, this fetches the
    /// bytes into the spool instead, and returns `None`.
    async fn send_copy(&self, number: u64, spool: &mut Spool, origin: &Entry) -> Result<Option<Entry>> {
        if spool.changed().is_empty() {
            let (path, base, stat) = self.describe(number)?;
            let name = self.name(&path, stat.kind)?;
            let attributes = stat.attributes(base.as_ref())?;
            let base = base.or_else(|| spool.replaces.clone());
            let content = Content::StartOf(origin);
            let draft = Draft { name, base, size: spool.size(), attributes, content, pages: None };
            match self.store.write(draft, &mut spool.attempts).await {
                Err(error) if error.is::<OriginGone>() => {}
                written => return written.map(Some),
            }
        }
        ensure!(self.fetch_origin(spool).await?.is_empty(), BaseCollected);
        Ok(None)
    }

    /// Fetches a copy's unchanged bytes from its origin, and returns the lost ranges. If none is lost, the origin is
    /// cleared.
    async fn fetch_origin(&self, spool: &mut Spool) -> Result<Vec<Range<u64>>> {
        let Some(origin) = spool.origin.clone() else { return Ok(Vec::new()) };
        let lost = self.fill(spool, &origin, spool.unchanged(), false).await?;
        if lost.is_empty() {
            spool.origin = None;
        }
        Ok(lost)
    }

    /// Copies parts of the base into the spool. Returns those that cannot be read because the base has been collected.
    /// `lacks_chunk`: the store has already said that it has lost a chunk of the base.
    async fn fill(
        &self,
        spool: &mut Spool,
        base: &Entry,
        mut parts: Vec<Range<u64>>,
        lacks_chunk: bool,
    ) -> Result<Vec<Range<u64>>> {
        let is_collected = lacks_chunk || !parts.is_empty() && !self.store.has_version(base).await?;
        if is_collected {
            self.reader.note_collected(base);
        }
        parts.sort_by_key(|part| part.start);
        let begun = Instant::now();
        let mut lost = Vec::new();
        for part in cut(parts, FILL_BYTES) {
            let read = pin!(self.reader.read(base, part.clone(), ReadPattern::Sequential));
            match interruptible(read).await? {
                Ok(bytes) => spool.write(part.start, &bytes.concat())?,
                Err(_) if is_collected => lost.push(part),
                // Without history, a node still knows a replaced version after its chunks were collected.
                Err(error) if error.is::<MissingChunk>() && self.store.has_ended(base).await? => {
                    lost.push(part)
                }
                // As text, so that a 404 is not taken for another client's write.
                Err(error) => return Err(anyhow!("read the version that was opened: {error:#}")),
            }
        }
        deadline::extend(begun.elapsed());
        Ok(lost)
    }
}

/// Splits ranges into pieces of at most `max_bytes`.
fn cut(ranges: Vec<Range<u64>>, max_bytes: u64) -> impl Iterator<Item = Range<u64>> {
    ranges.into_iter().flat_map(move |Range { start, end }| {
        (start..end).step_by(max_bytes as usize).map(move |start| start..end.min(start + max_bytes))
    })
}
