//! One backup: packs first, then their index files, and the snapshot last.

use std::collections::{BTreeSet, VecDeque};

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::LocalBoxFuture;
use kepler_api::{BackupSnapshot, SkippedFile};
use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;

use crate::check::{Damage, sample};
use crate::entry::Entry;
use crate::format::Id;
use crate::format::documents::{INCOMPLETE, Snapshot, Summary, TAG};
use crate::format::pack::Kind;
use crate::io::{Error, Folder, Result};
use crate::repository::Repository;
use crate::repository::index::Index;
use crate::repository::lock::{Held, with_lock};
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

/// Backs up `source`, and reads back a hundredth of the packs. Chunks of damaged or missing packs are sent again.
///
/// # Errors
/// No snapshot was written. An unreadable file is no error: it makes the snapshot incomplete.
pub async fn run(
    repository: &Repository<'_>,
    source: &mut dyn Source,
    damage: &mut Damage,
) -> Result<BackupSnapshot> {
    let report = BackupSnapshot { time: repository.io.now(), ..BackupSnapshot::default() };
    with_lock(repository, false, async |lock| {
        let mut index = Index::load(repository, &damage.corrupt).await?;
        // This comes first, so that the snapshot relies on no pack that the sample finds corrupt.
        if !sample(lock, &index.packs, damage).await? {
            drop(index);
            index = Index::load(repository, &damage.corrupt).await?;
        }
        let (writer, trees) = (Writer::new(lock), Trees::new(repository.client.limits.tree_bytes));
        let mut run =
            Run { lock, index, writer, trees, steps: VecDeque::new(), problem: None, done: 0, report };
        while let Some(entries) = source.next().await? {
            for entry in entries {
                run.add(source, entry).await?;
            }
        }
        run.finish(source, damage).await
    })
    .await
}

struct Run<'a> {
    lock: &'a Held<'a>,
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
    async fn add(&mut self, source: &dyn Source, entry: Entry) -> Result<()> {
        let leaves = if entry.content.size == 0 { Ok(Vec::new()) } else { source.leaves(&entry).await };
        for &(leaf, size) in leaves.iter().flatten() {
            let id = Id(*leaf.digest());
            if !self.index.has(Kind::Data, id) && !self.writer.has(Kind::Data, id) {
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
                        self.writer.add(Kind::Data, id, bytes).await?;
                    }
                    Err(problem) => self.problem = Some(problem),
                },
                Step::Version(entry, leaves) => self.end_version(*entry, leaves).await?,
            }
        }
        Ok(())
    }

    async fn end_version(&mut self, entry: Entry, leaves: Readable<Vec<Id>>) -> Result<()> {
        let (report, name) = (&mut self.report, entry.name.clone());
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
        for (kind, id, bytes) in self.trees.blobs.drain(..) {
            if !self.index.has(kind, id) {
                self.writer.add(kind, id, bytes).await?;
            }
        }
        Ok(())
    }

    async fn finish(mut self, source: &dyn Source, damage: &mut Damage) -> Result<BackupSnapshot> {
        self.settle(0).await?;
        let (repository, BackupSnapshot { time, files, bytes, skipped, .. }) =
            (self.lock.repository, self.report.clone());
        // `restic restore latest` would then give nothing.
        let is_foreign = |(_, newest): &(Id, Snapshot)| {
            newest.has_tag(TAG) && newest.hostname != repository.client.cluster
        };
        if files == 0 && repository.snapshots().await?.first().is_some_and(is_foreign) {
            let why = "this cluster has no files, and the repository has another cluster's: run `kepler backup restore` first";
            return Err(Error::Refused(why.to_owned()));
        }
        let tree = self.trees.finish(source.finish().await?, time);
        self.store_trees().await?;
        self.writer.flush().await?;
        let packs: BTreeSet<Id> = self.index.packs.iter().chain(&self.writer.packs).copied().collect();
        let rotation = damage.sampled;
        let are_intact = sample(self.lock, &self.writer.packs, damage).await;
        damage.sampled = rotation;
        damage.count(&packs, &self.index.unsound);
        if !are_intact? {
            return Err(Error::Io("a new pack cannot be read back: check the target's disk".to_owned()));
        }
        let snapshot = Snapshot {
            time,
            tree,
            paths: vec!["/".to_owned()],
            hostname: repository.client.cluster.clone(),
            tags: [TAG].into_iter().chain((skipped > 0).then_some(INCOMPLETE)).map(str::to_owned).collect(),
            summary: Summary { total_files_processed: files, total_bytes_processed: bytes },
        };
        self.lock.confirm().await?;
        let id = repository.save(Folder::Snapshots, &snapshot).await?.short();
        Ok(BackupSnapshot { id, added_bytes: self.writer.bytes, ..self.report })
    }
}
