//! How a version becomes a node of a restic tree.
//!
//! restic restores the name, the time, the mode and a link's target. All else is in an extended attribute, from which
//! `kepler backup restore` reads it.

use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{FileMeta, Time};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot};
use serde::{Deserialize, Serialize};

use crate::format::tree::{ExtendedAttribute, Node};
use crate::format::{Base64, Id, to_json};

const ATTRIBUTE: &str = "user.kepler";

/// Takes its place where a file system would refuse it. Linux has no such namespace, and restic skips an attribute that is
/// not supported.
const UNSUPPORTED_ATTRIBUTE: &str = "kepler.details";

/// ext4 has one block for all extended attributes of a file.
const MAX_ATTRIBUTE: usize = 3_000;

/// The bits of Go's `fs.FileMode`.
const MODE_FOLDER: u32 = 1 << 31;
const MODE_LINK: u32 = 1 << 27;

/// A version that is backed up.
#[derive(Clone, Debug)]
pub struct Entry {
    pub name: Name,
    /// The version.
    pub dot: Dot,
    pub created_at: UnixMillis,
    /// Its file.
    pub content: Content,
    /// Why it is backed up.
    pub role: Role,
}

/// What a version is to its name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// The version that a read returns.
    #[default]
    Head,
    /// A concurrent version.
    Conflict,
    /// A past version under object lock.
    Locked,
}

/// What restic's own fields do not say of a version.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Details {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_type: Option<String>,
    #[serde(skip_serializing_if = "Attributes::is_empty")]
    pub attributes: Attributes,
    /// In `/extra`, its real name and its role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<(Name, Role)>,
    /// Its size. `restic repair snapshots` cuts lost blobs out of a file, and lowers the node's size to match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
}

impl Details {
    /// `None` for a node that stands for no version, such as a folder without a marker.
    pub fn of(node: &Node) -> Option<Self> {
        let mut attributes = node.extended_attributes.iter();
        let attribute = attributes.find(|it| it.name == ATTRIBUTE || it.name == UNSUPPORTED_ATTRIBUTE);
        serde_json::from_slice(&attribute.map(|attribute| &attribute.value).or(node.kepler.as_ref())?.0).ok()
    }

    pub fn attach(&self, node: Node) -> Node {
        let value = Base64(to_json(self));
        // Linux allows no attributes of users on a link.
        let is_refused = node.link().is_some() || value.0.len() > MAX_ATTRIBUTE;
        let name = if is_refused { UNSUPPORTED_ATTRIBUTE } else { ATTRIBUTE };
        Node { extended_attributes: vec![ExtendedAttribute { name: name.to_owned(), value }], ..node }
    }
}

impl Entry {
    /// Its node, which has no name yet. A folder's marker gives an empty file, until [`into_folder`] is applied.
    pub(crate) fn into_node(self, leaves: Vec<Id>) -> Node {
        let meta = FileMeta::of_content(&self.name, &self.content);
        let Content { size, content_type, attributes, .. } = self.content;
        let mtime = meta.mtime.map_or_else(|| self.created_at.to_string(), Time::to_nanos_string);
        let usual = if self.name.is_folder() { 0o755 } else { 0o644 };
        let mut node = file(meta.mode.unwrap_or(usual), mtime, size, leaves);
        if let Some(to) = meta.link().filter(|to| (1..4096).contains(&to.len()) && !to.contains(&0)) {
            node.kind = "symlink".to_owned();
            node.mode = MODE_LINK | 0o777;
            node.linktarget_raw = Some(Base64(to.to_vec()));
            node.content = None;
        }
        Details { content_type, attributes, origin: None, size: Some(size) }.attach(node)
    }
}

pub(crate) fn file(mode: u32, mtime: String, size: u64, content: Vec<Id>) -> Node {
    Node { kind: "file".to_owned(), mode, mtime, size, content: Some(content), ..Node::default() }
}

/// A folder with the time, the mode and the attributes of `node`.
pub(crate) fn into_folder(node: Node, subtree: Id) -> Node {
    Node {
        kind: "dir".to_owned(),
        mode: MODE_FOLDER | node.mode,
        content: None,
        subtree: Some(subtree),
        ..node
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_that_are_too_large_for_a_file_system_get_an_attribute_that_restic_skips() {
        for (length, name) in [(MAX_ATTRIBUTE - 100, ATTRIBUTE), (MAX_ATTRIBUTE, UNSUPPORTED_ATTRIBUTE)] {
            let details = Details { content_type: Some("a".repeat(length)), ..Details::default() };
            let node: Node = serde_json::from_slice(&details.attach(Node::default()).encode()).unwrap();
            assert_eq!(node.extended_attributes[0].name, name);
            assert_eq!(Details::of(&node).unwrap().content_type, details.content_type);
        }
    }
}
