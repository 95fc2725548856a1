//! What gateways ask with, and the streams that they are answered by.

use std::ops::Range;
use std::pin::Pin;

use bytes::Bytes;
use futures::Stream;
use kepler_protocol::api;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::catalog::command::Precondition;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::name::Name;
use kepler_protocol::sums::Sums;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::{Dot, InvalidDot, Version};

use super::{BodyError, ReadError};

/// Bytes on their way to a client, verified, in pieces of at most 256 KiB: so much waits for one that takes nothing.
pub type ByteStream = Pin<Box<dyn Stream<Item = Result<Bytes, ReadError>> + Send + Sync>>;

/// Bytes on their way in. An error means that the client broke off, was too slow or sent too much.
pub type Body = Pin<Box<dyn Stream<Item = Result<Bytes, BodyError>> + Send>>;

/// What happens from now on; in place of what came too fast, how many those were.
pub type EventStream = Pin<Box<dyn Stream<Item = Result<api::Event, u64>> + Send>>;

/// Lines of a verification.
pub type VerifyStream = Pin<Box<dyn Stream<Item = api::VerifyLine> + Send + Sync>>;

/// What becomes of a folder, line by line.
pub type FolderStream = Pin<Box<dyn Stream<Item = api::FolderLine> + Send + Sync>>;

/// A file to be written: a put, a copy, an append and the end of an upload in parts differ only in their pieces.
pub struct WriteRequest {
    /// Its name.
    pub name: Name,
    /// What it is made of, one after another.
    pub pieces: Vec<Piece>,
    /// What is said of it; `None` for what the first stored file says of itself.
    pub description: Option<Description>,
    /// What must hold.
    pub precondition: Precondition,
    /// What must be reached before the answer.
    pub durability: api::Durability,
    /// What clients check its bytes by, where that is wanted.
    pub sums: Option<SumsLater>,
}

/// The result of a successful write.
#[derive(Clone, Debug)]
pub struct Receipt {
    /// The name that was written.
    pub name: Name,
    /// The file's root CID.
    pub cid: ChunkId,
    /// Bytes.
    pub size: u64,
    /// Leaves.
    pub chunks: u64,
    /// The new version.
    pub version: Dot,
    /// When it was published.
    pub created_at: UnixMillis,
    /// The durability that was reached.
    pub durability: api::Durability,
    /// The nodes that hold it, and the copies that are still queued.
    pub replicas: api::Replicas,
}

impl Receipt {
    pub(super) fn new(version: &Version, durability: api::Durability, replicas: api::Replicas) -> Self {
        let content = version.content.as_ref().expect("a write publishes a file");
        let (name, created_at) = (version.name.clone(), version.created_at);
        let (cid, size, chunks) = (content.root, content.size, content.chunks);
        Self { name, cid, size, chunks, version: version.dot, created_at, durability, replicas }
    }
}

impl From<Receipt> for api::Receipt {
    fn from(Receipt { name, cid, size, chunks, version, created_at, durability, replicas }: Receipt) -> Self {
        Self { name, cid, size, chunks, version: version.to_string(), created_at, durability, replicas }
    }
}

/// A completed multipart upload stores its receipt as JSON.
impl TryFrom<api::Receipt> for Receipt {
    type Error = InvalidDot;

    fn try_from(stored: api::Receipt) -> Result<Self, InvalidDot> {
        let api::Receipt { name, cid, size, chunks, version, created_at, durability, replicas } = stored;
        Ok(Self { name, cid, size, chunks, version: version.parse()?, created_at, durability, replicas })
    }
}

/// Sums that are there once all bytes were read.
pub type SumsLater = Pin<Box<dyn Future<Output = Option<Sums>> + Send>>;

/// What a writer says of a file beside its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Description {
    /// Its MIME type.
    pub content_type: Option<String>,
    /// Whatever else.
    pub attributes: Attributes,
}

/// A piece of a file.
pub enum Piece {
    /// Bytes on their way in.
    Bytes(Body),
    /// The same, where it was announced how many they are.
    Announced(u64, Body),
    /// All that a stored file has; its chunks stay as they are, so no byte is read.
    Whole(Source),
    /// So many bytes of a stored file, or all that follow `offset`, which may be none. They are cut as if they came from a client.
    Part {
        /// The file.
        from: Source,
        /// Where they begin.
        offset: u64,
        /// How many.
        length: Option<u64>,
    },
}

/// A part of an upload by its number; with a version only that, and not what was brought in its place later.
pub type ChosenPart = (u32, Option<Dot>);

/// A stored file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// The head of a name, or one of its surviving versions, by the word of a majority.
    Name(Name, Option<Dot>),
    /// A version that was read.
    Version(Box<Version>),
    /// What a version had that does not survive, by its root, for as long as its chunks are there.
    Root(ChunkId),
}

/// A chunk opened for reading.
pub struct OpenChunk {
    /// Its bytes.
    pub size: u64,
    /// Gives the bytes of a range that lies within the chunk.
    pub reader: Box<dyn FnOnce(Range<u64>) -> ByteStream + Send>,
}

/// Which names to list.
#[derive(Clone, Debug)]
pub struct ListQuery {
    /// Only names that begin so.
    pub prefix: String,
    /// Fold what follows the prefix up to and including this text into one prefix.
    pub delimiter: Option<String>,
    /// Only names (or folded prefixes) after this one.
    pub after: Option<String>,
    /// At most so many entries, 1 to 1,000.
    pub limit: usize,
}
