//! Finds a wrong shard with a valid checksum, without sending shards between nodes.
//!
//! The code is linear in each byte position, so the folds of a stripe's shards are a tiny stripe themselves.

use bytes::Bytes;
use kepler_api::wire::{FOLD_BYTES, ShardFold};
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::shard::{self, Scheme, Shard};

use super::Payloads;

/// The fold of a shard; `None` for a whole copy.
pub fn of(piece: &Chunk) -> Option<ShardFold> {
    piece.id().shard()?;
    let (payload, _) = shard::split(piece.bytes())?;
    // Wide rows first, which the compiler vectorizes.
    let wide: [u8; 64 * FOLD_BYTES] = xor_rows(payload);
    Some(xor_rows::<FOLD_BYTES>(&wide).into())
}

/// Whether these folds can be those of one chunk's shards. Any k distinct ones can.
pub fn agree(chunk: ChunkId, folds: &[(Shard, ShardFold)]) -> bool {
    Scheme::ALL.into_iter().all(|scheme| agree_in(scheme, chunk, folds))
}

fn agree_in(scheme: Scheme, id: ChunkId, folds: &[(Shard, ShardFold)]) -> bool {
    let by_index = vec![None; scheme.width()];
    let size = (scheme.data() * FOLD_BYTES) as u64;
    let mut known = Payloads { id, scheme, size, length: FOLD_BYTES, by_index };
    let mut is_same = true;
    for (shard, fold) in folds.iter().filter(|(shard, _)| shard.scheme() == scheme) {
        let fold: &[u8] = fold.as_slice();
        if let Some(twin) = &known.by_index[shard.index()] {
            is_same &= twin.concat() == fold;
        } else if known.by_index.iter().flatten().count() < scheme.data() {
            known.by_index[shard.index()] = Some(vec![Bytes::copy_from_slice(fold)]);
        } else {
            known.rebuild(shard.index(), 0..FOLD_BYTES, |expected| is_same &= expected == fold);
        }
    }
    is_same
}

fn xor_rows<const WIDTH: usize>(bytes: &[u8]) -> [u8; WIDTH] {
    let mut sums = [0; WIDTH];
    for row in bytes.chunks(WIDTH) {
        for (sum, byte) in sums.iter_mut().zip(row) {
            *sum ^= byte;
        }
    }
    sums
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::super::encode;
    use super::*;

    #[test]
    fn a_flipped_bit_in_any_shard_shows_in_the_folds() {
        let mut random = fastrand::Rng::with_seed(1);
        let chunk = Chunk::new(Codec::Raw, (0..50_001).map(|_| random.u8(..)).collect());
        assert_eq!(of(&chunk), None);
        let entry = |piece: &Chunk| (piece.id().shard().unwrap(), of(piece).unwrap());
        let shards: Vec<Chunk> = Scheme::ALL.into_iter().flat_map(|scheme| encode(&chunk, scheme)).collect();
        for piece in &shards {
            let (payload, size) = shard::split(piece.bytes()).unwrap();
            let mut flipped = payload.to_vec();
            flipped[random.usize(..payload.len())] ^= 1;
            let wrong = Chunk::seal(chunk.id(), size, piece.id().shard().unwrap(), flipped);

            let mut folds: Vec<_> = shards.iter().map(entry).collect();
            random.shuffle(&mut folds);
            assert!(agree(chunk.id(), &folds));
            folds.insert(random.usize(..folds.len()), entry(&wrong));
            assert!(!agree(chunk.id(), &folds), "beside the right one");
            folds.retain(|fold| *fold != entry(piece));
            assert!(!agree(chunk.id(), &folds), "in its place");
        }
    }
}
