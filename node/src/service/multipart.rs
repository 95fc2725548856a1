//! Multipart uploads. Each part is a file under a name of the store's own, so any node takes any part, and any other
//! completes the upload: that refers to the parts' chunks and moves no bytes.
//!
//! | name | what is there |
//! | --- | --- |
//! | `uploads/ID/` | for which name the upload is and what is said of the file; once it is complete, its receipt |
//! | `uploads/ID/open` | nothing, until the upload is complete or given up |
//! | `uploads/ID/00001` | part 1 |

mod id;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, stream};
use kepler_protocol::access::CallerId;
use kepler_protocol::api::{self, Durability, MAX_PARTS, NewUpload};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Consistency, Precondition};
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_protocol::sums::{self, Sums};
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::{Content, Dot, Moved, Version};
use tokio::time::Instant;
use tracing::{debug, warn};

use self::id::FOLDER;
pub use self::id::{InvalidUploadId, UploadId};
use super::admission::Admission;
use super::members::Members;
use super::names::Names;
use super::writer::{Options, Writer};
use super::{
    ChosenPart, Description, Piece, ReadError, Receipt, Source, SumsLater, WriteError, WriteRequest,
};
use crate::clock::wall_clock;
use crate::replication::Handles;
use crate::store::Store;
use crate::tasks::Tasks;

/// Parts deleted at a time.
const DELETED_AT_ONCE: usize = 8;

/// What is not complete after this is given up, and what is complete forgotten.
const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

/// For how long completing is begun anew while others are at the same.
const TRIED_FOR: Duration = Duration::from_secs(5);

/// Keys of the attributes of an upload.
const NAME: &str = "name";
const ATTRIBUTES: &str = "attributes";
const CHUNK_SIZE: &str = "chunk-size";
const RECEIPT: &str = "receipt";

/// The attribute by which a file says of which upload it is.
const UPLOAD: &str = "kepler.upload";

/// A multipart upload.
#[derive(Clone, Debug)]
pub struct Upload {
    /// Its id.
    pub id: UploadId,
    /// The name that the file will have.
    pub name: Name,
    /// The file's MIME type.
    pub content_type: Option<String>,
    /// The file's attributes.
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
    /// When it was stored.
    pub created_at: UnixMillis,
    /// The client's checksums.
    pub sums: Option<Sums>,
}

/// What is kept under the name of an upload.
struct Record {
    version: Version,
    name: Name,
    description: Description,
    chunk_size: usize,
    /// Once it is complete.
    receipt: Option<Receipt>,
}

/// What a file is made of that was uploaded in parts.
struct MadeOf {
    parts: Vec<ChosenPart>,
    sums: Option<Sums>,
    by: Option<CallerId>,
}

impl Record {
    fn read(version: Version) -> Option<Self> {
        let content = version.content.clone()?;
        let text = |key: &str| std::str::from_utf8(content.attributes.get(key)?).ok();
        let attributes = minicbor::decode(content.attributes.get(ATTRIBUTES)?).ok()?;
        Some(Self {
            name: text(NAME)?.parse().ok()?,
            description: Description { content_type: content.content_type.clone(), attributes },
            chunk_size: text(CHUNK_SIZE)?.parse().ok()?,
            receipt: content
                .attributes
                .get(RECEIPT)
                .and_then(|json| serde_json::from_slice::<api::Receipt>(json).ok()?.try_into().ok()),
            version,
        })
    }

    fn shown(&self, id: &UploadId, parts: Vec<UploadPart>) -> Upload {
        Upload {
            id: id.clone(),
            name: self.name.clone(),
            content_type: self.description.content_type.clone(),
            attributes: self.description.attributes.clone(),
            created_at: self.version.created_at,
            part_bytes: self.chunk_size as u64,
            parts,
            complete: self.receipt.is_some(),
        }
    }
}

/// No such upload.
fn unknown(id: &UploadId) -> String {
    format!("upload {id}")
}

/// Multipart uploads, through any nodes.
pub struct Multipart {
    store: Store,
    tasks: Tasks,
    names: Arc<Names>,
    writer: Arc<Writer>,
    members: Arc<Members>,
    admission: Arc<Admission>,
}

impl Multipart {
    pub fn new(
        handles: &Handles,
        names: Arc<Names>,
        writer: Arc<Writer>,
        members: Arc<Members>,
        admission: Arc<Admission>,
    ) -> Self {
        let Handles { store, tasks, .. } = handles.clone();
        Self { store, tasks, names, writer, members, admission }
    }

    pub async fn begin_upload(&self, new: NewUpload) -> Result<Upload, WriteError> {
        let id = UploadId::draw().map_err(WriteError::Store)?;
        let NewUpload { name, content_type, mut attributes, size } = new;
        self.admission.admit(&name, None, size.unwrap_or(0)).await?;
        // That of the file that they were copied from.
        attributes.remove(UPLOAD);
        let mut kept = Attributes::default();
        let fields = [
            (NAME, name.as_str().as_bytes().to_vec()),
            (ATTRIBUTES, minicbor::to_vec(&attributes).expect("writing to memory cannot fail")),
            (CHUNK_SIZE, self.writer.chunk_size().to_string().into_bytes()),
        ];
        for (key, value) in fields {
            kept.insert(key, value)?;
        }
        self.writer
            .write_attributes(id.name(), content_type, kept, Precondition::None, Durability::Quorum, None)
            .await?;
        self.writer
            .write_attributes(
                id.open(),
                None,
                Attributes::default(),
                Precondition::None,
                Durability::Quorum,
                None,
            )
            .await?;
        let upload = self.begun(&id).await?;
        Ok(upload.shown(&id, Vec::new()))
    }

    pub async fn put_part(
        self: &Arc<Self>,
        id: &UploadId,
        number: u32,
        piece: Piece,
        sums: Option<SumsLater>,
    ) -> Result<UploadPart, WriteError> {
        let (this, id) = (self.clone(), id.clone());
        self.writer.detached(async move { this.store_part(&id, number, piece, sums).await }).await
    }

    pub async fn upload(&self, id: &UploadId) -> Result<Upload, WriteError> {
        Ok(self.begun(id).await?.shown(id, Vec::new()))
    }

    pub async fn parts(&self, id: &UploadId) -> Result<Upload, WriteError> {
        let upload = self.begun(id).await?;
        // Whoever completes an upload by this counts on it.
        if self.names.sync().await? != Consistency::Majority {
            return Err(WriteError::NotReady("too few members are reachable to list all parts".to_owned()));
        }
        let prefix = id.name().as_str().to_owned();
        let (mut parts, mut after) = (Vec::new(), Some(prefix.clone()));
        while let Some(last) = after {
            let page = self.store.catalog().list(prefix.clone(), None, Some(last), 1000).await?;
            parts.extend(page.files.into_iter().filter_map(|listed| {
                let content = listed.head.content?;
                let number = listed.head.name.as_str().rsplit('/').next()?.parse().ok()?;
                let (created_at, version) = (listed.head.created_at, listed.head.dot);
                let sums = Sums::read(&content);
                Some(UploadPart { number, size: content.size, cid: content.root, version, created_at, sums })
            }));
            after = page.next;
        }
        Ok(upload.shown(id, parts))
    }

    pub async fn uploads(&self) -> Result<Vec<Upload>, ReadError> {
        self.names.sync().await?;
        let mut uploads = Vec::new();
        for (id, upload) in self.known_uploads().await.map_err(ReadError::Store)? {
            if upload.receipt.is_none() {
                uploads.push(upload.shown(&id, Vec::new()));
            }
        }
        Ok(uploads)
    }

    /// Asked for twice, at whichever nodes, it answers the same: the file says of which upload it is, and the upload keeps the
    /// receipt.
    pub async fn complete_upload(
        self: &Arc<Self>,
        id: &UploadId,
        parts: Vec<ChosenPart>,
        sums: Option<Sums>,
        precondition: Precondition,
        durability: Durability,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        let (this, id) = (self.clone(), id.clone());
        let made_of = MadeOf { parts, sums, by };
        self.writer
            .detached(async move { this.complete(&id, &made_of, precondition, durability).await })
            .await
    }

    pub async fn abort_upload(self: &Arc<Self>, id: &UploadId) -> Result<(), WriteError> {
        let (this, id) = (self.clone(), id.clone());
        self.writer
            .detached(async move {
                // Of this and completing it one succeeds.
                let gone = || WriteError::NotFound(unknown(&id));
                let (open, _) = match this.names.survivor(&id.open(), None, Consistency::Majority).await {
                    Err(ReadError::NotFound(_)) => return Err(gone()),
                    found => found?,
                };
                let open_still = Precondition::Head(open.dot);
                let ended = this.writer.delete(&open.name, None, open_still, Durability::Quorum, None).await;
                ended.map_err(|error| match error {
                    WriteError::NotFound(_) | WriteError::PreconditionFailed { .. } => gone(),
                    error => error,
                })?;
                this.drop_parts(&id).await;
                this.writer.delete_if_present(&id.name(), None).await
            })
            .await
    }

    async fn store_part(
        &self,
        id: &UploadId,
        number: u32,
        piece: Piece,
        sums: Option<SumsLater>,
    ) -> Result<UploadPart, WriteError> {
        let upload = self.begun(id).await?;
        if upload.receipt.is_some() {
            return Err(WriteError::NotFound(unknown(id)));
        }
        let request = WriteRequest {
            name: id.part(number),
            pieces: vec![piece],
            description: Some(Description::default()),
            precondition: Precondition::None,
            durability: Durability::Quorum,
            sums,
        };
        let options = Options { chunk_size: Some(upload.chunk_size), ..Options::default() };
        let receipt = self.writer.write(request, options).await?;
        let Receipt { size, cid, version, created_at, .. } = receipt;
        Ok(UploadPart { number, size, cid, version, created_at, sums: None })
    }

    async fn complete(
        self: &Arc<Self>,
        id: &UploadId,
        made_of: &MadeOf,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<Receipt, WriteError> {
        let begun = Instant::now();
        loop {
            let upload = self.begun(id).await?;
            if let Some(receipt) = upload.receipt {
                return Ok(receipt);
            }
            let open = match self.names.survivor(&id.open(), None, Consistency::Majority).await {
                Ok((open, _)) => open,
                // It is complete, or was given up.
                Err(ReadError::NotFound(_)) => {
                    let receipt = self.completed(id, &upload, durability).await?;
                    return receipt.ok_or_else(|| WriteError::NotFound(unknown(id)));
                }
                Err(error) => return Err(error.into()),
            };
            let moved = Moved { name: open.name, dot: open.dot, tickets: BTreeMap::new() };
            match self.publish_parts(id, &upload, made_of, precondition, durability, moved).await {
                Ok(receipt) => {
                    self.note_completed(id, upload, &receipt).await;
                    return Ok(receipt);
                }
                // Somebody else was first, or is at it.
                Err(WriteError::NotFound(_)) => {}
                Err(WriteError::NoQuorum { .. }) if begun.elapsed() < TRIED_FOR => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Keeps the receipt for whoever asks again, and deletes the parts.
    async fn note_completed(self: &Arc<Self>, id: &UploadId, upload: Record, receipt: &Receipt) {
        let mut kept = upload.version.content.map(|content| content.attributes).unwrap_or_default();
        let json =
            serde_json::to_vec(&api::Receipt::from(receipt.clone())).expect("a receipt is text and numbers");
        if let Err(error) = kept.insert(RECEIPT, json) {
            debug!(%error, "could not save the receipt of a completed upload; the file records its upload id");
        }
        // Where it was forgotten meanwhile it stays so.
        let still = Precondition::Head(upload.version.dot);
        let content_type = upload.description.content_type;
        if let Err(error) =
            self.writer.write_attributes(id.name(), content_type, kept, still, Durability::Quorum, None).await
        {
            debug!(%error, "could not mark an upload as completed; the file records its upload id");
        }
        let (this, id) = (self.clone(), id.clone());
        self.tasks.spawn(async move { this.drop_parts(&id).await });
    }

    /// The receipt of the file that an upload became: it is there, or was replaced or deleted since.
    async fn completed(
        &self,
        id: &UploadId,
        upload: &Record,
        durability: Durability,
    ) -> Result<Option<Receipt>, WriteError> {
        let is_it = |content: &Content| content.attributes.get(UPLOAD) == Some(id.to_string().as_bytes());
        let head = match self.names.survivor(&upload.name, None, Consistency::Majority).await {
            Err(ReadError::NotFound(_)) => None,
            found => Some(found?.0),
        };
        if let Some(head) = head.filter(|head| head.content.as_ref().is_some_and(is_it)) {
            return Ok(Some(self.writer.receipt_of(&head, durability)));
        }
        let replaced = self.members.replaced(&upload.name).await.into_iter().find(|one| is_it(&one.content));
        let version = replaced.map(|one| one.into_version(&upload.name));
        Ok(version.map(|version| self.writer.receipt_of(&version, durability)))
    }

    /// Writes the file. In the same step the upload is not open any more: of two who complete it, or one who completes it and
    /// one who gives it up, one does.
    async fn publish_parts(
        &self,
        id: &UploadId,
        upload: &Record,
        made_of: &MadeOf,
        precondition: Precondition,
        durability: Durability,
        open: Moved,
    ) -> Result<Receipt, WriteError> {
        let Description { content_type, mut attributes } = upload.description.clone();
        attributes.remove(sums::UPLOAD_CHECKSUM);
        attributes.insert(UPLOAD, id.to_string())?;
        let pieces = made_of
            .parts
            .iter()
            .map(|(number, version)| Piece::Whole(Source::Name(id.part(*number), *version)));
        let sums = made_of.sums.clone().map(|sums| Box::pin(std::future::ready(Some(sums))) as SumsLater);
        let request = WriteRequest {
            name: upload.name.clone(),
            pieces: pieces.collect(),
            description: Some(Description { content_type, attributes }),
            precondition,
            durability,
            sums,
        };
        let options =
            Options { chunk_size: Some(upload.chunk_size), moved: Some(open), by: made_of.by.clone() };
        self.writer.write(request, options).await.map_err(|error| match error {
            WriteError::Read(ReadError::NotFound(name)) => {
                // The name is followed by the version, if one was asked for.
                let number = name.rsplit('/').next().and_then(|end| end.split(' ').next()?.parse().ok());
                number.map_or(ReadError::NotFound(name).into(), WriteError::NoSuchPart)
            }
            error => error,
        })
    }

    async fn begun(&self, id: &UploadId) -> Result<Record, WriteError> {
        let found = self.names.survivor(&id.name(), None, Consistency::Majority).await;
        let (version, _) = found.map_err(|error| match error {
            ReadError::NotFound(_) => WriteError::NotFound(unknown(id)),
            error => error.into(),
        })?;
        Record::read(version).ok_or_else(|| WriteError::NotFound(unknown(id)))
    }

    /// The uploads that this node knows, also those that were complete within the last week.
    async fn known_uploads(&self) -> anyhow::Result<Vec<(UploadId, Record)>> {
        let folder = Name::system(FOLDER)?.to_string();
        let (mut known, mut after) = (Vec::new(), None);
        loop {
            let page = self.store.catalog().list(folder.clone(), Some("/".to_owned()), after, 1000).await?;
            for prefix in page.prefixes {
                let Ok(id) = prefix[folder.len()..].trim_end_matches('/').parse::<UploadId>() else {
                    continue;
                };
                let survivors = self.store.catalog().survivors(&id.name()).await?;
                let head = kepler_protocol::version::head(survivors.iter().map(|s| &s.version));
                known.extend(head.cloned().and_then(Record::read).map(|upload| (id, upload)));
            }
            after = page.next;
            if after.is_none() {
                return Ok(known);
            }
        }
    }

    /// Deletes the parts of an upload, as far as this node knows them.
    async fn drop_parts(&self, id: &UploadId) {
        let prefix = id.name().as_str().to_owned();
        loop {
            let page = self.store.catalog().list(prefix.clone(), None, Some(prefix.clone()), 1000).await;
            let names: Vec<Name> =
                page.map(|page| page.files.into_iter().map(|l| l.head.name).collect()).unwrap_or_default();
            if names.is_empty() {
                return;
            }
            let deleting = names.into_iter().map(|name| {
                let writer = self.writer.clone();
                async move { writer.delete_if_present(&name, None).await }
            });
            let deleted: Vec<_> = stream::iter(deleting).buffer_unordered(DELETED_AT_ONCE).collect().await;
            if let Some(Err(error)) = deleted.into_iter().find(Result::is_err) {
                warn!(%error, upload = %id, "deferred the cleanup of an upload's parts");
                return;
            }
        }
    }

    /// Gives up what nobody has completed for a week, and forgets what was completed: whoever is the first of an upload's
    /// home replicas does it.
    pub async fn sweep(&self) {
        let Ok(known) = self.known_uploads().await else { return };
        for (id, upload) in known {
            let age = Duration::from_millis(wall_clock().0.saturating_sub(upload.version.created_at.0));
            if !self.names.looks_after(&id.name()) {
                continue;
            }
            if age > KEPT_FOR || upload.receipt.is_some() {
                self.drop_parts(&id).await;
            }
            if age > KEPT_FOR
                && let Err(error) = self.writer.delete_if_present(&id.name(), None).await
            {
                warn!(%error, upload = %id, "deferred the cleanup of an expired upload");
            }
        }
    }
}

/// Whether a number is that of a part.
pub const fn is_part(number: u32) -> bool {
    number >= 1 && number <= MAX_PARTS
}
