//! What a kill leaves of a node: database, files, identity.
//!
//! It decides what is durable, and so what a power cut, a lost database and an older copy of it leave
//! behind. A chunk that it says it has taken has its bytes, its name and its row on disk, unless a bug is
//! planted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_catalog::history::PastVersion;
use kepler_catalog::relocation::seen_for_snapshot;
use kepler_catalog::seen::Seen;
use kepler_catalog::storage::Storage;
use kepler_chunks::replicator::RecheckReport;
use kepler_chunks::replicator::SearchRecord;
use kepler_chunks::replicator::memory::{ChunkRows, Row};
use kepler_chunks::replicator::rules::{DatabaseBindings, Reference};
use kepler_members::swim;
use kepler_testkit::memory::MemoryStorage;
use kepler_types::chunk::ChunkId;
use kepler_types::planted::Bug;
use kepler_types::shard::{Scheme, Shard};
use kepler_types::version::{Dot, Version};
use kepler_types::wire::Load;

use super::queue::Queue;
use super::witness::Witness;
use crate::disk::{Data, Disk};
use crate::invariants::Invariant;
use crate::process::{Deleted, Durable};

/// The size of every simulated chunk.
pub const CHUNK_BYTES: u64 = 256 << 10;

/// What is wrong with a disk whose node keeps running.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DiskSickness {
    /// Each commit takes so long.
    Slow(Duration),
    /// No commit ends.
    Hung,
}

/// What became of the copies that a writer had forwarded.
#[derive(Clone, Copy, Debug, Default)]
pub struct ForwardCounts {
    pub stored: u64,
    /// The source was silent before it had acknowledged its own copy.
    pub bypassed: u64,
    /// The source had acknowledged, but the follower did not get the chunk.
    pub failed: u64,
}

/// What a kill leaves of a node.
pub struct Room {
    pub(super) db: MemoryStorage,
    backup: MemoryStorage,
    pub(super) disk: Disk,
    /// The bytes of pieces that fit, if there is a limit.
    pub(super) capacity: Option<u64>,
    pub(super) secret: [u8; 32],
    /// Kept with the identity, so that it outlives the database.
    pub(super) epoch: u64,
    pub(super) peers: Vec<Arc<swim::Record>>,
    pub(super) commit: Duration,
    pub sickness: Option<DiskSickness>,
    pub(super) fails: bool,
    pub(super) stored: Vec<Version>,
    pub(super) rows: ChunkRows,
    backup_rows: ChunkRows,
    /// Kept in the database: what uploads still owe, and whether this node was told to leave.
    pub(super) queue: Queue,
    backup_queue: Queue,
    pub(super) leaving: bool,
    /// Kept in the database: which databases of members were bound and dropped.
    pub(super) bound: DatabaseBindings,
    backup_bound: DatabaseBindings,
    /// It names the database, so it means nothing to a new or restored one.
    pub(super) last_search: SearchRecord,
    pub(super) witness: Witness,
    pub forwards: ForwardCounts,
}

impl Room {
    /// The previous roster, while a write needs its majority too.
    pub fn joint_roster(&self) -> Option<kepler_catalog::roster::Roster> {
        kepler_catalog::roster::council::stored_joint_roster(&self.db).expect("the records are intact")
    }

    /// An empty disk, of a node with this identity.
    pub(super) fn blank(secret: [u8; 32]) -> Self {
        Self {
            db: MemoryStorage::new(),
            backup: MemoryStorage::new(),
            disk: Disk::default(),
            capacity: None,
            secret,
            epoch: 0,
            peers: Vec::new(),
            commit: Duration::from_millis(1),
            sickness: None,
            fails: false,
            stored: Vec::new(),
            rows: ChunkRows::default(),
            backup_rows: ChunkRows::default(),
            queue: Queue::default(),
            backup_queue: Queue::default(),
            leaving: false,
            bound: DatabaseBindings::default(),
            backup_bound: DatabaseBindings::default(),
            last_search: SearchRecord::default(),
            witness: Witness::default(),
            forwards: ForwardCounts::default(),
        }
    }

    /// What the disk holds and has free.
    pub fn load(&self) -> Load {
        let used = self.rows.iter().count() as u64 * CHUNK_BYTES;
        Load { used, room: self.capacity.map(|capacity| capacity.saturating_sub(used)), ..Load::default() }
    }

    fn is_at_capacity(&self) -> bool {
        self.capacity.is_some() && self.load().room == Some(0)
    }

    pub(super) fn is_full(&self) -> bool {
        self.disk.full || self.is_at_capacity()
    }

    pub(super) fn keep(&mut self, chunk: ChunkId) -> bool {
        let path = path_of(&chunk);
        let temporary = format!("{path}.tmp");
        let whole = self.disk.read(&path) == Ok(Data::Whole(chunk));
        let written = whole
            || !self.is_at_capacity()
                && self.disk.write(&temporary, chunk).is_ok()
                && self.disk.sync_file(&temporary).is_ok()
                && self.disk.rename(&temporary, &path).is_ok();
        written && (Bug::NoFolderSync.is_planted() || self.disk.sync_dir("chunks").is_ok())
    }

    /// Whether a chunk has a file, whatever is in it.
    pub(super) fn is_named(&self, chunk: &ChunkId) -> bool {
        self.disk.peek(&path_of(chunk)).is_some()
    }

    /// Stores a chunk with its references: whether it is durable, and whether it was here before.
    pub(super) fn take(&mut self, chunk: ChunkId, dots: &[Dot], recovered: bool) -> (bool, bool) {
        let gone = self.rows.row(&chunk).is_some_and(|row| row.gone);
        let held = self.rows.has(&chunk) && self.is_whole(&chunk);
        let stored = if gone { Bug::GoneIsAHit.is_planted() } else { self.keep(chunk) };
        (stored && self.rows.enter(chunk, CHUNK_BYTES, dots, recovered), held)
    }

    /// Adds references to a piece if it is here and intact. Whether it is.
    pub(super) fn adopt(&mut self, piece: ChunkId, dots: &[Dot]) -> bool {
        let is_intact = self.is_whole(&piece) || Bug::HitUnread.is_planted() && self.is_named(&piece);
        self.rows.has(&piece) && is_intact && self.rows.enter(piece, CHUNK_BYTES, dots, false)
    }

    /// Adds a reference to the intact shards of a scheme that are here, and returns them.
    pub(super) fn refer(&mut self, chunk: ChunkId, scheme: Scheme, dot: Dot) -> Vec<Shard> {
        scheme.shards().filter(|shard| self.adopt(chunk.piece(Some(*shard)), &[dot])).collect()
    }

    /// Reads the pieces again that are marked as unreadable, and the quarantined ones that `is_needed`.
    pub(super) fn recheck(&mut self, is_needed: impl Fn(&Self, &Row) -> bool) -> RecheckReport {
        let failed = self
            .rows
            .iter()
            .filter(|(_, row)| !row.gone && if row.aside { is_needed(self, row) } else { row.unreadable });
        let failed: Vec<ChunkId> = failed.map(|(piece, _)| *piece).collect();
        let mut step = RecheckReport::default();
        for piece in failed {
            let quarantined =
                self.disk.peek(&quarantine_of(&piece)).filter(|_| !Bug::QuarantineForgotten.is_planted());
            if self.adopt(piece, &[])
                || quarantined == Some(Data::Whole(piece)) && self.take(piece, &[], false).0
            {
                step.recovered.push(piece);
            } else if self.set_aside(&piece) || !self.rows.has(&piece) {
                step.corrupt += u64::from(quarantined.is_some());
            } else {
                step.unreadable += 1;
            }
        }
        step
    }

    /// The version under a dot, wherever it is.
    pub(super) fn version(&self, dot: &Dot) -> Option<Version> {
        self.db.survivor(dot).ok().flatten().map(|survivor| survivor.version)
    }

    pub(super) fn is_whole(&self, chunk: &ChunkId) -> bool {
        self.disk.peek(&path_of(chunk)) == Some(Data::Whole(*chunk))
    }

    fn whole_files(&self) -> Vec<ChunkId> {
        let paths = self.disk.paths();
        let chunks = paths.iter().filter_map(|path| ChunkId::parse_piece(path.strip_prefix("chunks/")?).ok());
        chunks.filter(|chunk| self.is_whole(chunk)).collect()
    }

    /// Gives a row to each whole file that has none.
    pub(super) fn scan(&mut self) {
        for chunk in self.whole_files() {
            let row = self.rows.row(&chunk);
            if row.is_none_or(|row| row.aside) {
                self.rows.enter(chunk, CHUNK_BYTES, &[], row.is_none());
            }
        }
    }

    /// Sets a copy aside that is rotten or gone: its row goes, what it was kept for stays. Whether it was one.
    pub(super) fn set_aside(&mut self, chunk: &ChunkId) -> bool {
        if !self.rows.has(chunk) || self.is_whole(chunk) || self.is_unreadable(chunk) {
            return false;
        }
        self.give_up(chunk);
        true
    }

    /// Sets a copy aside, whatever it is like.
    pub(super) fn give_up(&mut self, chunk: &ChunkId) {
        self.rows.set_aside(chunk);
        self.witness.set_aside += 1;
        // A file that stays all the same is written over when the chunk is fetched.
        let moved = self.disk.rename(&path_of(chunk), &quarantine_of(chunk));
        let _ = moved.and_then(|()| self.disk.sync_dir("quarantine"));
    }

    /// Whether the disk does not give a chunk's file.
    pub(super) fn is_unreadable(&self, chunk: &ChunkId) -> bool {
        self.disk.peek(&path_of(chunk)) == Some(Data::Unreadable)
    }

    /// Removes a chunk that was marked gone: file, folder entry, row.
    pub(super) fn unlink(&mut self, chunk: &ChunkId) -> bool {
        let path = path_of(chunk);
        let gone = self.disk.peek(&path).is_none() || self.disk.unlink(&path).is_ok();
        if gone && self.disk.sync_dir("chunks").is_ok() {
            self.rows.forget(chunk);
            self.witness.surplus.remove(chunk);
            self.witness.unreferenced.remove(chunk);
            return true;
        }
        false
    }

    /// The database is lost: what the files tell remains.
    fn rebuild_rows(&mut self) {
        let files: Vec<(ChunkId, u64)> = self.whole_files().into_iter().map(|c| (c, CHUNK_BYTES)).collect();
        self.rows = ChunkRows::default();
        self.rows.rebuild(files);
        self.witness.surplus.clear();
        self.witness.unreferenced.clear();
        // Promises were in it: to lose a database is to lose them.
        self.witness.promised.clear();
    }

    /// What a reference is worth, by what this database knows and a catalog has seen.
    pub(super) fn worth(&self, seen: &Seen, dot: &Dot) -> Reference {
        let is_held =
            if Bug::HistoryCollected.is_planted() { self.db.survives(dot) } else { self.db.holds(dot) };
        Reference::judge(dot, seen, is_held, self.bound.is_ended(&dot.origin))
    }
}

pub(super) fn path_of(chunk: &ChunkId) -> String {
    format!("chunks/{chunk}")
}

fn quarantine_of(chunk: &ChunkId) -> String {
    format!("quarantine/{chunk}")
}

impl Durable for Room {
    fn power_cut(&mut self, random: &mut fastrand::Rng) {
        self.disk.crash(random);
    }

    fn disk(&mut self) -> &mut Disk {
        &mut self.disk
    }

    fn back_up(&mut self) {
        self.backup = self.db.clone();
        self.backup_rows = self.rows.clone();
        self.backup_queue = self.queue.clone();
        self.backup_bound = self.bound.clone();
        self.witness.back_up();
    }

    fn restore(&mut self) {
        self.db = std::mem::take(&mut self.backup);
        self.rows = std::mem::take(&mut self.backup_rows);
        self.queue = std::mem::take(&mut self.backup_queue);
        self.bound = std::mem::take(&mut self.backup_bound);
        self.leaving = false;
        self.witness.restore();
    }

    fn lose_database(&mut self) {
        self.db = MemoryStorage::new();
        self.peers.clear();
        self.leaving = false;
        self.queue = Queue::default();
        self.bound = DatabaseBindings::default();
        self.rebuild_rows();
    }

    fn fail_commit(&mut self) {
        self.fails = true;
    }

    fn set_commit_time(&mut self, commit: Duration) {
        self.commit = commit;
    }

    fn take_stored(&mut self) -> Vec<Version> {
        std::mem::take(&mut self.stored)
    }

    fn knows(&self, version: &Version) -> bool {
        self.db.survives(&version.dot)
            || self.db.stub(&version.dot).ok().flatten().is_some()
            || self.db.seen().is_ok_and(|seen| seen.contains(&version.dot))
    }

    fn holds(&self, chunk: &ChunkId) -> bool {
        self.rows.has(chunk) && self.disk.durable(&path_of(chunk)) == Some(Data::Whole(*chunk))
    }

    fn has_bytes(&self, piece: &ChunkId) -> bool {
        [path_of(piece), quarantine_of(piece)]
            .iter()
            .any(|path| self.disk.durable(path) == Some(Data::Whole(*piece)))
    }

    fn references(&self, chunk: &ChunkId) -> BTreeSet<Dot> {
        self.rows.row(chunk).map(|row| row.dots.clone()).unwrap_or_default()
    }

    fn may_refer(&self, chunk: &ChunkId, dot: &Dot) -> bool {
        self.rows.row(chunk).is_some_and(|row| row.recovered || row.dots.contains(dot))
    }

    fn entered(&self) -> Vec<ChunkId> {
        self.rows.iter().map(|(chunk, _)| *chunk).collect()
    }

    fn row(&self, chunk: &ChunkId) -> String {
        format!("{:?}", self.rows.row(chunk))
    }

    fn take_deleted(&mut self) -> Vec<Deleted> {
        std::mem::take(&mut self.witness.deleted)
    }

    fn take_broken(&mut self) -> Vec<(Invariant, String)> {
        std::mem::take(&mut self.witness.broken)
    }

    fn known(&self) -> Vec<Version> {
        self.db.all_survivors().map(|s| s.version.clone()).collect()
    }

    fn past(&self) -> Vec<PastVersion> {
        self.db.all_past().cloned().collect()
    }

    fn seen_for_snapshot(&self) -> Seen {
        self.db.seen().and_then(|seen| seen_for_snapshot(&self.db, seen)).unwrap_or_default()
    }

    fn busiest(&self) -> u64 {
        self.witness.busiest
    }

    fn delivered(&self) -> u64 {
        self.witness.delivered
    }

    fn owed(&self) -> usize {
        self.queue.len()
    }

    fn forgotten(&self) -> u64 {
        self.witness.forgotten
    }

    fn set_aside(&self) -> u64 {
        self.witness.set_aside
    }

    fn discarded(&self) -> u64 {
        self.witness.discarded
    }

    fn coded(&self) -> [u64; 3] {
        [self.witness.coded, self.witness.hits, self.witness.decoded]
    }

    fn pushed(&self) -> u64 {
        self.witness.pushed
    }

    fn survivors(&self) -> Vec<Version> {
        self.db.all_survivors().filter(|s| s.published).map(|s| s.version.clone()).collect()
    }
}
