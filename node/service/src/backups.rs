//! Off-site backups. [`kepler_backup`] decides, and these parts read and write.
//!
//! | module | owns |
//! | --- | --- |
//! | `registry` | the records: adding, listing and removing backups, and queuing their tasks |
//! | `options`, `connect` | checking the further settings of a new backup; reaching the target of a configured one |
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
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

pub(crate) use self::holds::HoldSweeper;
pub(crate) use self::last_replica::{LastReplica, repair_notes};
pub(crate) use self::registry::problems;
pub use self::restore::BackupRestoreStream;
use crate::history::{History, Sweeper};
use crate::people::keys::Keys;
use crate::storage::names::Names;
use crate::storage::past_versions::Past;
use crate::storage::procedures::Procedures;
use crate::storage::reader::Reader;
use crate::storage::recoder::Recoder;
use crate::storage::records::Records;
use crate::storage::writer::Writer;

/// The cluster's backups.
pub struct Backups {
    pub(crate) handles: Handles,
    pub(crate) chunks: Chunks,
    pub(crate) names: Arc<Names>,
    pub(crate) records: Records,
    pub(crate) procedures: Arc<Procedures>,
    pub(crate) keys: Arc<Keys>,
    pub(crate) history: Arc<History>,
    pub(crate) past: Arc<Past>,
    pub(crate) reader: Arc<Reader>,
    pub(crate) writer: Arc<Writer>,
    pub(crate) recoder: Recoder,
    /// It knows which time to believe.
    pub(crate) sweeper: Arc<Sweeper>,
    /// `BACKUP_DIRS`.
    pub(crate) backup_dirs: Vec<PathBuf>,
    /// A permit for each restore that may run at once.
    pub(crate) restores: Arc<Semaphore>,
    /// The same for listings of snapshots, each of which derives a key in 32 MiB.
    pub(crate) listings: Arc<Semaphore>,
}

impl Backups {
    /// This node as the user of the repository of the backup `name`.
    fn client(&self, name: &str) -> Result<Client> {
        let roster_status = self.handles.roster_status.borrow();
        let cluster =
            roster_status.roster().ok_or_else(|| Error::Io(roster_status.reason()))?.constants.cluster;
        let (cluster, runner) =
            (format!("kepler-{:.12}", cluster.to_string()), format!("{name}@{}", self.handles.me));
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
