//! One write, from its dot to its publication.
//!
//! A version is published only after every chunk and manifest node has its acknowledgements, so a reader never sees a file
//! whose chunks are missing. Memory is bounded by the chunks in flight.
//!
//! If the roster changes meanwhile, the write copies its own content: the new owners get references, and the chunks that they lack.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures::future::try_join;
use futures::stream::FuturesOrdered;
use futures::{FutureExt as _, StreamExt as _};
use kepler_api::Durability;
use kepler_catalog::command::{Command, Outcome, Precondition};
use kepler_chunks::upload::{OwedCopy, Progress, Rest, RosterCheck};
use kepler_replication::Handles;
use kepler_replication::catalog::{CatalogHandle, CommandError};
use kepler_replication::chunks::{Chunks, PLACEMENT_DEADLINE, PlacedChunk, Source};
use kepler_types::access::CallerId;
use kepler_types::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_types::chunker::Leaf;
use kepler_types::file_meta::{Time, pinned};
use kepler_types::manifest::{Builder, Finished, Node};
use kepler_types::name::Name;
use kepler_types::sliced::SlicedChunk;
use kepler_types::time::Instant;
use kepler_types::version::{Content, Dot, Moved, Version};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::clock::Clock;
use super::filling::FillTurns;
use super::originals::{Originals, StoredChunk};
use super::pieces::{Next, Pieces};
use crate::common::error::refused;
use crate::storage::admission::QuotaReservation;
use crate::storage::names::Names;
use crate::storage::room_check::{RoomCheck, RoomLimit};
use crate::{BodyError, Description, Receipt, SumsLater, WriteError};

/// A write is answered within this time after its last byte, or after the last progress of one of its chunks.
const ANSWER_WITHIN: Duration = Duration::from_millis(9_500);

/// How long the answer to a failed write waits for its dot to be closed.
const CLOSED_WITHIN: Duration = Duration::from_secs(1);

/// How often a young write checks whether this node's disk has stalled.
const STALL_CHECK: Duration = Duration::from_millis(250);

/// Chunks of one upload that are hashed, written and sent at the same time, within the budget of all uploads. Slow links
/// get fewer, links with high latency more.
const CHUNKS_IN_FLIGHT: usize = 6;

/// The most stored leaves that get their references in one batch.
const MOST_REFERRED: usize = 1_000;

/// After this time a manifest node is sent instead of referred to. It is small, and a silent owner must not use up the deadline.
const MANIFEST_REFERRED_WITHIN: Duration = Duration::from_secs(2);

/// Chunks up to this size are hashed on the async thread: handing them to another would take longer.
const HASH_INLINE_BYTES: usize = 64 << 10;

/// The least time that the catalog gets to publish, however long the chunks took.
const PUBLISH_WITHIN: Duration = Duration::from_millis(1_000);

/// Owed copies are queued in batches of this size, so that memory does not grow with the file.
const OWED_BATCH: usize = 1_024;

/// A task that places leaves; it returns them with their sizes.
type PlacementTask = AbortOnDropHandle<Result<Vec<(PlacedChunk, usize)>, WriteError>>;

/// What all writes share.
pub struct Backend {
    pub handles: Handles,
    pub catalog: CatalogHandle,
    pub chunks: Chunks,
    pub(super) originals: Arc<Originals>,
    /// Notified when copies are added to the replication queue.
    pub queue_grew: Arc<Notify>,
    pub(super) clock: Clock,
    fill_turns: FillTurns,
}

impl Backend {
    pub fn new(
        handles: &Handles,
        catalog: CatalogHandle,
        chunks: Chunks,
        names: Arc<Names>,
        queue_grew: Arc<Notify>,
    ) -> Self {
        let originals = Arc::new(Originals::new(names, chunks.clone(), handles.store.clone()));
        Self {
            handles: handles.clone(),
            catalog,
            chunks,
            originals,
            queue_grew,
            clock: Clock::default(),
            fill_turns: FillTurns::new(),
        }
    }

    /// The deadline of a write whose last byte has just arrived.
    pub fn answer_due(&self) -> Instant {
        self.handles.store.now() + self.timeout(ANSWER_WITHIN)
    }

    fn timeout(&self, usual: Duration) -> Duration {
        self.handles.patience().timeout(usual)
    }

    /// The voters of a name and their majority.
    pub fn replicas(&self) -> (usize, usize) {
        self.handles.roster_status.borrow().replicas().unwrap_or((1, 1))
    }

    /// The copies of a chunk. A receipt claims no more, although a name may have more voters.
    pub fn copies(&self) -> usize {
        self.handles.roster_status.borrow().roster().map_or(1, |roster| roster.copies())
    }

    fn roster_number(&self) -> Option<u64> {
        self.handles.roster_status.borrow().roster().map(|roster| roster.number)
    }

    /// The error of a write whose version may surface, although it is not known to be durable.
    fn unknown_outcome(&self, version: Dot, durability: Durability) -> WriteError {
        let (replicas, majority) = self.replicas();
        WriteError::Unknown { version, answered: 0, needed: durability.needs(replicas, majority) }
    }

    /// Waits for a step of the write that `began` then, but refuses the write if the disk stalls within [`ANSWER_WITHIN`] of
    /// that. The client can then try another node at little cost; an older upload has more to lose, and waits for the disk.
    async fn unless_stalled<T, E: Into<WriteError>>(
        &self,
        began: Instant,
        mut step: impl Future<Output = Result<T, E>> + Unpin,
    ) -> Result<T, WriteError> {
        let store = &self.handles.store;
        while store.now().since(began) < ANSWER_WITHIN {
            if let Ok(done) = tokio::time::timeout(STALL_CHECK, &mut step).await {
                return done.map_err(Into::into);
            }
            if let Some(why) = self.handles.disk_stall() {
                return Err(WriteError::NotReady(why));
            }
        }
        step.await.map_err(Into::into)
    }

    /// Records a file's direct links. Only people read them, so the receipt does not wait for this commit.
    fn note_links_later(&self, dot: Dot, links: Vec<ChunkId>) {
        let store = self.handles.store.clone();
        self.handles.tasks.spawn(async move {
            if let Err(error) = store.catalog().note_links(dot, &links).await {
                warn!(version = %dot, %error, "could not record a file's direct links");
            }
        });
    }

    async fn queue(&self, owed: Vec<OwedCopy>) -> Result<(), WriteError> {
        if !owed.is_empty() {
            self.handles.store.queue().enqueue(owed).await?;
            self.queue_grew.notify_one();
        }
        Ok(())
    }

    /// Removes the queued copies of a version that will never be published.
    async fn forget_owed(&self, dot: Dot) {
        if let Err(error) = self.handles.store.queue().forget_owed(dot).await {
            warn!(version = %dot, %error, "could not remove the queued copies of a failed upload");
        }
    }
}

/// What a write may use of the quotas and the disks.
pub(super) struct WriteGrant {
    pub reservation: QuotaReservation,
    pub room_check: Arc<RoomCheck>,
    pub room_limit: Option<Arc<RoomLimit>>,
}

impl WriteGrant {
    /// Counts the next leaf, and returns how many may be in flight.
    async fn add(&mut self, next: &Next) -> Result<usize, WriteError> {
        self.reservation.add(next.size()).await?;
        match (&self.room_limit, next) {
            (Some(limit), Next::New(leaf)) => self.room_check.admit_leaf(limit, leaf.len() as u64).await,
            _ => Ok(usize::MAX),
        }
    }
}

/// A write that has a dot and is not published yet.
pub(super) struct OpenWrite {
    backend: Arc<Backend>,
    name: Name,
    dot: OpenDot,
    durability: Durability,
    progress: Progress,
    /// Whether a chunk's reference [is deferred](PlacedChunk::is_deferred).
    is_deferred: bool,
    began: Instant,
    /// The deadline; `None` while the client is still sending.
    due: Option<Instant>,
}

impl OpenWrite {
    /// Gets a dot from the catalog.
    pub async fn begin(
        backend: &Arc<Backend>,
        name: &Name,
        precondition: Precondition,
        durability: Durability,
        due: Option<Instant>,
        moved: Option<Moved>,
    ) -> Result<Self, WriteError> {
        let begin = Command::Begin { name: name.clone(), precondition, durability, moved };
        if let Some(why) = backend.handles.disk_stall() {
            return Err(WriteError::NotReady(why));
        }
        let began = backend.handles.store.now();
        match backend.unless_stalled(began, pin!(backend.catalog.command(begin))).await? {
            Outcome::Begun { dot } => Ok(Self {
                backend: backend.clone(),
                name: name.clone(),
                dot: OpenDot { backend: backend.clone(), dot, is_open: true },
                durability,
                progress: Progress::new(dot, backend.roster_number()),
                is_deferred: false,
                began,
                due,
            }),
            other => Err(refused(other, name)),
        }
    }

    pub const fn dot(&self) -> Dot {
        self.dot.dot
    }

    /// Stores the new leaves, adds references to the others, and stores the manifest.
    pub async fn store(
        &mut self,
        pieces: Pieces,
        description: Description,
        admitted: &mut WriteGrant,
    ) -> Result<StoredContent, WriteError> {
        let backend = self.backend.clone();
        backend.unless_stalled(self.began, pin!(self.store_pieces(pieces, description, Some(admitted)))).await
    }

    /// `admitted` is `None` for content that the quotas have counted already.
    async fn store_pieces(
        &mut self,
        pieces: Pieces,
        description: Description,
        mut admitted: Option<&mut WriteGrant>,
    ) -> Result<StoredContent, WriteError> {
        let source = pieces.whole_source();
        let reader = self.backend.fill_turns.reader(pieces.announced());
        let mut leaves = pin!(pieces.leaves(reader));
        let mut kept = Vec::new();
        let mut ended = false;
        let mut builder = Builder::default();
        let mut in_flight = FuturesOrdered::new();
        let mut depth = CHUNKS_IN_FLIGHT;
        let mut granted_depth = usize::MAX;
        // Both at once, so that a refusal does not wait for a client that sends slowly.
        loop {
            tokio::select! {
                next = leaves.next(), if !ended && in_flight.len() < depth.min(granted_depth) => {
                    let next = next.transpose()?;
                    if let (Some(next), Some(admitted)) = (&next, &mut admitted) {
                        granted_depth = admitted.add(next).await?;
                    }
                    let leaf = match next {
                        Some(Next::New(leaf)) => Some(leaf),
                        Some(Next::Stored(leaf)) => {
                            kept.push(leaf);
                            if kept.len() < MOST_REFERRED {
                                continue;
                            }
                            None
                        }
                        None => {
                            ended = true;
                            self.due.get_or_insert_with(|| self.backend.answer_due());
                            None
                        }
                    };
                    if !kept.is_empty() {
                        in_flight.push_back(self.refer_to(std::mem::take(&mut kept)));
                    }
                    if let Some(leaf) = leaf {
                        if leaf.len() > SMALL_BYTES && self.durability != Durability::Fast {
                            let links = self.backend.handles.swarm.links();
                            depth = match self.backend.chunks.is_coded_alone(leaf.len()) {
                                true => 1,
                                false => links.upload_depth(leaf.len() as u64, CHUNKS_IN_FLIGHT),
                            };
                        }
                        in_flight.push_back(self.store_leaf(leaf).await);
                    }
                }
                Some(finished) = in_flight.next(), if !in_flight.is_empty() => {
                    let placed: Result<Vec<(PlacedChunk, usize)>, WriteError> = finished?;
                    for (placed, size) in placed? {
                        self.note_placed(&placed).await?;
                        let full = builder.push(placed.id, size).map_err(|e| WriteError::Store(e.into()))?;
                        for node in full {
                            self.place_node(node, source.clone()).await?;
                        }
                    }
                    if self.due.is_some() && !ended {
                        // A copy of many chunks may take long, as long as it makes progress.
                        self.due = Some(self.backend.answer_due());
                    }
                }
                else => break,
            }
        }
        let Finished { root, size, leaves, nodes } = builder.finish();
        let links = root_links(root, nodes.last());
        for node in nodes {
            self.place_node(node, source.clone()).await?;
        }
        let Description { content_type, attributes } = description;
        Ok(StoredContent { content: Content { root, size, chunks: leaves, content_type, attributes }, links })
    }

    /// How long placing a chunk may take.
    fn time_left(&self) -> Duration {
        match self.due {
            Some(due) => due.since(self.backend.handles.store.now()),
            None => self.backend.timeout(PLACEMENT_DEADLINE),
        }
    }

    /// Hashes a leaf and sends it to its owners.
    async fn store_leaf(&self, leaf: Leaf) -> PlacementTask {
        let share = self.backend.chunks.upload_share(leaf.len(), self.durability).await;
        let backend = self.backend.clone();
        let dot = self.dot.dot;
        let durability = self.durability;
        // Dropping the handle ends the task, so nothing continues for a failed upload.
        AbortOnDropHandle::new(self.backend.handles.tasks.spawn(async move {
            let _share = share;
            let chunk = if leaf.len() <= HASH_INLINE_BYTES {
                SlicedChunk::hash(leaf)
            } else {
                tokio::task::spawn_blocking(move || SlicedChunk::hash(leaf)).await?
            };
            let size = chunk.size();
            let within = backend.timeout(PLACEMENT_DEADLINE);
            let placing = backend.chunks.place_leaf(Source::Chunk(chunk), size, dot, durability, within);
            Ok(vec![(placing.await?, size)])
        }))
    }

    fn refer_to(&self, leaves: Vec<StoredChunk>) -> PlacementTask {
        let backend = self.backend.clone();
        let dot = self.dot.dot;
        let durability = self.durability;
        let within = self.time_left();
        let referring = async move { backend.originals.refer(leaves, dot, durability, within).await };
        AbortOnDropHandle::new(self.backend.handles.tasks.spawn(referring))
    }

    /// Places a manifest node. One that the `source` version has too may need only a reference.
    async fn place_node(&mut self, node: Chunk, source: Option<(Name, Dot)>) -> Result<(), WriteError> {
        if source.is_some() {
            let stored = [StoredChunk { id: node.id(), size: node.bytes().len(), of: source }];
            let referring = self.backend.originals.refer_only(&stored, self.dot.dot, self.durability);
            if let Ok(referred) = tokio::time::timeout(MANIFEST_REFERRED_WITHIN, Box::pin(referring)).await
                && let [Some(placed)] = &referred?[..]
            {
                return self.note_placed(placed).await;
            }
        }
        let dot = self.dot.dot;
        let within = self.time_left();
        let placed =
            self.backend.chunks.place(Source::Chunk(node.into()), dot, self.durability, within).await?;
        self.note_placed(&placed).await
    }

    /// Counts a placed chunk, and queues the owed copies once there is a batch of them.
    async fn note_placed(&mut self, placed: &PlacedChunk) -> Result<(), WriteError> {
        let within = self.backend.timeout(ANSWER_WITHIN);
        self.due = self.due.map(|due| placed.progressed.map_or(due, |at| due.max(at + within)));
        self.is_deferred |= placed.is_deferred;
        match placed.scheme {
            Some(scheme) => self.progress.coded(scheme, &placed.acked),
            None => self.progress.placed(placed.id, &placed.acked, &placed.owed),
        }
        if self.progress.unqueued() >= OWED_BATCH { self.queue_owed().await } else { Ok(()) }
    }

    async fn queue_owed(&mut self) -> Result<(), WriteError> {
        self.backend.queue(self.progress.take_owed()).await
    }

    /// Gives the stored `content` the durability of the current roster, and queues the remaining owed copies.
    async fn secure(&mut self, content: &Content) -> Result<(), WriteError> {
        loop {
            self.queue_owed().await?;
            match self.progress.check_roster(self.backend.roster_number()) {
                RosterCheck::Current => return Ok(()),
                RosterCheck::Unsettled => {
                    return Err(WriteError::NotReady("the members keep changing".to_owned()));
                }
                RosterCheck::PlaceAgain => {}
            }
            self.due = Some(self.backend.answer_due());
            let pieces = Pieces::of_content(&self.backend.originals, content.clone())?;
            Box::pin(self.store_pieces(pieces, Description::default(), None)).await?;
        }
    }

    /// Publishes the version, or aborts the write if storing failed. For `source_file`, see [`Command::Publish`].
    pub async fn publish(
        mut self,
        stored: Result<StoredContent, WriteError>,
        source_file: Option<Box<Dot>>,
        by: Option<CallerId>,
    ) -> Result<Receipt, WriteError> {
        let backend = self.backend.clone();
        let links = backend.handles.swarm.links();
        let is_slower_and_lagging =
            |node| node != backend.handles.me && links.to(node).measured().is_slower_and_lagging();
        let owed = self.progress.take_owed_with_version(self.durability, is_slower_and_lagging);
        let secured = match stored {
            Ok(stored) => {
                let secured = backend.unless_stalled(self.began, pin!(self.secure(&stored.content))).await;
                secured.map(|()| stored)
            }
            failed => failed,
        };
        let StoredContent { content, links } = match secured {
            Ok(stored) => stored,
            Err(error) => {
                self.dot.abort().await;
                return Err(error);
            }
        };
        let dot = self.dot();
        let durability = self.durability;
        let command = Command::Publish {
            dot,
            content: Some(content),
            source_file,
            is_deferred: self.is_deferred,
            created_at: backend.clock.now(),
            by,
            within: self.time_left().max(PUBLISH_WITHIN),
        };
        // Sent together, so that they can share a commit.
        let answers = try_join(backend.queue(owed).map(Ok), backend.catalog.command(command)).await;
        let (queued, outcome) = match answers {
            Ok(answers) => {
                // The catalog owns the dot now, and closes it if it refuses.
                self.dot.hand_over();
                answers
            }
            // The catalog took the command and then stopped, so the outcome is unknown.
            Err(CommandError::Lost) => {
                self.dot.hand_over();
                return Err(backend.unknown_outcome(dot, durability));
            }
            // The catalog never took the command; dropping the write closes the dot.
            Err(error) => return Err(error.into()),
        };
        if let (Outcome::Published { .. }, Err(error)) = (&outcome, queued) {
            warn!(version = %dot, %error, "could not queue the missing copies of a published file");
            return Err(backend.unknown_outcome(dot, durability));
        }
        // The catalog may have adopted another roster before it stored the version.
        if let Outcome::Published { version: Version { content: Some(content), .. }, .. } = &outcome
            && let Err(error) = self.secure(content).await
        {
            warn!(version = %dot, %error, "could not place a published file on the new members");
            return Err(backend.unknown_outcome(dot, durability));
        }
        match self.progress.rest(durability, &outcome) {
            Rest::Nothing => {}
            // The chunks of a `fast` version have all reached their owners.
            Rest::Settle => {
                if let Err(error) = backend.catalog.command(Command::Settle { dot }).await {
                    warn!(version = %dot, %error, "could not publish a fast write; retrying later");
                }
            }
            Rest::Forget => backend.forget_owed(dot).await,
        }
        match outcome {
            Outcome::Published { version, acked, wanted } => {
                // The link of a one-chunk file was recorded with the version.
                if links.len() > 1 {
                    backend.note_links_later(dot, links);
                }
                let replicas = self.progress.into_replicas(&acked, wanted.min(backend.copies()));
                Ok(Receipt::new(&version, durability, replicas))
            }
            other => Err(refused(other, &self.name)),
        }
    }
}

/// A file whose chunks are stored.
pub(super) struct StoredContent {
    content: Content,
    /// The root's direct links, for people who read the database.
    links: Vec<ChunkId>,
}

impl StoredContent {
    pub fn pin_date(&mut self, date: Time) {
        pinned::insert(&mut self.content.attributes, date);
    }

    /// Checks the announced root, and adds the client's checksums to the attributes.
    pub async fn with_sums(mut self, sums: SumsLater) -> Result<Self, WriteError> {
        let Content { root, attributes, .. } = &mut self.content;
        if sums.root.is_some_and(|announced| announced != *root) {
            return Err(BodyError::Mismatch("SHA-256").into());
        }
        if let Some(sums) = sums.computed.await {
            sums.keep(root, attributes)?;
        }
        Ok(self)
    }
}

fn root_links(root: ChunkId, node: Option<&Chunk>) -> Vec<ChunkId> {
    let node = node.filter(|node| node.id() == root).and_then(|node| Node::decode(node.bytes()).ok());
    node.map_or_else(|| vec![root], |node| node.links().iter().map(|link| link.id).collect())
}

/// The dot of an unpublished write. Dropping it closes the dot, so an interrupted write leaves nothing open.
struct OpenDot {
    backend: Arc<Backend>,
    dot: Dot,
    is_open: bool,
}

impl OpenDot {
    /// Closes the dot, and waits for that at most [`CLOSED_WITHIN`].
    async fn abort(mut self) {
        let _ = tokio::time::timeout(CLOSED_WITHIN, self.close()).await;
    }

    /// Leaves the dot to the catalog.
    const fn hand_over(&mut self) {
        self.is_open = false;
    }

    /// Closes the dot in a task of its own, because the catalog may be busy for a long time.
    fn close(&mut self) -> JoinHandle<()> {
        self.is_open = false;
        let backend = self.backend.clone();
        let dot = self.dot;
        self.backend.handles.tasks.spawn(async move {
            backend.catalog.close(dot, backend.handles.tasks.stop()).await;
            backend.forget_owed(dot).await;
        })
    }
}

impl Drop for OpenDot {
    fn drop(&mut self) {
        if self.is_open {
            drop(self.close());
        }
    }
}
