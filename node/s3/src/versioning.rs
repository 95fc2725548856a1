//! A bucket's versioning state, and how a request finds the version that it means.

use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_http::headers::http_date;
use kepler_records::history::object_version::{Entry, VersionId, Versioning};
use kepler_types::name::Name;
use s3s::dto::{
    BucketVersioningStatus, GetBucketVersioningOutput, MFADelete, MFADeleteStatus, VersioningConfiguration,
};
use s3s::{S3Error, S3ErrorCode, S3Result, s3_error};
use warp::http::{HeaderMap, HeaderValue, header};

use crate::access::Asker;
use crate::error::read_error;
use crate::{buckets, names, settings};

pub const VERSION_ID: &str = "x-amz-version-id";

#[derive(Clone, Copy, Debug)]
pub enum VersionSelector {
    /// The object of a bucket without versioning.
    Only,
    /// The latest.
    Current(Versioning),
    /// The one with this id.
    Version(Versioning, VersionId),
}

impl VersionSelector {
    /// Interprets the version id of a read, if it has one.
    pub async fn for_read(asker: &Asker, bucket: &str, id: Option<&str>) -> S3Result<Self> {
        let mut versioning = settings::local(asker, bucket).await?.versioning;
        if versioning.is_none() && id.is_some_and(|id| id != "null") {
            versioning = settings::current(asker, bucket).await?.versioning;
        }
        Self::under(versioning, id)
    }

    /// Interprets the `?versionId` of a request that changes an object.
    pub async fn for_change(asker: &Asker, bucket: &str) -> S3Result<Self> {
        Self::under(settings::recent(asker, bucket).await?.versioning, asker.query.get("versionId"))
    }

    /// Interprets a version id under the bucket's state.
    pub fn under(versioning: Option<Versioning>, id: Option<&str>) -> S3Result<Self> {
        match (versioning, id) {
            (None, None | Some("null")) => Ok(Self::Only),
            (None, Some(_)) => {
                Err(s3_error!(NoSuchVersion, "Versioning is not enabled: the only version id is null."))
            }
            (Some(versioning), None) => Ok(Self::Current(versioning)),
            (Some(versioning), Some(id)) => Ok(Self::Version(versioning, parse_id(id)?)),
        }
    }
}

pub fn parse_id(text: &str) -> S3Result<VersionId> {
    text.parse()
        .map_err(|_| s3_error!(InvalidArgument, "The version id is not one that this store gives out."))
}

/// The version with this id.
///
/// # Errors
/// It does not exist, or is a delete marker.
pub async fn find(
    asker: &Asker,
    name: &Name,
    versioning: &Versioning,
    id: VersionId,
    least: Consistency,
) -> S3Result<Entry> {
    match asker.services.find_version(name, versioning, id, least).await.map_err(read_error)? {
        Some(entry) if entry.is_marker() => {
            Err(at_marker(s3_error!(MethodNotAllowed, "The version is a delete marker."), &entry))
        }
        Some(entry) => Ok(entry),
        None => Err(s3_error!(NoSuchVersion, "The object has no such version.")),
    }
}

/// Adds the headers that name the delete marker which a request has met.
pub fn at_marker(mut error: S3Error, marker: &Entry) -> S3Error {
    let mut headers = HeaderMap::new();
    // They replace all headers of the error.
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/xml"));
    if *error.code() == S3ErrorCode::MethodNotAllowed {
        headers.insert(header::ALLOW, HeaderValue::from_static("DELETE"));
    }
    names::set_header(&mut headers, "x-amz-delete-marker", true);
    names::set_header(&mut headers, VERSION_ID, marker.id);
    names::set_header(&mut headers, "last-modified", http_date(marker.created_at));
    error.set_headers(headers);
    error
}

pub async fn get(asker: &Asker, bucket: &str) -> S3Result<GetBucketVersioningOutput> {
    let settings = buckets::settings(asker, bucket).await?;
    let status = settings.versioning.map(|versioning| {
        BucketVersioningStatus::from_static(match versioning.is_suspended {
            true => BucketVersioningStatus::SUSPENDED,
            false => BucketVersioningStatus::ENABLED,
        })
    });
    let mfa_delete =
        settings.is_mfa_delete_set.then(|| MFADeleteStatus::from_static(MFADeleteStatus::DISABLED));
    Ok(GetBucketVersioningOutput { status, mfa_delete })
}

pub async fn set(asker: &Asker, bucket: &str, configuration: VersioningConfiguration) -> S3Result<()> {
    let sets_mfa_delete = configuration.mfa_delete.is_some();
    if configuration.mfa_delete.is_some_and(|mfa| mfa.as_str() != MFADelete::DISABLED) {
        return Err(s3_error!(NotImplemented, "MFA delete is not implemented."));
    }
    let is_suspended = match configuration.status.as_ref().map(BucketVersioningStatus::as_str) {
        Some(BucketVersioningStatus::ENABLED) => false,
        Some(BucketVersioningStatus::SUSPENDED) => true,
        _ => return Err(s3_error!(MalformedXML, "The versioning status is Enabled or Suspended.")),
    };
    // An earlier `since` is kept.
    let versioning = Some(Versioning { since: wall_clock(), is_suspended });
    buckets::change_settings(asker, bucket, move |settings| {
        settings.versioning = versioning;
        settings.is_mfa_delete_set |= sets_mfa_delete;
    })
    .await
}
