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
mod filling;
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
use kepler_catalog::relocation::Relocation;
use kepler_records::history::object_version::Label;
use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{Time, pinned};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Fate, Moved, Version};
use tokio_util::task::TaskTracker;

pub use self::labels::Role;
pub use self::open_write::Backend;
use self::open_write::{OpenWrite, StoredContent, WriteGrant};
use self::pieces::Pieces;
use crate::common::error::refused;
use crate::storage::admission::Admission;
use crate::storage::bucket_cache::LocalBuckets;
use crate::storage::discards::Discards;
use crate::storage::room_check::{RoomCheck, RoomLimit};
use crate::{ContentPiece, Description, Receipt, Source, SumsLater, WriteError, WriteRequest};

/// The catalog's write side.
pub struct Writer {
    backend: Arc<Backend>,
    space: SpaceAccounting,
    buckets: LocalBuckets,
    chunk_size: usize,
    /// Writes that clients have started; shutdown waits for them.
    in_progress: TaskTracker,
}

/// The parts that grant a write its room, and take it back.
pub struct SpaceAccounting {
    pub admission: Arc<Admission>,
    pub room_check: Arc<RoomCheck>,
    pub discards: Arc<Discards>,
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
    /// The limit of the upload that it is a part of.
    pub room_limit: Option<Arc<RoomLimit>>,
}

/// A request whose sources are found, and to which the rules of its bucket are applied.
struct WritePlan {
    name: Name,
    precondition: Precondition,
    durability: Durability,
    content: PlannedContent,
}

struct PlannedContent {
    pieces: Pieces,
    description: Description,
    sums: Option<SumsLater>,
    /// The pinned date of the file that is copied.
    date: Option<Time>,
}

impl Writer {
    pub fn new(backend: Backend, space: SpaceAccounting, buckets: LocalBuckets, chunk_size: usize) -> Self {
        let in_progress = TaskTracker::new();
        Self { backend: Arc::new(backend), space, buckets, chunk_size, in_progress }
    }

    /// The size into which this node cuts new files.
    pub const fn chunk_size(&self) -> usize {
        self.chunk_size
    }

    /// The present time. This node dates its later writes after it.
    pub fn cutoff_time(&self) -> UnixMillis {
        self.backend.clock.cutoff()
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
        let due = self.backend.answer_due();
        let WritePlan { name, precondition, durability, content } = self.describe(request, &options).await?;
        let source_file = content.pieces.file_read(&name);
        // The deadline of an upload starts with its last byte.
        let due = content.pieces.are_stored().then_some(due);

        let mut grant =
            self.admit(&name, content.pieces.size(), content.pieces.announced(), &options).await?;

        let mut write =
            OpenWrite::begin(&self.backend, &name, precondition, durability, due, options.moved).await?;
        let dot = write.dot();
        let stored = self.store(&mut write, &name, content, &mut grant).await;

        let published = write.publish(stored, source_file, options.by).await;

        drop(grant);
        if let Err(error) = &published {
            self.clean_up(&name, dot, error).await;
        }
        published
    }

    async fn describe(&self, request: WriteRequest, options: &Options) -> Result<WritePlan, WriteError> {
        let WriteRequest { name, pieces, description, precondition, durability, sums } = request;
        let Options { chunk_size, role, .. } = options;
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
        // An edit replaces the version that it read, and nothing newer.
        let precondition = match pieces.version_read(&name) {
            Some(dot) if is_edit && precondition == Precondition::None => Precondition::Head(dot),
            _ => precondition,
        };
        let content = PlannedContent { pieces, description, sums, date };
        Ok(WritePlan { name, precondition, durability, content })
    }

    /// Reserves room in the quotas, and refuses an upload that does not fit the disks.
    async fn admit(
        &self,
        name: &Name,
        size: u64,
        announced: u64,
        options: &Options,
    ) -> Result<WriteGrant, WriteError> {
        let SpaceAccounting { admission, room_check, .. } = &self.space;
        let ends = options.moved.as_ref().map(|moved| &moved.name);
        let reservation = match options.role {
            // Otherwise a bucket at its quota could not delete a current version.
            Role::Reinstated(_) => admission.exempt(name),
            Role::New(_) if options.is_admitted => admission.exempt(name),
            Role::New(_) => admission.admit(name, ends, size).await?,
        };
        let room_limit = match &options.room_limit {
            Some(limit) => Some(limit.clone()),
            None => room_check.admit(name, announced).await?,
        };
        Ok(WriteGrant { reservation, room_check: room_check.clone(), room_limit })
    }

    /// Stores the chunks, and adds the checksums and the date to the attributes.
    async fn store(
        &self,
        write: &mut OpenWrite,
        name: &Name,
        content: PlannedContent,
        grant: &mut WriteGrant,
    ) -> Result<StoredContent, WriteError> {
        let mut stored = write.store(content.pieces, content.description, grant).await?;
        if let Some(sums) = content.sums {
            stored = stored.with_sums(sums).await?;
        }
        if let Some(date) = content.date
            && !name.is_folder()
            && !name.is_system()
        {
            stored.pin_date(date);
        }
        Ok(stored)
    }

    /// Gives back the room of a write that did not fit, and notes an interrupted one.
    async fn clean_up(&self, name: &Name, dot: Dot, error: &WriteError) {
        if error.is_too_large() {
            self.space.room_check.note_failure(name, error);
            self.space.discards.discard([dot].into()).await;
        } else if matches!(error, WriteError::Body(_)) {
            self.space.discards.note_interrupted(dot);
        }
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
        let command = Command::WriteMarker {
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
        self.write(request, Options { moved, by, ..Options::default() }).await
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
