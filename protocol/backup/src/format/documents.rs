//! The JSON documents of a repository. Fields that KeplerFS does not use are ignored.

use std::collections::BTreeMap;

use kepler_types::time::UnixMillis;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::pack::Blob;
use super::{Id, MAX_BYTES, compress, decompress, to_json};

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
    /// The packs that a prune has taken out of the index, each with the time of that. restic ignores this field.
    #[serde(rename = "keplerfs_retired", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub retired: BTreeMap<Id, UnixMillis>,
}

#[derive(Serialize, Deserialize)]
pub struct IndexedPack {
    pub id: Id,
    pub blobs: Vec<Blob>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Snapshot {
    pub time: UnixMillis,
    /// The snapshot that was the newest when its run began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent: Option<Id>,
    /// Its id before restic changed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub original: Option<Id>,
    pub tree: Id,
    pub paths: Vec<String>,
    /// In KeplerFS's snapshots, the cluster.
    #[serde(default)]
    pub hostname: String,
    /// The folders of the store that it leaves out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub excludes: Vec<String>,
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
