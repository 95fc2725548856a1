//! Off-site backups. [`kepler_backup`] decides, and these parts read and write.
//!
//! | module | owns |
//! | --- | --- |
//! | `registry` | the records: adding, changing, listing and removing backups, and queuing their tasks |
//! | `options`, `connect` | checking the further settings of a backup; reaching its target |
//! | `proposal` | checking a backup and trying its target before it is added |
//! | `first_use` | whether a new backup may use its repository, and what damage is known in it |
//! | `runner` | starting the tasks that are due here, and holding their leases |
//! | `source`, `settings` | the cluster's files, keys, quotas and policies as a run reads them |
//! | `holds` | releasing the versions that an abandoned run holds |
//! | `last_replica` | fetching the chunks that no node has from a backup |
//! | `restore` | writing a snapshot into this cluster |
//! | `repair`, `sharers` | putting back the lost chunks of a file that the cluster still lists; keeping them for other versions |

mod connect;
mod first_use;
mod holds;
mod last_replica;
mod options;
mod proposal;
mod registry;
mod repair;
mod restore;
mod runner;
mod settings;
mod sharers;
mod source;

use std::path::PathBuf;
use std::sync::Arc;

use kepler_backup::io::{Error, Result};
use kepler_backup::repository::{Client, Limits};
use kepler_replication::Handles;
use kepler_replication::chunks::Chunks;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use self::holds::HoldSweeper;
use self::last_replica::LastReplica;
pub(crate) use self::last_replica::repair_notes;
pub(crate) use self::registry::{LastRuns, last_runs, paused, problems};
pub use self::restore::BackupRestoreStream;
use self::restore::OpenSnapshot;
use crate::history::{History, HistoryServices, Sweeper};
use crate::people::keys::KeyLayers;
use crate::storage::recoder::Recoder;
use crate::storage::{MemberDisks, Members, Names, Past, Procedures, Reader, Records, Storage, Writer};

pub struct Backups {
    handles: Handles,
    chunks: Chunks,
    names: Arc<Names>,
    records: Records,
    procedures: Arc<Procedures>,
    keys: Arc<KeyLayers>,
    history: Arc<History>,
    past: Arc<Past>,
    reader: Arc<Reader>,
    writer: Arc<Writer>,
    recoder: Recoder,
    disks: Arc<MemberDisks>,
    /// Supplies a time that is safe to use after a clock has jumped.
    sweeper: Arc<Sweeper>,
    /// `BACKUP_DIRS`.
    backup_dirs: Vec<PathBuf>,
    /// A permit for each restore that may run at once.
    restores: Arc<Semaphore>,
    /// The same for listings of snapshots, each of which derives a key in 32 MiB, and for checks of buckets.
    listings: Arc<Semaphore>,
    last_browsed: Mutex<Option<OpenSnapshot>>,
}

impl Backups {
    pub(crate) fn new(storage: &Storage, keys: &Arc<KeyLayers>, history: &HistoryServices) -> Self {
        let Storage { handles, catalog, chunks, names, records, procedures, past, reader, writer, .. } =
            storage.clone();
        Self {
            recoder: Recoder { handles: handles.clone(), catalog, members: storage.members.clone() },
            handles,
            chunks,
            names,
            records,
            procedures,
            keys: keys.clone(),
            history: history.history.clone(),
            past,
            reader,
            writer,
            disks: storage.disks.clone(),
            sweeper: history.sweeper.clone(),
            backup_dirs: storage.config.backup_dirs.clone(),
            restores: Arc::new(Semaphore::new(1)),
            listings: Arc::new(Semaphore::new(2)),
            last_browsed: Mutex::default(),
        }
    }

    /// Starts the workers that run backups, release abandoned holds and fetch lost chunks.
    pub(crate) fn spawn_workers(self: &Arc<Self>, members: Arc<Members>, limits: crate::Limits) {
        let tasks = &self.handles.tasks;
        tasks.spawn_worker(self.clone().worker());
        tasks.spawn_worker(HoldSweeper::new(self.clone()));
        tasks.spawn_worker(LastReplica::new(self.clone(), members, limits));
    }

    /// This node as the user of the repository of the backup `name`.
    fn client(&self, name: &str) -> Result<Client> {
        let roster_status = self.handles.roster_status.borrow();
        let cluster =
            roster_status.roster().ok_or_else(|| Error::Io(roster_status.reason()))?.constants.cluster;
        let cluster = format!("kepler-{:.12}", cluster.to_string());
        let runner = format!("{name}@{}", self.handles.me);
        Ok(Client { cluster, runner, limits: Limits::default() })
    }
}

/// Runs a procedure on a thread of its own, because it compresses and encrypts between its calls.
fn on_own_thread<T: Send + 'static>(work: impl AsyncFnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    tokio::task::spawn_blocking(move || Handle::current().block_on(Box::pin(work())))
}

/// A failure of the cluster, as the error of a procedure.
fn failed(error: impl Into<anyhow::Error>) -> Error {
    Error::Io(format!("{:#}", error.into()))
}
