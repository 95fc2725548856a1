//! Cuts a file into leaves. Its pieces are bytes from a client and ranges of stored files.
//!
//! A file is cut where a single PUT of the same bytes would cut it, so that it gets the same CID. A stored leaf that already
//! has those boundaries is reused; only the rest is read and cut again. On request, short leaves at the end are reused too.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use kepler_types::chunk::{Chunk, Codec, MAX_CHUNK_BYTES};
use kepler_types::chunker::{Chunker, Leaf, is_chunk_size};
use kepler_types::file_meta::pinned;
use kepler_types::manifest::{LeafRead, Walk};
use kepler_types::name::Name;
use kepler_types::version::{Content, Dot};

use super::filling::PacedReader;
use super::originals::{Original, Originals, StoredChunk};
use crate::{Body, ContentPiece, Description, ReadError, WriteError};

/// Originals that are looked up at a time.
const LOOKED_UP_AT_ONCE: usize = 64;

/// What comes next in a file.
pub(super) enum Next {
    /// A leaf that has to be stored.
    New(Leaf),
    /// A leaf that is already stored.
    Stored(StoredChunk),
}

impl Next {
    pub fn size(&self) -> usize {
        match self {
            Self::New(leaf) => leaf.len(),
            Self::Stored(leaf) => leaf.size,
        }
    }
}

enum ResolvedPiece {
    /// A client's body of at least this many bytes.
    Bytes(u64, Body),
    Part(Box<Part>),
}

/// Part of a stored file.
struct Part {
    original: Original,
    walk: Walk,
    /// Where it ends; `None` where all leaves stay as they are, whatever their size.
    end: Option<u64>,
    size: u64,
    /// As in [`ContentPiece::Part`].
    keeps_tail: bool,
}

/// The pieces of a file, with their stored sources looked up.
pub(super) struct Pieces {
    originals: Arc<Originals>,
    /// `None` once the file has ended.
    chunker: Option<Chunker>,
    rest: VecDeque<ResolvedPiece>,
    /// What was read and is not cut yet.
    bytes: Bytes,
    /// The stored leaf that was read last. A patch may take a thousand ranges of one.
    last_read: Option<Chunk>,
    /// The size of the leaves so far.
    offset: u64,
    /// What [`Self::size`] was at the start.
    planned_size: u64,
}

impl Pieces {
    /// Looks the stored pieces up. An edited file keeps its chunk size; any other gets `chunk_size`.
    pub async fn find(
        originals: &Arc<Originals>,
        pieces: Vec<ContentPiece>,
        chunk_size: usize,
    ) -> Result<Self, WriteError> {
        let finding = pieces.into_iter().map(async |piece| {
            let (from, offset, length, keeps_tail) = match piece {
                ContentPiece::Bytes(body) => return Ok::<_, WriteError>(ResolvedPiece::Bytes(0, body)),
                ContentPiece::Announced(bytes, body) => return Ok(ResolvedPiece::Bytes(bytes, body)),
                ContentPiece::Whole(from) => {
                    return Ok(ResolvedPiece::Part(Box::new(Part::new(
                        originals.find(from).await?,
                        0,
                        None,
                    )?)));
                }
                ContentPiece::Part { from, offset, length, keeps_tail } => (from, offset, length, keeps_tail),
            };
            let original = originals.find(from).await?;
            let size = original.content.size;
            let (offset, end) = match length {
                Some(length) => (offset, offset.saturating_add(length)),
                None => (offset.min(size), size),
            };
            Ok(ResolvedPiece::Part(Box::new(Part { keeps_tail, ..Part::new(original, offset, Some(end))? })))
        });
        let rest: Vec<ResolvedPiece> =
            stream::iter(finding).buffered(LOOKED_UP_AT_ONCE).try_collect().await?;
        let cut = rest.iter().find_map(|found| match found {
            ResolvedPiece::Part(part) if part.end.is_some() => {
                (part.original.content.root.codec() == Codec::DagPb).then_some(&part.original)
            }
            _ => None,
        });
        let first = match cut {
            Some(original) => Part::new(original.clone(), 0, Some(1))?.next(originals).await?,
            None => None,
        };
        let chunk_size =
            first.filter(|leaf| is_chunk_size(leaf.size)).map_or(chunk_size, |leaf| leaf.size as usize);
        Ok(Self::new(originals, rest, chunk_size))
    }

    /// Stored content as a whole, which need not have a version yet.
    pub fn of_content(originals: &Arc<Originals>, content: Content) -> Result<Self, WriteError> {
        let whole = Part::new(Original { content, version: None, file: None }, 0, None)?;
        // No leaf of it is cut again.
        Ok(Self::new(originals, vec![ResolvedPiece::Part(Box::new(whole))], MAX_CHUNK_BYTES))
    }

    fn new(originals: &Arc<Originals>, pieces: Vec<ResolvedPiece>, chunk_size: usize) -> Self {
        let mut new = Self {
            originals: originals.clone(),
            chunker: Some(Chunker::new(chunk_size)),
            rest: pieces.into(),
            bytes: Bytes::new(),
            last_read: None,
            offset: 0,
            planned_size: 0,
        };
        new.planned_size = new.size();
        new
    }

    fn sources(&self) -> impl Iterator<Item = &Original> {
        self.rest.iter().filter_map(|found| match found {
            ResolvedPiece::Part(part) => Some(&part.original),
            ResolvedPiece::Bytes(..) => None,
        })
    }

    /// Whether no client has to send anything.
    pub fn are_stored(&self) -> bool {
        self.sources().count() == self.rest.len()
    }

    /// The version that is moved or copied as a whole, so that its manifest is stored too.
    pub fn whole_source(&self) -> Option<(Name, Dot)> {
        match self.rest.front() {
            Some(ResolvedPiece::Part(part)) if part.end.is_none() && self.rest.len() == 1 => {
                part.original.version.clone()
            }
            _ => None,
        }
    }

    /// A lower bound on the file's size, known before any byte has arrived.
    pub fn size(&self) -> u64 {
        let sizes = self.rest.iter().map(|found| match found {
            ResolvedPiece::Bytes(announced, _) => *announced,
            ResolvedPiece::Part(part) => part.size,
        });
        sizes.fold(0, u64::saturating_add)
    }

    /// The bytes that the client has announced to send.
    pub fn announced(&self) -> u64 {
        let sizes = self.rest.iter().map(|found| match found {
            ResolvedPiece::Bytes(announced, _) => *announced,
            ResolvedPiece::Part(_) => 0,
        });
        sizes.fold(0, u64::saturating_add)
    }

    /// The content type and attributes of the first stored source. Only a whole copy inherits a pinned date.
    pub fn description(&self) -> Description {
        let Some(Original { content, .. }) = self.sources().next() else { return Description::default() };
        let attributes = match self.whole_source() {
            Some(_) => content.attributes.clone(),
            None => pinned::without(&content.attributes),
        };
        Description { content_type: content.content_type.clone(), attributes }
    }

    /// The version of `name` that is among the sources, if any.
    pub fn version_read(&self, name: &Name) -> Option<Dot> {
        self.source_named(name)?.version.as_ref().map(|(_, dot)| *dot)
    }

    /// The identity of that version's file.
    pub fn file_read(&self, name: &Name) -> Option<Box<Dot>> {
        self.source_named(name)?.file.map(Box::new)
    }

    fn source_named(&self, name: &Name) -> Option<&Original> {
        self.sources().find(|original| original.version.as_ref().is_some_and(|(from, _)| from == name))
    }

    /// The file, leaf by leaf. Waiting for the next leaf is cancel safe.
    pub(super) fn leaves(self, reader: PacedReader) -> impl Stream<Item = Result<Next, WriteError>> + Send {
        stream::try_unfold((self, reader), |(mut pieces, mut reader)| async move {
            reader.end_turn();
            let Some(next) = pieces.next(&mut reader).await? else { return Ok(None) };
            pieces.offset += next.size() as u64;
            Ok(Some((next, (pieces, reader))))
        })
    }

    async fn next(&mut self, reader: &mut PacedReader) -> Result<Option<Next>, WriteError> {
        loop {
            let Some(chunker) = &mut self.chunker else { return Ok(None) };
            if let Some(leaf) = chunker.cut(&mut self.bytes) {
                return Ok(Some(Next::New(leaf)));
            }
            let is_last = self.rest.len() == 1;
            match self.rest.front_mut() {
                None => return Ok(self.chunker.take().and_then(Chunker::finish).map(Next::New)),
                Some(ResolvedPiece::Bytes(_, body)) => match reader.next(body, chunker.buffered()).await {
                    Some(piece) => self.bytes = piece?,
                    None => drop(self.rest.pop_front()),
                },
                Some(ResolvedPiece::Part(part)) => match part.next(&self.originals).await? {
                    Some(leaf) => {
                        let fits = part.end.is_none_or(|end| {
                            let is_last = is_last && leaf.offset + leaf.size == end;
                            let stays_short = part.keeps_tail
                                && chunker.may_keep_in_tail(self.offset, leaf.size, self.planned_size);
                            leaf.take == leaf.size && (stays_short || chunker.would_cut(leaf.size, is_last))
                        });
                        if fits && chunker.keep() {
                            let of = part.original.version.clone();
                            let leaf = StoredChunk { id: leaf.id, size: leaf.size as usize, of };
                            return Ok(Some(Next::Stored(leaf)));
                        }
                        let chunk = match self.last_read.take().filter(|chunk| chunk.id() == leaf.id) {
                            Some(chunk) => chunk,
                            None => self.originals.fetch(&part.original, leaf.id).await?,
                        };
                        self.bytes = leaf.slice(&chunk).map_err(ReadError::from)?;
                        if leaf.take < leaf.size {
                            // A slice would keep the whole chunk in memory until the new leaf is placed.
                            self.bytes = Bytes::copy_from_slice(&self.bytes);
                        }
                        self.last_read = Some(chunk);
                    }
                    None => drop(self.rest.pop_front()),
                },
            }
        }
    }
}

impl Part {
    fn new(original: Original, offset: u64, end: Option<u64>) -> Result<Self, WriteError> {
        let Content { root, size, .. } = original.content;
        let range = offset..end.unwrap_or(size);
        let size = range.end.saturating_sub(range.start);
        let walk = Walk::new(root, original.content.size, range);
        let walk = walk.map_err(WriteError::InvalidRange)?;
        Ok(Self { original, walk, end, size, keeps_tail: false })
    }

    /// The next leaf.
    async fn next(&mut self, originals: &Originals) -> Result<Option<LeafRead>, WriteError> {
        loop {
            if let Some(leaf) = self.walk.poll_leaf() {
                return Ok(Some(leaf));
            }
            let Some(id) = self.walk.poll_wanted() else { return Ok(None) };
            let node = originals.fetch(&self.original, id).await?;
            self.walk.handle_node(&node).map_err(ReadError::from)?;
        }
    }
}
