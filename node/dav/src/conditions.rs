//! Conditional headers. The library ignores a condition that it cannot parse and carries the request out, or panics, so they are
//! checked first.

use kepler_types::file_meta;
use kepler_types::preconditions::{Conditions, Tags, Validators, Verdict};
use kepler_types::time::UnixMillis;
use kepler_types::version::Version;
use warp::http::StatusCode;
use warp::http::header::{self, HeaderMap, HeaderName, HeaderValue};

use crate::{entry, mtime};

/// Refuses malformed conditions, and writes `Overwrite` and `If-None-Match` as the library reads them.
///
/// # Errors
/// 400.
pub(crate) fn check(headers: &mut HeaderMap) -> Result<(), StatusCode> {
    complete_resource_tags(headers);
    let all = |name: &str| -> Option<Vec<&str>> {
        headers.get_all(name).iter().map(|value| value.to_str().ok()).collect()
    };
    let holds =
        |name, is_valid: fn(&str) -> bool| all(name).is_some_and(|values| values.into_iter().all(is_valid));
    // Other malformed tags match nothing.
    let has_no_lone_quote = |tags: &str| tags.split(',').all(|tag| !matches!(tag.trim(), "\"" | "W/\""));
    let is_valid = ["if-match", "if-none-match", "if-range"].into_iter().all(|name| holds(name, has_no_lone_quote))
        // The library takes that for the whole file.
        && holds("content-range", |range| !range.starts_with("bytes *"))
        && holds("if", |lists| parse_if(lists).is_some())
        && headers.get_all("if").iter().count() <= 1;
    let overwrite = match all("overwrite").as_deref() {
        Some([] | ["T" | "t"]) if is_valid => "T",
        Some(["F" | "f"]) if is_valid => "F",
        _ => return Err(StatusCode::BAD_REQUEST),
    };
    headers.insert("overwrite", HeaderValue::from_static(overwrite));
    compare_weakly(headers);
    // Two versions can have the same date, so only an ETag proves that a range continues what the client has.
    if headers.get(header::IF_RANGE).is_some_and(|validator| !validator.as_bytes().starts_with(b"\"")) {
        headers.remove(header::RANGE);
    }
    Ok(())
}

/// Turns the paths in an `If` header into URLs. RFC 4918 allows both, and the library reads only URLs, whose host it ignores.
fn complete_resource_tags(headers: &mut HeaderMap) {
    let Some(lists) = headers.get_mut("if") else { return };
    if let Ok(text) = lists.to_str() {
        let completed = text.replace("</", "<http://localhost/");
        *lists = HeaderValue::try_from(completed).expect("its parts come from a header");
    }
}

/// Removes the `W/` from the tags of `If-None-Match`. RFC 9110 (section 13.1.2) compares them weakly, and the library does not.
fn compare_weakly(headers: &mut HeaderMap) {
    let lines = headers.get_all(header::IF_NONE_MATCH).iter().filter_map(|line| line.to_str().ok());
    let tags = lines.flat_map(|line| line.split(',')).map(str::trim);
    let tags: Vec<&str> =
        tags.map(|tag| tag.strip_prefix("W/").filter(|tag| tag.starts_with('"')).unwrap_or(tag)).collect();
    if !tags.is_empty() {
        let tags = HeaderValue::from_str(&tags.join(", ")).expect("its parts come from a header");
        headers.insert(header::IF_NONE_MATCH, tags);
    }
}

/// Parses an `If` header (RFC 4918, 10.4.2): lists of conditions, each of which may follow the URL of a resource.
fn parse_if(mut text: &str) -> Option<()> {
    loop {
        if let Some((resource, rest)) = enclosed(text, '<', '>') {
            url::Url::parse(resource).ok()?;
            text = rest.trim_ascii_start();
        }
        text = parse_condition(text.strip_prefix('(')?)?;
        while !text.starts_with(')') {
            text = parse_condition(text)?;
        }
        text = text[1..].trim_ascii_start();
        if text.is_empty() {
            return Some(());
        }
    }
}

/// Parses a lock token or an entity tag, which `Not` may precede. Returns the text after it.
fn parse_condition(text: &str) -> Option<&str> {
    let text = text.trim_ascii_start();
    let text = text.strip_prefix("Not").unwrap_or(text).trim_ascii_start();
    if let Some(tag) = text.strip_prefix("[\"").or_else(|| text.strip_prefix("[W/\"")) {
        let (tag, rest) = tag.split_once('"')?;
        return rest.strip_prefix(']').filter(|_| !tag.contains([' ', '\t'])).map(str::trim_ascii_start);
    }
    // Some clients leave out the angle brackets.
    let bare = || text.split_at_checked(text.find([' ', '\t', '<', '>', '(', ')', '[', ']'])?);
    let (token, rest) = enclosed(text, '<', '>').or_else(bare)?;
    (token.contains(':') && !text.starts_with("Not")).then(|| rest.trim_ascii_start())
}

/// The text between two brackets at the start of `text`, and what follows them.
fn enclosed(text: &str, open: char, close: char) -> Option<(&str, &str)> {
    text.strip_prefix(open)?.split_once(close).filter(|(inside, _)| !inside.contains([' ', '\t', '"']))
}

/// Whether a request has a condition on the modification time.
pub(crate) fn has_date(headers: &HeaderMap) -> bool {
    headers.contains_key(header::IF_MODIFIED_SINCE) || headers.contains_key(header::IF_UNMODIFIED_SINCE)
}

/// Evaluates the conditions on a file before the library does, which would take a file that was replaced by one with an older
/// modification time for unmodified. The library still sends the 304, with the file's headers.
///
/// # Errors
/// 412.
pub(crate) fn evaluate(headers: &mut HeaderMap, file: &Version) -> Result<(), StatusCode> {
    let tags = |name: HeaderName| {
        let lines: Vec<&str> = headers.get_all(name).iter().filter_map(|line| line.to_str().ok()).collect();
        (!lines.is_empty()).then(|| Tags::parse_lossy(&lines.join(",")))
    };
    let date = |name: HeaderName| {
        let date = httpdate::parse_http_date(headers.get(name)?.to_str().ok()?).ok()?;
        Some(UnixMillis::from(date).0 / 1000)
    };
    let conditions = Conditions {
        if_match: tags(header::IF_MATCH),
        if_none_match: tags(header::IF_NONE_MATCH),
        if_modified_since: date(header::IF_MODIFIED_SINCE),
        if_unmodified_since: date(header::IF_UNMODIFIED_SINCE),
    };
    let etag = entry::etag(file);
    let validators = Validators {
        last_modified: mtime::http_seconds(file_meta::modified(file)),
        ..Validators::new(&etag, file.created_at.0 / 1000)
    };
    match conditions.evaluate(validators) {
        Verdict::Failed => return Err(StatusCode::PRECONDITION_FAILED),
        Verdict::Proceed => drop(headers.remove(header::IF_MODIFIED_SINCE)),
        Verdict::NotModified => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_if_header_is_accepted_only_if_it_follows_the_grammar() {
        for good in
            ["(<a:b>)", r#"<http://x/dav/a(1)> (<a:b> ["x]"]) (Not <DAV:no-lock>)"#, r#"( Not[W/"x"] a:b )"#]
        {
            assert!(parse_if(good).is_some(), "{good}");
        }
        for bad in [
            "",
            "garbage",
            "<",
            "([",
            "()",
            "(<a:b)",
            r#"(["a])"#,
            "([a])",
            "(<a :b>)",
            "(<a:b>",
            "(<ab>)",
            "(Not Not <a:b>)",
            "<no-url> (<a:b>)",
            "<http://x/>",
            "(<a:b>) x)",
        ] {
            assert!(parse_if(bad).is_none(), "{bad}");
        }
    }
}
