//! Quotas: how many bytes folders may hold.

use kepler_api::endpoint::{ListQuotas, RemoveQuota, SetQuota};
use kepler_api::{NewQuota, Quotas};

use crate::Call;
use crate::error::Failure;
use crate::folders::folder;

pub(crate) async fn list(call: Call, _: ListQuotas) -> Result<Quotas, Failure> {
    Ok(Quotas { quotas: call.services.quotas().await? })
}

pub(crate) async fn set(call: Call, params: SetQuota, new: NewQuota) -> Result<(), Failure> {
    Ok(call.services.set_quota(folder(params.name)?, Some(new)).await?)
}

pub(crate) async fn remove(call: Call, params: RemoveQuota) -> Result<(), Failure> {
    Ok(call.services.set_quota(folder(params.name)?, None).await?)
}
