//! What other nodes ask this one: to store and give chunks, and calls.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use kepler_api::wire::Question;
use kepler_base::telemetry::Metrics;
use kepler_net::swarm;
use kepler_net::swarm::{Inbound, Refusal};
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::{Handles, replicator};
use kepler_service::Services;
use kepler_store as store;
use kepler_store::{Store, Unreadable};
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::shard::{Scheme, Shard};
use kepler_types::version::Dot;
use tokio::sync::mpsc;
use tracing::{debug, warn};

/// Hands peers' calls to whom they are for.
pub(super) async fn answer(
    mut calls: mpsc::Receiver<Inbound>,
    handles: Handles,
    catalog: CatalogHandle,
    replicator: replicator::Handle,
    services: Arc<Services>,
) {
    let Handles { gossip, store, tasks, .. } = handles;
    let stop = tasks.stop().clone();
    while let Some(Some(call)) = stop.run_until_cancelled(calls.recv()).await {
        match call.service {
            swarm::Service::Gossip => {
                let gossip = gossip.clone();
                tasks.spawn(async move {
                    if let Ok(Some(answer)) = gossip.push_pull(&call.body).await {
                        call.reply.send(answer.into());
                    }
                });
            }
            swarm::Service::Catalog => catalog.inbound(call),
            swarm::Service::Replicator => replicator.inbound(call),
            swarm::Service::Operations => {
                tasks.spawn(answer_operator(call, services.clone()));
            }
            swarm::Service::Load => {
                let store = store.clone();
                let replicator = replicator.clone();
                tasks.spawn(async move {
                    if let Ok(load) = replicator.load(&store).await {
                        let answer = minicbor::to_vec(load).expect("a load of ours encodes");
                        call.reply.send(answer.into());
                    }
                });
            }
        }
    }
}

/// Answers a call of `/kepler/operations/1`.
async fn answer_operator(call: Inbound, services: Arc<Services>) {
    let Ok(question) = minicbor::decode::<Question>(&call.body) else {
        debug!(peer = %call.from.node, "unknown peer request");
        return;
    };
    if let Some(reply) = services.answer_member(call.from.key, question).await {
        call.reply.send(reply.into());
    }
}

/// The store as peers meet it.
#[derive(Clone)]
pub(super) struct PeerStore {
    pub(super) store: Store,
    pub(super) metrics: Arc<Metrics>,
    pub(super) replicator: replicator::Handle,
}

fn refuse(error: store::WriteError) -> Refusal {
    match error {
        store::WriteError::Full(_) | store::WriteError::Database(store::DatabaseError::Full) => {
            Refusal::DiskFull
        }
        store::WriteError::Corrupt(_) => Refusal::Corrupt,
        store::WriteError::Size { .. } => Refusal::TooLarge,
        store::WriteError::Io { .. } | store::WriteError::Database(_) => {
            warn!(error = %chain(error), "could not store a chunk for a peer");
            Refusal::Failed
        }
    }
}

/// An error with its causes.
fn chain(error: impl Into<anyhow::Error>) -> String {
    format!("{:#}", error.into())
}

impl PeerStore {
    /// A node that leaves takes no new copies: one that came between its last look and its end would count for a client
    /// and be gone.
    fn stays(&self) -> Result<(), Refusal> {
        if self.replicator.takes_copies() { Ok(()) } else { Err(Refusal::Leaving) }
    }

    /// The chunks, for a piece that comes as background traffic.
    fn for_repair(&self, piece: &ChunkId) -> Result<store::StoredChunks, Refusal> {
        self.stays()?;
        self.store.chunks().for_repair(piece).map_err(|store::AwaitsDisk| Refusal::Busy)
    }

    /// For each piece with its size, whether it is within the replicator's budget. One that is here needs no room.
    async fn admit(&self, pieces: &[(ChunkId, u64)]) -> Result<Vec<bool>, Refusal> {
        if !self.replicator.limits_repair() {
            return Ok(vec![true; pieces.len()]);
        }
        let load = self.store.space().load().await.map_err(refuse)?;
        let ids = pieces.iter().map(|(id, _)| *id).collect();
        let mut admitted = swarm::ChunkStore::held(self, ids).await?;
        for ((id, bytes), is_admitted) in pieces.iter().zip(&mut admitted) {
            if !*is_admitted {
                *is_admitted = self.replicator.admit(*id, *bytes, load).await.ok_or(Refusal::Busy)?;
            }
        }
        Ok(admitted)
    }

    /// Sets a rotten copy aside, and has the replicator bring another.
    async fn set_aside(&self, id: ChunkId, corrupt: &impl std::fmt::Display) -> Result<(), Refusal> {
        warn!(chunk = %id, error = %corrupt, "quarantining chunk");
        self.metrics.disk.quarantined.inc();
        self.store.scrubber().quarantine(id, Unreadable::Stays).await.map_err(refuse)?;
        self.replicator.report_lost(id);
        Ok(())
    }
}

#[async_trait::async_trait]
impl swarm::ChunkStore for PeerStore {
    async fn receive(&self, id: ChunkId, size: u64) -> Result<Box<dyn swarm::ChunkSink>, Refusal> {
        self.stays()?;
        let incoming = self.store.chunks().receive(id, size).await.map_err(refuse)?;
        Ok(Box::new(PeerChunkSink { incoming, store: self.clone() }))
    }

    async fn receive_in_background(
        &self,
        id: ChunkId,
        size: u64,
    ) -> Result<Box<dyn swarm::ChunkSink>, Refusal> {
        let chunks = self.for_repair(&id)?;
        if self.admit(&[(id, size)]).await? != [true] {
            return Err(Refusal::DiskFull);
        }
        let incoming = chunks.receive(id, size).await.map_err(refuse)?;
        Ok(Box::new(PeerChunkSink { incoming, store: self.clone() }))
    }

    async fn adopt(&self, id: ChunkId, dots: Vec<Dot>) -> Result<bool, Refusal> {
        self.stays()?;
        match self.store.chunks().adopt(id, &dots).await {
            Ok(here) => Ok(here),
            Err(store::ReadError::Missing(_)) => Ok(false),
            Err(store::ReadError::Corrupt(corrupt)) => {
                // The peer sends a good copy in its place; if it does not, this node fetches one.
                self.set_aside(id, &corrupt).await?;
                Ok(false)
            }
            Err(error) => {
                // The peer sends a replacement for an unreadable copy.
                let answer =
                    if matches!(error, store::ReadError::Io(_)) { Ok(false) } else { Err(Refusal::Failed) };
                warn!(chunk = %id, error = %chain(error), "could not read a chunk that a peer offers");
                self.replicator.report_unreadable(id);
                answer
            }
        }
    }

    async fn refer_known(&self, page: Vec<(ChunkId, Dot)>) -> Result<Vec<bool>, Refusal> {
        self.stays()?;
        self.store.chunks().refer_page(page).await.map_err(|error| {
            warn!(%error, "could not record references for a peer");
            Refusal::Failed
        })
    }

    async fn refer_shards(
        &self,
        ids: Vec<ChunkId>,
        scheme: Scheme,
        dot: Dot,
    ) -> Result<Vec<Vec<Shard>>, Refusal> {
        self.stays()?;
        self.store.chunks().refer_shards(ids, scheme, dot).await.map_err(|error| {
            warn!(%error, "could not record references for a peer");
            Refusal::Failed
        })
    }

    async fn pieces(&self, ids: Vec<ChunkId>) -> Result<Vec<Vec<Option<Shard>>>, Refusal> {
        let all = self.store.holdings().pieces(ids).await.map_err(|error| {
            warn!(%error, "could not look up shards for a peer");
            Refusal::Failed
        })?;
        Ok(all.iter().map(|pieces| pieces.iter().map(|piece| piece.shard).collect()).collect())
    }

    async fn mark_recovered(&self, id: ChunkId) -> Result<(), Refusal> {
        self.store.references().mark_recovered(id).await.map_err(|error| {
            warn!(chunk = %id, %error, "could not record that references may be lost");
            Refusal::Failed
        })
    }

    async fn read(&self, id: ChunkId) -> Result<Option<Chunk>, Refusal> {
        match self.store.chunks().read(id).await {
            Ok(chunk) => Ok(Some(chunk)),
            Err(store::ReadError::Missing(_)) => match self.store.references().is_lost(id).await {
                Ok(false) => Ok(None),
                // To say that there is none would say that it never was here; but it was, and is lost.
                Ok(true) => {
                    // The files of an absent disk may return with it.
                    if !self.store.disks().has_unreadable() {
                        self.replicator.report_unreadable(id);
                    }
                    Err(Refusal::Corrupt)
                }
                Err(error) => {
                    warn!(chunk = %id, %error, "could not check whether a chunk was lost here");
                    Err(Refusal::Failed)
                }
            },
            Err(store::ReadError::Corrupt(corrupt)) => {
                self.set_aside(id, &corrupt).await?;
                Err(Refusal::Corrupt)
            }
            Err(error) => {
                warn!(chunk = %id, error = %chain(error), "could not read a chunk for a peer");
                self.replicator.report_unreadable(id);
                Err(Refusal::Failed)
            }
        }
    }

    async fn read_part(&self, id: ChunkId, size: u64, part: Range<u64>) -> Option<Vec<Bytes>> {
        Some(self.store.chunks().read_part(id, size, part).await?.into_iter().map(Bytes::from).collect())
    }

    async fn store(
        &self,
        id: ChunkId,
        bytes: Bytes,
        checksum: Option<u64>,
        dots: Vec<Dot>,
    ) -> Result<(), Refusal> {
        self.stays()?;
        let chunk = Chunk::receive(id, bytes, checksum).map_err(|_| Refusal::Corrupt)?;
        self.store.chunks().put(chunk, &dots).await.map_err(refuse)
    }

    async fn store_all(&self, pack: Vec<store::Entry>) -> Result<Vec<bool>, Refusal> {
        // Packs are background traffic, and hold only whole chunks.
        let Some(first) = pack.first() else { return Ok(Vec::new()) };
        let chunks = self.for_repair(&first.chunk.id())?;
        let sized = |entry: &store::Entry| (entry.chunk.id(), entry.chunk.bytes().len() as u64);
        let pieces: Vec<_> = pack.iter().map(sized).collect();
        let mut taken = self.admit(&pieces).await?;
        let admitted: Vec<_> =
            pack.into_iter().zip(&taken).filter_map(|(entry, taken)| taken.then_some(entry)).collect();
        let stored = chunks.put_all(admitted).await;
        for (is_taken, stored) in taken.iter_mut().filter(|taken| **taken).zip(stored) {
            *is_taken = stored.map_err(refuse).is_ok();
        }
        Ok(taken)
    }

    async fn held(&self, ids: Vec<ChunkId>) -> Result<Vec<bool>, Refusal> {
        match self.store.chunks().held(ids).await {
            Ok(held) => Ok(held.iter().map(Option::is_some).collect()),
            Err(error) => {
                warn!(%error, "could not look up chunks for a peer");
                Err(Refusal::Failed)
            }
        }
    }
}

struct PeerChunkSink {
    incoming: store::IncomingChunk,
    store: PeerStore,
}

#[async_trait::async_trait]
impl swarm::ChunkSink for PeerChunkSink {
    fn expect_checksum(&mut self, checksum: u64) {
        self.incoming.expect_checksum(checksum);
    }

    fn expect_frames(&mut self) -> bool {
        self.incoming.expect_frames()
    }

    async fn write(&mut self, piece: Bytes) -> Result<(), Refusal> {
        self.incoming.write(piece).await.map_err(refuse)
    }

    async fn finish(self: Box<Self>, dots: Vec<Dot>) -> Result<(), Refusal> {
        // It may have begun before this node was told to leave.
        self.store.stays()?;
        self.incoming.finish(&dots).await.map_err(refuse)
    }
}
