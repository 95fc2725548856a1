//! Uploads in parts. Each part is a file under a name of the store's own, so any node takes any part, and any other
//! completes the upload: that refers to the parts' chunks and moves no bytes.
//!
//! | name | what is there |
//! | --- | --- |
//! | `uploads/ID/` | for which name the upload is and what is said of the file; once it is complete, its receipt |
//! | `uploads/ID/open` | nothing, until the upload is complete or given up |
//! | `uploads/ID/00001` | part 1 |

mod id;
mod left;

use std::collections::BTreeMap;
use std::time::Duration;

use kepler_protocol::api::{self, Durability, MAX_PARTS, NewUpload, UploadPart};
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::{Command, Consistency, Outcome, Precondition};
use kepler_protocol::name::Name;
use kepler_protocol::sums::{self, Sums};
use kepler_protocol::version::{Content, Moved, Version};
use tokio::time::Instant;
use tracing::debug;

pub use self::id::{InvalidUploadId, UploadId, draw_id};
use super::{
    ChosenPart, Description, Piece, ReadError, Service, Source, SumsLater, Uploads, WriteError, WriteRequest,
};

/// What is not complete after this is given up, and what is complete forgotten.
const KEPT_FOR: Duration = Duration::from_secs(7 * 86_400);

/// For how long completing is begun anew while others are at the same.
pub(super) const TRIED_FOR: Duration = Duration::from_secs(5);

/// Keys of the attributes of an upload.
const NAME: &str = "name";
const ATTRIBUTES: &str = "attributes";
const CHUNK_SIZE: &str = "chunk-size";
const RECEIPT: &str = "receipt";

/// The attribute by which a file says of which upload it is.
const UPLOAD: &str = "kepler.upload";

/// What is kept under the name of an upload.
struct Upload {
    version: Version,
    name: Name,
    description: Description,
    chunk_size: usize,
    /// Once it is complete.
    receipt: Option<api::Receipt>,
}

/// What a file is made of that was uploaded in parts.
struct MadeOf {
    parts: Vec<ChosenPart>,
    sums: Option<Sums>,
}

impl Upload {
    fn read(version: Version) -> Option<Self> {
        let content = version.content.clone()?;
        let text = |key: &str| std::str::from_utf8(content.attributes.get(key)?).ok();
        let attributes = minicbor::decode(content.attributes.get(ATTRIBUTES)?).ok()?;
        Some(Self {
            name: text(NAME)?.parse().ok()?,
            description: Description { content_type: content.content_type.clone(), attributes },
            chunk_size: text(CHUNK_SIZE)?.parse().ok()?,
            receipt: content.attributes.get(RECEIPT).and_then(|json| serde_json::from_slice(json).ok()),
            version,
        })
    }

    fn shown(&self, id: &UploadId, parts: Vec<UploadPart>) -> api::Upload {
        api::Upload {
            id: id.to_string(),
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

#[async_trait::async_trait]
impl Uploads for Service {
    async fn begin_upload(&self, new: NewUpload) -> Result<api::Upload, WriteError> {
        let id = UploadId::draw().map_err(WriteError::Store)?;
        let NewUpload { name, content_type, mut attributes, size } = new;
        self.admit(&name, None, size.unwrap_or(0)).await?;
        // That of the file that they were copied from.
        attributes.remove(UPLOAD);
        let mut kept = Attributes::default();
        let fields = [
            (NAME, name.as_str().as_bytes().to_vec()),
            (ATTRIBUTES, minicbor::to_vec(&attributes).expect("writing to memory cannot fail")),
            (CHUNK_SIZE, self.chunk_size.to_string().into_bytes()),
        ];
        for (key, value) in fields {
            kept.insert(key, value).map_err(|error| WriteError::NoSuchPart(error.to_string()))?;
        }
        self.keep(id.name(), content_type, kept, Precondition::None, Durability::Quorum).await?;
        self.keep(id.open(), None, Attributes::default(), Precondition::None, Durability::Quorum).await?;
        let upload = self.begun(&id).await?;
        Ok(upload.shown(&id, Vec::new()))
    }

    async fn put_part(
        &self,
        id: &UploadId,
        number: u32,
        piece: Piece,
        sums: Option<SumsLater>,
    ) -> Result<UploadPart, WriteError> {
        let (service, id) = (self.clone(), id.clone());
        self.to_its_end(async move { service.store_part(&id, number, piece, sums).await }).await
    }

    async fn upload(&self, id: &UploadId) -> Result<api::Upload, WriteError> {
        Ok(self.begun(id).await?.shown(id, Vec::new()))
    }

    async fn parts(&self, id: &UploadId) -> Result<api::Upload, WriteError> {
        let upload = self.begun(id).await?;
        // Whoever completes an upload by this counts on it.
        if self.catalog.command(Command::Sync).await? != Outcome::Synced(Consistency::Majority) {
            return Err(WriteError::NotReady("too few members are reachable to list all parts".to_owned()));
        }
        let prefix = id.name().as_str().to_owned();
        let (mut parts, mut after) = (Vec::new(), Some(prefix.clone()));
        while let Some(last) = after {
            let page = self.store.list(prefix.clone(), None, Some(last), 1000).await?;
            parts.extend(page.files.into_iter().filter_map(|listed| {
                let content = listed.head.content?;
                let number = listed.head.name.as_str().rsplit('/').next()?.parse().ok()?;
                let (created_at, version) = (listed.head.created_at, listed.head.dot.to_string());
                let sums = Sums::read(&content);
                Some(UploadPart { number, size: content.size, cid: content.root, version, created_at, sums })
            }));
            after = page.next;
        }
        Ok(upload.shown(id, parts))
    }

    async fn uploads(&self) -> Result<api::Uploads, ReadError> {
        self.catalog.command(Command::Sync).await?;
        let mut uploads = Vec::new();
        for (id, upload) in self.known_uploads().await.map_err(ReadError::Store)? {
            if upload.receipt.is_none() {
                uploads.push(upload.shown(&id, Vec::new()));
            }
        }
        Ok(api::Uploads { uploads })
    }

    /// Asked for twice, at whichever nodes, it answers the same: the file says of which upload it is, and the upload keeps the
    /// receipt.
    async fn complete_upload(
        &self,
        id: &UploadId,
        parts: Vec<ChosenPart>,
        sums: Option<Sums>,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<api::Receipt, WriteError> {
        let (service, id) = (self.clone(), id.clone());
        let made_of = MadeOf { parts, sums };
        self.to_its_end(async move { service.complete(&id, &made_of, precondition, durability).await }).await
    }

    async fn abort_upload(&self, id: &UploadId) -> Result<(), WriteError> {
        let (service, id) = (self.clone(), id.clone());
        self.to_its_end(async move {
            // Of this and completing it one succeeds.
            let gone = || WriteError::NotFound(unknown(&id));
            let (open, _) = match service.survivor(&id.open(), None, Consistency::Majority).await {
                Err(ReadError::NotFound(_)) => return Err(gone()),
                found => found?,
            };
            let open_still = Precondition::Head(open.dot);
            let ended = service.delete_name(&open.name, None, open_still, Durability::Quorum).await;
            ended.map_err(|error| match error {
                WriteError::NotFound(_) | WriteError::PreconditionFailed { .. } => gone(),
                error => error,
            })?;
            service.drop_parts(&id).await;
            service.delete_now(&id.name()).await
        })
        .await
    }
}

impl Service {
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
        let receipt = self.write_cut(request, upload.chunk_size, None).await?;
        let api::Receipt { size, cid, version, created_at, .. } = receipt;
        Ok(UploadPart { number, size, cid, version, created_at, sums: None })
    }

    async fn complete(
        &self,
        id: &UploadId,
        made_of: &MadeOf,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<api::Receipt, WriteError> {
        let begun = Instant::now();
        loop {
            let upload = self.begun(id).await?;
            if let Some(receipt) = upload.receipt {
                return Ok(receipt);
            }
            let open = match self.survivor(&id.open(), None, Consistency::Majority).await {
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
    async fn note_completed(&self, id: &UploadId, upload: Upload, receipt: &api::Receipt) {
        let mut kept = upload.version.content.map(|content| content.attributes).unwrap_or_default();
        let json = serde_json::to_vec(receipt).expect("a receipt is text and numbers");
        if let Err(error) = kept.insert(RECEIPT, json) {
            debug!(%error, "could not save the receipt of a completed upload; the file records its upload id");
        }
        // Where it was forgotten meanwhile it stays so.
        let still = Precondition::Head(upload.version.dot);
        let content_type = upload.description.content_type;
        if let Err(error) = self.keep(id.name(), content_type, kept, still, Durability::Quorum).await {
            debug!(%error, "could not mark an upload as completed; the file records its upload id");
        }
        let (service, id) = (self.clone(), id.clone());
        self.tasks.spawn(async move { service.drop_parts(&id).await });
    }

    /// The receipt of the file that an upload became: it is there, or was replaced or deleted since.
    async fn completed(
        &self,
        id: &UploadId,
        upload: &Upload,
        durability: Durability,
    ) -> Result<Option<api::Receipt>, WriteError> {
        let is_it = |content: &Content| content.attributes.get(UPLOAD) == Some(id.to_string().as_bytes());
        let head = match self.survivor(&upload.name, None, Consistency::Majority).await {
            Err(ReadError::NotFound(_)) => None,
            found => Some(found?.0),
        };
        if let Some(head) = head.filter(|head| head.content.as_ref().is_some_and(is_it)) {
            return Ok(Some(self.receipt_of(&head, durability)));
        }
        let replaced = self.replaced(&upload.name).await.into_iter().find(|one| is_it(&one.content));
        let version = replaced.map(|one| one.into_version(&upload.name));
        Ok(version.map(|version| self.receipt_of(&version, durability)))
    }

    /// Writes the file. In the same step the upload is not open any more: of two who complete it, or one who completes it and
    /// one who gives it up, one does.
    async fn publish_parts(
        &self,
        id: &UploadId,
        upload: &Upload,
        made_of: &MadeOf,
        precondition: Precondition,
        durability: Durability,
        open: Moved,
    ) -> Result<api::Receipt, WriteError> {
        let Description { content_type, mut attributes } = upload.description.clone();
        attributes.remove(sums::UPLOAD_CHECKSUM);
        let marked = attributes.insert(UPLOAD, id.to_string());
        marked.map_err(|error| WriteError::NoSuchPart(error.to_string()))?;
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
        self.write_cut(request, upload.chunk_size, Some(open)).await.map_err(|error| match error {
            WriteError::Read(ReadError::NotFound(name)) => {
                let number = name.rsplit('/').next().unwrap_or_default().trim_start_matches('0').to_owned();
                WriteError::NoSuchPart(format!("part {number} was not uploaded"))
            }
            error => error,
        })
    }

    /// Writes a name of the store's own that has attributes alone.
    pub(super) async fn keep(
        &self,
        name: Name,
        content_type: Option<String>,
        attributes: Attributes,
        precondition: Precondition,
        durability: Durability,
    ) -> Result<api::Receipt, WriteError> {
        let description = Some(Description { content_type, attributes });
        let request =
            WriteRequest { name, pieces: vec![], description, precondition, durability, sums: None };
        self.write_cut(request, 1, None).await
    }

    async fn begun(&self, id: &UploadId) -> Result<Upload, WriteError> {
        let found = self.survivor(&id.name(), None, Consistency::Majority).await;
        let (version, _) = found.map_err(|error| match error {
            ReadError::NotFound(_) => WriteError::NotFound(unknown(id)),
            error => error.into(),
        })?;
        Upload::read(version).ok_or_else(|| WriteError::NotFound(unknown(id)))
    }

    /// Deletes a name of the store's own, if it is there.
    pub(super) async fn delete_now(&self, name: &Name) -> Result<(), WriteError> {
        match self.delete_name(name, None, Precondition::None, Durability::Quorum).await {
            Err(WriteError::NotFound(_)) => Ok(()),
            done => done,
        }
    }
}

/// Whether a number is that of a part.
pub const fn is_part(number: u32) -> bool {
    number >= 1 && number <= MAX_PARTS
}
