//! Sends the [queue](super::queue) in rounds. The small writes of a round share requests.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use fuser::Errno;
use futures::{StreamExt as _, stream};
use kepler_protocol::api::Durability;
use kepler_transfer::upload::Pages;

use super::WriteMode;
use super::drive::Drive;
use super::interrupt::interruptible;
use super::locks::Access;
use super::publish::PublishTrigger;
use super::queue::{Job, WriteOrder};
use super::retry::{errno, is_forbidden};

/// A change stays here for between one and two of these, so that the calls that follow it can share its write.
const HOLD: Duration = Duration::from_millis(250);

/// The writes that wait for a page or are in one.
const PAGED_WRITES: usize = 512;

/// The writes that have a request of their own at a time.
const SINGLE_REQUESTS: usize = 16;

/// Deletes that arrive together share the nodes' commits.
const CONCURRENT_DELETES: usize = 64;

/// Whether a round includes the changes whose last attempt has failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Failed {
    Skip,
    Retry,
}

impl Drive {
    /// Sends changes as they become due. Never returns.
    pub async fn send_continuously(&self) {
        loop {
            if self.queue.lock().is_empty() {
                self.queued.notified().await;
            }
            let mut upto = self.queue.lock().last();
            tokio::time::sleep(HOLD).await;
            while !self.queue.lock().is_empty() {
                let next = self.queue.lock().last();
                tokio::join!(self.send_in_background(upto, Failed::Skip), tokio::time::sleep(HOLD));
                upto = next;
            }
        }
    }

    /// A round that no program waits for. Its failures are listed in the status.
    pub async fn send_in_background(&self, upto: u64, failed: Failed) {
        if self.deadlines.check_online().is_ok() {
            let _ = self.deadlines.background(self.send_round(upto, failed)).await;
        }
    }

    /// Sends everything that is queued. The caller must hold no lock.
    ///
    /// # Errors
    /// A file, a folder or a deletion is left. A change of time or mode that is left is only listed in the status.
    pub(super) async fn drain(&self) -> Result<(), Errno> {
        let upto = self.queue.lock().last();
        while !self.store.is_read_only && self.queue.lock().has_any(upto) {
            let sent = self.send_round(upto, Failed::Retry).await;
            // Without a failure, something is left only if a program has renamed it meanwhile.
            if !self.queue.lock().has_ordered(upto) {
                break;
            }
            sent?;
        }
        Ok(())
    }

    /// Answers the `fsync` of a folder. With `--write-back`, success means that every closed file of the mount is stored.
    pub async fn sync_folder(&self, number: u64) -> Result<(), Errno> {
        self.drain().await?;
        self.flush(number).await?;
        if self.mode == WriteMode::WriteBack && !self.store.is_read_only {
            self.retry_failed().await?;
        }
        let has_dropped = !std::mem::take(&mut *self.dropped.lock()).is_empty();
        if self.mode != WriteMode::WriteBack {
            return Ok(());
        }
        let has_failed = self.tree.lock().stuck().next().is_some();
        if has_dropped || has_failed { Err(Errno::EIO) } else { Ok(()) }
    }

    /// Tries the failed changes of closed files that nothing waits for, so that the caller learns the present cause.
    async fn retry_failed(&self) -> Result<(), Errno> {
        let failed: Vec<u64> = {
            let tree = self.tree.lock();
            let closed = tree.waiting("").filter(|(_, _, inode)| inode.writers == 0);
            closed.map(|(number, ..)| number).filter(|number| tree.has_failed(*number)).collect()
        };
        for number in failed {
            if let Some(_guard) = self.lock_unless_deleted(number).await?
                && !self.is_ordered(number)
            {
                self.publish(number, PublishTrigger::Finished, None).await?;
            }
        }
        Ok(())
    }

    /// Waits until the queue takes another change. The caller must hold no lock.
    pub(super) async fn wait_for_room(&self) -> Result<(), Errno> {
        if !self.queue.lock().is_full() {
            return Ok(());
        }
        let upto = self.queue.lock().last();
        let sent = self.send_round(upto, Failed::Retry).await;
        if self.queue.lock().is_full() { sent } else { Ok(()) }
    }

    /// As [`Self::wait_for_room`], for a change of an inode. One that is queued needs no further place, and must stay removable.
    pub(super) async fn wait_for_room_unless_queued(&self, number: u64) -> Result<(), Errno> {
        if self.queue.lock().write(number).is_some() { Ok(()) } else { self.wait_for_room().await }
    }

    /// Tries each change up to the number `upto` once, unless it waits for one that fails. Returns the first failure.
    async fn send_round(&self, upto: u64, failed: Failed) -> Result<(), Errno> {
        let mut round = interruptible(self.round.lock()).await?;
        let client = self.store.client.get();
        let kept = round.take().filter(|(own, pages)| Arc::ptr_eq(own, &client) && pages.are_open());
        let pages = kept.map_or_else(
            || Pages::start(&client, Durability::default(), SINGLE_REQUESTS),
            |(_, pages)| pages,
        );
        *round = Some((client, Arc::clone(&pages)));

        let mut tried = HashSet::new();
        let mut outcome = Ok(());
        loop {
            let mut jobs = self.queue.lock().ready(upto);
            jobs.retain(|job| {
                tried.insert(job.clone()) && (failed == Failed::Retry || !self.has_failed(job))
            });
            let (writes, deletes): (Vec<_>, Vec<_>) =
                jobs.into_iter().partition(|job| matches!(job, Job::Write(..)));
            if writes.is_empty() && deletes.is_empty() {
                return outcome;
            }
            // Deletes go first, since they may make room.
            for (jobs, at_once) in [(deletes, CONCURRENT_DELETES), (writes, PAGED_WRITES)] {
                let sends =
                    stream::iter(jobs).map(|job| self.send_job(job, &pages)).buffer_unordered(at_once);
                outcome = sends.fold(outcome, async |outcome, sent| outcome.and(sent)).await;
            }
        }
    }

    fn has_failed(&self, job: &Job) -> bool {
        match job {
            Job::Write(number, _) => self.tree.lock().has_failed(*number),
            Job::Delete(key) => self.queue.lock().deletions().get(key).is_some_and(|it| it.problem.is_some()),
        }
    }

    async fn send_job(&self, job: Job, pages: &Arc<Pages>) -> Result<(), Errno> {
        match job {
            Job::Write(number, order) => self.send_write(number, order, pages).await,
            Job::Delete(key) => self.send_deletion(&key).await,
        }
    }

    async fn send_write(&self, number: u64, order: WriteOrder, pages: &Arc<Pages>) -> Result<(), Errno> {
        let Some(_guard) = self.lock_unless_deleted(number).await? else { return Ok(()) };
        if self.queue.lock().write(number).is_none_or(|write| write.order != order) {
            return Ok(());
        }
        // A closed file is sent even if it was opened again, or later changes would wait for as long as it stays open.
        let when =
            if order == WriteOrder::Attributes { PublishTrigger::Finished } else { PublishTrigger::Now };
        self.publish(number, when, Some(pages)).await
    }

    async fn send_deletion(&self, key: &str) -> Result<(), Errno> {
        // A lookup must see either the queued deletion or its effect.
        let _guard =
            self.paths.lock(Access::Exclusive, || Ok([key.trim_end_matches('/').to_owned()])).await?;
        let seen = self.queue.lock().deletions().get(key).and_then(|deletion| deletion.seen.clone());
        let deleted = match seen {
            Some(seen) => self.store.delete_seen(&self.store.name(key)?, &seen).await,
            None => Ok(true),
        };
        match deleted {
            Ok(true) => {}
            Ok(false) => self.report_dropped(key, true, "not deleted, because another machine has saved it"),
            // The name shows again. It could not be taken out of the queue otherwise.
            Err(error) if is_forbidden(&error) => {
                self.report_dropped(key, true, &format!("not deleted: {error:#}"))
            }
            Err(error) => {
                if let Some(deletion) = self.queue.lock().deletion_mut(key) {
                    deletion.problem = Some(format!("{error:#}"));
                }
                return Err(errno(error));
            }
        }
        let sent = self.queue.lock().finish_deletion(key);
        Ok(sent.map_or(Ok(()), |mut deletion| deletion.record.remove())?)
    }
}
