//! Keeps recently read chunk files open, with their block checksums. A client that reads one range of a chunk usually reads
//! another, and opening the file takes longer than the read.

use std::collections::VecDeque;
use std::sync::Arc;

use kepler_api::DiskId;
use kepler_types::chunk::ChunkId;
use parking_lot::Mutex;

use super::chunk_file::ChunkFile;

/// The most files that are kept open.
const MOST: usize = 128;

/// A chunk's file.
#[derive(Debug)]
pub(super) struct OpenChunk {
    pub id: ChunkId,
    pub disk: DiskId,
    pub file: ChunkFile,
    /// Of its blocks, one after another.
    pub sums: Vec<u8>,
}

/// Most recently used first.
#[derive(Debug, Default)]
pub(super) struct OpenFiles(Mutex<VecDeque<Arc<OpenChunk>>>);

impl OpenFiles {
    pub(super) fn find(&self, id: &ChunkId) -> Option<Arc<OpenChunk>> {
        let mut open = self.0.lock();
        let place = open.iter().position(|chunk| chunk.id == *id)?;
        let chunk = open.remove(place)?;
        open.push_front(Arc::clone(&chunk));
        Some(chunk)
    }

    /// Keeps a file open, unless it was unlinked meanwhile. A deletion unlinks first and calls [`OpenFiles::forget`] afterwards.
    pub(super) fn keep(&self, chunk: &Arc<OpenChunk>) {
        self.forget(&chunk.id);
        let last = {
            let mut open = self.0.lock();
            open.push_front(Arc::clone(chunk));
            if open.len() > MOST { open.pop_back() } else { None }
        };
        drop(last);
        if !chunk.file.is_current() {
            self.forget(&chunk.id);
        }
    }

    /// Closes a chunk's file after its last reader. That can block, because it frees the space of a deleted file.
    pub fn forget(&self, id: &ChunkId) {
        let forgotten = {
            let mut open = self.0.lock();
            open.iter().position(|chunk| chunk.id == *id).and_then(|place| open.remove(place))
        };
        drop(forgotten);
    }

    /// Closes all files, each after its last reader.
    pub fn clear(&self) {
        let all = std::mem::take(&mut *self.0.lock());
        drop(all);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn those_used_last_stay_open_unless_they_are_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let opened = OpenFiles::default();
        let open = |number: usize| {
            let path = folder.path().join(number.to_string());
            let id = ChunkId::of(Codec::Raw, &number.to_be_bytes());
            std::fs::write(&path, b"").unwrap();
            (
                path.clone(),
                Arc::new(OpenChunk {
                    id,
                    disk: DiskId::DATA_DIR,
                    file: ChunkFile::open(&path, id).unwrap(),
                    sums: Vec::new(),
                }),
            )
        };
        let chunks: Vec<_> = (0..=MOST).map(open).collect();
        chunks[..MOST].iter().for_each(|(_, chunk)| opened.keep(chunk));
        assert!(opened.find(&chunks[0].1.id).is_some());
        opened.keep(&chunks[MOST].1);
        assert!(opened.find(&chunks[0].1.id).is_some());
        assert!(opened.find(&chunks[1].1.id).is_none(), "it was used first");
        opened.forget(&chunks[0].1.id);
        std::fs::remove_file(&chunks[1].0).unwrap();
        opened.keep(&chunks[1].1);
        assert!(opened.find(&chunks[0].1.id).is_none() && opened.find(&chunks[1].1.id).is_none());
    }
}
