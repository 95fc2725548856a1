//! Writing and copying objects.

use std::collections::BTreeMap;

use kepler_api::Durability;
use kepler_records::history::bucket::Bucket;
use kepler_records::history::object_version::Protection;
use kepler_service::{ContentPiece, Description, Source, SumsLater, WriteRequest};
use kepler_types::file_meta::pinned;
use kepler_types::name::Name;
use kepler_types::sums::Sums;
use kepler_types::version::Content;
use s3s::dto::{
    CopyObjectInput, CopyObjectOutput, CopyObjectResult, Metadata, PutObjectInput, PutObjectOutput,
};
use s3s::{S3ErrorCode, S3Result, s3_error};

use crate::access::{Asker, Payload};
use crate::acl::Subject;
use crate::error::write_error;
use crate::names::{date, etag};
use crate::object::Object;
use crate::sums::{AnnouncedSums, SharedSums, checksum_type, summed, with_sums};
use crate::tags::TagSet;
use crate::{acl, buckets, conditions, late_write, lifecycle, metadata, names, object, object_lock, sums};

/// A body as the services take it, and its sums, for the write and for the answer. `algorithm` is computed even if the
/// client sent no checksum. `chunk_size` is that of the write.
pub fn piece(
    asker: &Asker,
    payload: Payload,
    algorithm: Option<&'static str>,
    chunk_size: u64,
) -> S3Result<(ContentPiece, SumsLater, SharedSums)> {
    let mut announced = AnnouncedSums::read(&asker.headers, payload.trailers)?.also_compute(algorithm);
    let is_one_chunk = payload.length.is_some_and(|length| length <= chunk_size);
    let root = if is_one_chunk { announced.leave_sha256_to_write() } else { None };
    let (body, sums) = summed(payload.body, announced);
    let piece = ContentPiece::of_body(payload.length, body);
    Ok((piece, SumsLater { computed: Box::pin(sums.clone()), root }, sums))
}

/// An object that is about to be created.
pub struct Destination {
    pub name: Name,
    /// The lock that the request asks for; `None` in a bucket without versioning.
    pub protection: Option<Protection>,
    /// The settings of its bucket.
    pub settings: Bucket,
}

/// Checks the bucket, the ACL and the lock of a new object.
pub async fn destination(asker: &Asker, bucket: &str, key: &str) -> S3Result<Destination> {
    let name = names::new_object(bucket, key)?;
    let settings = buckets::demand_for_write(asker, bucket).await?;
    acl::check(asker, Subject::Object(&name), None).await?;
    let protection = object_lock::requested(asker, bucket).await?;
    Ok(Destination {
        name,
        protection: (settings.versioning.is_some() || protection != Protection::default())
            .then_some(protection),
        settings,
    })
}

/// What the answer to a write says about the new object.
pub struct WrittenObject {
    pub sums: Sums,
    pub version_id: Option<String>,
    /// The value of `x-amz-expiration`.
    pub expiration: Option<String>,
}

/// Stores the body of a PUT or the file of a form.
pub async fn store(
    asker: &Asker,
    bucket: &str,
    key: &str,
    metadata: Option<Metadata>,
    tags: &TagSet,
    payload: Payload,
) -> S3Result<WrittenObject> {
    let Destination { name, protection, settings } = destination(asker, bucket, key).await?;
    let precondition = conditions::of_write(asker, &name).await?;
    let mut description = metadata::describe(&asker.headers, metadata)?;
    tags.write(&mut description.attributes)?;
    let (piece, later, sums) = piece(asker, payload, None, asker.services.chunk_size())?;
    let (piece, confirming) = late_write::confirm_at_end(asker, bucket, settings, piece);
    let write = WriteRequest {
        name,
        pieces: vec![piece],
        description: Some(description),
        precondition,
        durability: Durability::Quorum,
        sums: Some(later),
    };
    let receipt = tokio::select! {
        biased;
        Some(refusal) = confirming => return Err(refusal),
        written = asker.services.write_object(write, protection) => written.map_err(write_error)?,
    };
    late_write::keep_settings(asker, bucket, settings).await?;
    let content = Content::new(receipt.cid, receipt.size, receipt.chunks);
    let expiration = lifecycle::expiry(asker, bucket, key, &content, tags, receipt.created_at).await;
    let version_id = receipt.version_id.map(|id| id.to_string());
    Ok(WrittenObject { sums: sums.await.unwrap_or_default(), version_id, expiration })
}

pub async fn put(asker: &Asker, input: PutObjectInput) -> S3Result<PutObjectOutput> {
    let tags = TagSet::from_header(asker.header("x-amz-tagging"))?;
    let WrittenObject { sums, version_id, expiration } =
        store(asker, &input.bucket, &input.key, input.metadata, &tags, asker.take_payload()?).await?;
    let output = PutObjectOutput {
        checksum_type: checksum_type(&sums),
        e_tag: Some(etag(sums.etag.clone())),
        version_id,
        expiration,
        ..PutObjectOutput::default()
    };
    Ok(with_sums!(output, &sums))
}

/// Opens the source of a copy, and checks the conditions on it.
pub async fn open_source(asker: &Asker) -> S3Result<Object> {
    let (bucket, key, version) = names::copy_source(asker.header("x-amz-copy-source").unwrap_or_default())?;
    let source =
        object::open_version(asker, &bucket, &key, version).await.map_err(|error| match error.code() {
            S3ErrorCode::MethodNotAllowed => {
                s3_error!(InvalidRequest, "The source of a copy cannot be a delete marker.")
            }
            _ => error,
        })?;
    let holds = conditions::is_modified(
        &asker.headers,
        conditions::SOURCE,
        &Sums::etag(&source.content),
        source.file.version.created_at,
    )?;
    if holds { Ok(source) } else { Err(conditions::failed()) }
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
    let source = open_source(asker).await?;
    let copy_source_version_id = source.version_id();
    let Object { file, content, tags, .. } = source;
    let Destination { name, protection, settings } = destination(asker, &input.bucket, &input.key).await?;
    // In a versioned bucket such a copy restores an older version, or renews the lock.
    if file.version.name == name
        && protection.is_none()
        && !replaces_metadata
        && !replaces_tags
        && algorithm.is_none()
    {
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
        false => tags,
    };
    tags.write(&mut description.attributes)?;
    if !replaces_metadata {
        pinned::insert(&mut description.attributes, file.version.created_at.into());
    }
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
        pieces: vec![ContentPiece::Whole(Source::Version(Box::new(file.version)))],
        description: Some(description),
        precondition,
        durability: Durability::Quorum,
        sums: sums.clone().map(SumsLater::known),
    };
    let receipt = asker.services.write_object(write, protection).await.map_err(write_error)?;
    late_write::keep_settings(asker, &input.bucket, settings).await?;
    let expiration =
        lifecycle::expiry(asker, &input.bucket, &input.key, &content, &tags, receipt.created_at).await;
    let sums = sums.unwrap_or_default();
    let result = CopyObjectResult {
        e_tag: Some(etag(Sums::etag(&content))),
        last_modified: Some(date(receipt.created_at)),
        checksum_type: checksum_type(&sums),
        ..CopyObjectResult::default()
    };
    Ok(CopyObjectOutput {
        copy_object_result: Some(with_sums!(result, &sums)),
        version_id: receipt.version_id.map(|id| id.to_string()),
        copy_source_version_id,
        expiration,
        ..CopyObjectOutput::default()
    })
}
