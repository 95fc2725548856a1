//! Codes a chunk in one pass. Each row of blocks is coded, summed and checked while it is in the CPU's cache.
//!
//! The order catches a bit that flips at any time. The data is summed after the parity was computed from it, and must give
//! the chunk's checksum. The parity is summed before it is checked, by rebuilding data from it. A later flip fails a trailer.

use bytes::{Buf as _, Bytes};
use kepler_types::chunk::Corrupt;
use kepler_types::crc::Crc64;
use kepler_types::shard::Scheme;
use kepler_types::sliced::{self, SlicedChunk};
use rusty_erasure::kernel::Kernels;

use super::{BLOCK, coder};

/// See [`super::encode_sliced`].
pub(super) fn encode(
    chunk: &SlicedChunk,
    scheme: Scheme,
    kernels: Kernels,
) -> Result<Vec<SlicedChunk>, Corrupt> {
    debug_assert!(chunk.id().shard().is_none(), "a shard is not coded again");
    let length = scheme.payload_bytes(chunk.size() as u64) as usize;
    let slices_of = |index: usize| sliced::cut(chunk.slices(), index * length..(index + 1) * length);
    let mut data: Vec<DataShard> = (0..scheme.data()).map(|index| DataShard::new(slices_of(index))).collect();
    let mut parity: Vec<ParityShard> = (0..scheme.parity()).map(|_| ParityShard::new(length)).collect();

    let coder = coder(scheme, kernels);
    // Rebuilding the first m data shards takes all parity.
    let rebuilt: Vec<usize> = (0..scheme.parity()).collect();
    let is_source: Vec<bool> = (0..scheme.width()).map(|index| index >= scheme.parity()).collect();
    let plan = coder.decode_plan(&is_source, &rebuilt).expect("any k rows of a Cauchy code are independent");
    let mut buffer = vec![0; scheme.parity() * BLOCK];
    for start in (0..length).step_by(BLOCK) {
        let width = BLOCK.min(length - start);
        let row: Vec<Bytes> = data.iter_mut().map(|shard| shard.next_block(width)).collect();
        let row: Vec<&[u8]> = row.iter().map(Bytes::as_ref).collect();
        let mut results: Vec<&mut [u8]> = buffer.chunks_mut(width).take(scheme.parity()).collect();
        coder.encode(&row, &mut results).expect("k and m blocks of one length");
        parity.iter_mut().zip(&results).for_each(|(shard, block)| shard.append(block));

        let blocks = row.iter().copied().chain(parity.iter().map(|shard| &shard.payload[start..]));
        let sources: Vec<Option<&[u8]>> =
            blocks.zip(&is_source).map(|(block, is_source)| is_source.then_some(block)).collect();
        coder.recover_with(&plan, &sources, &mut results).expect("blocks of one length");
        let mut is_intact = results.iter().zip(&row).all(|(rebuilt, block)| **rebuilt == **block);
        for (shard, block) in data.iter_mut().zip(row) {
            let (bytes, padding) = block.split_at(shard.size.saturating_sub(start).min(width));
            shard.crc.update(bytes);
            is_intact &= padding.iter().all(|byte| *byte == 0);
        }
        if !is_intact {
            return Err(Corrupt { expected: chunk.id() });
        }
    }
    let crc = data.iter().fold(0, |crc, shard| Crc64::concatenate(crc, shard.crc.value(), shard.size as u64));
    chunk.check_unchanged(crc)?;

    let data = data.into_iter().map(|shard| shard.into_payload(length));
    let parity = parity.into_iter().map(|shard| (vec![shard.payload.into()], shard.crc.value()));
    let payloads = scheme.shards().zip(data.chain(parity));
    Ok(payloads.map(|(shard, (payload, crc))| chunk.seal_shard(shard, payload, crc)).collect())
}

/// The part of a chunk that a data shard holds, without its padding.
struct DataShard {
    slices: Vec<Bytes>,
    size: usize,
    /// The slices that are not coded yet, the next one last.
    unread: Vec<Bytes>,
    /// Of the bytes that are coded.
    crc: Crc64,
}

impl DataShard {
    fn new(slices: Vec<Bytes>) -> Self {
        let size = slices.iter().map(Bytes::len).sum();
        let unread = slices.iter().rev().cloned().collect();
        Self { slices, size, unread, crc: Crc64::default() }
    }

    /// The next `width` bytes of the payload. They are copied only if they cross slices or have padding.
    fn next_block(&mut self, width: usize) -> Bytes {
        self.unread.pop_if(|slice| slice.is_empty());
        if let Some(slice) = self.unread.last_mut().filter(|slice| slice.len() >= width) {
            return slice.split_to(width);
        }
        let mut block = Vec::with_capacity(width);
        while block.len() < width
            && let Some(slice) = self.unread.last_mut()
        {
            let taken = slice.len().min(width - block.len());
            block.extend_from_slice(&slice[..taken]);
            slice.advance(taken);
            self.unread.pop_if(|slice| slice.is_empty());
        }
        block.resize(width, 0);
        block.into()
    }

    /// The slices, padded to `length`, and their CRC.
    fn into_payload(mut self, length: usize) -> (Vec<Bytes>, u64) {
        if self.size < length {
            let padding = vec![0; length - self.size];
            self.crc.update(&padding);
            self.slices.push(padding.into());
        }
        (self.slices, self.crc.value())
    }
}

/// A parity shard's payload so far.
struct ParityShard {
    payload: Vec<u8>,
    crc: Crc64,
}

impl ParityShard {
    fn new(length: usize) -> Self {
        Self { payload: Vec::with_capacity(length), crc: Crc64::default() }
    }

    fn append(&mut self, block: &[u8]) {
        let start = self.payload.len();
        self.payload.extend_from_slice(block);
        self.crc.update(&self.payload[start..]);
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use kepler_types::chunker::Chunker;

    use super::*;

    const SIZE: usize = (1 << 20) + 77;

    /// An upload, and its chunk in slices that no block or shard is aligned to.
    fn upload() -> (Bytes, SlicedChunk) {
        let bytes: Bytes = (0..SIZE).map(|at| (at % 251) as u8).collect();
        let mut chunker = Chunker::new(SIZE);
        let pieces = [0..300_001, 300_001..320_000, 320_000..SIZE];
        let leaf = pieces.into_iter().find_map(|piece| chunker.cut(&mut bytes.slice(piece))).unwrap();
        (bytes, SlicedChunk::hash(leaf))
    }

    #[test]
    fn data_shards_are_slices_of_the_upload_and_equal_those_of_the_joined_chunk() {
        let (bytes, chunk) = upload();
        for scheme in Scheme::ALL {
            let shards = super::super::encode_sliced(&chunk, scheme).unwrap();
            let slices = shards.iter().flat_map(SlicedChunk::slices);
            let in_upload = slices.filter(|slice| bytes.as_ptr_range().contains(&slice.as_ptr()));
            assert_eq!(in_upload.map(Bytes::len).sum::<usize>(), SIZE, "{scheme}");
            let joined: Vec<_> = shards.into_iter().map(SlicedChunk::join).collect();
            assert!(joined.iter().all(|shard| shard.id().matches(shard.bytes())), "{scheme}");
            assert_eq!(joined, super::super::encode(&chunk.clone().join(), scheme));
        }
    }

    #[test]
    fn a_bit_that_flips_in_any_parity_shard_is_caught() {
        thread_local! {
            /// The result of the next computation that gets a wrong bit.
            static FLIPPED: Cell<Option<usize>> = const { Cell::new(None) };
        }
        let faulty = Kernels {
            encode: |tables, data, results| {
                (Kernels::scalar().encode)(tables, data, results);
                if let Some(index) = FLIPPED.take() {
                    results[index][5] ^= 1;
                }
            },
            ..Kernels::scalar()
        };
        let (_, chunk) = upload();
        for scheme in Scheme::ALL {
            assert!(encode(&chunk, scheme, faulty).is_ok());
            for index in 0..scheme.parity() {
                FLIPPED.set(Some(index));
                assert!(encode(&chunk, scheme, faulty).is_err(), "{scheme}, parity {index}");
            }
        }
    }
}
