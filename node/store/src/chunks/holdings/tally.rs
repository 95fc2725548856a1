//! Counts the chunks under holds while the inventory is read, so that health needs no scan of its own.

use std::collections::BTreeSet;

use kepler_api::{DiskId, MAX_HOLDS};
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;

/// A stored chunk that no version refers to.
#[derive(Clone, Debug)]
pub(crate) struct UnreferencedChunk {
    pub chunk: ChunkId,
    pub size: u64,
    pub disk: DiskId,
    /// Whether references may have been lost with a database.
    pub is_in_doubt: bool,
    /// The holds on it that have not been released.
    pub holds: Vec<Dot>,
}

/// What one pass over the inventory found.
#[derive(Clone, Debug, Default)]
pub(crate) struct Count {
    pub chunks: u64,
    pub bytes: u64,
    /// At most [`MAX_HOLDS`].
    pub holds: BTreeSet<Dot>,
    /// Whether chunks without a hold still wait for the recount of their references.
    pub has_doubts: bool,
}

/// The count of the last complete pass, and that of the pass in progress.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// `None` before the first pass ends, and after [`Tally::void`].
    pub last: Option<Count>,
    /// How often it was voided.
    pub era: u64,
    /// With the chunk after which the next page begins.
    next: Option<(ChunkId, Count)>,
}

impl Tally {
    /// Holds or doubts were added: pages that were read before count no more.
    pub fn void(&mut self) {
        *self = Self { era: self.era + 1, ..Self::default() };
    }

    /// Counts the page between `after` and `last`; `None` stands for either end of the inventory. Several readers may page
    /// at once, so only a page that continues the count is taken.
    pub fn add(
        &mut self,
        era: u64,
        after: Option<ChunkId>,
        last: Option<ChunkId>,
        page: &[UnreferencedChunk],
    ) {
        if era != self.era {
            return;
        }
        let mut count = match (after, self.next.take_if(|(next, _)| Some(*next) == after)) {
            (None, _) => Count::default(),
            (_, Some((_, count))) => count,
            (_, None) => return,
        };
        for unnamed in page {
            if unnamed.holds.is_empty() {
                count.has_doubts |= unnamed.is_in_doubt;
                continue;
            }
            count.chunks += 1;
            count.bytes += unnamed.size;
            count.holds.extend(unnamed.holds.iter().take(MAX_HOLDS - count.holds.len()));
        }
        match last {
            Some(last) => self.next = Some((last, count)),
            None => self.last = Some(count),
        }
    }
}

#[cfg(test)]
mod tests {
    use kepler_catalog::hold;
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn a_count_is_of_consecutive_pages_that_were_read_since_the_last_change() {
        let [first, second] = [b"1", b"2"].map(|bytes| ChunkId::of(Codec::Raw, bytes));
        let (disk, holds) = (DiskId::DATA_DIR, vec![hold::new(1)]);
        let page = [UnreferencedChunk { chunk: first, size: 5, disk, is_in_doubt: false, holds }];
        let mut tally = Tally::default();
        tally.add(0, None, Some(first), &page);
        tally.add(0, Some(second), None, &page);
        assert!(tally.last.is_none(), "another reader's page");
        tally.add(0, Some(first), None, &page);
        assert_eq!(tally.last.as_ref().map(|count| (count.chunks, count.bytes)), Some((2, 10)));
        tally.void();
        tally.add(0, None, None, &page);
        assert!(tally.last.is_none(), "read before the change");
    }
}
