//! The OpenID Connect provider. A signed-in device manages the connection of its user.

use futures::FutureExt as _;
use kepler_api as api;
use kepler_types::access::{KeyId, Owner, Right};

use super::GuardedServices;
use crate::{AdminError, OidcError, WriteError};

impl GuardedServices {
    /// The provider, with the connections of all users for an admin, and that of its own user for another device.
    pub async fn oidc_status(&self) -> Result<api::OidcStatus, AdminError> {
        let keys = &self.services.keys;
        let users = match self.device_owner().await? {
            Some(owner) if !self.caller.may_all(Right::Admin, "") => {
                Vec::from_iter(keys.users.owner(&owner).boxed().await?)
            }
            _ => {
                self.check_operator().await?;
                keys.users.users().boxed().await?
            }
        };
        Ok(keys.oidc_settings.status(users).boxed().await?)
    }

    /// Begins to connect the caller's own user.
    pub async fn begin_oidc_connection(
        &self,
        new: api::NewOidcConnection,
        redirect_url: String,
    ) -> Result<api::OidcDeparture, OidcError> {
        let (device, owner) = self.connecting_device().await?;
        self.services.keys.oidc_visits.begin_connection(device, &owner.name, new, redirect_url).boxed().await
    }

    /// Finishes the connection of the caller's own user.
    pub async fn connect_oidc(&self, returned: api::OidcReturn) -> Result<(), OidcError> {
        let (device, owner) = self.connecting_device().await?;
        self.services.keys.oidc_visits.connect(device, &owner.name, returned).boxed().await
    }

    /// Ends the connection of the caller's own user.
    pub async fn disconnect_oidc(&self) -> Result<(), WriteError> {
        let (_, owner) = self.connecting_device().await?;
        self.services.keys.oidc_settings.disconnect(owner.id).boxed().await
    }

    async fn connecting_device(&self) -> Result<(&KeyId, Owner), WriteError> {
        let why = "only a user's signed-in device can change their connection to the provider";
        self.caller.id.key().zip(self.device_owner().await?).ok_or_else(|| WriteError::Denied(why.to_owned()))
    }
}
