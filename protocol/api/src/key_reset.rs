//! Replacing the master secret after a theft.

use kepler_types::access::UserName;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{AlertInfo, BackupInfo, LoginCertificate, Remedy, UserInfo};

/// `GET /v1/key-reset`
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeyResetPreview {
    /// The number of resets so far. It jumps when the master secret starts anew.
    pub generation: u64,
    /// No member can decrypt the master secret, so the secrets of backups, alerts and dynamic DNS stay unreadable.
    #[serde(default)]
    pub starts_anew: bool,
    /// How many access keys end.
    pub keys: u64,
    /// How many devices are signed out.
    pub devices: u64,
    /// How many share links end.
    pub links: u64,
    /// How many public folders become private.
    pub public_folders: u64,
    /// How many open invitations end.
    pub invitations: u64,
    /// What stays.
    pub review: KeyResetReview,
}

/// What a reset keeps, and a thief may have added.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeyResetReview {
    /// All members.
    pub members: Vec<NodeId>,
    /// The members that are down. They accept the old keys until they have caught up.
    pub absent_members: Vec<NodeId>,
    /// The invitations that were used in about the last 30 days, the latest last.
    pub used_invitations: Vec<UsedInvitation>,
    /// All users.
    pub users: Vec<UserInfo>,
    /// The users whose passwords a reset removes.
    pub admins: Vec<UserName>,
    /// All alerts.
    pub alerts: Vec<AlertInfo>,
    /// All backups. A reset pauses them.
    pub backups: Vec<BackupInfo>,
}

/// An invitation by which a machine obtained the cluster key and the API token.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct UsedInvitation {
    /// The name that the machine was given.
    pub node: NodeId,
    /// When it last obtained them.
    pub used_at: UnixMillis,
}

/// `POST /v1/key-reset`
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeyResetRequest {
    /// The preview's `generation`. A request that arrives twice therefore resets once.
    pub generation: u64,
}

impl KeyResetRequest {
    /// The request that confirms the preview of this generation.
    pub const fn new(generation: u64) -> Self {
        Self { generation }
    }
}

/// The answer to `POST /v1/key-reset`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeyResetOutcome {
    /// The caller's new key as `ID.SECRET`; null for the API token, which stays valid.
    pub token: Option<String>,
    /// The certificate that logins pin from now on.
    pub certificate: LoginCertificate,
    /// What has stayed.
    pub review: KeyResetReview,
    /// What could not be replaced.
    pub warnings: Vec<String>,
    /// What is left to do. The summary lists each until it is done.
    #[serde(default)]
    pub remedies: Vec<Remedy>,
}
