//! XML request bodies: their limits, and what is changed in them before the library reads them.
//!
//! The parser builds a tree recursively and gives every element a copy of all namespaces in scope, and a listing repeats each
//! requested property for each file. Within these limits a request costs a few megabytes at most, and its answer grows linearly
//! with the files listed.

use dav_server::fs::DavProp;
use kepler_http::error::Failure;
use kepler_http::routes::DRIVE;
use kepler_types::file_meta::Time;
use warp::http::request::Parts;
use xml::reader::{ParserConfig, XmlEvent};
use xmltree::{Element, XMLNode};

use crate::mtime;
use crate::namespaces::{DAV, empty_element};

/// The library reports the removal of `displayname` or `getcontentlanguage` as done, and keeps them. In this namespace it
/// passes the removal on.
const REMOVAL_MASK: &str = "urn:keplerfs:removal";

/// The most bytes of a body that is no file.
pub(crate) const MAX_BYTES: usize = 64 << 10;

/// The most elements, and so the most properties.
const MAX_ELEMENTS: usize = 500;

/// The most elements inside each other.
const MAX_DEPTH: usize = 32;

const MAX_ATTRIBUTES: usize = 32;

/// The most namespaces in scope.
const MAX_NAMESPACES: usize = 64;

/// The most bytes of their prefixes and URIs together.
const MAX_NAMESPACE_BYTES: usize = 4 << 10;

/// Parses a body that is within the limits.
///
/// # Errors
/// 400: it is malformed or beyond a limit.
pub(crate) fn parse(body: &[u8]) -> Result<Element, Failure> {
    check(body).map_err(|fault| Failure::bad_parameter(format!("the XML {fault}")))?;
    Element::parse(body).map_err(Failure::internal)
}

/// Checks the body of a request. Returns what the library is to read, and the modification time that the request sets.
///
/// # Errors
/// 400: it is malformed or beyond a limit.
pub(crate) fn prepare(head: &Parts, body: Vec<u8>) -> Result<(Vec<u8>, Option<Time>), Failure> {
    // The library parses no other bodies.
    if body.is_empty() || !matches!(head.method.as_str(), "PROPPATCH" | "LOCK") {
        return Ok((body, None));
    }
    let mut root = parse(&body)?;
    // The top has no marker that could hold a property.
    if head.method == "LOCK" || head.uri.path().trim_end_matches('/') == DRIVE {
        return Ok((body, None));
    }
    let mut time = None;
    for property in updated_properties(&mut root, "set") {
        time = mtime::mask(property)?.or(time);
    }
    let mut is_changed = time.is_some();
    for property in updated_properties(&mut root, "remove") {
        let is_writable = matches!(property.name.as_str(), "displayname" | "getcontentlanguage");
        if is_writable && property.namespace.as_deref() == Some(DAV) {
            *property = empty_element(REMOVAL_MASK, &property.name);
            is_changed = true;
        }
    }
    if !is_changed {
        return Ok((body, None));
    }
    let mut changed = Vec::new();
    root.write(&mut changed).map_err(|_| Failure::bad_parameter("the XML cannot be written as UTF-8"))?;
    Ok((changed, time))
}

/// A removed property under the name that the client sent.
pub(crate) fn unmask_removal(property: DavProp) -> DavProp {
    if property.namespace.as_deref() != Some(REMOVAL_MASK) {
        return property;
    }
    DavProp { prefix: Some("D".to_owned()), namespace: Some(DAV.to_owned()), ..property }
}

/// Reads a document with the library's parser, but without keeping anything. The error completes "the XML ...".
fn check(body: &[u8]) -> Result<(), String> {
    // Entities of a DTD are expanded before the DTD is reported.
    let config = ParserConfig::new()
        .max_entity_expansion_length(1 << 10)
        .max_attributes(2 * MAX_ATTRIBUTES + MAX_NAMESPACES);
    let mut elements = 0;
    let mut depth = 0;
    for event in config.allow_multiple_root_elements(false).create_reader(body) {
        match event
            .map_err(|error| format!("is malformed or has too many attributes: {:.200}", error.to_string()))?
        {
            XmlEvent::Doctype { .. } => return Err("has a DOCTYPE, which is not allowed".to_owned()),
            XmlEvent::EndElement { .. } => depth -= 1,
            XmlEvent::StartElement { attributes, namespace, .. } => {
                (elements, depth) = (elements + 1, depth + 1);
                let declared = || {
                    namespace
                        .iter()
                        .filter(|(prefix, uri)| !matches!(*prefix, "xml" | "xmlns") && !uri.is_empty())
                };
                for (count, most, what) in [
                    (elements, MAX_ELEMENTS, "elements"),
                    (depth, MAX_DEPTH, "levels of elements"),
                    (attributes.len(), MAX_ATTRIBUTES, "attributes on one element"),
                    (declared().count(), MAX_NAMESPACES, "namespaces in scope"),
                    (
                        declared().map(|(prefix, uri)| prefix.len() + uri.len()).sum(),
                        MAX_NAMESPACE_BYTES,
                        "bytes of namespaces in scope",
                    ),
                ] {
                    if count > most {
                        return Err(format!("has more than {most} {what}"));
                    }
                }
            }
            _ => {}
        }
    }
    if elements == 0 { Err("has no element".to_owned()) } else { Ok(()) }
}

fn children(element: &mut Element) -> impl Iterator<Item = &mut Element> {
    element.children.iter_mut().filter_map(XMLNode::as_mut_element)
}

/// The properties in the `set` or the `remove` instructions of a `PROPPATCH`.
fn updated_properties<'a>(
    root: &'a mut Element,
    instruction: &'a str,
) -> impl Iterator<Item = &'a mut Element> {
    let lists = children(root).filter(move |update| update.name == instruction).flat_map(children);
    lists.filter(|list| list.name == "prop").flat_map(children)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn numbered(count: usize, item: impl Fn(usize) -> String) -> String {
        (0..count).map(item).collect()
    }

    #[test]
    fn a_document_is_accepted_up_to_each_limit_and_refused_past_it() {
        type Document = fn(usize) -> String;
        let limits: [(usize, &str, Document); 5] = [
            (MAX_ELEMENTS, "elements", |n| format!("<a>{}</a>", "<b/>".repeat(n - 1))),
            (MAX_DEPTH, "levels", |n| "<a>".repeat(n) + &"</a>".repeat(n)),
            (MAX_ATTRIBUTES, "attributes", |n| format!("<a{}/>", numbered(n, |n| format!(" a{n}=''")))),
            (MAX_NAMESPACES, "namespaces", |n| {
                format!("<a xmlns='u'><b{}/></a>", numbered(n - 1, |n| format!(" xmlns:a{n}='u'")))
            }),
            (MAX_NAMESPACE_BYTES, "bytes", |n| format!("<a xmlns='{}'/>", "u".repeat(n))),
        ];
        for (most, what, document) in limits {
            assert_eq!(check(document(most).as_bytes()), Ok(()), "{what}");
            let fault = check(document(most + 1).as_bytes()).expect_err(what);
            assert!(fault.contains(&format!("more than {most} {what}")), "{fault}");
        }
    }

    #[test]
    fn comments_and_cdata_are_legal_and_a_doctype_is_not_in_any_encoding() {
        let utf16 = |text: &str| {
            format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()
        };
        let (legal, entities) = (
            "<!-- <!DOCTYPE --><a><![CDATA[<!b>]]>&amp;&#65;</a>",
            "<!DOCTYPE a [<!ENTITY b 'c'>]><a>&b;</a>",
        );
        assert_eq!((check(legal.as_bytes()), check(&utf16(legal))), (Ok(()), Ok(())));
        for document in [entities.as_bytes(), &utf16(entities)] {
            assert!(check(document).is_err_and(|fault| fault.contains("DOCTYPE")));
        }
        for malformed in [" ", "<!-- -->", "<a>", "<a/><b/>", "<a:b/>"] {
            assert!(check(malformed.as_bytes()).is_err(), "{malformed}");
        }
    }
}
