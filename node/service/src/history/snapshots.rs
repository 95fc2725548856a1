//! Takes, lists and deletes snapshots.

use kepler_base::clock::wall_clock;
use kepler_records::history::snapshot::{Label, Snapshot, SnapshotId};
use kepler_records::history::{Folder, HistoryRefusal, snapshot};
use kepler_records::keys::is_of_user;
use kepler_records::procedure::{Call, Procedure};
use kepler_types::access::{CallerId, KeyId};
use kepler_types::record::{self, StoredRecord};
use tracing::info;

use crate::storage::Storage;
use crate::{MissingResource, ReadError, WriteError};

pub struct Snapshots(pub(super) Storage);

impl Snapshots {
    /// The snapshots on, above and below a folder in this node's catalog, the oldest first. Incomplete ones have no `seen`.
    pub async fn around(&self, folder: &Folder) -> Result<Vec<(SnapshotId, Snapshot)>, ReadError> {
        let mut found = self.0.records.scan::<Snapshot>().await?.records;
        found.retain(|stored| stored.key.folder.overlaps(folder));
        found.sort_by_key(|stored| stored.value.created_at);
        Ok(found.into_iter().map(|stored| (stored.key, stored.value)).collect())
    }

    /// Takes a snapshot. Without a label it is named after the time.
    pub async fn create(
        &self,
        folder: Folder,
        label: Option<Label>,
        by: Option<CallerId>,
        is_admin: bool,
    ) -> Result<(SnapshotId, Snapshot), WriteError> {
        self.0.past.enable().await?;
        let id = match label {
            Some(label) => SnapshotId { folder, label },
            None => self.unused_id(folder).await?,
        };
        let create = if is_admin { snapshot::create } else { snapshot::create_as_writer };
        let snapshot = self.0.procedures.run(create(id.clone(), by), None).await?;
        Ok((id, snapshot))
    }

    /// Takes the snapshot that a run of a backup reads.
    pub async fn create_for_backup(&self, id: SnapshotId) -> Result<Snapshot, WriteError> {
        self.0.past.enable().await?;
        self.0.procedures.run(snapshot::create_for_backup(id), None).await
    }

    /// Deletes a snapshot, also one that is only announced or cannot be decoded.
    pub async fn delete(&self, id: &SnapshotId) -> Result<(), WriteError> {
        let name = record::name_of::<Snapshot>(id)?;
        match self.0.procedures.perform(Call::delete(name), None).await {
            Err(WriteError::NotFound(_)) => Err(WriteError::NotFound(MissingResource::Snapshot(id.clone()))),
            Err(error) => Err(error),
            Ok(_) => {
                self.note_deleted(id).await;
                Ok(())
            }
        }
    }

    /// A snapshot, if a key of the user with this id took it.
    pub async fn taken_by(
        &self,
        id: &SnapshotId,
        user: KeyId,
    ) -> Result<Option<StoredRecord<Snapshot>>, WriteError> {
        let stored = self.0.records.get::<Snapshot>(id).await?;
        let stored = stored.ok_or_else(|| WriteError::NotFound(MissingResource::Snapshot(id.clone())))?;
        let author = stored.value.by.clone();
        let is_theirs = Procedure::new(async move |calls| is_of_user(&calls, author.as_ref(), &user).await);
        Ok(self.0.procedures.run(is_theirs, None).await?.then_some(stored))
    }

    /// Deletes the snapshot that was read, and no later one of its name.
    pub async fn delete_unchanged(&self, snapshot: &StoredRecord<Snapshot>) -> Result<(), WriteError> {
        if !self.0.procedures.delete_if_unchanged(snapshot).await? {
            return Err(HistoryRefusal::Contended.into());
        }
        self.note_deleted(&snapshot.key).await;
        Ok(())
    }

    async fn note_deleted(&self, id: &SnapshotId) {
        info!(folder = %id.folder, label = %id.label, "a snapshot was deleted");
        self.0.admission.count_history().await;
    }

    /// A default label, with a number if the folder has had a snapshot in the same second.
    async fn unused_id(&self, folder: Folder) -> Result<SnapshotId, WriteError> {
        let first = Label::at(wall_clock());
        let mut id = SnapshotId { folder, label: first.clone() };
        for number in 2.. {
            if self.0.records.get::<Snapshot>(&id).await?.is_none() {
                break;
            }
            id.label = format!("{first}-{number}").parse().expect("digits keep a label valid");
        }
        Ok(id)
    }
}
