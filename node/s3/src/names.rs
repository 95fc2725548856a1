//! Buckets and keys as names: a bucket is a top-level folder, and a key is the rest of the name.

use std::time::SystemTime;

use kepler_http::url::all_but;
use kepler_types::name::{InvalidName, Name};
use kepler_types::time::UnixMillis;
use percent_encoding::{AsciiSet, percent_decode_str, utf8_percent_encode};
use s3s::dto::{ETag, EncodingType, Owner, Timestamp, TimestampFormat};
use s3s::validation::NameValidation;
use s3s::{S3Error, S3Result, s3_error};
use warp::http::{HeaderMap, HeaderName, HeaderValue};

/// Any top-level folder is a bucket, even one whose name AWS would refuse.
pub struct AnyFolder;

impl NameValidation for AnyFolder {
    fn validate_bucket_name(&self, name: &str) -> bool {
        !name.contains('/') && name.parse::<Name>().is_ok()
    }
}

/// The folder of a bucket.
pub fn folder(bucket: &str) -> S3Result<Name> {
    format!("{bucket}/")
        .parse()
        .map_err(|_| s3_error!(InvalidBucketName, "A bucket name must not contain slashes."))
}

/// Splits a key or prefix into its leading slashes, which are not stored, and the rest. Slashes alone are left as they are,
/// or they would mean the whole bucket.
pub fn split_slashes(key: &str) -> (&str, &str) {
    key.split_at(key.find(|c| c != '/').unwrap_or(0))
}

/// The name of an object.
pub fn object(bucket: &str, key: &str) -> S3Result<Name> {
    let invalid = |error: InvalidName| -> S3Error {
        match error {
            InvalidName::TooLong(_) => {
                s3_error!(KeyTooLongError, "Bucket and key together exceed 1,024 bytes.")
            }
            _ => s3_error!(InvalidArgument, "The key is not a valid name: {error}."),
        }
    };
    let (_, key) = split_slashes(key);
    format!("{bucket}/{key}").parse().map_err(invalid)
}

/// The name of an object that is to be created.
pub fn new_object(bucket: &str, key: &str) -> S3Result<Name> {
    // XML cannot express them, so a listing could not.
    if key.is_empty() || key.contains(['\u{fffe}', '\u{ffff}']) {
        return Err(s3_error!(InvalidArgument, "A key cannot be empty, or contain U+FFFE or U+FFFF."));
    }
    object(bucket, key)
}

/// The bucket, key and version id in `x-amz-copy-source`. As in a query, `+` is a space.
pub fn copy_source(header: &str) -> S3Result<(String, String, Option<&str>)> {
    let (path, version) =
        header.split_once("?versionId=").map_or((header, None), |(path, id)| (path, Some(id)));
    let invalid = || s3_error!(InvalidArgument, "x-amz-copy-source is not a URL-encoded bucket/key.");
    let path = path.replace('+', " ");
    let path = percent_decode_str(&path).decode_utf8().map_err(|_| invalid())?;
    let parts = path.strip_prefix('/').unwrap_or(&path).split_once('/');
    let (bucket, key) =
        parts.filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty()).ok_or_else(invalid)?;
    Ok((bucket.to_owned(), key.to_owned(), version))
}

/// The URL of a key below `base`, which ends in a slash.
pub fn url(base: &str, key: &str) -> String {
    format!("{base}{}", utf8_percent_encode(key, &KEY))
}

/// The characters that are escaped in a URL-encoded key.
const KEY: AsciiSet = all_but(b"/-._~");

/// Keys as a listing was asked to write them.
#[derive(Clone, Copy)]
pub struct Encoding(bool);

impl Encoding {
    pub fn new(asked: Option<&EncodingType>) -> Self {
        Self(asked.is_some_and(|asked| asked.as_str() == EncodingType::URL))
    }

    pub fn write(self, text: &str) -> String {
        if self.0 { utf8_percent_encode(text, &KEY).to_string() } else { text.to_owned() }
    }

    pub fn kind(self) -> Option<EncodingType> {
        self.0.then(|| EncodingType::from_static(EncodingType::URL))
    }
}

/// Everything belongs to the cluster.
pub fn owner() -> Owner {
    Owner { display_name: Some("kepler".to_owned()), id: Some("kepler".to_owned()) }
}

pub fn etag(text: String) -> ETag {
    ETag::Strong(text)
}

/// A date: S3 knows whole seconds.
pub fn date(time: UnixMillis) -> Timestamp {
    timestamp(UnixMillis(time.0 / 1000 * 1000))
}

/// A date with its milliseconds.
pub fn timestamp(time: UnixMillis) -> Timestamp {
    SystemTime::from(time).into()
}

/// A date that a client has sent.
pub fn millis(date: &Timestamp) -> S3Result<UnixMillis> {
    let mut text = Vec::new();
    date.format(TimestampFormat::DateTime, &mut text).map_err(S3Error::internal_error)?;
    String::from_utf8_lossy(&text)
        .parse()
        .map_err(|error| s3_error!(InvalidArgument, "Invalid date: {error}."))
}

/// Sets a header of an answer, unless its name or value is invalid.
pub fn set_header(headers: &mut HeaderMap, name: &str, value: impl ToString) {
    if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value.to_string())) {
        headers.insert(name, value);
    }
}
