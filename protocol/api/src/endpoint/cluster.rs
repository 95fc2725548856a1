//! Operations that show and operate the cluster and its nodes.

use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;

use super::{Audience, Events, Json, Lines, Nothing, Raw, Text, endpoint};
use crate as api;

endpoint! {
    /// Checks that the process answers.
    ///
    /// If the query is `cluster=` and the first 16 digits of the cluster's id, the answer is the whole id, and any origin may read
    /// it. The web UI recognizes its cluster by that.
    pub struct CheckLiveness;
    Get "/healthz": Nothing => Text,
    audience: Audience::Public,
    ignores_query: true,
    success: "The node is alive.",
}

endpoint! {
    /// Checks that the node is admitted and up to date.
    ///
    /// Until then the response is 503.
    #[derive(Default)]
    pub struct CheckReadiness {
        /// With `true` or `1`, the node must also reach a majority of the members.
        pub writes: Option<String>,
    }
    Get "/readyz": Nothing => Text,
    audience: Audience::Public,
    ignores_query: true,
    success: "The node is ready for requests.",
}

endpoint! {
    /// Exports the node's metrics for Prometheus.
    ///
    /// A key for metrics gets all of them, as does a caller that may read every file. Others get only those of HTTP requests.
    pub struct GetMetrics;
    Get "/metrics": Nothing => Text,
    audience: Audience::Cluster,
    ignores_query: true,
    success: "The metrics in the OpenMetrics text format.",
}

endpoint! {
    /// Describes this API in OpenAPI 3.1.
    pub struct GetOpenApi;
    Get "/v1/openapi.json": Nothing => Raw,
    media_type: Some("application/json"),
    success: "The OpenAPI document.",
}

endpoint! {
    /// Lists the members.
    pub struct GetCluster;
    Get "/v1/cluster": Nothing => Json<api::Cluster>,
    audience: Audience::Cluster,
    success: "The members and their states, as this node sees them.",
}

endpoint! {
    /// Shows the cluster's address in the home network.
    pub struct GetAddress;
    Get "/v1/address": Nothing => Json<api::AddressInfo>,
    audience: Audience::Cluster,
    success: "The address, as this node sees it.",
}

endpoint! {
    /// Lists the tokens of the ring.
    pub struct GetRing;
    Get "/v1/ring": Nothing => Json<api::RingDump>,
    audience: Audience::Cluster,
    success: "Every token with its node.",
}

endpoint! {
    /// Shows this node's storage and activity.
    pub struct GetStatus;
    Get "/v1/status": Nothing => Json<api::NodeStatus>,
    audience: Audience::Cluster,
    success: "The node's status.",
}

endpoint! {
    /// Shows the cluster's health and the reasons for it.
    pub struct GetHealth;
    Get "/v1/health": Nothing => Json<api::Health>,
    audience: Audience::Cluster,
    success: "The health report, whether or not the cluster is healthy.",
}

endpoint! {
    /// Says whether the files are safe, whether saving works, and how much room is left.
    pub struct GetSummary;
    Get "/v1/summary": Nothing => Json<api::SummaryReport>,
    audience: Audience::Cluster,
    success: "The summary, and the health from which it follows.",
}

endpoint! {
    /// Lists the background tasks of all members.
    pub struct ListTasks;
    Get "/v1/tasks": Nothing => Json<api::Tasks>,
    audience: Audience::Cluster,
    success: "Each member's tasks and their states.",
}

endpoint! {
    /// Shows the measurements and events of the last hour.
    #[derive(Default)]
    pub struct GetRecent {
        /// Covers all members, and not only this node.
        pub all: bool,
        /// How far back to report, from 1 to 3600 seconds. The default is 3600.
        #[error = "the parameter secs is not a number from 1 to 3600"]
        pub secs: Option<u64>,
    }
    Get "/v1/recent": Nothing => Json<api::Recent>,
    audience: Audience::Cluster,
    success: "The samples and events of the requested period.",
}

endpoint! {
    /// Streams live events.
    ///
    /// A client that reads too slowly loses events, and gets a `lagged` event with their number.
    pub struct FollowEvents;
    Get "/v1/events": Nothing => Events,
    audience: Audience::Cluster,
    answers_head: false,
    success: "An endless stream of server-sent events.",
}

endpoint! {
    /// Shows the placement and the holders of a file's chunks.
    pub struct LocateFile {
        /// The file's name.
        pub name: Name,
        /// Also shows the placement if this node were down.
        #[error = "the parameter if_down is not a node id"]
        pub if_down: Option<NodeId>,
    }
    Get "/v1/locate/{name}": Nothing => Json<api::Located>,
    audience: Audience::Cluster,
    success: "The owners and holders of each chunk.",
}

endpoint! {
    /// Verifies the checksums of all stored chunks.
    ///
    /// A node runs one verification at a time.
    #[derive(Default)]
    pub struct VerifyChunks {
        /// Covers all members, and not only this node.
        pub all: bool,
    }
    Get "/v1/verify": Nothing => Lines<api::VerifyLine>,
    audience: Audience::Cluster,
    answers_head: false,
    success: "Progress and findings, one on each line, and then the `total`.",
}

endpoint! {
    /// Starts, pauses or resumes the scrub.
    pub struct ControlScrub;
    Post "/v1/scrub": Json<api::ScrubRequest> => Json<api::Accepted>,
    audience: Audience::Cluster,
    max_json_bytes: 4 << 10,
    example: r#"{"action": "start", "all": true}"#,
    status: 202,
    success: "The request is accepted, and the work continues in the background.",
}

endpoint! {
    /// Starts, pauses or resumes repair, or sets its bandwidth limit.
    pub struct ControlRepair;
    Post "/v1/repair": Json<api::RepairRequest> => Json<api::Accepted>,
    audience: Audience::Cluster,
    max_json_bytes: 4 << 10,
    example: r#"{"action": "start", "bandwidth_mbps": 100, "all": true}"#,
    status: 202,
    success: "The request is accepted, and the work continues in the background.",
}

endpoint! {
    /// Lists this node's disks.
    pub struct ListDisks;
    Get "/v1/disks": Nothing => Json<api::NodeDisks>,
    audience: Audience::Cluster,
    success: "The disks and their states.",
}

endpoint! {
    /// Drains, replaces or gives up one of this node's disks.
    pub struct ChangeDisk;
    Post "/v1/disks": Json<api::DiskRequest> => Json<api::NodeDisks>,
    audience: Audience::Cluster,
    max_json_bytes: 4 << 10,
    example: r#"{"action": "drain", "disk": "/mnt/disk2"}"#,
    success: "The disks after the change.",
}

endpoint! {
    /// Lists the disks of any member.
    ///
    /// If the member is down or does not answer, the response is 424.
    pub struct ListMemberDisks {
        /// The member's name.
        pub node: NodeId,
    }
    Get "/v1/disks/{node}": Nothing => Json<api::NodeDisks>,
    audience: Audience::Cluster,
    success: "The disks and their states.",
}

endpoint! {
    /// Drains, replaces or gives up a disk of any member.
    ///
    /// If the member is down or does not answer, the response is 424.
    pub struct ChangeMemberDisk {
        /// The member's name.
        pub node: NodeId,
    }
    Post "/v1/disks/{node}": Json<api::DiskRequest> => Json<api::NodeDisks>,
    audience: Audience::Cluster,
    max_json_bytes: 4 << 10,
    example: r#"{"action": "drain", "disk": "/mnt/disk2"}"#,
    success: "The disks after the change.",
}

endpoint! {
    /// Decommissions this node.
    ///
    /// A leave that is not safe gets 409.
    #[derive(Default)]
    pub struct LeaveCluster {
        /// Cancels a leave that is under way.
        pub cancel: bool,
        /// Leaves even if some chunks lose a replica.
        pub fewer_copies: bool,
    }
    Post "/v1/cluster/leave": Nothing => Json<api::Accepted>,
    audience: Audience::Cluster,
    status: 202,
    success: "The request is accepted, and the work continues in the background.",
}

endpoint! {
    /// Removes a member that will not return from the roster.
    ///
    /// A removal that is not safe gets 409. If it has to wait, `detail` says why. This node then keeps the request until it
    /// is done or cancelled, or the member returns.
    #[derive(Default)]
    pub struct ForgetNode {
        /// Up to 64 members, which are judged together.
        pub node: Vec<NodeId>,
        /// Accepts the loss of the data that only these members held.
        pub lost: bool,
    }
    Post "/v1/cluster/forget/{node}": Nothing => Json<api::Accepted>,
    audience: Audience::Cluster,
    status: 202,
    success: "The request is accepted, and the work continues in the background.",
}

endpoint! {
    /// Runs one step of `kepler cluster lock-out`.
    ///
    /// From `accept` on, this needs the new API token, which is only in the data directories of the staying members.
    pub struct LockOut;
    Post "/v1/cluster/lock-out": Json<api::LockOutRequest> => Json<api::LockOutProgress>,
    audience: Audience::Cluster,
    example: r#"{"stolen": ["attic"]}"#,
    success: "The step is done on all staying members.",
}

endpoint! {
    /// Cancels removals that wait on this node.
    ///
    /// If one of them does not, the response is 409, and none is cancelled.
    #[derive(Default)]
    pub struct CancelForget {
        /// The members.
        pub node: Vec<NodeId>,
    }
    Delete "/v1/cluster/forget/{node}": Nothing => Json<api::Accepted>,
    audience: Audience::Cluster,
    success: "The members stay on the roster.",
}

endpoint! {
    /// Shows the chunks that no file names after a lost database.
    pub struct PlanRelease;
    Get "/v1/cluster/release": Nothing => Json<api::Release>,
    audience: Audience::Cluster,
    success: "What a release would free, and the `plan` that confirms it.",
}

endpoint! {
    /// Releases the chunks that no file names after a lost database.
    #[derive(Default)]
    pub struct ReleaseChunks {
        /// The `plan` from the response to `GET`.
        #[error = "the parameter plan is missing: take it from the answer to GET"]
        pub plan: String,
    }
    Post "/v1/cluster/release": Nothing => Json<api::Release>,
    audience: Audience::Cluster,
    success: "What was released.",
}

endpoint! {
    /// Shows the number of copies and the erasure coding scheme.
    #[derive(Default)]
    pub struct GetRedundancy {
        /// Also shows what a change to this redundancy would do.
        pub to: Option<Redundancy>,
        /// Also shows what a change to this number of copies would do.
        pub copies: Option<u32>,
        /// Also shows what fitting the ring to the disks would do.
        pub fit: bool,
    }
    Get "/v1/cluster/redundancy": Nothing => Json<api::RedundancyStatus>,
    audience: Audience::Cluster,
    success: "The cluster's redundancy.",
}

endpoint! {
    /// Changes the number of copies or the erasure coding scheme.
    ///
    /// Stored chunks are converted in the background.
    #[derive(Default)]
    pub struct SetRedundancy {
        /// The copies of a chunk that is not coded, 1 to 3. By default their number stays.
        pub copies: Option<u32>,
        /// Fits the ring to the disks, even if nothing else changes.
        pub fit: bool,
    }
    Put "/v1/cluster/redundancy": Json<api::NewRedundancy> => Json<api::RedundancyStatus>,
    audience: Audience::Cluster,
    max_json_bytes: 4 << 10,
    example: r#"{"redundancy": "4+2"}"#,
    success: "The cluster's new redundancy.",
}

endpoint! {
    /// Invites a machine to join the cluster.
    ///
    /// An invitation is valid for up to 7 days.
    pub struct CreateInvitation {
        /// The bytes that the new machine will offer, for the forecast. The default is the size of the largest member.
        pub capacity: Option<u64>,
    }
    Post "/v1/invitations": Json<api::NewInvitation> => Json<api::CreatedInvitation>,
    max_json_bytes: 1 << 10,
    example: r#"{"expires_in_secs": 3600}"#,
    success: "The invitation, for use on the new machine.",
}

endpoint! {
    /// Revokes all open invitations.
    pub struct RevokeInvitations;
    Delete "/v1/invitations": Nothing => Json<api::RevokedInvitations>,
    success: "The number of revoked invitations.",
}

endpoint! {
    /// Shows the state of automatic https.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct GetHttps;
    Get "/v1/https": Nothing => Json<api::HttpsStatus>,
    success: "The name, the certificate and any problem.",
}

endpoint! {
    /// Turns automatic https on.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct EnableHttps;
    Put "/v1/https": Json<api::EnableHttps> => Json<api::HttpsStatus>,
    max_json_bytes: 16 << 10,
    example: r#"{"name": "home.example.org"}"#,
    success: "Automatic https is on. The certificate is ordered in the background.",
}

endpoint! {
    /// Orders a new certificate with a new key.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct RenewHttps;
    Post "/v1/https": Nothing => Json<api::HttpsStatus>,
    success: "The order is queued. Poll `GET` until `is_ordering` is false.",
}

endpoint! {
    /// Turns automatic https off.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct DisableHttps;
    Delete "/v1/https": Nothing => Json<api::HttpsStatus>,
    success: "Automatic https is off.",
}

endpoint! {
    /// Makes a dynamic DNS name follow the first listed node that is alive and has a majority.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct StartFollowing;
    Put "/v1/https/follow": Json<api::NewFollow> => Json<api::HttpsStatus>,
    example: r#"{"url": "https://dns.example.org/update?token=SECRET", "nodes": ["node-a", "node-b"]}"#,
    success: "The first update is queued. Poll `GET /v1/https` until `follow.is_updating` is false.",
}

endpoint! {
    /// Stops updating the dynamic DNS name.
    ///
    /// This needs the `admin` permission on `/`.
    pub struct StopFollowing;
    Delete "/v1/https/follow": Nothing => Json<api::HttpsStatus>,
    success: "The update URL is deleted. The name keeps its last address.",
}

endpoint! {
    /// Deletes an internal record that cannot be decoded.
    #[derive(Default)]
    pub struct DiscardRecord {
        /// The record's version, as the health report gives it.
        pub version: String,
    }
    Delete "/v1/records/{version}": Nothing => Nothing,
    status: 204,
    success: "The record is deleted.",
}
