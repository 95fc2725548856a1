//! Compares the files of a snapshot with the store's, and writes those that are missing.
//!
//! Files are compared a page ahead of the writes, so that only the blobs that are needed are fetched, and those early. A file
//! counts as already there only after all its chunks were read.

use std::collections::VecDeque;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::{BackupRestoreAction as Action, Durability, SkippedFile};
use kepler_backup::io::{Error, Result};
use kepler_backup::restore::{File, SnapshotReader};
use kepler_catalog::command::Precondition;
use kepler_records::history::object_version::Label;
use kepler_types::access::CallerId;
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::name::Name;
use kepler_types::version::Version;
use tokio::sync::mpsc;

use super::report::Report;
use crate::backups::repair::{Outcome, Repairer};
use crate::backups::sharers::RestoredChunks;
use crate::backups::{Backups, failed};
use crate::storage::writer::{self, Role};
use crate::{Body, BodyError, ContentPiece, Description, Receipt, WriteError, WriteRequest};

/// A page ends with this many files and blobs together.
const PAGE: usize = 1_024;

/// Stored files that are checked at once. Each is read whole if it has one chunk of at most `CHECKED_BYTES`.
const CHECKS_AT_ONCE: usize = 16;
const CHECKED_BYTES: u64 = 4 << 20;

/// Files that are written at once, so that they share commits, and their size. Two may have any size.
const WRITES_AT_ONCE: usize = 128;
const WRITE_BYTES: u64 = 16 << 20;

/// How files are written.
pub struct Rules {
    pub by: Option<CallerId>,
    pub replace: bool,
    pub dry_run: bool,
    /// A folder may have been over its quota when it was backed up.
    pub ignores_quotas: bool,
    /// In these, a file without a lock must not get the default retention of a new one.
    pub locked_buckets: Vec<Name>,
}

pub struct Files<'a, 'r> {
    backups: &'a Backups,
    reading: &'a mut SnapshotReader<'r>,
    rules: Rules,
    returned: &'a mut RestoredChunks,
    report: &'a mut Report,
    /// The files whose blobs are in the read-ahead's queue, in its order.
    steps: VecDeque<Step>,
    writes: VecDeque<Write>,
}

/// What the store has under a file's name.
enum ExistingFile {
    Nothing,
    Intact,
    /// The same content, whose only chunk is unreadable.
    Lost(Box<Version>),
    Unchecked(Box<Version>),
}

enum Step {
    Write(File, Precondition),
    Repair(File, Box<Version>),
}

struct Write {
    name: Name,
    size: u64,
    action: Action,
    receipt: BoxFuture<'static, std::result::Result<Receipt, WriteError>>,
}

impl<'a, 'r> Files<'a, 'r> {
    pub fn new(
        backups: &'a Backups,
        reading: &'a mut SnapshotReader<'r>,
        rules: Rules,
        returned: &'a mut RestoredChunks,
        report: &'a mut Report,
    ) -> Self {
        Self { backups, reading, rules, returned, report, steps: VecDeque::new(), writes: VecDeque::new() }
    }

    pub async fn restore(mut self) -> Result<()> {
        loop {
            let due = std::mem::take(&mut self.steps);
            let page = self.next_page().await?;
            let is_last = page.is_empty();
            Box::pin(self.compare_page(page)).await?;
            for step in due {
                match step {
                    Step::Write(file, precondition) => self.write(file, precondition).await?,
                    Step::Repair(file, version) => match self.reading.read_queued().await {
                        Err(error @ Error::Damaged(_)) => self.report.fail(file.name, error).await,
                        blob => self.compare(file, &version, Some(blob?.into())).await?,
                    },
                }
            }
            if is_last && self.steps.is_empty() {
                break;
            }
        }
        while !self.writes.is_empty() {
            self.finish_oldest_write().await?;
        }
        Ok(())
    }

    async fn next_page(&mut self) -> Result<Vec<File>> {
        let mut page = Vec::new();
        let mut blobs = 0;
        while page.len() + blobs < PAGE
            && let Some(next) = self.reading.next().await?
        {
            match next {
                Ok(file) => {
                    blobs += file.content.len();
                    page.push(file);
                }
                Err(SkippedFile { name, problem }) => self.report.fail(name, problem).await,
            }
        }
        Ok(page)
    }

    async fn compare_page(&mut self, page: Vec<File>) -> Result<()> {
        let repairer = self.repairer();
        let checks = stream::iter(&page).map(|file| check(repairer, file)).buffered(CHECKS_AT_ONCE);
        let found: Vec<ExistingFile> = self.reading.fetch_during(checks.try_collect()).await?;
        for (file, found) in page.into_iter().zip(found) {
            match found {
                ExistingFile::Nothing => self.queue(Step::Write(file, Precondition::Absent)).await,
                ExistingFile::Intact => {
                    self.report.advance(file.size);
                    self.report.unchanged(&file.name);
                }
                ExistingFile::Lost(version) => self.queue(Step::Repair(file, version)).await,
                ExistingFile::Unchecked(version) => self.compare(file, &version, None).await?,
            }
        }
        Ok(())
    }

    /// Repairs the stored file if it has the backup's content. `only_blob` saves fetching that.
    async fn compare(&mut self, file: File, stored: &Version, only_blob: Option<Bytes>) -> Result<()> {
        let size = file.size;
        match Box::pin(self.repairer().repair(self.reading, stored, &file, only_blob, self.returned)).await {
            Ok(Outcome::Intact) => self.report.unchanged(&file.name),
            Ok(Outcome::Repaired) => self.report.changed(file.name, Action::Repair).await,
            Ok(Outcome::Unreadable(error)) => self.report.fail(file.name, error).await,
            Ok(Outcome::Different) if self.rules.replace => {
                self.queue(Step::Write(file, Precondition::Head(stored.dot))).await;
                return Ok(());
            }
            Ok(Outcome::Different) => self.report.kept(&file.name).await,
            Err(error @ Error::Damaged(_)) => self.report.fail(file.name, error).await,
            Err(error) => return Err(error),
        }
        self.report.advance(size);
        Ok(())
    }

    async fn queue(&mut self, step: Step) {
        let (file, action) = match &step {
            Step::Write(file, precondition) => (file, action_of(*precondition)),
            Step::Repair(file, _) => (file, Action::Repair),
        };
        if !self.rules.dry_run {
            self.reading.queue(file);
            self.steps.push_back(step);
            return;
        }
        for id in &file.content {
            match self.reading.length(*id) {
                Ok(Some(_)) => {}
                Ok(None) => return self.report.fail(&file.name, "the repository lacks a part of it").await,
                Err(error) => return self.report.fail(&file.name, error).await,
            }
        }
        self.report.advance(file.size);
        self.report.changed(file.name.clone(), action).await;
    }

    async fn write(&mut self, file: File, precondition: Precondition) -> Result<()> {
        while !self.has_room_for(file.size) {
            self.finish_oldest_write().await?;
        }
        if file.lacks_attributes {
            self.report
                .warn(format!("{}: restic has removed its attributes, apart from mode and time", file.name))
                .await;
        }
        let (blobs, receiver) = mpsc::channel(1);
        let write = self.begin_write(&file, precondition, body(receiver, file.size));
        let chunk_size = self.backups.writer.chunk_size();
        let mut left = file.content.len();
        for id in &file.content {
            left -= 1;
            let blob = match self.reading.read_queued().await {
                Err(error @ Error::Damaged(_)) => {
                    self.reading.skip_queued(left);
                    self.report.fail(&file.name, error).await;
                    return Ok(());
                }
                blob => blob?,
            };
            if blob.len() == chunk_size || left == 0 && blob.len() < chunk_size {
                self.returned.insert(&id.0);
            } else {
                // The writer cuts it into other chunks.
                self.returned.insert_unknown();
            }
            self.report.advance(blob.len() as u64);
            if self.reading.fetch_during(blobs.send(blob.into())).await.is_err() {
                self.reading.skip_queued(left);
                break;
            }
        }
        self.writes.push_back(write);
        Ok(())
    }

    fn has_room_for(&self, size: u64) -> bool {
        let bytes = self.writes.iter().map(|write| write.size).fold(size, u64::saturating_add);
        self.writes.len() <= 1 || self.writes.len() < WRITES_AT_ONCE && bytes <= WRITE_BYTES
    }

    fn begin_write(&self, file: &File, precondition: Precondition, body: Body) -> Write {
        let description =
            Description { content_type: file.content_type.clone(), attributes: file.attributes.clone() };
        let request = WriteRequest {
            name: file.name.clone(),
            pieces: vec![ContentPiece::Announced(file.size, body)],
            description: Some(description),
            precondition,
            durability: Durability::Quorum,
            sums: None,
        };
        // The admin is not the author of a file that only comes back. Without one, it is no recent file either.
        let by = if precondition == Precondition::Absent { None } else { self.rules.by.clone() };
        let options = writer::Options {
            by,
            role: self.rules.role_of(file),
            is_admitted: self.rules.ignores_quotas,
            ..writer::Options::default()
        };
        let writer = self.backups.writer.clone();
        let receipt = self.backups.writer.detached(async move { writer.write(request, options).await });
        Write { name: file.name.clone(), size: file.size, action: action_of(precondition), receipt }
    }

    async fn finish_oldest_write(&mut self) -> Result<()> {
        let Some(Write { name, action, receipt, .. }) = self.writes.pop_front() else { return Ok(()) };
        match self.reading.fetch_during(receipt).await {
            Ok(_) => self.report.changed(name, action).await,
            Err(WriteError::PreconditionFailed { .. }) => {
                self.report.fail(name, "it was changed during the restore, and was kept").await;
            }
            Err(
                error @ (WriteError::Body(_)
                | WriteError::OverQuota(_)
                | WriteError::FullOfHistory(..)
                | WriteError::InvalidAttribute(_)),
            ) => self.report.fail(name, error).await,
            Err(error) => return Err(failed(anyhow::Error::new(error).context(format!("write {name}")))),
        }
        Ok(())
    }

    fn repairer(&self) -> Repairer<'a> {
        Repairer { backups: self.backups, dry_run: self.rules.dry_run }
    }
}

impl Rules {
    fn role_of(&self, file: &File) -> Role {
        if !file.is_in_place {
            return Role::default();
        }
        let holds_it = |bucket: &Name| file.name.as_str().starts_with(bucket.as_str());
        match Label::read(&file.attributes) {
            Some(label) => Role::Reinstated(label),
            None if !file.name.is_folder() && self.locked_buckets.iter().any(holds_it) => {
                Role::Reinstated(Label::default())
            }
            None => Role::default(),
        }
    }
}

/// The part of a comparison that needs nothing from the repository, and so runs for many files at once.
async fn check(repairer: Repairer<'_>, file: &File) -> Result<ExistingFile> {
    let Some(stored) = repairer.backups.names.local_head(&file.name).await.map_err(failed)? else {
        return Ok(ExistingFile::Nothing);
    };
    let root = stored.content.as_ref().map(|content| content.root);
    let (Some(root), [blob]) = (root, &file.content[..]) else {
        return Ok(ExistingFile::Unchecked(stored.into()));
    };
    if root != ChunkId::from_digest(Codec::Raw, blob.0) || file.size > CHECKED_BYTES {
        return Ok(ExistingFile::Unchecked(stored.into()));
    }
    let is_readable = Box::pin(repairer.keep_if_readable(&stored, root, file.size)).await?;
    Ok(if is_readable { ExistingFile::Intact } else { ExistingFile::Lost(stored.into()) })
}

fn action_of(precondition: Precondition) -> Action {
    if precondition == Precondition::Absent { Action::Create } else { Action::Replace }
}

/// The blobs of a file. It fails unless they add up to `size`, so that no part of a file is published.
fn body(blobs: mpsc::Receiver<Bytes>, size: u64) -> Body {
    Box::pin(stream::try_unfold((blobs, size), async |(mut blobs, left)| match blobs.recv().await {
        None if left == 0 => Ok(None),
        Some(blob) if blob.len() as u64 <= left => {
            Ok(Some((blob.clone(), (blobs, left - blob.len() as u64))))
        }
        _ => Err(BodyError::Mismatch("size")),
    }))
}
