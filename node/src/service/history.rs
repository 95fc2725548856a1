//! The settings that decide what history is kept, and the operations that destroy it ([`kepler_protocol::history`]).
//!
//! The parts check no permissions. The [`Sweeper`] applies their records in the background.

mod buckets;
mod policies;
mod purges;
mod snapshots;
mod sweeper;

use std::sync::Arc;

use kepler_protocol::api::HistoryStatus;
use kepler_protocol::history::Folder;

use self::buckets::Buckets;
use self::policies::PolicyStore;
use self::purges::Purges;
use self::snapshots::Snapshots;
pub use self::sweeper::Sweeper;
use super::ReadError;
use super::names::Names;
use super::past::Past;
use super::procedures::Procedures;
use super::records::Records;
use crate::replication::Handles;

/// What the parts of [`History`] are built on; cheap to clone.
#[derive(Clone)]
pub(super) struct Base {
    pub handles: Handles,
    pub names: Arc<Names>,
    pub records: Records,
    pub procedures: Arc<Procedures>,
    pub past: Arc<Past>,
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
    past: Arc<Past>,
}

impl History {
    pub(super) fn new(base: Base) -> Self {
        Self {
            policies: PolicyStore(base.clone()),
            snapshots: Snapshots(base.clone()),
            buckets: Buckets::new(base.clone()),
            past: base.past.clone(),
            purges: Purges(base),
        }
    }

    /// How much history this node knows of, and how far back it reaches; `None` while the cluster keeps none.
    pub async fn status(&self) -> Result<Option<HistoryStatus>, ReadError> {
        if !self.past.is_on().await? {
            return Ok(None);
        }
        let (usage, policy) = (self.past.usage("").await?, self.policies.effective(&Folder::ROOT).await?);
        Ok(Some(HistoryStatus {
            versions: usage.records,
            bytes: usage.bytes,
            keep_secs: policy.keep.keep.as_secs(),
            reaches_back_to: policy.reach,
        }))
    }
}
