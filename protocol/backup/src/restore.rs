//! Reads the files of a snapshot back. It writes nothing, not even a lock, so a read-only target is enough.
//!
//! | module | owns |
//! | --- | --- |
//! | `choice` | listing the snapshots, and which one is meant |
//! | `selection` | which names are restored, and where to |
//! | `walk`, `file` | the trees that a selection needs; how a node becomes a file |
//! | `listing` | the entries of one folder; the path that a mistyped one may mean |
//! | `blobs`, `read_ahead` | reading blobs despite a damaged index; merging reads into few, parallel requests |

mod blobs;
mod choice;
mod file;
mod listing;
mod read_ahead;
mod selection;
#[cfg(test)]
mod tests;
mod walk;

use std::pin::pin;

use kepler_api::{ListedBackupSnapshot, SkippedFile};

use self::blobs::Blobs;
use self::choice::{ChosenSnapshot, choose};
pub use self::choice::{SnapshotSelector, list};
pub use self::file::File;
use self::read_ahead::ReadAhead;
pub use self::selection::Selection;
use self::walk::Walk;
use crate::format::Id;
use crate::format::pack::Kind;
use crate::format::tree::Node;
use crate::io::{Error, Result};
use crate::repository::Repository;
use crate::trees::CLUSTER;

/// A walk through one snapshot.
pub struct SnapshotReader<'a> {
    pub snapshot: ListedBackupSnapshot,
    /// The folders that it leaves out.
    pub excludes: Vec<String>,
    /// Whether a command of restic has changed or copied it.
    pub is_rewritten: bool,
    /// Damaged snapshots that may be newer.
    pub doubts: Vec<SkippedFile>,
    /// Damage that the restore can do without.
    pub warnings: Vec<String>,
    blobs: Blobs<'a>,
    ahead: ReadAhead<'a>,
    /// The nodes of the root.
    top: Vec<Node>,
    walk: Walk,
}

impl<'a> SnapshotReader<'a> {
    /// Opens a snapshot, and selects all its files.
    ///
    /// # Errors
    /// There is no such snapshot, or it is unclear which is meant.
    pub async fn open(
        repository: &'a Repository<'a>,
        wanted: impl Into<SnapshotSelector<'_>>,
    ) -> Result<Self> {
        let ChosenSnapshot { listed, snapshot, doubts, mut warnings } =
            choose(repository, wanted.into()).await?;
        let mut blobs = Blobs::load(repository).await?;
        warnings.extend(blobs.index.damaged_files.iter().map(|id| {
            format!("the index file {} is damaged and was skipped: run `restic repair index`", id.short())
        }));
        let top = blobs.tree(snapshot.tree).await?;
        Ok(Self {
            walk: Walk::new(&top, Selection::default(), &listed),
            snapshot: listed,
            excludes: snapshot.excludes,
            is_rewritten: snapshot.original.is_some(),
            doubts,
            warnings,
            blobs,
            ahead: ReadAhead::new(repository.io),
            top,
        })
    }

    /// Starts the walk again, with these files.
    pub fn select(&mut self, selection: Selection) {
        self.walk = Walk::new(&self.top, selection, &self.snapshot);
    }

    /// What [`Source::finish`](crate::run::Source::finish) returned.
    ///
    /// # Errors
    /// It is damaged, or the target failed.
    pub async fn settings(&mut self) -> Result<Vec<u8>> {
        let missing = || Error::Damaged("the snapshot has no settings".to_owned());
        let tree = self.top.iter().find(|node| node.name == CLUSTER).and_then(|node| node.subtree);
        let nodes = self.blobs.tree(tree.ok_or_else(missing)?).await?;
        self.read(nodes.into_iter().find_map(|node| node.content?.pop()).ok_or_else(missing)?).await
    }

    /// The next file, or a part of the snapshot that cannot be restored. `None` at the end.
    pub async fn next(&mut self) -> Result<Option<std::result::Result<File, SkippedFile>>> {
        self.walk.next(&mut self.blobs).await
    }

    /// The length of one of a file's blobs; `None` if the repository lacks it.
    pub fn length(&self, id: Id) -> Result<Option<u64>> {
        self.blobs.index.length(Kind::Data, id)
    }

    /// A verified blob of a file.
    ///
    /// # Errors
    /// It is damaged, or the target failed.
    pub async fn read(&mut self, id: Id) -> Result<Vec<u8>> {
        self.blobs.read(Kind::Data, id).await
    }

    /// Queues a file's blobs for the read-ahead. The caller must [read](Self::read_queued) or [skip](Self::skip_queued) each.
    pub fn queue(&mut self, file: &File) {
        for id in &file.content {
            // A blob without a location is read directly in its turn, which reports a failure of the index.
            self.ahead.push(*id, self.blobs.index.locate(Kind::Data, *id).unwrap_or(None));
        }
    }

    /// The oldest queued blob, verified.
    ///
    /// # Errors
    /// It is damaged, or the target failed.
    pub async fn read_queued(&mut self) -> Result<Vec<u8>> {
        self.blobs.open(Kind::Data, self.ahead.pop().await).await
    }

    /// Drops the oldest queued blobs.
    pub fn skip_queued(&mut self, count: usize) {
        self.ahead.skip(count);
    }

    /// Awaits other work, and keeps the read-ahead going meanwhile.
    pub async fn fetch_during<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        std::future::poll_fn(|context| {
            self.ahead.advance(context);
            work.as_mut().poll(context)
        })
        .await
    }
}
