//! The ways in which WebDAV clients set and read a modification time.

use dav_server::fs::DavProp;
use jiff::fmt::rfc2822::DateTimeParser;
use kepler_http::error::Failure;
use kepler_types::file_meta::Time;
use warp::http::HeaderMap;
use xmltree::Element;

use crate::namespaces::{DAV, MICROSOFT, empty_element};

/// The header of ownCloud's clients and rclone: seconds since 1970.
pub(crate) const HEADER: &str = "x-oc-mtime";

/// The properties that set the time, with their namespaces.
const PROPERTIES: [(&str, &str); 3] =
    [("Win32LastModifiedTime", MICROSOFT), ("getlastmodified", DAV), ("lastmodified", DAV)];

/// The library refuses those properties, or drops them and reports success. In this namespace it passes them on.
const MASK: &str = "urn:keplerfs:mtime";

/// A time as HTTP dates can show it: in whole seconds since 1970, and not before.
pub(crate) fn http_seconds(time: Time) -> u64 {
    time.seconds().try_into().unwrap_or(0)
}

/// Reads seconds since 1970, whose fraction is dropped, or a date as HTTP or RFC 3339 write it.
fn parse(text: &str) -> Option<Time> {
    let text = text.trim();
    let seconds = Time::parse_seconds(text).map(Time::seconds).or_else(|| {
        Some(DateTimeParser::new().relaxed_weekday(true).parse_timestamp(text).ok()?.as_second())
    });
    match seconds {
        Some(seconds) => Time::new(seconds, 0),
        None => Time::parse(text),
    }
}

fn malformed(what: &str) -> Failure {
    Failure::bad_parameter(format!(
        "{what} is neither seconds since 1970 nor a date like Sat, 01 Jan 2011 12:00:00 GMT"
    ))
}

/// The time that the headers of an upload set.
///
/// # Errors
/// 400: it is malformed.
pub(crate) fn of_upload(headers: &HeaderMap) -> Result<Option<Time>, Failure> {
    let time = headers.get(HEADER).map(|value| value.to_str().ok().and_then(parse));
    time.map(|time| time.ok_or_else(|| malformed("X-OC-Mtime"))).transpose()
}

/// The time that a property of a `PROPPATCH` sets, if it is one of those. It is then moved into [`MASK`].
///
/// # Errors
/// 400: it is malformed.
pub(crate) fn mask(property: &mut Element) -> Result<Option<Time>, Failure> {
    if !PROPERTIES.contains(&(&property.name, property.namespace.as_deref().unwrap_or_default())) {
        return Ok(None);
    }
    let time = property.get_text().and_then(|text| parse(&text)).ok_or_else(|| malformed(&property.name))?;
    *property = empty_element(MASK, &property.name);
    Ok(Some(time))
}

/// The name under which the client sent a property that [`mask`] has moved.
pub(crate) fn unmask(property: &DavProp) -> Option<DavProp> {
    let is_masked =
        |(name, _): &(&str, &str)| property.name == *name && property.namespace.as_deref() == Some(MASK);
    let (name, namespace) = PROPERTIES.into_iter().find(is_masked)?;
    let prefix = if namespace == DAV { "D" } else { "Z" };
    Some(DavProp {
        name: name.to_owned(),
        prefix: Some(prefix.to_owned()),
        namespace: Some(namespace.to_owned()),
        xml: None,
    })
}

#[cfg(test)]
mod tests {
    use kepler_testkit::fuzz;

    use super::*;

    const FORMS: [&str; 5] = [
        "1293883200",
        "1293883200.25",
        "Sat, 01 Jan 2011 12:00:00 GMT",
        "\n Mon, 1 Jan 2011 13:00:00 +0100 ",
        "2011-01-01T12:00:00Z",
    ];

    #[test]
    fn times_are_read_in_every_form_that_clients_send() {
        for form in FORMS {
            assert_eq!(parse(form).map(Time::seconds), Some(1_293_883_200), "{form}");
        }
        assert_eq!(parse("-1").map(|time| time.to_string()).as_deref(), Some("1969-12-31T23:59:59Z"));
        for bad in ["", "now", "1.x", "1e9", "99999999999999", "-62167219201", "2011-01-01"] {
            assert_eq!(parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn every_accepted_time_is_stored_with_a_year_of_four_digits_and_read_back() {
        fuzz::bears_anything(&FORMS.map(|form| form.as_bytes().to_vec()), 64, 3_000, |bytes| {
            if let Some(time) = parse(&String::from_utf8_lossy(bytes)) {
                let stored = time.to_string();
                assert_eq!((stored.find('-'), Time::parse(&stored)), (Some(4), Some(time)));
            }
        });
    }
}
