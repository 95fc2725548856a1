//! The chunker: cuts a stream of bytes into leaves of one size.
//!
//! Invariants: every leaf but the last has exactly the chunk size, an empty stream has one empty leaf, and at most one chunk
//! is buffered. Input is not copied, except for pieces so small that tracking them would cost more. Hashing and joining are
//! left to [`Leaf::into_chunk`], which belongs on a thread that may block.

use bytes::{Bytes, BytesMut};

use crate::chunk::{Chunk, Codec, MAX_CHUNK_BYTES, SMALL_BYTES};

/// Pieces below this are gathered in one buffer, so that a client that sends single bytes does not
/// make the chunker hold a million handles.
const SMALL_PIECE: usize = 16 << 10;

/// Whether the first leaf of a file shows the file's chunk size. Otherwise it is a short leaf that an append has kept. Chunk sizes
/// are set in MiB.
pub const fn is_chunk_size(first_leaf: u64) -> bool {
    first_leaf <= SMALL_BYTES as u64 || first_leaf.is_multiple_of(1 << 20)
}

/// Cuts one file.
///
/// ```
/// use bytes::Bytes;
/// use kepler_types::chunker::Chunker;
///
/// let mut chunker = Chunker::new(4);
/// let mut leaves = Vec::new();
/// for mut piece in [Bytes::from_static(b"on a "), Bytes::from_static(b"disk")] {
///     while let Some(leaf) = chunker.cut(&mut piece) {
///         leaves.push(leaf.into_bytes());
///     }
/// }
/// leaves.extend(chunker.finish().map(|leaf| leaf.into_bytes()));
/// assert_eq!(leaves, ["on a", " dis", "k"]);
/// ```
#[derive(Debug)]
pub struct Chunker {
    /// The size of a full leaf.
    size: usize,
    /// Whether a leaf was cut already.
    has_leaves: bool,
    /// Length of `pieces` and `small` together; less than `size`.
    len: usize,
    pieces: Vec<Bytes>,
    small: BytesMut,
}

impl Chunker {
    /// A chunker at the start of a file. The leaf `size` is clamped to 1..=[`MAX_CHUNK_BYTES`].
    pub fn new(size: usize) -> Self {
        let size = size.clamp(1, MAX_CHUNK_BYTES);
        Self { size, has_leaves: false, len: 0, pieces: Vec::new(), small: BytesMut::new() }
    }

    /// Moves bytes from the front of `piece` into the current leaf, and returns the leaf once it is full. Call it until it
    /// returns `None`, which means that `piece` is empty.
    pub fn cut(&mut self, piece: &mut Bytes) -> Option<Leaf> {
        let taken = piece.split_to(piece.len().min(self.size - self.len));
        self.len += taken.len();
        if taken.len() >= SMALL_PIECE.min(self.size) {
            self.flush_small();
            self.pieces.push(taken);
        } else {
            self.small.extend_from_slice(&taken);
        }
        (self.len == self.size).then(|| self.take_leaf())
    }

    /// The bytes of the current leaf.
    pub const fn buffered(&self) -> usize {
        self.len
    }

    /// Whether a stored leaf of `size` bytes can be reused here, because chunking its bytes would give the same leaf.
    /// `is_last` says that it would end the file.
    pub fn would_cut(&self, size: u64, is_last: bool) -> bool {
        let leaf = self.size as u64;
        self.len == 0 && (size == leaf || is_last && size < leaf)
    }

    /// Whether an append may reuse a short leaf of `size` bytes, at `offset` of a new file of `file_size` bytes.
    ///
    /// Such leaves lie only after the last full one, so they are merged once they fill a chunk. Small leaves are always merged,
    /// which bounds their number.
    pub fn may_keep_in_tail(&self, offset: u64, size: u64, file_size: u64) -> bool {
        let tail = file_size - file_size % self.size as u64;
        offset >= tail && size > SMALL_BYTES as u64 && (offset > 0 || !is_chunk_size(size))
    }

    /// Records that a stored leaf is reused as the next one. Returns `false` if a partial leaf is already buffered.
    pub fn keep(&mut self) -> bool {
        self.has_leaves |= self.len == 0;
        self.len == 0
    }

    /// Ends the file: its last leaf, unless the file ended with a full one.
    pub fn finish(mut self) -> Option<Leaf> {
        (self.len > 0 || !self.has_leaves).then(|| self.take_leaf())
    }

    fn take_leaf(&mut self) -> Leaf {
        self.flush_small();
        self.has_leaves = true;
        Leaf { len: std::mem::take(&mut self.len), pieces: std::mem::take(&mut self.pieces) }
    }

    fn flush_small(&mut self) {
        if !self.small.is_empty() {
            self.pieces.push(self.small.split().freeze());
        }
    }
}

/// One leaf of a file, not yet hashed, in the buffers in which it arrived.
#[derive(Clone, Debug)]
pub struct Leaf {
    len: usize,
    pieces: Vec<Bytes>,
}

impl Leaf {
    /// The size in bytes.
    pub const fn len(&self) -> usize {
        self.len
    }

    /// Whether it is the one leaf of the empty file.
    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn into_pieces(self) -> Vec<Bytes> {
        self.pieces
    }

    /// The chunk, with a checksum for its copies. Joining and hashing 4 MiB takes 2 ms with SHA extensions and 20 ms without.
    pub fn into_chunk(self) -> Chunk {
        Chunk::with_checksum(Codec::Raw, self.into_bytes())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::chunk::ChunkId;

    fn cut_all(size: usize, pieces: Vec<Vec<u8>>) -> Vec<Leaf> {
        let mut chunker = Chunker::new(size);
        let mut leaves = Vec::new();
        for piece in pieces {
            let mut piece = Bytes::from(piece);
            while let Some(leaf) = chunker.cut(&mut piece) {
                leaves.push(leaf);
            }
            assert!(piece.is_empty());
        }
        leaves.extend(chunker.finish());
        leaves
    }

    proptest! {
        #[test]
        fn leaves_do_not_depend_on_how_the_input_is_split(
            size in 1usize..60_000,
            lengths in prop::collection::vec(0..40_000usize, 0..6),
            seed: u64,
        ) {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut pieces: Vec<Vec<u8>> = lengths.into_iter().map(|length| vec![0; length]).collect();
            pieces.iter_mut().for_each(|piece| rng.fill(piece));
            let stream = pieces.concat();
            prop_assume!(stream.len() / size < 2_000);
            let leaves = cut_all(size, pieces);
            prop_assert_eq!(leaves.len(), stream.len().div_ceil(size).max(1));
            for (index, leaf) in leaves.into_iter().enumerate() {
                let expected = &stream[index * size..stream.len().min((index + 1) * size)];
                prop_assert_eq!(leaf.len(), expected.len());
                let chunk = leaf.into_chunk();
                prop_assert_eq!(&chunk.bytes()[..], expected);
                prop_assert_eq!(chunk.id(), ChunkId::of(Codec::Raw, expected));
            }
        }
    }

    #[test]
    fn the_empty_file_has_one_empty_leaf() {
        let leaves = cut_all(10, vec![]);
        assert!(leaves.len() == 1 && leaves[0].is_empty());
        assert_eq!(leaves[0].clone().into_chunk().id(), ChunkId::of(Codec::Raw, b""));
    }

    #[test]
    fn a_file_of_full_leaves_has_no_empty_one_at_its_end() {
        assert_eq!(cut_all(4, vec![vec![7; 8]]).len(), 2);
    }

    #[test]
    fn a_piece_that_holds_a_leaf_is_not_copied() {
        let mut piece = Bytes::from(vec![7; 100_000]);
        let address = piece.as_ptr();
        let mut chunker = Chunker::new(40_000);
        let first = chunker.cut(&mut piece).unwrap().into_bytes();
        let second = chunker.cut(&mut piece).unwrap().into_bytes();
        assert_eq!([first.as_ptr(), second.as_ptr()], [address, address.wrapping_add(40_000)]);
    }

    #[test]
    fn single_bytes_are_gathered() {
        let leaves = cut_all(100_000, vec![vec![7]; 100_000]);
        assert!(leaves.len() == 1 && leaves[0].pieces.len() == 1);
    }

    #[test]
    fn the_leaf_size_is_clamped() {
        assert_eq!(cut_all(0, vec![vec![7; 2]]).len(), 2);
        let leaves = cut_all(usize::MAX, vec![vec![7; MAX_CHUNK_BYTES + 1]]);
        assert_eq!(leaves.iter().map(Leaf::len).collect::<Vec<_>>(), [MAX_CHUNK_BYTES, 1]);
    }
}
