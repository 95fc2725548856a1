//! The node's side of history. [`kepler_records::history`] decides, and these parts read and write.
//!
//! | module | owns |
//! | --- | --- |
//! | `past_versions`, `timeline` | reading and ending past versions; the queries that procedures make about them |
//! | `reader` | the versions of a name, a folder at a time or in a snapshot, the trash, and the space that they take |
//! | `restore`, `restore_room` | bringing files and folders back, within their quotas |
//! | `policies`, `snapshots`, `buckets`, `bucket_cache`, `leases` | the settings that decide what is kept |
//! | `chains`, `object_versions` | reading and changing S3's versions, delete markers and object locks |
//! | `sweeper`, `purges` | what ends past versions: the background sweep, and purges |
//! | `counter`, `clock_watch` | counting the history under quotas; noticing a clock that has jumped |
//! | `drift` | checking the index of the trash, and reporting what any check has corrected |
//!
//! None of them checks permissions. [`Guarded`](crate::Guarded) does.

pub(crate) mod bucket_cache;
mod buckets;
pub(crate) mod chains;
mod clock_watch;
mod counter;
mod drift;
pub(crate) mod leases;
pub(crate) mod object_versions;
pub(crate) mod past_versions;
mod policies;
pub(crate) mod purges;
pub(crate) mod reader;
pub(crate) mod restore;
mod restore_room;
mod snapshots;
mod sweeper;
pub(crate) mod timeline;

use std::sync::Arc;
use std::time::Duration;

use kepler_api::HistoryStatus;
use kepler_base::clock::wall_clock;
use kepler_replication::{Handles, replicator};

use self::buckets::Buckets;
use self::leases::Leases;
use self::past_versions::Past;
use self::policies::PolicyStore;
use self::purges::Purges;
use self::restore_room::RestoreRooms;
use self::snapshots::Snapshots;
pub use self::sweeper::Sweeper;
use crate::admission::Admission;
use crate::members::Members;
use crate::names::Names;
use crate::procedures::Procedures;
use crate::records::Records;
use crate::{Limits, ReadError};

/// How often a node checks whether a pass of the sweep or a count is due.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// How long a pass or a count may take. Either can read every version in the store.
const OVERDUE_AFTER: Duration = Duration::from_secs(12 * 3_600);

/// What the parts of [`History`] are built on; cheap to clone.
#[derive(Clone)]
pub(crate) struct Base {
    pub handles: Handles,
    pub names: Arc<Names>,
    pub records: Records,
    pub procedures: Arc<Procedures>,
    pub past: Arc<Past>,
    pub leases: Arc<Leases>,
    pub members: Arc<Members>,
    pub admission: Arc<Admission>,
    pub replicator: replicator::Handle,
    pub limits: Limits,
}

/// The rules of history.
pub struct History {
    /// How long folders keep their history.
    pub policies: PolicyStore,
    /// Snapshots.
    pub snapshots: Snapshots,
    /// The versioning, object lock and lifecycle settings of buckets.
    pub buckets: Buckets,
    /// Purges.
    pub purges: Purges,
    restore_rooms: RestoreRooms,
    past: Arc<Past>,
}

impl History {
    pub(crate) fn new(base: Base) -> Self {
        Self {
            policies: PolicyStore(base.clone()),
            snapshots: Snapshots(base.clone()),
            buckets: Buckets::new(base.clone()),
            restore_rooms: RestoreRooms(base.clone()),
            past: base.past.clone(),
            purges: Purges(base),
        }
    }

    /// How much history this node knows of, and how far back it reaches; `None` while the cluster keeps none.
    pub async fn status(&self) -> Result<Option<HistoryStatus>, ReadError> {
        if !self.past.is_on().await? {
            return Ok(None);
        }
        let (usage, policy) =
            (self.past.usage("").await?, self.policies.all().await?.of_store(wall_clock())?);
        Ok(Some(HistoryStatus {
            versions: usage.records,
            bytes: usage.bytes,
            keep_secs: policy.keep.keep.as_secs(),
            reaches_back_to: policy.reach,
        }))
    }
}
