//! Reads and changes the states of S3 versions.

use kepler_protocol::history::object_lock::{self, Edit, States, VersionKey, VersionState};
use kepler_protocol::name::Name;
use kepler_protocol::object_version::Protection;

use super::Base;
use crate::service::{ReadError, WriteError};

/// The retention, legal hold, tags and removal of versions.
pub struct Versions(pub(super) Base);

impl Versions {
    /// The state of a version, read from a majority; `None` if nothing has changed since it was written.
    pub async fn get(&self, key: &VersionKey) -> Result<Option<VersionState>, ReadError> {
        Ok(self.0.records.get(key).await?.map(|stored| stored.value))
    }

    /// The states of a name's versions in this node's catalog.
    pub async fn local_of(&self, name: &Name) -> Result<States, ReadError> {
        Ok(object_lock::states_of(name, self.0.records.scan_prefix(&VersionKey::prefix(name)).await?)?)
    }

    /// Changes the state of a version that was created with the lock `initial`.
    pub async fn edit(&self, key: VersionKey, initial: Protection, edit: Edit) -> Result<(), WriteError> {
        self.0.past.enable().await?;
        self.0.procedures.run(&mut object_lock::edit(key, initial, edit), None).await
    }
}
