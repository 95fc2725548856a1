//! The headers that S3 stores with an object, kept as attributes of the file: standard headers under their names, user
//! metadata under `meta.`. Values are stored and returned as the client sent them.

use kepler_service::Description;
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{FileMeta, MODE, MTIME, pinned};
use kepler_types::sums;
use kepler_types::version::{Content, MAX_CONTENT_TYPE_BYTES, is_content_type};
use s3s::dto::Metadata;
use s3s::{S3Result, s3_error};
use warp::http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::error::too_much;
use crate::sums::base64;

/// The standard headers that are stored, apart from `Content-Type`.
pub const STORED: [&str; 5] =
    ["cache-control", "content-disposition", CONTENT_ENCODING, "content-language", "expires"];

const CONTENT_ENCODING: &str = "content-encoding";

/// The prefix of the attributes that hold user metadata.
const USER: &str = "meta.";

/// An encoding that describes the request's body and not the object.
const FRAMING: &str = "aws-chunked";

/// What a request says about the object it creates.
///
/// # Errors
/// It exceeds the limits of a version.
pub fn describe(headers: &HeaderMap, metadata: Option<Metadata>) -> S3Result<Description> {
    let mut attributes = Attributes::default();
    for name in STORED {
        let values: Vec<&[u8]> = headers.get_all(name).iter().map(HeaderValue::as_bytes).collect();
        let mut value = values.join(&b',');
        if name == CONTENT_ENCODING {
            let kept = value.split(|byte| *byte == b',').filter(|one| one.trim_ascii() != FRAMING.as_bytes());
            value = kept.collect::<Vec<_>>().join(&b',').trim_ascii().to_vec();
        }
        if !value.is_empty() {
            attributes.insert(name, value).map_err(too_much)?;
        }
    }
    for (key, value) in metadata.into_iter().flatten() {
        attributes.insert(&format!("{USER}{}", key.to_ascii_lowercase()), value).map_err(too_much)?;
    }
    let content_type = headers.get(header::CONTENT_TYPE).filter(|value| !value.is_empty());
    let content_type = content_type.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned());
    if content_type.as_deref().is_some_and(|text| !is_content_type(text)) {
        return Err(s3_error!(
            InvalidArgument,
            "Content-Type is limited to {MAX_CONTENT_TYPE_BYTES} ASCII characters."
        ));
    }
    Ok(Description { content_type, attributes })
}

/// The standard headers of a stored file.
pub fn headers(content: &Content) -> HeaderMap {
    let content_type = content.content_type.as_deref().unwrap_or("binary/octet-stream");
    let stored = STORED.into_iter().filter_map(|name| Some((name, content.attributes.get(name)?)));
    stored
        .chain([("content-type", content_type.as_bytes())])
        .filter_map(|(name, value)| {
            Some((HeaderName::from_static(name), HeaderValue::from_bytes(value).ok()?))
        })
        .collect()
}

/// The user metadata of a stored file. A mode or time that another interface has set is included as rclone and s3fs read it.
///
/// It takes the place of a different one from an S3 client, or rclone would not notice an edit that keeps the size.
pub fn user_metadata(attributes: &Attributes) -> Metadata {
    let mut others = pinned::without(attributes);
    let current = FileMeta::of(&others);
    if current.mode.is_some() {
        others.remove(MODE);
    }
    if current.mtime.is_some() {
        others.remove(MTIME);
    }
    let from_s3 = FileMeta::of(&others);
    let mut metadata = as_metadata(&others);
    let mut show = |name: &str, value: String, is_from_s3: bool| {
        // A value that is no mode or time means something else to the client that stored it.
        if is_from_s3 || !metadata.contains_key(name) {
            metadata.insert(name.to_owned(), value);
        }
    };
    if let Some(mode) = current.mode
        && current.mode != from_s3.mode
    {
        // Without the leading zero, s3fs would read a decimal number.
        show(MODE, format!("0{mode:o}"), from_s3.mode.is_some());
    }
    if let Some(mtime) = current.mtime
        && current.mtime != from_s3.mtime
    {
        show(MTIME, mtime.to_seconds_string(), from_s3.mtime.is_some());
    }
    metadata
}

/// The attributes that are neither standard headers nor the node's own, as far as headers can carry them.
fn as_metadata(attributes: &Attributes) -> Metadata {
    let shown = attributes.iter().filter_map(|(key, value)| {
        if STORED.contains(&key) || key == sums::ATTRIBUTE || key.starts_with("kepler.") {
            return None;
        }
        let name = key.strip_prefix(USER).unwrap_or(key);
        HeaderName::try_from(name).ok()?;
        let value = std::str::from_utf8(value).ok()?;
        // Anything but ASCII is encoded as in mail (RFC 2047), as AWS does it.
        let is_ascii = value.bytes().all(|byte| byte.is_ascii_graphic() || byte == b' ');
        let value =
            if is_ascii { value.to_owned() } else { format!("=?UTF-8?B?{}?=", base64(value.as_bytes())) };
        Some((name.to_owned(), value))
    });
    shown.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const DATE: (&str, &str) = ("mtime", "2017-07-14T02:40:00.25Z");

    #[test]
    fn metadata_of_an_s3_client_changes_only_when_another_interface_changed_the_time_or_mode() {
        for (stored, shown) in [
            (&[DATE, ("mode", "644")][..], &[("mtime", "1500000000.250000000"), ("mode", "0644")][..]),
            (&[("meta.mtime", "1.5"), ("meta.mode", "33188")], &[("mtime", "1.5"), ("mode", "33188")]),
            (&[("meta.s3cmd-attrs", "mode:33188/mtime:1")], &[("s3cmd-attrs", "mode:33188/mtime:1")]),
            (&[("meta.mtime", "1500000000.25"), DATE], &[("mtime", "1500000000.25")]),
            (&[("meta.mtime", "soon"), DATE], &[("mtime", "soon")]),
            (&[("meta.mtime", "1"), DATE], &[("mtime", "1500000000.250000000")]),
            (&[("meta.mode", "33188"), ("mode", "600")], &[("mode", "0600")]),
            (&[("mode", "fast")], &[("mode", "fast")]),
        ] {
            let mut attributes = Attributes::default();
            for (key, value) in stored {
                attributes.insert(key, *value).unwrap();
            }
            let shown: Metadata =
                shown.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
            assert_eq!(user_metadata(&attributes), shown, "{stored:?}");
        }
    }
}
