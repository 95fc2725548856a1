//! Places a leaf as shards. [`Placement`] decides whether that succeeds or the leaf falls back to copies; this file encodes,
//! sends, and reports the answers and the state of the links.
//!
//! The whole chunk is dropped once it is encoded, so an upload holds only its shards. A fallback decodes it again.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kepler_api::Durability;
use kepler_chunks::coding::placement::{Outcome, Placement, Transmit};
use kepler_chunks::replicator::Sent;
use kepler_types::chunk::{Chunk, ChunkId};
use kepler_types::link::Link;
use kepler_types::node_id::NodeId;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::time::Instant;
use kepler_types::version::Dot;
use tracing::debug;

use super::mend::encode;
use super::{Chunks, PLACEMENT_DEADLINE, PlaceError, Placed, Source, Unavailable};
use crate::Share;

/// How often progress is looked at.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The least time that copies may go without progress after shards have stalled.
const FALLBACK_WITHIN: Duration = Duration::from_secs(2);

/// How an owner has answered.
enum Answer {
    Referred(Vec<Shard>),
    Stored,
    Failed,
}

/// The bytes of the leaf.
enum Form {
    Whole(Source),
    /// All shards, by index.
    Coded(Vec<Chunk>),
}

/// One leaf that is being placed.
struct Placing<'a> {
    chunks: &'a Chunks,
    id: ChunkId,
    size: usize,
    dot: Dot,
    machine: Placement,
    form: Form,
    /// The memory for a stored chunk that had to be fetched; an upload has its own.
    share: Option<Share>,
    work: FuturesUnordered<BoxFuture<'a, (NodeId, Answer)>>,
    /// Whether an owner failed to store its shard, as a full one does.
    was_refused: bool,
}

impl Chunks {
    /// Places a leaf of `size` bytes: as shards if the cluster has a scheme and all their owners take them, else as copies.
    ///
    /// # Errors
    /// As [`Chunks::place`].
    pub async fn place_leaf(
        &self,
        source: Source,
        size: usize,
        dot: Dot,
        durability: Durability,
        within: Duration,
    ) -> Result<Placed, PlaceError> {
        let (id, now) = (source.id(), self.handles.swarm.links().now());
        let roster = self.handles.roster_status.borrow().roster().cloned();
        let machine = roster.and_then(|roster| {
            Placement::new(now, self.me(), id, size as u64, durability, &roster, &self.view())
        });
        let Some(machine) = machine else { return self.place(source, dot, durability, within).await };
        let placing = Placing {
            chunks: self,
            id,
            size,
            dot,
            machine,
            form: Form::Whole(source),
            share: None,
            work: FuturesUnordered::new(),
            was_refused: false,
        };
        // Boxed, or each small chunk would carry the kilobytes of this future along.
        Box::pin(placing.run(durability, within)).await
    }

    /// The result of a placement that ended as shards on `holders`. If the stripe is incomplete, it asks for a review.
    pub(super) fn note_coded(&self, id: ChunkId, scheme: Scheme, holders: &[NodeId]) -> Placed {
        if holders.len() < scheme.width() {
            self.review(id.piece(scheme.shard(0)), holders);
        }
        let progressed = Some(self.handles.store.now());
        Placed { id, acked: holders.to_vec(), scheme: Some(scheme), owed: Vec::new(), progressed }
    }
}

impl Placing<'_> {
    async fn run(mut self, durability: Durability, within: Duration) -> Result<Placed, PlaceError> {
        let (chunks, scheme) = (self.chunks, self.machine.scheme());
        chunks.handles.swarm.throttle().serves_client();
        self.report_links();
        loop {
            while let Some((node, transmit)) = self.machine.poll_transmit() {
                match transmit {
                    Transmit::Refer => self.refer(node),
                    Transmit::Shard(shard) => self.send(node, shard).await?,
                }
            }
            match self.machine.outcome() {
                Some(Outcome::Coded(holders)) => return Ok(chunks.note_coded(self.id, scheme, holders)),
                Some(Outcome::Copies) => return self.fall_back(durability, within).await,
                None => {}
            }
            let answer = tokio::time::timeout(CHECK_EVERY, self.work.next()).await.ok().flatten();
            self.report_links();
            let now = self.now();
            match answer {
                Some((node, Answer::Referred(shards))) => self.machine.handle_referred(now, node, &shards),
                Some((node, Answer::Stored)) => self.machine.handle_ack(now, node),
                Some((node, Answer::Failed)) => {
                    self.was_refused |= matches!(self.form, Form::Coded(_));
                    self.machine.handle_failure(now, node);
                }
                None => self.machine.handle_timeout(now),
            }
        }
    }

    fn now(&self) -> Instant {
        self.chunks.handles.swarm.links().now()
    }

    /// Asks an owner to add the reference to its shards, and to verify them. A rotten one would make the new file unreadable
    /// although its bytes are at hand.
    fn refer(&mut self, node: NodeId) {
        let (chunks, id) = (self.chunks, self.id);
        let referring = chunks.refer_shards_at(node, vec![id], self.machine.scheme(), self.dot);
        self.work.push(Box::pin(async move {
            let Some(shards) = referring.await.and_then(|mut all| all.pop()) else {
                return (node, Answer::Failed);
            };
            let mut intact = Vec::with_capacity(shards.len());
            for shard in shards {
                match chunks.add_references(node, id.piece(Some(shard)), &[]).await {
                    Some(Sent::Stored(_)) => intact.push(shard),
                    Some(Sent::NotHere | Sent::Failed) => return (node, Answer::Failed),
                    None => {}
                }
            }
            (node, Answer::Referred(intact))
        }));
    }

    async fn send(&mut self, node: NodeId, shard: Shard) -> Result<(), Unavailable> {
        let shard = self.shard(shard).await?;
        let id = shard.id();
        let (_, sending) = self.chunks.start_copy(node, Source::Chunk(shard), self.dot, None);
        self.work.push(Box::pin(async move {
            match sending.await.1 {
                Ok(Ok(())) => return (node, Answer::Stored),
                Ok(Err(error)) => debug!(peer = %node, chunk = %id, %error, "a shard was not stored"),
                Err(_) => {}
            }
            (node, Answer::Failed)
        }));
        self.machine.handle_sent(self.now(), node);
        Ok(())
    }

    /// One shard. The first call fetches the chunk if necessary, and encodes it.
    async fn shard(&mut self, shard: Shard) -> Result<Chunk, Unavailable> {
        let (chunks, id) = (self.chunks, self.id);
        let chunk = match &self.form {
            Form::Coded(shards) => return Ok(shards[shard.index()].clone()),
            Form::Whole(Source::Chunk(chunk)) => chunk.clone(),
            Form::Whole(Source::Id(_)) => {
                self.share = Some(chunks.upload_share(self.size, Durability::Quorum).await);
                chunks.fetch_sized(id, Some(self.size as u64), None).await?
            }
        };
        let _share = chunks.shared.coding.take(self.size).await;
        let shards = encode(chunk, shard.scheme()).await.ok_or(Unavailable { id, nowhere: false })?;
        let wanted = shards[shard.index()].clone();
        self.form = Form::Coded(shards);
        Ok(wanted)
    }

    fn report_links(&mut self) {
        let (links, now) = (self.chunks.handles.swarm.links(), self.now());
        for peer in self.machine.peers() {
            self.machine.handle_link(now, peer, &links.to(peer).measured());
        }
    }

    /// Places copies in the time that is left. Shards that are on their way to peers are given up.
    async fn fall_back(mut self, durability: Durability, within: Duration) -> Result<Placed, PlaceError> {
        let (chunks, id, scheme) = (self.chunks, self.id, self.machine.scheme());
        let left = within.min(PLACEMENT_DEADLINE).saturating_sub(self.now().since(self.machine.progressed()));
        for node in self.machine.stragglers() {
            chunks.handles.swarm.links().to(*node).record(Link::handle_late_shard);
        }
        self.work.clear();
        let source = match self.form {
            Form::Whole(source) => source,
            Form::Coded(mut shards) => {
                shards.truncate(scheme.data());
                Source::Chunk(
                    chunks
                        .decode(shards, kepler_chunks::coding::codec::decode)
                        .await
                        .ok_or(Unavailable { id, nowhere: false })?,
                )
            }
        };
        debug!(chunk = %id, "storing a chunk as copies, because not all owners took their shards");
        let mut placed =
            chunks.place(source, self.dot, durability, left.max(FALLBACK_WITHIN.min(within))).await?;
        // A full owner refuses before any other has stored its shard. The review finds a stand-in, or has health count the copies.
        if self.machine.has_stored() || self.was_refused {
            chunks.review(id, &placed.acked);
        }
        // The time that the shards took was no stall of the write.
        placed.progressed.get_or_insert_with(|| chunks.handles.store.now());
        Ok(placed)
    }
}
