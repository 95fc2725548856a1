//! The trees of a snapshot.
//!
//! Invariant: a node is written byte for byte as restic writes it. `restic rewrite` refuses any other tree, and
//! `restic repair snapshots` drops the fields that it does not know.

use serde::{Deserialize, Serialize};

use super::go::{json_string, json_time};
pub use super::go::{quote, unquote};
use super::{Base64, Id, to_json};

#[derive(Deserialize)]
pub struct Tree<N> {
    pub nodes: Option<Vec<N>>,
}

/// A file, folder or link in a tree.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Node {
    /// See [`quote`].
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    /// Go's `fs.FileMode`.
    pub mode: u32,
    pub mtime: String,
    pub size: u64,
    pub linktarget: Option<String>,
    /// Takes precedence over `linktarget`.
    pub linktarget_raw: Option<Base64>,
    pub extended_attributes: Vec<ExtendedAttribute>,
    /// Where stored snapshots may have the details that no file system would accept as an attribute. It is only read.
    pub kepler: Option<Base64>,
    pub content: Option<Vec<Id>>,
    pub subtree: Option<Id>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtendedAttribute {
    pub name: String,
    pub value: Base64,
}

impl Node {
    /// The target, if this is a link.
    pub fn link(&self) -> Option<&[u8]> {
        match &self.linktarget_raw {
            Some(raw) => Some(&raw.0),
            None => self.linktarget.as_deref().map(str::as_bytes),
        }
    }

    /// Its JSON.
    pub fn encode(&self) -> Vec<u8> {
        let mut json = format!(r#"{{"name":{}"#, json_string(self.name.as_bytes())).into_bytes();
        let mut field = |name: &str, value: &[u8]| {
            for part in [b",\"", name.as_bytes(), b"\":", value] {
                json.extend_from_slice(part);
            }
        };
        field("type", &to_json(&self.kind));
        if self.mode != 0 {
            field("mode", &to_json(&self.mode));
        }
        let time = json_time(&self.mtime);
        field("mtime", time.as_bytes());
        field("atime", time.as_bytes());
        field("ctime", time.as_bytes());
        field("uid", b"0");
        field("gid", b"0");
        if self.size != 0 {
            field("size", &to_json(&self.size));
        }
        if let Some(target) = self.link() {
            field("linktarget", json_string(target).as_bytes());
            if str::from_utf8(target).is_err() {
                field("linktarget_raw", &to_json(&Base64(target.to_vec())));
            }
        }
        if !self.extended_attributes.is_empty() {
            field("extended_attributes", &to_json(&self.extended_attributes));
        }
        field("content", &to_json(&self.content));
        if let Some(subtree) = &self.subtree {
            field("subtree", &to_json(subtree));
        }
        json.push(b'}');
        json
    }
}
