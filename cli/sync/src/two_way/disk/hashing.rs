//! Computes the CIDs of local files. A running sync hashes large files in the background, so that other saves pass them.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow, ensure};
use kepler_local::platform::{files, flush};
use kepler_protocol::chunk::{ChunkId, SMALL_BYTES};
use kepler_transfer::compare::root_of;
use kepler_transfer::upload::snapshot::checksum;
use tokio::sync::Semaphore;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::task::spawn_blocking;

use super::changed_paths::Hints;
use super::stamp;
use crate::focus::Focus;

/// A scan always waits for a file up to this size, in bytes.
const SMALL: u64 = 1 << 20;

/// How many bytes of larger files one scan waits for.
const SCAN_BUDGET: u64 = 16 << 20;

/// Files above this size, in bytes, have their own lane in the background.
const LARGE: u64 = 128 << 20;

/// A file to hash.
pub struct Request {
    pub place: PathBuf,
    pub found: Metadata,
    pub stamp: String,
    pub chunk_bytes: u64,
    /// The CID and the checksum that an earlier scan found under the same stamp.
    pub earlier: Option<(ChunkId, u64)>,
}

pub struct FileHash {
    pub cid: ChunkId,
    /// Whether the file could still change and keep its stamp.
    pub is_recent: bool,
    pub checksum: Option<u64>,
}

/// The files that are hashed in the background. Each result waits here for the next scan of its path.
pub struct HashJobs {
    /// A single run waits for every file.
    uses_background: bool,
    budget: u64,
    jobs: BTreeMap<String, Job>,
    /// Each hashes one file at a time, so that the first upload can begin early.
    lanes: [Arc<Semaphore>; 2],
}

/// Dropping it stops the work.
struct Job {
    stamp: String,
    size: u64,
    result: oneshot::Receiver<Result<FileHash>>,
    /// Whether the last scan of its path has found the file.
    is_wanted: bool,
}

impl HashJobs {
    pub fn new(uses_background: bool) -> Self {
        let lanes = std::array::from_fn(|_| Arc::new(Semaphore::new(1)));
        Self { uses_background, budget: SCAN_BUDGET, jobs: BTreeMap::new(), lanes }
    }

    pub fn begin_scan(&mut self, focus: &Focus) {
        self.budget = SCAN_BUDGET;
        for (path, job) in &mut self.jobs {
            job.is_wanted = !focus.visits(path);
        }
    }

    /// Stops hashing the files that are gone or have changed.
    pub fn end_scan(&mut self) {
        self.jobs.retain(|_, job| job.is_wanted);
    }

    /// Returns `None` while the file is hashed in the background. `hints` gets its path once the result is ready.
    pub async fn poll(
        &mut self,
        path: &str,
        request: Request,
        hints: &Arc<Hints>,
    ) -> Result<Option<FileHash>> {
        let mut job = match self.jobs.remove(path) {
            Some(job) if job.stamp == request.stamp => job,
            _ if self.take_budget(request.found.len()) => return request.run().await.map(Some),
            _ => self.spawn(path.to_owned(), request, Arc::clone(hints)),
        };
        match job.result.try_recv() {
            Ok(result) => result.map(Some),
            Err(TryRecvError::Closed) => Err(anyhow!("hashing it was interrupted")),
            Err(TryRecvError::Empty) => {
                job.is_wanted = true;
                self.jobs.insert(path.to_owned(), job);
                Ok(None)
            }
        }
    }

    /// The stamp under which a file is being hashed.
    pub fn stamp(&self, path: &str) -> Option<&str> {
        self.jobs.get(path).map(|job| job.stamp.as_str())
    }

    /// The paths and sizes of the files.
    pub fn files(&self) -> impl Iterator<Item = (&String, u64)> {
        self.jobs.iter().map(|(path, job)| (path, job.size))
    }

    pub fn is_idle(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Returns whether the scan may wait for a file of this size.
    const fn take_budget(&mut self, size: u64) -> bool {
        if !self.uses_background || size <= SMALL {
            return true;
        }
        let Some(left) = self.budget.checked_sub(size) else { return false };
        self.budget = left;
        true
    }

    fn spawn(&self, path: String, request: Request, hints: Arc<Hints>) -> Job {
        let (mut sender, result) = oneshot::channel();
        let size = request.found.len();
        let stamp = request.stamp.clone();
        let lane = Arc::clone(&self.lanes[usize::from(size > LARGE)]);
        tokio::spawn(async move {
            let work = async {
                let _turn = lane.acquire().await?;
                Box::pin(request.run_and_flush()).await
            };
            let hashed = tokio::select! {
                hashed = work => hashed,
                () = sender.closed() => return,
            };
            if sender.send(hashed).is_ok() {
                hints.add_and_wake(&path);
            }
        });
        Job { stamp, size, result, is_wanted: true }
    }
}

impl Request {
    /// The flush leaves nothing to write for that of the scan, which other saves wait for.
    async fn run_and_flush(&self) -> Result<FileHash> {
        let place = self.place.clone();
        let flushed = spawn_blocking(move || flush::path(&place));
        let hashed = self.run().await?;
        flushed.await?.context("flush it")?;
        Ok(hashed)
    }

    async fn run(&self) -> Result<FileHash> {
        let uncertain_for = stamp::uncertain_for(&self.found);
        if !uncertain_for.is_zero() {
            tokio::time::sleep(uncertain_for).await;
        }
        let is_recent = stamp::is_recent(&self.found);
        let size = self.found.len();
        let mut sum = None;
        // The checksum comes first, so that a write during the hash shows at the next comparison.
        if size > SMALL && (is_recent || self.earlier.is_some()) {
            let place = self.place.clone();
            let wanted = Arc::new(());
            let is_wanted = Arc::downgrade(&wanted);
            sum =
                Some(spawn_blocking(move || checksum(&place, size, || is_wanted.strong_count() > 0)).await??);
        }
        let cid = match self.earlier {
            Some((cid, earlier)) if sum == Some(earlier) => cid,
            _ => hash(&self.place, &self.found, self.chunk_bytes).await?,
        };
        Ok(FileHash { cid, is_recent, checksum: sum })
    }
}

/// The CID of a file in chunks of `chunk_bytes`. It fails unless the file stays as it was `found`.
pub async fn hash(place: &Path, found: &Metadata, chunk_bytes: u64) -> Result<ChunkId> {
    let file = files::open_without_blocking(place)?;
    let stamp = stamp::of(place, found);
    let place = place.to_owned();
    // The reading stops if this future is dropped, so that a signal need not wait for a large file.
    let wanted = Arc::new(());
    let is_wanted = Arc::downgrade(&wanted);
    let read = move || {
        let check = || {
            ensure!(is_wanted.strong_count() > 0, "the scan was stopped");
            stamp::check(&place, &file.metadata()?, &stamp)
        };
        root_of(&file, chunk_bytes, check)
    };
    // Transfers go on meanwhile.
    if found.len() > SMALL_BYTES as u64 { spawn_blocking(read).await? } else { read() }
}
