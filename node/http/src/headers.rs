//! Headers that describe content: media types, attributes, file names and dates.
//!
//! Text from a client is parsed or refused; nothing here panics on any input.

use std::ops::Range;

use headers::{AcceptRanges, ContentLength, ContentRange, HeaderMapExt as _};
use kepler_types::attributes::Attributes;
use kepler_types::time::UnixMillis;
use kepler_types::version::MAX_CONTENT_TYPE_BYTES;
use percent_encoding::{AsciiSet, percent_decode_str, percent_encode, utf8_percent_encode};
use warp::http::StatusCode;
use warp::http::header::{self, HeaderMap, HeaderName};
use warp::reply::Response;

use crate::error::Failure;
use crate::set;
use crate::url::all_but;

/// A date as HTTP writes it, at the latest in the year 9999.
pub fn http_date(time: UnixMillis) -> String {
    httpdate::fmt_http_date(time.into())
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

/// Formats attributes for [`KEPLER_ATTRIBUTES`].
pub fn attributes_text(attributes: &Attributes) -> String {
    let pairs = attributes.iter().map(|(key, value)| {
        format!("{}={}", utf8_percent_encode(key, &ATTRIBUTE), percent_encode(value, &ATTRIBUTE))
    });
    pairs.collect::<Vec<_>>().join("&")
}

/// The bytes that are percent-encoded in an attribute.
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

/// The request's host, if a content security policy can name it.
pub fn nameable_host(headers: &HeaderMap) -> Option<&str> {
    let host = headers.get(header::HOST)?.to_str().ok()?;
    let plain = |b: u8| b.is_ascii_alphanumeric() || b".-:".contains(&b);
    (!host.is_empty() && host.bytes().all(plain)).then_some(host)
}

/// The type that stored content is served as. Scripts become plain text if the policy cannot exclude them.
pub fn harmless<'a>(content_type: &'a str, headers: &HeaderMap) -> &'a str {
    if nameable_host(headers).is_some() { content_type } else { inert(content_type) }
}

/// Whether the UI's policy keeps its pages from running the response to a request. It allows `/_app/` in any encoding.
pub fn is_excluded_by_policy(path: &str, headers: &HeaderMap) -> bool {
    let path = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
    nameable_host(headers).is_some() && !path.starts_with("/_app/")
}

/// Plain text in place of a script's type.
pub fn inert(content_type: &str) -> &str {
    let named = content_type.to_ascii_lowercase();
    // Every type that browsers run contains one of these (WHATWG MIME Sniffing, JavaScript MIME type).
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

/// Sets the headers of a response with stored bytes: their range, length and type, and a policy that forbids scripts.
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
        response.headers_mut().typed_insert(ContentRange::bytes(part, size).expect("the range has an end"));
    }
    response.headers_mut().typed_insert(ContentLength(length));
    response.headers_mut().typed_insert(AcceptRanges::bytes());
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
