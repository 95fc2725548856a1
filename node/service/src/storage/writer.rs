//! Writes, moves and deletes versions. Every change of a name passes through here.
//!
//! | module | job |
//! | --- | --- |
//! | `pieces` | cuts a request's pieces into leaves |
//! | `originals` | finds stored files that a write copies from, and adds references to their chunks |
//! | `labels` | the S3 version id and object lock of a write |
//! | `clock` | the time of a write |
//! | `open_write` | one write from its dot to its publication |

mod clock;
mod labels;
mod open_write;
mod originals;
mod pieces;

use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use kepler_api as api;
use kepler_api::Durability;
use kepler_catalog::command::{Command, Outcome, Precondition};
use kepler_catalog::relocation::{Relocation, needs_two_steps};
use kepler_records::history::object_version::Label;
use kepler_replication::Handles;
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::chunks::Chunks;
use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::pinned;
use kepler_types::level;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Fate, Moved, Version};
use tokio::sync::Notify;
use tokio_util::task::TaskTracker;

use self::clock::Clock;
pub use self::labels::Role;
use self::open_write::{Backend, OpenWrite};
use self::originals::Originals;
use self::pieces::Pieces;
use crate::common::error::refused;
use crate::storage::admission::Admission;
use crate::storage::bucket_cache::LocalBuckets;
use crate::storage::discards::Discards;
use crate::storage::names::Names;
use crate::storage::room_check::RoomCheck;
use crate::{ContentPiece, Receipt, Source, WriteError, WriteRequest};

/// The catalog's write side.
pub struct Writer {
    backend: Arc<Backend>,
    names: Arc<Names>,
    admission: Arc<Admission>,
    room_check: Arc<RoomCheck>,
    discards: Arc<Discards>,
    buckets: LocalBuckets,
    chunk_size: usize,
    /// Writes that clients have started; shutdown waits for them.
    in_progress: TaskTracker,
}

/// What the services add to a client's [`WriteRequest`].
#[derive(Default)]
pub struct Options {
    /// The size of new chunks, if it is not this node's setting.
    pub chunk_size: Option<usize>,
    /// A version of another name that ends in the same step.
    pub moved: Option<Moved>,
    /// The caller to record in the version; `None` for the store's own bookkeeping.
    pub by: Option<CallerId>,
    /// What the write is to S3.
    pub role: Role,
    /// Whether room in the quotas was reserved for it already.
    pub is_admitted: bool,
}

impl Writer {
    #[allow(clippy::too_many_arguments)]
    pub fn new(
        handles: &Handles,
        catalog: CatalogHandle,
        chunks: Chunks,
        names: Arc<Names>,
        buckets: LocalBuckets,
        admission: Arc<Admission>,
        room_check: Arc<RoomCheck>,
        discards: Arc<Discards>,
        chunk_size: usize,
        queue_grew: Arc<Notify>,
    ) -> Self {
        let originals = Arc::new(Originals::new(names.clone(), chunks.clone(), handles.store.clone()));
        let clock = Clock::default();
        let backend = Backend { handles: handles.clone(), catalog, chunks, originals, queue_grew, clock };
        let in_progress = TaskTracker::new();
        Self {
            backend: Arc::new(backend),
            names,
            admission,
            room_check,
            discards,
            buckets,
            chunk_size,
            in_progress,
        }
    }

    /// The size into which this node cuts new files.
    pub const fn chunk_size(&self) -> usize {
        self.chunk_size
    }

    /// The present time. This node dates its later writes after it.
    pub fn mark_time(&self) -> UnixMillis {
        self.backend.clock.mark()
    }

    /// The settings of buckets that this node's writes follow.
    pub const fn buckets(&self) -> &LocalBuckets {
        &self.buckets
    }

    /// Runs `write` in a task of its own, so that a client that disconnects cannot interrupt it between two steps.
    pub fn detached<T: Send + 'static>(
        &self,
        write: impl Future<Output = Result<T, WriteError>> + Send + 'static,
    ) -> BoxFuture<'static, Result<T, WriteError>> {
        self.in_progress.spawn(write.boxed()).map(|joined| joined?).boxed()
    }

    /// Waits for all [`Writer::detached`] writes.
    pub async fn finish_writes(&self) {
        self.in_progress.close();
        self.in_progress.wait().await;
    }

    /// Writes a file. Chunks that are already stored get their new reference before the version is published, so garbage
    /// collection of their old file cannot remove them.
    pub fn write(
        &self,
        request: WriteRequest,
        options: Options,
    ) -> BoxFuture<'_, Result<Receipt, WriteError>> {
        // The future is large, and is part of almost every operation's.
        self.write_unboxed(request, options).boxed()
    }

    async fn write_unboxed(&self, request: WriteRequest, options: Options) -> Result<Receipt, WriteError> {
        let WriteRequest { name, pieces, description, precondition, durability, sums } = request;
        let Options { chunk_size, moved, by, role, is_admitted } = options;
        let due = self.backend.answer_due();
        let is_edit = pieces.iter().any(
            |piece| matches!(piece, ContentPiece::Part { from: Source::Name(from, None), .. } if *from == name),
        );
        let chunk_size = chunk_size.unwrap_or(self.chunk_size);
        let pieces = Pieces::find(&self.backend.originals, pieces, chunk_size).await?;
        let mut description = description.unwrap_or_else(|| pieces.description());
        // A copy's date is pinned last, so that it takes no room from the label or the checksums.
        let date = match pieces.whole_source() {
            Some(_) => pinned::remove(&mut description.attributes),
            None => None,
        };
        let (label, durability) = role.label(&name, durability, &self.buckets).await?;
        Label::write(label.as_ref(), &mut description.attributes)?;
        if name.is_folder() || name.is_system() || !description.attributes.is_empty() || moved.is_some() {
            self.names.requires(level::FOLDERS).await?;
        }
        // An edit replaces the version that it read, and nothing newer.
        let precondition = match pieces.version_read(&name) {
            Some(dot) if is_edit && precondition == Precondition::None => Precondition::Head(dot),
            _ => precondition,
        };
        let source_file = pieces.file_read(&name);
        let ends = moved.as_ref().map(|moved| &moved.name);
        let mut admitted = match role {
            // Otherwise a bucket at its quota could not delete a current version.
            Role::Reinstated(_) => self.admission.exempt(&name),
            Role::New(_) if is_admitted => self.admission.exempt(&name),
            Role::New(_) => self.admission.admit(&name, ends, pieces.size()).await?,
        };
        self.room_check.admit(&name, pieces.announced()).await?;
        // The deadline of an upload starts with its last byte.
        let due = pieces.are_stored().then_some(due);
        let mut write = OpenWrite::begin(&self.backend, &name, precondition, durability, due, moved).await?;
        let stored = write.store(pieces, description, &mut admitted).await;
        let mut stored = match (stored, sums) {
            (Ok(stored), Some(sums)) => stored.with_sums(sums).await,
            (stored, _) => stored,
        };
        if let Ok(stored) = &mut stored
            && let Some(date) = date
            && self.can_pin_date(&name)
        {
            stored.pin_date(date);
        }
        let dot = write.dot();
        let result = write.finish(stored, source_file, by).await;
        drop(admitted);
        match &result {
            Err(error) if error.is_too_large() => {
                self.room_check.note_failure(&name, error);
                self.discards.discard([dot].into()).await;
            }
            Err(WriteError::Body(_)) => self.discards.note_interrupted(dot),
            _ => {}
        }
        result
    }

    /// Whether `name` is a user's file, and no member is known to predate pinned dates.
    fn can_pin_date(&self, name: &Name) -> bool {
        let mut levels = self.names.announced_levels().into_iter().flatten();
        !name.is_folder() && !name.is_system() && levels.all(|announced| announced >= level::PINNED_DATES)
    }

    /// Deletes a name, or only its surviving version `version`.
    pub async fn delete(
        &self,
        name: &Name,
        version: Option<Dot>,
        precondition: Precondition,
        durability: Durability,
        by: Option<CallerId>,
    ) -> Result<(), WriteError> {
        let created_at = self.backend.clock.now();
        let command =
            Command::Delete { name: name.clone(), version, precondition, durability, created_at, by };
        match self.backend.catalog.command(command).await? {
            Outcome::Published { .. } => Ok(()),
            other => Err(refused(other, name)),
        }
    }

    /// Deletes a name, even if it has no live version, with a delete marker that stays as a past version. Turns history on.
    pub async fn mark_deleted(
        &self,
        name: &Name,
        attributes: Attributes,
        precondition: Precondition,
        by: Option<CallerId>,
    ) -> Result<Version, WriteError> {
        self.names.requires_history().await?;
        let command = Command::Mark {
            name: name.clone(),
            attributes,
            precondition,
            created_at: self.backend.clock.now(),
            by,
        };
        match self.backend.catalog.command(command).await? {
            Outcome::Published { version, .. } => Ok(version),
            other => Err(refused(other, name)),
        }
    }

    /// Ends at most [`MAX_ENDED`](kepler_types::version::MAX_ENDED) past versions in one write. Turns history on.
    pub async fn end_past(&self, dots: Vec<Dot>, fate: Fate, by: Option<CallerId>) -> Result<(), WriteError> {
        self.names.requires_history().await?;
        match self
            .backend
            .catalog
            .command(Command::End { dots, fate, created_at: self.backend.clock.now(), by })
            .await?
        {
            Outcome::Published { .. } => Ok(()),
            other => Err(refused(other, &Name::system("history/")?)),
        }
    }

    /// Deletes a name; it is no error if there is none.
    pub async fn delete_if_present(&self, name: &Name, by: Option<CallerId>) -> Result<(), WriteError> {
        match self.delete(name, None, Precondition::None, Durability::Quorum, by).await {
            Err(WriteError::NotFound(_)) => Ok(()),
            done => done,
        }
    }

    /// Moves the version that was read, and not what its name has by now. [`WriteError::NotFound`] means that the version has
    /// been superseded since, and nothing was changed.
    pub async fn relocate(
        &self,
        Relocation { version, durability, moved }: Relocation,
        to: Name,
        precondition: Precondition,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        let pieces = vec![ContentPiece::Whole(Source::Version(Box::new(version)))];
        let request =
            WriteRequest { name: to, pieces, description: None, precondition, durability, sums: None };
        match moved {
            Some(moved) if needs_two_steps(self.names.announced_levels()) => {
                self.copy_then_delete(request, moved, by).await
            }
            moved => self.write(request, Options { moved, by, ..Options::default() }).await,
        }
    }

    /// Moves a file in two steps, for a cluster with a member that predates atomic moves. The old name is deleted only once
    /// a majority has the new one, so a failure in between leaves the file under both names, never under none.
    async fn copy_then_delete(
        &self,
        copy: WriteRequest,
        moved: Moved,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        // Unlike an atomic move, the copy would succeed for a version that was deleted since it was listed.
        if self.names.survivors(&moved.name).await?.iter().all(|version| version.dot != moved.dot) {
            return Err(WriteError::NotFound((&moved.name).into()));
        }
        let durability = copy.durability;
        let receipt = self.write(copy, Options { by: by.clone(), ..Options::default() }).await?;
        match self.delete(&moved.name, Some(moved.dot), Precondition::None, durability, by).await {
            Ok(()) | Err(WriteError::NotFound(_)) => Ok(receipt),
            // The copy exists, so no error may say that nothing was changed.
            Err(WriteError::NoQuorum { answered, needed } | WriteError::Unknown { answered, needed, .. }) => {
                Err(WriteError::Unknown { version: receipt.version, answered, needed })
            }
            Err(cause) => Err(WriteError::HalfMoved {
                version: receipt.version,
                from: moved.name,
                cause: Box::new(cause),
            }),
        }
    }

    /// The receipt of a version that a majority already has.
    pub fn receipt_of(&self, version: &Version, durability: Durability) -> Receipt {
        let (voters, majority) = self.backend.replicas();
        let wanted = voters.min(self.backend.copies());
        let acked = majority.min(wanted / 2 + 1);
        let replicas = api::Replicas { wanted, acked, nodes: Vec::new(), queued: Vec::new(), coded: None };
        Receipt::new(version, durability, replicas)
    }
}
