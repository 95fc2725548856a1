//! Reed-Solomon coding of a chunk into shards, and back.
//!
//! The format fixes the code: GF(2^8) with the polynomial 0x11d and ISA-L's Cauchy matrix, in which parity shard i takes data
//! shard j times the inverse of i XOR j. `tests/vectors/shards.txt` has parity that ISA-L computed.
//!
//! `rusty_erasure` was faster than `reed-solomon-erasure` and `reed-solomon-simd`, and selects its instructions at run time. The
//! crate is young, so a node compares its SIMD code with its portable code before using it.
//!
//! These functions take milliseconds, so async callers run them on a blocking thread.

mod encoding;
pub mod fold;

use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use kepler_types::chunk::{Chunk, ChunkId, Corrupt, MAX_CHUNK_BYTES};
use kepler_types::shard::{Scheme, Shard, TRAILER_BYTES};
use kepler_types::sliced::{self, SlicedChunk};
use rusty_erasure::kernel::Kernels;
use rusty_erasure::{Coder, Matrix};

/// Bytes of each shard that are coded at a time. The library writes only to initialised memory, so it gets a buffer that
/// stays in the CPU's cache, and no shard is cleared before it is filled.
const BLOCK: usize = 16 << 10;

/// The best SIMD code for this CPU. It is tested before its first use, because the tests have not run on every kind of CPU.
static KERNELS: LazyLock<Kernels> = LazyLock::new(|| verified_kernels(rusty_erasure::best_kernels()));

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Equal shards count once.
    #[error("too few distinct shards to decode the chunk")]
    TooFew,
    /// The shards cannot be combined.
    #[error("the shards differ in chunk, scheme or size")]
    Mismatched,
    /// A shard has a valid checksum, but the wrong content.
    #[error("decoded {0}")]
    Corrupt(#[from] Corrupt),
}

/// All shards of a whole chunk, by index, each in one buffer. For tests and tools.
///
/// # Panics
/// Where [`encode_sliced`] fails.
pub fn encode(chunk: &Chunk, scheme: Scheme) -> Vec<Chunk> {
    let shards = encode_sliced(&chunk.clone().into(), scheme).expect("the memory and the CPU are sound");
    shards.into_iter().map(SlicedChunk::join).collect()
}

/// All shards of a whole chunk, by index. The data shards are slices of the chunk, and no copies.
///
/// Clients read shards without hashing them, so a bit that flips in memory before a shard is sealed has to be caught here.
///
/// # Errors
/// The shards do not give the chunk, so the memory or the CPU is faulty.
pub fn encode_sliced(chunk: &SlicedChunk, scheme: Scheme) -> Result<Vec<SlicedChunk>, Corrupt> {
    encoding::encode(chunk, scheme, *KERNELS)
}

/// The chunk of at least k distinct shards in any order, verified against its CID. Data shards are preferred, because they
/// are only copied.
pub fn decode(shards: &[Chunk]) -> Result<Chunk, DecodeError> {
    let shards: Vec<SlicedChunk> = shards.iter().cloned().map(SlicedChunk::from).collect();
    let all = Payloads::of(&shards)?;
    let mut bytes = Vec::with_capacity(all.scheme.data() * all.length);
    for index in 0..all.scheme.data() {
        match &all.by_index[index] {
            Some(payload) => payload.iter().for_each(|slice| bytes.extend_from_slice(slice)),
            None => all.rebuild(index, 0..all.length, |block| bytes.extend_from_slice(block)),
        }
    }
    bytes.truncate(all.size as usize);
    Ok(Chunk::verify(all.id, Bytes::from(bytes))?)
}

/// The bytes `part` of a chunk, in order, from at least k distinct shards. Only what is wanted of missing data shards is
/// computed. Nothing is hashed, so the result is for a client and must not be stored.
///
/// # Errors
/// See [`DecodeError`]. A part that ends after the chunk is [`DecodeError::Mismatched`].
pub fn decode_part(shards: &[SlicedChunk], part: Range<u64>) -> Result<Vec<Bytes>, DecodeError> {
    let all = Payloads::of(shards)?;
    if part.end > all.size {
        return Err(DecodeError::Mismatched);
    }
    let read = |(shard, range): (Shard, Range<u64>)| {
        let range = range.start as usize..range.end as usize;
        if let Some(payload) = &all.by_index[shard.index()] {
            return sliced::cut(payload, range);
        }
        let mut bytes = Vec::with_capacity(range.len());
        all.rebuild(shard.index(), range, |block| bytes.extend_from_slice(block));
        vec![bytes.into()]
    };
    Ok(all.scheme.spans(all.size, part).flat_map(read).collect())
}

/// The payloads of at least k shards of one chunk.
struct Payloads {
    id: ChunkId,
    scheme: Scheme,
    /// The size of the chunk.
    size: u64,
    /// The size of each payload.
    length: usize,
    /// The slices of each payload.
    by_index: Vec<Option<Vec<Bytes>>>,
}

impl Payloads {
    fn of(shards: &[SlicedChunk]) -> Result<Self, DecodeError> {
        let first = shards.first().ok_or(DecodeError::TooFew)?;
        let id = first.id().whole();
        let scheme = first.id().shard().ok_or(DecodeError::Mismatched)?.scheme();
        let size = first
            .whole_size()
            .filter(|size| *size <= MAX_CHUNK_BYTES as u64)
            .ok_or(DecodeError::Mismatched)?;
        let length = scheme.payload_bytes(size) as usize;
        let mut by_index = vec![None; scheme.width()];
        for piece in shards {
            let shard =
                piece.id().shard().filter(|shard| shard.scheme() == scheme && piece.id().whole() == id);
            let fits = piece.whole_size() == Some(size) && piece.size() == length + TRAILER_BYTES;
            let shard = shard.filter(|_| fits).ok_or(DecodeError::Mismatched)?;
            by_index[shard.index()] = Some(sliced::cut(piece.slices(), 0..length));
        }
        if by_index.iter().flatten().count() < scheme.data() {
            return Err(DecodeError::TooFew);
        }
        Ok(Self { id, scheme, size, length, by_index })
    }

    /// Computes `range` of the missing payload `index`, and hands it over block by block.
    fn rebuild(&self, index: usize, range: Range<usize>, mut take: impl FnMut(&[u8])) {
        let coder = coder(self.scheme, *KERNELS);
        let mut buffer = vec![0; BLOCK];
        let present: Vec<bool> = self.by_index.iter().map(Option::is_some).collect();
        let plan =
            coder.decode_plan(&present, &[index]).expect("any k rows of a Cauchy code are independent");
        for start in range.clone().step_by(BLOCK) {
            let end = range.end.min(start + BLOCK);
            let block_of = |payload: &Vec<Bytes>| sliced::join(&sliced::cut(payload, start..end));
            let row: Vec<Option<Bytes>> =
                self.by_index.iter().map(|payload| payload.as_ref().map(block_of)).collect();
            let sources: Vec<Option<&[u8]>> = row.iter().map(Option::as_deref).collect();
            let block = &mut buffer[..end - start];
            coder.recover_with(&plan, &sources, &mut [&mut *block]).expect("blocks of one length");
            take(block);
        }
    }
}

fn coder(scheme: Scheme, kernels: Kernels) -> Coder {
    let matrix = Matrix::cauchy(scheme.data(), scheme.parity());
    matrix.and_then(|matrix| Coder::with_kernels(matrix, kernels)).expect("a valid scheme")
}

/// `simd` if it computes the same parity as the portable code, which is the fallback.
fn verified_kernels(simd: Kernels) -> Kernels {
    let parity = |scheme: Scheme, kernels| {
        // Every byte value in every shard, and a length that leaves a rest at any vector width.
        let data: Vec<Vec<u8>> =
            (0..scheme.data()).map(|index| (0..1_021).map(|at| (at + 37 * index) as u8).collect()).collect();
        let mut parity = vec![vec![0; data[0].len()]; scheme.parity()];
        let sources: Vec<&[u8]> = data.iter().map(Vec::as_slice).collect();
        let mut blocks: Vec<&mut [u8]> = parity.iter_mut().map(Vec::as_mut_slice).collect();
        coder(scheme, kernels).encode(&sources, &mut blocks).expect("k and m blocks of one length");
        parity
    };
    let agrees = |scheme| parity(scheme, simd) == parity(scheme, Kernels::scalar());
    if Scheme::ALL.into_iter().all(agrees) { simd } else { Kernels::scalar() }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;
    use kepler_types::shard::{self, Redundancy};
    use sha2::{Digest as _, Sha256};

    use super::*;

    /// The input that `tests/vectors/shards.txt` describes.
    fn sample(size: usize) -> Chunk {
        let bytes = (0..size as u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8);
        Chunk::new(Codec::Raw, bytes.collect())
    }

    /// The shard in slices that no block is aligned to.
    fn in_slices(shard: &Chunk) -> SlicedChunk {
        let mut arriving = sliced::ArrivingChunk::new(shard.id(), shard.bytes().len() as u64);
        shard.bytes().chunks(4_129).for_each(|slice| arriving.push(shard.bytes().slice_ref(slice)));
        arriving.finish().unwrap()
    }

    fn payload(shard: &Chunk) -> &[u8] {
        shard::split(shard.bytes()).unwrap().0
    }

    #[test]
    fn parity_is_what_isa_l_computes() {
        let lines = kepler_testkit::vectors::SHARDS.lines();
        let vectors: Vec<&str> = lines.filter(|line| !line.starts_with('#')).collect();
        assert_eq!(vectors.len(), 4 * Scheme::ALL.len());
        for vector in vectors {
            let fields: Vec<&str> = vector.split(' ').collect();
            let scheme = fields[0].parse::<Redundancy>().unwrap().scheme().unwrap();
            let shards = encode(&sample(fields[1].parse().unwrap()), scheme);
            let parity: Vec<&[u8]> = shards[scheme.data()..].iter().map(payload).collect();
            assert_eq!(hex::encode(Sha256::digest(parity.concat())), fields[2], "{vector}");
        }
    }

    #[test]
    fn simd_code_is_used_only_if_it_agrees_with_the_portable_code() {
        let best = rusty_erasure::best_kernels();
        assert_eq!(verified_kernels(best).name, best.name);
        let faulty = Kernels {
            name: "wrong in the last byte",
            encode: |tables, data, parity| {
                (Kernels::scalar().encode)(tables, data, parity);
                *parity.last_mut().unwrap().last_mut().unwrap() ^= 1;
            },
            ..Kernels::scalar()
        };
        assert_eq!(verified_kernels(faulty).name, Kernels::scalar().name);
    }

    #[test]
    fn any_part_is_decoded_from_any_k_neighbouring_shards() {
        for scheme in Scheme::ALL {
            let size = scheme.data() * (BLOCK + 100) - 7;
            let (chunk, edge) = (sample(size), scheme.payload_bytes(size as u64) as usize);
            let shards = encode(&chunk, scheme);
            for first in 0..scheme.width() {
                let some: Vec<SlicedChunk> =
                    shards.iter().cycle().skip(first).take(scheme.data()).map(in_slices).collect();
                for part in [0..size, 0..1, 3..edge, edge - 1..edge + 1, edge + 9..size, size - 1..size, 9..9]
                {
                    let bytes = decode_part(&some, part.start as u64..part.end as u64).unwrap().concat();
                    assert!(bytes == chunk.bytes()[part.clone()], "{scheme} from shard {first}, {part:?}");
                }
                assert_eq!(decode_part(&some, 0..size as u64 + 1), Err(DecodeError::Mismatched));
                assert_eq!(decode_part(&some[1..], 0..1), Err(DecodeError::TooFew));
            }
        }
    }

    #[test]
    fn any_k_shards_give_the_chunk_and_fewer_do_not() {
        let chunk = sample(1_001);
        for scheme in Scheme::ALL {
            let shards = encode(&chunk, scheme);
            for present in 0..1_u32 << scheme.width() {
                let indexes = (0..scheme.width()).rev().filter(|index| present >> index & 1 == 1);
                let some: Vec<Chunk> = indexes.map(|index| shards[index].clone()).collect();
                let expected = (some.len() >= scheme.data()).then(|| chunk.clone());
                assert_eq!(decode(&some), expected.ok_or(DecodeError::TooFew), "{scheme}, {present:b}");
            }
        }
    }

    #[test]
    fn data_shards_are_the_padded_bytes_of_a_chunk_of_any_size() {
        for scheme in Scheme::ALL {
            let row = scheme.data() * BLOCK;
            for size in [0, 1, 63, 64, 65, 513, row - 1, row, row + 1, 2 * row + 4_099] {
                let chunk = sample(size);
                let shards = encode(&chunk, scheme);
                for (shard, stored) in scheme.shards().zip(&shards) {
                    assert!(chunk.id().piece(Some(shard)).matches(stored.bytes()));
                    assert_eq!(stored.bytes().len() as u64, scheme.shard_bytes(size as u64));
                }
                let data = shards[..scheme.data()].iter().map(payload).collect::<Vec<_>>().concat();
                let (bytes, padding) = data.split_at(size);
                assert!(bytes == chunk.bytes() && padding.iter().all(|byte| *byte == 0), "{scheme}, {size}");
            }
        }
    }

    #[test]
    fn shards_that_do_not_belong_together_are_refused() {
        let (chunk, scheme) = (sample(1_000), Scheme::TwoPlusOne);
        let (first, parity) = (encode(&chunk, scheme).remove(0), scheme.shard(2).unwrap());
        let sealed = |size, length| Chunk::seal(chunk.id(), size, parity, vec![7; length]);
        let beside_first = |other: Chunk| decode(&[other, first.clone()]);
        for other in [
            chunk.clone(),
            encode(&sample(999), scheme).remove(1),
            encode(&chunk, Scheme::FourPlusTwo).remove(1),
            sealed(999, 512),
            sealed(1_000, 448),
            sealed(u64::MAX, 512),
        ] {
            assert_eq!(beside_first(other), Err(DecodeError::Mismatched));
        }
        assert_eq!(beside_first(first.clone()), Err(DecodeError::TooFew));
        assert!(matches!(beside_first(sealed(1_000, 512)), Err(DecodeError::Corrupt(_))));
    }
}
