//! Opens the object or version that a request names, with its current tags and lock.

use kepler_catalog::command::Consistency;
use kepler_records::history::object_lock::{Edit, VersionKey};
use kepler_records::history::object_version::{Entry, Protection, VersionId, Write};
use kepler_service::{OpenFile, ReadError};
use kepler_types::name::Name;
use kepler_types::version::{Content, Version};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::Asker;
use crate::error::{read_error, write_error};
use crate::tags::TagSet;
use crate::versioning::VersionSelector;
use crate::{buckets, names, versioning};

/// An opened object.
pub struct Object {
    /// Its `created_at` is the time of the version's first write.
    pub file: OpenFile,
    pub content: Content,
    /// `None` in a bucket without versioning.
    pub id: Option<VersionId>,
    /// Whether it is the object that a read without a version id returns.
    pub is_current: bool,
    pub tags: TagSet,
    pub protection: Protection,
}

impl Object {
    /// The value of `x-amz-version-id`.
    pub fn version_id(&self) -> Option<String> {
        self.id.map(|id| id.to_string())
    }
}

/// Opens the version that `?versionId` names, or the current one.
pub async fn open(asker: &Asker, bucket: &str, key: &str) -> S3Result<Object> {
    open_version(asker, bucket, key, asker.query.get("versionId")).await
}

/// Opens a version by its id, or the current one. The error tells a missing key from a missing bucket.
pub async fn open_version(asker: &Asker, bucket: &str, key: &str, id: Option<&str>) -> S3Result<Object> {
    let name = names::object(bucket, key)?;
    let wanted = VersionSelector::for_read(asker, bucket, id).await?;
    let named = match wanted {
        VersionSelector::Version(versioning, id) => {
            Some(versioning::find(asker, &name, &versioning, id, Consistency::Local).await?)
        }
        VersionSelector::Only | VersionSelector::Current(_) => None,
    };
    let mut file = match asker.services.open(&name, named.as_ref().map(|entry| entry.dot)).await {
        Err(ReadError::NotFound(_)) => return Err(missing(asker, bucket, &name, wanted).await?),
        opened => opened.map_err(read_error)?,
    };
    let content = file.version.content.clone().ok_or_else(no_such_key)?;
    let tags = TagSet::read(&content.attributes);
    let Some(entry) = named.or_else(|| entry_of(&file.version, wanted)) else {
        return Ok(Object {
            file,
            content,
            id: None,
            is_current: true,
            tags,
            protection: Protection::default(),
        });
    };
    file.version.created_at = entry.created_at;
    let key = VersionKey { name, identity: entry.identity };
    let mut state = asker.services.changes_to_version(&key, file.consistency).await;
    // Its record has other home replicas than the name.
    if let Err(ReadError::NoQuorum { .. }) = state {
        file.consistency = Consistency::Local;
        state = asker.services.changes_to_version(&key, file.consistency).await;
    }
    let state = state.map_err(read_error)?;
    let protection = state.as_ref().map_or(entry.protection, |state| state.protection);
    let tags = state.and_then(|state| state.tags).map_or(tags, |json| TagSet::from_json(&json));
    Ok(Object { file, content, id: Some(entry.id), is_current: entry.is_latest(), tags, protection })
}

/// Changes the lock or the tags of the version that `wanted` names, and returns its id.
pub async fn edit(
    asker: &Asker,
    bucket: &str,
    key: &str,
    wanted: VersionSelector,
    edit: Edit,
) -> S3Result<VersionId> {
    let name = names::object(bucket, key)?;
    let entry = match wanted {
        VersionSelector::Version(versioning, id) => {
            versioning::find(asker, &name, &versioning, id, Consistency::Majority).await?
        }
        VersionSelector::Only | VersionSelector::Current(_) => match asker.services.head(&name).await {
            Err(ReadError::NotFound(_)) => return Err(missing(asker, bucket, &name, wanted).await?),
            head => entry_of(&head.map_err(read_error)?, wanted).ok_or_else(no_such_key)?,
        },
    };
    let key = VersionKey { name, identity: entry.identity };
    asker.services.edit_version(key, entry.protection, edit).await.map_err(write_error)?;
    Ok(entry.id)
}

fn entry_of(head: &Version, wanted: VersionSelector) -> Option<Entry> {
    let VersionSelector::Current(versioning) = wanted else { return None };
    Some(Entry::new(&head.name, &versioning, Write::live(head)?))
}

fn no_such_key() -> S3Error {
    s3_error!(NoSuchKey, "The object does not exist.")
}

/// The error for an object that is not there.
async fn missing(asker: &Asker, bucket: &str, name: &Name, wanted: VersionSelector) -> S3Result<S3Error> {
    buckets::demand(asker, bucket).await?;
    let VersionSelector::Current(versioning) = wanted else { return Ok(no_such_key()) };
    let marker = asker.services.current_marker(name, &versioning).await.map_err(read_error)?;
    Ok(marker.map_or_else(no_such_key, |marker| versioning::at_marker(no_such_key(), &marker)))
}
