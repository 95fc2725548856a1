//! `GET /v1/sizes`

use kepler_api::FolderSizes;
use kepler_api::endpoint::ListFolderSizes;

use crate::error::Failure;
use crate::{Call, url};

pub(crate) async fn get(call: Call, params: ListFolderSizes) -> Result<FolderSizes, Failure> {
    let folder = url::folder(&params.folder.unwrap_or_default())?;
    Ok(call.services.sizes(&folder, params.depth.unwrap_or(0), params.after.unwrap_or_default()).await?)
}
