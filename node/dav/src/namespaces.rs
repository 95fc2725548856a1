//! The XML namespaces of properties.

use xmltree::{Element, Namespace};

/// WebDAV's own elements.
pub(crate) const DAV: &str = "DAV:";

/// Windows' file attributes and times.
pub(crate) const MICROSOFT: &str = "urn:schemas-microsoft-com:";

/// An element that declares its own namespace.
pub(crate) fn empty_element(namespace: &str, name: &str) -> Element {
    let mut namespaces = Namespace::empty();
    namespaces.put("kepler", namespace);
    Element {
        prefix: Some("kepler".to_owned()),
        namespace: Some(namespace.to_owned()),
        namespaces: Some(namespaces),
        ..Element::new(name)
    }
}
