//! The JSON documents of a repository. Fields that KeplerFS does not use are ignored.

use kepler_types::time::UnixMillis;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::pack::Blob;
use super::{Base64, Id, MAX_BYTES, compress, decompress, to_json};

/// The first byte of a compressed document.
const COMPRESSED: u8 = 2;

/// The tag of KeplerFS's snapshots.
pub const TAG: &str = "keplerfs";

/// The tag of a snapshot that lacks files.
pub const INCOMPLETE: &str = "incomplete";

pub fn encode(document: &impl Serialize) -> Vec<u8> {
    [&[COMPRESSED], &compress(&to_json(document))[..]].concat()
}

pub fn decode<T: DeserializeOwned>(plain: &[u8]) -> Option<T> {
    match plain {
        [COMPRESSED, compressed @ ..] => serde_json::from_slice(&decompress(compressed, MAX_BYTES)?).ok(),
        json => serde_json::from_slice(json).ok(),
    }
}

#[derive(Serialize, Deserialize)]
pub struct Config {
    pub version: u32,
    pub id: Id,
    pub chunker_polynomial: String,
}

#[derive(Default, Serialize, Deserialize)]
pub struct IndexFile {
    pub packs: Vec<IndexedPack>,
}

#[derive(Serialize, Deserialize)]
pub struct IndexedPack {
    pub id: Id,
    pub blobs: Vec<Blob>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Snapshot {
    pub time: UnixMillis,
    pub tree: Id,
    pub paths: Vec<String>,
    /// In KeplerFS's snapshots, the cluster.
    #[serde(default)]
    pub hostname: String,
    #[serde(default)]
    pub tags: Vec<String>,
    #[serde(default)]
    pub summary: Summary,
}

impl Snapshot {
    pub fn has_tag(&self, tag: &str) -> bool {
        self.tags.iter().any(|own| own == tag)
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Summary {
    pub total_files_processed: u64,
    pub total_bytes_processed: u64,
}

#[derive(Serialize, Deserialize)]
pub struct Lock {
    pub time: UnixMillis,
    pub exclusive: bool,
    #[serde(default)]
    pub hostname: String,
    #[serde(default)]
    pub username: String,
    /// Whether its holder is a node, which notices if the lock is removed. restic ignores this field.
    #[serde(default)]
    pub keplerfs: bool,
}

#[derive(Deserialize)]
pub struct Tree<N> {
    pub nodes: Option<Vec<N>>,
}

/// A file, folder or link in a tree.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// See [`quote`].
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    /// Go's `fs.FileMode`.
    pub mode: u32,
    pub mtime: String,
    pub atime: String,
    pub size: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub linktarget: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub linktarget_raw: Option<Base64>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub extended_attributes: Vec<ExtendedAttribute>,
    /// Takes the place of an extended attribute that no file system would accept. restic ignores it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kepler: Option<Base64>,
    pub content: Option<Vec<Id>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub subtree: Option<Id>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ExtendedAttribute {
    pub name: String,
    pub value: Base64,
}

/// A name as the inside of a Go string literal. The store's names have no control characters.
pub fn quote(name: &str) -> String {
    name.replace('\\', r"\\").replace('"', "\\\"")
}

/// Undoes [`quote`], and the `\u` escapes that restic adds when it rewrites a tree.
pub fn unquote(quoted: &str) -> Option<String> {
    serde_json::from_str(&format!("\"{quoted}\"")).ok()
}
