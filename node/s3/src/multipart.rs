//! Multipart uploads up to their completion. Any node takes any part.

use kepler_api::NewUpload;
use kepler_service::{ContentPiece, Source, SumsLater, Upload, UploadId, UploadPart, WriteError, is_part};
use kepler_types::access::Right;
use kepler_types::sums::{Sums, UPLOAD_CHECKSUM};
use s3s::dto::{
    AbortMultipartUploadInput, ChecksumAlgorithm, ChecksumType, CopyPartResult, CreateMultipartUploadInput,
    CreateMultipartUploadOutput, UploadPartCopyInput, UploadPartCopyOutput, UploadPartInput,
    UploadPartOutput,
};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::Asker;
use crate::error::{too_much, write_error};
use crate::names::{date, etag};
use crate::object::Object;
use crate::sums::with_sums;
use crate::tags::TagSet;
use crate::writing::Destination;
use crate::{metadata, names, sums, writing};

pub fn unknown_upload() -> S3Error {
    s3_error!(
        NoSuchUpload,
        "The upload does not exist: it was completed or aborted, or belongs to another key."
    )
}

pub fn no_upload(error: WriteError) -> S3Error {
    match error {
        WriteError::NotFound(_) => unknown_upload(),
        error => write_error(error),
    }
}

/// Finds an upload, which must be for this object.
pub async fn find(asker: &Asker, id: &str, bucket: &str, key: &str) -> S3Result<(UploadId, Upload)> {
    let name = names::object(bucket, key)?;
    let id: UploadId = id.parse().map_err(|_| unknown_upload())?;
    let upload = asker.services.upload(&id).await.map_err(no_upload)?;
    // A key that may only add files gets another name than it asked for.
    if upload.name == name || !asker.caller.may(Right::Write, &name) {
        Ok((id, upload))
    } else {
        Err(unknown_upload())
    }
}

pub fn number(number: i32) -> S3Result<u32> {
    let number = u32::try_from(number).ok().filter(|number| is_part(*number));
    number.ok_or_else(|| s3_error!(InvalidArgument, "Part numbers go from 1 to 10,000."))
}

/// The checksum that a client has chosen for an upload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ChecksumChoice {
    pub algorithm: Option<&'static str>,
    /// Whether it covers all bytes (`FULL_OBJECT`) or the checksums of the parts (`COMPOSITE`).
    pub is_full: Option<bool>,
}

impl ChecksumChoice {
    pub fn parse(algorithm: Option<&str>, kind: Option<&str>) -> S3Result<Self> {
        let is_full = kind.map(|kind| match kind {
            ChecksumType::FULL_OBJECT => Ok(true),
            ChecksumType::COMPOSITE => Ok(false),
            _ => Err(s3_error!(InvalidRequest, "The checksum type is FULL_OBJECT or COMPOSITE.")),
        });
        Ok(Self { algorithm: algorithm.map(sums::algorithm).transpose()?, is_full: is_full.transpose()? })
    }

    /// What was chosen when an upload began.
    pub fn of(upload: &Upload) -> Self {
        let text = String::from_utf8_lossy(upload.attributes.get(UPLOAD_CHECKSUM).unwrap_or_default());
        let mut words = text.split_whitespace();
        Self::parse(words.next(), words.next()).unwrap_or_default()
    }

    /// Only CRCs can be combined into the checksum of all bytes.
    pub fn check(self) -> S3Result<Self> {
        match self.algorithm {
            Some(name) if self.is_full == Some(true) && !name.starts_with("crc") => {
                Err(s3_error!(InvalidRequest, "FULL_OBJECT needs a CRC, not {name}."))
            }
            _ => Ok(self),
        }
    }
}

pub async fn create(
    asker: &Asker,
    input: CreateMultipartUploadInput,
) -> S3Result<CreateMultipartUploadOutput> {
    let kind = asker.header("x-amz-checksum-type");
    let algorithm = ChecksumChoice::parse(asker.header("x-amz-checksum-algorithm"), kind)?.check()?.algorithm;
    let Destination { name, protection, .. } = writing::destination(asker, &input.bucket, &input.key).await?;
    let description = metadata::describe(&asker.headers, input.metadata)?;
    let mut attributes = description.attributes;
    TagSet::from_header(asker.header("x-amz-tagging"))?.write(&mut attributes)?;
    if let Some(algorithm) = algorithm {
        attributes
            .insert(UPLOAD_CHECKSUM, format!("{algorithm} {}", kind.unwrap_or_default()))
            .map_err(too_much)?;
    }
    let new = NewUpload { name, content_type: description.content_type, attributes, size: None };
    let upload = asker.services.begin_object_upload(new, protection).await.map_err(write_error)?;
    Ok(CreateMultipartUploadOutput {
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(upload.id.to_string()),
        checksum_algorithm: algorithm.map(|name| ChecksumAlgorithm::from(name.to_ascii_uppercase())),
        checksum_type: kind.map(|kind| ChecksumType::from(kind.to_owned())),
        ..CreateMultipartUploadOutput::default()
    })
}

pub async fn put(asker: &Asker, input: UploadPartInput) -> S3Result<UploadPartOutput> {
    let (id, upload) = find(asker, &input.upload_id, &input.bucket, &input.key).await?;
    let algorithm = ChecksumChoice::of(&upload).algorithm;
    let (piece, later, sums) = writing::piece(asker, asker.take_payload()?, algorithm, upload.part_bytes)?;
    let stored = asker.services.put_part(&id, number(input.part_number)?, piece, Some(later)).await;
    stored.map_err(no_upload)?;
    let sums = sums.await.unwrap_or_default();
    let output = UploadPartOutput { e_tag: Some(etag(sums.etag.clone())), ..UploadPartOutput::default() };
    Ok(with_sums!(output, &sums))
}

pub async fn copy(asker: &Asker, input: UploadPartCopyInput) -> S3Result<UploadPartCopyOutput> {
    let (id, _) = find(asker, &input.upload_id, &input.bucket, &input.key).await?;
    let source = writing::open_source(asker).await?;
    let copy_source_version_id = source.version_id();
    let Object { file, content, .. } = source;
    let range = asker.header("x-amz-copy-source-range").map(|text| match s3s::dto::Range::parse(text) {
        Ok(s3s::dto::Range::Int { first, last: Some(last) }) if first <= last && last < content.size => {
            Ok(first..last + 1)
        }
        Ok(_) => Err(s3_error!(InvalidRange, "The source has {} bytes.", content.size)),
        Err(_) => Err(s3_error!(InvalidArgument, "The source range is not of the form bytes=first-last.")),
    });
    let range = range.transpose()?.filter(|range| *range != (0..content.size));
    let sums = Sums::read(&content).filter(|_| range.is_none()).map(|mut sums| {
        sums.others.retain(|_, sum| !sums::is_composite(sum));
        Sums { parts: None, ..sums }
    });
    let from = Source::Version(Box::new(file.version));
    let piece = match range {
        None => ContentPiece::Whole(from),
        Some(range) => ContentPiece::Part {
            from,
            offset: range.start,
            length: Some(range.end - range.start),
            keeps_tail: false,
        },
    };
    let kept = sums.clone().map(SumsLater::known);
    let stored = asker.services.put_part(&id, number(input.part_number)?, piece, kept).await;
    let part = UploadPart { sums, ..stored.map_err(no_upload)? };
    let result = CopyPartResult {
        e_tag: Some(etag(tag(&part))),
        last_modified: Some(date(part.created_at)),
        ..CopyPartResult::default()
    };
    Ok(UploadPartCopyOutput {
        copy_part_result: Some(result),
        copy_source_version_id,
        ..UploadPartCopyOutput::default()
    })
}

/// The ETag of a part. A part that was copied by reference has no MD5.
pub fn tag(part: &UploadPart) -> String {
    part.sums.as_ref().map_or_else(|| Sums::of_root(&part.cid), |sums| sums.etag.clone())
}

pub async fn abort(asker: &Asker, input: AbortMultipartUploadInput) -> S3Result<()> {
    let (id, _) = find(asker, &input.upload_id, &input.bucket, &input.key).await?;
    asker.services.abort_upload(&id).await.map_err(no_upload)
}
