//! The shapes of keys and quotas: who may be let in, what they may do, and how much they may store.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::access::{CallerId, Grant, Key, KeyId, KeyKind};
pub use crate::quota::Quota;
use crate::time::UnixMillis;

/// `POST /v1/keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewKey {
    /// What people call it.
    #[serde(default)]
    pub name: String,
    /// What it is for.
    #[serde(default)]
    pub kind: KeyKind,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// When it ends, in seconds from now; without it never.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires_in_secs: Option<u64>,
}

/// A key that was just made. Nobody is told its secret a second time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedKey {
    /// What programs call it: the access key of S3, the user of WebDAV.
    pub id: KeyId,
    /// What proves it; a key for everybody has none.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub secret: Option<String>,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// When it ends, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires: Option<UnixMillis>,
}

/// One page of `GET /v1/keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Keys {
    /// Keys that were not revoked, by id.
    pub keys: Vec<KeyInfo>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<KeyId>,
}

/// A key without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KeyInfo {
    /// What programs call it.
    pub id: KeyId,
    /// What people call it.
    pub name: String,
    /// What it is for.
    pub kind: KeyKind,
    /// What it may do.
    pub grants: Vec<Grant>,
    /// Who made it: a key, or `root`.
    pub made_by: CallerId,
    /// RFC 3339.
    pub created_at: UnixMillis,
    /// When it ends, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires: Option<UnixMillis>,
    /// When it was last used, to the hour, RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub last_used: Option<UnixMillis>,
}

impl KeyInfo {
    /// A key that was last used then.
    pub fn new(key: Key, last_used: Option<UnixMillis>) -> Self {
        let Key { id, name, grants, created_at, expires, made_by } = key;
        Self { kind: id.kind(), id, name, grants, made_by, created_at, expires, last_used }
    }
}

/// `GET /v1/me`: who asks, and what they may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Me {
    /// The id of their key; `root`, or `anyone` who sends none.
    pub id: CallerId,
    /// What they may do.
    pub grants: Vec<Grant>,
    /// Whether they may see how the cluster is.
    pub knows_cluster: bool,
    /// The address to build share links from: the first entry of `PUBLIC_URL`, if that is set.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub public_url: Option<String>,
}

/// The response to `GET /v1/handover`, and the body of `POST /v1/handover`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Handover {
    /// The client's token, encrypted so that only the nodes of this cluster can read it.
    pub ticket: String,
    /// How long the ticket is valid.
    #[serde(default)]
    pub expires_in_secs: u64,
}

/// The response to `POST /v1/handover`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HandedOver {
    /// The token that the ticket was issued for.
    pub token: String,
}

/// `GET /v1/quotas`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Quotas {
    /// By folder.
    pub quotas: Vec<Quota>,
}

/// `PUT /v1/quotas/{name}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewQuota {
    /// Bytes that the files in the folder may have together.
    pub bytes: u64,
}
