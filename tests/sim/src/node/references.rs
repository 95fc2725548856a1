//! The references of moves and copies in a cluster of two copies. Other clusters place each chunk again.

use std::collections::BTreeMap;

use kepler_catalog::command::Command;
use kepler_catalog::deferred;
use kepler_catalog::storage::StorageError;
use kepler_chunks::reference::{Attempt, ReferencedPieces};
use kepler_chunks::replicator::ActionId;
use kepler_chunks::upload::Progress;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;

use super::Node;
use super::commands::{Issued, Upload};
use super::message::{Question, Reply};
use super::requests::Sent;
use super::room::Room;
use super::uploads::DEADLINE;
use crate::client::shared_of;
use crate::process::Clocks;

/// The references of one chunk. One round of requests serves both attempts.
struct ReferenceRound {
    upload: Upload,
    progress: Progress,
    chunk: ChunkId,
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
        if !upload.is_copy || attempts != [Attempt::Copies, Attempt::AbsentOwner] {
            return self.place(room, now, upload, progress, chunk);
        }
        let mut targets = self.with_cluster(now, |cluster| {
            Vec::from_iter(attempts.iter().flat_map(|it| it.targets(cluster, chunk, upload.durability)))
        });
        targets.sort();
        targets.dedup();
        self.references.last += 1;
        let key = self.references.last;
        let mut round = ReferenceRound { upload, progress, chunk, outstanding: 0, answers: Vec::new() };
        for node in targets {
            if node == self.seat.id {
                round.answers.push(answer_of(node, room.adopt(chunk, &[upload.dot])));
            } else {
                round.outstanding += 1;
                self.request(
                    node,
                    Question::Adopt(chunk, vec![upload.dot]),
                    now + DEADLINE,
                    Sent::Refer(key),
                );
            }
        }
        self.references.rounds.insert(key, round);
    }

    /// A node has answered a request of a round, or has not.
    pub(super) fn referred(&mut self, key: u64, node: NodeId, reply: Option<Reply>) {
        let Some(round) = self.references.rounds.get_mut(&key) else { return };
        round.outstanding -= 1;
        if let Some(Reply::Pushed { stored, .. }) = reply {
            round.answers.push(answer_of(node, stored));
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
        for (_, ReferenceRound { mut upload, mut progress, chunk, answers, .. }) in ended {
            let placed = self.with_cluster(clocks.now, |cluster| {
                let judge = |attempt: Attempt| attempt.judge(cluster, chunk, upload.durability, &answers);
                judge(Attempt::Copies).or_else(|| judge(Attempt::AbsentOwner))
            });
            match placed {
                Some(placed) if !placed.is_deferred || is_published(room, upload.value) => {
                    upload.is_deferred |= placed.is_deferred;
                    progress.placed(chunk, &placed.acked, &placed.owed);
                    self.after_chunk(room, clocks, upload, progress, chunk)?;
                }
                _ => self.place(room, clocks.now, upload, progress, chunk),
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

fn answer_of(node: NodeId, has_copy: bool) -> ReferencedPieces {
    (node, Vec::from_iter(has_copy.then_some(None)))
}

/// Whether a published or past version has this content.
fn is_published(room: &Room, root: ChunkId) -> bool {
    let survivors = room.db.all_survivors().filter(|survivor| survivor.published);
    let versions =
        survivors.map(|survivor| &survivor.version).chain(room.db.all_past().map(|past| &past.version));
    versions.flat_map(|version| &version.content).any(|content| content.root == root)
}
