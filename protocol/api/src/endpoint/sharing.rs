//! Operations on the members of folders.

use kepler_types::name::Name;

use super::{Json, Nothing, endpoint};
use crate as api;

endpoint! {
    /// Lists homes and shared folders with their members.
    ///
    /// This needs a user's device, or the `admin` permission on `/`.
    #[derive(Default)]
    pub struct ListSharing {
        /// Lists only the folders that the caller may not move or delete, and names no user. Any access key may ask this.
        pub protected: bool,
    }
    Get "/v1/sharing": Nothing => Json<api::SharedFolders>,
    success: "The folders that the caller may read, and the names of all users.",
}

endpoint! {
    /// Shows which users have access to a folder.
    pub struct GetSharing {
        /// The folder's name, which ends in a slash.
        pub name: Name,
    }
    Get "/v1/sharing/{name}": Nothing => Json<api::FolderAccess>,
    success: "Its members, and those of the folders above it.",
}

endpoint! {
    /// Changes one user's access to a folder.
    ///
    /// This needs a device of the folder's owner, or the `admin` permission on `/`. A member may also leave.
    pub struct ChangeSharing {
        /// The folder's name, which ends in a slash.
        pub name: Name,
    }
    Patch "/v1/sharing/{name}": Json<api::RoleChange> => Json<api::FolderAccess>,
    max_json_bytes: 4 << 10,
    example: r#"{"user": "ben", "role": "read"}"#,
    success: "The members after the change.",
}
