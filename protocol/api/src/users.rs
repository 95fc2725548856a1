//! Users and their passwords. The types with secrets have no `Debug`, so that no log can show them.

use std::collections::BTreeMap;

use kepler_types::access::{Grant, KeyId, User, UserName};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The most ids in one `GET /v1/authors`.
pub const MAX_AUTHORS: usize = 100;

/// `POST /v1/users`
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewUser {
    /// The name that they sign in with.
    pub name: UserName,
    /// Their own folder. The default is their name, unless that folder has files.
    pub home: Option<Name>,
    /// Their permissions outside it.
    #[serde(default)]
    pub grants: Vec<Grant>,
    /// Whether they may make links in their home; true if absent.
    pub shares_home: Option<bool>,
    /// The quota of their home.
    pub quota_bytes: Option<u64>,
}

impl NewUser {
    /// A user with the default home, and no other permissions.
    pub const fn new(name: UserName) -> Self {
        Self { name, home: None, grants: Vec::new(), shares_home: None, quota_bytes: None }
    }
}

/// `PATCH /v1/users/{name}`. What is absent stays.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct UserChange {
    /// Replaces their permissions outside their home.
    pub grants: Option<Vec<Grant>>,
    /// The permissions from which `grants` was edited. Only the folders in which the two differ are changed then. If
    /// someone else has changed one of those, the answer is 409.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub grants_before: Option<Vec<Grant>>,
    /// Whether they may make links in their home.
    pub shares_home: Option<bool>,
}

/// A user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct UserInfo {
    /// The name that they sign in with.
    pub name: UserName,
    /// Their own folder.
    pub home: Name,
    /// Their permissions outside it.
    pub grants: Vec<Grant>,
    /// Whether they may make links in their home.
    pub shares_home: bool,
    /// Whether they have chosen a password.
    pub has_password: bool,
    /// RFC 3339.
    pub created_at: UnixMillis,
    /// Whether their home was deleted, so that they have no access to `home`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_home: bool,
    /// In the answer to a change: the folders in `grants` that did not exist, and were made.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub new_folders: Vec<Name>,
}

impl From<User> for UserInfo {
    fn from(User { name, home, grants, shares_home, password, created_at, .. }: User) -> Self {
        Self {
            name,
            home,
            grants,
            shares_home,
            has_password: password.is_some(),
            created_at,
            has_lost_home: false,
            new_folders: Vec::new(),
        }
    }
}

/// `GET /v1/users`
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Users {
    /// By name.
    pub users: Vec<UserInfo>,
}

/// `POST /v1/welcomes`
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewWelcome {
    /// The user who is to choose a password.
    pub user: UserName,
}

impl NewWelcome {
    /// A request for a welcome code for `user`.
    pub const fn new(user: UserName) -> Self {
        Self { user }
    }
}

/// A one-time code with which a user chooses a password.
#[derive(Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Welcome {
    /// The user.
    pub user: UserInfo,
    /// For `POST /v1/sessions`.
    pub code: String,
    /// When the code expires, RFC 3339.
    pub expires: UnixMillis,
}

/// `POST /v1/sessions`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct NewSession {
    /// The user's name.
    pub user: String,
    /// Their password.
    pub password: String,
    /// The name of the device's key.
    #[serde(default)]
    pub device: String,
    /// A welcome code. With it, `password` becomes the user's password.
    pub code: Option<String>,
}

impl NewSession {
    /// A sign-in with a password.
    pub const fn new(user: String, password: String) -> Self {
        Self { user, password, device: String::new(), code: None }
    }
}

/// `POST /v1/password`
#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct PasswordChange {
    /// The present password.
    pub current: String,
    /// The one that replaces it.
    pub new: String,
    /// Also revoke the user's other devices and their app keys.
    #[serde(default)]
    pub sign_out_others: bool,
}

impl PasswordChange {
    /// A change that leaves the other devices signed in.
    pub const fn new(current: String, new: String) -> Self {
        Self { current, new, sign_out_others: false }
    }
}

/// `POST /v1/signouts`
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SignOutRequest {
    /// The user; by default the caller's.
    pub user: Option<UserName>,
    /// Leave the device that asks signed in.
    #[serde(default)]
    pub keep_this_device: bool,
    /// Also end their password and any welcome code, so that they need a new code. Only for admins.
    #[serde(default)]
    pub forget_password: bool,
}

/// `GET /v1/authors`
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Authors {
    /// The name of each key's user, or else its own. Unknown and unnamed keys are absent.
    pub names: BTreeMap<KeyId, String>,
}
