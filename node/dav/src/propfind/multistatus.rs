//! Writes the XML that answers a `PROPFIND`.
//!
//! The root element declares the namespaces of the requested properties, so that they are not repeated for each file. No
//! default namespace is declared, so an element without a prefix has none.

use std::collections::BTreeMap;
use std::time::SystemTime;

use dav_server::fs::DavMetaData as _;
use httpdate::fmt_http_date;
use kepler_base::clock::wall_clock;
use kepler_records::lock::Lock;
use xml::escape::{escape_str_attribute, escape_str_pcdata};
use xml::namespace::NS_XML_URI;
use xmltree::{Element, EmitterConfig};

use super::selection::{PropertyName, Selection, SelectionKind};
use crate::asked::href;
use crate::entry::{Metadata, Property};
use crate::namespaces::{DAV, MICROSOFT};
use crate::tree::space::DriveSpace;

pub(super) const END: &str = "</D:multistatus>";

/// The live properties of RFC 4918, which `allprop` returns.
const STANDARD: [&str; 8] = [
    "creationdate",
    "getcontentlength",
    "getcontenttype",
    "getetag",
    "getlastmodified",
    "lockdiscovery",
    "resourcetype",
    "supportedlock",
];

/// What Windows expects from `allprop` too.
const WINDOWS: [&str; 3] = ["Win32CreationTime", "Win32FileAttributes", "Win32LastModifiedTime"];

/// The properties of RFC 4331, which `allprop` leaves out.
const SPACE: [&str; 2] = ["quota-available-bytes", "quota-used-bytes"];

const SUPPORTED_LOCKS: &str = "\
    <D:lockentry><D:lockscope><D:exclusive/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>\
    <D:lockentry><D:lockscope><D:shared/></D:lockscope><D:locktype><D:write/></D:locktype></D:lockentry>";

/// A file or folder with all that an answer can report about it.
pub(super) struct Resource {
    /// Without a slash at either end.
    pub path: String,
    pub metadata: Metadata,
    /// The properties that clients have set.
    pub custom: Vec<Property>,
    pub locks: Vec<Lock>,
    pub space: Option<DriveSpace>,
}

/// The writer of one answer.
pub(super) struct Multistatus {
    selection: Selection,
    /// The live properties that are returned without being named, if a resource has them.
    implied: Vec<PropertyName>,
    /// By namespace.
    prefixes: BTreeMap<String, String>,
    is_for_macos: bool,
}

impl Multistatus {
    pub fn new(selection: Selection, user_agent: &str) -> Self {
        let mut implied = Vec::new();
        if selection.kind != SelectionKind::Named {
            implied.extend(STANDARD.map(|name| PropertyName::new(DAV, name)));
            if user_agent.contains("Microsoft") {
                implied.extend(WINDOWS.map(|name| PropertyName::new(MICROSOFT, name)));
            }
        }
        if selection.kind == SelectionKind::NamesOnly {
            implied.extend(SPACE.map(|name| PropertyName::new(DAV, name)));
        }
        implied.retain(|name| !selection.named.contains(name));

        let mut prefixes = BTreeMap::from([(DAV.to_owned(), "D".to_owned())]);
        for PropertyName { namespace, .. } in selection.named.iter().chain(&implied) {
            let prefix = match namespace.as_str() {
                "" => continue,
                MICROSOFT => "Z".to_owned(),
                // No other prefix may stand for it.
                NS_XML_URI => "xml".to_owned(),
                _ => format!("n{}", prefixes.len()),
            };
            prefixes.entry(namespace.clone()).or_insert(prefix);
        }
        Self { selection, implied, prefixes, is_for_macos: user_agent.contains("WebDAVFS") }
    }

    /// What precedes the first `response`.
    pub fn start(&self) -> String {
        let mut xml = r#"<?xml version="1.0" encoding="utf-8"?><D:multistatus"#.to_owned();
        for (namespace, prefix) in &self.prefixes {
            xml += &format!(r#" xmlns:{prefix}="{}""#, escape_str_attribute(namespace));
        }
        xml + ">"
    }

    /// The `response` element of a resource. Some clients read only the first status, so that of the found properties leads.
    pub fn response(&self, resource: &Resource) -> String {
        let mut found = String::new();
        let mut missing = String::new();
        for name in &self.selection.named {
            let custom = || resource.custom.iter().find(|property| name_of(property) == *name);
            match self.live(resource, name).or_else(|| self.custom(custom()?)) {
                Some(element) => found += &element,
                None => missing += &self.element(name, ""),
            }
        }
        found.extend(self.implied.iter().filter_map(|name| self.live(resource, name)));
        if self.selection.kind != SelectionKind::Named {
            let unnamed = |property: &&Property| !self.selection.named.contains(&name_of(property));
            found.extend(resource.custom.iter().filter(unnamed).filter_map(|property| self.custom(property)));
        }

        let href = href(&resource.path, resource.metadata.is_folder);
        let mut xml = format!("<D:response><D:href>{href}</D:href>");
        // A response needs at least one `propstat`, even if the client has named no property.
        if !found.is_empty() || missing.is_empty() {
            xml += &propstat(&found, "200 OK");
        }
        if !missing.is_empty() {
            xml += &propstat(&missing, "404 Not Found");
        }
        xml + "</D:response>"
    }

    /// The element of a property that the node computes, if the resource has it.
    fn live(&self, resource: &Resource, name: &PropertyName) -> Option<String> {
        let Resource { path, metadata, locks, space, .. } = resource;
        let content = match (name.namespace.as_str(), name.name.as_str()) {
            (DAV, "creationdate") => rfc3339(metadata.created().ok()?)?,
            (DAV, "getcontentlength") if !metadata.is_folder => metadata.size.to_string(),
            (DAV, "getcontenttype") if metadata.is_folder => "httpd/unix-directory".to_owned(),
            (DAV, "getcontenttype") => media_type(path).to_owned(),
            (DAV, "getetag") => format!("\"{}\"", escape_str_pcdata(metadata.etag.as_ref()?)),
            // OpenDAL and object_store refuse a whole listing if one folder in it has no time.
            (DAV, "getlastmodified") => fmt_http_date(metadata.modified().unwrap_or(SystemTime::UNIX_EPOCH)),
            (DAV, "lockdiscovery") => locks.iter().map(active_lock).collect(),
            (DAV, "resourcetype") if metadata.is_folder => "<D:collection/>".to_owned(),
            (DAV, "resourcetype") => String::new(),
            (DAV, "supportedlock") => SUPPORTED_LOCKS.to_owned(),
            (DAV, "quota-available-bytes") => space.as_ref()?.free.to_string(),
            // macOS misreads a number with fewer digits.
            (DAV, "quota-used-bytes") if self.is_for_macos => format!("{:014}", space.as_ref()?.used),
            (DAV, "quota-used-bytes") => space.as_ref()?.used.to_string(),
            (MICROSOFT, "Win32CreationTime") => fmt_http_date(metadata.created().ok()?),
            (MICROSOFT, "Win32FileAttributes") => format!("{:08x}", windows_attributes(resource)),
            (MICROSOFT, "Win32LastModifiedTime") => fmt_http_date(metadata.modified().ok()?),
            _ => return None,
        };
        let has_values = self.selection.kind != SelectionKind::NamesOnly;
        Some(self.element(name, if has_values { &content } else { "" }))
    }

    /// The element of a property that a client has set.
    fn custom(&self, property: &Property) -> Option<String> {
        let mut element = Element::parse(property.xml.as_deref()?).ok()?;
        if self.selection.kind == SelectionKind::NamesOnly {
            element.children.clear();
            element.attributes.clear();
        }
        fragment(&element)
    }

    fn element(&self, PropertyName { namespace, name }: &PropertyName, content: &str) -> String {
        match self.prefixes.get(namespace) {
            Some(prefix) => format!("<{prefix}:{name}>{content}</{prefix}:{name}>"),
            None => format!("<{name}>{content}</{name}>"),
        }
    }
}

fn name_of(property: &Property) -> PropertyName {
    PropertyName::new(property.namespace.as_deref().unwrap_or_default(), &property.name)
}

fn propstat(properties: &str, status: &str) -> String {
    format!("<D:propstat><D:prop>{properties}</D:prop><D:status>HTTP/1.1 {status}</D:status></D:propstat>")
}

/// An element with its own namespace declarations, to be placed inside the answer.
fn fragment(element: &Element) -> Option<String> {
    let config = EmitterConfig::new().write_document_declaration(false).normalize_empty_elements(false);
    let mut xml = Vec::new();
    element.write_with_config(&mut xml, config).ok()?;
    String::from_utf8(xml).ok()
}

fn rfc3339(time: SystemTime) -> Option<String> {
    jiff::Timestamp::try_from(time).ok().map(|time| time.to_string())
}

/// The type that the library sends with a `GET`.
fn media_type(path: &str) -> &'static str {
    let extension = path.rsplit_once('.').map_or("", |(_, extension)| extension);
    mime_guess::from_ext(extension).first_raw().unwrap_or("application/octet-stream")
}

fn windows_attributes(resource: &Resource) -> u32 {
    const HIDDEN: u32 = 0x02;
    const DIRECTORY: u32 = 0x10;
    const ARCHIVE: u32 = 0x20;
    let kind = if resource.metadata.is_folder { DIRECTORY } else { ARCHIVE };
    let name = resource.path.rsplit('/').next().unwrap_or_default();
    if name.starts_with('.') { kind | HIDDEN } else { kind }
}

fn active_lock(lock: &Lock) -> String {
    let scope = if lock.shared { "shared" } else { "exclusive" };
    let depth = if lock.deep { "infinity" } else { "0" };
    let owner = lock.owner.as_ref().and_then(|xml| Element::parse(xml.as_bytes()).ok());
    let owner = owner.as_ref().and_then(fragment).unwrap_or_default();
    let seconds = lock.ends.0.saturating_sub(wall_clock().0) / 1000;
    let token = escape_str_pcdata(&lock.token);
    let root = href(&lock.path, false);
    format!(
        "<D:activelock><D:lockscope><D:{scope}/></D:lockscope><D:locktype><D:write/></D:locktype>\
         <D:depth>{depth}</D:depth>{owner}<D:timeout>Second-{seconds}</D:timeout>\
         <D:locktoken><D:href>{token}</D:href></D:locktoken>\
         <D:lockroot><D:href>{root}</D:href></D:lockroot></D:activelock>"
    )
}
