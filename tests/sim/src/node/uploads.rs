//! Writes of clients until their version is handed to the catalog; what follows is in `commands`.
//!
//! A write's first chunk, which it may share with others, is durable before its second is placed, and both
//! are before the version is published.

mod shards;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::Command;
use kepler_catalog::storage::StorageError;
use kepler_chunks::quorum;
use kepler_chunks::quorum::Placement;
use kepler_chunks::upload::Progress;
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::{Content, Dot};
use shards::Coding;

use super::Node;
use super::commands::{Issued, Upload};
use super::message::Question;
use super::requests::Sent;
use super::room::Room;
use crate::client::shared_of;
use crate::process::Clocks;

/// Between the chunks of a slow upload.
const SLOW: Duration = Duration::from_secs(34);

/// A chunk of a write that is being placed.
struct Placing {
    upload: Upload,
    progress: Progress,
    chunk: ChunkId,
    placement: Placement,
}

/// What is being placed.
#[derive(Default)]
pub(super) struct Uploads {
    placements: BTreeMap<u64, Placing>,
    codings: BTreeMap<u64, Coding>,
    last: u64,
    /// Writes whose second chunk is still to come.
    slow: VecDeque<(Instant, Upload, Progress)>,
}

impl Uploads {
    /// When [`Node::uploads_timeout`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let placements = self.placements.values().filter_map(|placing| placing.placement.poll_timeout());
        let codings = self.codings.values().filter_map(|coding| coding.placement.poll_timeout());
        placements.chain(codings).chain(self.slow.front().map(|(due, ..)| *due)).min()
    }

    /// The versions whose uploads are not over.
    pub(super) fn dots(&self) -> Vec<Dot> {
        let slow = self.slow.iter().map(|(_, upload, _)| upload.dot);
        let codings = self.codings.values().map(|coding| coding.upload.dot);
        self.placements.values().map(|placing| placing.upload.dot).chain(codings).chain(slow).collect()
    }
}

impl Node {
    /// A client's write has its dot: its chunks are placed, the shared one first.
    pub(super) fn upload(&mut self, room: &mut Room, now: Instant, upload: Upload) {
        self.place(room, now, upload, Progress::new(upload.dot), shared_of(&upload.value));
    }

    fn place_copies(
        &mut self,
        room: &mut Room,
        now: Instant,
        upload: Upload,
        progress: Progress,
        chunk: ChunkId,
    ) {
        let roster = self.replica.council().roster();
        let config = roster.map_or_else(
            || quorum::Config::new(upload.durability, 0),
            |roster| quorum::Config::of(upload.durability, roster, &self.view),
        );
        let replicas = self.replica.council().replicas();
        let owners = self.with_cluster(now, |cluster| cluster.roster_ring.owners(chunk.key(), replicas));
        let preference = quorum::candidates(&self.view, chunk.key(), config.wanted, &owners);
        let placement = Placement::new(now, config, preference, owners, self.seat.id);
        self.uploads.last += 1;
        self.uploads.placements.insert(self.uploads.last, Placing { upload, progress, chunk, placement });
        self.step_placement(room, now, self.uploads.last);
    }

    fn step_placement(&mut self, room: &mut Room, now: Instant, id: u64) {
        loop {
            let Some(Placing { upload, chunk, placement, .. }) = self.uploads.placements.get_mut(&id) else {
                return;
            };
            let Some(to) = placement.poll_transmit() else { return };
            let (chunk, dot) = (*chunk, upload.dot);
            if to == self.seat.id {
                if room.take(chunk, &[dot], false).0 {
                    placement.handle_ack(now, to);
                } else {
                    placement.handle_failure(now, to);
                }
            } else {
                let deadline = now + Duration::from_secs(5);
                self.request(to, Question::Store(chunk, dot), deadline, Sent::Store(id));
            }
        }
    }

    /// Takes up what placements came to.
    pub(super) fn end_placements(&mut self, room: &mut Room, clocks: Clocks) -> Result<bool, StorageError> {
        let any = self.end_codings(room, clocks)?;
        let ended = |(id, placing): (&u64, &Placing)| Some((*id, placing.placement.outcome()?.clone()));
        let over: Vec<(u64, quorum::Outcome)> = self.uploads.placements.iter().filter_map(ended).collect();
        let any = any || !over.is_empty();
        for (id, outcome) in over {
            let Some(placing) = self.uploads.placements.remove(&id) else { continue };
            let Placing { upload, mut progress, chunk, .. } = placing;
            let quorum::Outcome::Done { acked, owed } = outcome else {
                let issued = Issued::Abort { operation: upload.operation };
                self.command(room, clocks.now, Command::Abort { dot: upload.dot }, issued)?;
                continue;
            };
            progress.placed(chunk, &acked, &owed);
            self.after_chunk(room, clocks, upload, progress, chunk)?;
        }
        Ok(any)
    }

    /// A chunk of a write is durable: the next one follows, or the version.
    fn after_chunk(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        upload: Upload,
        progress: Progress,
        chunk: ChunkId,
    ) -> Result<(), StorageError> {
        if chunk == upload.value {
            self.publish(room, clocks, upload, progress)?;
        } else if self.setup.slow_uploads && upload.value.digest()[1] < 32 {
            self.uploads.slow.push_back((clocks.now + SLOW, upload, progress));
        } else {
            self.place(room, clocks.now, upload, progress, upload.value);
        }
        Ok(())
    }

    fn publish(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        upload: Upload,
        mut progress: Progress,
    ) -> Result<(), StorageError> {
        let owed = progress.take_owed();
        if self.setup.queue || upload.durability == Durability::Fast {
            self.owe(room, clocks.now, owed);
        }
        let content = Content {
            root: upload.value,
            size: 1,
            chunks: 1,
            content_type: None,
            attributes: Default::default(),
        };
        let command = Command::Publish {
            dot: upload.dot,
            content: Some(content),
            source_file: None,
            created_at: clocks.wall,
            by: None,
            within: Duration::from_secs(9),
        };
        self.command(room, clocks.now, command, Issued::Publish { upload, progress: Box::new(progress) })
    }

    /// A node keeps a chunk that it was asked to, or does not.
    pub(super) fn placed(&mut self, room: &mut Room, now: Instant, id: u64, by: NodeId, stored: bool) {
        if let Some(Placing { placement, .. }) = self.uploads.placements.get_mut(&id) {
            if stored {
                self.links.entry(by).or_default().handle_copy(now, true);
                placement.handle_ack(now, by);
            } else {
                placement.handle_failure(now, by);
            }
            self.step_placement(room, now, id);
        }
    }

    /// Does what is due.
    pub(super) fn uploads_timeout(&mut self, room: &mut Room, now: Instant) {
        let due: Vec<u64> = self
            .uploads
            .placements
            .iter()
            .filter(|(_, placing)| placing.placement.poll_timeout().is_some_and(|at| at <= now))
            .map(|(id, _)| *id)
            .collect();
        for id in due {
            if let Some(Placing { placement, .. }) = self.uploads.placements.get_mut(&id) {
                placement.handle_timeout(now);
            }
            self.step_placement(room, now, id);
        }
        self.uploads.codings.values_mut().for_each(|coding| coding.placement.handle_timeout(now));
        while self.uploads.slow.front().is_some_and(|(due, ..)| *due <= now) {
            if let Some((_, upload, progress)) = self.uploads.slow.pop_front() {
                self.place(room, now, upload, progress, upload.value);
            }
        }
    }
}
