//! Handlers for the members of folders.

use kepler_api as api;
use kepler_api::endpoint::{ChangeSharing, GetSharing, ListSharing};

use crate::Call;
use crate::error::Failure;
use crate::folders::folder;

pub(crate) async fn list(call: Call, params: ListSharing) -> Result<api::SharedFolders, Failure> {
    if params.protected {
        return Ok(call.services.protected_folders().await?);
    }
    Ok(call.services.shared_folders().await?)
}

pub(crate) async fn get(call: Call, params: GetSharing) -> Result<api::FolderAccess, Failure> {
    Ok(call.services.folder_access(folder(params.name)?).await?)
}

pub(crate) async fn change(
    call: Call,
    params: ChangeSharing,
    change: api::RoleChange,
) -> Result<api::FolderAccess, Failure> {
    Ok(call.services.change_role(folder(params.name)?, change).await?)
}
