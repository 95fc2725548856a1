//! Writing a file: its pieces in (`pieces`), of which some may be stored already (`originals`), a version out.
//!
//! A version is published only after every chunk and manifest node has its acknowledgements, so a
//! reader never sees a file that is not there. Memory is bounded by the chunks in flight.

mod originals;
mod pieces;

use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use kepler_protocol::api::{self, Durability};
use kepler_protocol::catalog::command::{Command, Outcome, Precondition};
use kepler_protocol::chunk::{Chunk, ChunkId, SMALL_BYTES};
use kepler_protocol::chunker::Leaf;
use kepler_protocol::manifest::{Builder, Finished, Node};
use kepler_protocol::name::Name;
use kepler_protocol::time::Instant;
use kepler_protocol::upload::{Progress, Rest};
use kepler_protocol::version::{Content, Dot, Moved, Version};
use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use self::originals::StoredLeaf;
use self::pieces::{Next, Pieces};
use super::error::refused;
use super::quotas::Admitted;
use super::{Description, Service, SumsLater, WriteError};
use crate::clock::wall_clock;
use crate::replication::catalog::CommandError;
use crate::replication::chunks::{PLACEMENT_DEADLINE, Placed, Source};

/// A write has succeeded or is refused within this after its last byte, or after the last of its chunks reached a peer.
const ANSWER_WITHIN: Duration = Duration::from_millis(9_500);

/// How long an answer waits for a dot to be closed.
const CLOSED_WITHIN: Duration = Duration::from_secs(1);

/// Chunks of one upload that are hashed, written and sent at the same time, as far as all uploads'
/// bytes in flight allow. Slow links get fewer, long ones more.
const CHUNKS_IN_FLIGHT: usize = 6;

/// The most stored leaves that are referred to at a time.
const MOST_REFERRED: usize = 1_000;

/// Chunks up to this many bytes are hashed where they are: handing them over would take longer.
const HASH_INLINE_BYTES: usize = 64 << 10;

/// What the catalog has for publishing at least, however long the chunks took.
const PUBLISH_WITHIN: Duration = Duration::from_millis(1_000);

/// Copies owed that are gathered before they are queued: memory does not grow with the file.
const OWED_BATCH: usize = 1_024;

/// Leaves on their way to their owners, with their sizes.
type Storing = AbortOnDropHandle<Result<Vec<(Placed, usize)>, WriteError>>;

/// A write that has a dot and is not published yet.
pub(super) struct Write {
    begun: Begun,
    durability: Durability,
    progress: Progress,
    /// When the answer is due; that is not known while bytes still come.
    due: Option<Instant>,
}

impl Write {
    /// How long a chunk may take to be placed.
    fn left(&self) -> Duration {
        self.due.map_or(PLACEMENT_DEADLINE, |due| due.since(self.begun.service.store.now()))
    }
}

impl Service {
    /// When the answer to a write is due whose last byte has come just now.
    pub(super) fn answer_due(&self) -> Option<Instant> {
        Some(self.store.now() + ANSWER_WITHIN)
    }

    /// Opens a write.
    pub(super) async fn begin(
        &self,
        name: &Name,
        precondition: Precondition,
        durability: Durability,
        due: Option<Instant>,
        moved: Option<Moved>,
    ) -> Result<Write, WriteError> {
        let begin = Command::Begin { name: name.clone(), precondition, durability, moved };
        match self.catalog.command(begin).await? {
            Outcome::Begun { dot } => {
                let begun = Begun { service: self.clone(), dot, open: true };
                Ok(Write { begun, durability, progress: Progress::new(dot), due })
            }
            other => Err(refused(other, name)),
        }
    }

    /// Stores what is not stored yet of a file, refers to the rest, and stores the manifest that lists all of it.
    pub(super) async fn store_pieces(
        &self,
        write: &mut Write,
        pieces: Pieces,
        description: Description,
        admitted: &mut Admitted,
    ) -> Result<Stored, WriteError> {
        let mut leaves = std::pin::pin!(pieces.leaves());
        let (mut kept, mut ended) = (Vec::new(), false);
        let mut builder = Builder::default();
        let (mut in_flight, mut depth) = (FuturesOrdered::new(), CHUNKS_IN_FLIGHT);
        // Both at once, so that a refusal does not wait for a client that sends slowly.
        loop {
            tokio::select! {
                next = leaves.next(), if !ended && in_flight.len() < depth => {
                    let leaf = match next.transpose()? {
                        Some(Next::New(leaf)) => {
                            admitted.add(leaf.len()).await?;
                            Some(leaf)
                        }
                        Some(Next::Stored(leaf)) => {
                            admitted.add(leaf.size).await?;
                            kept.push(leaf);
                            if kept.len() < MOST_REFERRED {
                                continue;
                            }
                            None
                        }
                        None => {
                            ended = true;
                            write.due = write.due.or_else(|| self.answer_due());
                            None
                        }
                    };
                    if !kept.is_empty() {
                        in_flight.push_back(self.refer_to(write, std::mem::take(&mut kept)));
                    }
                    if let Some(leaf) = leaf {
                        if leaf.len() > SMALL_BYTES && write.durability != Durability::Fast {
                            depth = self.swarm.links().upload_depth(leaf.len() as u64, CHUNKS_IN_FLIGHT);
                        }
                        in_flight.push_back(self.store_leaf(write, leaf).await);
                    }
                }
                Some(finished) = in_flight.next(), if !in_flight.is_empty() => {
                    let placed: Result<Vec<(Placed, usize)>, WriteError> =
                        finished.map_err(|e| WriteError::Store(e.into()))?;
                    for (placed, size) in placed? {
                        self.reach(write, &placed).await?;
                        let full = builder.push(placed.id, size).map_err(|e| WriteError::Store(e.into()))?;
                        for node in full {
                            self.place_node(node, write).await?;
                        }
                    }
                    if write.due.is_some() && !ended {
                        // A copy of many chunks may take its time, as long as it gets on.
                        write.due = self.answer_due();
                    }
                }
                else => break,
            }
        }
        let Finished { root, size, leaves, nodes } = builder.finish();
        let links = root_links(root, nodes.last());
        for node in nodes {
            self.place_node(node, write).await?;
        }
        let Description { content_type, attributes } = description;
        Ok(Stored { content: Content { root, size, chunks: leaves, content_type, attributes }, links })
    }

    /// Hashes a leaf and brings it to its owners.
    async fn store_leaf(&self, write: &Write, leaf: Leaf) -> Storing {
        let share = self.chunks.uploads(leaf.len()).take(leaf.len()).await;
        let (service, dot, durability) = (self.clone(), write.begun.dot, write.durability);
        // Dropping the handle ends the task: nothing goes on for an upload that failed.
        AbortOnDropHandle::new(self.tasks.spawn(async move {
            let _share = share;
            let chunk = if leaf.len() <= HASH_INLINE_BYTES {
                leaf.into_chunk()
            } else {
                let hashed = tokio::task::spawn_blocking(move || leaf.into_chunk()).await;
                hashed.map_err(|e| WriteError::Store(e.into()))?
            };
            let size = chunk.bytes().len();
            let placing = service.chunks.place(Source::Chunk(chunk), dot, durability, PLACEMENT_DEADLINE);
            Ok(vec![(placing.await?, size)])
        }))
    }

    fn refer_to(&self, write: &Write, leaves: Vec<StoredLeaf>) -> Storing {
        let (service, dot, durability) = (self.clone(), write.begun.dot, write.durability);
        let within = write.left();
        AbortOnDropHandle::new(
            self.tasks.spawn(async move { service.refer(leaves, dot, durability, within).await }),
        )
    }

    async fn place_node(&self, node: Chunk, write: &mut Write) -> Result<(), WriteError> {
        let (dot, durability) = (write.begun.dot, write.durability);
        let placed = self.chunks.place(Source::Chunk(node), dot, durability, write.left()).await?;
        self.reach(write, &placed).await
    }

    /// Counts a placed chunk, and queues what is owed by now if that is much.
    async fn reach(&self, write: &mut Write, placed: &Placed) -> Result<(), WriteError> {
        write.due = write.due.map(|due| placed.progressed.map_or(due, |at| due.max(at + ANSWER_WITHIN)));
        write.progress.placed(placed.id, &placed.acked, &placed.owed);
        if write.progress.unqueued() >= OWED_BATCH { self.queue(&mut write.progress).await } else { Ok(()) }
    }

    async fn queue(&self, progress: &mut Progress) -> Result<(), WriteError> {
        let owed = progress.take_owed();
        if !owed.is_empty() {
            self.store.enqueue(owed).await?;
            self.queue_grew.notify_one();
        }
        Ok(())
    }

    /// Queues what is still owed, publishes what was stored and writes the receipt. Where storing failed it gives the
    /// write up.
    pub(super) async fn finish(
        &self,
        mut write: Write,
        stored: Result<Stored, WriteError>,
    ) -> Result<api::Receipt, WriteError> {
        let queued = match stored {
            Ok(stored) => self.queue(&mut write.progress).await.map(|()| stored),
            failed => failed,
        };
        let Stored { content, links } = match queued {
            Ok(stored) => stored,
            Err(error) => {
                write.begun.abort().await;
                return Err(error);
            }
        };
        let (within, created_at) = (write.left().max(PUBLISH_WITHIN), wall_clock());
        let Write { begun, durability, progress, .. } = write;
        let dot = begun.dot;
        let command =
            Command::Publish { dot, content: Some(content), created_at, by: self.by.clone(), within };
        let outcome = match self.catalog.command(command).await {
            Ok(outcome) => {
                // The catalog owns the dot: it closes it itself if it refuses.
                begun.hand_over();
                outcome
            }
            // The command was taken and the catalog is gone: whether it was done will show.
            Err(CommandError::Lost) => {
                begun.hand_over();
                let (replicas, majority) = self.roster_status.borrow().replicas().unwrap_or((1, 1));
                let needed = durability.needs(replicas, majority);
                return Err(WriteError::Unknown { version: dot, answered: 0, needed });
            }
            // Never taken: the dot is closed as that of any upload that is given up.
            Err(error) => return Err(error.into()),
        };
        match progress.rest(durability, &outcome) {
            Rest::Nothing => {}
            // The chunks of a `fast` version are where they belong.
            Rest::Settle => {
                if let Err(error) = self.catalog.command(Command::Settle { dot }).await {
                    warn!(version = %dot, %error, "could not publish a fast write; retrying later");
                }
            }
            Rest::Forget => forget_owed(self, dot).await,
        }
        match outcome {
            Outcome::Published { version, acked, wanted } => {
                // Those of a file of one chunk were noted with the version.
                if links.len() > 1
                    && let Err(error) = self.store.note_links(dot, &links).await
                {
                    warn!(version = %dot, %error, "could not record a file's direct links");
                }
                Ok(receipt(&version, durability, progress.into_replicas(&acked, wanted)))
            }
            other => Err(refused(other, &"the file")),
        }
    }
}

/// What was stored under a dot.
pub(super) struct Stored {
    content: Content,
    /// The root's direct links, for people who read the database.
    links: Vec<ChunkId>,
}

impl Stored {
    /// Keeps what clients check the bytes by.
    pub async fn with_sums(mut self, sums: SumsLater) -> Result<Self, WriteError> {
        let Content { root, attributes, .. } = &mut self.content;
        if let Some(sums) = sums.await {
            sums.keep(root, attributes).map_err(|error| WriteError::NoSuchPart(error.to_string()))?;
        }
        Ok(self)
    }
}

fn root_links(root: ChunkId, node: Option<&Chunk>) -> Vec<ChunkId> {
    let node = node.filter(|node| node.id() == root).and_then(|node| Node::decode(node.bytes()).ok());
    node.map_or_else(|| vec![root], |node| node.links().iter().map(|link| link.id).collect())
}

impl Service {
    /// The receipt of a version that was written before: a majority has it.
    pub(super) fn receipt_of(&self, version: &Version, durability: Durability) -> api::Receipt {
        let (wanted, acked) = self.roster_status.borrow().replicas().unwrap_or((1, 1));
        let replicas = api::Replicas { wanted, acked, nodes: Vec::new(), queued: Vec::new() };
        receipt(version, durability, replicas)
    }
}

fn receipt(version: &Version, durability: Durability, replicas: api::Replicas) -> api::Receipt {
    let content = version.content.as_ref().expect("an upload publishes a file");
    api::Receipt {
        name: version.name.clone(),
        cid: content.root,
        size: content.size,
        chunks: content.chunks,
        version: version.dot.to_string(),
        created_at: version.created_at,
        durability,
        replicas,
    }
}

/// A begun write. It is given up if its future is dropped: a client that breaks off leaves nothing open.
struct Begun {
    service: Service,
    dot: Dot,
    open: bool,
}

impl Begun {
    /// Closes the dot. The client who is refused waits for that no longer than [`CLOSED_WITHIN`].
    async fn abort(mut self) {
        self.open = false;
        let closing = close(&self.service, self.dot);
        let _ = tokio::time::timeout(CLOSED_WITHIN, closing).await;
    }

    /// Leaves the dot to the catalog.
    fn hand_over(mut self) {
        self.open = false;
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        if self.open {
            let _goes_on = close(&self.service, self.dot);
        }
    }
}

/// Closes a dot in a task of its own: the catalog may be busy for long.
fn close(service: &Service, dot: Dot) -> JoinHandle<()> {
    let closing = service.clone();
    service.tasks.spawn(async move {
        closing.catalog.close(dot, closing.tasks.stop()).await;
        forget_owed(&closing, dot).await;
    })
}

/// Nothing is owed to a version that will never be.
async fn forget_owed(service: &Service, dot: Dot) {
    if let Err(error) = service.store.forget_owed(dot).await {
        warn!(version = %dot, %error, "could not remove the queued copies of a failed upload");
    }
}
