//! Finds a chunk among the sources, or decodes it from shards. Only a chunk that matches its CID is returned.

use anyhow::Result;
use kepler_chunks::coding::codec;
use kepler_store::offline::{OfflineDatabase, read_chunk_file};
use kepler_types::chunk::{Chunk, ChunkId};

use crate::index::Index;
use crate::report::Report;

/// The most different shards of one chunk that are held and combined. The widest scheme has 11.
const MAX_SHARDS: usize = 16;

/// The chunks of all sources.
pub struct Chunks<'a> {
    pub index: &'a Index,
    pub databases: &'a [OfflineDatabase],
}

impl Chunks<'_> {
    /// Reads pieces until they give the chunk. A piece that cannot be read is reported and skipped.
    pub fn read(&self, id: ChunkId, report: &Report) -> Result<Option<Chunk>> {
        let files = self.index.use_files(&id)?;
        let files = files.iter().map(|(piece, path)| Ok(vec![(*piece, read_chunk_file(piece, path)?)]));
        let small = self.databases.iter().map(|database| anyhow::Ok(database.small_pieces(&id)?));
        let pieces = files.chain(small).filter_map(|read| read.inspect_err(|error| report.warn(error)).ok());
        let verified = pieces.flatten().filter_map(|(piece, bytes)| Chunk::verify(piece, bytes.into()).ok());
        Ok(assemble(verified))
    }
}

/// The chunk of these pieces, of which it takes as few as it can. A shard can have a valid checksum and the wrong bytes,
/// so each new one is combined with all earlier ones.
fn assemble(pieces: impl Iterator<Item = Chunk>) -> Option<Chunk> {
    let mut shards: Vec<Chunk> = Vec::new();
    for piece in pieces {
        let Some(shard) = piece.id().shard() else { return Some(piece) };
        if shards.contains(&piece) {
            continue;
        }
        if let Some(chunk) = combine(&mut vec![piece.clone()], &shards, shard.scheme().data()) {
            return Some(chunk);
        }
        if shards.len() < MAX_SHARDS {
            shards.push(piece);
        }
    }
    None
}

/// Tries each way to fill `chosen` up to `needed` distinct shards of its scheme.
fn combine(chosen: &mut Vec<Chunk>, others: &[Chunk], needed: usize) -> Option<Chunk> {
    if chosen.len() == needed {
        return codec::decode(chosen).ok();
    }
    let scheme = |piece: &Chunk| piece.id().shard().map(|shard| shard.scheme());
    for (at, other) in others.iter().enumerate() {
        if chosen.iter().all(|piece| piece.id() != other.id() && scheme(piece) == scheme(other)) {
            chosen.push(other.clone());
            if let Some(chunk) = combine(chosen, &others[at + 1..], needed) {
                return Some(chunk);
            }
            chosen.pop();
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;
    use kepler_types::shard::{Scheme, split};

    use super::*;

    /// The same shard with a flipped bit and a checksum that fits.
    fn wrong(shard: &Chunk) -> Chunk {
        let (payload, size) = split(shard.bytes()).expect("a shard");
        let mut payload = payload.to_vec();
        payload[0] ^= 1;
        Chunk::seal(shard.id().whole(), size, shard.id().shard().expect("a shard"), payload)
    }

    #[test]
    fn wrong_shards_are_left_out_if_enough_right_ones_remain() {
        let chunk = Chunk::new(Codec::Raw, (0..5_000).map(|at| (at % 251) as u8).collect::<Vec<_>>().into());
        for scheme in Scheme::ALL {
            let right = codec::encode(&chunk, scheme);
            let with_wrong = |count: usize| {
                let shards = right.iter().enumerate();
                assemble(shards.map(move |(at, shard)| if at < count { wrong(shard) } else { shard.clone() }))
            };
            assert_eq!(with_wrong(scheme.parity()).as_ref(), Some(&chunk), "{scheme}");
            assert_eq!(with_wrong(scheme.parity() + 1), None, "{scheme}");
        }
    }

    #[test]
    fn above_the_limit_a_shard_is_still_tried_but_no_longer_kept() {
        let chunk = Chunk::new(Codec::Raw, vec![7; 5_000].into());
        let right = codec::encode(&chunk, Scheme::TwoPlusOne);
        let (payload, size) = split(right[0].bytes()).expect("a shard");
        let after_wrong = |count: usize| {
            let wrong = (0..count).map(|at| {
                let mut payload = payload.to_vec();
                payload[at] ^= 1;
                Chunk::seal(chunk.id(), size, right[0].id().shard().expect("a shard"), payload)
            });
            assemble(wrong.chain(right[1..].iter().cloned()))
        };
        assert_eq!(after_wrong(MAX_SHARDS - 1).as_ref(), Some(&chunk));
        assert_eq!(after_wrong(MAX_SHARDS), None);
    }

    #[test]
    fn shards_of_another_scheme_and_second_files_of_one_shard_do_not_get_in_the_way() {
        let chunk = Chunk::new(Codec::Raw, vec![7; 5_000].into());
        let [narrow, wide] = [Scheme::TwoPlusOne, Scheme::FourPlusTwo].map(|it| codec::encode(&chunk, it));
        let pieces =
            [wrong(&narrow[0]), wide[1].clone(), narrow[2].clone(), narrow[2].clone(), narrow[0].clone()];
        assert_eq!(assemble(pieces[..4].iter().cloned()), None);
        assert_eq!(assemble(pieces.into_iter()), Some(chunk));
    }
}
