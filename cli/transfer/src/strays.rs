//! Recognizes writes that got no answer, and surface later: *strays*.
//!
//! A node that dies during a write can return with it days later. Beside the file, the stray is a false conflict. After a
//! delete or a rename, it brings the file back. The rule: the client that made the write remembers it, and deletes the
//! version that it recognizes as that write. A mount compares [`Attempt`]s, and a sync, which reads history, [`Sign`]s.
//!
//! A node could not tell a stray from the last copy of an acknowledged write.

use std::collections::VecDeque;
use std::time::SystemTime;

use kepler_protocol::api::HistoryVersion;
use kepler_protocol::attributes::Attributes;
use kepler_protocol::chunk::ChunkId;
use kepler_protocol::time::UnixMillis;
use serde::{Deserialize, Serialize};

/// The attribute with the id of a marked attempt.
pub const ATTEMPT: &str = "attempt";

/// By how many milliseconds a node's clock may be ahead of this machine's.
const CLOCK_MARGIN: u64 = 5_000;

/// An attempt that may still surface as a version, although its write is over.
#[derive(Serialize, Deserialize)]
pub struct Attempt {
    /// The value of its attribute [`ATTEMPT`].
    pub id: String,
    /// The size of what it wrote.
    pub size: u64,
    /// Its root CID, which is known if it had the bytes of the attempt that succeeded.
    pub root: Option<ChunkId>,
}

impl Attempt {
    /// Whether it wrote this version. A client that changes part of a file keeps the id, so the bytes must match too.
    pub fn wrote(&self, root: ChunkId, size: u64, attributes: &Attributes) -> bool {
        has_attempt_id(attributes, &self.id) && self.size == size && self.root.is_none_or(|ours| ours == root)
    }
}

/// What tells a stray from a later write of the same content.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Sign {
    /// Its attribute [`ATTEMPT`] has this value.
    #[serde(rename = "mark")]
    AttemptId(String),
    /// It was written before this time. A move and a multipart upload have no id.
    Before(UnixMillis),
}

impl Sign {
    /// The sign of a write that has just been given up.
    pub fn until_now() -> Self {
        Self::Before(UnixMillis(UnixMillis::from(SystemTime::now()).0 + CLOCK_MARGIN))
    }

    /// Whether `head` is the write with this sign. `earlier` is the rest of its name's history.
    pub fn is_on(&self, head: &HistoryVersion, earlier: &[HistoryVersion]) -> bool {
        match self {
            Self::Before(time) => head.created_at < *time,
            // A write surfaces once. A second version with its id was restored by a user.
            Self::AttemptId(id) => {
                has_attempt_id(&head.attributes, id)
                    && !earlier.iter().any(|it| has_attempt_id(&it.attributes, id))
            }
        }
    }
}

/// Whether a version was written by the attempt `id`, or by any attempt of the [series](crate::attempts::Attempts::begin_series) `id`.
pub fn has_attempt_id(attributes: &Attributes, id: &str) -> bool {
    attributes.get(ATTEMPT).is_some_and(|found| found.starts_with(id.as_bytes()))
}

/// Adds a stray, and keeps only the latest `most`.
pub fn remember<T>(strays: &mut VecDeque<T>, stray: T, most: usize) {
    strays.push_back(stray);
    strays.drain(..strays.len().saturating_sub(most));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(second: u32, id: &str) -> HistoryVersion {
        let version = serde_json::json!({
            "name": "f", "version": "v", "cid": ChunkId::LEAST, "size": 0, "head": true,
            "created_at": format!("1970-01-01T00:00:0{second}Z"), "attributes": { "attempt": id },
        });
        serde_json::from_value(version).unwrap()
    }

    #[test]
    fn a_restored_or_later_version_is_no_stray() {
        let sign = Sign::AttemptId("lost".to_owned());
        assert!(sign.is_on(&version(9, "lost"), &[version(1, "retry")]));
        assert!(!sign.is_on(&version(9, "retry"), &[version(1, "retry")]));
        assert!(!sign.is_on(&version(9, "lost"), &[version(1, "lost")]));
        let time = Sign::Before(UnixMillis(5_000));
        assert!(time.is_on(&version(4, "any"), &[]));
        assert!(!time.is_on(&version(6, "any"), &[]));
    }
}
