//! Chunks whose bytes are still on their way from another node.

use bytes::{Bytes, BytesMut};
use kepler_api::DiskId;
use kepler_chunks::compression::FRAME_BYTES;
use kepler_types::chunk::{Chunk, ChunkId, MAX_CHUNK_BYTES, SMALL_BYTES};
use kepler_types::version::Dot;
use tokio::task::JoinHandle;

use super::StoredChunks;
use crate::chunks::blobs::Sink;
use crate::error::WriteError;

/// Writes are cut and gathered to this size.
const PIECE: usize = FRAME_BYTES;

/// Pieces that are checked and written in one go.
const AT_ONCE: usize = 4;

/// A chunk whose bytes are on their way in. They are checked and written while more arrive; dropped
/// before [`IncomingChunk::finish`], it leaves nothing.
pub struct IncomingChunk {
    store: StoredChunks,
    id: ChunkId,
    size: u64,
    checksum: Option<u64>,
    /// Whether the pieces are compressed frames.
    has_frames: bool,
    /// The plain bytes that have arrived.
    taken: u64,
    /// Pieces that wait to be written; `gathered` follows them.
    pieces: Vec<Bytes>,
    gathered: BytesMut,
    /// The file, if there is one and nothing is being written to it.
    sink: Option<Sink>,
    writing: Option<JoinHandle<Result<Sink, WriteError>>>,
}

impl IncomingChunk {
    pub(super) async fn begin(store: StoredChunks, id: ChunkId, size: u64) -> Result<Self, WriteError> {
        if size > MAX_CHUNK_BYTES as u64 {
            return Err(WriteError::Size { id, expected: MAX_CHUNK_BYTES as u64, actual: size });
        }
        // What fits in one piece touches the disk once, when it is complete.
        let sink = match size <= PIECE as u64 {
            true => None,
            false => {
                let creator = store.clone();
                Some(store.blobs.run(move || creator.create_sink(id, size, false)).await?)
            }
        };
        let gathered = BytesMut::new();
        Ok(Self {
            store,
            id,
            size,
            checksum: None,
            has_frames: false,
            taken: 0,
            pieces: Vec::new(),
            gathered,
            sink,
            writing: None,
        })
    }

    /// Checks the bytes by the sender's [checksum](Chunk::checksum) instead of hashing them. Call it before the first write.
    pub const fn expect_checksum(&mut self, checksum: u64) {
        self.checksum = Some(checksum);
    }

    /// Has each write bring one compressed frame, unless this node would store the chunk plain. Returns whether it does. Call it
    /// before the first write.
    pub fn expect_frames(&mut self) -> bool {
        self.has_frames = self.store.blobs.compresses() && self.size > SMALL_BYTES as u64;
        self.has_frames
    }

    /// Appends bytes. Waits while what came before is being written, so at most eight pieces of 256 KiB
    /// are in memory beside `bytes`. Such pieces go past the page cache if they lie at multiples of [`ALIGNMENT`](kepler_base::entry::ALIGNMENT).
    ///
    /// # Errors
    /// More bytes than announced, or the disk failed. The chunk is lost then.
    pub async fn write(&mut self, bytes: Bytes) -> Result<(), WriteError> {
        let plain_bytes = match self.has_frames {
            true => self.size.saturating_sub(self.taken).clamp(1, PIECE as u64),
            false => bytes.len() as u64,
        };
        self.taken = self.taken.saturating_add(plain_bytes);
        if self.taken > self.size {
            return Err(self.broken());
        }
        if self.has_frames {
            self.pieces.push(bytes);
        } else {
            self.gather(bytes);
        }
        if self.pieces.len() >= AT_ONCE { self.pass_on().await } else { Ok(()) }
    }

    fn gather(&mut self, mut bytes: Bytes) {
        while !bytes.is_empty() {
            let part = bytes.split_to(bytes.len().min(PIECE - self.gathered.len()));
            if part.len() == PIECE {
                self.pieces.push(part);
                continue;
            }
            self.gathered.extend_from_slice(&part);
            if self.gathered.len() == PIECE {
                self.pieces.push(self.gathered.split().freeze());
            }
        }
    }

    /// Verifies size and hash, makes the chunk durable and records its references.
    ///
    /// # Errors
    /// See [`WriteError`]; the chunk is then not stored.
    pub async fn finish(mut self, dots: &[Dot]) -> Result<(), WriteError> {
        if self.taken != self.size {
            // What is being written still takes room: it is gone before the answer.
            drop(self.settle().await);
            return Err(self.broken());
        }
        let sink = self.settle().await?;
        let rest = self.gathered.split().freeze();
        let id = self.id;
        let size = self.size;
        let checksum = self.checksum;
        if size <= SMALL_BYTES as u64 {
            return self.store.put(Chunk::receive(id, rest, checksum)?, dots).await;
        }
        if !rest.is_empty() {
            self.pieces.push(rest);
        }
        let has_frames = self.has_frames;
        let store = self.store.clone();
        let pieces = self.pieces;
        let own_slots = sink.as_ref().filter(|sink| sink.disk() != DiskId::DATA_DIR).map(Sink::appenders);
        let write = move || {
            let mut sink = sink.map_or_else(|| store.create_sink(id, size, false), Ok)?;
            let _turn = sink.turn();
            sink.expect_checksum(checksum);
            write_pieces(&mut sink, pieces, has_frames)?;
            store.blobs.finish(sink)
        };
        let (lock, kept) = if let Some(slots) = own_slots {
            // The file cannot move to another disk any more, so it must not take a shared slot to one that hangs.
            let lock = self.store.blobs.lock_of(&id).lock_owned().await;
            slots.run(move || (lock, write())).await
        } else {
            self.store.blobs.run_locked(&id, write).await
        };
        self.store.enter(lock, id, dots.to_vec(), false, kept?).await
    }

    async fn pass_on(&mut self) -> Result<(), WriteError> {
        let pieces = std::mem::take(&mut self.pieces);
        // A chunk of several pieces has had a file from the start, unless a write has failed.
        let mut sink = self.settle().await?.ok_or_else(|| self.broken())?;
        let checksum = self.checksum;
        let has_frames = self.has_frames;
        let slots = sink.appenders();
        let write = move || {
            let _turn = sink.turn();
            sink.expect_checksum(checksum);
            write_pieces(&mut sink, pieces, has_frames)?;
            Ok(sink)
        };
        self.writing = Some(slots.start(write).await);
        Ok(())
    }

    /// Waits for the write under way, and takes the file if there is one yet. Where that fails or the caller gives up,
    /// what was written is gone, and `finish` finds bytes missing.
    async fn settle(&mut self) -> Result<Option<Sink>, WriteError> {
        match self.writing.take() {
            Some(task) => task.await.unwrap_or_else(|_| Err(self.broken())).map(Some),
            None => Ok(self.sink.take()),
        }
    }

    fn broken(&self) -> WriteError {
        WriteError::Size { id: self.id, expected: self.size, actual: self.taken }
    }
}

fn write_pieces(sink: &mut Sink, pieces: Vec<Bytes>, are_frames: bool) -> Result<(), WriteError> {
    if are_frames { sink.write_frames(pieces) } else { sink.write(&pieces) }
}
