//! The shapes of keys and quotas: who may be let in, what they may do, and how much they may store.

use kepler_types::access::{CallerId, Grant, Key, KeyId, KeyKind, UserName};
pub use kepler_types::quota::Quota;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::UserInfo;

/// `POST /v1/keys`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewKey {
    /// A label.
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
    /// The password that a link asks for.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub password: Option<String>,
    /// Whether it reads all of `/metrics` and nothing else. `grants` must then be empty.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub metrics: bool,
}

/// A key with its secret. Only a link's secret can be shown again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct CreatedKey {
    /// Its id, which is the access key in S3 and the user in WebDAV.
    pub id: KeyId,
    /// Its secret. A public key has none.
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
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Keys {
    /// Keys that were not revoked, by id.
    pub keys: Vec<KeyInfo>,
    /// Pass as `after` to go on; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub next: Option<KeyId>,
}

/// A key without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct KeyInfo {
    /// Its id.
    pub id: KeyId,
    /// A label.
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
    /// Whether it is a link that asks for a password.
    #[serde(default)]
    pub has_password: bool,
    /// The user whom it belongs to. Without `grants` it follows their permissions.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub user: Option<UserName>,
    /// Whether it is a signed-in device of that user.
    #[serde(default)]
    pub is_device: bool,
    /// How many files and folders were selected, if it is a link to a selection. Its grant then names their folder.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub selected: Option<usize>,
    /// The S3 access key that was chosen for it.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub access_key: Option<String>,
    /// Whether it reads all of `/metrics` and nothing else.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub metrics: bool,
}

impl KeyInfo {
    /// A key that was last used then.
    pub fn new(key: Key, last_used: Option<UnixMillis>) -> Self {
        let is_device = key.is_device();
        let metrics = key.is_for_metrics();
        let Key { owner, id, name, grants, created_at, expires, made_by, password, .. } = key;
        let has_password = password.is_some();
        let user = owner.map(|owner| owner.name);
        Self {
            kind: id.kind(),
            id,
            name,
            grants,
            made_by,
            created_at,
            expires,
            last_used,
            has_password,
            user,
            is_device,
            selected: None,
            access_key: None,
            metrics,
        }
    }
}

/// `GET /v1/me`: who asks, and what they may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Me {
    /// The id of their key; `root`, or `anyone` who sends none.
    pub id: CallerId,
    /// What they may do.
    pub grants: Vec<Grant>,
    /// Whether they may see how the cluster is.
    pub knows_cluster: bool,
    /// The address to build share links from: the first entry of `PUBLIC_URL`, or that of automatic https.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub public_url: Option<String>,
    /// The node's address in its home network, for a client that asks at a loopback address.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub home_url: Option<String>,
    /// Whether automatic https is on. Nodes then refuse plain HTTP from outside their home network.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub automatic_https: bool,
    /// The user whose signed-in device the caller is.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub user: Option<UserInfo>,
}

/// The response to `GET /v1/handover`, and the body of `POST /v1/handover`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Handover {
    /// The client's token, encrypted so that only the nodes of this cluster can read it.
    pub ticket: String,
    /// How long the ticket is valid.
    #[serde(default)]
    pub expires_in_secs: u64,
}

impl Handover {
    /// A request to redeem this ticket.
    pub const fn new(ticket: String) -> Self {
        Self { ticket, expires_in_secs: 0 }
    }
}

/// The response to `POST /v1/handover`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct HandedOver {
    /// The token that the ticket was issued for.
    pub token: String,
}

/// `POST /v1/signins`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewSignIn {
    /// The name of the device's key.
    #[serde(default)]
    pub name: String,
    /// The permissions of that key. The default, and the most, are the caller's own.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub grants: Option<Vec<Grant>>,
    /// When that key expires, in seconds from now; by default never.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub expires_in_secs: Option<u64>,
}

/// A one-time code that signs a device in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct CreatedSignIn {
    /// The id that the device's key will have.
    pub id: KeyId,
    /// The code.
    pub code: String,
    /// When the code expires, RFC 3339.
    pub expires: UnixMillis,
}

/// `POST /v1/signins/redeem`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RedeemSignIn {
    /// The one-time code.
    pub code: String,
}

impl RedeemSignIn {
    /// A request to redeem this code.
    pub const fn new(code: String) -> Self {
        Self { code }
    }
}

/// `POST /v1/unlock`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Unlock {
    /// The `ID.SECRET` in the link's address.
    pub token: String,
    /// The link's password.
    pub password: String,
}

impl Unlock {
    /// A request to open a link with its password.
    pub const fn new(token: String, password: String) -> Self {
        Self { token, password }
    }
}

/// `POST /v1/password/confirm`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PasswordConfirmation {
    /// The password of the caller's user.
    pub password: String,
}

impl PasswordConfirmation {
    /// A request to confirm this password.
    pub const fn new(password: String) -> Self {
        Self { password }
    }
}

/// What a one-time code or a password is exchanged for.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Token {
    /// The bearer token for further requests.
    pub token: String,
}

/// `GET /v1/quotas`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Quotas {
    /// By folder.
    pub quotas: Vec<Quota>,
}

/// `PUT /v1/quotas/{name}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewQuota {
    /// Bytes that the files in the folder may have together.
    pub bytes: u64,
    /// Sets the quota even if the folder's history is larger, so that some of it is evicted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

impl NewQuota {
    /// A quota of so many bytes.
    pub const fn new(bytes: u64) -> Self {
        Self { bytes, force: false }
    }
}
