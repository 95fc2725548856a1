//! Reads and sets the policies of folders.

use std::time::Duration;

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::history::policy::{Effective, Keep, Policies};
use kepler_records::history::restore_point::{RestorePoint, RestorePointKey, restore_point_lifetime};
use kepler_records::history::{Folder, policy};
use kepler_types::time::UnixMillis;
use tracing::info;

use crate::storage::Storage;
use crate::{ReadError, WriteError};

pub struct PolicyStore(pub(super) Storage);

impl PolicyStore {
    /// All policies in this node's catalog.
    pub async fn all(&self) -> Result<Policies, ReadError> {
        let Storage { records, names, .. } = &self.0;
        let policies = Policies::new(names.default_history(), records.scan().await?, &records.scan().await?);
        Ok(policies.with_evicted(records.scan().await?))
    }

    /// The policy that applies to a folder, by this node's catalog.
    pub async fn effective(&self, folder: &Folder) -> Result<Effective, ReadError> {
        Ok(self.all().await?.effective(folder.as_str(), wall_clock())?)
    }

    /// Sets the policy of a folder. With `None` it inherits again.
    pub async fn set(&self, folder: Folder, keep: Option<Keep>) -> Result<(), WriteError> {
        // Until history is on, every folder keeps none already.
        if keep.is_none() && !self.0.past.is_on().await? {
            return Ok(());
        }
        self.0.past.enable().await?;
        self.0.procedures.run(policy::set(folder.clone(), keep), None).await?;
        info!(%folder, keep_secs = keep.map(|keep| keep.keep.as_secs()), "the history policy was changed");
        Ok(())
    }

    /// Whether a restore point still keeps everything with this prefix that was current at `at`, whatever the policy is.
    pub async fn is_restore_point(&self, prefix: &str, at: UnixMillis) -> Result<bool, ReadError> {
        let age = Duration::from_millis(wall_clock().0.saturating_sub(at.0));
        Ok(age < restore_point_lifetime(Duration::ZERO) && self.began_restore(prefix, at).await?)
    }

    /// Whether a restore of everything with this prefix began at `at`.
    pub async fn began_restore(&self, prefix: &str, at: UnixMillis) -> Result<bool, ReadError> {
        let covers = |target: &str| {
            let is_folder = target.is_empty() || target.ends_with('/');
            is_folder && prefix.starts_with(target) || prefix.trim_end_matches('/') == target
        };
        let points = self.0.records.scan::<RestorePoint>().await?.records;
        Ok(points.iter().any(|point| point.key.at == at && covers(&point.key.target)))
    }

    /// Makes thinning keep the versions of a name, or in a folder, that were current at `at`.
    pub async fn mark_restore_point(
        &self,
        target: &str,
        at: UnixMillis,
        point: &RestorePoint,
    ) -> Result<(), WriteError> {
        if self.0.past.is_on().await? {
            let key = RestorePointKey { target: target.to_owned(), at };
            self.0.records.put(&key, point, Durability::Quorum).await?;
        }
        Ok(())
    }
}
