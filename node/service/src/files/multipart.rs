//! Multipart uploads ([`kepler_records::multipart`]). Any node takes any part, and any node completes the upload by referring
//! to the parts' chunks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::{Durability, MAX_PARTS, NewUpload};
use kepler_base::clock::wall_clock;
use kepler_base::tasks::Tasks;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::history::object_version::{Label, Protection, without_label};
use kepler_records::multipart;
use kepler_records::multipart::{CompleteRequest, OpenUpload, UPLOAD_ATTRIBUTE, UploadId, UploadRecord};
use kepler_records::procedure::Failure;
use kepler_replication::Handles;
use kepler_store::Store;
use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::record;
use kepler_types::record::StoredRecord;
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};
use tracing::warn;

use crate::storage::{Admission, Discards, Names, Options, Procedures, Records, RoomCheck, Storage, Writer};
use crate::{
    ContentPiece, Description, Limits, MissingResource, ReadError, Receipt, SumsLater, WriteError,
    WriteRequest, random,
};

/// Parts that are deleted concurrently.
const DELETE_CONCURRENCY: usize = 8;

/// After this time an unfinished upload is aborted and a completed one forgotten.
const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

/// A multipart upload.
#[derive(Clone, Debug)]
pub struct Upload {
    pub id: UploadId,
    /// The name that the file will have.
    pub name: Name,
    pub content_type: Option<String>,
    pub attributes: Attributes,
    /// When it was started.
    pub created_at: UnixMillis,
    /// The size of its chunks. If every part but the last is a multiple of it, the file gets the CID of a single PUT.
    pub part_bytes: u64,
    /// Its stored parts, if they were asked for.
    pub parts: Vec<UploadPart>,
    /// Whether it has been completed.
    pub complete: bool,
}

/// A stored part of an [`Upload`].
#[derive(Clone, Debug)]
pub struct UploadPart {
    /// Its position, from 1.
    pub number: u32,
    /// Bytes.
    pub size: u64,
    /// Its CID, as if it were a file.
    pub cid: ChunkId,
    /// Its version, which changes when the part is uploaded again.
    pub version: Dot,
    pub created_at: UnixMillis,
    /// The client's checksums.
    pub sums: Option<Sums>,
}

impl From<StoredRecord<UploadRecord>> for Upload {
    fn from(StoredRecord { key, value, written_at, .. }: StoredRecord<UploadRecord>) -> Self {
        Self {
            id: key,
            name: value.name,
            content_type: value.content_type,
            attributes: without_label(value.attributes),
            created_at: written_at,
            part_bytes: value.chunk_size as u64,
            parts: Vec::new(),
            complete: value.receipt.is_some(),
        }
    }
}

pub struct Multipart {
    store: Store,
    tasks: Tasks,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    writer: Arc<Writer>,
    admission: Arc<Admission>,
    room_check: Arc<RoomCheck>,
    discards: Arc<Discards>,
    limits: Limits,
}

impl Multipart {
    pub fn new(storage: &Storage) -> Self {
        let Storage {
            handles,
            names,
            records,
            procedures,
            writer,
            admission,
            room_check,
            discards,
            limits,
            ..
        } = storage.clone();
        let Handles { store, tasks, .. } = handles;
        Self { store, tasks, names, records, procedures, writer, admission, room_check, discards, limits }
    }

    pub async fn begin_upload(
        &self,
        new: NewUpload,
        protection: Option<Protection>,
    ) -> Result<Upload, WriteError> {
        let id = UploadId(random::id()?);
        let NewUpload { name, content_type, mut attributes, size } = new;
        self.admission.admit(&name, None, size.unwrap_or(0)).await?;
        let room_limit = self.room_check.admit(&name, size.unwrap_or(0)).await?;
        // Attributes that were copied from another file may name its upload.
        attributes.remove(UPLOAD_ATTRIBUTE);
        let label = protection.map(|protection| Label { protection, ..Label::default() });
        Label::write(label.as_ref(), &mut attributes)?;
        let upload = UploadRecord {
            name,
            content_type,
            attributes,
            chunk_size: self.writer.chunk_size(),
            oversize: room_limit.and(size),
            is_open_ended: size.is_none(),
            receipt: None,
        };
        self.records.put(&id, &upload, Durability::Quorum).await?;
        self.records.put(&id, &OpenUpload, Durability::Quorum).await?;
        self.upload(&id).await
    }

    pub async fn put_part(
        self: &Arc<Self>,
        id: &UploadId,
        number: u32,
        piece: ContentPiece,
        sums: Option<SumsLater>,
    ) -> Result<UploadPart, WriteError> {
        let this = self.clone();
        let id = *id;
        self.writer.detached(async move { this.store_part(id, number, piece, sums).await }).await
    }

    /// An upload without its parts.
    pub async fn upload(&self, id: &UploadId) -> Result<Upload, WriteError> {
        Ok(self.records.get::<UploadRecord>(id).await?.ok_or_else(|| unknown(*id))?.into())
    }

    async fn is_open(&self, id: &UploadId) -> Result<bool, ReadError> {
        Ok(self.records.get::<OpenUpload>(id).await?.is_some())
    }

    /// An upload with all parts that were acknowledged, since a client may complete it from this list.
    pub async fn parts(&self, id: &UploadId) -> Result<Upload, WriteError> {
        let upload = self.upload(id).await?;
        if self.names.sync().await? != Consistency::Majority {
            return Err(WriteError::NotReady("too few members are reachable to list all parts".to_owned()));
        }
        let parts = self.contents(*id).await?.into_iter().filter_map(|head| {
            let number = head.name.as_str().rsplit('/').next()?.parse().ok()?;
            let content = head.content?;
            let created_at = head.created_at;
            let version = head.dot;
            let sums = Sums::read(&content);
            Some(UploadPart { number, size: content.size, cid: content.root, version, created_at, sums })
        });
        Ok(Upload { parts: parts.collect(), ..upload })
    }

    /// The uploads that can be completed or aborted.
    pub async fn uploads(&self) -> Result<Vec<Upload>, ReadError> {
        self.names.catch_up().await?;
        let mut open = Vec::new();
        for upload in self.records.scan::<UploadRecord>().await?.records {
            if upload.value.receipt.is_none() && self.names.local_head(&upload.key.marker()).await?.is_some()
            {
                open.push(upload.into());
            }
        }
        Ok(open)
    }

    /// Aborts the uploads that have parts, but are [idle](Limits::upload_idle_after). Returns the parts of all uploads. It catches up with the
    /// other members first.
    pub(crate) async fn abort_idle_uploads(self: &Arc<Self>) -> Result<BTreeSet<Dot>, WriteError> {
        let since =
            UnixMillis(wall_clock().0.saturating_sub(self.limits.upload_idle_after.as_millis() as u64));
        let mut all_parts = BTreeSet::new();
        for Upload { id, name, .. } in self.uploads().await? {
            let parts = self.contents(id).await?;
            if bytes_of(&parts) > 0 && parts.iter().all(|part| part.created_at <= since) {
                match self.abort_upload(&id).await {
                    Ok(()) => warn!(%name, "space is short, so an idle upload was aborted"),
                    Err(error) => warn!(%name, %error, "an idle upload could not be aborted"),
                }
            }
            all_parts.extend(parts.iter().map(|part| part.dot));
        }
        Ok(all_parts)
    }

    /// The name of the upload whose parts take the most room, and their bytes.
    pub(crate) async fn largest_upload(&self) -> Result<Option<(Name, u64)>, ReadError> {
        let mut sizes = Vec::new();
        for upload in self.uploads().await? {
            sizes.push((upload.name, bytes_of(&self.contents(upload.id).await?)));
        }
        Ok(sizes.into_iter().max_by_key(|(_, bytes)| *bytes))
    }

    /// Makes a file of the parts. A repeated request gets the same answer from any node.
    pub async fn complete_upload(
        self: &Arc<Self>,
        id: &UploadId,
        request: CompleteRequest,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        let this = self.clone();
        let id = *id;
        self.writer.detached(this.complete(id, request, by)).await
    }

    pub async fn abort_upload(self: &Arc<Self>, id: &UploadId) -> Result<(), WriteError> {
        let this = self.clone();
        let id = *id;
        let aborting = async move {
            let parts = this.contents(id).await?;
            let aborted = this.procedures.run(multipart::abort(id), None).await;
            // An abort that is repeated after an unknown outcome finds the upload gone, and its parts still there.
            if matches!(aborted, Ok(()) | Err(WriteError::NotFound(_))) {
                this.clean_up(id).await;
            }
            if aborted.is_ok() {
                this.discards.discard_parts(id, parts.iter().map(|part| part.dot).collect()).await;
            }
            aborted
        };
        self.writer.detached(aborting).await
    }

    /// Cleans up after the uploads that have ended or expired. The parts of an undecodable upload stay.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        let prefix = record::prefix_of::<UploadRecord>();
        let mut after = None;
        loop {
            // Parts can surface after their record is gone, so the folders are listed and not the records.
            let page = self
                .store
                .catalog()
                .list(prefix.clone(), Some("/".to_owned()), after, self.limits.uploads_at_once)
                .await?;
            let ids = page
                .prefixes
                .iter()
                .filter_map(|folder| record::key_of::<UploadRecord>(&Name::stored(folder).ok()?));
            for id in ids.filter(|id| self.names.looks_after(&id.name())) {
                result = result.and(self.sweep_upload(id).await);
            }
            after = page.next;
            if after.is_none() {
                return result;
            }
        }
    }

    async fn sweep_upload(&self, id: UploadId) -> Result<(), WriteError> {
        let upload = match self.records.get_local::<UploadRecord>(&id).await {
            Err(ReadError::Undecodable(_)) => return Ok(()),
            upload => upload?,
        };
        let is_expired = upload.is_some_and(|upload| upload.age(wall_clock()) > KEPT_FOR);
        let contents = self.contents(id).await?;
        if is_expired || !contents.is_empty() && contents.iter().all(|head| head.name != id.marker()) {
            self.delete_parts(id, is_expired).await?;
        }
        Ok(())
    }

    async fn store_part(
        &self,
        id: UploadId,
        number: u32,
        piece: ContentPiece,
        sums: Option<SumsLater>,
    ) -> Result<UploadPart, WriteError> {
        let upload = self.records.get::<UploadRecord>(&id).await?.ok_or_else(|| unknown(id))?.value;
        if upload.receipt.is_some() {
            return Err(unknown(id));
        }
        let size = if let ContentPiece::Announced(size, _) = piece { Some(size) } else { None };
        self.check_quota(id, &upload.name, number, size).await?;
        if upload.is_open_ended {
            self.room_check.admit_open_ended(size.unwrap_or(0)).await?;
        }
        let room_limit = match upload.oversize {
            Some(bytes) => self.room_check.limit_of_parts(id, bytes).await?,
            None => None,
        };
        if let Some(earlier) = self.names.local_head(&id.part(number)).await? {
            self.discards.note_replaced_part(id, earlier.dot);
        }
        let request = WriteRequest {
            name: id.part(number),
            pieces: vec![piece],
            description: Some(Description::default()),
            precondition: Precondition::None,
            durability: Durability::Quorum,
            sums,
        };
        let options = Options { chunk_size: Some(upload.chunk_size), room_limit, ..Options::default() };
        let written = self.writer.write(request, options).await;
        let Receipt { size, cid, version, created_at, .. } =
            written.inspect_err(|error| self.room_check.note_failure(&upload.name, error))?;
        // Clients abort while parts are under way. If that cannot be told now, the sweep finds the part.
        if let Ok(false) = self.is_open(&id).await {
            self.clean_up(id).await;
            // A completed upload keeps its record.
            if let Err(WriteError::NotFound(_)) = self.upload(&id).await {
                self.discards.discard([version].into()).await;
            }
            return Err(unknown(id));
        }
        Ok(UploadPart { number, size, cid, version, created_at, sums: None })
    }

    /// Refuses a part with which its upload exceeds a quota. The stored parts are added up only if an estimate does not fit.
    async fn check_quota(
        &self,
        id: UploadId,
        name: &Name,
        number: u32,
        size: Option<u64>,
    ) -> Result<(), WriteError> {
        if !self.store.quotas().any() {
            return Ok(());
        }
        if let Some(size) = size
            && self.admission.admit(name, None, size.saturating_mul(number.into())).await.is_ok()
        {
            return Ok(());
        }
        let mut others = self.contents(id).await?;
        others.retain(|part| part.name != id.part(number));
        self.admission.admit(name, None, bytes_of(&others).saturating_add(size.unwrap_or(0))).await.map(drop)
    }

    async fn complete(
        self: Arc<Self>,
        id: UploadId,
        request: CompleteRequest,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        let completed = self.procedures.run(multipart::complete(id, request), by).await;
        let receipt = completed.map_err(name_missing_part)?.receipt;
        let this = self.clone();
        self.tasks.spawn(async move { this.clean_up(id).await });
        Receipt::try_from(receipt).map_err(|error| WriteError::Store(error.into()))
    }

    /// The parts of an upload in this node's catalog, and its marker.
    async fn contents(&self, id: UploadId) -> Result<Vec<Version>, ReadError> {
        let prefix = id.name().to_string();
        let page =
            self.store.catalog().list(prefix.clone(), None, Some(prefix), MAX_PARTS as usize + 1).await?;
        Ok(page.files.into_iter().map(|listed| listed.head).collect())
    }

    /// Deletes the parts of an upload that has ended, or leaves them to the sweep.
    async fn clean_up(&self, id: UploadId) {
        if let Err(error) = self.delete_parts(id, false).await {
            warn!(%error, upload = %id, "deferred the cleanup of an upload's parts");
        }
    }

    /// Deletes the parts of an upload that has ended or `is_expired`.
    async fn delete_parts(&self, id: UploadId, is_expired: bool) -> Result<(), WriteError> {
        let parts =
            stream::iter(self.procedures.run(multipart::clean_up(id, is_expired), None).await?).map(Ok);
        let delete = |part: Name| async move { self.writer.delete_if_present(&part, None).await };
        parts.try_for_each_concurrent(DELETE_CONCURRENCY, delete).await
    }
}

/// Whether a number is that of a part.
pub const fn is_part(number: u32) -> bool {
    number >= 1 && number <= MAX_PARTS
}

fn bytes_of(parts: &[Version]) -> u64 {
    parts.iter().filter_map(|part| part.content.as_ref()).map(|content| content.size).sum()
}

fn unknown(id: UploadId) -> WriteError {
    Failure::NoSuchUpload(id.to_string()).into()
}

/// The only files that a completion reads are its parts.
fn name_missing_part(error: WriteError) -> WriteError {
    let WriteError::Read(ReadError::NotFound(
        MissingResource::Name(name) | MissingResource::Version(name, _),
    )) = &error
    else {
        return error;
    };
    let number = name.as_str().rsplit('/').next().and_then(|number| number.parse().ok());
    number.map_or(error, WriteError::NoSuchPart)
}
