//! Headers: entity tags, dates, ranges, preconditions and file names, in and out.
//!
//! Everything from a client is parsed into a type or refused; nothing here panics on any text.

use std::ops::Range;

use kepler_protocol::attributes::Attributes;
use kepler_protocol::time::UnixMillis;
use kepler_protocol::version::{Dot, MAX_CONTENT_TYPE_BYTES};
use percent_encoding::{AsciiSet, percent_decode_str, percent_encode, utf8_percent_encode};
use warp::http::StatusCode;
use warp::http::header::{self, HeaderMap, HeaderName};
use warp::reply::Response;

use super::error::Failure;
use super::set;
use super::url::all_but;

/// What a list of entity tags in `If-Match` or `If-None-Match` says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Tags {
    /// `*`
    Any,
    /// Opaque tags without quotes, and whether each is weak.
    List(Vec<(String, bool)>),
}

impl Tags {
    /// Parses one header of the name, or several, which read as one list.
    ///
    /// # Errors
    /// `bad-parameter` where it is neither `*` nor quoted tags.
    pub fn parse(headers: &HeaderMap, name: HeaderName) -> Result<Option<Self>, Failure> {
        let mut texts = Vec::new();
        for value in headers.get_all(&name) {
            texts.push(value.to_str().map_err(|_| bad_tags(&name))?);
        }
        if texts.is_empty() {
            return Ok(None);
        }
        let text = texts.join(",");
        if text.trim() == "*" {
            return Ok(Some(Self::Any));
        }
        parse_tags(&text).map(|tags| Some(Self::List(tags))).ok_or_else(|| bad_tags(&name))
    }

    /// Strong comparison (RFC 9110, section 8.8.3.2): what `If-Match` needs.
    pub fn match_strongly(&self, tag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::List(tags) => tags.iter().any(|(text, weak)| !weak && text == tag),
        }
    }

    /// Weak comparison: what `If-None-Match` needs.
    pub fn match_weakly(&self, tag: &str) -> bool {
        match self {
            Self::Any => true,
            Self::List(tags) => tags.iter().any(|(text, _)| text == tag),
        }
    }

    /// The only tag, if it is a version's and strong.
    pub fn only_version(&self) -> Option<Dot> {
        match self {
            Self::List(tags) => match tags.as_slice() {
                [(text, false)] => text.parse().ok(),
                _ => None,
            },
            Self::Any => None,
        }
    }
}

fn bad_tags(name: &HeaderName) -> Failure {
    Failure::bad_parameter(format!("the header {name} is neither * nor a list of ETags in double quotes"))
}

fn parse_tags(text: &str) -> Option<Vec<(String, bool)>> {
    let mut tags = Vec::new();
    let mut rest = text.trim_matches([' ', '\t', ',']);
    while !rest.is_empty() {
        let (weak, quoted) = match rest.strip_prefix("W/") {
            Some(quoted) => (true, quoted),
            None => (false, rest),
        };
        let (tag, after) = quoted.strip_prefix('"')?.split_once('"')?;
        tags.push((tag.to_owned(), weak));
        let after = after.trim_start_matches([' ', '\t']);
        if !after.is_empty() && !after.starts_with(',') {
            return None;
        }
        rest = after.trim_start_matches([' ', '\t', ',']);
    }
    (!tags.is_empty()).then_some(tags)
}

/// The part of `size` bytes that a request's `Range` asks for, not empty and within the file. None stands for all of them:
/// there is no range, its unit is not bytes, or there are several, which RFC 9110 (section 14.2) lets a server answer whole.
///
/// # Errors
/// 416 where there is no such part, or the range is malformed.
pub fn part(headers: &HeaderMap, size: u64) -> Result<Option<Range<u64>>, Failure> {
    let Some(text) = headers.get(header::RANGE) else { return Ok(None) };
    range(text.to_str().unwrap_or_default(), size).ok_or_else(|| Failure::range_not_satisfiable(size))
}

fn range(text: &str, size: u64) -> Option<Option<Range<u64>>> {
    let (unit, set) = text.split_once('=')?;
    if !unit.trim().eq_ignore_ascii_case("bytes") || set.contains(',') {
        return Some(None);
    }
    let (first, last) = set.trim().split_once('-')?;
    let (first, last) = (first.trim_end(), last.trim_start());
    let wanted = match (digits(first), digits(last)) {
        (Some(first), Some(last)) if first <= last => Some(first..last.saturating_add(1).min(size)),
        (Some(first), None) if last.is_empty() => Some(first..size),
        (None, Some(suffix)) if first.is_empty() => Some(size.saturating_sub(suffix)..size),
        _ => None,
    };
    wanted.filter(|range| range.start < range.end).map(Some)
}

/// A number of any length; beyond 64 bits it is the greatest there is.
fn digits(text: &str) -> Option<u64> {
    if text.is_empty() || !text.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    Some(text.parse().unwrap_or(u64::MAX))
}

/// What conditional headers say to a GET or HEAD (RFC 9110, section 13.2.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Answer; whether `Range` counts.
    Serve {
        /// False where `If-Range` names another version.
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
/// `bad-parameter` where a list of ETags is malformed. Malformed dates are ignored, as RFC 9110 asks.
pub fn condition(
    headers: &HeaderMap,
    tag: &str,
    modified: UnixMillis,
    unchanged_until: Option<UnixMillis>,
) -> Result<Verdict, Failure> {
    let seconds = modified.0 / 1000;
    if let Some(tags) = Tags::parse(headers, header::IF_MATCH)? {
        if !tags.match_strongly(tag) {
            return Ok(Verdict::Failed);
        }
    } else if unmodified_since(headers).is_some_and(|since| seconds > since) {
        return Ok(Verdict::Failed);
    }
    if let Some(tags) = Tags::parse(headers, header::IF_NONE_MATCH)? {
        if tags.match_weakly(tag) {
            return Ok(Verdict::NotModified);
        }
    } else if date(headers, &header::IF_MODIFIED_SINCE).is_some_and(|since| {
        since == seconds || unchanged_until.is_some_and(|until| (seconds..=until.0 / 1000).contains(&since))
    }) {
        return Ok(Verdict::NotModified);
    }
    let range = match headers.get(header::IF_RANGE) {
        None => true,
        // A date is a weak validator here (two writes may share a second), so it never matches.
        Some(value) => value.to_str().is_ok_and(|text| text.trim() == format!("\"{tag}\"")),
    };
    Ok(Verdict::Serve { range })
}

fn date(headers: &HeaderMap, name: &HeaderName) -> Option<u64> {
    parse_http_date(headers.get(name)?.to_str().ok()?)
}

/// `If-Unmodified-Since` in seconds since the epoch; malformed ones are ignored, as RFC 9110 asks.
pub fn unmodified_since(headers: &HeaderMap) -> Option<u64> {
    date(headers, &header::IF_UNMODIFIED_SINCE)
}

/// `Last-Modified` of a file, as told at `now`. A client that sends it back must not miss a later write, so a second
/// is named only once it is over: until then there is none.
pub fn last_modified(written: UnixMillis, now: UnixMillis) -> Option<String> {
    (written.0 / 1000 < now.0 / 1000).then(|| http_date(written))
}

/// A date as HTTP writes it, at the latest in the year 9999.
pub fn http_date(time: UnixMillis) -> String {
    httpdate::fmt_http_date(time.into())
}

/// Seconds since the epoch of a date in any of the forms that RFC 9110 names.
fn parse_http_date(text: &str) -> Option<u64> {
    httpdate::parse_http_date(text.trim()).ok().map(|time| UnixMillis::from(time).0 / 1000)
}

/// Checks the media type that a client gives a file.
///
/// # Errors
/// `bad-parameter` where it is not `type/subtype` of visible ASCII, or too long to be kept.
pub fn content_type(headers: &HeaderMap) -> Result<Option<String>, Failure> {
    let Some(value) = headers.get(header::CONTENT_TYPE) else { return Ok(None) };
    let text = value.to_str().unwrap_or_default().trim();
    if text.is_empty() && value.is_empty() {
        return Ok(None);
    }
    if is_media_type(text) {
        Ok(Some(text.to_owned()))
    } else {
        Err(Failure::bad_parameter(format!(
            "the Content-Type is not a media type such as text/plain of at most {MAX_CONTENT_TYPE_BYTES} bytes"
        )))
    }
}

/// Attributes of a file, written like a query: `mtime=2026-03-01T12%3A00%3A00Z&mode=644`.
pub const KEPLER_ATTRIBUTES: HeaderName = HeaderName::from_static("kepler-attributes");

/// The attributes that a client gives a file.
///
/// # Errors
/// `bad-parameter` where they are malformed or too many.
pub fn attributes(headers: &HeaderMap) -> Result<Attributes, Failure> {
    let mut attributes = Attributes::default();
    let Some(text) = headers.get(KEPLER_ATTRIBUTES) else { return Ok(attributes) };
    let bad = |why: String| Failure::bad_parameter(format!("the header {KEPLER_ATTRIBUTES}: {why}"));
    let text = text.to_str().map_err(|error| bad(error.to_string()))?;
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        let key = percent_decode_str(key).decode_utf8().map_err(|error| bad(error.to_string()))?;
        let value: Vec<u8> = percent_decode_str(value).collect();
        attributes.insert(&key, value).map_err(|error| bad(error.to_string()))?;
    }
    Ok(attributes)
}

/// The same as a header.
pub fn attributes_text(attributes: &Attributes) -> String {
    let pairs = attributes.iter().map(|(key, value)| {
        format!("{}={}", utf8_percent_encode(key, &ATTRIBUTE), percent_encode(value, &ATTRIBUTE))
    });
    pairs.collect::<Vec<_>>().join("&")
}

/// What stays as it is in an attribute.
const ATTRIBUTE: AsciiSet = all_but(b"-._~/:");

/// Whether `text` reads `type/subtype`, with any parameters in visible ASCII.
pub fn is_media_type(text: &str) -> bool {
    let token = |t: &str| {
        !t.is_empty() && t.bytes().all(|b| b.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(&b))
    };
    let essence = text.split(';').next().unwrap_or_default().trim();
    text.len() <= MAX_CONTENT_TYPE_BYTES
        && text.bytes().all(|b| b.is_ascii_graphic() || b == b' ')
        && essence.split_once('/').is_some_and(|(kind, subtype)| token(kind) && token(subtype))
}

/// Whether a browser may show a file of this type in place: none of these runs anything. HTML, SVG, XML and PDF never are.
pub fn is_inline(content_type: &str) -> bool {
    let essence = content_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    // Browsers take what follows a comma for another type, and the last one counts.
    if content_type.contains(',') {
        return false;
    }
    match essence.split_once('/') {
        Some(("audio", kind)) => matches!(kind, "aac" | "flac" | "mp4" | "mpeg" | "ogg" | "wav" | "webm"),
        Some(("image", kind)) => matches!(kind, "avif" | "bmp" | "gif" | "jpeg" | "png" | "webp"),
        Some(("text", kind)) => matches!(kind, "csv" | "plain"),
        Some(("video", kind)) => matches!(kind, "mp4" | "ogg" | "webm"),
        _ => essence == "application/json",
    }
}

/// The host that is asked, where a policy can name it.
pub fn nameable_host(headers: &HeaderMap) -> Option<&str> {
    let host = headers.get(header::HOST)?.to_str().ok()?;
    let plain = |b: u8| b.is_ascii_alphanumeric() || b".-:".contains(&b);
    (!host.is_empty() && host.bytes().all(plain)).then_some(host)
}

/// The type under which stored content of `content_type` is served: no script where the policy cannot keep those out.
pub fn harmless<'a>(content_type: &'a str, headers: &HeaderMap) -> &'a str {
    if nameable_host(headers).is_some() {
        return content_type;
    }
    let named = content_type.to_ascii_lowercase();
    // All that browsers run has one of these in its name (WHATWG MIME Sniffing, JavaScript MIME type).
    let is_script =
        ["javascript", "ecmascript", "jscript", "livescript"].iter().any(|kind| named.contains(kind));
    if is_script { "text/plain" } else { content_type }
}

/// RFC 8187 attr-char.
const ATTR_CHAR: AsciiSet = all_but(b"!#$&+-.^_`|~");

/// `Content-Disposition` by RFC 6266 and 8187: the last segment of `name`, without control and
/// bidirectional characters, in ASCII and, where that loses something, in UTF-8 too.
pub fn disposition(name: &str, inline: bool) -> String {
    let kind = if inline { "inline" } else { "attachment" };
    let segment = name.rsplit('/').next().unwrap_or_default();
    let clean: String = segment.chars().filter(|c| !c.is_control() && !is_invisible(*c)).collect();
    let clean = if clean.trim_matches(['.', ' ']).is_empty() { "download".to_owned() } else { clean };
    let fallback: String = clean
        .chars()
        .map(|c| if (c.is_ascii_graphic() || c == ' ') && !"\"\\%/".contains(c) { c } else { '_' })
        .collect();
    if fallback == clean {
        format!("{kind}; filename=\"{fallback}\"")
    } else {
        let encoded = utf8_percent_encode(&clean, &ATTR_CHAR);
        format!("{kind}; filename=\"{fallback}\"; filename*=UTF-8''{encoded}")
    }
}

/// Says which of `size` stored bytes an answer has and what they are, and that no browser may run anything in them.
pub fn describe_bytes(
    response: &mut Response,
    part: Option<Range<u64>>,
    size: u64,
    content_type: &str,
    disposition: &str,
) {
    let length = part.as_ref().map_or(size, |part| part.end - part.start);
    if let Some(part) = part {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        set(response, header::CONTENT_RANGE, &format!("bytes {}-{}/{size}", part.start, part.end - 1));
    }
    set(response, header::CONTENT_LENGTH, &length.to_string());
    set(response, header::CONTENT_TYPE, content_type);
    set(response, header::CONTENT_DISPOSITION, disposition);
    set(response, header::CONTENT_SECURITY_POLICY, "sandbox; default-src 'none'");
}

/// Characters that reorder or hide text: marks, embeddings, overrides, isolates, zero widths.
fn is_invisible(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}' | '\u{feff}')
}

#[cfg(test)]
mod tests;
