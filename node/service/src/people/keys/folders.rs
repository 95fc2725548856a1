//! Keeps the records of homes and shared folders ([`kepler_records::sharing`]) bound to their folders.

mod memberships;

use std::sync::Arc;
use std::time::Duration;

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::folder::move_quota;
use kepler_records::sharing::SharedFolder;
use kepler_store::{Select, Store};
use kepler_types::name::Name;
use kepler_types::record::EncodedRecord;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use tracing::info;

use super::key_records::KeyRecords;
use super::known::KnownKeys;
use super::users::Users;
use crate::storage::{Names, Procedures, Records};
use crate::{ReadError, WriteError};

/// How long the record of a deleted or unshared folder is kept.
const UNUSED_KEPT: Duration = Duration::from_secs(90 * 86_400);

/// The past versions of a folder's name among which its marker is looked for.
const MARKERS_SEARCHED: usize = 64;

/// Homes and shared folders, with their members.
pub(crate) struct SharedFolders {
    pub(super) store: Store,
    pub(super) names: Arc<Names>,
    pub(super) records: Records,
    pub(super) procedures: Arc<Procedures>,
    pub(super) known: Arc<KnownKeys>,
    pub(super) key_records: Arc<KeyRecords>,
    pub(super) users: Arc<Users>,
}

impl SharedFolders {
    /// The records in this node's catalog that `is_wanted` accepts. Those whose markers are gone are marked as deleted.
    pub(crate) async fn shared_folders(
        &self,
        is_wanted: impl Fn(&SharedFolder) -> bool,
    ) -> Result<Vec<SharedFolder>, ReadError> {
        let mut scan = self.records.scan::<SharedFolder>().await?;
        if let Some(record) = scan.undecodable.pop() {
            return Err(record.into());
        }
        let mut folders: Vec<SharedFolder> = scan.records.into_iter().map(|stored| stored.value).collect();
        folders.retain(is_wanted);
        for folder in &mut folders {
            folder.latest.until = self.deleted_at(folder, Consistency::Local).await?;
        }
        Ok(folders)
    }

    /// Binds the shared folders in `from` to their names in `to`. It skips those whose markers are newer than the move, so a
    /// resumed job may repeat it.
    pub(crate) async fn follow_move(
        &self,
        from: &Name,
        to: &Name,
        has_seen: impl Fn(&Dot) -> bool,
    ) -> Result<(), WriteError> {
        for folder in self.shared_folders(|folder| folder.is_within(from.as_str())).await? {
            if folder.is_in_use() && has_seen(&folder.marker) {
                self.rebind(&folder, moved_name(&folder, from, to)?).await?;
            }
        }
        Ok(())
    }

    /// Moves the quotas of the shared folders that have arrived in `to`. Any earlier, a full quota would stop the move.
    pub(crate) async fn move_quotas(&self, from: &Name, to: &Name) -> Result<(), WriteError> {
        for folder in self.shared_folders(|folder| folder.is_within(to.as_str())).await? {
            let source = format!("{from}{}", &folder.name().as_str()[to.as_str().len()..]);
            if let Some(left) = folder.former.last().filter(|left| left.name.as_str() == source) {
                self.procedures.run(move_quota(left.name.clone(), folder.name().clone()), None).await?;
            }
        }
        Ok(())
    }

    /// Binds a record to the folder `name`, which is made if it is missing.
    pub(crate) async fn rebind(&self, folder: &SharedFolder, name: Name) -> Result<(), WriteError> {
        let now = wall_clock();
        let marker = self.ensure_marker(&name).await?;
        info!(from = %folder.name(), to = %name, "the members of a shared folder follow it");
        let old = folder.marker;
        self.update_folder(folder, move |folder| {
            if folder.marker == old {
                folder.rebind(name.clone(), marker, now);
            }
        })
        .await
    }

    /// Gives the shared folders in `prefix` the names that they had there at `time`, before a restore moves their files back.
    pub(crate) async fn undo_moves(
        &self,
        prefix: &str,
        time: UnixMillis,
        is_restored: impl Fn(&Name) -> bool,
    ) -> Result<(), WriteError> {
        let mut moves = Vec::new();
        for folder in self.shared_folders(|folder| folder.is_within(prefix)).await? {
            if folder.is_in_use()
                && let Some(name) = name_at(&folder, time)
                && name.as_str().starts_with(prefix)
                && is_restored(&name)
                && self.is_vacant(&name).await?
            {
                moves.push((folder, name));
            }
        }
        for (folder, name) in moves {
            self.rebind(&folder, name.clone()).await?;
            self.move_quotas(folder.name(), &name).await?;
        }
        Ok(())
    }

    /// The deleted folders that had their last names at `time`, if those are free. A backup of that time can bring them back.
    pub(crate) async fn deleted_since(&self, time: UnixMillis) -> Result<Vec<SharedFolder>, ReadError> {
        let mut found = Vec::new();
        for folder in self.shared_folders(|_| true).await? {
            if name_at(&folder, time).as_ref() == Some(folder.name()) && self.is_vacant(folder.name()).await?
            {
                found.push(folder);
            }
        }
        Ok(found)
    }

    /// Gives those of the `deleted` folders that are back their members.
    pub(crate) async fn revive(&self, deleted: Vec<SharedFolder>) -> Result<(), WriteError> {
        for folder in deleted {
            if !self.is_vacant(folder.name()).await? {
                self.rebind(&folder, folder.name().clone()).await?;
            }
        }
        Ok(())
    }

    /// Whether this node's catalog has no name in a folder.
    async fn is_vacant(&self, folder: &Name) -> Result<bool, ReadError> {
        Ok(self.store.catalog().list(folder.to_string(), None, None, 1).await?.files.is_empty())
    }

    /// Makes this node look at the markers again, after one may have been deleted.
    pub(crate) fn forget_folders(&self) {
        self.known.forget_permissions();
    }

    /// Records which folders were deleted, and deletes the records that have long been unused.
    pub(super) async fn sweep_folders(&self) -> Result<(), WriteError> {
        let mut result = Ok(());
        for stored in self.records.scan::<SharedFolder>().await?.records {
            let folder = &stored.value;
            if !self.records.looks_after::<SharedFolder>(&folder.id) {
                continue;
            }
            if folder.is_in_use() {
                result = result.and(self.record_deletion(folder).await);
            // Without its record, a deleted home would go by name again.
            } else if !folder.is_home() && stored.age(wall_clock()) > UNUSED_KEPT {
                result = result.and(self.procedures.delete_if_unchanged(&stored).await.map(drop));
            }
        }
        result
    }

    /// The record of the folder `name`, which may not be stored yet. A missing folder is made.
    async fn folder_at(&self, name: &Name) -> Result<SharedFolder, WriteError> {
        let known = self.shared_folders(|folder| folder.name() == name).await?;
        if let Some(folder) = known.into_iter().find(SharedFolder::exists) {
            return Ok(folder);
        }
        let marker = self.ensure_marker(name).await?;
        match self.records.get::<SharedFolder>(&marker).await? {
            // Its record has moved on, and its marker is about to.
            Some(stored) if stored.value.marker != marker => Err(WriteError::Busy(name.clone())),
            _ => Ok(SharedFolder::new(name.clone(), marker)),
        }
    }

    /// Changes the record of `folder`, or stores it for the first time. `edit` may run several times.
    pub(super) async fn update_folder(
        &self,
        folder: &SharedFolder,
        edit: impl Fn(&mut SharedFolder) + Send + 'static,
    ) -> Result<(), WriteError> {
        let first = folder.clone();
        let change = move |stored: Option<SharedFolder>| {
            let mut folder = stored.unwrap_or_else(|| first.clone());
            edit(&mut folder);
            Ok(Some(folder))
        };
        let updated = Box::pin(self.procedures.update(folder.id, change)).await;
        self.known.forget_permissions();
        updated
    }

    /// When a folder's marker ended, if it has. Where history cannot tell, the time leaves its members nothing to see.
    async fn deleted_at(
        &self,
        folder: &SharedFolder,
        least: Consistency,
    ) -> Result<Option<UnixMillis>, ReadError> {
        if !folder.exists() {
            return Ok(folder.latest.until);
        }
        let history =
            self.store.catalog().history_of(folder.name(), Select::All, None, MARKERS_SEARCHED).await?;
        if history.live.iter().any(|version| version.file() == folder.marker) {
            return Ok(None);
        }
        let last = history.past.iter().find(|past| past.version.file() == folder.marker);
        let ended_at = last.map(|last| last.ended_at());
        if ended_at.is_some() && least == Consistency::Local {
            return Ok(ended_at);
        }
        // This node may have the record before the marker.
        match Box::pin(self.names.find(folder.name(), least)).await {
            Ok(found) if found.survivors.iter().any(|version| version.file() == folder.marker) => Ok(None),
            Ok(_) | Err(ReadError::NotFound(_)) => Ok(Some(ended_at.unwrap_or_default())),
            Err(error) => Err(error),
        }
    }

    async fn record_deletion(&self, folder: &SharedFolder) -> Result<(), WriteError> {
        let Some(time) = self.deleted_at(folder, Consistency::Majority).await? else { return Ok(()) };
        let marker = folder.marker;
        self.update_folder(folder, move |folder| {
            if folder.marker == marker {
                folder.latest.until = Some(time);
            }
        })
        .await
    }

    /// The identity of a folder's marker, which is written if there is none.
    async fn ensure_marker(&self, name: &Name) -> Result<Dot, WriteError> {
        Box::pin(self.key_records.track_files()).await?;
        match self.names.head(name).await {
            Err(ReadError::NotFound(_)) => {}
            head => return Ok(head?.file()),
        }
        let write = self.records.write(
            name.clone(),
            EncodedRecord::default(),
            Precondition::Absent,
            Durability::Quorum,
        );
        match Box::pin(write).await {
            Err(WriteError::PreconditionFailed { .. }) => Ok(self.names.head(name).await?.file()),
            written => written,
        }
    }
}

/// The name that a shared folder in `from` gets when that moves to `to`.
pub(crate) fn moved_name(folder: &SharedFolder, from: &Name, to: &Name) -> Result<Name, WriteError> {
    Ok(format!("{to}{}", &folder.name().as_str()[from.as_str().len()..]).parse()?)
}

/// The name that a folder had at `time` and has lost since. Before its members' history begins, that may have been another's.
fn name_at(folder: &SharedFolder, time: UnixMillis) -> Option<Name> {
    if folder.members.values().all(|member| time < member.history_since) {
        return None;
    }
    let mut spans = folder.former.iter().chain([&folder.latest]);
    spans.find(|span| span.since <= time && Some(time) < span.until).map(|span| span.name.clone())
}
