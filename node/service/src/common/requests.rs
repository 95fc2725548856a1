//! The requests and results of the services.

use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;
use futures::Stream;
use kepler_api as api;
use kepler_catalog::command::Precondition;
use kepler_records::history::object_version::{Label, VersionId};
use kepler_types::attributes::Attributes;
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, InvalidDot, Version};

use crate::{BodyError, ReadError};

/// Verified bytes for a client, in pieces of at most 256 KiB.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes, ReadError>> + Send + Sync>>;

/// A request body. An error means that the client disconnected, was too slow or sent too much.
pub type Body = Pin<Box<dyn Stream<Item = Result<Bytes, BodyError>> + Send>>;

/// Live events. An error is the number of events that a slow follower missed.
pub type EventStream = Pin<Box<dyn Stream<Item = Result<api::Event, u64>> + Send>>;

pub type VerifyStream = Pin<Box<dyn Stream<Item = api::VerifyLine> + Send + Sync>>;

/// The progress of a folder operation.
pub type FolderStream = Pin<Box<dyn Stream<Item = api::FolderLine> + Send + Sync>>;

/// A file to be written: a put, a copy, an append and the end of an upload in parts differ only in their pieces.
pub struct WriteRequest {
    pub name: Name,
    /// Its pieces, in order.
    pub pieces: Vec<ContentPiece>,
    /// Its content type and attributes; `None` takes those of the first stored piece.
    pub description: Option<Description>,
    /// The condition on the current head.
    pub precondition: Precondition,
    pub durability: api::Durability,
    /// The client's checksums, if they are to be stored.
    pub sums: Option<SumsLater>,
}

/// The result of a successful write.
#[derive(Clone, Debug)]
pub struct Receipt {
    pub name: Name,
    /// The file's root CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// Leaves.
    pub chunks: u64,
    /// The new version.
    pub version: Dot,
    /// What S3 calls it, if it has a label.
    pub version_id: Option<VersionId>,
    /// When it was published.
    pub created_at: UnixMillis,
    /// The durability that was reached.
    pub durability: api::Durability,
    /// The nodes that hold it, and the copies that are still queued.
    pub replicas: api::Replicas,
}

impl Receipt {
    pub(crate) fn new(version: &Version, durability: api::Durability, replicas: api::Replicas) -> Self {
        let content = version.content.as_ref().expect("a write publishes a file");
        let name = version.name.clone();
        let created_at = version.created_at;
        let cid = content.root;
        let size = content.size;
        let chunks = content.chunks;
        let version_id =
            Label::read(&content.attributes).map(|label| VersionId::new(version.dot, label.is_null));
        Self { name, cid, size, chunks, version: version.dot, version_id, created_at, durability, replicas }
    }
}

impl From<Receipt> for api::Receipt {
    fn from(
        Receipt { name, cid, size, chunks, version, created_at, durability, replicas, .. }: Receipt,
    ) -> Self {
        Self { name, cid, size, chunks, version: version.to_string(), created_at, durability, replicas }
    }
}

/// A completed multipart upload stores its receipt as JSON.
impl TryFrom<api::Receipt> for Receipt {
    type Error = InvalidDot;

    fn try_from(stored: api::Receipt) -> Result<Self, InvalidDot> {
        let api::Receipt { name, cid, size, chunks, version, created_at, durability, replicas } = stored;
        Ok(Self {
            name,
            cid,
            size,
            chunks,
            version: version.parse()?,
            version_id: None,
            created_at,
            durability,
            replicas,
        })
    }
}

/// Checksums that are available once the body has been read.
pub struct SumsLater {
    pub computed: Pin<Box<dyn Future<Output = Option<Sums>> + Send>>,
    /// The SHA-256 that a client has announced for a body of one chunk. The write fails unless the file has this CID.
    pub root: Option<ChunkId>,
}

impl SumsLater {
    /// Those of content that is stored already.
    pub fn known(sums: Sums) -> Self {
        Self { computed: Box::pin(std::future::ready(Some(sums))), root: None }
    }
}

/// A file's metadata.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    pub content_type: Option<String>,
    pub attributes: Attributes,
}

/// A piece of a file.
pub enum ContentPiece {
    /// A request body.
    Bytes(Body),
    /// A request body of announced length.
    Announced(u64, Body),
    /// A whole stored file. Its chunks are reused, so no byte is read.
    Whole(Source),
    /// A range of a stored file. It is cut into chunks as if a client had sent it.
    Part {
        /// The file.
        from: Source,
        /// The first byte.
        offset: u64,
        /// The length; `None` for the rest of the file, which may be empty.
        length: Option<u64>,
        /// Whether short chunks at the end of the new file are reused too. Its CID then differs from that of a whole upload.
        keeps_tail: bool,
    },
}

impl ContentPiece {
    /// A request body, whose `length` may be announced.
    pub fn of_body(length: Option<u64>, body: Body) -> Self {
        match length {
            Some(length) => Self::Announced(length, body),
            None => Self::Bytes(body),
        }
    }
}

/// A stored file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The head of a name or one of its surviving versions, read from a majority.
    Name(Name, Option<Dot>),
    /// A version that was read.
    Version(Box<Version>),
    /// Content by its root CID, as long as its chunks have not been collected.
    Root(ChunkId),
}

/// A chunk opened for reading.
pub struct OpenChunk {
    /// Its size in bytes.
    pub size: u64,
    /// Gives the bytes of a range that lies within the chunk.
    pub reader: Box<dyn FnOnce(Range<u64>) -> ByteStream + Send>,
}

#[derive(Clone, Debug)]
pub struct ListQuery {
    pub prefix: String,
    /// Fold what follows the prefix up to and including this text into one prefix.
    pub delimiter: Option<String>,
    /// Only names (or folded prefixes) after this one.
    pub after: Option<String>,
    /// At most so many entries, 1 to 1,000.
    pub limit: usize,
}
