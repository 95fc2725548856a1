//! A copy that its owner fetches from another member at the writer's request, to spare the writer's uplink.
//!
//! The writer gets the same answers as for a push: *receiving* while bytes arrive, and *stored* once the copy is durable.
//! *Missing* means that the chunk could not be fetched over a direct connection.

use std::pin::pin;
use std::time::Duration;

use futures::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use kepler_api::LinkPath;
use kepler_types::chunk::MAX_CHUNK_BYTES;
use kepler_types::link::Direction;
use kepler_types::node_id::NodeId;
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use tokio::sync::oneshot;
use tracing::debug;

use super::{Hop, Intake, MAX_DOTS, MAX_REPLY_BYTES, PROGRESS_EVERY, ask, take};
use crate::swarm::codec::{Fetch, Pull, Reply, Request, StreamError, read_message, within, write_message};
use crate::swarm::limits::{CONNECT, Server};
use crate::swarm::{Lane, Open, PeerError, Protocol, Refusal};

/// Has the peer fetch a chunk from `source` and store it. It fails after `silence` without progress.
pub(in crate::swarm) async fn pull(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    chunk: &SlicedChunk,
    dots: &[Dot],
    source: NodeId,
    silence: Duration,
    hop: &Hop<'_>,
) -> Result<(), PeerError> {
    let request = Pull { id: chunk.id(), size: chunk.size() as u64, dots: dots.to_vec(), source };
    within(silence, write_message(&mut io, &Request::Pull(request))).await?;
    let flow = hop.link.flow(Direction::Send, 0, None);
    loop {
        match within(silence, read_message(&mut io, MAX_REPLY_BYTES)).await? {
            Reply::Receiving => flow.advance(0),
            Reply::Have | Reply::Stored => return Ok(()),
            other => return Err(other.into_error()),
        }
    }
}

/// Fetches and stores what `writer` asks for. It ends early if the writer drops the stream.
pub(super) async fn answer_pull(
    io: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: Pull,
    writer: NodeId,
    server: &Server,
) -> Result<Reply, StreamError> {
    if request.size > MAX_CHUNK_BYTES as u64 || request.dots.len() > MAX_DOTS {
        return Err(Refusal::TooLarge.into());
    }
    server.limits.throttle.serves_client();
    let _slot = server.slot(&server.receive_slots, writer).await?;
    if server.ask(server.chunks.adopt(request.id, request.dots.clone())).await? {
        return Ok(Reply::Have);
    }
    let Some(Lane { stream, _load }) = open_direct(request.source, server).await else {
        return Ok(Reply::Missing);
    };
    let hop = Hop::of(request.source, server);
    let mut fetching = pin!(fetch_and_store(stream, request, &hop, server));
    let mut reported = None;
    loop {
        let moved = Some(hop.link.moved(Direction::Receive));
        if std::mem::replace(&mut reported, moved) != moved {
            within(server.limits.stall, write_message(io, &Reply::Receiving)).await?;
        }
        let mut byte = [0];
        let fetched = tokio::select! {
            fetched = tokio::time::timeout(PROGRESS_EVERY, fetching.as_mut()) => fetched,
            // The writer says nothing more, so this is the end of its stream. Its direct copy needs the slot.
            _ = io.read(&mut byte) => return Ok(Reply::Missing),
        };
        match fetched {
            Err(_) => {}
            Ok(Ok(reply)) => return Ok(reply),
            Ok(Err(StreamError::Refused(refusal))) => return Err(refusal.into()),
            Ok(Err(error)) => {
                debug!(%error, "could not fetch a chunk for a writer");
                return Ok(Reply::Missing);
            }
        }
    }
}

/// A stream to a member, unless it would run through a relay, whose uplink may be the writer's.
async fn open_direct(to: NodeId, server: &Server) -> Option<Lane> {
    let (reply, opened) = oneshot::channel();
    let opening = async {
        server
            .opener
            .get()?
            .upgrade()?
            .send(Open { identity: None, to, protocol: Protocol::Transfer, reply })
            .await
            .ok()?;
        opened.await.ok()?.ok()
    };
    let lane = tokio::time::timeout(CONNECT, opening).await.ok()??;
    (server.counters.paths.links().get(&to) != Some(&LinkPath::Relayed)).then_some(lane)
}

async fn fetch_and_store(
    mut io: impl AsyncRead + AsyncWrite + Unpin,
    Pull { id, size, dots, .. }: Pull,
    hop: &Hop<'_>,
    server: &Server,
) -> Result<Reply, StreamError> {
    let mut incoming = server.ask(server.chunks.receive(id, size)).await?;
    let fetch = Request::Fetch(Fetch { id, background: false, part: None });
    if ask(&mut io, fetch, hop.limits).await? != Reply::Found(size) {
        return Ok(Reply::Missing);
    }
    take(&mut io, &mut *incoming, size, Intake::new(hop, size, None, false), server).await?;
    drop(io);
    server.ask(incoming.finish(dots)).await?;
    Ok(Reply::Stored)
}
