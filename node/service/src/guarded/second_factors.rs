//! Second factors. A signed-in device manages that of its user, and an admin can remove those of others.

use futures::FutureExt as _;
use kepler_api as api;
use kepler_types::access::{KeyId, Right, UserName};

use super::GuardedServices;
use crate::{AdminError, PasswordError, WriteError};

impl GuardedServices {
    /// The second factors of all users for an admin, and that of its own user for another device.
    pub async fn second_factors(&self) -> Result<api::SecondFactors, AdminError> {
        let keys = &self.services.keys;
        let owner = self.device_owner().await?;
        let users = match owner.clone() {
            Some(owner) if !self.caller.may_all(Right::Admin, "") => vec![(owner.name, owner.id)],
            _ => {
                self.check_operator().await?;
                keys.users.users().await?.into_iter().map(|user| (user.name, user.id)).collect()
            }
        };
        let mut factors = Vec::new();
        for (name, id) in users {
            factors.extend(keys.second_factors.second_factor_info(name, &id).boxed().await?);
        }
        let mut answer = api::SecondFactors { factors, removed_by_reset: false };
        if let Some(owner) = owner {
            answer.removed_by_reset = keys.second_factors.was_removed_by_reset(&owner.id).boxed().await?;
        }
        Ok(answer)
    }

    /// Generates a seed for the caller's authenticator app.
    pub async fn draw_seed(&self) -> Result<api::SecondFactorSeed, WriteError> {
        let (_, name) = self.device_and_user().await?;
        self.services.keys.second_factors.draw_seed(&name).boxed().await
    }

    /// Turns the caller's own second factor on.
    pub async fn enable_second_factor(
        &self,
        new: api::NewSecondFactor,
    ) -> Result<api::RecoveryCodes, PasswordError> {
        let (device, name) = self.device_and_user().await?;
        self.services.keys.second_factors.enable_second_factor(device, &name, new).boxed().await
    }

    /// Turns the caller's own second factor off.
    pub async fn disable_second_factor(&self, proof: api::SecondFactorProof) -> Result<(), PasswordError> {
        let (device, name) = self.device_and_user().await?;
        self.services.keys.second_factors.disable_second_factor(device, &name, proof).boxed().await
    }

    /// Removes the second factor of another user.
    pub async fn remove_second_factor(&self, name: &UserName) -> Result<(), AdminError> {
        self.check_operator().await?;
        let key = match self.caller.id.key() {
            Some(id) => self.services.keys.key_records.stored_key(id).boxed().await?,
            None => None,
        };
        let admin = key.and_then(|key| key.owner).map(|owner| owner.id);
        self.services.keys.second_factors.remove_second_factor(name, admin).boxed().await
    }

    async fn device_and_user(&self) -> Result<(&KeyId, UserName), WriteError> {
        let name = self.device_owner().await?.map(|owner| owner.name);
        let why = "only a user's signed-in device can change their second factor";
        self.caller.id.key().zip(name).ok_or_else(|| WriteError::Denied(why.to_owned()))
    }
}
