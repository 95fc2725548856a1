//! The replicator's health report: counts of missing and surplus replicas, and the rate of repair.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_api::{Awaited, MAX_LISTED, MarginReport, NodeHealth, RepairProgress, Waiting};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;

use super::search::FillStage;

/// The problems that this node knows of, and its repair work. The counts come from the last complete pass over the disk and
/// the work that it caused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// How long this node has lacked a complete comparison with all peers, since its start or a change of the rings. While
    /// this is set, the counts may be too low.
    pub comparing: Option<Duration>,
    /// Whether a search is outstanding: for chunks that only former or absent members had, or for files that need an
    /// unreadable chunk in doubt. Anti-entropy reveals neither.
    pub searching: bool,
    /// `None` once this node is filled.
    pub fill: Option<FillStage>,
    /// Repair has used all the room that it may take for the chunks of absent members.
    pub is_out_of_room: bool,
    /// The number of the roster that the counts refer to.
    pub roster: Option<u64>,
    /// Chunks that an owner lacks, and for which this node is the first sender.
    pub under_replicated: u64,
    /// Of these, chunks of which no other node has a copy.
    pub single_copy: u64,
    /// The total bytes of their missing replicas.
    pub lacking_bytes: u64,
    /// The chunks that these counts leave out during the repair delay; `None` if there is none.
    pub awaited: Option<Awaited>,
    /// Replicas sent per second, averaged over the last ten seconds.
    pub copies_per_second: u64,
    /// Their bytes on the wire.
    pub bytes_per_second: u64,
    /// Lost chunks. A version needs each of them, its local file is missing or corrupt, and at least two attempts to fetch it
    /// have failed. Also the chunks that this node has never received, and that only absent members can have.
    pub missing: BTreeSet<ChunkId>,
    /// The number of lost chunks that `missing` does not list.
    pub missing_unlisted: u64,
    /// Chunks that are missing locally and being fetched, and do not count as lost yet.
    pub fetching: BTreeSet<ChunkId>,
    /// The number of further chunks to fetch, which did not fit into the queue.
    pub to_fetch: u64,
    /// The fewest lost nodes that any coded chunk survives, among those that this node surveys; below zero one is unreadable.
    /// `None` if it had no reason to survey any. It counts only while [`Health::comparing`] is `None` on all nodes.
    pub margin: Option<i8>,
    /// See [`MarginReport::discounted`].
    pub discounted: Vec<NodeId>,
    /// The redundancy that these counts refer to.
    pub redundancy: Redundancy,
    /// The members that are off the ring without leaving.
    pub absent: Vec<NodeId>,
    /// Those of them that repair no longer waits for.
    pub replaced: Vec<NodeId>,
    /// Shards and copies here that are to be converted to the cluster's redundancy.
    pub unconverted: u64,
    pub unconverted_bytes: u64,
    /// Local copies of chunks that this node does not own.
    pub surplus: u64,
    /// Copies and shards here that are needed, and whose last read failed.
    pub unreadable: u64,
    /// Copies being sent.
    pub moving: u64,
    /// Their bytes, as far as known.
    pub moving_bytes: u64,
    /// Whether so many members are dead that nothing is deleted.
    pub breaker: bool,
    /// Whether an operator paused repair.
    pub paused: bool,
    pub scrub: Scrub,
    /// What the replicator waits for, with the remaining time if it is known.
    pub waiting: Vec<Waiting>,
}

impl Health {
    /// The total number of lost chunks, listed or not.
    pub fn all_missing(&self) -> u64 {
        self.missing.len() as u64 + self.missing_unlisted
    }

    /// The part of the health report of `node` that needs no look at its disks or its queue.
    pub fn counts(&self, node: NodeId) -> NodeHealth {
        let listed = |chunks: &BTreeSet<ChunkId>| chunks.iter().take(MAX_LISTED).copied().collect();
        NodeHealth {
            // Chunks that are being fetched are lacking here, which no other node may know yet.
            under_replicated: self.under_replicated + self.fetching.len() as u64 + self.to_fetch,
            single_copy: self.single_copy,
            comparing: self.comparing.is_some() || self.searching,
            comparing_secs: self.comparing.map(|comparing| comparing.as_secs()),
            repair: (self.under_replicated > 0).then_some(RepairProgress {
                lacking_bytes: self.lacking_bytes,
                copies_per_second: self.copies_per_second,
                bytes_per_second: self.bytes_per_second,
            }),
            margin: Some(MarginReport {
                redundancy: self.redundancy,
                surveyed: self.margin,
                absent: self.absent.iter().take(MAX_LISTED).copied().collect(),
                replaced: self.replaced.iter().take(MAX_LISTED).copied().collect(),
                owed_to: Vec::new(),
                roster: self.roster,
                discounted: self.discounted.iter().take(MAX_LISTED).copied().collect(),
            }),
            unconverted: (self.unconverted > 0).then_some(self.unconverted),
            unconverted_bytes: (self.unconverted > 0).then_some(self.unconverted_bytes),
            missing: self.all_missing(),
            lost: listed(&self.missing),
            fetching: listed(&self.fetching),
            unreadable: (self.unreadable > 0).then_some(self.unreadable),
            surplus: self.surplus,
            moving: self.moving,
            moving_bytes: self.moving_bytes,
            breaker: self.breaker,
            paused: self.paused,
            awaited: self.awaited,
            waiting: self.waiting.clone(),
            ..NodeHealth::idle(node)
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Scrub {
    /// Whether it is neither paused nor between two passes.
    pub running: bool,
    /// Whether an operator paused it.
    pub paused: bool,
    /// Chunks checked in this pass.
    pub checked: u64,
    /// Corrupt chunks found in this pass.
    pub bad: u64,
}
