//! Permissions for S3's versions. Share links and anonymous clients get the current version only.

use std::sync::Arc;

use kepler_api::Durability;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::history::bucket::Bucket;
use kepler_records::history::lifecycle::Lifecycle;
use kepler_records::history::object_lock::{VersionKey, VersionState};
use kepler_records::history::object_version::{Entry, Part, VersionId, Versioning};
use kepler_records::history::timeline::MAX_PAST_VERSIONS;
use kepler_types::access::Right;
use kepler_types::name::Name;

use super::GuardedServices;
use crate::{ReadError, Removal, Select, Services, VersionPage, VersionQuery, WriteError};

impl GuardedServices {
    /// The settings of the bucket that `name` is in, without asking other members.
    pub async fn local_bucket_settings(&self, name: &Name) -> Result<Bucket, ReadError> {
        self.services.writer.buckets().local(name).await
    }

    /// The same with every acknowledged change.
    pub async fn recent_bucket_settings(&self, name: &Name) -> Result<Bucket, ReadError> {
        self.services.writer.buckets().recent(name).await
    }

    /// The lifecycle rules of a bucket, without asking other members.
    pub async fn local_lifecycle(&self, bucket: &Name) -> Result<Arc<Lifecycle>, ReadError> {
        self.services.history.buckets.local_lifecycle(bucket).await
    }

    /// The folders of the buckets in which versioning was ever enabled. They exist even if they have no live name.
    pub async fn versioned_buckets(&self) -> Result<Vec<Name>, ReadError> {
        let all = self.services.records.scan::<Bucket>().await?.records.into_iter();
        let seen = all
            .filter(|bucket| bucket.value.versioning.is_some() && self.caller.touches(bucket.key.as_str()));
        Ok(seen.map(|bucket| bucket.key).collect())
    }

    /// A version or delete marker by its id. A caller that may write the name gets it too, to change its lock or tags.
    pub async fn find_version(
        &self,
        name: &Name,
        versioning: &Versioning,
        id: VersionId,
        least: Consistency,
    ) -> Result<Option<Entry>, ReadError> {
        if !self.caller.may(Right::Read, name) && !self.caller.may(Right::Write, name) {
            return Ok(None);
        }
        // Only a majority can say that a version is still the current one.
        let least = if self.caller.sees_history() { least } else { Consistency::Majority };
        let Some(entry) = self.services.chains.find(name, versioning, id, least).await? else {
            return Ok(None);
        };
        let access = self.history_access().await?;
        let is_shown = self.services.past.visible_to(&access).shows(name, &entry).await?;
        let is_current = entry.is_latest() && !entry.is_marker();
        Ok((is_shown && (self.caller.sees_history() || is_current)).then_some(entry))
    }

    /// The delete marker that hides a name, as far as this node knows.
    pub async fn current_marker(
        &self,
        name: &Name,
        versioning: &Versioning,
    ) -> Result<Option<Entry>, ReadError> {
        if !self.caller.may(Right::Read, name) || !self.caller.sees_history() {
            return Ok(None);
        }
        let chain = self.services.chains.local_chain(name, versioning, Part::default()).await?;
        let Some(marker) = chain.entries().first().filter(|entry| entry.is_marker()).cloned() else {
            return Ok(None);
        };
        let access = self.history_access().await?;
        Ok(self.services.past.visible_to(&access).shows(name, &marker).await?.then_some(marker))
    }

    /// The lock and tags of a version, if they were changed since it was written.
    pub async fn changes_to_version(
        &self,
        key: &VersionKey,
        least: Consistency,
    ) -> Result<Option<VersionState>, ReadError> {
        self.check_read(&key.name)?;
        self.services.chains.state(key, least).await
    }

    /// A page of versions and delete markers.
    pub async fn list_versions(
        &self,
        query: &VersionQuery,
        versioning: &Versioning,
    ) -> Result<VersionPage, ReadError> {
        let prefix = query.names.prefix.as_str();
        let ranges = match (self.caller.sees_history(), self.caller.may_all(Right::Read, prefix)) {
            (false, _) => Vec::new(),
            (true, true) => vec![prefix],
            (true, false) => self.caller.reads_below(prefix),
        };
        let may_list = |name: &Name| self.caller.sees_history() && self.caller.may_list(name);
        let access = self.history_access().await?;
        self.services.chains.list(query, versioning, &ranges, may_list, &access).await
    }

    /// Hides a name behind a delete marker, and returns the marker's id.
    pub async fn mark_deleted(
        &self,
        name: Name,
        versioning: Versioning,
        precondition: Precondition,
    ) -> Result<VersionId, WriteError> {
        self.check_not_revoked().await?;
        self.check_write(&name)?;
        self.confirm_write(&name, Durability::Quorum).await?;
        let marked = self.services.object_versions.mark_deleted(
            name.clone(),
            versioning,
            precondition,
            self.by.clone(),
        );
        self.ending(&name, Box::pin(marked)).await
    }

    /// Deletes versions and markers of a name. `bypass` lifts governance retention, and counts only for an admin.
    pub async fn remove_versions(
        &self,
        name: Name,
        versioning: Versioning,
        ids: Vec<VersionId>,
        bypass: bool,
    ) -> Result<Vec<Removal>, WriteError> {
        self.check_not_revoked().await?;
        self.check_write(&name)?;
        if !self.caller.sees_history() {
            return Err(WriteError::Denied(self.refusal("delete versions")));
        }
        Box::pin(self.check_shown(&name, &versioning, &ids)).await?;
        let bypass = bypass && self.caller.may(Right::Admin, &name);
        let removed =
            self.services.object_versions.remove(name.clone(), versioning, ids, bypass, self.by.clone());
        self.ending(&name, Box::pin(removed)).await.map_err(|error| self.redact_error(error))
    }

    /// Fails for a version or delete marker that the caller does not see.
    async fn check_shown(
        &self,
        name: &Name,
        versioning: &Versioning,
        ids: &[VersionId],
    ) -> Result<(), WriteError> {
        let access = self.history_access().await?;
        let Services { past, chains, .. } = &*self.services;
        let mut visible = past.visible_to(&access);
        if access.is_complete()
            || visible.sees_all(&past.of_name(name, Select::All, None, MAX_PAST_VERSIONS).await?)
        {
            return Ok(());
        }
        let chain = chains.chain(name, versioning, Part { ids, length: 1 }).await?;
        for entry in ids.iter().filter_map(|id| chain.find(*id)) {
            if !visible.shows_above(name, entry, chain.after(entry.id).first()).await? {
                return Err(self.denied(name));
            }
        }
        Ok(())
    }
}
