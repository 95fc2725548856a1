//! Deletes S3 versions, in three steps: [`find`] the versions, mark each as removed ([`mark_removed`]), and [`repair`] the name.
//!
//! The removals are separate procedures, so that a request for many versions can run them concurrently. If a deletion stops after
//! a removal, its retry or the sweep makes the repair.

use kepler_catalog::command::Precondition;
use kepler_types::attributes::{self, Attributes};
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::record::TooLarge;

use super::{Entry, Label, Repair, VersionId, Versioning};
use crate::history::object_lock::{self, Edit, VersionKey};
use crate::procedure::{Call, Failure, Procedure};

/// How many repairs may lose to other writes before a deletion gives up.
const MAX_LOST_REPAIRS: usize = 16;

/// The entry of each id, if it exists. A delete marker that only the end of a version implies is written first, because it
/// would otherwise go with that version.
pub fn find(name: Name, versioning: Versioning, ids: Vec<VersionId>) -> Procedure<Vec<Option<Entry>>> {
    Procedure::new(async move |calls| {
        let chain = calls.perform(Call::Chain(name.clone(), versioning, ids.clone())).await?.into_chain();
        if let Some(marker) = chain.implied_marker().filter(|marker| !ids.contains(&marker.id)) {
            let mut attributes = Attributes::default();
            Label::write(Some(&marker.label()), &mut attributes)
                .map_err(|_| TooLarge(attributes::MAX_BYTES))?;
            calls
                .conditionally(Call::WriteMarker { name, attributes, precondition: Precondition::Absent })
                .await?;
        }
        Ok(ids.iter().map(|id| chain.find(*id).cloned()).collect())
    })
}

/// Marks a version as removed, unless it is locked. `bypass` overrides a retention in governance mode.
pub fn mark_removed(name: Name, entry: &Entry, bypass: bool) -> Procedure<()> {
    object_lock::edit(
        VersionKey { name, identity: entry.identity },
        entry.protection,
        Edit::Remove { bypass },
    )
}

/// Writes until reads return the latest version. The name is read again after each write, so of several concurrent deletions
/// the last one sees all the removals.
pub fn repair(name: Name, versioning: Versioning) -> Procedure<()> {
    Procedure::new(async move |calls| {
        let mut lost = 0;
        while lost <= MAX_LOST_REPAIRS {
            let chain = calls.perform(Call::Chain(name.clone(), versioning, Vec::new())).await?.into_chain();
            let name = name.clone();
            let write = match chain.repair().cloned() {
                None => return Ok(()),
                Some(Repair::EndSurvivor(dot)) => {
                    Call::Delete { name, version: Some(dot), precondition: Precondition::None }
                }
                Some(Repair::Delete(head)) => {
                    Call::Delete { name, version: None, precondition: Precondition::Head(head) }
                }
                Some(Repair::Reinstate { entry, over }) => {
                    Call::Reinstate(name, entry, over.map_or(Precondition::Absent, Precondition::Head))
                }
            };
            lost += usize::from(calls.conditionally(write).await?.is_none());
            if Bug::RepairsOnce.is_planted() {
                return Ok(());
            }
        }
        Err(Failure::KeepsChanging(name).into())
    })
}
