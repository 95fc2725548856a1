//! Handlers that share a selection, show a link again, extend it, and list what is linked and which links have ended.

use kepler_api::endpoint::{ChangeShare, CreateShare, GetShare, ListEndedLinks, ListLinkedNames};
use kepler_api::{CreatedKey, EndedLinks, LinkedNames, MAX_SHARED, NewShare, ShareChange};

use crate::error::Failure;
use crate::keys::check_lifetime;
use crate::{Call, url};

pub(crate) async fn create(call: Call, _: CreateShare, new: NewShare) -> Result<CreatedKey, Failure> {
    check_lifetime(new.expires_in_secs)?;
    if !(1..=MAX_SHARED).contains(&new.names.len()) {
        return Err(Failure::bad_parameter(format!(
            "one link takes 1 to {MAX_SHARED} files and folders: for more, share a folder that has them"
        )));
    }
    let folder = url::folder(&new.folder)?;
    Ok(call.services.share_selection(NewShare { folder, ..new }).await?)
}

pub(crate) async fn get(call: Call, params: GetShare) -> Result<CreatedKey, Failure> {
    Ok(call.services.show_link(&params.id).await?)
}

pub(crate) async fn change(
    call: Call,
    params: ChangeShare,
    change: ShareChange,
) -> Result<CreatedKey, Failure> {
    check_lifetime(change.expires_in_secs)?;
    Ok(call.services.change_link(&params.id, change).await?)
}

pub(crate) async fn linked_names(call: Call, params: ListLinkedNames) -> Result<LinkedNames, Failure> {
    Ok(call.services.linked_names(&params.prefix.unwrap_or_default(), params.after).await?)
}

pub(crate) async fn ended(call: Call, params: ListEndedLinks) -> Result<EndedLinks, Failure> {
    Ok(call.services.ended_links(params.after).await?)
}
