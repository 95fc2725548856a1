//! Writing, copying and deleting objects.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use kepler_protocol::api::Durability;
use kepler_protocol::name::Name;
use kepler_protocol::sums::Sums;
use kepler_protocol::version::Content;
use s3s::dto::{
    CopyObjectInput, CopyObjectOutput, CopyObjectResult, DeleteObjectsInput, DeleteObjectsOutput,
    DeletedObject, Error as Failed, Metadata, PutObjectInput, PutObjectOutput,
};
use s3s::{S3Result, s3_error};

use super::access::{Asker, Payload};
use super::acl::{self, Subject};
use super::conditions::{self, Tags};
use super::error::write_error;
use super::names::{self, date, etag};
use super::operations::check_version;
use super::sums::{self, Announced, Known, checksum_type, later, summed, with_sums};
use super::tags::TagSet;
use super::{buckets, metadata, reading};
use crate::service::{Description, OpenFile, Piece, Source, WriteError, WriteRequest};

/// The most keys of one DeleteObjects.
const MAX_DELETED: usize = 1000;

/// Keys that are deleted concurrently.
const DELETED_AT_ONCE: usize = 16;

/// A body as the services take it, and its sums once it has been read. `algorithm` is computed even if the client sent
/// no checksum.
pub fn piece(asker: &Asker, payload: Payload, algorithm: Option<&'static str>) -> S3Result<(Piece, Known)> {
    let announced = Announced::read(&asker.headers, payload.trailers)?.also_compute(algorithm);
    let (body, sums) = summed(payload.body, announced);
    let piece = match payload.length {
        Some(length) => Piece::Announced(length, body),
        None => Piece::Bytes(body),
    };
    Ok((piece, sums))
}

/// The name of an object that is about to be created, once its bucket and its ACL are checked.
pub async fn destination(asker: &Asker, bucket: &str, key: &str) -> S3Result<Name> {
    let name = names::new_object(bucket, key)?;
    buckets::demand_for_write(asker, bucket).await?;
    acl::check(asker, Subject::Object(&name), None).await?;
    Ok(name)
}

/// Stores the body of a PUT or the file of a form.
pub async fn store(
    asker: &Asker,
    bucket: &str,
    key: &str,
    metadata: Option<Metadata>,
    tags: &TagSet,
    payload: Payload,
) -> S3Result<Sums> {
    let name = destination(asker, bucket, key).await?;
    let precondition = conditions::of_write(asker, &name).await?;
    let mut description = metadata::describe(&asker.headers, metadata)?;
    tags.write(&mut description.attributes)?;
    let (piece, sums) = piece(asker, payload, None)?;
    let write = WriteRequest {
        name,
        pieces: vec![piece],
        description: Some(description),
        precondition,
        durability: Durability::Quorum,
        sums: later(sums.clone()),
    };
    asker.services.write(write).await.map_err(write_error)?;
    Ok(sums.await.unwrap_or_default())
}

pub async fn put(asker: &Asker, input: PutObjectInput) -> S3Result<PutObjectOutput> {
    let tags = TagSet::from_header(asker.header("x-amz-tagging"))?;
    let sums = store(asker, &input.bucket, &input.key, input.metadata, &tags, asker.take_payload()?).await?;
    let output = PutObjectOutput {
        checksum_type: checksum_type(&sums),
        e_tag: Some(etag(sums.etag.clone())),
        ..PutObjectOutput::default()
    };
    Ok(with_sums!(output, &sums))
}

/// Opens the source of a copy, and checks the conditions on it.
pub async fn open_source(asker: &Asker) -> S3Result<(OpenFile, Content)> {
    let (bucket, key, version) = names::copy_source(asker.header("x-amz-copy-source").unwrap_or_default())?;
    version.map(check_version).transpose()?;
    let (file, content) = reading::open(asker, &bucket, &key).await?;
    let holds = conditions::is_modified(
        &asker.headers,
        conditions::SOURCE,
        &Sums::etag(&content),
        file.version.created_at,
    )?;
    if holds { Ok((file, content)) } else { Err(conditions::failed()) }
}

/// Whether a directive says REPLACE rather than COPY.
fn replaces(asker: &Asker, directive: &str) -> S3Result<bool> {
    match asker.header(directive) {
        None => Ok(false),
        Some(value) if value.eq_ignore_ascii_case("COPY") => Ok(false),
        Some(value) if value.eq_ignore_ascii_case("REPLACE") => Ok(true),
        Some(_) => Err(s3_error!(InvalidArgument, "{directive} is COPY or REPLACE.")),
    }
}

pub async fn copy(asker: &Asker, input: CopyObjectInput) -> S3Result<CopyObjectOutput> {
    let replaces_metadata = replaces(asker, "x-amz-metadata-directive")?;
    let replaces_tags = replaces(asker, "x-amz-tagging-directive")?;
    let algorithm = asker.header("x-amz-checksum-algorithm").map(sums::algorithm).transpose()?;
    let (file, content) = open_source(asker).await?;
    let name = destination(asker, &input.bucket, &input.key).await?;
    if file.version.name == name && !replaces_metadata && !replaces_tags && algorithm.is_none() {
        return Err(s3_error!(
            InvalidRequest,
            "A copy onto itself must replace the metadata, the tags or the checksum."
        ));
    }
    let precondition = conditions::of_write(asker, &name).await?;
    let mut description = match replaces_metadata {
        true => metadata::describe(&asker.headers, input.metadata)?,
        false => {
            Description { content_type: content.content_type.clone(), attributes: content.attributes.clone() }
        }
    };
    let tags = match replaces_tags {
        true => TagSet::from_header(asker.header("x-amz-tagging"))?,
        false => TagSet::read(&content.attributes),
    };
    tags.write(&mut description.attributes)?;
    let mut sums = Sums::read(&content);
    if let Some(algorithm) = algorithm {
        let sums = sums.get_or_insert_with(|| Sums { etag: Sums::etag(&content), ..Sums::default() });
        if sums.others.get(algorithm).is_none_or(|sum| sums::is_composite(sum)) {
            let sum = sums::of_stored(&file, content.size, algorithm).await?;
            sums.others = BTreeMap::from([(algorithm.to_owned(), sum)]);
        }
    }
    let write = WriteRequest {
        name,
        pieces: vec![Piece::Whole(Source::Version(Box::new(file.version)))],
        description: Some(description),
        precondition,
        durability: Durability::Quorum,
        sums: Some(Box::pin(std::future::ready(sums.clone()))),
    };
    let receipt = asker.services.write(write).await.map_err(write_error)?;
    let sums = sums.unwrap_or_default();
    let result = CopyObjectResult {
        e_tag: Some(etag(Sums::etag(&content))),
        last_modified: Some(date(receipt.created_at)),
        checksum_type: checksum_type(&sums),
        ..CopyObjectResult::default()
    };
    Ok(CopyObjectOutput {
        copy_object_result: Some(with_sums!(result, &sums)),
        ..CopyObjectOutput::default()
    })
}

/// Deletes an object. Without a condition, a missing one is no error.
pub async fn delete(asker: &Asker, bucket: &str, key: &str, if_match: Option<Tags>) -> S3Result<()> {
    let name = names::object(bucket, key)?;
    let precondition = conditions::precondition(asker, &name, if_match, None).await?;
    match asker.services.delete(&name, None, precondition, Durability::Quorum).await {
        Err(WriteError::NotFound(_)) => Ok(()),
        done => done.map_err(write_error),
    }
}

pub async fn delete_many(asker: &Asker, input: DeleteObjectsInput) -> S3Result<DeleteObjectsOutput> {
    buckets::demand_for_write(asker, &input.bucket).await?;
    if input.delete.objects.len() > MAX_DELETED {
        return Err(s3_error!(MalformedXML, "One request deletes at most {MAX_DELETED} objects."));
    }
    let bucket = &input.bucket;
    let deleting = input.delete.objects.into_iter().map(async |object| {
        let done = async {
            object.version_id.as_deref().filter(|id| !id.is_empty()).map(check_version).transpose()?;
            delete(asker, bucket, &object.key, object.e_tag.map(|tag| Tags::one(tag.value()))).await
        };
        let done = done.await;
        (object.key, done)
    });
    let done: Vec<_> = stream::iter(deleting).buffered(DELETED_AT_ONCE).collect().await;
    let (mut deleted, mut errors) = (Vec::new(), Vec::new());
    for (key, done) in done {
        match done {
            Ok(()) => deleted.push(DeletedObject { key: Some(key), ..DeletedObject::default() }),
            Err(error) => errors.push(Failed {
                code: Some(error.code().as_str().to_owned()),
                message: error.message().map(str::to_owned),
                key: Some(key),
                version_id: None,
            }),
        }
    }
    if input.delete.quiet == Some(true) {
        deleted.clear();
    }
    Ok(DeleteObjectsOutput { deleted: Some(deleted), errors: Some(errors), ..DeleteObjectsOutput::default() })
}
