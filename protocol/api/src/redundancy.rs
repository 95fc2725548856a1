//! The cluster's redundancy, what it achieves, a change of it, and the shards of a chunk.

use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// `PUT /v1/cluster/redundancy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewRedundancy {
    /// `copies`, `2+1`, `4+2` or `8+3`.
    pub redundancy: Redundancy,
}

impl NewRedundancy {
    /// A change to this redundancy.
    pub const fn new(redundancy: Redundancy) -> Self {
        Self { redundancy }
    }
}

/// `GET /v1/cluster/redundancy`, and the answer to a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RedundancyStatus {
    /// `copies`, `2+1`, `4+2` or `8+3`.
    pub redundancy: Redundancy,
    /// The copies of a chunk that is not coded.
    pub copies: usize,
    /// Lost disks that this redundancy survives when everything is in place.
    pub tolerates: usize,
    /// Lost disks that every chunk survives now, as in health; null while it is unknown.
    pub margin: Option<i8>,
    /// Copies and shards that are still to be converted.
    pub unconverted: u64,
    /// Their bytes.
    pub unconverted_bytes: u64,
    /// Whether the members have confirmed that every chunk is stored this way.
    pub complete: bool,
    /// What the change that `to` asks about would do.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub plan: Option<RedundancyPlan>,
    /// Bytes that are still to be copied to their owners.
    #[serde(default)]
    pub lacking_bytes: u64,
    /// What the present setting achieves.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub outlook: Option<Outlook>,
    /// A better setting for these machines, if there is one.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub advice: Option<Advice>,
    /// How the present setting would give more space, if the data is not spread by the size of the disks.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub fit_advice: Option<Advice>,
}

/// What a set of machines achieves with a setting, once all data is in place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Outlook {
    /// The setting as `kepler cluster redundancy` takes it, such as `2` or `4+2`.
    pub setting: String,
    /// Bytes of large files that fit, including those that are stored. Other data on the disks does not count.
    pub usable_bytes: u64,
    /// Machines whose disks may be lost.
    pub tolerates: usize,
    /// Machines that may be off while all files can be listed, read and written.
    pub may_be_off: usize,
    /// The small members that vote, and store data only while another member is off.
    pub witnesses: Vec<NodeId>,
}

/// A better setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Advice {
    /// What it improves on.
    pub reason: String,
    /// The command that chooses it.
    pub command: String,
    /// What it achieves.
    pub outlook: Outlook,
    /// The command and what it achieves, as a sentence.
    pub text: String,
}

/// What one more machine would bring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct JoinForecast {
    /// The bytes that it is taken to offer.
    pub capacity: u64,
    /// The cluster without it.
    pub before: Outlook,
    /// The cluster with it.
    pub after: Outlook,
    /// A better setting for the cluster with it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub advice: Option<Advice>,
    /// All of this in a few sentences.
    pub lines: Vec<String>,
}

/// What a change of the redundancy would do. The sizes are estimates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RedundancyPlan {
    /// The new redundancy.
    pub redundancy: Redundancy,
    /// Lost disks that it survives.
    pub tolerates: usize,
    /// Bytes on all disks now.
    pub bytes_before: u64,
    /// Bytes on all disks after the conversion.
    pub bytes_after: u64,
    /// Bytes that the conversion sends between nodes.
    pub bytes_to_move: u64,
    /// What an operator should know first.
    pub warnings: Vec<String>,
    /// Why the change would be refused.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub refusal: Option<String>,
    /// What it achieves. It is absent if nothing would change.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub outlook: Option<Outlook>,
}

/// The pieces of a chunk that is coded, or is to be.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ChunkCoding {
    /// How it is to be stored.
    pub redundancy: Redundancy,
    /// How many of its holders may be lost; below zero it is unreadable. Equal shards count once.
    pub margin: i8,
    /// The nodes that hold a whole copy.
    pub copies: Vec<NodeId>,
    /// The shards, by scheme and index.
    pub shards: Vec<HeldShard>,
}

/// A shard and its holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HeldShard {
    /// `2+1`, `4+2` or `8+3`.
    pub scheme: Redundancy,
    /// From 0; data shards come first.
    pub index: usize,
    /// Whether it is a parity shard.
    pub parity: bool,
    /// The holder.
    pub node: NodeId,
}

/// What one node contributes to the cluster's margin. Each list names at most [`MAX_LISTED`](crate::MAX_LISTED) members.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MarginReport {
    /// The redundancy that its counts refer to.
    #[n(0)]
    pub redundancy: Redundancy,
    /// The least margin of the stripes that it surveyed.
    #[n(1)]
    pub surveyed: Option<i8>,
    /// The members that were off its ring when it surveyed them.
    #[n(2)]
    pub absent: Vec<NodeId>,
    /// Those of them that repair no longer waits for: other owners have taken their place.
    #[n(3)]
    pub replaced: Vec<NodeId>,
    /// The members for which it has queued copies.
    #[n(4)]
    pub owed_to: Vec<NodeId>,
    /// The number of the roster that its counts refer to.
    #[n(5)]
    pub roster: Option<u64>,
    /// The unfit members that hold no counted piece of the stripes with the least margin.
    #[n(6)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    pub discounted: Vec<NodeId>,
}

impl MarginReport {
    /// The margin of coded chunks as far as this node alone can tell; `None` if it knows of none.
    pub fn of_shards(&self) -> Option<i64> {
        let awaited = self.absent.len().saturating_sub(self.replaced.len());
        let complete = self.redundancy.scheme().map(|scheme| scheme.parity() as i64 - awaited as i64);
        complete.into_iter().chain(self.surveyed.map(i64::from)).min()
    }
}
