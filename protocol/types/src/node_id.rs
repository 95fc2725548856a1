//! Node ids: the operator's names for nodes.
//!
//! Invariant: a [`NodeId`] matches `[a-z0-9][a-z0-9._-]{0,62}`. It is only a label: the identity key authenticates a node.

use std::cmp::Ordering;
use std::fmt;
use std::str::FromStr;

use crate::text::{text_in_cbor, text_in_json};

const MAX_LEN: usize = 63;

/// The operator's name for a node (`NODE_ID`), unique in the cluster; inline and `Copy`.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct NodeId {
    // Unused bytes are zero, so their order is the order of the text.
    bytes: [u8; MAX_LEN],
    len: u8,
}

impl NodeId {
    /// The id as text.
    pub fn as_str(&self) -> &str {
        std::str::from_utf8(&self.bytes[..usize::from(self.len)]).expect("parsed from ASCII")
    }
}

impl Ord for NodeId {
    /// Compares as text. Ordered maps call this often and most ids are short, so the first eight bytes are a fast path.
    fn cmp(&self, other: &Self) -> Ordering {
        let head = |id: &Self| id.bytes.first_chunk().map_or(0, |head| u64::from_be_bytes(*head));
        let one = head(self);
        let two = head(other);
        let is_short = one.to_be_bytes()[7] == 0;
        if one != two || is_short { one.cmp(&two) } else { self.bytes.cmp(&other.bytes) }
    }
}

impl PartialOrd for NodeId {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The text is not a valid node id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a valid node id: use 1 to 63 of a-z 0-9 . _ - and begin with a letter or digit")]
pub struct InvalidNodeId(String);

impl FromStr for NodeId {
    type Err = InvalidNodeId;

    fn from_str(text: &str) -> Result<Self, InvalidNodeId> {
        let plain = |b: &u8| b.is_ascii_lowercase() || b.is_ascii_digit();
        let valid = text.len() <= MAX_LEN
            && text.as_bytes().first().is_some_and(plain)
            && text.bytes().all(|b| plain(&b) || b"._-".contains(&b));
        if !valid {
            return Err(InvalidNodeId(text.chars().take(80).collect()));
        }
        let mut bytes = [0; MAX_LEN];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Ok(Self { bytes, len: text.len() as u8 })
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

text_in_json!(NodeId);
text_in_cbor!(NodeId, str::parse::<NodeId>);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_checked_once_at_the_edge() {
        for good in ["a", "node-a", "0", "eu.west_1-b", &"x".repeat(63)] {
            assert_eq!(good.parse::<NodeId>().unwrap().as_str(), good);
        }
        for bad in ["", "-a", ".a", "A", "a b", "ä", "a/b", &"x".repeat(64)] {
            assert!(bad.parse::<NodeId>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn ids_sort_like_their_text() {
        let mut texts =
            ["b", "a-1", "a", "a.1", "aa", "node-10", "node-10a", "node-10ab", "node-10aa", "node-1"];
        let mut ids: Vec<NodeId> = texts.map(|s| s.parse().unwrap()).to_vec();
        ids.sort();
        texts.sort_unstable();
        assert_eq!(ids.iter().map(NodeId::as_str).collect::<Vec<_>>(), texts);
    }
}
