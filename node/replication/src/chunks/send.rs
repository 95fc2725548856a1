//! Carries out one request of a write, on this node or on a peer.

use std::time::Duration;

use kepler_base::telemetry::{Direction, Purpose};
use kepler_chunks::replicator::SendOutcome;
use kepler_net::swarm::{PeerError, Ticket};
use kepler_types::chunk::{ChunkId, SMALL_BYTES};
use kepler_types::link;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::sliced::SlicedChunk;
use kepler_types::version::Dot;
use parking_lot::Mutex;

use super::forward::Role;
use super::{Chunks, PlaceError, Source};
use crate::Handles;

/// The state of one piece's transfer to one node.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Phase {
    /// No byte has been sent: it waits for the link's window, or is written to this node's disk.
    #[default]
    Waiting,
    /// Its bytes are fetched from another node first.
    Fetching,
    /// It waits until this node has the chunk, to be fetched from there.
    Following(NodeId),
    /// Its bytes move, from here or from the source of its chain.
    Sending,
}

impl Chunks {
    /// Has an owner add a reference to its shards, and returns those that it has verified. A rotten one would make the new
    /// file unreadable although its bytes are at hand. `None` if the owner failed.
    pub(super) async fn refer_intact(
        &self,
        node: NodeId,
        id: ChunkId,
        scheme: Scheme,
        dot: Dot,
    ) -> Option<Vec<Shard>> {
        let mut intact = Vec::new();
        for shard in self.refer_at(node, vec![id], Some(scheme), dot).await?.pop()? {
            match self.add_references(node, id.piece(shard), &[]).await {
                Some(SendOutcome::Stored(_)) => intact.extend(shard),
                Some(SendOutcome::NotHere | SendOutcome::NoRoom | SendOutcome::Failed) => return None,
                None => {}
            }
        }
        Some(intact)
    }

    /// Stores a client's copy or shard on `target`, and keeps `phase` current. The steps that a small chunk skips are
    /// boxed, because this future is copied for every piece.
    pub(super) async fn send_piece(
        &self,
        target: NodeId,
        source: Source,
        dot: Dot,
        role: Option<Role>,
        phase: &Mutex<Phase>,
    ) -> Result<(), PlaceError> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let dots = &[dot];
        let is_here = target == *me;
        let chunk = match source {
            Source::Chunk(chunk) => chunk,
            Source::Id(id) => {
                let has_it = match is_here {
                    true => matches!(store.chunks().adopt(id, dots).await, Ok(true)),
                    false => matches!(Box::pin(swarm.adopt(target, id, dots)).await, Ok(true)),
                };
                if has_it {
                    return Ok(());
                }
                *phase.lock() = Phase::Fetching;
                let chunk = Box::pin(self.fetch(id, None)).await?;
                *phase.lock() = Phase::Waiting;
                chunk.into()
            }
        };
        if is_here {
            return Ok(store.chunks().put_sliced(chunk, dots).await?);
        }
        match role {
            Some(Role::Source(ticket, stored)) => {
                stored.send_replace(self.send_directly(target, chunk, dots, ticket, phase).await?);
                return Ok(());
            }
            Some(Role::Follower(mut upstream)) => {
                *phase.lock() = Phase::Following(upstream.node);
                if let Some(first_hop) = self.await_source(target, &mut upstream).await {
                    *phase.lock() = Phase::Sending;
                    if Box::pin(self.forward(upstream.node, target, &chunk, dots, first_hop)).await {
                        return Ok(());
                    }
                }
                *phase.lock() = Phase::Waiting;
            }
            None => {}
        }
        let ticket = swarm.links().to(target).enqueue(link::Direction::Send, chunk.transfer_size() as u64);
        self.send_directly(target, chunk, dots, ticket, phase).await?;
        Ok(())
    }

    /// Sends a chunk to a peer once the link's window has room. Returns how long it took from then.
    async fn send_directly(
        &self,
        target: NodeId,
        chunk: SlicedChunk,
        dots: &[Dot],
        mut ticket: Ticket,
        phase: &Mutex<Phase>,
    ) -> Result<Duration, PeerError> {
        let Handles { store, swarm, .. } = &self.handles;
        let bytes = chunk.size();
        ticket.admit().await;
        *phase.lock() = Phase::Sending;
        // A client never waits for the lock: its holder may be throttled.
        let _only_copy = (bytes > SMALL_BYTES).then(|| self.sending(target, chunk.id()).try_lock_owned());
        let started = store.now();
        let result = swarm.push(target, chunk, dots).await;
        self.count(Direction::Out, Purpose::Client, result.is_ok().then_some(bytes as u64), started);
        result?;
        let took = store.now().since(started);
        if bytes <= SMALL_BYTES {
            swarm.links().to(target).record(|link, now| link.handle_small_copy(now, took));
        }
        Ok(took)
    }
}
