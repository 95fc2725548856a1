//! Handlers for folders.

use kepler_api as api;
use kepler_api::endpoint::{CopyFolder, CreateFolder, DeleteFolder, MoveFolder};
use kepler_api::{FolderLine, FolderRequest, NewFolder};
use kepler_records::folder::{FolderWork, OverwritePolicy};
use kepler_types::name::Name;

use crate::answer::{LineStream, WithHeaders};
use crate::changes::unchanged_since;
use crate::error::Failure;
use crate::files::receipt_response;
use crate::{Call, conditions};

pub(crate) async fn create(
    call: Call,
    _: CreateFolder,
    new: NewFolder,
) -> Result<WithHeaders<api::Receipt>, Failure> {
    let name = folder(new.name)?;
    let precondition = conditions::of_write(&call.services, &call.headers, &name).await?;
    Ok(receipt_response(call.services.make_folder(name, new.attributes, precondition).await?))
}

pub(crate) async fn rename(
    call: Call,
    _: MoveFolder,
    request: FolderRequest,
) -> Result<LineStream<FolderLine>, Failure> {
    let existing = existing(&request);
    let work = FolderWork::Move { from: folder(request.from)?, to: folder(request.to)?, existing };
    Ok(call.services.change_folder(work, None, unchanged_since(request.unchanged_since)?).await?)
}

pub(crate) async fn copy(
    call: Call,
    _: CopyFolder,
    request: FolderRequest,
) -> Result<LineStream<FolderLine>, Failure> {
    let existing = existing(&request);
    let work = FolderWork::Copy { from: folder(request.from)?, to: folder(request.to)?, existing };
    Ok(call.services.change_folder(work, None, unchanged_since(request.unchanged_since)?).await?)
}

pub(crate) async fn delete(call: Call, params: DeleteFolder) -> Result<LineStream<FolderLine>, Failure> {
    let work = FolderWork::Delete(folder(params.name)?);
    Ok(call.services.change_folder(work, None, unchanged_since(params.unchanged_since)?).await?)
}

fn existing(request: &FolderRequest) -> OverwritePolicy {
    if request.overwrite { OverwritePolicy::Overwrite } else { OverwritePolicy::Keep }
}

/// A name that is a folder's.
///
/// # Errors
/// `bad-name`
pub(crate) fn folder(name: Name) -> Result<Name, Failure> {
    if name.is_folder() {
        Ok(name)
    } else {
        Err(Failure::bad_name(format!("{name} is not a folder name: write {name}/")))
    }
}
