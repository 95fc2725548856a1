//! XML request bodies: their limits, and what is changed in them before the library reads them.
//!
//! The library builds a tree recursively, gives every element a copy of all namespaces in scope, and repeats each requested property
//! for each file. Within these limits a request costs a few megabytes at most, and its answer grows linearly with the files listed.

use std::collections::HashSet;

use kepler_http::error::Failure;
use kepler_http::routes::DRIVE;
use kepler_types::file_meta::Time;
use warp::http::request::Parts;
use xml::reader::{ParserConfig, XmlEvent};
use xmltree::{Element, XMLNode};

use crate::mtime;

/// The most bytes of a body that is no file.
pub(crate) const MAX_BYTES: usize = 64 << 10;

/// The most elements, and so the most properties.
const MAX_ELEMENTS: usize = 500;

/// The most elements inside each other.
const MAX_DEPTH: usize = 32;

/// The most attributes of one element.
const MAX_ATTRIBUTES: usize = 32;

/// The most namespaces in scope.
const MAX_NAMESPACES: usize = 64;

/// The most bytes of their prefixes and URIs together.
const MAX_NAMESPACE_BYTES: usize = 4 << 10;

/// What a request asks for that the library does not do by itself.
#[derive(Clone, Copy, Default)]
pub(crate) struct Wishes {
    /// The modification time that it sets.
    pub mtime: Option<Time>,
    /// Whether it reads the used or the available space.
    pub space: bool,
}

/// Checks the body of a request, and returns what the library is to read.
///
/// # Errors
/// 400: it is malformed or beyond a limit.
pub(crate) fn prepare(head: &Parts, body: Vec<u8>) -> Result<(Vec<u8>, Wishes), Failure> {
    let method = head.method.as_str();
    // The library parses no other bodies.
    if body.is_empty() || !matches!(method, "PROPFIND" | "PROPPATCH" | "LOCK") {
        return Ok((body, Wishes::default()));
    }
    check(&body).map_err(|fault| Failure::bad_parameter(format!("the XML {fault}")))?;
    let mut root = Element::parse(&body[..]).map_err(Failure::internal)?;
    let (mut is_changed, mut time) = (false, None);
    let mut space = false;
    match method {
        "PROPFIND" => {
            for list in children(&mut root) {
                space |= ask_for_type_with_space(list);
                is_changed |= keep_names_once(list) || space;
            }
        }
        // The top has no marker that could hold a time.
        "PROPPATCH" if head.uri.path().trim_end_matches('/') != DRIVE => {
            let lists = children(&mut root).filter(|update| update.name == "set").flat_map(children);
            for property in lists.filter(|list| list.name == "prop").flat_map(children) {
                time = mtime::mask(property)?.or(time);
            }
        }
        _ => {}
    }
    let wishes = Wishes { mtime: time, space };
    if !is_changed && time.is_none() {
        return Ok((body, wishes));
    }
    let mut changed = Vec::new();
    root.write(&mut changed).map_err(|_| Failure::bad_parameter("the XML cannot be written as UTF-8"))?;
    Ok((changed, wishes))
}

/// Reads a document with the library's parser, but without keeping anything. The error completes "the XML ...".
fn check(body: &[u8]) -> Result<(), String> {
    // Entities of a DTD are expanded before the DTD is reported.
    let config = ParserConfig::new()
        .max_entity_expansion_length(1 << 10)
        .max_attributes(2 * MAX_ATTRIBUTES + MAX_NAMESPACES);
    let (mut elements, mut depth) = (0, 0);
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

/// Adds `resourcetype` to a list that asks for space, and returns whether it did. The library leaves out a property without a
/// value, and a response without any property is malformed.
fn ask_for_type_with_space(list: &mut Element) -> bool {
    let space = children(list).find(|property| property.name.starts_with("quota-")).cloned();
    let Some(mut property) = space else { return false };
    "resourcetype".clone_into(&mut property.name);
    list.children.push(XMLNode::Element(property));
    true
}

/// Reduces a list of requested properties to their names, each once. Returns whether that changed it.
fn keep_names_once(list: &mut Element) -> bool {
    let (mut seen, mut is_changed) = (HashSet::new(), false);
    list.children.retain_mut(|child| {
        let Some(property) = child.as_mut_element() else { return true };
        let is_new = seen.insert((property.namespace.clone(), property.name.clone()));
        is_changed |= !is_new || !property.children.is_empty() || !property.attributes.is_empty();
        property.children.clear();
        property.attributes.clear();
        is_new
    });
    is_changed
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
