//! The node's side of history. [`kepler_records::history`] decides, and these parts read and write.
//!
//! | module | owns |
//! | --- | --- |
//! | `reader` | the versions of a name, a folder at a time or in a snapshot, and the space that they take |
//! | `trash` | the deleted files of a folder, also from before it was renamed |
//! | `restore`, `restore_room` | bringing files and folders back, within their quotas |
//! | `policies`, `snapshots`, `buckets` | the settings that decide what is kept |
//! | `object_versions` | changing S3's versions, delete markers and object locks |
//! | `sweeper`, `purges` | ending past versions, in the background and on request |
//! | `mass_deletions` | noticing that a key has deleted or overwritten many files |
//! | `counter` | counting the history under quotas |
//! | `drift` | checking the index of the trash, and reporting what any check has corrected |
//!
//! Writes and procedures need past versions too, so [`Past`] and the cache of bucket settings are in `storage`.

mod buckets;
mod counter;
mod drift;
pub(crate) mod mass_deletions;
pub(crate) mod object_versions;
mod policies;
pub(crate) mod purges;
pub(crate) mod reader;
pub(crate) mod restore;
mod restore_room;
mod size;
mod snapshots;
mod sweeper;
pub(crate) mod trash;

use std::sync::Arc;
use std::time::Duration;

use kepler_api::HistoryStatus;
use kepler_base::clock::wall_clock;
use kepler_chunks::compression::StoredSize;
use kepler_records::history::folder_moves::FolderMoves;
use kepler_records::previewed::PreviewedWrites;

use self::buckets::Buckets;
use self::mass_deletions::MassDeletions;
use self::object_versions::ObjectVersions;
use self::policies::PolicyStore;
use self::purges::Purges;
use self::reader::HistoryReader;
use self::restore::Restorer;
use self::restore_room::RestoreRooms;
use self::snapshots::Snapshots;
pub use self::sweeper::Sweeper;
use crate::ReadError;
use crate::files::FileServices;
use crate::people::keys::KeyLayers;
use crate::storage::{Past, Storage};

/// How often a node checks whether a pass of the sweep or a count is due.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// How long a pass or a count may take. Either can read every version in the store.
const OVERDUE_AFTER: Duration = Duration::from_secs(12 * 3_600);

/// What a preview has shown, as far as it is unchanged.
pub(crate) struct Preview {
    pub writes: PreviewedWrites,
    /// Without those that came later.
    pub moves: FolderMoves,
}

pub(crate) struct HistoryServices {
    pub history: Arc<History>,
    pub reader: Arc<HistoryReader>,
    pub restorer: Arc<Restorer>,
    pub object_versions: Arc<ObjectVersions>,
    pub sweeper: Arc<Sweeper>,
    pub mass_deletions: Arc<MassDeletions>,
}

impl HistoryServices {
    pub fn new(storage: &Storage, keys: &KeyLayers, files: &FileServices) -> Self {
        let history = Arc::new(History::new(storage));
        let reader = Arc::new(HistoryReader::new(storage, history.clone()));
        let restorer =
            Arc::new(Restorer::new(storage, keys.shared_folders.clone(), history.clone(), reader.clone()));
        let object_versions = Arc::new(ObjectVersions::new(storage));
        let sweeper =
            Sweeper::new(storage.clone(), history.clone(), files.multipart.clone(), object_versions.clone());
        let mass_deletions = Arc::new(MassDeletions::new(storage.clone(), history.clone(), keys));
        Self { history, reader, restorer, object_versions, sweeper: Arc::new(sweeper), mass_deletions }
    }
}

/// The rules of history.
pub struct History {
    /// How long folders keep their history.
    pub policies: PolicyStore,
    pub snapshots: Snapshots,
    /// The versioning, object lock and lifecycle settings of buckets.
    pub buckets: Buckets,
    pub purges: Purges,
    restore_rooms: RestoreRooms,
    past: Arc<Past>,
    /// See [`size`].
    estimated_bytes: parking_lot::Mutex<Option<u64>>,
    /// The pieces on this node that only past versions need, at the last count.
    own_size: parking_lot::Mutex<StoredSize>,
}

impl History {
    fn new(storage: &Storage) -> Self {
        Self {
            policies: PolicyStore(storage.clone()),
            snapshots: Snapshots(storage.clone()),
            buckets: Buckets::new(storage.clone()),
            restore_rooms: RestoreRooms(storage.clone()),
            past: storage.past.clone(),
            purges: Purges(storage.clone()),
            estimated_bytes: None.into(),
            own_size: StoredSize::default().into(),
        }
    }

    /// How much history this node knows of, and how far back it reaches; `None` while the cluster keeps none.
    pub async fn status(&self) -> Result<Option<HistoryStatus>, ReadError> {
        if !self.past.is_on().await? {
            return Ok(None);
        }
        let usage = self.past.usage("").await?;
        let policy = self.policies.all().await?.of_store(wall_clock())?;
        Ok(Some(HistoryStatus {
            versions: usage.records,
            bytes: usage.bytes,
            unique_bytes: self.estimated_bytes.lock().map(|bytes| bytes.min(usage.bytes)),
            keep_secs: policy.keep.keep.as_secs(),
            reaches_back_to: policy.reach,
        }))
    }
}
