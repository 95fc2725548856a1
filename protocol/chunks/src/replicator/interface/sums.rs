//! The stored fingerprints of settled chunks, which spare a pass from reading them.
//!
//! A chunk is *pending* from the transaction that changes it until a pass finds nothing to do about it. Then it is *settled*:
//! it counts in the fingerprint of its [`KeyRange`], or it is garbage and waits in a queue for the end of its grace. A pass
//! reads the pending chunks, and takes the others from the [`Sums`].
//!
//! Ranges end at the leaves of the comparison tree and at the ring's tokens. So all chunks of a range have the same owners,
//! also when members are absent, and the sums give exactly the fingerprints that reading every chunk would give.
//!
//! No deletion rests on a sum: its transaction reads the references again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::ring::Ring;
use kepler_types::shard::Redundancy;
use minicbor::{Decode, Encode};

use super::holding::{Fingerprint, MAX_DEPTH, Prefix, hash_of};
use super::message::Item;
use crate::coding::is_codable;
use crate::compression::StoredSize;

/// The leaves of the comparison tree.
pub const LEAVES: u16 = 1 << (4 * MAX_DEPTH);

/// The bits of a key that lie below its leaf.
const LEAF_BITS: u32 = u64::BITS - LEAVES.ilog2();

/// How many files of settled chunks a pass checks, so that a wiped folder is noticed before the next scrub.
pub const SAMPLED_FILES: usize = 24;

pub const fn leaf_of(key: u64) -> u16 {
    (key >> LEAF_BITS) as u16
}

pub const fn first_key_of(leaf: u16) -> u64 {
    (leaf as u64) << LEAF_BITS
}

/// The least id with this key. It has the owners of every chunk with that key.
pub fn id_at(codec: Codec, key: u64) -> ChunkId {
    let mut digest = [0; 32];
    digest[..8].copy_from_slice(&key.to_be_bytes());
    ChunkId::from_digest(codec, digest)
}

/// What a store knows of its settled chunks when a pass begins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sums {
    /// The ranges that have chunks. None crosses a cut.
    pub ranges: Vec<KeyRange>,
    /// The number of stored chunks, including pending ones.
    pub chunks: u64,
    /// The time until the first grace in the queue of garbage ends.
    pub next_due: Option<Duration>,
    /// Whether the file of a settled chunk was found missing, so that others may be missing too.
    pub lacks_files: bool,
    /// The last [`Note::surveyed`](super::holding::Note::surveyed).
    pub surveyed: Option<u64>,
}

/// The prefixes under which a pass reads all chunks. Elsewhere it reads only the pending ones.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PassScope(Arc<BTreeSet<Prefix>>);

impl PassScope {
    pub fn all() -> Self {
        Self(Arc::new([Prefix::ROOT].into()))
    }

    /// Whether only pending chunks are read.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether the settled chunks of a key's leaf are read.
    pub fn contains(&self, key: u64) -> bool {
        (0..=MAX_DEPTH).any(|depth| self.0.contains(&Prefix::of(key, depth)))
    }

    /// Adds prefixes.
    pub fn widen(&mut self, prefixes: impl IntoIterator<Item = Prefix>) {
        Arc::make_mut(&mut self.0).extend(prefixes);
    }
}

/// The positions of a ring's tokens, ascending. Each is the last key of a range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cuts(Arc<[u64]>);

impl Cuts {
    /// The cuts of a ring. They also suit every ring with fewer of its nodes.
    pub fn of(ring: &Ring) -> Self {
        Self(ring.tokens().map(|(position, _)| position).collect())
    }

    /// These cuts and those of another ring.
    pub(crate) fn and(self, ring: &Ring) -> Self {
        let mut positions: Vec<u64> = [self.0, Self::of(ring).0].concat();
        positions.sort();
        positions.dedup();
        Self(positions.into())
    }

    /// The first and last key of the widest range around `key`.
    fn around(&self, key: u64) -> (u64, u64) {
        let leaf_start = first_key_of(leaf_of(key));
        let leaf_end = leaf_start | ((1 << LEAF_BITS) - 1);
        let (before, after) = self.0.split_at(self.0.partition_point(|cut| *cut < key));
        let first = before.last().map_or(leaf_start, |cut| leaf_start.max(cut + 1));
        let last = after.first().map_or(leaf_end, |cut| leaf_end.min(*cut));
        (first, last)
    }
}

/// The settled chunks of one form between two keys of a leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct KeyRange {
    #[n(0)]
    pub(crate) first: u64,
    #[n(1)]
    last: u64,
    /// See [`form_of`].
    #[n(2)]
    pub(crate) form: Option<Redundancy>,
    #[n(3)]
    pub(crate) fingerprint: Fingerprint,
    /// The room that they take.
    #[n(4)]
    pub(crate) bytes: u64,
}

impl KeyRange {
    /// An id that has the owners of the range's chunks.
    pub(crate) fn example(&self) -> ChunkId {
        let scheme = self.form.and_then(Redundancy::scheme);
        id_at(Codec::Raw, self.first).piece(scheme.and_then(|scheme| scheme.shard(0)))
    }
}

/// How a piece is stored; `None` for a chunk that is never coded.
pub(crate) fn form_of(piece: &ChunkId, size: u64) -> Option<Redundancy> {
    (piece.shard().is_some() || is_codable(piece, size)).then(|| Redundancy::of(piece.shard()))
}

/// The ranges of one leaf. Those of one form do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct LeafSums(#[n(0)] Vec<KeyRange>);

impl LeafSums {
    /// The ranges that have chunks.
    pub fn ranges(&self) -> &[KeyRange] {
        &self.0
    }

    /// Whether no range crosses a cut. Otherwise the leaf must be summed again.
    pub fn fits(&self, cuts: &Cuts) -> bool {
        self.0.iter().all(|range| range.last <= cuts.around(range.first).1)
    }

    /// Counts a piece.
    pub fn add(&mut self, cuts: &Cuts, item: &Item, size: StoredSize) {
        let place = self.place_of(item, size.plain).unwrap_or_else(|| self.open(cuts, item, size.plain));
        let range = &mut self.0[place];
        range.fingerprint.add(1, hash_of(&item.chunk, item.references));
        range.bytes = range.bytes.saturating_add(size.on_disk);
    }

    /// Undoes [`LeafSums::add`].
    pub fn remove(&mut self, item: &Item, size: StoredSize) {
        let Some(place) = self.place_of(item, size.plain) else { return };
        let range = &mut self.0[place];
        range.fingerprint.add(1_u64.wrapping_neg(), hash_of(&item.chunk, item.references).wrapping_neg());
        range.bytes = range.bytes.saturating_sub(size.on_disk);
        if range.fingerprint.count == 0 {
            self.0.remove(place);
        }
    }

    /// Whether it counts exactly these pieces, each with its size.
    pub fn is_sum_of(&self, pieces: &[(Item, StoredSize)]) -> bool {
        let emptied = |range: &KeyRange| KeyRange { fingerprint: Fingerprint::default(), bytes: 0, ..*range };
        let mut again = Self(self.0.iter().map(emptied).collect());
        let cuts = Cuts::default();
        for (item, size) in pieces {
            again.add(&cuts, item, *size);
        }
        again == *self
    }

    fn place_of(&self, item: &Item, size: u64) -> Option<usize> {
        let form = form_of(&item.chunk, size);
        let key = item.chunk.key();
        self.0.iter().position(|range| range.form == form && (range.first..=range.last).contains(&key))
    }

    /// Adds an empty range for a piece, and returns its place. Its neighbours may have been cut by another ring.
    fn open(&mut self, cuts: &Cuts, item: &Item, size: u64) -> usize {
        let form = form_of(&item.chunk, size);
        let key = item.chunk.key();
        let (mut first, mut last) = cuts.around(key);
        for other in self.0.iter().filter(|other| other.form == form) {
            if other.last < key {
                first = first.max(other.last + 1);
            } else {
                last = last.min(other.first - 1);
            }
        }
        debug_assert!((first..=last).contains(&key), "a new range misses the key that it is for");
        self.0.push(KeyRange { first, last, form, fingerprint: Fingerprint::default(), bytes: 0 });
        self.0.len() - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_of_different_rings_do_not_overlap_and_a_token_ends_its_range() {
        let size = StoredSize { plain: 5, on_disk: 2 };
        let piece = |key| (Item { chunk: id_at(Codec::Raw, key), references: key }, size);
        let narrow = Cuts([10, 20].into());
        let wide = Cuts::default();
        let mut leaf = LeafSums::default();
        for (cuts, key) in [(&narrow, 20), (&wide, 21), (&wide, 10), (&wide, 11)] {
            leaf.add(cuts, &piece(key).0, size);
        }
        let starts: Vec<_> = leaf.0.iter().map(|range| (range.first, range.fingerprint.count)).collect();
        assert_eq!(starts, [(11, 2), (21, 1), (0, 1)]);
        assert_eq!(leaf.0[0].bytes, 4);
        assert!(leaf.fits(&narrow) && leaf.fits(&wide) && !leaf.fits(&Cuts([19].into())));
        leaf.remove(&piece(20).0, size);
        leaf.remove(&piece(21).0, size);
        assert!(leaf.is_sum_of(&[10, 11].map(piece)));
        assert!(!leaf.is_sum_of(&[10, 12].map(piece)) && !leaf.is_sum_of(&[10, 11, 21].map(piece)));
    }
}
