//! DeleteObject and DeleteObjects. In a versioned bucket they write a delete marker, or delete the version that they name.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use kepler_api::Durability;
use kepler_catalog::command::Consistency;
use kepler_records::history::object_version::{VersionId, Versioning};
use kepler_service::{Removal, WriteError};
use kepler_types::name::Name;
use kepler_types::preconditions::Tags;
use kepler_types::sums::Sums;
use s3s::dto::{
    DeleteObjectInput, DeleteObjectOutput, DeleteObjectsInput, DeleteObjectsOutput, DeletedObject,
    Error as Failed, ObjectIdentifier,
};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::Asker;
use crate::error::write_error;
use crate::versioning::VersionSelector;
use crate::{buckets, conditions, names, object_lock, settings, versioning};

/// The most keys of one DeleteObjects.
const MAX_DELETED: usize = 1000;

/// Keys that are deleted concurrently, and so share their messages and commits.
const DELETED_AT_ONCE: usize = 128;

/// The version or marker that a deletion has written or removed; the default in a bucket without versioning.
#[derive(Clone, Copy, Default)]
struct DeleteOutcome {
    id: Option<VersionId>,
    is_marker: bool,
}

impl DeleteOutcome {
    /// A version that does not exist counts as deleted, as on AWS.
    fn of(id: VersionId, removal: Removal) -> S3Result<Self> {
        let entry = removal.map_err(write_error)?;
        Ok(Self { id: Some(id), is_marker: entry.is_some_and(|entry| entry.is_marker()) })
    }
}

/// Without a condition, a missing object is no error.
async fn delete(
    asker: &Asker,
    name: Name,
    wanted: VersionSelector,
    if_match: Option<Tags>,
) -> S3Result<DeleteOutcome> {
    match wanted {
        VersionSelector::Only => {
            let precondition = conditions::precondition(asker, &name, if_match, None).await?;
            match asker.services.delete(&name, None, precondition, Durability::Quorum).await {
                Ok(()) | Err(WriteError::NotFound(_)) => Ok(DeleteOutcome::default()),
                Err(error) => Err(write_error(error)),
            }
        }
        VersionSelector::Current(versioning) => {
            let precondition = conditions::precondition(asker, &name, if_match, None).await?;
            let id =
                asker.services.mark_deleted(name, versioning, precondition).await.map_err(write_error)?;
            Ok(DeleteOutcome { id: Some(id), is_marker: true })
        }
        VersionSelector::Version(versioning, id) => {
            if let Some(tags) = if_match {
                let content =
                    versioning::find(asker, &name, &versioning, id, Consistency::Majority).await?.content;
                if content.is_none_or(|content| !tags.matches_strongly(&Sums::etag(&content))) {
                    return Err(conditions::failed());
                }
            }
            remove(asker, name, versioning, vec![id]).await.pop().expect("each id has a result")
        }
    }
}

async fn remove(
    asker: &Asker,
    name: Name,
    versioning: Versioning,
    ids: Vec<VersionId>,
) -> Vec<S3Result<DeleteOutcome>> {
    match asker.services.remove_versions(name, versioning, ids.clone(), object_lock::bypasses(asker)).await {
        Ok(removals) => {
            ids.into_iter().zip(removals).map(|(id, removal)| DeleteOutcome::of(id, removal)).collect()
        }
        Err(error) => {
            let error = write_error(error);
            let copy = || {
                let mut copy = S3Error::with_message(
                    error.code().clone(),
                    error.message().unwrap_or_default().to_owned(),
                );
                error.status_code().into_iter().for_each(|status| copy.set_status_code(status));
                Err(copy)
            };
            ids.iter().map(|_| copy()).collect()
        }
    }
}

pub async fn one(asker: &Asker, input: DeleteObjectInput) -> S3Result<DeleteObjectOutput> {
    let bucket = &input.bucket;
    let ((), settings) = futures::try_join!(buckets::demand(asker, bucket), settings::recent(asker, bucket))?;
    let wanted = VersionSelector::under(settings.versioning, input.version_id.as_deref())?;
    let if_match = conditions::read_tags(&asker.headers, "if-match");
    let DeleteOutcome { id, is_marker } =
        delete(asker, names::object(bucket, &input.key)?, wanted, if_match).await?;
    let version_id = id.map(|id| id.to_string());
    let delete_marker = is_marker.then_some(true);
    Ok(DeleteObjectOutput { version_id, delete_marker, ..DeleteObjectOutput::default() })
}

fn id_of(object: &ObjectIdentifier) -> Option<&str> {
    object.version_id.as_deref().filter(|id| !id.is_empty())
}

/// Deletes the objects of a request that have one key, and returns each result with the object's position. Versions are
/// removed together, so that none is made current only to be deleted next.
async fn delete_key(
    asker: &Asker,
    bucket: &str,
    versioning: Option<Versioning>,
    objects: Vec<(usize, ObjectIdentifier)>,
) -> Vec<(usize, S3Result<DeleteOutcome>)> {
    let mut results = Vec::new();
    let mut together = Vec::new();
    let mut target = None;
    for (at, object) in objects {
        let found = names::object(bucket, &object.key)
            .and_then(|name| Ok((name, VersionSelector::under(versioning, id_of(&object))?)));
        match (found, object.e_tag.map(|tag| conditions::tags(&[tag.value()]))) {
            (Ok((name, VersionSelector::Version(versioning, id))), None) => {
                target = Some((name, versioning));
                together.push((at, id));
            }
            (Ok((name, wanted)), if_match) => results.push((at, delete(asker, name, wanted, if_match).await)),
            (Err(error), _) => results.push((at, Err(error))),
        }
    }
    if let Some((name, versioning)) = target {
        let (positions, ids): (Vec<usize>, Vec<VersionId>) = together.into_iter().unzip();
        results.extend(positions.into_iter().zip(remove(asker, name, versioning, ids).await));
    }
    results
}

pub async fn many(asker: &Asker, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    let bucket = &input.bucket;
    let objects = input.delete.objects;
    let versioning = buckets::demand_for_write(asker, bucket).await?.versioning;
    if objects.len() > MAX_DELETED {
        return Err(s3_error!(MalformedXML, "One request deletes at most {MAX_DELETED} objects."));
    }
    let mut by_key = BTreeMap::<String, Vec<_>>::new();
    for (at, object) in objects.iter().enumerate() {
        by_key.entry(object.key.clone()).or_default().push((at, object.clone()));
    }
    let deleting =
        stream::iter(by_key.into_values()).map(|objects| delete_key(asker, bucket, versioning, objects));
    let mut results = deleting.buffer_unordered(DELETED_AT_ONCE).concat().await;
    results.sort_by_key(|(at, _)| *at);
    let mut deleted = Vec::new();
    let mut errors = Vec::new();
    for (object, (_, result)) in objects.into_iter().zip(results) {
        let version_id = id_of(&object).filter(|_| versioning.is_some()).map(str::to_owned);
        match result {
            Ok(DeleteOutcome { id, is_marker }) => deleted.push(DeletedObject {
                key: Some(object.key),
                version_id,
                delete_marker: is_marker.then_some(true),
                delete_marker_version_id: id.filter(|_| is_marker).map(|id| id.to_string()),
            }),
            Err(error) => errors.push(Failed {
                code: Some(error.code().as_str().to_owned()),
                message: error.message().map(str::to_owned),
                key: Some(object.key),
                version_id,
            }),
        }
    }
    if input.delete.quiet == Some(true) {
        deleted.clear();
    }
    Ok(DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..DeleteObjectsOutput::default() })
}
