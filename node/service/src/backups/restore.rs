//! Writes a snapshot of a backup into this cluster. It replaces and deletes nothing, so repeating it resumes it.
//!
//! A file counts as already there only after all its chunks were read.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, stream};
use kepler_api::{BackupRestore, BackupRestoreLine, BackupRestored, Durability, SkippedFile};
use kepler_backup::io::{Error, Result};
use kepler_backup::repository::Repository;
use kepler_backup::restore::{File, Reading};
use kepler_backup::target::Target;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::Precondition;
use kepler_offsite::{Connection, Options, Progress};
use kepler_records::history::object_version::Label;
use kepler_types::access::CallerId;
use kepler_types::name::Name;
use kepler_types::version::Version;
use sync_wrapper::SyncStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::registry::parse_target;
use super::repair::Outcome;
use super::settings::Settings;
use super::{Backups, failed, on_own_thread};
use crate::writer::{self, Role};
use crate::{AdminError, Body, BodyError, Description, Piece, Receipt, WriteError, WriteRequest};

/// Small files that are written at once, so that they share commits. Larger ones go one after another.
const AT_ONCE: usize = 32;
const SMALL: u64 = 1 << 20;

const PROGRESS_EVERY: Duration = Duration::from_millis(500);

const EXISTS: &str = "another file has this name, and was kept";

/// The lines of a restore. Dropping the stream ends the restore.
pub type BackupRestoreStream = Pin<Box<dyn Stream<Item = BackupRestoreLine> + Send + Sync>>;

struct Restoring {
    backups: Arc<Backups>,
    by: Option<CallerId>,
    lines: mpsc::Sender<BackupRestoreLine>,
    progress: Arc<Progress>,
    writes: VecDeque<(Name, BoxFuture<'static, std::result::Result<Receipt, WriteError>>)>,
    total: BackupRestored,
}

impl Backups {
    pub(crate) fn restore(
        self: Arc<Self>,
        request: BackupRestore,
        by: Option<CallerId>,
    ) -> std::result::Result<BackupRestoreStream, AdminError> {
        let target = parse_target(&request.target, &request.secrets)?;
        if let Some(node) = target.node().filter(|node| *node != self.handles.me) {
            let me = self.handles.me;
            return Err(AdminError::Invalid(format!(
                "this is {me}, not {node}: run the command on the machine with the disk, and give its node's name"
            )));
        }
        let busy = |_| AdminError::Conflict("a restore is already running on this node".to_owned());
        let permit = self.restores.clone().try_acquire_owned().map_err(busy)?;
        let ((lines, receiver), progress) = (mpsc::channel(AT_ONCE), Arc::<Progress>::default());
        let (stop, (writes, total)) = (self.handles.tasks.stop().clone(), Default::default());
        let restoring =
            Restoring { backups: self, by, lines: lines.clone(), progress: progress.clone(), writes, total };
        on_own_thread(async move || {
            let work = async {
                let result = restoring.run(&target, request).await;
                drop(permit);
                let stopped = |error: Error| BackupRestoreLine::Stopped { problem: error.to_string() };
                lines.send(result.map_or_else(stopped, BackupRestoreLine::Total)).await
            };
            tokio::select! {
                _ = stop.run_until_cancelled(Box::pin(work)) => {}
                () = lines.closed() => {}
            }
        });
        Ok(Box::pin(SyncStream::new(stream::unfold(
            (receiver, progress),
            async |(mut receiver, progress)| {
                let line = timeout(PROGRESS_EVERY, receiver.recv()).await.unwrap_or_else(|_| {
                    let [done, total] =
                        [&progress.done, &progress.total].map(|number| number.load(Ordering::Relaxed));
                    Some(BackupRestoreLine::Progress { done, total })
                });
                Some((line?, (receiver, progress)))
            },
        ))))
    }
}

impl Restoring {
    async fn run(
        mut self,
        target: &Target,
        BackupRestore { secrets, snapshot, .. }: BackupRestore,
    ) -> Result<BackupRestored> {
        let backups = self.backups.clone();
        let began = wall_clock();
        backups.past.sync_with_majority().await.map_err(failed)?;
        let options = Options {
            backup_dirs: backups.backup_dirs.clone(),
            credentials: secrets.s3,
            may_create: false,
            throttle: None,
            progress: self.progress.clone(),
            cancel: CancellationToken::new(),
        };
        let io = Connection::open(target, options).await?;
        let repository = Repository::open(&io, backups.client("restore")?, &secrets.password, None).await?;
        let mut reading = Reading::open(&repository, snapshot.as_deref()).await?;
        self.progress.total.store(reading.bytes, Ordering::Relaxed);
        if !reading.is_complete {
            let problem = "it lacks files that were unreadable when it was taken: add them from an older one with --snapshot";
            self.fail(format!("snapshot {}", reading.id.short()), problem).await;
        }
        let settings = Box::pin(self.read_settings(&mut reading)).await?;
        while let Some(next) = reading.next().await? {
            match next {
                Ok(file) => self.write(&mut reading, file).await?,
                Err(SkippedFile { name, problem }) => self.fail(name, problem).await,
            }
        }
        self.settle(0).await?;
        let settings = Box::pin(backups.import_settings(settings)).await.map_err(failed)?;
        Box::pin(backups.renew_references(began)).await.map_err(failed)?;
        Ok(BackupRestored { snapshot: reading.id.short(), time: reading.time, settings, ..self.total })
    }

    async fn read_settings(&mut self, reading: &mut Reading<'_>) -> Result<Settings> {
        let mut settings = Settings::default();
        match reading.settings().await {
            Err(error @ Error::Damaged(_)) => self.fail("keys, quotas and policies", error).await,
            bytes => settings = minicbor::decode(&bytes?).map_err(failed)?,
        }
        let taken = self.backups.taken_names(&settings).await.map_err(failed)?;
        for name in taken {
            let problem =
                "another user has or had this name, so the old password, devices and keys do not come back";
            self.fail(format!("user {name}"), problem).await;
        }
        Ok(if reading.is_own { settings.without_expiry() } else { settings })
    }

    async fn write(&mut self, reading: &mut Reading<'_>, file: File) -> Result<()> {
        if let Some(existing) = self.backups.names.local_head(&file.name).await.map_err(failed)? {
            return self.repair(reading, &existing, &file).await;
        }
        let File { name, is_in_place, size, content_type, attributes, content } = file;
        self.settle(if size > SMALL { 1 } else { AT_ONCE }).await?;
        let role = Label::read(&attributes).filter(|_| is_in_place).map(Role::Reinstated).unwrap_or_default();
        let (blobs, receiver) = mpsc::channel(1);
        let request = WriteRequest {
            name: name.clone(),
            pieces: vec![Piece::Announced(size, body(receiver, size))],
            description: Some(Description { content_type, attributes }),
            precondition: Precondition::Absent,
            durability: Durability::Quorum,
            sums: None,
        };
        let (writer, options) = (
            self.backups.writer.clone(),
            writer::Options { by: self.by.clone(), role, ..Default::default() },
        );
        let write = self.backups.writer.detached(async move { writer.write(request, options).await });
        for id in content {
            let blob = match reading.read(id).await {
                Err(error @ Error::Damaged(_)) => {
                    self.fail(name, error).await;
                    return Ok(());
                }
                blob => blob?,
            };
            self.progress.done.fetch_add(blob.len() as u64, Ordering::Relaxed);
            if blobs.send(blob.into()).await.is_err() {
                break;
            }
        }
        self.writes.push_back((name, write));
        Ok(())
    }

    /// Checks the file that has this name already, and repairs it if it has the backup's content.
    async fn repair(&mut self, reading: &mut Reading<'_>, existing: &Version, file: &File) -> Result<()> {
        let outcome = Box::pin(self.backups.repair(reading, existing, file)).await;
        self.progress.done.fetch_add(file.size, Ordering::Relaxed);
        match outcome {
            Ok(Outcome::Intact) => self.total.unchanged += u64::from(!file.name.is_folder()),
            Ok(Outcome::Repaired) => self.total.restored += u64::from(!file.name.is_folder()),
            Ok(Outcome::Unreadable(error)) => self.fail(&file.name, error).await,
            Ok(Outcome::Different) => self.fail(&file.name, EXISTS).await,
            Err(error @ Error::Damaged(_)) => self.fail(&file.name, error).await,
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Waits for the oldest writes, until at most `left` remain.
    async fn settle(&mut self, left: usize) -> Result<()> {
        while self.writes.len() > left
            && let Some((name, write)) = self.writes.pop_front()
        {
            match write.await {
                Ok(_) => self.total.restored += u64::from(!name.is_folder()),
                Err(WriteError::PreconditionFailed { .. }) => self.fail(name, EXISTS).await,
                Err(
                    error
                    @ (WriteError::Body(_) | WriteError::OverQuota(_) | WriteError::InvalidAttribute(_)),
                ) => self.fail(name, error).await,
                Err(error) => return Err(failed(anyhow::Error::new(error).context(format!("write {name}")))),
            }
        }
        Ok(())
    }

    async fn fail(&mut self, name: impl ToString, problem: impl ToString) {
        self.total.failed += 1;
        // If the client has gone, the restore is about to be dropped.
        let _ = self
            .lines
            .send(BackupRestoreLine::Failed(SkippedFile {
                name: name.to_string(),
                problem: problem.to_string(),
            }))
            .await;
    }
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
