//! Many small chunks in one exchange. They are offered together, travel one after another, and come into one transaction of the
//! receiver: so neither a round trip nor a sync is paid for each.

use futures::future::join_all;
use futures::{AsyncRead, AsyncWrite};
use kepler_base::entry::Entry;
use kepler_chunks::throttle::Pace;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::node_id::NodeId;

use super::{Hop, How, Intake, MAX_DOTS, Offer, Reply, Request, ask, send};
use crate::swarm::codec::{StreamError, within, write_message};
use crate::swarm::limits::Server;
use crate::swarm::{PeerError, Refusal};

/// The most chunks in one pack.
pub const MAX_PACKED: usize = 256;

/// The most bytes of one pack; all of them are held by both sides.
pub const MAX_PACK_BYTES: u64 = 1 << 20;

/// Sends chunks, those that the peer lacks, with at most [`MAX_DOTS`] references together. For each the bytes that went, once
/// it is durable there; `None` where it is not.
pub(in crate::swarm) async fn push_pack(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    pack: &[Entry],
    pace: Pace,
    hop: &Hop<'_>,
) -> Result<Vec<Option<u64>>, PeerError> {
    let pace = Some(pace);
    let offer = |one: &Entry| {
        Offer::new(&one.chunk.clone().into(), &one.dots, How { pace, recovered: one.recovered })
    };
    let present = match ask(&mut io, Request::Pack(pack.iter().map(offer).collect()), hop.limits).await? {
        Reply::Present(present) if present.len() == pack.len() => present,
        other => return Err(other.into_error()),
    };
    if present.iter().all(|present| *present) {
        return Ok(vec![Some(0); pack.len()]);
    }
    let wanted = pack.iter().zip(&present).filter(|(_, present)| !**present);
    let bytes: Vec<&[u8]> = wanted.map(|(one, _)| one.chunk.bytes().as_ref()).collect();
    let stored = match send(io, &[bytes.concat().into()], pace, hop).await? {
        Reply::Present(stored) if stored.len() == pack.len() => stored,
        other => return Err(other.into_error()),
    };
    let each = pack.iter().zip(present).zip(stored).map(|((one, present), stored)| {
        let sent = if present { 0 } else { one.chunk.bytes().len() as u64 };
        (present || stored).then_some(sent)
    });
    Ok(each.collect())
}

/// Takes offered chunks and says which of them are durable here.
pub(super) async fn receive_pack(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    offers: Vec<Offer>,
    from: NodeId,
    server: &Server,
) -> Result<Reply, StreamError> {
    let bytes = offers.iter().fold(0_u64, |sum, offer| sum.saturating_add(offer.size));
    let dots: usize = offers.iter().map(|offer| offer.dots.len()).sum();
    if offers.len() > MAX_PACKED || bytes > MAX_PACK_BYTES || dots > MAX_DOTS {
        return Err(Refusal::TooLarge.into());
    }
    let _slot = server.slot(&server.background_receive_slots, from).await?;
    let present = present(&offers, server).await?;
    if present.iter().all(|present| *present) {
        return Ok(Reply::Present(present));
    }
    within(server.limits.stall, write_message(io, &Reply::Present(present.clone()))).await?;
    let hop = Hop::of(from, server);
    let reports = offers.iter().any(|offer| offer.progress == Some(true));
    let mut intake = Intake::new(&hop, bytes, Some(Pace::Full), reports);
    let mut pack = Vec::new();
    // Whether the bytes of each that was wanted are what was announced.
    let mut intact = Vec::new();
    for (offer, _) in offers.into_iter().zip(&present).filter(|(_, present)| !**present) {
        // At most `MAX_PACK_BYTES`, as checked above.
        let mut bytes = vec![0; offer.size as usize];
        intake.fill(io, &mut bytes).await?;
        let chunk = Chunk::verify(offer.id, bytes.into());
        intact.push(chunk.is_ok());
        pack.extend(chunk.ok().map(|chunk| Entry { chunk, dots: offer.dots, recovered: offer.recovered }));
    }
    drop(intake);
    let mut stored = server.ask(server.chunks.store_all(pack)).await.unwrap_or_default().into_iter();
    let mut came = intact.into_iter().map(|intact| intact && stored.next() == Some(true));
    Ok(Reply::Present(present.into_iter().map(|present| present || came.next() == Some(true)).collect()))
}

/// Which of these are here already; their references are recorded.
async fn present(offers: &[Offer], server: &Server) -> Result<Vec<bool>, Refusal> {
    let ids: Vec<ChunkId> = offers.iter().map(|offer| offer.id).collect();
    let held = server.ask(server.chunks.held(ids)).await?;
    let adopted = offers.iter().zip(held).map(async |(offer, held)| {
        if !held {
            return Ok(false);
        }
        match server.ask(server.chunks.adopt(offer.id, offer.dots.clone())).await {
            Ok(true) => {}
            // A copy that cannot be read is replaced, and refuses none of the others.
            Ok(false) | Err(Refusal::Failed) => return Ok(false),
            Err(refusal) => return Err(refusal),
        }
        Ok(server.note_recovered(offer.id, offer.recovered).await.is_ok())
    });
    join_all(adopted).await.into_iter().collect()
}
