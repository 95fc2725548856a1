//! Reads XML and JSON request bodies within limits.
//!
//! XML is checked against the elements that the operation implements, which also bounds its depth, and is rewritten in the
//! simplest form. `s3s` would skip unknown elements, drop CDATA sections and reject some character references. Time and
//! memory are linear in the size of the body.

use futures::TryStreamExt as _;
use kepler_service::WriteError;
use quick_xml::escape::{escape, resolve_xml_entity};
use quick_xml::events::{BytesRef, BytesStart, Event};
use s3s::{S3Error, S3Result, s3_error};

use crate::access::{Asker, Payload};
use crate::error::write_error;
use crate::operations::{BodyKind, Operation};
use crate::sums::{AnnouncedSums, summed};

/// The most bytes of a bucket policy, as on AWS.
const MAX_POLICY: usize = 20 << 10;

/// The most elements of a document: 10,000 parts with every field have 80,001.
const MAX_ELEMENTS: usize = 100_000;

/// The most attributes of an element, namespace declarations included.
const MAX_ATTRIBUTES: usize = 8;

/// Reads a body whole, verifies its checksums, and returns it as `s3s` is to parse it.
pub async fn read(operation: &Operation, asker: &Asker, payload: Payload) -> S3Result<Vec<u8>> {
    let max = if let BodyKind::Xml(max, _) = operation.body { max } else { MAX_POLICY };
    let too_large = || s3_error!(EntityTooLarge, "The body of {} is limited to {max} bytes.", operation.name);
    if payload.length.is_some_and(|length| length > max as u64) {
        return Err(too_large());
    }
    let mut announced = AnnouncedSums::read(&asker.headers, payload.trailers)?;
    if operation.name == "CompleteMultipartUpload" {
        // Its checksum header describes the object.
        announced.ignore_checksum_header();
    }
    let (mut body, _) = summed(payload.body, announced);
    let mut bytes = Vec::new();
    while let Some(piece) = body.try_next().await.map_err(|error| write_error(WriteError::Body(error)))? {
        if bytes.len() + piece.len() > max {
            return Err(too_large());
        }
        bytes.extend_from_slice(&piece);
    }
    match operation.body {
        BodyKind::Xml(_, paths) => normalize(&bytes, paths).map(String::into_bytes),
        _ => Ok(bytes),
    }
}

fn malformed(cause: impl std::fmt::Display) -> S3Error {
    s3_error!(MalformedXML, "The XML is malformed: {:.200}.", cause.to_string())
}

fn text(bytes: &[u8]) -> S3Result<&str> {
    std::str::from_utf8(bytes).map_err(malformed)
}

/// Rewrites a document without prefixes, comments, CDATA and character references.
///
/// # Errors
/// It is malformed, exceeds a limit, or has an element below the root that is not on one of the `paths`.
pub fn normalize(xml: &[u8], paths: &[&str]) -> S3Result<String> {
    let mut reader = quick_xml::Reader::from_str(text(xml)?);
    reader.config_mut().expand_empty_elements = true;
    let mut open = Vec::<String>::new();
    let mut elements = 0;
    let mut out = String::with_capacity(xml.len());
    loop {
        match reader.read_event().map_err(malformed)? {
            Event::Start(start) => {
                elements += 1;
                if elements > MAX_ELEMENTS {
                    return Err(malformed(format_args!("it has more than {MAX_ELEMENTS} elements")));
                }
                let name = text(start.local_name().into_inner())?;
                if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
                    return Err(malformed(format_args!("S3 has no element {name}")));
                }
                open.push(name.to_owned());
                if !paths.iter().any(|path| leads_to(&open[1..], path)) {
                    return Err(s3_error!(
                        NotImplemented,
                        "The element {:.200} is not implemented.",
                        open.join("/")
                    ));
                }
                out.extend(["<", name, &grantee_type(&start)?, ">"]);
            }
            Event::End(_) => {
                out.extend(["</", &open.pop().ok_or_else(|| malformed("an end tag is unmatched"))?, ">"])
            }
            Event::Text(_) | Event::CData(_) | Event::GeneralRef(_) if open.is_empty() => {}
            Event::Text(content) => out.push_str(text(&content)?),
            Event::CData(content) => out.push_str(&escape(text(&content)?)),
            Event::GeneralRef(reference) => out.push_str(&escape(resolve(&reference)?)),
            Event::DocType(_) => return Err(malformed("a document type declaration is not allowed")),
            Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::Empty(_) => {}
            Event::Eof if open.is_empty() && (elements > 0 || xml.trim_ascii().is_empty()) => return Ok(out),
            Event::Eof => return Err(malformed("the root element is missing or not closed")),
        }
    }
}

/// Whether `path` begins with these elements.
fn leads_to(elements: &[String], path: &str) -> bool {
    let mut steps = path.split('/');
    elements.iter().all(|element| steps.next() == Some(element))
}

/// The only attribute that has a meaning in S3, as it is to be written.
fn grantee_type(start: &BytesStart<'_>) -> S3Result<String> {
    let mut found = String::new();
    for (index, attribute) in start.attributes().enumerate() {
        if index == MAX_ATTRIBUTES {
            return Err(malformed(format_args!("an element has more than {MAX_ATTRIBUTES} attributes")));
        }
        let attribute = attribute.map_err(malformed)?;
        if attribute.key.local_name().as_ref() == b"type"
            && attribute.value.iter().all(u8::is_ascii_alphabetic)
        {
            found = format!(" xsi:type=\"{}\"", text(&attribute.value)?);
        }
    }
    Ok(found)
}

fn resolve(reference: &BytesRef<'_>) -> S3Result<String> {
    if let Some(character) = reference.resolve_char_ref().map_err(malformed)? {
        return Ok(character.to_string());
    }
    let name = text(reference)?;
    resolve_xml_entity(name).map(str::to_owned).ok_or_else(|| malformed(format_args!("&{name}; is unknown")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PATHS: &[&str] = &["Object/Key", "Quiet"];

    fn code(xml: &str) -> String {
        normalize(xml.as_bytes(), PATHS).unwrap_err().code().as_str().to_owned()
    }

    #[test]
    fn every_spelling_of_a_key_gives_the_same_key() {
        let xml = "\u{feff}<?xml version='1.0'?>\n<s:D xmlns:s='u'><!-- c --><s:Object><Key>a/<![CDATA[<b>]]>&#x1F600;&amp;</Key>\
                   </s:Object><Quiet/></s:D>\n";
        let expected = "<D><Object><Key>a/&lt;b&gt;\u{1f600}&amp;</Key></Object><Quiet></Quiet></D>";
        assert_eq!(normalize(xml.as_bytes(), PATHS).unwrap(), expected);
        assert_eq!(normalize(b" \n", PATHS).unwrap(), "");
    }

    #[test]
    fn unknown_elements_and_excess_are_refused() {
        assert_eq!(code("<D><Force/></D>"), "NotImplemented");
        assert_eq!(code(&format!("<D><Object>{}", "<Key>".repeat(100_000))), "NotImplemented");
        let many = |count| format!("<D>{}</D>", "<Quiet/>".repeat(count));
        assert!(normalize(many(MAX_ELEMENTS - 1).as_bytes(), PATHS).is_ok());
        let namespaces =
            |count| format!("<D{}/>", (0..count).map(|n| format!(" xmlns:a{n}='u'")).collect::<String>());
        assert!(normalize(namespaces(MAX_ATTRIBUTES).as_bytes(), PATHS).is_ok());
        for xml in [
            &many(MAX_ELEMENTS),
            &namespaces(MAX_ATTRIBUTES + 1),
            "<!DOCTYPE D [<!ENTITY a 'b'>]><D/>",
            "<D>&a;</D>",
            "<D>",
            "<D></E>",
            "object data",
        ] {
            assert_eq!(code(xml), "MalformedXML", "{xml:.40}");
        }
    }
}
