//! Which properties a `PROPFIND` asks for.

use kepler_http::error::Failure;
use xmltree::{Element, XMLNode};

use crate::namespaces::DAV;
use crate::xml_body;

/// The name of a property. Its namespace is empty if it has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PropertyName {
    pub namespace: String,
    pub name: String,
}

impl PropertyName {
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.to_owned(), name: name.to_owned() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SelectionKind {
    /// `prop`: only the named properties.
    Named,
    /// `allprop`, or no body: the usual properties, and those named by `include`.
    All,
    /// `propname`: the names of all properties, without values.
    NamesOnly,
}

/// The body of a `PROPFIND`.
#[derive(Debug)]
pub(super) struct Selection {
    pub kind: SelectionKind,
    /// Each once, in the client's order.
    pub named: Vec<PropertyName>,
}

impl Selection {
    /// Unknown elements are ignored (RFC 4918, section 17).
    ///
    /// # Errors
    /// 400.
    pub fn parse(body: &[u8]) -> Result<Self, Failure> {
        if body.is_empty() {
            return Ok(Self { kind: SelectionKind::All, named: Vec::new() });
        }
        let root = xml_body::parse(body)?;
        if root.name != "propfind" || root.namespace.as_deref() != Some(DAV) {
            return Err(Failure::bad_parameter("the root element must be propfind in the namespace DAV:"));
        }
        let (kind, list) = if let Some(list) = root.get_child("prop") {
            (SelectionKind::Named, Some(list))
        } else if root.get_child("allprop").is_some() {
            (SelectionKind::All, root.get_child("include"))
        } else if root.get_child("propname").is_some() {
            (SelectionKind::NamesOnly, None)
        } else {
            return Err(Failure::bad_parameter("propfind must contain prop, allprop or propname"));
        };
        Ok(Self { kind, named: list.map(distinct_names).unwrap_or_default() })
    }

    /// Whether the answer needs the used or the available space.
    pub fn asks_for_space(&self) -> bool {
        self.kind == SelectionKind::NamesOnly
            || self.names("quota-used-bytes")
            || self.names("quota-available-bytes")
    }

    pub fn asks_for_locks(&self) -> bool {
        self.kind == SelectionKind::All || self.names("lockdiscovery")
    }

    fn names(&self, name: &str) -> bool {
        self.named.contains(&PropertyName::new(DAV, name))
    }
}

fn distinct_names(list: &Element) -> Vec<PropertyName> {
    let mut names = Vec::new();
    for element in list.children.iter().filter_map(XMLNode::as_element) {
        let name = PropertyName::new(element.namespace.as_deref().unwrap_or_default(), &element.name);
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}
