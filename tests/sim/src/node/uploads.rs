//! Writes of clients until their version is handed to the catalog; what follows is in `commands`.
//!
//! A write's first chunk, which it may share with others, is durable before its second is placed, and both
//! are before the version is published. Both are placed again if the roster has changed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kepler_api::Durability;
use kepler_catalog::command::{Command, Outcome, Refusal};
use kepler_catalog::storage::StorageError;
use kepler_chunks::upload::{Progress, RosterCheck};
use kepler_chunks::write::{Answer, ChunkWrite, PLACEMENT_DEADLINE, PlacedChunk, Request, Step, Terms};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::time::Instant;
use kepler_types::version::{Content, Dot};

use super::Node;
use super::commands::{Issued, Upload};
use super::message::{ForwardedCopy, Question, Reply};
use super::requests::Sent;
use super::room::{CHUNK_BYTES, Room};
use crate::client::shared_of;
use crate::process::{Clocks, Process as _};
use crate::rng;

/// Between the chunks of a slow upload.
const SLOW: Duration = Duration::from_secs(34);

/// How long an owner is waited for.
pub(super) const DEADLINE: Duration = Duration::from_secs(5);

/// The default of `ACK_GRACE_MS`.
const ACK_GRACE: Duration = Duration::from_millis(500);

/// A chunk of a write that is being placed.
struct Placing {
    upload: Upload,
    progress: Progress,
    chunk: ChunkId,
    machine: ChunkWrite,
    due: Option<Instant>,
    /// Whether no piece had to be sent so far.
    is_hit: bool,
}

impl Placing {
    fn question(&self, request: Request) -> Question {
        match request {
            Request::Refer(scheme) => Question::Refer(self.chunk, scheme, self.upload.dot),
            Request::Store(shard) => Question::Store(self.chunk.piece(shard), self.upload.dot),
        }
    }

    /// Carries out a request to this node.
    fn serve(&self, room: &mut Room, request: Request) -> Answer {
        let (chunk, dot) = (self.chunk, self.upload.dot);
        match request {
            Request::Refer(scheme) => Answer::Referred(room.refer(chunk, scheme, dot)),
            Request::Store(shard) if room.take(chunk.piece(shard), &[dot], false).0 => Answer::Stored,
            Request::Store(_) => Answer::Failed,
        }
    }
}

/// What is being placed.
#[derive(Default)]
pub(super) struct Uploads {
    placements: BTreeMap<u64, Placing>,
    /// Placements that have just ended; `None` if one failed.
    ended: Vec<(Placing, Option<PlacedChunk>)>,
    last: u64,
    /// Writes whose second chunk is still to come.
    slow: VecDeque<(Instant, Upload, Progress)>,
    /// The catalog's answers to the writes that are placed again after it has published them.
    published: BTreeMap<Dot, Outcome>,
}

impl Uploads {
    /// When [`Node::uploads_timeout`] is due.
    pub(super) fn poll_timeout(&self) -> Option<Instant> {
        let placements = self.placements.values().filter_map(|placing| placing.due);
        placements.chain(self.slow.front().map(|(due, ..)| *due)).min()
    }

    /// The versions whose uploads are not over.
    pub(super) fn dots(&self) -> Vec<Dot> {
        let slow = self.slow.iter().map(|(_, upload, _)| upload.dot);
        let all = self.placements.values().map(|placing| placing.upload.dot).chain(slow);
        all.filter(|dot| !self.published.contains_key(dot)).collect()
    }
}

impl Node {
    /// A client's write has its dot: its chunks are placed, the shared one first.
    pub(super) fn upload(&mut self, room: &mut Room, now: Instant, upload: Upload) {
        self.refer_or_place(
            room,
            now,
            upload,
            Progress::new(upload.dot, self.roster()),
            shared_of(&upload.value),
        );
    }

    pub(super) fn place(
        &mut self,
        room: &mut Room,
        now: Instant,
        upload: Upload,
        progress: Progress,
        chunk: ChunkId,
    ) {
        let leaf_size = Some(CHUNK_BYTES);
        let within = Some(self.patience().timeout(PLACEMENT_DEADLINE));
        let terms = Terms { leaf_size, durability: upload.durability, ack_grace: ACK_GRACE, within };
        let machine = self.with_cluster(now, |cluster| ChunkWrite::new(cluster, chunk, terms));
        self.uploads.last += 1;
        let placing = Placing { upload, progress, chunk, machine, due: None, is_hit: true };
        self.step_placement(room, now, self.uploads.last, placing);
    }

    fn step_placement(&mut self, room: &mut Room, now: Instant, id: u64, mut placing: Placing) {
        loop {
            let step = self.with_cluster(now, |cluster| placing.machine.poll(cluster));
            while self.setup.fitness
                && let Some((peer, event)) = placing.machine.poll_event()
            {
                event.record(self.links.entry(peer).or_default(), now);
            }
            match step {
                Step::Send(requests) => {
                    let chain = self.chain(now, &requests);
                    for (to, request) in requests {
                        placing.is_hit &= matches!(request, Request::Refer(_));
                        if to == self.seat.id {
                            placing.machine.handle_answer(now, to, request, placing.serve(room, request));
                        } else if let Some(chain) =
                            chain.as_ref().filter(|chain| chain.followers.contains(&to))
                        {
                            let copy = ForwardedCopy {
                                placement: id,
                                chunk: placing.chunk,
                                dot: placing.upload.dot,
                                source: chain.source,
                                follower: to,
                            };
                            self.forwards.await_source(now, copy);
                        } else {
                            self.request(
                                to,
                                placing.question(request),
                                now + self.patience().timeout(DEADLINE),
                                Sent::Store(id, request, now),
                            );
                        }
                    }
                }
                Step::FallBack(late) => late
                    .into_iter()
                    .for_each(|peer| self.links.entry(peer).or_default().handle_late_shard(now)),
                Step::Wait(due) => {
                    return drop(self.uploads.placements.insert(id, Placing { due, ..placing }));
                }
                Step::End(result) => return self.uploads.ended.push((placing, result.ok())),
            }
        }
    }

    /// Goes on with the writes whose placement has ended; whether there were any.
    pub(super) fn end_placements(&mut self, room: &mut Room, clocks: Clocks) -> Result<bool, StorageError> {
        let any = !self.uploads.ended.is_empty();
        for (Placing { upload, progress, is_hit, .. }, placed) in std::mem::take(&mut self.uploads.ended) {
            let Some(placed) = placed else {
                self.give_up(room, clocks, upload, &progress)?;
                continue;
            };
            if placed.scheme.is_some() {
                room.witness.hits += u64::from(is_hit);
                room.witness.coded += u64::from(!is_hit);
            }
            self.after_chunk(room, clocks, upload, progress, &placed)?;
        }
        Ok(any)
    }

    /// A chunk of a write is durable: the next one follows, or the version.
    pub(super) fn after_chunk(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        mut upload: Upload,
        mut progress: Progress,
        placed: &PlacedChunk,
    ) -> Result<(), StorageError> {
        upload.is_deferred |= placed.is_deferred;
        match placed.scheme {
            Some(scheme) => progress.coded(scheme, &placed.acked),
            None => progress.placed(placed.id, &placed.acked, &placed.owed),
        }
        if self.is_refused_after(&upload, placed.id) {
            self.abort(room, clocks.now, upload)?;
        } else if placed.id == upload.value {
            self.secure(room, clocks, upload, progress)?;
        } else if self.setup.slow_uploads && !upload.is_repeat && upload.value.digest()[1] < 32 {
            self.uploads.slow.push_back((clocks.now + SLOW, upload, progress));
        } else {
            self.refer_or_place(room, clocks.now, upload, progress, upload.value);
        }
        Ok(())
    }

    /// Whether an upload turns out to be too large at this chunk. An eighth do at their first, and an eighth at their last.
    fn is_refused_after(&self, upload: &Upload, chunk: ChunkId) -> bool {
        let lot = if chunk == upload.value { 0 } else { 1 };
        self.setup.refusals
            && !upload.is_copy
            && rng::word(self.seat.seed, "refusal", upload.operation) % 8 == lot
    }

    fn abort(&mut self, room: &mut Room, now: Instant, upload: Upload) -> Result<(), StorageError> {
        let Upload { operation, dot, .. } = upload;
        let issued =
            if self.setup.refusals { Issued::Refuse { operation, dot } } else { Issued::Abort { operation } };
        self.command(room, now, Command::Abort { dot }, issued)
    }

    /// The catalog has answered a request to publish.
    pub(super) fn after_publish(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        upload: Upload,
        progress: Progress,
        outcome: Outcome,
    ) -> Result<(), StorageError> {
        if !matches!(outcome, Outcome::Published { .. }) {
            return self.end_write(room, clocks, upload, &progress, outcome);
        }
        self.uploads.published.insert(upload.dot, outcome);
        self.secure(room, clocks, upload, progress)
    }

    /// Places the chunks again if the roster has changed. Otherwise publishes the version, or answers if that is done.
    fn secure(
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
        match progress.check_roster(self.roster()) {
            RosterCheck::PlaceAgain => {
                let upload = Upload { is_copy: true, is_repeat: true, ..upload };
                self.refer_or_place(room, clocks.now, upload, progress, shared_of(&upload.value));
                Ok(())
            }
            RosterCheck::Unsettled => self.give_up(room, clocks, upload, &progress),
            RosterCheck::Current => match self.uploads.published.remove(&upload.dot) {
                Some(outcome) => self.end_write(room, clocks, upload, &progress, outcome),
                None => self.publish(room, clocks, upload, progress),
            },
        }
    }

    /// Ends a write whose chunks could not be placed.
    fn give_up(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        upload: Upload,
        progress: &Progress,
    ) -> Result<(), StorageError> {
        let dot = upload.dot;
        if self.uploads.published.remove(&dot).is_some() {
            let unknown = Outcome::Refused(Refusal::Unknown { dot, answered: 0, needed: 1 });
            return self.end_write(room, clocks, upload, progress, unknown);
        }
        self.abort(room, clocks.now, upload)
    }

    fn publish(
        &mut self,
        room: &mut Room,
        clocks: Clocks,
        upload: Upload,
        progress: Progress,
    ) -> Result<(), StorageError> {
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
            is_deferred: upload.is_deferred,
            created_at: clocks.wall,
            by: None,
            within: self.patience().timeout(Duration::from_secs(9)),
        };
        self.command(room, clocks.now, command, Issued::Publish { upload, progress: Box::new(progress) })
    }

    /// A peer answered a request of a placement, or did not.
    pub(super) fn placed(
        &mut self,
        room: &mut Room,
        now: Instant,
        id: u64,
        by: NodeId,
        request: Request,
        reply: Option<Reply>,
    ) {
        let Some(mut placing) = self.uploads.placements.remove(&id) else { return };
        let answer = match reply {
            Some(Reply::Referred(shards)) => Answer::Referred(shards),
            Some(Reply::Stored(true)) => Answer::Stored,
            _ => Answer::Failed,
        };
        if request == Request::Store(None) && answer == Answer::Stored {
            self.links.entry(by).or_default().handle_copy(now, true);
        }
        placing.machine.handle_answer(now, by, request, answer);
        self.step_placement(room, now, id, placing);
    }

    /// Aborts the uploads that wait for their clients.
    pub(super) fn drop_slow_uploads(&mut self, room: &mut Room, now: Instant) -> Result<(), StorageError> {
        for (_, Upload { operation, dot, .. }, _) in std::mem::take(&mut self.uploads.slow) {
            self.command(room, now, Command::Abort { dot }, Issued::Abort { operation })?;
        }
        Ok(())
    }

    pub(super) fn uploads_timeout(&mut self, room: &mut Room, now: Instant) {
        let due =
            self.uploads.placements.extract_if(.., |_, placing| placing.due.is_some_and(|at| at <= now));
        for (id, mut placing) in Vec::from_iter(due) {
            self.with_cluster(now, |cluster| placing.machine.handle_timeout(cluster));
            self.step_placement(room, now, id, placing);
        }
        while self.uploads.slow.front().is_some_and(|(due, ..)| *due <= now) {
            if let Some((_, upload, progress)) = self.uploads.slow.pop_front() {
                self.refer_or_place(room, now, upload, progress, upload.value);
            }
        }
    }
}
