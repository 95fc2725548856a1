//! The shapes of the cluster, its members and its health.

use kepler_types::chunk::ChunkId;
use kepler_types::identity::ClusterId;
use kepler_types::level::Level;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use kepler_types::time::UnixMillis;
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Bandwidth, HealthProblem, HostFinding, HostStatus, Queued, Space, Status};

/// `GET /v1/cluster`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Cluster {
    /// Every member the answering node knows, itself included.
    pub members: Vec<MemberInfo>,
    /// The ring by the answering node's view.
    pub ring: RingInfo,
    /// The agreed list over which names are voted; absent before admission.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub roster: Option<RosterInfo>,
    /// Used and free bytes; absent before admission, and for callers that may not read everything.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub space: Option<Space>,
}

/// A member as the answering node sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct MemberInfo {
    /// Node id.
    pub id: NodeId,
    /// State.
    pub status: Status,
    /// The member's own counter.
    pub incarnation: u64,
    /// Host or IP address.
    pub addr: String,
    /// UDP.
    pub gossip_port: u16,
    /// TCP.
    pub transfer_port: u16,
    /// TCP.
    pub http_port: u16,
    /// Failure zone, if given.
    pub zone: Option<String>,
    /// Bytes it offers.
    pub capacity: u64,
    /// Bytes it uses.
    pub used: u64,
    /// Further bytes that it would use without compression; absent if there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub saved: Option<u64>,
    /// Software version.
    pub version: String,
    /// Share of the ring's keys it is first owner of, 0 to 1.
    pub share: f64,
    /// When it was last heard from, RFC 3339; null for never.
    pub last_seen: Option<UnixMillis>,
    /// The link from the answering node to it; absent for that node itself and for members that are gone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<crate::LinkInfo>,
    /// The host name that it announces, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    /// How the answering node is connected to it; absent without a connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub path: Option<LinkPath>,
    /// The members that relay for it; absent unless it is behind a NAT.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub relays: Vec<NodeId>,
}

/// How two members are connected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum LinkPath {
    /// By a TCP connection between the two.
    Direct,
    /// Through a third member.
    Relayed,
}

/// Which ring the answering node sees.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RingInfo {
    /// Algorithm and constants; nodes with others are not admitted.
    pub version: String,
    /// Digest of the present view; informational.
    pub digest: String,
}

/// The agreed, numbered list of members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RosterInfo {
    /// Its number.
    pub number: u64,
    /// Its members.
    pub members: Vec<NodeId>,
    /// The copies that the cluster is set to: `REPLICATION_FACTOR`, until an operator changes them.
    pub replication_factor: u16,
    /// Seconds without a word after which the answering node lets a dead member be taken off it.
    pub forget_after_secs: u64,
    /// The format level that all its members understand.
    pub level: Level,
    /// The cluster's id, as `CLUSTER_ID` takes it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub cluster_id: Option<ClusterId>,
    /// How large chunks are stored: `copies`, `2+1`, `4+2` or `8+3`.
    #[serde(default)]
    pub redundancy: Redundancy,
    /// The copies of a chunk that is not coded.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub copies: Option<usize>,
    /// The members that vote on each name, if there are as many.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub voters: Option<u16>,
    /// The small members that vote, and store data only while another member is off.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub witnesses: Vec<NodeId>,
    /// The dead members that stay beyond `forget_after_secs`, because the others are too few or too small.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub kept: Vec<NodeId>,
}

/// `GET /v1/ring`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RingDump {
    /// Version and digest.
    pub ring: RingInfo,
    /// The number of copies.
    pub replication_factor: usize,
    /// Every token, ascending.
    pub tokens: Vec<TokenInfo>,
}

/// A token on the ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct TokenInfo {
    /// 16 hex digits.
    pub token: String,
    /// Its node.
    pub node: NodeId,
}

/// `GET /v1/status`: what the answering node itself holds and does.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NodeStatus {
    /// Node id.
    pub id: NodeId,
    /// Software version.
    pub version: String,
    /// Seconds since start.
    pub uptime_secs: u64,
    /// Whether it is admitted and its catalog caught up.
    pub ready: bool,
    /// What it waits for while it is not ready.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub waiting_for: Option<String>,
    /// Its storage.
    pub storage: StorageStatus,
    /// Copies it owes to other nodes.
    pub queue: QueueStatus,
    /// Live names.
    pub files: u64,
    /// Transfers under way.
    pub transfers: u64,
    /// What it does about its chunks.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub healing: Option<NodeHealth>,
    /// Its background traffic.
    pub bandwidth: Bandwidth,
}

/// Disk use of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct StorageStatus {
    /// Chunks stored.
    pub chunks: u64,
    /// Their bytes on disk, after compression.
    pub bytes: u64,
    /// Bytes free on the disks that take new chunks, or below `capacity` where that is less.
    pub free: u64,
    /// Bytes kept free: writes that would go below are refused.
    pub reserve: u64,
    /// Bytes that the node holds at most, where it does not offer its whole disk.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub capacity: Option<u64>,
}

/// The replication queue of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct QueueStatus {
    /// Rows waiting.
    pub depth: u64,
    /// Seconds its oldest row has waited.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub oldest_secs: Option<u64>,
    /// Rows by target.
    pub targets: Vec<Queued>,
}

/// The health of a cluster in one word, from the best to the worst.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum HealthStatus {
    /// Everything is where it belongs, as often as it should be.
    #[default]
    Ok,
    /// Something is away or behind; nothing is lost by one more failure.
    Degraded,
    /// One more failure may lose data.
    AtRisk,
    /// Some data cannot be read or some names cannot be written now.
    Unavailable,
}

/// `GET /v1/health`: the cluster, as the answering node learns it from all members. Sums are over the
/// members that answered.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Health {
    /// One word.
    pub status: HealthStatus,
    /// Everything that is wrong, the worst first, and then the notes. `status`, `reasons` and `about` follow from it.
    #[serde(default)]
    pub problems: Vec<HealthProblem>,
    /// Why, in sentences, the worst first. Where the status is `ok`: what is going on, if anything.
    pub reasons: Vec<String>,
    /// For each reason the member that it is about, where that is one alone.
    pub about: Vec<Option<NodeId>>,
    /// The reasons that concern clocks, machines and tokens, each with its fix.
    #[serde(skip_serializing_if = "Vec::is_empty", default)]
    pub host_findings: Vec<HostFinding>,
    /// Each member of the roster or the view that is not gone for good.
    pub nodes: Vec<NodeHealth>,
    /// Chunks that an owner lacks.
    pub under_replicated: u64,
    /// Chunks of which one reachable copy is known, where there should be more.
    pub single_copy: u64,
    /// Referenced chunks of which no reachable intact copy is known, each once, however many owners look for it.
    pub missing: u64,
    /// Whether a file that cannot be read now may be damaged. False if members that are down explain it.
    #[serde(default)]
    pub may_have_damage: bool,
    /// Copies on nodes that do not own them.
    pub surplus: u64,
    /// Chunks waiting to be sent or on their way to an owner.
    pub moving: u64,
    /// Their bytes.
    pub moving_bytes: u64,
    /// Copies owed to other nodes, on disk.
    pub queue_depth: u64,
    /// Seconds that the oldest of them has waited.
    pub queue_oldest_secs: Option<u64>,
    /// How fast copies that owners lack are made.
    pub repair: RepairProgress,
    /// Seconds until all are made, if it goes on like this; none where nothing is lacking or nothing moves.
    pub repair_secs_left: Option<u64>,
    /// How large chunks are stored: `copies`, `2+1`, `4+2` or `8+3`.
    #[serde(default)]
    pub redundancy: Redundancy,
    /// Every chunk survives the loss of at least this many further disks; below zero some are unreadable. Null while it is
    /// unknown, as when a member is still comparing.
    #[serde(default)]
    pub margin: Option<i8>,
    /// Copies and shards that are still to be converted to `redundancy`.
    #[serde(default)]
    pub unconverted: u64,
    /// Their bytes.
    #[serde(default)]
    pub unconverted_bytes: u64,
    /// History apart from live data. Absent while the cluster keeps none, and for a caller that may not read everything.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub history: Option<HistoryStatus>,
    /// How many alerts and heartbeats the cluster has. Absent if that is unknown, and for a caller that is not an admin.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub alerts: Option<usize>,
    /// How many backups it has. Absent in the same cases.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub backups: Option<usize>,
}

/// The history of the whole store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HistoryStatus {
    /// Replaced, deleted and moved versions that are kept.
    pub versions: u64,
    /// The sum of their sizes, without moved files. Versions that share chunks take less space.
    pub bytes: u64,
    /// The bytes that no current file has, which is what history takes. It is estimated in the background from the answering
    /// node's share of the data, and absent on a witness.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unique_bytes: Option<u64>,
    /// For how long history is kept in folders without a policy of their own.
    pub keep_secs: u64,
    /// The earliest time to which those folders can be restored.
    pub reaches_back_to: UnixMillis,
}

/// Copies that are to be made, and how fast they are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RepairProgress {
    /// Bytes of the copies that owners lack.
    #[n(0)]
    pub lacking_bytes: u64,
    /// Copies made a second, over the last ten seconds.
    #[n(1)]
    pub copies_per_second: u64,
    /// Their bytes on the wire.
    #[n(2)]
    pub bytes_per_second: u64,
}

impl RepairProgress {
    /// How many seconds `copies` take at this rate: by their number or by their bytes, whichever says more; `None` where
    /// nothing moves.
    pub fn secs_left(&self, copies: u64) -> Option<u64> {
        let by_bytes = self.lacking_bytes.checked_div(self.bytes_per_second);
        copies.checked_div(self.copies_per_second).max(by_bytes)
    }
}

/// What one node knows of its own chunks, and what it does about them.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NodeHealth {
    /// The node.
    #[n(0)]
    pub node: NodeId,
    /// Whether it answered; if not, all else here is empty.
    #[n(1)]
    pub answered: bool,
    /// Chunks held here that an owner lacks, and that this node is the first live holder of.
    #[n(2)]
    pub under_replicated: u64,
    /// Those of them of which no other copy is known.
    #[n(3)]
    pub single_copy: u64,
    /// Chunks that should be here and are nowhere.
    #[n(4)]
    pub missing: u64,
    /// Chunks held here that belong elsewhere.
    #[n(5)]
    pub surplus: u64,
    /// Chunks that this node is to send or is sending.
    #[n(6)]
    pub moving: u64,
    /// Their bytes.
    #[n(7)]
    pub moving_bytes: u64,
    /// Copies it owes, on disk.
    #[n(8)]
    pub queue_depth: u64,
    /// Seconds that the oldest of them has waited.
    #[n(9)]
    pub queue_oldest_secs: Option<u64>,
    /// Re-hashing its disk.
    #[n(10)]
    pub scrub: ScrubStatus,
    /// Whether an operator paused its repair.
    #[n(11)]
    pub paused: bool,
    /// Whether so many members are dead in its view that it unlinks nothing.
    #[n(12)]
    pub breaker: bool,
    /// What it waits for; at most 16.
    #[n(13)]
    pub waiting: Vec<Waiting>,
    /// Which chunks `missing` counts, the first [`MAX_LISTED`] of them. Between nodes only: who sums up
    /// counts a chunk once.
    #[n(14)]
    #[serde(skip)]
    pub lost: Vec<ChunkId>,
    /// Likewise, which chunks are being fetched anew; `under_replicated` counts them too.
    #[n(15)]
    #[serde(skip)]
    pub fetching: Vec<ChunkId>,
    /// Whether it has yet to compare what it holds with all others: until then its counts say less than the truth.
    #[n(16)]
    #[cbor(default)]
    pub comparing: bool,
    /// The copies that it is to make, and how fast it does; none where no owner lacks any.
    #[n(17)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repair: Option<RepairProgress>,
    /// Its machine.
    #[n(20)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostStatus>,
    /// Whether gossip says that its clock was never set, so that it cannot open connections.
    #[cbor(skip)]
    #[serde(skip)]
    pub clock_unset: bool,
    /// For how long it has been `comparing`, in seconds.
    #[n(18)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comparing_secs: Option<u64>,
    /// How many bytes its disks still take, if they are as good as full: under 4 MiB, or in a coded cluster too little for the largest chunk.
    #[n(19)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub room_left: Option<u64>,
    /// How many milliseconds its disk takes for a commit, where the latest ones were all slow.
    #[n(30)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slow_commit_ms: Option<u64>,
    /// Copies and shards here whose last read failed; absent if there is none.
    #[n(32)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unreadable: Option<u64>,
    /// Its chunks that no file names; absent unless files may have been lost with a database.
    #[n(80)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unclaimed: Option<crate::Unclaimed>,
    /// Where it stands in the roster. Sent between nodes only.
    #[n(81)]
    #[serde(skip)]
    pub standing: Option<crate::Standing>,
    /// Whether an unreadable manifest keeps it from rebuilding its references. Sent between nodes only.
    #[n(82)]
    #[cbor(default, skip_if = "std::ops::Not::not")]
    #[serde(skip)]
    pub is_recount_blocked: bool,
    /// Its part of the cluster's margin. Sent between nodes only.
    #[n(60)]
    #[serde(skip)]
    pub margin: Option<crate::MarginReport>,
    /// Copies and shards here that are to be converted; absent if there is none.
    #[n(61)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconverted: Option<u64>,
    /// Their bytes.
    #[n(62)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unconverted_bytes: Option<u64>,
    /// The members that relay for it. Sent between nodes only.
    #[n(40)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    #[serde(skip)]
    pub relays: Vec<NodeId>,
    /// The members that writes through it do not wait for. Sent between nodes only.
    #[n(31)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    #[serde(skip)]
    pub lagging: Vec<NodeId>,
    /// Its disks, the data directory first; absent if that is the only one.
    #[n(50)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub disks: Vec<crate::DiskStatus>,
    /// Whether `CAPACITY` limits `room_left`, and not a disk. Sent between nodes only.
    #[n(57)]
    #[serde(skip)]
    pub is_at_capacity: Option<bool>,
    /// What the counts lack until [`NodeHealth::count_awaited`]. Sent between nodes only.
    #[n(58)]
    #[serde(skip)]
    pub awaited: Option<Awaited>,
    /// The bytes on its disks that are not chunks, if the disks limit `room_left`. Sent between nodes only.
    #[n(59)]
    #[serde(skip)]
    pub other_bytes: Option<u64>,
    /// Its background tasks. Sent between nodes only.
    #[n(90)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    #[serde(skip)]
    pub tasks: Vec<crate::TaskStatus>,
    /// The alerts that it keeps failing to deliver. Sent between nodes only, from the same level on.
    #[n(91)]
    #[cbor(default, skip_if = "Vec::is_empty")]
    #[serde(skip)]
    pub failing_alerts: Vec<crate::FailingAlert>,
}

/// Chunks that lack a copy or shard only because an owner is away, and that repair leaves alone during its delay.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Awaited {
    /// Those of which this node is the first reachable owner.
    #[n(0)]
    pub chunks: u64,
    /// Those of them that survive no further loss.
    #[n(1)]
    pub single_copy: u64,
    /// The bytes of their pieces on the absent owners.
    #[n(2)]
    pub bytes: u64,
}

impl NodeHealth {
    /// A node that did not answer.
    pub fn silent(node: NodeId) -> Self {
        Self { answered: false, ..Self::idle(node) }
    }

    /// A node with nothing to do.
    pub fn idle(node: NodeId) -> Self {
        Self {
            node,
            answered: true,
            under_replicated: 0,
            single_copy: 0,
            missing: 0,
            surplus: 0,
            moving: 0,
            moving_bytes: 0,
            queue_depth: 0,
            queue_oldest_secs: None,
            scrub: ScrubStatus::default(),
            paused: false,
            breaker: false,
            waiting: Vec::new(),
            lost: Vec::new(),
            fetching: Vec::new(),
            comparing: false,
            repair: None,
            host: None,
            clock_unset: false,
            comparing_secs: None,
            room_left: None,
            slow_commit_ms: None,
            unreadable: None,
            unclaimed: None,
            standing: None,
            is_recount_blocked: false,
            margin: None,
            unconverted: None,
            unconverted_bytes: None,
            relays: Vec::new(),
            lagging: Vec::new(),
            disks: Vec::new(),
            is_at_capacity: None,
            other_bytes: None,
            awaited: None,
            tasks: Vec::new(),
            failing_alerts: Vec::new(),
        }
    }

    /// Adds the [`Awaited`] chunks to the counts, for display. Members send their counts without them, because the margin
    /// already subtracts each absent member.
    pub fn count_awaited(&mut self) {
        let Some(awaited) = self.awaited else { return };
        self.under_replicated = self.under_replicated.saturating_add(awaited.chunks);
        self.single_copy = self.single_copy.saturating_add(awaited.single_copy);
        let repair = self.repair.get_or_insert_default();
        repair.lacking_bytes = repair.lacking_bytes.saturating_add(awaited.bytes);
    }
}

/// The most chunks that a list in [`NodeHealth`] has.
pub const MAX_LISTED: usize = 1024;

/// The last or present pass over all chunks of a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct ScrubStatus {
    /// When the last whole pass ended, RFC 3339.
    #[n(0)]
    pub at: Option<String>,
    /// Chunks hashed by it, or so far by the one that runs.
    #[n(1)]
    pub checked: u64,
    /// Those of them that failed.
    #[n(2)]
    pub bad: u64,
    /// Whether a pass runs.
    #[n(3)]
    pub running: bool,
    /// How far it is, 0 to 1.
    #[n(4)]
    pub progress: f64,
    /// Whether an operator paused it.
    #[n(5)]
    pub paused: bool,
}

/// Something that a node waits for before it goes on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema, Encode, Decode)]
#[cbor(map)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Waiting {
    /// What, in a few words; at most 256 bytes.
    #[n(0)]
    pub what: String,
    /// For how long still, in seconds, where that is known.
    #[n(1)]
    pub until_secs: Option<u64>,
}

// `kepler cluster leave` recognizes its obstacle by these words, so they must not change.
const LEAVE: &str = "its leave: ";

impl Waiting {
    /// The node's leave cannot go on.
    pub fn leave(cause: &str) -> Self {
        Self::truncated(format!("{LEAVE}{cause}"))
    }

    /// The node has accepted the removal of `member`, which is not done yet.
    pub fn removal(member: NodeId, cause: &str) -> Self {
        Self::truncated(format!("the removal of {member}: {cause}"))
    }

    /// The cause, if this is a [leave](Waiting::leave).
    pub fn as_leave(&self) -> Option<&str> {
        self.what.strip_prefix(LEAVE)
    }

    fn truncated(mut what: String) -> Self {
        what.truncate(what.floor_char_boundary(256));
        Self { what, until_secs: None }
    }
}
