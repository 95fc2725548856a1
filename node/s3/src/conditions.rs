//! Conditional headers (RFC 9110, section 13), for reads, writes and the source of a copy.

use kepler_catalog::command::Precondition;
use kepler_service::ReadError;
use kepler_types::name::Name;
use kepler_types::preconditions::{Conditions, Tag, Tags, Validators, Verdict};
use kepler_types::sums::Sums;
use kepler_types::time::UnixMillis;
use s3s::{S3Error, S3Result, s3_error};
use warp::http::HeaderMap;

use crate::access::{Asker, header};
use crate::error::read_error;

/// The prefix of the conditions on the source of a copy.
pub const SOURCE: &str = "x-amz-copy-source-";

/// The condition that lists these ETags, which have no quotes. S3 compares all of them strongly.
pub fn tags(values: &[&str]) -> Tags {
    if values.contains(&"*") {
        return Tags::Any;
    }
    Tags::List(values.iter().map(|value| Tag { value: (*value).to_owned(), is_weak: false }).collect())
}

/// Reads a list of ETags. Clients omit the quotes, and proxies that compress add `W/`. Our own ETags have no commas.
pub fn read_tags(headers: &HeaderMap, name: &str) -> Option<Tags> {
    let lines: Vec<_> =
        headers.get_all(name).iter().map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
    let items = lines.iter().flat_map(|line| line.split(',')).map(str::trim).filter(|item| !item.is_empty());
    let values: Vec<&str> = items.map(unquoted).collect();
    (!values.is_empty()).then(|| tags(&values))
}

fn unquoted(tag: &str) -> &str {
    let tag = tag.strip_prefix("W/").unwrap_or(tag);
    tag.strip_prefix('"').and_then(|tag| tag.strip_suffix('"')).unwrap_or(tag)
}

pub fn failed() -> S3Error {
    s3_error!(PreconditionFailed, "The object does not meet the request's condition.")
}

/// Seconds since the epoch. Java writes days with one digit, which only the second parser takes.
pub fn seconds(date: &str) -> Option<u64> {
    if let Ok(time) = httpdate::parse_http_date(date) {
        return Some(UnixMillis::from(time).0 / 1000);
    }
    let time = jiff::fmt::rfc2822::DateTimeParser::new().parse_timestamp(date).ok()?;
    Some(u64::try_from(time.as_second()).unwrap_or(0))
}

/// Evaluates the conditions whose header names begin with `prefix`. Returns false if the client's copy is current.
///
/// # Errors
/// `If-Match` or `If-Unmodified-Since` does not hold.
pub fn is_modified(headers: &HeaderMap, prefix: &str, etag: &str, written: UnixMillis) -> S3Result<bool> {
    let tags = |name| read_tags(headers, &format!("{prefix}{name}"));
    let date = |name| header(headers, &format!("{prefix}{name}"));
    let conditions = Conditions {
        if_match: tags("if-match"),
        if_none_match: tags("if-none-match"),
        if_modified_since: date("if-modified-since").and_then(seconds),
        if_unmodified_since: date("if-unmodified-since").and_then(seconds),
    };
    if let Some(date) = date("if-unmodified-since")
        && conditions.if_unmodified_since.is_none()
        && conditions.if_match.is_none()
    {
        return Err(s3_error!(InvalidArgument, "{date} is not an HTTP date."));
    }
    match conditions.evaluate(Validators::new(etag, written.0 / 1000)) {
        Verdict::Proceed => Ok(true),
        Verdict::NotModified => Ok(false),
        Verdict::Failed => Err(failed()),
    }
}

/// Whether `Range` applies. A date in `If-Range` never matches, because two writes can share a second.
pub fn range_applies(headers: &HeaderMap, etag: &str) -> bool {
    !headers.contains_key("if-range")
        || header(headers, "if-range").is_some_and(|tag| tag.trim_matches('"') == etag)
}

/// The precondition of a write, from the request's `If-Match` and `If-None-Match`.
pub async fn of_write(asker: &Asker, name: &Name) -> S3Result<Precondition> {
    let tags = |name| read_tags(&asker.headers, name);
    precondition(asker, name, tags("if-match"), tags("if-none-match")).await
}

/// Evaluates conditions against the head, and pins the write to the state that they held for.
pub async fn precondition(
    asker: &Asker,
    name: &Name,
    if_match: Option<Tags>,
    if_none_match: Option<Tags>,
) -> S3Result<Precondition> {
    match (&if_match, &if_none_match) {
        (None, None) => return Ok(Precondition::None),
        (None, Some(Tags::Any)) => return Ok(Precondition::Absent),
        _ => {}
    }
    let head = match asker.services.head(name).await {
        Err(ReadError::NotFound(_)) if if_match.is_none() => return Ok(Precondition::Absent),
        found => found.map_err(read_error)?,
    };
    let etag = head.content.as_ref().map(Sums::etag).unwrap_or_default();
    let conditions = Conditions { if_match, if_none_match, ..Conditions::default() };
    match conditions.evaluate(Validators::new(&etag, head.created_at.0 / 1000)) {
        Verdict::Proceed => Ok(Precondition::Head(head.dot)),
        Verdict::NotModified | Verdict::Failed => Err(failed()),
    }
}
