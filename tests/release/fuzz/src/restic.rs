//! Parses the files of a restic repository. The first byte of an input selects the kind.
//!
//! The target encrypts and hashes the input where the parser would refuse it otherwise.
#![no_main]

#[allow(dead_code, reason = "the target reads a repository, and writes little")]
#[path = "../../../../protocol/backup/src"]
mod backup {
    pub mod entry;
    pub mod format;
}

#[allow(dead_code, reason = "the target restores nothing")]
#[path = "../../../../protocol/backup/src/restore/file.rs"]
mod file;

use backup::{entry, format};
use format::cipher::{Key, KeyFile};
use format::documents::{self, Config, IndexFile, Lock, Snapshot};
use format::tree::{Node, Tree, quote, unquote};
use format::{Base64, Id, pack, to_json};
use kepler_fuzz::in_bounded_memory;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

const KEY: Key = Key([7; 64]);
const NONCE: [u8; 16] = [1; 16];

/// The most plaintext of a compressed input. The product's own limit would make a run slow.
const MAX_PLAIN_BYTES: usize = 2 << 20;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let Some((kind, bytes)) = input.split_first() else { return };
    match kind % 10 {
        0 => check_document::<Config>(bytes),
        1 => check_document::<IndexFile>(bytes),
        2 => check_document::<Snapshot>(bytes),
        3 => check_document::<Lock>(bytes),
        4 => check_key_file(bytes),
        5 => check_pack_header(bytes),
        6 => assert!(in_bounded_memory(bytes, || pack::blobs_in(&KEY, bytes, bytes.len() as u64)).is_none()),
        7 => check_compressed_blob(bytes),
        8 => check_tree(bytes),
        _ => check_details(bytes),
    }
});

fn check_document<T: Serialize + DeserializeOwned>(bytes: &[u8]) {
    let document: Option<T> = match bytes {
        [2, compressed @ ..] if format::decompress(compressed, MAX_PLAIN_BYTES).is_none() => return,
        [2, ..] => documents::decode(bytes),
        _ => in_bounded_memory(bytes, || documents::decode(bytes)),
    };
    let Some(document) = document else { return };
    let again: T = documents::decode(&documents::encode(&document)).unwrap();
    assert_eq!(to_json(&again), to_json(&document));
}

/// A key file is not authenticated before scrypt has run, so its costs are untrusted.
fn check_key_file(bytes: &[u8]) {
    #[derive(Deserialize)]
    struct Costs {
        #[serde(rename = "N")]
        n: u128,
        r: u128,
        p: u128,
    }
    let Ok(file) = serde_json::from_slice::<KeyFile>(bytes) else { return };
    let Ok(Costs { n, r, p }) = serde_json::from_slice(bytes) else { return };
    let is_cheap = n * r * p <= 256;
    let is_beyond_limits = n.max(p) * r * 128 > format::MAX_BYTES as u128;
    if is_cheap || is_beyond_limits {
        assert!(file.open("another password").is_none());
    }
}

/// An input is the length of the blobs in four bytes, and the plaintext of the header.
fn check_pack_header(bytes: &[u8]) {
    let Some((blob_bytes, header)) = bytes.split_first_chunk() else { return };
    let blob_bytes = u32::from_le_bytes(*blob_bytes);
    let mut tail = KEY.seal(NONCE, header);
    tail.extend((tail.len() as u32).to_le_bytes());
    let size = u64::from(blob_bytes) + tail.len() as u64;
    let Some(blobs) = in_bounded_memory(&tail, || pack::blobs_in(&KEY, &tail, size)) else { return };
    let mut end = 0;
    for blob in &blobs {
        assert_eq!(blob.offset, end);
        end += blob.length;
    }
    assert_eq!(end, blob_bytes);
    let (written, _) = pack::Packer { bytes: Vec::new(), blobs }.finish(&KEY, NONCE);
    assert_eq!(written, tail);
}

/// The two ways to read a blob, at once and as a stream, must agree.
fn check_compressed_blob(bytes: &[u8]) {
    let Some(plain) = format::decompress(bytes, MAX_PLAIN_BYTES) else { return };
    let id = Id::of(&plain);
    let sealed = KEY.seal(NONCE, bytes);
    assert_eq!(pack::open(&KEY, id, true, &sealed).unwrap(), plain);
    assert_eq!(pack::verify(&KEY, id, true, &sealed).unwrap().into_plain(), plain);
    let tree = pack::verify(&KEY, id, true, &sealed).unwrap().parse::<Tree<Node>>();
    assert_eq!(tree.is_some(), serde_json::from_slice::<Tree<Node>>(&plain).is_ok());
}

fn check_tree(bytes: &[u8]) {
    let Ok(tree) = serde_json::from_slice::<Tree<Node>>(bytes) else { return };
    for node in tree.nodes.unwrap_or_default() {
        check_node(node);
    }
}

/// In a tree, the details are hidden in Base64.
fn check_details(bytes: &[u8]) {
    let node = entry::file(0o644, String::new(), 0, Vec::new());
    check_node(Node { name: "a".to_owned(), kepler: Some(Base64(bytes.to_vec())), ..node });
}

fn check_node(mut node: Node) {
    if let Some(name) = unquote(&node.name) {
        assert_eq!(unquote(&quote(&name)).as_ref(), Some(&name));
        let details = entry::Details::of(&node);
        if let Ok(file) = file::File::new(name, true, node.clone(), details) {
            assert!(!file.name.is_system());
        }
    }
    // Only times that KeplerFS has printed are ever encoded.
    node.mtime = "2026-03-01T12:00:00Z".to_owned();
    let again: Node = serde_json::from_slice(&node.encode()).unwrap();
    assert_eq!(again.name, node.name);
    assert_eq!(again.link(), node.link());
    assert_eq!(again.encode(), node.encode());
}
