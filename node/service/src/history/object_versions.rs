//! Writes delete markers, and locks and deletes S3 versions ([`kepler_records::history::object_version::removal`]).

use std::sync::Arc;

use futures::{StreamExt as _, stream};
use kepler_catalog::command::Precondition;
use kepler_records::history::object_lock;
use kepler_records::history::object_lock::{Edit, VersionKey};
use kepler_records::history::object_version::{Entry, Label, Protection, VersionId, Versioning, removal};
use kepler_records::procedure::{CallError as _, ErrorKind};
use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use kepler_types::version::Dot;

use crate::WriteError;
use crate::storage::{Past, Procedures, Storage, Writer};

/// Versions of one name that are marked as removed concurrently.
const REMOVED_AT_ONCE: usize = 16;

/// What became of one version that was to be deleted; `None` if it did not exist.
pub type Removal = Result<Option<Entry>, WriteError>;

/// Changes the versions of objects in versioned buckets.
pub struct ObjectVersions {
    past: Arc<Past>,
    procedures: Arc<Procedures>,
    writer: Arc<Writer>,
}

impl ObjectVersions {
    pub fn new(storage: &Storage) -> Self {
        let Storage { past, procedures, writer, .. } = storage.clone();
        Self { past, procedures, writer }
    }

    /// Changes the state of a version that was created with the lock `initial`.
    pub async fn edit(&self, key: VersionKey, initial: Protection, edit: Edit) -> Result<(), WriteError> {
        self.past.enable().await?;
        self.procedures.run(object_lock::edit(key, initial, edit), None).await
    }

    /// Writes a delete marker, and returns its id.
    pub async fn mark_deleted(
        self: &Arc<Self>,
        name: Name,
        versioning: Versioning,
        precondition: Precondition,
        by: Option<CallerId>,
    ) -> Result<VersionId, WriteError> {
        let this = self.clone();
        let label = Label { is_null: versioning.is_suspended, ..Label::default() };
        let marking = async move { this.write_marker(&name, label, precondition, by).await };
        Ok(VersionId::new(self.writer.detached(marking).await?, label.is_null))
    }

    /// Deletes versions and markers of one name, and makes the latest of the others current. If it is interrupted, a
    /// retry or the sweep finishes it.
    pub async fn remove(
        self: &Arc<Self>,
        name: Name,
        versioning: Versioning,
        ids: Vec<VersionId>,
        bypass: bool,
        by: Option<CallerId>,
    ) -> Result<Vec<Removal>, WriteError> {
        let this = self.clone();
        let removing = async move {
            let found = this.procedures.run(removal::find(name.clone(), versioning, ids), by.clone()).await?;
            let marking = stream::iter(found).map(|entry| this.mark_removed(&name, entry, bypass));
            let removals: Vec<Removal> = marking.buffered(REMOVED_AT_ONCE).collect().await;
            let may_be_marked = |removal: &Removal| {
                removal.as_ref().map_or_else(|error| error.kind() == ErrorKind::Unknown, Option::is_some)
            };
            this.repair(&name, &versioning, by).await.map_err(|error| match removals.iter().any(may_be_marked) {
                true => error.unfinished(format!("the version of {name} may be deleted, and still be read until the request is repeated")),
                // Clients retry a 503, and a later attempt may find the name at rest.
                false if matches!(error, WriteError::KeepsChanging(_)) => WriteError::NotReady(error.to_string()),
                false => error,
            })?;
            Ok(removals)
        };
        self.writer.detached(removing).await
    }

    async fn mark_removed(&self, name: &Name, entry: Option<Entry>, bypass: bool) -> Removal {
        let Some(entry) = entry else { return Ok(None) };
        self.past.enable().await?;
        self.procedures.run(removal::mark_removed(name.clone(), &entry, bypass), None).await?;
        Ok(Some(entry))
    }

    /// See [`removal::repair`].
    pub async fn repair(
        &self,
        name: &Name,
        versioning: &Versioning,
        by: Option<CallerId>,
    ) -> Result<(), WriteError> {
        self.procedures.run(removal::repair(name.clone(), *versioning), by).await
    }

    async fn write_marker(
        &self,
        name: &Name,
        label: Label,
        precondition: Precondition,
        by: Option<CallerId>,
    ) -> Result<Dot, WriteError> {
        let mut attributes = Attributes::default();
        Label::write(Some(&label), &mut attributes)?;
        Ok(self.writer.mark_deleted(name, attributes, precondition, by).await?.dot)
    }
}
