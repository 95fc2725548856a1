//! Verification: hashes every copy and shard on every node, and compares those of each chunk.
//!
//! Each node hashes its chunks in the order of their CIDs and answers in pages. The coordinator merges these streams, so all
//! copies of a chunk meet while only a few pages per node are in memory. Then it walks all files and past versions, because only that shows
//! whether a suspect chunk is needed: a holder may still count an aborted write or a deleted file. Each finding is checked
//! once more, because chunks move during the scan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kepler_api::wire::{CopyState, MAX_CHUNKS};
use kepler_api::{VerifyLine, VerifyTotal};
use kepler_catalog::command::Consistency;
use kepler_chunks::coding::inspection::{Completeness, FoundPieces};
use kepler_replication::Handles;
use kepler_replication::chunks::{Chunks, HOLDERS_WITHIN, ReportedFold};
use kepler_types::chunk::ChunkId;
use kepler_types::node_id::NodeId;
use kepler_types::ring::Ring;
use kepler_types::shard::Shard;
use kepler_types::version::{Dot, Version};
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::task::AbortOnDropHandle;
use tracing::warn;

use super::copies::{Copies, problem};
use crate::storage::inspection::{StorageLayout, find};
use crate::storage::{Dag, Members, Names, Reader};
use crate::{ReadError, VerifyStream};

const PROGRESS_EVERY: Duration = Duration::from_secs(1);

/// How long a comparison in the background rests after each [`PROGRESS_EVERY`] of work.
const BACKGROUND_REST: Duration = Duration::from_secs(3);

/// Findings that are rechecked together.
const BATCH: usize = 256;

/// Names listed at a time.
const NAMES: usize = 256;

/// The parts that a verification uses.
pub(super) struct Verifier {
    pub handles: Handles,
    pub chunks: Chunks,
    pub names: Arc<Names>,
    pub reader: Arc<Reader>,
    pub members: Arc<Members>,
    /// [`Limits::chunks_remembered`](crate::Limits::chunks_remembered).
    pub most_remembered: usize,
}

impl Verifier {
    /// Verifies this node or `all` members. Dropping the stream ends the run and releases `turn`.
    pub fn start(self, all: bool, turn: OwnedSemaphorePermit) -> VerifyStream {
        let (lines, mut receiver) = mpsc::channel(64);
        let tasks = self.handles.tasks.clone();
        let run = AbortOnDropHandle::new(tasks.spawn(async move {
            let _turn = turn;
            let mut run = Run::new(&self, all, lines);
            let stop = self.handles.tasks.stop().clone();
            let problem = match stop.run_until_cancelled(run.run()).await {
                Some(Ok(()) | Err(AbortReason::ClientLeft)) => return,
                Some(Err(AbortReason::Failed(error))) => format!("{error:#}"),
                None => "the node is shutting down".to_owned(),
            };
            warn!(problem, "a verification did not finish");
            // A client that does not read must not delay a shutdown.
            if let Err(TrySendError::Full(line)) = run.lines.try_send(VerifyLine::Failed { problem }) {
                stop.run_until_cancelled(run.tell(line)).await;
            }
        }));
        Box::pin(futures::stream::poll_fn(move |cx| {
            let _until_dropped = &run;
            receiver.poll_recv(cx)
        }))
    }

    /// Compares the shards of all reachable members at a slow pace, and has the wrong ones replaced.
    pub async fn compare_shards(&self) -> anyhow::Result<()> {
        let (lines, mut receiver) = mpsc::channel(64);
        let comparing = async {
            let mut run = Run { rest: BACKGROUND_REST, ..Run::new(self, true, lines) };
            run.merge(&mut run.ask_members()).await
        };
        // Repair deals with the other findings by itself.
        let discarding = async { while receiver.recv().await.is_some() {} };
        match tokio::join!(comparing, discarding).0 {
            Err(AbortReason::Failed(error)) => Err(error),
            Ok(()) | Err(AbortReason::ClientLeft) => Ok(()),
        }
    }
}

/// Why a run ends without a total.
enum AbortReason {
    ClientLeft,
    /// This node's store failed.
    Failed(anyhow::Error),
}

impl AbortReason {
    /// The result of an error in `action`.
    fn when<E: Into<anyhow::Error>>(action: &'static str) -> impl FnOnce(E) -> Self {
        move |error| Self::Failed(Into::<anyhow::Error>::into(error).context(action))
    }
}

/// The bad copies and shards of one chunk, by holder, each with its problem.
type Bad = BTreeMap<(NodeId, Option<Shard>), &'static str>;

/// A chunk that an owner seems to lack.
struct Suspect {
    id: ChunkId,
    /// Holders may still report these until they have quarantined them.
    bad: Bad,
}

/// Chunks that were already dealt with.
struct VisitedChunks {
    ids: BTreeSet<ChunkId>,
    most: usize,
}

impl VisitedChunks {
    const fn new(most: usize) -> Self {
        Self { ids: BTreeSet::new(), most }
    }

    /// Remembers a chunk if there is room, and returns whether it was unknown. Above the limit a finding is repeated
    /// instead of lost.
    fn insert(&mut self, id: ChunkId) -> bool {
        if self.ids.len() < self.most { self.ids.insert(id) } else { !self.ids.contains(&id) }
    }
}

struct Run<'a> {
    parts: &'a Verifier,
    all: bool,
    lines: mpsc::Sender<VerifyLine>,
    ring: Ring,
    total: VerifyTotal,
    suspects: Vec<Suspect>,
    /// The chunks that have been suspects, so that one that files share counts once.
    suspected: VisitedChunks,
    missing: VisitedChunks,
    /// Whose copies of these are bad, and how; at most [`Verifier::most_remembered`] chunks.
    bad: BTreeMap<ChunkId, Bad>,
    /// Chunks that have a fault if a file needs them; at most [`Verifier::most_remembered`].
    in_doubt: BTreeSet<ChunkId>,
    told: Instant,
    /// The pause after each progress line.
    rest: Duration,
}

impl<'a> Run<'a> {
    fn new(parts: &'a Verifier, all: bool, lines: mpsc::Sender<VerifyLine>) -> Self {
        Self {
            parts,
            all,
            lines,
            ring: parts.chunks.view().ring().clone(),
            total: VerifyTotal::default(),
            suspects: Vec::new(),
            suspected: VisitedChunks::new(parts.most_remembered),
            missing: VisitedChunks::new(parts.most_remembered),
            bad: BTreeMap::new(),
            in_doubt: BTreeSet::new(),
            told: Instant::now(),
            rest: Duration::ZERO,
        }
    }

    fn ask_members(&self) -> BTreeMap<NodeId, Copies> {
        let Verifier { handles, members, .. } = self.parts;
        let asked = if self.all { members.reachable() } else { [handles.me].into() };
        asked.into_iter().map(|node| (node, Copies::of(node, members.clone(), &handles.tasks))).collect()
    }

    async fn run(&mut self) -> Result<(), AbortReason> {
        let mut nodes = self.ask_members();
        let away = self.away(&nodes);
        self.merge(&mut nodes).await?;
        self.settle().await?;
        for (node, copies) in &nodes {
            if copies.whole {
                self.total.nodes.push(*node);
            } else {
                let cause = copies.refusal.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
                self.silent(*node, &format!("it did not list its chunks{cause}: its copies are not counted"))
                    .await?;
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

    async fn tell(&self, line: VerifyLine) -> Result<(), AbortReason> {
        self.lines.send(line).await.map_err(|_| AbortReason::ClientLeft)
    }

    async fn silent(&mut self, node: NodeId, problem: &str) -> Result<(), AbortReason> {
        self.total.silent += 1;
        self.tell(VerifyLine::Silent { node, problem: problem.to_owned() }).await
    }

    async fn progress(&mut self) -> Result<(), AbortReason> {
        if self.told.elapsed() < PROGRESS_EVERY {
            return Ok(());
        }
        tokio::time::sleep(self.rest).await;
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

    /// The redundancy may change during the run.
    fn storing(&self) -> StorageLayout {
        StorageLayout::of(&self.parts.handles.roster_status.borrow())
    }

    /// Waits for a node's next copy or its end. The other nodes go on hashing meanwhile.
    async fn await_next(&mut self, copies: &mut Copies) -> Result<(), AbortReason> {
        while tokio::time::timeout(PROGRESS_EVERY, copies.next()).await.is_err() {
            self.progress().await?;
        }
        Ok(())
    }

    /// Merges the streams of all nodes, and judges the copies and shards of each chunk.
    async fn merge(&mut self, nodes: &mut BTreeMap<NodeId, Copies>) -> Result<(), AbortReason> {
        for copies in nodes.values_mut() {
            self.await_next(copies).await?;
        }
        loop {
            let fronts = nodes.values().filter_map(|copies| copies.arrived.front());
            let Some(id) = fronts.min_by(|a, b| a.0.cmp(&b.0)).map(|(_, checked)| checked.id.whole()) else {
                return Ok(());
            };
            let mut intact = FoundPieces { chunk: id, pieces: Vec::new() };
            let mut bad = Bad::new();
            self.total.chunks += 1;
            let mut needed = false;
            let mut folds = Vec::new();
            for (node, copies) in nodes.iter_mut() {
                while let Some((_, checked)) =
                    copies.arrived.pop_front_if(|(_, checked)| checked.id.whole() == id)
                {
                    let piece = (*node, checked.id.shard());
                    self.total.copies += 1;
                    self.total.shards += u64::from(piece.1.is_some());
                    self.total.bytes += checked.bytes;
                    needed |= checked.unneeded != Some(true);
                    if checked.state == CopyState::Intact {
                        intact.pieces.push(piece);
                        if let Some((shard, fold)) = checked.id.shard().zip(checked.fold) {
                            folds.push(ReportedFold { node: *node, shard, fold });
                        }
                    } else if checked.unneeded != Some(true) {
                        // Copies of deleted files that a disk has lost are not made again.
                        bad.insert(piece, problem(checked.state));
                    }
                    self.await_next(copies).await?;
                }
            }
            // Each node collects an unreferenced chunk in its own time.
            if needed {
                bad.extend(self.wrong_shards(id, folds).await);
                intact.pieces.retain(|piece| !bad.contains_key(piece));
                self.judge(&intact, bad).await?;
            }
            self.progress().await?;
        }
    }

    /// The shards that pass their own checksums, and are not what the chunk encodes to.
    async fn wrong_shards(&self, id: ChunkId, folds: Vec<ReportedFold>) -> Bad {
        let (wrong, problem) = match self.parts.chunks.check_folds(id, &folds).await {
            Ok(wrong) => (wrong, "wrong content under a valid checksum: check that node's memory"),
            Err(_) => (folds, "the shards contradict each other, and did not give the chunk"),
        };
        wrong.into_iter().map(|one| ((one.node, Some(one.shard)), problem)).collect()
    }

    /// Judges the pieces of a chunk that at least one holder considers needed.
    async fn judge(&mut self, intact: &FoundPieces, bad: Bad) -> Result<(), AbortReason> {
        let id = intact.chunk;
        if !self.all {
            return self.bad_copies(id, &bad).await;
        }
        let complete =
            intact.completeness(&self.ring, self.storing().copies).filter(Completeness::is_complete);
        if let Some(complete) = &complete {
            self.total.surplus += complete.surplus as u64;
            if bad.is_empty() {
                return Ok(());
            }
        }
        if self.in_doubt.len() < self.parts.most_remembered {
            self.in_doubt.insert(id);
            if !bad.is_empty() {
                self.bad.insert(id, bad);
            }
            return Ok(());
        }
        self.bad_copies(id, &bad).await?;
        if complete.is_some() { Ok(()) } else { self.suspect(id, bad).await }
    }

    /// A file needs the chunk: then its bad copies are faults.
    async fn needed(&mut self, id: ChunkId) -> Result<(), AbortReason> {
        match self.bad.get(&id).cloned() {
            Some(bad) if self.in_doubt.remove(&id) => self.bad_copies(id, &bad).await,
            _ => Ok(()),
        }
    }

    async fn bad_copies(&mut self, cid: ChunkId, bad: &Bad) -> Result<(), AbortReason> {
        for ((node, shard), problem) in bad {
            self.total.bad_copies += 1;
            let problem = (*problem).to_owned();
            let shard = shard.map(Shard::index);
            self.tell(VerifyLine::BadCopy { cid, node: *node, problem, shard }).await?;
        }
        Ok(())
    }

    async fn suspect(&mut self, id: ChunkId, bad: Bad) -> Result<(), AbortReason> {
        if !self.suspected.insert(id) {
            return Ok(());
        }
        self.suspects.push(Suspect { id, bad });
        if self.suspects.len() >= BATCH { self.settle().await } else { Ok(()) }
    }

    /// The pieces that the members hold now.
    async fn find(&self, ids: &[ChunkId]) -> Result<Vec<FoundPieces>, AbortReason> {
        let storing = self.storing();
        let chunks = &self.parts.chunks;
        let mut found =
            find(chunks, ids, HOLDERS_WITHIN).await.map_err(AbortReason::when("look up chunks"))?;
        // Nodes answer at different times, so a chunk that is being converted can look unreadable once.
        let doubted: Vec<&mut FoundPieces> =
            found.iter_mut().filter(|it| storing.was_coded && it.margin() < 0).collect();
        if !doubted.is_empty() {
            let ids: Vec<ChunkId> = doubted.iter().map(|it| it.chunk).collect();
            let again =
                find(chunks, &ids, HOLDERS_WITHIN).await.map_err(AbortReason::when("look up chunks"))?;
            doubted.into_iter().zip(again).for_each(|(first, second)| *first = second);
        }
        Ok(found)
    }

    /// Looks at the suspects once more: they may have moved, or been deleted, meanwhile.
    async fn settle(&mut self) -> Result<(), AbortReason> {
        let suspects = std::mem::take(&mut self.suspects);
        if suspects.is_empty() {
            return Ok(());
        }
        let ids: Vec<ChunkId> = suspects.iter().map(|suspect| suspect.id).collect();
        let found = self.find(&ids).await?;
        self.ring = self.parts.chunks.view().ring().clone();
        for (Suspect { id: cid, bad }, mut found) in suspects.into_iter().zip(found) {
            // Any other piece either was intact, or has been stored and verified since.
            found.pieces.retain(|piece| !bad.contains_key(piece));
            let margin = found.margin();
            if margin < 0 {
                if !bad.is_empty() {
                    self.missing(cid).await?;
                }
                continue;
            }
            let completeness = found.completeness(&self.ring, self.storing().copies);
            let Some(Completeness { form, intact, wanted, lacking, .. }) =
                completeness.filter(|it| !it.is_complete())
            else {
                continue;
            };
            self.total.under_replicated += 1;
            self.total.single_copy += u64::from(margin == 0);
            let intact = intact as u64;
            let wanted = wanted as u64;
            let scheme = form.scheme().map(|_| form);
            self.tell(VerifyLine::UnderReplicated { cid, intact, wanted, lacking, scheme }).await?;
        }
        Ok(())
    }

    async fn missing(&mut self, cid: ChunkId) -> Result<(), AbortReason> {
        if !self.missing.insert(cid) {
            return Ok(());
        }
        self.total.missing += 1;
        self.tell(VerifyLine::Missing { cid }).await
    }

    /// Walks every file: each of its chunks must be somewhere.
    async fn files(&mut self) -> Result<(), AbortReason> {
        let mut batch: Vec<(Arc<Version>, ChunkId)> = Vec::new();
        let mut after = None;
        loop {
            let page = self.parts.handles.store.catalog().list(String::new(), None, after, NAMES).await;
            let page = page.map_err(AbortReason::when("list the files"))?;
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

    /// Walks every past version. They do not count as files.
    async fn past(&mut self, batch: &mut Vec<(Arc<Version>, ChunkId)>) -> Result<(), AbortReason> {
        let mut after = None;
        loop {
            let page = self.parts.handles.store.catalog().past_after(after, NAMES).await;
            let page = page.map_err(AbortReason::when("list past versions"))?;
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
    ) -> Result<(), AbortReason> {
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

    async fn look(&mut self, batch: &mut Vec<(Arc<Version>, ChunkId)>) -> Result<(), AbortReason> {
        let batch = std::mem::take(batch);
        let ids: Vec<ChunkId> = batch.iter().map(|(_, id)| *id).collect();
        let found = self.find(&ids).await?;
        let mut damaged: Option<Dot> = None;
        let mut looked_up: Option<(Dot, bool)> = None;
        for ((version, id), mut found) in batch.into_iter().zip(found) {
            let bad = self.bad.get(&id).cloned().unwrap_or_default();
            found.pieces.retain(|piece| !bad.contains_key(piece));
            let is_readable = found.margin() >= 0;
            if is_readable && !self.in_doubt.contains(&id) {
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
            if is_readable {
                self.suspect(id, bad).await?;
                continue;
            }
            self.missing(id).await?;
            if damaged.replace(version.dot) != Some(version.dot) {
                self.damaged(&version, id).await?;
            }
        }
        Ok(())
    }

    /// Whether a version still survives or has a past version.
    async fn is_live(&self, version: &Version) -> bool {
        let found = self.parts.names.version(&version.name, version.dot, Consistency::Local).await;
        !matches!(found, Err(ReadError::NotFound(_)))
    }

    async fn damaged(&mut self, version: &Version, cid: ChunkId) -> Result<(), AbortReason> {
        self.total.damaged += 1;
        if version.name.is_system() {
            // A system name means nothing to a user, and the missing chunk is reported anyway.
            return Ok(());
        }
        let name = version.name.clone();
        let version = version.dot.to_string();
        self.tell(VerifyLine::Damaged { name, version, cid }).await
    }
}

#[cfg(test)]
mod tests {
    use kepler_types::chunk::Codec;

    use super::*;

    #[test]
    fn above_the_limit_chunks_are_not_remembered_and_still_count_as_new() {
        let ids: Vec<ChunkId> =
            (0..7_usize).map(|number| ChunkId::of(Codec::Raw, &number.to_le_bytes())).collect();
        let mut remembered = VisitedChunks::new(4);
        assert!(ids.iter().all(|id| remembered.insert(*id)));
        let repeated: Vec<ChunkId> = ids.iter().copied().filter(|id| remembered.insert(*id)).collect();
        assert_eq!((&repeated[..], remembered.ids.len()), (&ids[4..], 4));
    }
}
