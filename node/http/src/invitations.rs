//! Invitations for new machines: made and revoked.

use std::time::Duration;

use kepler_api::endpoint::{CreateInvitation, RevokeInvitations};
use kepler_api::{CreatedInvitation, NewInvitation, RevokedInvitations};
use kepler_types::invitation::{DEFAULT_LIFETIME, MAX_LIFETIME};

use crate::Call;
use crate::error::Failure;

pub(crate) async fn create(
    call: Call,
    params: CreateInvitation,
    new: NewInvitation,
) -> Result<CreatedInvitation, Failure> {
    let lifetime = new.expires_in_secs.map_or(DEFAULT_LIFETIME, Duration::from_secs);
    if lifetime.is_zero() || lifetime > MAX_LIFETIME {
        return Err(Failure::bad_parameter("an invitation must be valid for 1 second to 7 days"));
    }
    if params.capacity.is_some_and(|bytes| bytes < 1 << 20) {
        return Err(Failure::bad_parameter(
            "a machine offers at least 1 MiB: give its size with a unit, such as 500GB",
        ));
    }
    Ok(call.services.invite(lifetime, params.capacity).await?)
}

pub(crate) async fn revoke(call: Call, _: RevokeInvitations) -> Result<RevokedInvitations, Failure> {
    Ok(call.services.revoke_invitations().await?)
}
