//! Reed-Solomon coding of a chunk into shards, and back.
//!
//! The format fixes the code: GF(2^8) with the polynomial 0x11d and ISA-L's Cauchy matrix, in which parity shard i takes data
//! shard j times the inverse of i XOR j. `tests/vectors/shards.txt` has parity that ISA-L computed.
//!
//! These functions take milliseconds, so async callers run them on a blocking thread.

use bytes::Bytes;
use rusty_erasure::{Coder, Matrix};

use crate::chunk::{Chunk, Corrupt, MAX_CHUNK_BYTES, Verifier};
use crate::shard::{self, Scheme, TRAILER_BYTES};

/// Bytes of each shard that are coded at a time. The library writes only to initialised memory, so it gets a buffer that
/// stays in the CPU's cache, and no shard is cleared before it is filled.
const BLOCK: usize = 16 << 10;

/// Why shards did not give their chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// Equal shards count once.
    #[error("too few distinct shards to decode the chunk")]
    TooFew,
    /// They cannot be combined.
    #[error("the shards differ in chunk, scheme or size")]
    Mismatched,
    /// A shard has a valid checksum, but the wrong content.
    #[error("decoded {0}")]
    Corrupt(#[from] Corrupt),
}

/// All shards of a whole chunk, by index.
pub fn encode(chunk: &Chunk, scheme: Scheme) -> Vec<Chunk> {
    debug_assert!(chunk.id().shard().is_none(), "a shard is not coded again");
    let (bytes, coder) = (chunk.bytes().as_ref(), coder(scheme));
    let size = bytes.len() as u64;
    let length = scheme.payload_bytes(size) as usize;
    let mut payloads: Vec<Vec<u8>> =
        scheme.shards().map(|_| Vec::with_capacity(length + TRAILER_BYTES)).collect();
    let (data, parity) = payloads.split_at_mut(scheme.data());
    let mut buffer = vec![0; parity.len() * BLOCK];
    for start in (0..length).step_by(BLOCK) {
        let end = length.min(start + BLOCK);
        for (index, payload) in data.iter_mut().enumerate() {
            let [from, to] = [start, end].map(|at| bytes.len().min(index * length + at));
            payload.extend_from_slice(&bytes[from..to]);
            payload.resize(end, 0);
        }
        let sources: Vec<&[u8]> = data.iter().map(|payload| &payload[start..]).collect();
        let mut blocks: Vec<&mut [u8]> = buffer.chunks_mut(end - start).take(parity.len()).collect();
        coder.encode(&sources, &mut blocks).expect("k and m blocks of one length");
        parity.iter_mut().zip(blocks).for_each(|(payload, block)| payload.extend_from_slice(block));
    }
    scheme.shards().zip(payloads).map(|(shard, bytes)| Chunk::seal(chunk.id(), size, shard, bytes)).collect()
}

/// Like [`encode`], for shards that will replace a copy: the last k of them, which include all parity, are decoded again.
///
/// # Errors
/// They do not give the chunk, so the memory or the CPU is faulty.
pub fn encode_checked(chunk: &Chunk, scheme: Scheme) -> Result<Vec<Chunk>, DecodeError> {
    let shards = encode(chunk, scheme);
    decode(&shards[scheme.parity()..])?;
    Ok(shards)
}

/// Checks the data shards from [`encode`] against the chunk's [checksum](Chunk::checksum), or without one its CID. Readers take
/// data shards without hashing them, so a bit that flipped in memory before a shard was sealed has to be caught here.
///
/// # Errors
/// The data shards are not the chunk.
pub fn check_data(chunk: &Chunk, shards: &[Chunk]) -> Result<(), Corrupt> {
    let mut left = chunk.bytes().len();
    let mut verifier = Verifier::new(chunk.id(), left as u64, chunk.checksum());
    for (payload, _) in shards.iter().filter_map(|shard| shard::split(shard.bytes())) {
        let data = &payload[..left.min(payload.len())];
        verifier.update(data);
        left -= data.len();
    }
    verifier.finish()
}

/// The chunk of at least k distinct shards in any order, verified against its CID. Data shards are preferred, because they
/// are only copied.
///
/// # Errors
/// See [`DecodeError`].
pub fn decode(shards: &[Chunk]) -> Result<Chunk, DecodeError> {
    let first = shards.first().ok_or(DecodeError::TooFew)?;
    let (id, scheme) = (first.id().whole(), first.id().shard().ok_or(DecodeError::Mismatched)?.scheme());
    let size = shard::split(first.bytes()).map(|(_, size)| size);
    let size = size.filter(|size| *size <= MAX_CHUNK_BYTES as u64).ok_or(DecodeError::Mismatched)?;
    let length = scheme.payload_bytes(size) as usize;
    let mut payloads = vec![None; scheme.width()];
    for piece in shards {
        let shard = piece.id().shard().filter(|shard| shard.scheme() == scheme && piece.id().whole() == id);
        match (shard, shard::split(piece.bytes())) {
            (Some(shard), Some((payload, of))) if of == size && payload.len() == length => {
                payloads[shard.index()] = Some(payload);
            }
            _ => return Err(DecodeError::Mismatched),
        }
    }
    if payloads.iter().flatten().count() < scheme.data() {
        return Err(DecodeError::TooFew);
    }
    let mut bytes = Vec::with_capacity(scheme.data() * length);
    for index in 0..scheme.data() {
        match payloads[index] {
            Some(payload) => bytes.extend_from_slice(payload),
            None => append_rebuilt(&coder(scheme), &payloads, index, length, &mut bytes),
        }
    }
    bytes.truncate(size as usize);
    Ok(Chunk::verify(id, Bytes::from(bytes))?)
}

/// Appends the payload of shard `index`, computed from at least k others of `length` bytes.
fn append_rebuilt(coder: &Coder, payloads: &[Option<&[u8]>], index: usize, length: usize, to: &mut Vec<u8>) {
    let present: Vec<bool> = payloads.iter().map(Option::is_some).collect();
    let plan = coder.decode_plan(&present, &[index]).expect("any k rows of a Cauchy code are independent");
    let mut buffer = vec![0; BLOCK];
    for start in (0..length).step_by(BLOCK) {
        let end = length.min(start + BLOCK);
        let sources: Vec<Option<&[u8]>> =
            payloads.iter().map(|payload| payload.map(|payload| &payload[start..end])).collect();
        let block = &mut buffer[..end - start];
        coder.recover_with(&plan, &sources, &mut [&mut *block]).expect("blocks of one length");
        to.extend_from_slice(block);
    }
}

/// A coder with the best SIMD instructions that this CPU has.
fn coder(scheme: Scheme) -> Coder {
    Matrix::cauchy(scheme.data(), scheme.parity()).and_then(rusty_erasure::coder).expect("a valid scheme")
}

#[cfg(test)]
mod tests {
    use sha2::{Digest as _, Sha256};

    use super::*;
    use crate::chunk::Codec;
    use crate::shard::Redundancy;

    /// The input that `tests/vectors/shards.txt` describes.
    fn sample(size: usize) -> Chunk {
        let bytes = (0..size as u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8);
        Chunk::new(Codec::Raw, bytes.collect())
    }

    fn payload(shard: &Chunk) -> &[u8] {
        shard::split(shard.bytes()).unwrap().0
    }

    #[test]
    fn parity_is_what_isa_l_computes() {
        let lines = include_str!("../../../tests/vectors/shards.txt").lines();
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
    fn a_bit_that_flips_before_a_data_shard_is_sealed_is_caught() {
        let plain = sample(1_001);
        for chunk in [Chunk::with_checksum(Codec::Raw, plain.bytes().clone()), plain] {
            let mut shards = encode(&chunk, Scheme::FourPlusTwo);
            assert_eq!(check_data(&chunk, &shards), Ok(()));
            let mut flipped = payload(&shards[3]).to_vec();
            flipped[0] ^= 1;
            shards[3] = Chunk::seal(chunk.id(), 1_001, shards[3].id().shard().unwrap(), flipped);
            assert!(check_data(&chunk, &shards).is_err());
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
                let shards = encode_checked(&chunk, scheme).unwrap();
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
