//! The operations that read and replace the tags of objects and buckets.

use kepler_api::Durability;
use kepler_catalog::command::Precondition;
use kepler_records::history::object_lock::Edit;
use kepler_service::{ContentPiece, Description, Source, WriteError, WriteRequest};
use kepler_types::access::Right;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::pinned;
use s3s::dto::Tag;
use s3s::{S3Result, s3_error};

use crate::access::Asker;
use crate::error::write_error;
use crate::object::Object;
use crate::tags::TagSet;
use crate::versioning::VersionSelector;
use crate::{buckets, names, object};

/// How often tagging is tried while other clients change the object.
const ATTEMPTS: usize = 5;

/// Replaces the tags of an object or version, and returns its version id.
pub async fn set_on_object(
    asker: &Asker,
    bucket: &str,
    key: &str,
    tags: &TagSet,
) -> S3Result<Option<String>> {
    match VersionSelector::for_change(asker, bucket).await? {
        VersionSelector::Only => rewrite(asker, bucket, key, tags).await.map(|()| None),
        wanted => {
            // The limit of the tags that a write carries also applies to those in a version's record.
            tags.write(&mut Attributes::default())?;
            Ok(Some(object::edit(asker, bucket, key, wanted, Edit::Tags(tags.to_json())).await?.to_string()))
        }
    }
}

/// Writes the file again with other tags and the same chunks.
async fn rewrite(asker: &Asker, bucket: &str, key: &str, tags: &TagSet) -> S3Result<()> {
    let name = names::object(bucket, key)?;
    // A key that may only add files would get a copy under another name.
    if !asker.caller.may(Right::Write, &name) {
        let why = asker.services.refusal(&format!("write {name}"));
        return Err(s3_error!(AccessDenied, "{why}"));
    }
    for _ in 0..ATTEMPTS {
        let Object { file, content, tags: before, .. } = object::open(asker, bucket, key).await?;
        if before == *tags {
            return Ok(());
        }
        let mut description =
            Description { content_type: content.content_type, attributes: content.attributes };
        tags.write(&mut description.attributes)?;
        pinned::insert(&mut description.attributes, file.version.created_at.into());
        let request = WriteRequest {
            name: name.clone(),
            precondition: Precondition::Head(file.version.dot),
            pieces: vec![ContentPiece::Whole(Source::Version(Box::new(file.version)))],
            description: Some(description),
            durability: Durability::Quorum,
            sums: None,
        };
        match asker.services.write(request).await {
            Err(WriteError::PreconditionFailed { .. }) => {}
            done => return done.map(drop).map_err(write_error),
        }
    }
    Err(s3_error!(OperationAborted, "The object kept changing while it was being tagged. Try again."))
}

pub async fn of_bucket(asker: &Asker, bucket: &str) -> S3Result<Vec<Tag>> {
    let tags = TagSet::read(&buckets::attributes(asker, bucket).await?).into_xml();
    if tags.is_empty() { Err(s3_error!(NoSuchTagSet, "The bucket has no tags.")) } else { Ok(tags) }
}

pub async fn set_on_bucket(asker: &Asker, bucket: &str, tags: Vec<Tag>) -> S3Result<()> {
    let tags = TagSet::of_bucket(tags)?;
    buckets::change(asker, bucket, |attributes| tags.write(attributes)).await
}
