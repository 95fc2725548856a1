//! The permissions for what history keeps. Changing its rules needs an admin of their folder.

use kepler_catalog::command::Consistency;
use kepler_records::history::Folder;
use kepler_records::history::bucket::Bucket;
use kepler_records::history::lifecycle::Lifecycle;
use kepler_records::history::object_lock::{Edit, VersionKey};
use kepler_records::history::object_version::Protection;
use kepler_records::history::policy::{Effective, Keep};
use kepler_records::history::snapshot::{Label, Snapshot, SnapshotId};
use kepler_types::access::Right;
use kepler_types::name::Name;

use super::GuardedServices;
use crate::{ListQuery, MissingResource, ReadError, WriteError};

impl GuardedServices {
    /// The policy that applies to a folder.
    pub async fn history_policy(&self, folder: &Folder) -> Result<Effective, ReadError> {
        self.check_touches(folder.as_str())?;
        self.services.past.sync().await?;
        self.services.history.policies.effective(folder).await
    }

    /// Sets the policy of a folder. With `None` it inherits again.
    pub async fn set_history_policy(&self, folder: Folder, keep: Option<Keep>) -> Result<(), WriteError> {
        self.check_admin_below(&folder, "change the history policy of").await?;
        self.services.history.policies.set(folder, keep).await
    }

    /// The snapshots on, above and below a folder, the oldest first. Incomplete ones have no `seen`.
    pub async fn snapshots(&self, folder: &Folder) -> Result<Vec<(SnapshotId, Snapshot)>, ReadError> {
        self.services.past.sync().await?;
        let mut snapshots = self.services.history.snapshots.around(folder).await?;
        snapshots.retain(|(id, snapshot)| !snapshot.is_for_backup && self.caller.touches(id.folder.as_str()));
        Ok(snapshots)
    }

    /// Takes a snapshot of a folder that exists. Without a label it is named after the time.
    pub async fn create_snapshot(
        &self,
        folder: Folder,
        label: Option<Label>,
    ) -> Result<(SnapshotId, Snapshot), WriteError> {
        self.check_not_revoked().await?;
        if !self.caller.knows_cluster || !self.caller.may_all(Right::Write, folder.as_str()) {
            return Err(WriteError::Denied(self.refusal(&format!("take a snapshot of {folder}"))));
        }
        let names = &self.services.names;
        let prefix = folder.as_str().to_owned();
        let first = ListQuery { prefix: prefix.clone(), delimiter: None, after: None, limit: 1 };
        let (page, consistency) = names.list(first).await?;
        if page.files.is_empty() && folder != Folder::ROOT {
            return Err(match consistency {
                Consistency::Majority => WriteError::NotFound(MissingResource::Prefix(prefix)),
                Consistency::Local => names.no_quorum().into(),
            });
        }
        let is_admin = self.caller.may_all(Right::Admin, folder.as_str());
        self.services.history.snapshots.create(folder, label, self.by.clone(), is_admin).await
    }

    /// The versioning and object lock settings of a bucket.
    pub async fn bucket_settings(&self, bucket: &Name) -> Result<Bucket, ReadError> {
        self.check_touches(bucket.as_str())?;
        self.services.history.buckets.acknowledged(bucket).await
    }

    /// Changes them. `edit` may run several times.
    pub async fn change_bucket_settings(
        &self,
        bucket: &Name,
        edit: impl Fn(&mut Bucket) + Send + Sync + 'static,
    ) -> Result<(), WriteError> {
        self.check_admin_below(&Folder::of(bucket), "change the versioning or object lock of").await?;
        self.services.history.buckets.change(bucket, edit).await
    }

    /// Sets or removes the longest retention of a bucket with object lock.
    pub async fn limit_retention(&self, bucket: &Name, max_days: Option<u32>) -> Result<(), WriteError> {
        self.check_admin_below(&Folder::of(bucket), "limit the retentions in").await?;
        self.services.history.buckets.limit_retention(bucket, max_days).await
    }

    pub async fn lifecycle(&self, bucket: &Name) -> Result<Lifecycle, ReadError> {
        self.check_touches(bucket.as_str())?;
        self.services.history.buckets.lifecycle(bucket).await
    }

    pub async fn set_lifecycle(&self, bucket: &Name, lifecycle: Lifecycle) -> Result<(), WriteError> {
        self.check_admin_below(&Folder::of(bucket), "change the lifecycle rules of").await?;
        self.services.history.buckets.set_lifecycle(bucket, lifecycle).await
    }

    /// Removes the lifecycle rules of a bucket that is about to be deleted. Refuses while it has versions or locked objects.
    pub async fn prepare_bucket_deletion(&self, bucket: &Name) -> Result<(), WriteError> {
        self.check_may_delete_bucket(bucket).await?;
        self.services.history.buckets.prepare_deletion(bucket).await
    }

    /// Ends the deletion of a bucket by resetting its versioning and object lock. Refuses if it has got an object meanwhile.
    pub async fn forget_bucket(&self, bucket: &Name) -> Result<(), WriteError> {
        self.check_may_delete_bucket(bucket).await?;
        self.services.history.buckets.forget(bucket).await
    }

    /// Gives a deleted bucket the `settings` that it had, after a write that was under way has brought it back.
    pub async fn revive_bucket(&self, bucket: &Name, settings: Bucket) -> Result<(), WriteError> {
        self.check_admin_below(&Folder::of(bucket), "change the versioning or object lock of").await?;
        self.services.history.buckets.revive(bucket, settings).await
    }

    async fn check_may_delete_bucket(&self, bucket: &Name) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        self.check_delete_folder(bucket).await?;
        // Deleting an empty bucket must not be a way for a write key to turn its protection off.
        if self.services.history.buckets.get(bucket).await?.versioning.is_some() {
            self.check_admin_below(&Folder::of(bucket), "delete the versioned bucket").await?;
        }
        Ok(())
    }

    /// Changes the state of an S3 version that was created with the lock `initial`.
    pub async fn edit_version(
        &self,
        key: VersionKey,
        initial: Protection,
        edit: Edit,
    ) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        self.check_write(&key.name)?;
        match edit {
            Edit::LegalHold(false) => self.check_admin(&key.name, "lift the legal hold of").await?,
            Edit::Retention { bypass: true, .. } | Edit::Remove { bypass: true } => {
                self.check_admin(&key.name, "bypass the retention of").await?;
            }
            Edit::LegalHold(true) | Edit::Retention { .. } => self.check_may_lock()?,
            Edit::Remove { .. } | Edit::Tags(_) => {}
        }
        self.services.object_versions.edit(key, initial, edit).await
    }

    /// Refuses a new version that asks for a lock which the caller may not set.
    pub(super) fn check_protection(&self, protection: Option<Protection>) -> Result<(), WriteError> {
        if protection.unwrap_or_default() == Protection::default() { Ok(()) } else { self.check_may_lock() }
    }

    /// A lock can outlast every admin, so the holder of a link must not set one.
    fn check_may_lock(&self) -> Result<(), WriteError> {
        match self.caller.knows_cluster {
            true => Ok(()),
            false => Err(WriteError::Denied(
                self.refusal("set a retention or a legal hold: that needs an access key"),
            )),
        }
    }

    fn check_touches(&self, folder: &str) -> Result<(), ReadError> {
        if self.caller.touches(folder) {
            Ok(())
        } else {
            Err(ReadError::NotFound(MissingResource::Prefix(folder.to_owned())))
        }
    }

    async fn check_admin(&self, name: &Name, action: &str) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if self.caller.may(Right::Admin, name) { Ok(()) } else { Err(self.needs_admin(action, name)) }
    }

    async fn check_admin_below(&self, folder: &Folder, action: &str) -> Result<(), WriteError> {
        self.check_not_revoked().await?;
        if self.caller.may_all(Right::Admin, folder.as_str()) {
            Ok(())
        } else {
            Err(self.needs_admin(action, folder))
        }
    }

    pub(super) fn needs_admin(&self, action: &str, target: &dyn std::fmt::Display) -> WriteError {
        WriteError::Denied(self.refusal(&format!("{action} {target}: that needs admin permission")))
    }
}
