//! Cuts an archive's bytes to the requested range, and passes them to the client in batches.

use std::ops::Range;

use bytes::Bytes;
use tokio::sync::mpsc;

use crate::ReadError;

/// A batch is sent once it has this size.
const BATCH_BYTES: usize = 64 << 10;

/// Pieces below this size are copied together.
const COPIED_BYTES: usize = 16 << 10;

pub type Batch = Vec<Result<Bytes, ReadError>>;

/// The way to the client.
pub struct Output {
    /// The offset in the archive of the next byte that is pushed.
    pub position: u64,
    range: Range<u64>,
    batch: Batch,
    /// The small pieces that follow the batch.
    copied: Vec<u8>,
    /// The bytes of both.
    waiting: usize,
    sender: mpsc::Sender<Batch>,
}

impl Output {
    pub const fn new(range: Range<u64>, sender: mpsc::Sender<Batch>) -> Self {
        Self { position: 0, range, batch: Vec::new(), copied: Vec::new(), waiting: 0, sender }
    }

    pub fn push(&mut self, piece: impl Into<Bytes>) {
        let piece = piece.into();
        let wanted = overlap(&self.range, self.position, piece.len() as u64);
        self.position += piece.len() as u64;
        let piece = piece.slice(wanted.start as usize..wanted.end as usize);
        self.waiting += piece.len();
        if piece.len() < COPIED_BYTES {
            self.copied.extend_from_slice(&piece);
        } else {
            self.close_copied();
            self.batch.push(Ok(piece));
        }
    }

    pub async fn flush_if_full(&mut self) {
        if self.waiting >= BATCH_BYTES {
            self.flush().await;
        }
    }

    pub async fn flush(&mut self) {
        self.close_copied();
        self.waiting = 0;
        if !self.batch.is_empty() {
            // If the client is gone, this task is about to be aborted.
            let _ = self.sender.send(std::mem::take(&mut self.batch)).await;
        }
    }

    /// Ends the stream with an error.
    pub async fn fail(self, error: ReadError) {
        let _ = self.sender.send(vec![Err(error)]).await;
    }

    fn close_copied(&mut self) {
        if !self.copied.is_empty() {
            self.batch.push(Ok(std::mem::take(&mut self.copied).into()));
        }
    }
}

/// The part of the `length` bytes at `offset` that lies in `range`, counted from `offset`.
pub fn overlap(range: &Range<u64>, offset: u64, length: u64) -> Range<u64> {
    range.start.saturating_sub(offset).min(length)..range.end.saturating_sub(offset).min(length)
}
