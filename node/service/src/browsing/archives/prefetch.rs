//! Opens the next files of an archive while the current one is read.

use std::collections::VecDeque;
use std::ops::Range;

use futures::{StreamExt as _, stream};
use kepler_types::chunk::SMALL_BYTES;
use tokio_util::task::AbortOnDropHandle;

use super::{Archive, Entry};
use crate::{ByteStream, ReadError};

/// Files are opened ahead until their sizes add up to this. Each counts as at least [`SMALL_BYTES`].
pub const PREFETCH_BYTES: u64 = 2 << 20;

/// Reads parts of files in a given order.
pub struct Prefetch<'a> {
    archive: &'a Archive,
    unopened: Box<dyn Iterator<Item = (&'a Entry, Range<u64>)> + Send + 'a>,
    /// Each part with what it counts towards [`PREFETCH_BYTES`].
    opened: VecDeque<(AbortOnDropHandle<ByteStream>, u64)>,
    bytes: u64,
}

impl<'a> Prefetch<'a> {
    /// `parts` has one range for each entry of the archive.
    pub fn new(archive: &'a Archive, parts: impl Iterator<Item = Range<u64>> + Send + 'a) -> Self {
        let unopened = Box::new(archive.entries.iter().zip(parts).filter(|(_, part)| !part.is_empty()));
        Self { archive, unopened, opened: VecDeque::new(), bytes: 0 }
    }

    /// The bytes of the next part that is not empty.
    pub async fn next_part(&mut self) -> Result<ByteStream, ReadError> {
        self.fill();
        let (opening, bytes) = self.opened.pop_front().expect("each part is asked for once");
        self.bytes -= bytes;
        self.fill();
        opening.await.map_err(|error| ReadError::Store(error.into()))
    }

    fn fill(&mut self) {
        while self.bytes < PREFETCH_BYTES
            && let Some((entry, part)) = self.unopened.next()
        {
            let bytes = (part.end - part.start).max(SMALL_BYTES as u64);
            let opening = self.archive.tasks.spawn(await_first(self.archive.read(entry, part)));
            self.opened.push_back((AbortOnDropHandle::new(opening), bytes));
            self.bytes += bytes;
        }
    }
}

/// The same bytes, once the first of them have arrived.
async fn await_first(mut bytes: ByteStream) -> ByteStream {
    let first = bytes.next().await;
    Box::pin(stream::iter(first).chain(bytes))
}
