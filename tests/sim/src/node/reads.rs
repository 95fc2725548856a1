//! Reads whose chunks are looked for, one after another. A copy begins with the same.
//!
//! Nobody has a chunk only where everybody who was asked says so: silence is no answer.

use std::collections::{BTreeMap, VecDeque};

use kepler_catalog::command::Command;
use kepler_catalog::storage::StorageError;
use kepler_types::chunk::ChunkId;
use kepler_types::time::Instant;
use kepler_types::version::{Version, head};

use super::Node;
use super::commands::{Issued, Upload};
use super::retrievals::Need;
use super::room::Room;
use crate::client::shared_of;
use crate::process::{Answer, Output};

/// A read whose chunks are looked for.
struct Reading {
    purpose: Purpose,
    /// What is still to be found, the first being looked for.
    chunks: Vec<ChunkId>,
}

/// What chunks are looked for for.
enum Purpose {
    Answer { operation: u64, survivors: Vec<Version>, local: bool },
    Copy(Upload),
}

/// What came of it.
enum Found {
    All,
    /// No member that was asked has this one.
    Nowhere(ChunkId),
    /// Not everybody answered.
    Unsure,
}

#[derive(Default)]
pub(super) struct Reads {
    under_way: BTreeMap<u64, Reading>,
    /// Copies whose bytes were not found.
    failed: VecDeque<Upload>,
    last: u64,
}

impl Node {
    /// The catalog has answered a read: its chunks are still to be found.
    pub(super) fn read(
        &mut self,
        room: &mut Room,
        now: Instant,
        operation: u64,
        survivors: Vec<Version>,
        local: bool,
    ) {
        let root = head(&survivors).and_then(|head| Some(head.content.as_ref()?.root));
        let chunks = root.map(|root| vec![shared_of(&root), root]).unwrap_or_default();
        self.look_for(room, now, Purpose::Answer { operation, survivors, local }, chunks);
    }

    /// A write of what another name holds has its dot: its bytes are looked for before they are placed.
    pub(super) fn copy(&mut self, room: &mut Room, now: Instant, upload: Upload) {
        let chunks = vec![shared_of(&upload.value), upload.value];
        self.look_for(room, now, Purpose::Copy(upload), chunks);
    }

    fn look_for(&mut self, room: &mut Room, now: Instant, purpose: Purpose, chunks: Vec<ChunkId>) {
        let reading = Reading { purpose, chunks };
        self.reads.last += 1;
        let key = self.reads.last;
        self.reads.under_way.insert(key, reading);
        self.look(room, now, key);
    }

    /// Looks for the next chunk of a read. Like a real node, it tries its own copy first.
    fn look(&mut self, room: &mut Room, now: Instant, key: u64) {
        match self.reads.under_way.get(&key).and_then(|reading| reading.chunks.first().copied()) {
            Some(chunk) if self.hash(room, now, &chunk) => self.read_on(room, now, key, Some(true)),
            Some(chunk) => self.retrieve(room, now, chunk, Vec::new(), Need::Read(key)),
            None => self.read_ends(room, now, key, Found::All),
        }
    }

    /// A chunk was found or not; `None` if a member that may have it did not answer.
    pub(super) fn read_on(&mut self, room: &mut Room, now: Instant, key: u64, found: Option<bool>) {
        let Some(reading) = self.reads.under_way.get_mut(&key) else { return };
        let chunk = reading.chunks.remove(0);
        match found {
            Some(true) => self.look(room, now, key),
            Some(false) => self.read_ends(room, now, key, Found::Nowhere(chunk)),
            None => self.read_ends(room, now, key, Found::Unsure),
        }
    }

    fn read_ends(&mut self, room: &mut Room, now: Instant, key: u64, found: Found) {
        let Some(Reading { purpose, .. }) = self.reads.under_way.remove(&key) else { return };
        let (operation, answer) = match (purpose, found) {
            (Purpose::Copy(upload), Found::All) => return self.upload(room, now, upload),
            (Purpose::Copy(upload), Found::Nowhere(_) | Found::Unsure) => {
                self.reads.failed.push_back(upload);
                return;
            }
            (Purpose::Answer { operation, survivors, local }, found) => {
                let lacking = match found {
                    Found::Nowhere(chunk) => Some(chunk),
                    Found::All | Found::Unsure => None,
                };
                (operation, Answer::Read { survivors, local, lacking })
            }
        };
        self.outputs.push_back(Output::Answer { operation, answer: answer.into() });
    }

    /// Gives up the copies whose bytes were not found; whether there were any.
    pub(super) fn end_copies(&mut self, room: &mut Room, now: Instant) -> Result<bool, StorageError> {
        let failed = std::mem::take(&mut self.reads.failed);
        for Upload { operation, dot, .. } in &failed {
            let (command, issued) = (Command::Abort { dot: *dot }, Issued::Abort { operation: *operation });
            self.command(room, now, command, issued)?;
        }
        Ok(!failed.is_empty())
    }
}
