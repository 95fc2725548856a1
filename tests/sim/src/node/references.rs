//! The references of moves and copies in a cluster that has two copies or was coded. Other clusters place each chunk again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use kepler_catalog::command::Command;
use kepler_catalog::deferred;
use kepler_catalog::storage::StorageError;
use kepler_chunks::reference::{Attempt, ReferencedPieces, left_out};
use kepler_chunks::replicator::ActionId;
use kepler_chunks::upload::Progress;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Shard;
use kepler_types::time::Instant;

use super::Node;
use super::commands::{Issued, Upload};
use super::message::{Question, Reply};
use super::requests::Sent;
use super::room::Room;
use super::uploads::DEADLINE;
use crate::client::shared_of;
use crate::process::Clocks;

/// The references of one chunk. Each attempt has a round of requests.
struct ReferenceRound {
    upload: Upload,
    progress: Progress,
    chunk: ChunkId,
    /// The present attempt and those after it, each with the members that it leaves out.
    attempts: VecDeque<(Attempt, BTreeSet<NodeId>)>,
    /// The nodes that have failed a request, and are not asked again.
    silent: BTreeSet<NodeId>,
    outstanding: usize,
    answers: Vec<ReferencedPieces>,
}

/// The work in progress.
#[derive(Default)]
pub(super) struct References {
    rounds: BTreeMap<u64, ReferenceRound>,
    last: u64,
    /// A garbage collection whose sync has yet to start.
    pub(super) collection: Option<(ActionId, Vec<ChunkId>)>,
}

impl Node {
    /// Starts to store a chunk of a write, by references if it can.
    pub(super) fn refer_or_place(
        &mut self,
        room: &mut Room,
        now: Instant,
        upload: Upload,
        progress: Progress,
        chunk: ChunkId,
    ) {
        let attempts = self.with_cluster(now, |cluster| Attempt::all(cluster, upload.durability));
        if !upload.is_copy || attempts == [Attempt::Copies] {
            return self.place(room, now, upload, progress, chunk);
        }
        let passes = self.with_cluster(now, |cluster| left_out(cluster, upload.durability));
        let attempts = passes.iter().flat_map(|left_out| attempts.iter().map(|it| (*it, left_out.clone())));
        let round = ReferenceRound {
            upload,
            progress,
            chunk,
            attempts: attempts.collect(),
            silent: BTreeSet::new(),
            outstanding: 0,
            answers: Vec::new(),
        };
        self.start_attempt(room, now, round);
    }

    /// Sends the requests of the next attempt, or places the chunk if none is left.
    fn start_attempt(&mut self, room: &mut Room, now: Instant, mut round: ReferenceRound) {
        let ReferenceRound { upload, chunk, .. } = round;
        let Some((attempt, left_out)) = round.attempts.front().cloned() else {
            return self.place(room, now, upload, round.progress, chunk);
        };
        let mut targets =
            self.with_cluster(now, |cluster| attempt.targets(cluster, chunk, upload.durability));
        targets.retain(|node| !round.silent.contains(node) && !left_out.contains(node));
        self.references.last += 1;
        let key = self.references.last;
        for node in targets {
            if node == self.seat.id {
                round.answers.push(match attempt.scheme() {
                    Some(scheme) => shards_of(node, room.refer(chunk, scheme, upload.dot)),
                    None => copy_of(node, room.adopt(chunk, &[upload.dot])),
                });
                continue;
            }
            let question = match attempt.scheme() {
                Some(scheme) => Question::Refer(chunk, scheme, upload.dot),
                None => Question::Adopt(chunk, vec![upload.dot]),
            };
            round.outstanding += 1;
            self.request(node, question, now + self.patience().timeout(DEADLINE), Sent::Refer(key));
        }
        self.references.rounds.insert(key, round);
    }

    /// A node has answered a request of a round, or has not.
    pub(super) fn referred(&mut self, key: u64, node: NodeId, reply: Option<Reply>) {
        let Some(round) = self.references.rounds.get_mut(&key) else { return };
        round.outstanding -= 1;
        match reply {
            Some(Reply::Pushed { stored, .. }) => round.answers.push(copy_of(node, stored)),
            Some(Reply::Referred(shards)) => round.answers.push(shards_of(node, shards)),
            _ => {
                round.silent.insert(node);
            }
        }
    }

    /// Goes on with the writes whose rounds have ended; whether there were any.
    pub(super) fn end_reference_rounds(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
    ) -> Result<bool, StorageError> {
        let ended = Vec::from_iter(self.references.rounds.extract_if(.., |_, round| round.outstanding == 0));
        let any = !ended.is_empty();
        for (_, mut round) in ended {
            let ReferenceRound { upload, chunk, .. } = round;
            let (attempt, _) = round.attempts.pop_front().expect("a round has an attempt");
            let answers = std::mem::take(&mut round.answers);
            match self.with_cluster(clocks.now, |cluster| {
                attempt.judge(cluster, chunk, upload.durability, &answers)
            }) {
                None => self.start_attempt(room, clocks.now, round),
                Some(placed)
                    if placed.counts_on_absent_holder()
                        && (upload.is_repeat || !is_published(room, upload.value)) =>
                {
                    self.place(room, clocks.now, upload, round.progress, chunk);
                }
                Some(placed) => self.after_chunk(room, clocks, upload, round.progress, &placed)?,
            }
        }
        Ok(any)
    }

    /// Starts the sync that a garbage collection waits for; whether there was one.
    pub(super) fn sync_to_collect(&mut self, room: &mut Room, now: Instant) -> Result<bool, StorageError> {
        let Some((id, chunks)) = self.references.collection.take() else { return Ok(false) };
        self.command(room, now, Command::Sync, Issued::Collect { id, chunks })?;
        Ok(true)
    }
}

/// Adds the deferred references of all listed versions to the chunks here.
pub(super) fn add_deferred(room: &mut Room) {
    let page = deferred::page(&room.db, None, usize::MAX).expect("memory does not fail");
    for version in page.iter().filter_map(|(_, version)| version.as_ref()) {
        for chunk in version.content.iter().flat_map(|content| [content.root, shared_of(&content.root)]) {
            room.rows.refer_all(&chunk, version.dot);
        }
    }
    deferred::finish(&mut room.db, &page).expect("memory does not fail");
}

fn shards_of(node: NodeId, shards: Vec<Shard>) -> ReferencedPieces {
    (node, shards.into_iter().map(Some).collect())
}

fn copy_of(node: NodeId, has_copy: bool) -> ReferencedPieces {
    (node, Vec::from_iter(has_copy.then_some(None)))
}

/// Whether a published or past version has this content.
fn is_published(room: &Room, root: ChunkId) -> bool {
    let survivors = room.db.all_survivors().filter(|survivor| survivor.published);
    let versions =
        survivors.map(|survivor| &survivor.version).chain(room.db.all_past().map(|past| &past.version));
    versions.flat_map(|version| &version.content).any(|content| content.root == root)
}
