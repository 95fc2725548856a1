//! Conditional requests and ranges (RFC 9110, sections 13 and 14).
//!
//! [`kepler_types::preconditions`] evaluates the conditions. This module reads their headers, refuses malformed ETags, and
//! turns the conditions of a write into a precondition that the services can enforce.

use std::fmt::Display;
use std::ops::Range;
use std::time::SystemTime;

use headers::{ETag, Header, HeaderMapExt as _, IfModifiedSince, IfRange, IfUnmodifiedSince, LastModified};
use kepler_catalog::command::Precondition;
use kepler_service::{GuardedServices, ReadError};
use kepler_types::name::Name;
use kepler_types::preconditions::{self, Conditions, Tags, Validators};
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use warp::http::header::{self, HeaderMap, HeaderName};

use crate::error::Failure;

/// The strong ETag for a version or a CID.
pub fn etag(id: impl Display) -> ETag {
    format!("\"{id}\"").parse().expect("versions and CIDs are visible ASCII without quotes")
}

/// The `Last-Modified` of a file. A client that sends it back must not miss a later write in the same second, so there is
/// none until that second is over.
pub fn last_modified(written: UnixMillis, now: UnixMillis) -> Option<LastModified> {
    (written.0 / 1000 < now.0 / 1000).then(|| SystemTime::from(written).into())
}

/// What the conditional headers of a GET or HEAD ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Send the content.
    Serve {
        /// Whether `Range` applies; false if `If-Range` names another version.
        range: bool,
    },
    /// 304.
    NotModified,
    /// 412.
    Failed,
}

/// Evaluates the conditional headers of a read. `modified` is when the file was written.
///
/// `If-Modified-Since` with a later date gives 304 only up to `unchanged_until`: the present, for a name that never had another
/// version. Otherwise the date may be that of another version, written by a node whose clock was ahead or removed from a
/// conflict, and the client would keep it forever. A date in the future shows a wrong clock and proves nothing.
///
/// # Errors
/// `bad-parameter` if a list of ETags is malformed. Malformed dates are ignored, as RFC 9110 asks.
pub fn of_read(
    headers: &HeaderMap,
    etag: &ETag,
    modified: UnixMillis,
    unchanged_until: Option<UnixMillis>,
) -> Result<Verdict, Failure> {
    let value = unquoted(etag);
    let file = Validators {
        unchanged_until: unchanged_until.map_or(0, |until| until.0 / 1000),
        ..Validators::new(&value, modified.0 / 1000)
    };
    match read(headers)?.evaluate(file) {
        preconditions::Verdict::Failed => return Ok(Verdict::Failed),
        preconditions::Verdict::NotModified => return Ok(Verdict::NotModified),
        preconditions::Verdict::Proceed => {}
    }
    // Two writes can share a second, so a date in `If-Range` never matches.
    let range = headers.typed_try_get::<IfRange>();
    let range =
        range.is_ok_and(|validator| validator.is_none_or(|known| !known.is_modified(Some(etag), None)));
    Ok(Verdict::Serve { range })
}

/// The precondition that `If-Match`, `If-None-Match` and `If-Unmodified-Since` put on a write.
///
/// The services can require one version or none. If the headers allow several (`If-Match: *`, a list or a date), they are
/// evaluated against the head, and the write requires that head.
pub async fn of_write(
    services: &GuardedServices,
    headers: &HeaderMap,
    name: &Name,
) -> Result<Precondition, Failure> {
    let conditions = Conditions { if_modified_since: None, ..read(headers)? };
    let needs_file = conditions.if_match.is_some() || conditions.if_unmodified_since.is_some();
    match &conditions.if_none_match {
        None if needs_file => {}
        None => return Ok(Precondition::None),
        Some(Tags::List(_)) if conditions.if_match.is_none() => {
            return Err(Failure::bad_parameter(
                "a write accepts If-None-Match: * (create only) or If-Match with an ETag",
            ));
        }
        Some(_) if needs_file => {
            return Err(Failure::bad_parameter(
                "If-None-Match cannot be combined with If-Match or If-Unmodified-Since",
            ));
        }
        Some(_) => return Ok(Precondition::Absent),
    }
    if let Some(dot) = conditions.if_match.as_ref().and_then(only_version) {
        return Ok(Precondition::Head(dot));
    }
    let head = match services.head(name).await {
        Ok(head) => head,
        // A deleted file counts as modified.
        Err(ReadError::NotFound(_)) => return Err(Failure::precondition_failed(None)),
        Err(error) => return Err(error.into()),
    };
    match conditions.evaluate(Validators::new(&head.dot.to_string(), head.created_at.0 / 1000)) {
        preconditions::Verdict::Proceed => Ok(Precondition::Head(head.dot)),
        _ => Err(Failure::precondition_failed(Some(head.dot))),
    }
}

/// The version that `If-Match` names, if that is all it has.
fn only_version(if_match: &Tags) -> Option<Dot> {
    let Tags::List(tags) = if_match else { return None };
    match &tags[..] {
        [only] if !only.is_weak => only.value.parse().ok(),
        _ => None,
    }
}

/// The text between the quotes of a strong ETag.
fn unquoted(etag: &ETag) -> String {
    let mut lines = Vec::new();
    etag.encode(&mut lines);
    lines.iter().filter_map(|line| line.to_str().ok()).map(|line| line.trim_matches('"')).collect()
}

fn read(headers: &HeaderMap) -> Result<Conditions, Failure> {
    Ok(Conditions {
        if_match: tags(headers, &header::IF_MATCH)?,
        if_none_match: tags(headers, &header::IF_NONE_MATCH)?,
        if_modified_since: date::<IfModifiedSince>(headers),
        if_unmodified_since: date::<IfUnmodifiedSince>(headers),
    })
}

/// Parses `If-Match` or `If-None-Match`. Skipping a malformed tag would turn a typing error into a 412 or an ignored condition.
fn tags(headers: &HeaderMap, name: &HeaderName) -> Result<Option<Tags>, Failure> {
    let lines: Vec<_> = headers.get_all(name).iter().map(|line| line.to_str().unwrap_or("?")).collect();
    if lines.is_empty() {
        return Ok(None);
    }
    Tags::parse(&lines.join(",")).map(Some).ok_or_else(|| {
        Failure::bad_parameter(format!("the header {name} is neither * nor a list of ETags in double quotes"))
    })
}

/// A date header in seconds since the epoch; `None` if it is missing or malformed.
fn date<H: Header + Into<SystemTime>>(headers: &HeaderMap) -> Option<u64> {
    let time: SystemTime = headers.typed_get::<H>()?.into();
    Some(UnixMillis::from(time).0 / 1000)
}

/// The part of `size` bytes that `Range` asks for; it is not empty and lies within the file. `None` means the whole file:
/// there is no range, its unit is not bytes, or there are several, which RFC 9110 (section 14.2) lets a server ignore.
///
/// # Errors
/// 416 if there is no such part, or the range is malformed.
pub fn part(headers: &HeaderMap, size: u64) -> Result<Option<Range<u64>>, Failure> {
    let Some(text) = headers.get(header::RANGE) else { return Ok(None) };
    range(text.to_str().unwrap_or_default(), size).ok_or_else(|| Failure::range_not_satisfiable(size))
}

/// `headers::Range` would refuse a suffix that is longer than the file and an end beyond 64 bits, both of which are valid.
fn range(text: &str, size: u64) -> Option<Option<Range<u64>>> {
    let (unit, set) = text.split_once('=')?;
    if !unit.trim().eq_ignore_ascii_case("bytes") || set.contains(',') {
        return Some(None);
    }
    let (first, last) = set.trim().split_once('-')?;
    let first = first.trim_end();
    let last = last.trim_start();
    let wanted = match (digits(first), digits(last)) {
        (Some(first), Some(last)) if first <= last => Some(first..last.saturating_add(1).min(size)),
        (Some(first), None) if last.is_empty() => Some(first..size),
        (None, Some(suffix)) if first.is_empty() => Some(size.saturating_sub(suffix)..size),
        _ => None,
    };
    wanted.filter(|range| range.start < range.end).map(Some)
}

/// Parses a decimal number of any length, saturating at `u64::MAX`.
fn digits(text: &str) -> Option<u64> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some(text.parse().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests;
