//! Walks the chunks of all surviving and past versions. That finds chunks whose every replica is gone, and references that were
//! lost with a database. It also adds [deferred references](kepler_catalog::deferred).

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::Ordering;
use std::time::Instant;

use kepler_chunks::replicator::{Input, SearchGoal, SearchReport, SearchRequest};
use kepler_chunks::retrieval;
use kepler_chunks::throttle::Pace;
use kepler_store::{DatabaseError, ReadError};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::manifest::Node;
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version};
use tracing::{debug, info, warn};

use super::unclaimed;
use super::work::Worker;
use crate::chunks::HOLDERS_WITHIN;

/// Versions read at a time.
const VERSIONS: usize = 1_000;

/// The approximate number of chunks in a batch.
const CHUNKS: usize = 1_024;

/// Survivors come first, so that a version that is superseded during the walk is met as a past version.
#[derive(Clone, Copy)]
enum WalkCursor {
    Survivors(Option<Dot>),
    Past(Option<Dot>),
    Done,
}

/// A walk through all files.
struct FileWalk<'a> {
    worker: &'a Worker,
    versions: VecDeque<Version>,
    /// Where the next page of versions begins.
    next: WalkCursor,
    /// The unvisited chunks of the current version.
    below: Vec<ChunkId>,
    /// The present version.
    of: Option<(Name, Dot)>,
    /// The last unavailable manifest, with its file. The walk skips its chunks.
    unreadable: Option<(Name, ChunkId)>,
    /// The versions of the present page that have such a manifest.
    incomplete: BTreeSet<Dot>,
}

impl<'a> FileWalk<'a> {
    fn new(worker: &'a Worker) -> Self {
        let (versions, below) = Default::default();
        Self {
            worker,
            versions,
            next: WalkCursor::Survivors(None),
            below,
            of: None,
            unreadable: None,
            incomplete: BTreeSet::new(),
        }
    }

    /// The next batch of chunks, each with the version that needs it. Empty at the end.
    async fn next(&mut self) -> Result<Vec<(ChunkId, Dot)>, DatabaseError> {
        let mut found = Vec::with_capacity(CHUNKS);
        while found.len() < CHUNKS {
            if let (Some(id), Some((name, dot))) = (self.below.pop(), &self.of) {
                found.push((id, *dot));
                if id.codec() == Codec::DagPb {
                    match self.worker.children(id).await {
                        Some(children) => self.below.extend(children),
                        None => {
                            self.unreadable = Some((name.clone(), id));
                            self.incomplete.insert(*dot);
                        }
                    }
                }
            } else if let Some(version) = self.versions.pop_front() {
                self.below.extend(version.content.iter().map(|content| content.root));
                self.of = Some((version.name, version.dot));
            } else if !self.read_page().await? {
                break;
            }
        }
        Ok(found)
    }

    /// Ends the walk. Fails if a member holds a manifest that could not be read, because its chunks were skipped.
    async fn finish(self) -> Result<(), ReadError> {
        match self.unreadable {
            Some((_, manifest)) if self.worker.is_held(manifest).await? => Err(ReadError::Missing(manifest)),
            _ => Ok(()),
        }
    }

    /// Reads the next page of versions; `false` at the end.
    async fn read_page(&mut self) -> Result<bool, DatabaseError> {
        let catalog = self.worker.handles.store.catalog();
        let throttle = self.worker.handles.swarm.throttle();
        let last = |versions: &VecDeque<Version>| versions.get(VERSIONS - 1).map(|version| version.dot);
        match self.next {
            WalkCursor::Survivors(after) => {
                let page = throttle.beside_clients(catalog.versions_after(after, VERSIONS)).await?;
                self.versions = page.into_iter().map(|survivor| survivor.version).collect();
                self.next = last(&self.versions)
                    .map_or(WalkCursor::Past(None), |dot| WalkCursor::Survivors(Some(dot)));
            }
            WalkCursor::Past(after) => {
                let page = throttle.beside_clients(catalog.past_after(after, VERSIONS)).await?;
                self.versions = page.into_iter().map(|record| record.version).collect();
                self.next = last(&self.versions).map_or(WalkCursor::Done, |dot| WalkCursor::Past(Some(dot)));
            }
            WalkCursor::Done => return Ok(false),
        }
        self.incomplete.clear();
        Ok(true)
    }
}

/// Why lost references could not be rebuilt.
#[derive(Debug, thiserror::Error)]
enum RecountError {
    #[error(
        "cannot list chunks of {name}: manifest {node} is unavailable. If it is lost, delete the file and purge its history"
    )]
    Unreadable { name: Name, node: ChunkId },
    #[error("cannot hold the chunks that no file names: {0:#}")]
    Hold(anyhow::Error),
    #[error("cannot determine which cluster the chunks belong to: {0}")]
    Disk(#[from] std::io::Error),
    #[error(transparent)]
    Database(#[from] DatabaseError),
}

impl Worker {
    /// Searches all files for the chunks that belong here and are not here; `None` if that failed.
    pub(super) async fn search(&self, request: &SearchRequest) -> Option<SearchReport> {
        let begun = Instant::now();
        let found = self.find_lacking(request.goal).await;
        let report = found
            .inspect_err(|error| warn!(%error, "could not check for lost chunks; retrying later"))
            .ok()?;
        let elapsed_ms = begun.elapsed().as_millis();
        debug!(goal = ?request.goal, report.lacks_chunks, elapsed_ms, "checked all files for lost chunks");
        if let Err(error) = self.handles.store.cluster().note_search(request.record(&report)).await {
            warn!(%error, "could not record the check for lost chunks; the next start repeats it");
        }
        Some(report)
    }

    async fn find_lacking(&self, goal: SearchGoal) -> Result<SearchReport, ReadError> {
        let mut needs = FileWalk::new(self);
        let mut report = SearchReport::default();
        let mut lost = 0;
        loop {
            let mut some = needs.next().await?;
            if some.is_empty() {
                break;
            }
            {
                let roster_status = self.handles.roster_status.borrow();
                some.retain(|(chunk, _)| roster_status.owners(chunk.key()).contains(&self.handles.me));
            }
            let unknown = self
                .handles
                .swarm
                .throttle()
                .beside_clients(self.handles.store.references().unknown(some))
                .await?;
            report.lacks_chunks |= !unknown.is_empty() || needs.unreadable.is_some();
            if report.lacks_chunks && goal == SearchGoal::Fill {
                return Ok(report);
            }
            if unknown.is_empty() {
                continue;
            }
            let unreachable = self.unreachable(unknown).await?;
            unreachable.iter().for_each(|(chunk, _)| report.add_unreachable(*chunk));
            if goal == SearchGoal::Losses {
                let missed = self.handles.store.references().miss(unreachable).await?;
                lost += missed.len();
                missed.into_iter().for_each(|chunk| self.send_input(Input::Lost(chunk)));
            }
        }
        needs.finish().await?;
        if lost > 0 {
            warn!(chunks = lost, "files need these chunks, and no reachable member has them");
        }
        Ok(report)
    }

    /// Those of these chunks of which the reachable members have neither a copy nor enough shards.
    async fn unreachable(&self, needs: Vec<(ChunkId, Dot)>) -> Result<Vec<(ChunkId, Dot)>, ReadError> {
        let ids: Vec<ChunkId> = needs.iter().map(|(chunk, _)| *chunk).collect();
        let asking = self.chunks.pieces(&ids, HOLDERS_WITHIN);
        let pieces = self.handles.swarm.throttle().beside_clients(asking).await?;
        let unreachable = needs.into_iter().zip(pieces).filter(|(_, pieces)| !retrieval::is_readable(pieces));
        Ok(unreachable.map(|(need, _)| need).collect())
    }

    async fn is_held(&self, id: ChunkId) -> Result<bool, ReadError> {
        let holders = self.chunks.holders(&[id], HOLDERS_WITHIN).await?;
        Ok(holders.iter().any(|holders| !holders.is_empty()))
    }

    /// Gives the chunks in doubt the references of all known versions, and leaves them in doubt. Returns whether all files
    /// could be looked at. A manifest that no member has is a loss of its own, and does not count against that.
    pub(super) async fn refer(&self) -> bool {
        let walk = async {
            let mut needs = FileWalk::new(self);
            loop {
                let some = needs.next().await?;
                if some.is_empty() {
                    return needs.finish().await;
                }
                let referring = self.handles.store.references().refer(some);
                self.handles.swarm.throttle().beside_clients(referring).await?;
            }
        };
        let walked: Result<(), ReadError> = walk.await;
        walked
            .inspect_err(
                |error| warn!(%error, "could not check whether files need unreadable chunks; retrying later"),
            )
            .is_ok()
    }

    /// Rebuilds the references of all local chunks in doubt. The next pass finds any that remain.
    pub(super) async fn recount(&self) {
        let counted = self.recount_all().await;
        self.is_recount_blocked
            .store(matches!(counted, Err(RecountError::Unreadable { .. })), Ordering::Relaxed);
        match counted {
            Ok(true) => info!("chunk references are rebuilt"),
            Ok(false) => debug!("more references became uncertain during the recount"),
            Err(error) => warn!(%error, "could not count references; retrying later"),
        }
    }

    async fn recount_all(&self) -> Result<bool, RecountError> {
        let status = self.handles.roster_status.borrow().clone();
        let Some(roster) = status.roster().filter(|_| status.standing().is_ok()) else { return Ok(false) };
        let is_home = self.handles.store.cluster().is_home(roster.constants.cluster).await?;
        unclaimed::act_on_evidence(&self.handles, &status).await.map_err(RecountError::Hold)?;
        let doubts = self.handles.store.references().doubts();
        let mut needs = FileWalk::new(self);
        loop {
            let some = needs.next().await?;
            if let Some((name, node)) = needs.unreadable {
                return Err(RecountError::Unreadable { name, node });
            }
            if some.is_empty() {
                break;
            }
            self.handles.swarm.throttle().beside_clients(self.handles.store.references().refer(some)).await?;
        }
        // A catalog that is no longer ready may have lacked versions during the walk.
        if !self.ready() {
            return Ok(false);
        }
        unclaimed::hold_orphans(&self.handles, is_home).await.map_err(RecountError::Hold)?;
        Ok(self.ready() && self.handles.store.references().trust(doubts).await?)
    }

    /// Adds the deferred references of all listed versions to the chunks here. No chunk may be deleted unless this succeeds.
    pub(super) async fn add_deferred(&self) -> bool {
        // The lock also keeps two walks from doing the same work.
        let mut result = self.deferred.lock().await;
        let walked = self.walk_deferred().await;
        *result = walked
            .map_err(|error| format!("no chunk is deleted until moved files have their references: {error}"));
        result.is_ok()
    }

    async fn walk_deferred(&self) -> Result<(), RecountError> {
        let store = &self.handles.store;
        let mut after = None;
        let mut result = Ok(());
        loop {
            let mut page = store.catalog().deferred(after, VERSIONS).await?;
            let Some((last, _)) = page.last() else { return result };
            after = Some(*last);
            let versions = page.iter().filter_map(|(_, version)| version.clone()).collect();
            let mut needs = FileWalk { versions, next: WalkCursor::Done, ..FileWalk::new(self) };
            loop {
                let some = needs.next().await?;
                if some.is_empty() {
                    break;
                }
                self.handles.swarm.throttle().beside_clients(store.references().refer_all(some)).await?;
            }
            page.retain(|(dot, _)| !needs.incomplete.contains(dot));
            if !page.is_empty() {
                store.catalog().finish_deferred(page).await?;
            }
            if let Some((name, node)) = needs.unreadable {
                result = Err(RecountError::Unreadable { name, node });
            }
        }
    }

    /// The chunks that a manifest node lists.
    async fn children(&self, id: ChunkId) -> Option<Vec<ChunkId>> {
        let chunk = match self.handles.store.chunks().read(id).await {
            Ok(chunk) => chunk,
            Err(_) => self.chunks.gather(id, Vec::new(), Pace::Full).await.ok()?,
        };
        let node = Node::decode(chunk.bytes()).ok()?;
        Some(node.links().iter().map(|link| link.id).collect())
    }
}
