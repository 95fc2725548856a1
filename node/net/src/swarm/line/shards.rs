//! The services of a line that concern shards.
//!
//! Both are answered with a big-endian 32-bit mask for each chunk. Bit 0 stands for a whole copy, and the following bits for
//! the shards of 2+1, 4+2 and 8+3 by index.

use bytes::Bytes;
use kepler_types::chunk::ChunkId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::version::Dot;
use minicbor::{Decode, Encode};

use super::Question;
use crate::swarm::codec::{HeldRequest, Reply};
use crate::swarm::limits::Server;
use crate::swarm::{PeerError, Refusal};

/// The number of the service that lists the pieces of chunks.
pub(super) const PIECES: u8 = 130;

/// The number of the service that adds a reference to shards.
pub(super) const REFER: u8 = 131;

/// The most chunks in one request.
pub(in crate::swarm) const MAX_IDS: usize = 1024;

const MASK_BYTES: usize = 4;

/// A reference to the shards of one scheme that the other side may hold.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
struct Refer {
    #[n(0)]
    ids: Vec<ChunkId>,
    #[n(1)]
    scheme: Scheme,
    #[n(2)]
    dot: Dot,
}

/// Asks for the pieces of at most [`MAX_IDS`] chunks.
pub(in crate::swarm) fn pieces(ids: &[ChunkId]) -> Question {
    question(PIECES, &HeldRequest { ids: ids.to_vec() })
}

/// Adds a reference to the shards of at most [`MAX_IDS`] chunks.
pub(in crate::swarm) fn refer(ids: &[ChunkId], scheme: Scheme, dot: Dot) -> Question {
    question(REFER, &Refer { ids: ids.to_vec(), scheme, dot })
}

fn question(service: u8, body: &impl Encode<()>) -> Question {
    let body = minicbor::to_vec(body).expect("writing to memory cannot fail");
    Question { service, head: Bytes::new(), tail: body.into() }
}

/// Parses the answer about so many chunks. Bits of unknown schemes are ignored.
pub(in crate::swarm) fn read_answer(
    answer: &[u8],
    chunks: usize,
) -> Result<Vec<Vec<Option<Shard>>>, PeerError> {
    if answer.len() != chunks * MASK_BYTES {
        return Err(Reply::unexpected());
    }
    let pieces = |mask: &[u8; MASK_BYTES]| {
        bits().filter(|(_, bit)| u32::from_be_bytes(*mask) & bit != 0).map(|(piece, _)| piece).collect()
    };
    Ok(answer.as_chunks().0.iter().map(pieces).collect())
}

pub(super) async fn answer_pieces(body: &[u8], server: &Server) -> Result<Bytes, Refusal> {
    let HeldRequest { ids } = minicbor::decode(body).map_err(|_| Refusal::Malformed)?;
    let all = server.ask(server.chunks.pieces(checked(ids)?)).await?;
    Ok(all.into_iter().flat_map(mask).collect())
}

pub(super) async fn answer_refer(body: &[u8], server: &Server) -> Result<Bytes, Refusal> {
    let Refer { ids, scheme, dot } = minicbor::decode(body).map_err(|_| Refusal::Malformed)?;
    let all = server.ask(server.chunks.refer_shards(checked(ids)?, scheme, dot)).await?;
    Ok(all.into_iter().flat_map(|shards| mask(shards.into_iter().map(Some).collect())).collect())
}

/// Refuses too many ids, and ids of shards.
fn checked(ids: Vec<ChunkId>) -> Result<Vec<ChunkId>, Refusal> {
    if ids.len() > MAX_IDS {
        return Err(Refusal::TooLarge);
    }
    if ids.iter().any(|id| id.shard().is_some()) { Err(Refusal::Malformed) } else { Ok(ids) }
}

fn mask(pieces: Vec<Option<Shard>>) -> [u8; MASK_BYTES] {
    bits().filter(|(piece, _)| pieces.contains(piece)).map(|(_, bit)| bit).sum::<u32>().to_be_bytes()
}

/// Each piece with its bit.
fn bits() -> impl Iterator<Item = (Option<Shard>, u32)> {
    let shards = Scheme::ALL.into_iter().flat_map(Scheme::shards).map(Some);
    [None].into_iter().chain(shards).enumerate().map(|(at, piece)| (piece, 1 << at))
}

#[cfg(test)]
mod tests {
    use kepler_testkit::vectors;
    use kepler_types::chunk::Codec;

    use super::*;
    use crate::swarm::transfer::tests::server;

    fn example() -> Refer {
        let dot = "a.0000000000000001.1".parse().unwrap();
        Refer { ids: vec![ChunkId::of(Codec::Raw, b"kepler")], scheme: Scheme::FourPlusTwo, dot }
    }

    #[test]
    fn requests_and_masks_are_written_and_read_as_recorded() {
        let recorded = kepler_testkit::vectors::MESSAGES;
        let write = |asked: &Refer| refer(&asked.ids, asked.scheme, asked.dot).tail.to_vec();
        let read = |bytes: &[u8]| minicbor::decode::<Refer>(bytes).ok();
        vectors::hold(recorded, "line.shards", &[example()], |_| "Refer".into(), write, read);
        let masks = [
            vec![None, Scheme::TwoPlusOne.shard(2)],
            vec![Scheme::FourPlusTwo.shard(0), Scheme::EightPlusThree.shard(10)],
        ];
        let write = |pieces: &Vec<Option<Shard>>| mask(pieces.clone()).to_vec();
        let read = |bytes: &[u8]| read_answer(bytes, 1).ok()?.pop();
        vectors::hold(recorded, "line.pieces", &masks, |_| "Mask".into(), write, read);
        assert!(read_answer(&[0; 7], 2).is_err() && read_answer(&[0; 8], 1).is_err());
    }

    #[tokio::test]
    async fn requests_are_answered_up_to_their_limit() {
        let ((server, _), Refer { ids, scheme, dot }) = (server(), example());
        let shard = ids[0].piece(scheme.shard(1));
        let cases = [
            (vec![ids[0]; MAX_IDS], Ok(MAX_IDS * MASK_BYTES)),
            (vec![ids[0]; MAX_IDS + 1], Err(Refusal::TooLarge)),
            (vec![shard], Err(Refusal::Malformed)),
        ];
        for (ids, expected) in cases {
            assert_eq!(answer_pieces(&pieces(&ids).tail, &server).await.map(|masks| masks.len()), expected);
            let referred = answer_refer(&refer(&ids, scheme, dot).tail, &server).await;
            assert_eq!(referred.map(|masks| masks.len()), expected);
        }
        assert_eq!(answer_refer(&pieces(&ids).tail, &server).await, Err(Refusal::Malformed));
    }
}
