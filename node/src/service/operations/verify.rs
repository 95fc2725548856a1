//! Verification: hashes every copy on every node, and compares the copies of each chunk.
//!
//! Each node hashes its chunks in the order of their CIDs and answers in pages. The coordinator merges these streams, so all
//! copies of a chunk meet while only a few pages per node are in memory. Then it walks all files and past records, because only that shows
//! whether a suspect chunk is needed: a holder may still count an aborted write or a deleted file. Each finding is checked
//! once more, because chunks move during the scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kepler_protocol::api::{VerifyLine, VerifyTotal};
use kepler_protocol::catalog::command::Consistency;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::node_id::NodeId;
use kepler_protocol::ring::Ring;
use kepler_protocol::version::{Dot, Version};
use kepler_protocol::wire::operations::{CopyState, MAX_CHUNKS};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::task::AbortOnDropHandle;

use super::copies::{Copies, problem};
use crate::replication::Handles;
use crate::replication::chunks::{Chunks, HOLDERS_WITHIN};
use crate::service::members::Members;
use crate::service::names::Names;
use crate::service::reader::{Dag, Reader};
use crate::service::{ReadError, VerifyStream};

/// How often progress is reported.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// Findings that are rechecked together.
const BATCH: usize = 256;

/// Names listed at a time.
const NAMES: usize = 256;

/// The most chunks that are remembered as missing or suspect. Beyond it, a missing chunk may be counted twice and a suspect
/// one counts as needed.
const MOST_REMEMBERED: usize = 100_000;

/// The parts that a verification uses.
pub(super) struct Verifier {
    pub handles: Handles,
    pub chunks: Chunks,
    pub names: Arc<Names>,
    pub reader: Arc<Reader>,
    pub members: Arc<Members>,
}

impl Verifier {
    /// Verifies this node or `all` members. Dropping the stream ends the run and releases `turn`.
    pub fn start(self, all: bool, turn: OwnedSemaphorePermit) -> VerifyStream {
        let (lines, mut receiver) = mpsc::channel(64);
        let tasks = self.handles.tasks.clone();
        let run = AbortOnDropHandle::new(tasks.spawn(async move {
            let _turn = turn;
            let mut run = Run::new(&self, all, lines);
            // A client that is cut off sees that the total is missing.
            let _ = self.handles.tasks.stop().run_until_cancelled(run.run()).await;
        }));
        Box::pin(futures::stream::poll_fn(move |cx| {
            let _until_dropped = &run;
            receiver.poll_recv(cx)
        }))
    }
}

/// The run cannot continue, usually because the client has disconnected.
struct Gone;

/// A chunk that an owner seems to lack.
struct Suspect {
    id: ChunkId,
    /// The nodes with a bad copy. They may still report it as held until they have quarantined it.
    bad: BTreeSet<NodeId>,
}

struct Run<'a> {
    parts: &'a Verifier,
    all: bool,
    lines: mpsc::Sender<VerifyLine>,
    ring: Ring,
    wanted: usize,
    total: VerifyTotal,
    suspects: Vec<Suspect>,
    missing: BTreeSet<ChunkId>,
    /// Whose copies of these are bad, and how; at most [`MOST_REMEMBERED`] chunks.
    bad: BTreeMap<ChunkId, BTreeMap<NodeId, CopyState>>,
    /// Chunks that have a fault if a file needs them; at most [`MOST_REMEMBERED`].
    in_doubt: BTreeSet<ChunkId>,
    told: Instant,
}

impl<'a> Run<'a> {
    fn new(parts: &'a Verifier, all: bool, lines: mpsc::Sender<VerifyLine>) -> Self {
        Self {
            parts,
            all,
            lines,
            ring: parts.chunks.view().ring().clone(),
            wanted: parts.handles.roster_status.borrow().replicas().map_or(1, |(wanted, _)| wanted),
            total: VerifyTotal::default(),
            suspects: Vec::new(),
            missing: BTreeSet::new(),
            bad: BTreeMap::new(),
            in_doubt: BTreeSet::new(),
            told: Instant::now(),
        }
    }

    async fn run(&mut self) -> Result<(), Gone> {
        let Verifier { handles, members, .. } = self.parts;
        let asked = if self.all { members.reachable() } else { [handles.me].into() };
        let mut nodes: BTreeMap<NodeId, Copies> =
            asked.into_iter().map(|node| (node, Copies::of(node, members.clone(), &handles.tasks))).collect();
        let away = self.away(&nodes);
        self.merge(&mut nodes).await?;
        self.settle().await?;
        for (node, copies) in &nodes {
            if copies.whole {
                self.total.nodes.push(*node);
            } else {
                self.silent(*node, "it did not list its chunks: its copies are not counted").await?;
            }
        }
        if self.all {
            for node in away {
                self.silent(node, "it is unreachable: its copies are not counted").await?;
            }
            self.files().await?;
        }
        let total = &mut self.total;
        let bad = total.bad_copies + total.under_replicated + total.missing + total.damaged + total.silent;
        total.ok = bad == 0;
        let total = VerifyLine::Total(total.clone());
        self.tell(total).await
    }

    async fn tell(&self, line: VerifyLine) -> Result<(), Gone> {
        self.lines.send(line).await.map_err(|_| Gone)
    }

    async fn silent(&mut self, node: NodeId, problem: &str) -> Result<(), Gone> {
        self.total.silent += 1;
        self.tell(VerifyLine::Silent { node, problem: problem.to_owned() }).await
    }

    async fn progress(&mut self) -> Result<(), Gone> {
        if self.told.elapsed() < PROGRESS_EVERY {
            return Ok(());
        }
        self.told = Instant::now();
        let VerifyTotal { chunks, copies, bytes, .. } = self.total;
        self.tell(VerifyLine::Progress { chunks, copies, bytes }).await
    }

    /// The members that were not asked.
    fn away(&self, asked: &BTreeMap<NodeId, Copies>) -> Vec<NodeId> {
        let roster_status = self.parts.handles.roster_status.borrow();
        let members = roster_status.roster().into_iter().flat_map(|roster| roster.members.keys());
        members.filter(|node| !asked.contains_key(node)).copied().collect()
    }

    /// Merges the streams of all nodes, and judges the copies of each chunk.
    async fn merge(&mut self, nodes: &mut BTreeMap<NodeId, Copies>) -> Result<(), Gone> {
        loop {
            for copies in nodes.values_mut() {
                // Hashing goes on at all nodes while one is waited for.
                while let Err(_still) = tokio::time::timeout(PROGRESS_EVERY, copies.next()).await {
                    self.progress().await?;
                }
            }
            let fronts = nodes.values().filter_map(|copies| copies.arrived.front());
            let Some(id) = fronts.min_by(|a, b| a.0.cmp(&b.0)).map(|(_, checked)| checked.id) else {
                return Ok(());
            };
            let mut intact = BTreeSet::new();
            let mut bad = BTreeMap::new();
            self.total.chunks += 1;
            let mut needed = false;
            for (node, copies) in nodes.iter_mut() {
                let front = copies.arrived.pop_front_if(|(_, checked)| checked.id == id);
                let Some((_, checked)) = front else { continue };
                self.total.copies += 1;
                self.total.bytes += checked.bytes;
                needed |= checked.unneeded != Some(true);
                if checked.state == CopyState::Intact {
                    intact.insert(*node);
                } else if checked.unneeded != Some(true) {
                    // Copies of deleted files that a disk has lost are not made again.
                    bad.insert(*node, checked.state);
                }
            }
            // What nothing refers to is collected on each node in its time.
            if needed {
                self.judge(id, &intact, bad).await?;
            }
            self.progress().await?;
        }
    }

    /// Judges the copies of a chunk that at least one holder considers needed.
    async fn judge(
        &mut self,
        id: ChunkId,
        intact: &BTreeSet<NodeId>,
        bad: BTreeMap<NodeId, CopyState>,
    ) -> Result<(), Gone> {
        if !self.all {
            return self.bad_copies(id, &bad).await;
        }
        let owners = self.ring.owners(id.key(), self.wanted);
        let everywhere = owners.iter().all(|owner| intact.contains(owner));
        if everywhere {
            self.total.surplus += (intact.len() - owners.len()) as u64;
            if bad.is_empty() {
                return Ok(());
            }
        }
        if self.in_doubt.len() < MOST_REMEMBERED {
            self.in_doubt.insert(id);
            if !bad.is_empty() {
                self.bad.insert(id, bad);
            }
            return Ok(());
        }
        self.bad_copies(id, &bad).await?;
        if everywhere { Ok(()) } else { self.suspect(id, bad.into_keys().collect()).await }
    }

    /// A file needs the chunk: then its bad copies are faults.
    async fn needed(&mut self, id: ChunkId) -> Result<(), Gone> {
        match self.bad.get(&id).cloned() {
            Some(bad) if self.in_doubt.remove(&id) => self.bad_copies(id, &bad).await,
            _ => Ok(()),
        }
    }

    async fn bad_copies(&mut self, cid: ChunkId, bad: &BTreeMap<NodeId, CopyState>) -> Result<(), Gone> {
        for (node, state) in bad {
            self.total.bad_copies += 1;
            let problem = problem(*state).to_owned();
            self.tell(VerifyLine::BadCopy { cid, node: *node, problem }).await?;
        }
        Ok(())
    }

    async fn suspect(&mut self, id: ChunkId, bad: BTreeSet<NodeId>) -> Result<(), Gone> {
        self.suspects.push(Suspect { id, bad });
        if self.suspects.len() >= BATCH { self.settle().await } else { Ok(()) }
    }

    /// Looks at the suspects once more: they may have moved, or been deleted, meanwhile.
    async fn settle(&mut self) -> Result<(), Gone> {
        let suspects = std::mem::take(&mut self.suspects);
        if suspects.is_empty() {
            return Ok(());
        }
        let ids: Vec<ChunkId> = suspects.iter().map(|suspect| suspect.id).collect();
        // Without the holders there can be no verdict, so the run ends without a total.
        let holders = self.parts.chunks.holders(&ids, HOLDERS_WITHIN).await.map_err(|_| Gone)?;
        self.ring = self.parts.chunks.view().ring().clone();
        for (suspect, mut holders) in suspects.into_iter().zip(holders) {
            // Any other holder either had an intact copy, or has stored and hashed one since.
            holders.retain(|node| !suspect.bad.contains(node));
            if holders.is_empty() {
                if !suspect.bad.is_empty() {
                    self.missing(suspect.id).await?;
                }
                continue;
            }
            let owners = self.ring.owners(suspect.id.key(), self.wanted);
            let lacking: Vec<NodeId> = owners.into_iter().filter(|node| !holders.contains(node)).collect();
            if lacking.is_empty() {
                continue;
            }
            self.total.under_replicated += 1;
            self.total.single_copy += u64::from(holders.len() == 1);
            let (intact, wanted) = (holders.len() as u64, self.wanted as u64);
            self.tell(VerifyLine::UnderReplicated { cid: suspect.id, intact, wanted, lacking }).await?;
        }
        Ok(())
    }

    async fn missing(&mut self, cid: ChunkId) -> Result<(), Gone> {
        if self.missing.contains(&cid) {
            return Ok(());
        }
        if self.missing.len() < MOST_REMEMBERED {
            self.missing.insert(cid);
        }
        self.total.missing += 1;
        self.tell(VerifyLine::Missing { cid }).await
    }

    /// Walks every file: each of its chunks must be somewhere.
    async fn files(&mut self) -> Result<(), Gone> {
        let mut batch: Vec<(Arc<Version>, ChunkId)> = Vec::new();
        let mut after = None;
        loop {
            let page = self.parts.handles.store.catalog().list(String::new(), None, after, NAMES).await;
            // Without a listing nothing can be said of the files; the total then never comes.
            let page = page.map_err(|_| Gone)?;
            for listed in page.files {
                let versions = match listed.conflicts {
                    0 => vec![listed.head],
                    _ => {
                        let found = self.parts.names.find(&listed.head.name, Consistency::Local).await;
                        found.map_or(vec![listed.head], |found| found.survivors)
                    }
                };
                for version in versions {
                    self.total.files += 1;
                    self.file(Arc::new(version), &mut batch).await?;
                }
                self.progress().await?;
            }
            after = page.next;
            if after.is_none() {
                self.past(&mut batch).await?;
                self.look(&mut batch).await?;
                return self.settle().await;
            }
        }
    }

    /// Walks every past record. They do not count as files.
    async fn past(&mut self, batch: &mut Vec<(Arc<Version>, ChunkId)>) -> Result<(), Gone> {
        let mut after = None;
        loop {
            let page = self.parts.handles.store.catalog().past_after(after, NAMES).await.map_err(|_| Gone)?;
            let Some(last) = page.last() else { return Ok(()) };
            after = Some(last.dot());
            for record in page {
                self.file(Arc::new(record.version), batch).await?;
                self.progress().await?;
            }
        }
    }

    async fn file(
        &mut self,
        version: Arc<Version>,
        batch: &mut Vec<(Arc<Version>, ChunkId)>,
    ) -> Result<(), Gone> {
        let Some(content) = &version.content else { return Ok(()) };
        let Ok(mut walk) = Dag::new(content, Some(version.dot)) else {
            return self.damaged(&version, content.root).await;
        };
        loop {
            match self.parts.reader.next_of(&mut walk).await {
                Ok(Some((id, _))) => batch.push((version.clone(), id)),
                Ok(None) => return Ok(()),
                // A manifest node that cannot be had: what it lists cannot be had either.
                Err(ReadError::ChunkUnavailable(id)) => {
                    if self.is_live(&version).await {
                        self.needed(id).await?;
                        self.missing(id).await?;
                        self.damaged(&version, id).await?;
                    }
                    return Ok(());
                }
                Err(_) => return self.damaged(&version, content.root).await,
            }
            if batch.len() >= MAX_CHUNKS {
                self.look(batch).await?;
            }
        }
    }

    async fn look(&mut self, batch: &mut Vec<(Arc<Version>, ChunkId)>) -> Result<(), Gone> {
        let batch = std::mem::take(batch);
        let ids: Vec<ChunkId> = batch.iter().map(|(_, id)| *id).collect();
        let holders = self.parts.chunks.holders(&ids, HOLDERS_WITHIN).await.map_err(|_| Gone)?;
        let mut damaged: Option<Dot> = None;
        let mut looked_up: Option<(Dot, bool)> = None;
        for ((version, id), mut holders) in batch.into_iter().zip(holders) {
            let bad = self.bad.get(&id).cloned().unwrap_or_default();
            holders.retain(|node| !bad.contains_key(node));
            if !holders.is_empty() && !self.in_doubt.contains(&id) {
                continue;
            }
            // A file that was deleted since it was listed no longer needs its chunks.
            let is_live = match looked_up {
                Some((dot, is_live)) if dot == version.dot => is_live,
                _ => self.is_live(&version).await,
            };
            looked_up = Some((version.dot, is_live));
            if !is_live {
                continue;
            }
            self.needed(id).await?;
            if !holders.is_empty() {
                self.suspect(id, bad.into_keys().collect()).await?;
                continue;
            }
            self.missing(id).await?;
            if damaged.replace(version.dot) != Some(version.dot) {
                self.damaged(&version, id).await?;
            }
        }
        Ok(())
    }

    /// Whether a version still survives or has a past record.
    async fn is_live(&self, version: &Version) -> bool {
        let found = self.parts.names.version(&version.name, version.dot, Consistency::Local).await;
        !matches!(found, Err(ReadError::NotFound(_)))
    }

    async fn damaged(&mut self, version: &Version, cid: ChunkId) -> Result<(), Gone> {
        self.total.damaged += 1;
        if version.name.is_system() {
            // A system name means nothing to a user, and the missing chunk is reported anyway.
            return Ok(());
        }
        let (name, version) = (version.name.clone(), version.dot.to_string());
        self.tell(VerifyLine::Damaged { name, version, cid }).await
    }
}
