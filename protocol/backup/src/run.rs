//! One backup: packs first, then their index files, and the snapshot last.
//!
//! A run that was interrupted is resumed by the next one, which finds its packs at the target.

use std::collections::{BTreeSet, VecDeque};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use kepler_api::{BackupSnapshot, SkippedFile};
use kepler_types::chunk::ChunkId;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;

use crate::check::{Damage, SampleRequest, is_found_damaged, sample};
use crate::entry::Entry;
use crate::format::Id;
use crate::format::body::BlobBody;
use crate::format::documents::{INCOMPLETE, Snapshot, Summary, TAG};
use crate::format::pack::Kind;
use crate::io::{Error, Folder, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::repository::lock::{HeldLock, with_lock};
use crate::repository::snapshots::Snapshots;
use crate::repository::writer::Writer;
use crate::trees::Trees;

/// The most unreadable files that a report names.
pub const MAX_NAMED: usize = 10;

/// How far reading runs ahead of packing.
const AHEAD_BYTES: u64 = 12 << 20;
const AHEAD_STEPS: usize = 32;

/// A value, or why this one file cannot be read.
pub type Readable<T> = std::result::Result<T, String>;

/// A snapshot of the cluster.
#[async_trait(?Send)]
pub trait Source {
    /// About how many versions it has.
    fn count(&self) -> u64;

    /// Some more versions, heads in the order of their names; `None` at the end.
    async fn next(&mut self) -> Result<Option<Vec<Entry>>>;

    /// The leaves of a version, with their sizes.
    async fn leaves(&self, entry: &Entry) -> Readable<Vec<(ChunkId, u64)>>;

    /// The bytes of a leaf, verified by their SHA-256. The read may begin before the future is polled.
    fn read(&self, leaf: ChunkId, size: u64, dot: Dot) -> LocalBoxFuture<'static, Readable<Bytes>>;

    /// The cluster's keys, quotas and policies. Fails if the snapshot did not last until now, since it may have lost files.
    async fn finish(&self) -> Result<Vec<u8>>;
}

/// The particulars of one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Plan<'a> {
    pub time: UnixMillis,
    /// The folders to leave out, each with a final slash.
    pub excludes: &'a [String],
    /// Whether the snapshot may follow another cluster's.
    pub may_take_over: bool,
    /// Whether the attempt before this one has failed.
    pub is_retry: bool,
    /// Whether an earlier run has written a snapshot.
    pub expects_snapshots: bool,
    /// The percentage of the repository that runs read back in 30 days.
    pub sample_percent: u8,
}

impl Plan<'_> {
    pub(crate) fn includes(&self, entry: &Entry) -> bool {
        !self.excludes.iter().any(|folder| entry.name.as_str().starts_with(folder))
    }

    /// Fails if a snapshot of `cluster` would hide those of a cluster that it has not restored.
    pub(crate) fn check_succession(&self, snapshots: &Snapshots, cluster: &str) -> Result<()> {
        match snapshots.newest() {
            Some((id, foreign)) if !self.may_take_over && snapshots.of(cluster).next().is_none() => {
                Err(Error::Refused(format!(
                    "the repository has the backup of another cluster (snapshot {} of {}), which a run would hide: run \
                     `kepler backup restore` first, choose another target, or add the backup with --take-over",
                    id.short(),
                    foreign.time.to_seconds_string()
                )))
            }
            _ => Ok(()),
        }
    }
}

/// Backs up `source`, and reads back a sample of the packs. Chunks of damaged or missing packs are sent again.
///
/// # Errors
/// No snapshot was written. An unreadable file is no error: it makes the snapshot incomplete.
pub async fn run(
    repository: &Repository<'_>,
    source: &mut dyn Source,
    plan: Plan<'_>,
    damage: &mut Damage,
) -> Result<BackupSnapshot> {
    let report = BackupSnapshot { time: plan.time, ..BackupSnapshot::default() };
    with_lock(repository, false, async |lock| {
        let snapshots = repository.snapshots().await?;
        damage.note_loss(&snapshots, &repository.client.cluster, plan.expects_snapshots);
        plan.check_succession(&snapshots, &repository.client.cluster)?;
        let mut index = Index::load(repository, &damage.corrupt).await?;
        // This comes first, so that the snapshot relies on no pack that the sample finds corrupt.
        let request =
            SampleRequest { percent: plan.sample_percent, time: plan.time, is_retry: plan.is_retry };
        if !sample(lock, &index, request, damage).await? {
            drop(index);
            index = Index::load(repository, &damage.corrupt).await?;
        }
        damage.note_files(&snapshots, &index);
        let mut writer = Writer::new(lock)?;
        if plan.is_retry {
            writer.start_small();
        }
        let trees = Trees::new(repository.client.limits.tree_bytes);
        let mut run =
            Run { lock, index, writer, trees, steps: VecDeque::new(), problem: None, done: 0, report };
        run.adopt_unindexed(damage).await?;
        while let Some(entries) = source.next().await? {
            for entry in entries {
                if plan.includes(&entry) {
                    run.add(source, entry).await?;
                } else {
                    run.done += 1;
                }
            }
            lock.renew().await?;
        }
        let tree = run.store_rest(source, damage).await?;
        run.save_snapshot(tree, plan, &snapshots).await
    })
    .await
}

struct Run<'a> {
    lock: &'a HeldLock<'a>,
    index: Index<'a>,
    writer: Writer<'a>,
    trees: Trees,
    steps: VecDeque<Step>,
    /// Why a leaf of the version at the front of `steps` could not be read.
    problem: Option<String>,
    done: u64,
    report: BackupSnapshot,
}

enum Step {
    Leaf(Id, u64, LocalBoxFuture<'static, Readable<Bytes>>),
    /// It follows the reads of its leaves.
    Version(Box<Entry>, Readable<Vec<Id>>),
}

impl Run<'_> {
    /// Indexes the packs that an interrupted run has sent, or whose index file was lost.
    async fn adopt_unindexed(&mut self, damage: &mut Damage) -> Result<()> {
        let repository = self.lock.repository;
        let mut packs = self.index.unindexed();
        packs.retain(|it| !self.index.retired.contains_key(&it.id) && !damage.corrupt.contains(&it.id));
        for batch in packs.chunks(repository.client.limits.headers_at_once()) {
            self.lock.renew().await?;
            for pack in repository.headers(batch).await? {
                let mut known = 0;
                for blob in &pack.blobs {
                    known += usize::from(self.index.has(blob.kind, blob.id)?);
                }
                // A pack that shares blobs with the index may have been replaced because it is corrupt.
                if known == pack.blobs.len()
                    || known > 0 && is_found_damaged(self.lock, pack.id, damage).await?
                {
                    continue;
                }
                self.index.add(&pack, false)?;
                self.writer.list(pack).await?;
            }
        }
        Ok(())
    }

    async fn add(&mut self, source: &dyn Source, entry: Entry) -> Result<()> {
        let leaves = if entry.content.size == 0 { Ok(Vec::new()) } else { source.leaves(&entry).await };
        for &(leaf, size) in leaves.iter().flatten() {
            let id = Id(*leaf.digest());
            if !self.index.has(Kind::Data, id)? && !self.writer.has(Kind::Data, id)? {
                self.steps.push_back(Step::Leaf(id, size, source.read(leaf, size, entry.dot)));
                self.settle(AHEAD_STEPS).await?;
            }
        }
        let ids = leaves.map(|leaves| leaves.iter().map(|(leaf, _)| Id(*leaf.digest())).collect());
        self.steps.push_back(Step::Version(Box::new(entry), ids));
        self.lock.repository.io.report(self.done, source.count().max(self.done));
        self.settle(AHEAD_STEPS).await
    }

    /// Finishes the oldest steps, until at most `left` remain and their reads fit the budget.
    async fn settle(&mut self, left: usize) -> Result<()> {
        let size = |step: &Step| if let Step::Leaf(_, size, _) = step { *size } else { 0 };
        while (self.steps.len() > left || self.steps.iter().map(size).sum::<u64>() > AHEAD_BYTES)
            && let Some(step) = self.steps.pop_front()
        {
            self.lock.renew().await?;
            match step {
                Step::Leaf(id, size, read) => match read.await {
                    Ok(bytes) => {
                        self.report.read_bytes += size;
                        self.writer.add(Kind::Data, id, BlobBody::plain(bytes)).await?;
                    }
                    Err(problem) => self.problem = Some(problem),
                },
                Step::Version(entry, leaves) => self.end_version(*entry, leaves).await?,
            }
        }
        Ok(())
    }

    async fn end_version(&mut self, entry: Entry, leaves: Readable<Vec<Id>>) -> Result<()> {
        let report = &mut self.report;
        let name = entry.name.clone();
        self.done += 1;
        match self.problem.take().map_or(leaves, Err) {
            Ok(leaves) => {
                report.files += u64::from(!name.is_folder());
                report.bytes += entry.content.size;
                self.trees.add(&name, entry.role, entry.into_node(leaves));
            }
            Err(problem) => {
                report.skipped += 1;
                report.skipped_files.push(SkippedFile { name: name.to_string(), problem });
                report.skipped_files.truncate(MAX_NAMED);
            }
        }
        self.store_trees().await
    }

    async fn store_trees(&mut self) -> Result<()> {
        for (kind, id, body) in self.trees.blobs.drain(..) {
            if !self.index.has(kind, id)? {
                self.writer.add(kind, id, body).await?;
            }
        }
        Ok(())
    }

    /// Stores all that the snapshot needs, and returns its tree.
    async fn store_rest(&mut self, source: &dyn Source, damage: &mut Damage) -> Result<Id> {
        self.settle(0).await?;
        let tree = self.trees.finish(source.finish().await?, self.report.time);
        self.store_trees().await?;
        self.writer.flush().await?;
        let mut is_garbled = false;
        for pack in self.writer.packs.iter().step_by(100) {
            is_garbled |= is_found_damaged(self.lock, *pack, damage).await?;
        }
        let packs: BTreeSet<Id> = self.index.packs.iter().chain(&self.writer.packs).copied().collect();
        damage.count(&packs, &self.index.unsound, &self.index);
        if is_garbled {
            return Err(Error::Refused("a new pack cannot be read back: check the target's disk".to_owned()));
        }
        Ok(tree)
    }

    async fn save_snapshot(self, tree: Id, plan: Plan<'_>, earlier: &Snapshots) -> Result<BackupSnapshot> {
        let repository = self.lock.repository;
        let BackupSnapshot { time, files, bytes, skipped, .. } = self.report;
        let mut snapshot = Snapshot {
            time,
            parent: None,
            original: None,
            tree,
            paths: vec!["/".to_owned()],
            hostname: repository.client.cluster.clone(),
            excludes: plan.excludes.to_vec(),
            tags: [TAG].into_iter().chain((skipped > 0).then_some(INCOMPLETE)).map(str::to_owned).collect(),
            summary: Summary { total_files_processed: files, total_bytes_processed: bytes },
        };
        earlier.chain(&mut snapshot);
        self.lock.confirm().await?;
        let id = repository.save_verified(Folder::Snapshots, &snapshot).await?.short();
        Ok(BackupSnapshot { id, added_bytes: self.writer.bytes, ..self.report })
    }
}
