//! Names, folders and versions as text: parsed from a request, and written into the URLs of a response.

use std::str::FromStr;

use kepler_types::name::Name;
use kepler_types::version::Dot;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::error::Failure;

/// What stays as it is in a path: slashes, RFC 3986 unreserved, and sub-delims that nobody mistakes.
const PATH: AsciiSet = all_but(b"/-._~!$()*,=:@+");

/// Everything that is no letter or digit and not `kept`: what is percent-encoded.
pub const fn all_but(mut kept: &[u8]) -> AsciiSet {
    // The union with nothing is a copy.
    let mut encoded = NON_ALPHANUMERIC.union(AsciiSet::EMPTY);
    while let [byte, rest @ ..] = kept {
        encoded = encoded.remove(*byte);
        kept = rest;
    }
    encoded
}

/// Parses a name that is plain text.
///
/// # Errors
/// `bad-name`.
pub fn parse(text: &str) -> Result<Name, Failure> {
    text.parse().map_err(|error: kepler_types::name::InvalidName| Failure::bad_name(error.to_string()))
}

/// The path of a file: what `Location` says.
pub fn location(name: &Name) -> String {
    format!("/v1/files/{}", encode(name.as_str()))
}

/// A name or folder as part of a path.
pub fn encode(text: &str) -> impl std::fmt::Display {
    utf8_percent_encode(text, &PATH)
}

/// Parses a folder, with or without its final slash, into a prefix that has one. The whole store is the empty prefix.
///
/// # Errors
/// `bad-name`.
pub fn folder(text: &str) -> Result<String, Failure> {
    match text.strip_suffix('/').unwrap_or(text) {
        "" => Ok(String::new()),
        path => Ok(parse(&format!("{path}/"))?.to_string()),
    }
}

/// The prefix of the names in a folder, or in the whole store.
pub(crate) fn prefix(name: Option<Name>) -> Result<String, Failure> {
    folder(name.as_ref().map_or("", Name::as_str))
}

/// Parses the parameter `name`, which is only text to a client.
///
/// # Errors
/// `bad-parameter` with `expected`.
pub(crate) fn parameter<T: FromStr>(
    name: &str,
    text: Option<String>,
    expected: &str,
) -> Result<Option<T>, Failure> {
    let parsed = text.map(|text| text.parse()).transpose();
    parsed.map_err(|_| Failure::bad_parameter(format!("the parameter {name} is not {expected}")))
}

/// Parses the parameter `version`.
pub(crate) fn version_parameter(text: Option<String>) -> Result<Option<Dot>, Failure> {
    parameter("version", text, "a version: an ETag without the quotes")
}

/// The version that a body names.
pub fn version_of(text: Option<String>) -> Result<Option<Dot>, Failure> {
    let version = text.map(|text| text.parse::<Dot>()).transpose();
    version.map_err(|error| Failure::bad_parameter(error.to_string()))
}

#[cfg(test)]
mod tests {
    use kepler_api::endpoint::{Arguments, Endpoint as _, GetFile};
    use proptest::prelude::*;

    use super::*;

    fn name_in(path: &str, query: &str) -> Option<Name> {
        let arguments = Arguments::parse(&GetFile::OPERATION, path, query).ok()?;
        Some(GetFile::from_arguments(&arguments).ok()?.name)
    }

    proptest! {
        #[test]
        fn every_name_finds_its_way_through_a_url(text in "\\PC{1,40}(/\\PC{1,20}){0,3}") {
            if let Ok(name) = text.parse::<Name>() {
                let path = location(&name);
                prop_assert!(path.is_ascii());
                prop_assert_eq!(name_in(&path, ""), Some(name));
            }
        }

        #[test]
        fn no_path_or_query_makes_the_parsers_panic(raw in "[a-z%/+.0-9A-F]{0,40}|\\PC{0,40}") {
            if let Some(name) = name_in(&format!("/v1/files/{raw}"), "") {
                prop_assert_eq!(name_in(&location(&name), ""), Some(name));
            }
            name_in("/v1/files/a", &raw);
        }
    }
}
