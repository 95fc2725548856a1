//! The record of the chunks that came back from a backup.

use std::time::Duration;

use kepler_api::DAY;
use kepler_types::node_id::NodeId;
use kepler_types::record::{Cbor, Record};
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};

use crate::age;

/// How long health tells of a repair.
const NOTED_FOR: Duration = DAY.saturating_mul(3);

/// The recent repairs from the backup whose name is the key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Repairs {
    /// The chunks that came back.
    #[n(0)]
    pub chunks: u64,
    /// When the last one did.
    #[n(1)]
    pub at: UnixMillis,
    /// The node that has begun to store chunks, until they have the references of all their versions.
    #[n(2)]
    pub unfinished_on: Option<NodeId>,
}

impl Record for Repairs {
    const PREFIX: &'static str = "backup/repairs/";
    type Key = String;
}

impl Cbor for Repairs {}

impl Repairs {
    /// Whether it is too old for a note. A time far in the future is that of a wrong clock.
    pub fn is_old(&self, now: UnixMillis) -> bool {
        age(self.at, now).max(age(now, self.at)) > NOTED_FOR
    }
}
