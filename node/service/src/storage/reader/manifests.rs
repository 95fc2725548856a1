//! A cache of recently read manifest nodes. Video players and databases request many ranges of one file.

use std::collections::VecDeque;

use kepler_types::chunk::{Chunk, ChunkId};
use parking_lot::Mutex;

/// Bytes that are kept, over all files.
const KEPT_BYTES: usize = 4 << 20;

/// The most nodes that are kept.
const KEPT: usize = 256;

/// Verified nodes, most recently used first.
#[derive(Default)]
pub(super) struct Manifests(Mutex<VecDeque<Chunk>>);

impl Manifests {
    pub fn find(&self, id: ChunkId) -> Option<Chunk> {
        let mut kept = self.0.lock();
        let place = kept.iter().position(|node| node.id() == id)?;
        let node = kept.remove(place)?;
        kept.push_front(node.clone());
        Some(node)
    }

    pub fn keep(&self, node: Chunk) {
        let mut kept = self.0.lock();
        // Another reader may have fetched it at the same time.
        kept.retain(|other| other.id() != node.id());
        kept.push_front(node);
        kept.truncate(KEPT);
        let mut bytes = 0;
        let fits = kept.iter().take_while(|node| {
            bytes += node.bytes().len();
            bytes <= KEPT_BYTES
        });
        let fits = fits.count();
        kept.truncate(fits);
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn those_used_last_are_kept_within_their_bytes() {
        let manifests = Manifests::default();
        let node = |number: u8| Chunk::new(Codec::DagPb, vec![number; KEPT_BYTES / 4].into());
        let ids: Vec<ChunkId> = (0..4).map(|number| node(number).id()).collect();
        (0..4).for_each(|number| manifests.keep(node(number)));
        assert!(manifests.find(ids[0]).is_some());
        manifests.keep(node(4));
        let kept = ids.iter().map(|id| manifests.find(*id).is_some());
        assert_eq!(kept.collect::<Vec<_>>(), [true, false, true, true]);
    }
}
