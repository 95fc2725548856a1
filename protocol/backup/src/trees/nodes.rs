//! The nodes of an open folder, in the order of their names, as restic requires. All but the last are kept compressed.
//!
//! They arrive nearly in that order: the folder `a` follows the file `a.txt`, because its files begin with `a/`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use minicbor::bytes::ByteVec;

use crate::format::body::BlobBody;
use crate::format::{Id, MAX_BYTES, compress, decompress};

/// So many bytes of JSON are compressed together.
const BLOCK_BYTES: usize = 1 << 20;

/// The JSON of nodes by their names.
type ByName = BTreeMap<String, ByteVec>;

#[derive(Default)]
pub struct SortedNodes {
    blocks: Vec<NodeBlock>,
    /// The nodes after all blocks.
    tail: ByName,
    tail_bytes: usize,
    count: usize,
}

/// The nodes after the previous block, up to the name `last`.
struct NodeBlock {
    last: String,
    compressed: Box<[u8]>,
}

impl SortedNodes {
    pub const fn count(&self) -> usize {
        self.count
    }

    pub fn insert(&mut self, name: &str, mut json: Vec<u8>) {
        json.shrink_to_fit();
        self.tail_bytes += json.len();
        let replaced = self.edit(name, |nodes| nodes.insert(name.to_owned(), json.into()));
        self.count += usize::from(replaced.is_none());
        if self.tail_bytes >= BLOCK_BYTES
            && let Some(last) = self.tail.keys().next_back().cloned()
        {
            self.blocks.push(NodeBlock { last, compressed: encode(&self.tail) });
            self.tail.clear();
            self.tail_bytes = 0;
        }
    }

    pub fn remove(&mut self, name: &str) -> Option<Vec<u8>> {
        let json = self.edit(name, |nodes| nodes.remove(name))?;
        self.count -= 1;
        Some(json.into())
    }

    /// The folder's tree. A small one stays plain, since the repository probably has it already.
    pub fn into_tree(self) -> (Id, BlobBody) {
        if !self.blocks.is_empty() {
            return BlobBody::streamed(|out| self.write(out));
        }
        let mut json = Vec::new();
        self.write(&mut json).expect("writing to memory cannot fail");
        (Id::of(&json), BlobBody::plain(json))
    }

    /// Changes the part that `name` belongs to.
    fn edit<T>(&mut self, name: &str, change: impl FnOnce(&mut ByName) -> T) -> T {
        let position = self.blocks.partition_point(|block| block.last.as_str() < name);
        let Some(block) = self.blocks.get_mut(position) else { return change(&mut self.tail) };
        let mut nodes = decode(&block.compressed);
        let result = change(&mut nodes);
        block.compressed = encode(&nodes);
        result
    }

    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(br#"{"nodes":["#)?;
        let parts = self.blocks.into_iter().map(|block| decode(&block.compressed)).chain([self.tail]);
        for (number, json) in parts.flat_map(BTreeMap::into_values).enumerate() {
            if number > 0 {
                out.write_all(b",")?;
            }
            out.write_all(&json)?;
        }
        out.write_all(b"]}\n")
    }
}

fn encode(nodes: &ByName) -> Box<[u8]> {
    compress(&minicbor::to_vec(nodes).expect("writing to memory cannot fail")).into()
}

fn decode(compressed: &[u8]) -> ByName {
    let plain = decompress(compressed, MAX_BYTES).expect("it was compressed here");
    minicbor::decode(&plain).expect("it was encoded here")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_folder_takes_little_memory_and_keeps_late_names_in_order() {
        let mut nodes = SortedNodes::default();
        let mut expected = BTreeMap::new();
        let late = ["1", "15", "25", "4"].map(str::to_owned);
        for name in (10..45).map(|number| format!("{number}.txt")).chain(late) {
            let json = format!("\"{name}{}\"", " ".repeat(BLOCK_BYTES / 10));
            nodes.insert(&name, json.clone().into());
            expected.insert(name, json);
        }
        for name in ["19.txt", "20.txt", "44.txt", "2"] {
            assert_eq!(nodes.remove(name), expected.remove(name).map(Vec::from));
        }
        assert_eq!(nodes.count(), expected.len());
        let blocks = nodes.blocks.iter().map(|block| block.compressed.len());
        assert!(blocks.chain(nodes.tail.values().map(|json| json.len())).sum::<usize>() < BLOCK_BYTES);

        let json = format!("{{\"nodes\":[{}]}}\n", Vec::from_iter(expected.into_values()).join(","));
        let (id, body) = nodes.into_tree();
        assert_eq!(id, Id::of(json.as_bytes()));
        assert_eq!(id, Id::of(&body.into_plain()));
    }
}
