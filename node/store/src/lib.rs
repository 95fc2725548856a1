//! Everything durable of a node: chunk bytes, and SQLite for the rest.
//!
//! [`Store`] only holds the parts together. Callers name the one that they use, as in `store.queue().due(..)`.
//!
//! There are five subjects. Each imports only from those above it:
//!
//! | module | owns |
//! | --- | --- |
//! | `database` | SQLite: connections, jobs for the writer, migrations, and how columns are read |
//! | `catalog` | names, their history and their changes; used quota; peers and the roster |
//! | `disks` | the data directory and the folders of `CHUNK_DIRS`: their state, and all free space (`space`) |
//! | `chunks` | copies and shards: their bytes (`blobs`), what keeps them, their deletion, the scrub and the replication queue |
//! | `recovery` | the database's check, rescue and copies; scanning, draining and adopting disks; [`offline`] reading |
//!
//! All use `layout` (paths), `threads` (blocking work) and `error`. Two modules use all five: `open` takes a data directory
//! over, and `writer` is the one thread that writes, in shared transactions. `planted` fails its commits in tests.
//!
//! No async thread waits for a file or runs SQL. Invariants:
//!
//! - An acknowledged write survives a power cut: files and folders are synced, then the row is committed with
//!   `synchronous=FULL`, then the caller is answered.
//! - A chunk counts as stored only while its row says so, and its bytes were complete when the row was written.
//! - After a failed commit nothing more is written, and every caller is told. If the disk is merely full, the replica's
//!   messages wait for their transaction and all other writes are refused.
//!
//! The store decides nothing about replicas, versions or membership.
//!
//! This crate is internal to KeplerFS: any release may change it.

mod catalog;
mod chunks;
mod database;
mod disks;
mod error;
mod layout;
mod open;
#[cfg(any(test, feature = "planted"))]
mod planted;
mod recovery;
mod threads;
mod writer;

#[cfg(test)]
mod tests;

use std::sync::Arc;

pub use kepler_base::entry::Entry;
use kepler_types::time::Instant;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};

pub use self::catalog::by_root::{RootCursor, RootMatches};
pub use self::catalog::cluster::ClusterState;
pub use self::catalog::quotas::{BeforeCount, Quotas};
pub use self::catalog::{
    CatalogTables, FeedReplay, HistoryPage, LatestEndings, LiveName, NameHistory, Page, PastUsage,
    RecentCursor, RecentPage, RecentQuery, SavedFile, Select, TouchedNames, fold,
};
pub use self::chunks::holdings::Holdings;
pub use self::chunks::queue::{DueRow, Queue, QueueState};
pub use self::chunks::references::{ChunkReferences, References};
pub use self::chunks::release::Release;
pub use self::chunks::scrub::{RecheckOutcome, ScrubStep, Scrubber, Unreadable};
pub use self::chunks::unclaimed::{Orphans, UnclaimedChunks};
pub use self::chunks::{AwaitsDisk, HeldChunk, IncomingChunk, StoredChunks};
pub use self::database::activity::Activity;
pub use self::database::{Database, Room, steps};
pub use self::disks::file_system::FileSystem;
pub use self::disks::space::{Space, Usage};
pub use self::error::{
    DatabaseError, DiskCommandError, DiskError, OpenError, ReadError, SpaceShortage, WriteError,
};
pub use self::layout::replace_file;
pub use self::open::{Config, StartupInfo};
pub use self::recovery::offline;
use self::recovery::upkeep::PackWork;
pub use self::recovery::upkeep::{Disks, UpkeepOutcome};

/// A data directory in use; cheap to clone. The directory is released by [`Store::close`], or some time after the last
/// clone is dropped.
#[derive(Clone)]
pub struct Store(Arc<Parts>);

struct Parts {
    database: Database,
    chunks: StoredChunks,
    references: References,
    holdings: Arc<Holdings>,
    unclaimed: UnclaimedChunks,
    release: Release,
    scrubber: Scrubber,
    queue: Queue,
    catalog: CatalogTables,
    quotas: Quotas,
    cluster: ClusterState,
    space: Space,
    disks: Disks,
    meters: Meters,
}

impl Store {
    /// Opens a data directory: locks it, removes temporary files, checks and migrates the database, and rebuilds it if it is
    /// lost or damaged. Blocks, but only a rebuild takes time in proportion to the chunks. Most of the database is checked
    /// in the background afterwards.
    ///
    /// # Errors
    /// See [`OpenError`]. A damaged database is no error.
    pub fn open(config: Config) -> Result<(Self, StartupInfo), OpenError> {
        let meters = Meters::default();
        let promise = config.promise;
        let open::Directory { layout, database, blobs, watch, space, has_quotas, was_unclean, opened } =
            open::directory(config, &meters)?;
        let references = References::new(database.clone());
        let chunks = StoredChunks::new(database.clone(), blobs.clone(), space.clone(), references.clone());
        let scrubber = Scrubber::new(database.clone(), blobs.clone(), chunks.clone(), references.clone());
        let disks = Disks {
            db: database.clone(),
            blobs: blobs.clone(),
            watch,
            space: space.clone(),
            chunks: chunks.clone(),
            references: references.clone(),
            packs: Arc::new(PackWork::new(&database, &blobs)?),
        };
        // Several disks are scanned after every start.
        if was_unclean && !blobs.disks().has_others() {
            let scrubber = scrubber.clone();
            let failed = "the search for chunk files without a database row failed";
            threads::in_background("store-strays", failed, move || scrubber.adopt_strays());
        }
        let holdings = Arc::new(Holdings::new(database.clone(), blobs.clone(), references.clone(), promise));
        let parts = Parts {
            unclaimed: UnclaimedChunks::new(
                database.clone(),
                layout.clone(),
                blobs.clone(),
                holdings.clone(),
                references.clone(),
                opened.fresh,
            )?,
            holdings,
            release: Release::new(database.clone(), blobs, chunks.clone(), promise),
            queue: Queue::new(database.clone()),
            catalog: CatalogTables::new(database.clone()),
            quotas: Quotas::new(database.clone(), has_quotas),
            cluster: ClusterState::new(database.clone(), layout),
            database,
            chunks,
            references,
            scrubber,
            space,
            disks,
            meters,
        };
        Ok((Self(Arc::new(parts)), opened))
    }

    /// The SQLite connections, and the replica that runs on the writer's thread.
    pub fn database(&self) -> &Database {
        &self.0.database
    }

    pub fn chunks(&self) -> &StoredChunks {
        &self.0.chunks
    }

    /// The references that keep chunks.
    pub fn references(&self) -> &References {
        &self.0.references
    }

    /// The inventory of chunks, as the replicator sees it.
    pub fn holdings(&self) -> &Holdings {
        &self.0.holdings
    }

    /// The chunks that no file names.
    pub fn unclaimed(&self) -> &UnclaimedChunks {
        &self.0.unclaimed
    }

    /// Promises to keep chunks, and their deletion.
    pub fn release(&self) -> &Release {
        &self.0.release
    }

    /// Scrub and quarantine.
    pub fn scrubber(&self) -> &Scrubber {
        &self.0.scrubber
    }

    pub fn queue(&self) -> &Queue {
        &self.0.queue
    }

    /// Queries of names and versions.
    pub fn catalog(&self) -> &CatalogTables {
        &self.0.catalog
    }

    /// The usage of folders that have a quota.
    pub fn quotas(&self) -> &Quotas {
        &self.0.quotas
    }

    /// What is remembered of the cluster across restarts.
    pub fn cluster(&self) -> &ClusterState {
        &self.0.cluster
    }

    /// Free and used space.
    pub fn space(&self) -> &Space {
        &self.0.space
    }

    /// The data directory and the folders of `CHUNK_DIRS`.
    pub fn disks(&self) -> &Disks {
        &self.0.disks
    }

    pub fn meters(&self) -> &Meters {
        &self.0.meters
    }

    /// Paces periodic work.
    pub fn activity(&self) -> &Activity {
        &self.0.meters.activity
    }

    /// The node's one clock: `CLOCK_BOOTTIME` since the store was opened.
    pub fn now(&self) -> Instant {
        self.0.database.now()
    }

    /// Why the disk is too slow for writes at the moment, if it is.
    pub fn stall(&self) -> Option<String> {
        let took = self.meters().commit_times.lock().stalled(self.now())?;
        Some(format!("its disk is too slow for writes: a commit takes {} s or more", took.as_secs()))
    }

    /// Waits until the store takes no more writes, and says why.
    pub async fn stopped(&self) -> Arc<str> {
        self.0.database.stopped().await
    }

    /// Commits the waiting writes, closes the database and releases the directory.
    pub async fn close(&self) {
        self.0.database.close().await;
    }
}

/// The store's metrics; clones share them.
#[derive(Clone, Debug)]
pub struct Meters {
    /// Committed transactions that changed something.
    pub commits: Counter,
    /// Seconds spent making a chunk file or a transaction durable.
    pub sync_seconds: Histogram,
    /// How long the latest transactions took to commit.
    pub commit_times: Arc<parking_lot::Mutex<database::commit_times::CommitTimes>>,
    /// When the database last changed.
    activity: Activity,
    /// The names that it has changed lately.
    pub touched: TouchedNames,
    /// The number of commits that a test makes fail with a full disk.
    #[cfg(any(test, feature = "planted"))]
    planted: Arc<std::sync::atomic::AtomicU64>,
}

impl Default for Meters {
    fn default() -> Self {
        Self {
            commits: Counter::default(),
            sync_seconds: Histogram::new(exponential_buckets(0.0001, 2.0, 18)),
            commit_times: Arc::default(),
            activity: Activity::default(),
            touched: TouchedNames::default(),
            #[cfg(any(test, feature = "planted"))]
            planted: Arc::default(),
        }
    }
}
