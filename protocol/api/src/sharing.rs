//! The users who have access to a folder.

use kepler_types::access::UserName;
use kepler_types::name::Name;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// What a folder is to a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum FolderRole {
    /// They have no access.
    None,
    /// They read it.
    Read,
    /// They read and write it.
    Write,
    /// They also change who has access, and may move or delete it.
    Owner,
    /// It is their home, and they own the folders in it.
    Home,
}

/// One reason why a user has access to a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderMember {
    /// The user.
    pub user: UserName,
    /// Their role in `through`.
    pub role: FolderRole,
    /// The folder itself, a folder above it, or `/`.
    pub through: String,
}

/// `GET /v1/sharing/{name}`
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct FolderAccess {
    /// The folder.
    pub folder: Name,
    /// Whether the caller may change who has access.
    pub may_manage: bool,
    /// Whether the caller may move or delete the folder itself.
    pub may_move: bool,
    /// By user. Access keys and links are not listed.
    pub members: Vec<FolderMember>,
}

/// `GET /v1/sharing`
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct SharedFolders {
    /// The homes and shared folders that the caller may read, by name.
    pub folders: Vec<FolderAccess>,
    /// The users with whom a folder can be shared.
    pub people: Vec<UserName>,
}

/// `PATCH /v1/sharing/{name}`
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct RoleChange {
    /// The user.
    pub user: UserName,
    /// Their new role. Only an admin gives or takes `owner` and `home`.
    pub role: FolderRole,
}

impl RoleChange {
    /// A request to give `user` this role.
    pub const fn new(user: UserName, role: FolderRole) -> Self {
        Self { user, role }
    }
}
