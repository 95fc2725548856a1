//! Decides whether a welcome code is still backed by its issuer.
//!
//! A code sets a user's password, so it is valid only while the key that issued it could issue another. If that is a
//! device which signs itself out, its user backs the code from then on. A device that is revoked from elsewhere may be stolen,
//! so its codes end. Earlier releases record no issuer. Such a code ends with any event that may have concerned its issuer.

use std::time::Duration;

use kepler_api as api;
use kepler_base::clock::wall_clock;
use kepler_types::access::{CallerId, KeyId, KeyKind, Owner, User, UserName};
use kepler_types::key_records::{Revocation, WelcomeIssuer};
use kepler_types::time::UnixMillis;
use tracing::info;

use super::{Accounts, is_admin};
use crate::common::error::RevokedKeyError;
use crate::people::keys::crypto::Purpose;
use crate::{ReadError, WriteError, random};

/// How long a welcome code is valid.
const WELCOME_FOR: Duration = Duration::from_secs(7 * 86_400);

impl Accounts {
    /// Whether the code with this id can set the user's password now.
    pub(in crate::people::keys) async fn is_welcome(
        &self,
        name: &UserName,
        code: &KeyId,
    ) -> Result<bool, ReadError> {
        let Some(user) = self.users.user(name).await?.filter(|user| user.awaits(code, wall_clock())) else {
            return Ok(false);
        };
        // This node may have missed the issuer's end.
        self.names.catch_up().await?;
        self.has_valid_issuer(&user).await
    }

    /// Deletes the codes that have ended with their issuers, so that a promotion does not revive them. If an admin is about to
    /// lose that permission, codes without a recorded issuer go too.
    pub(super) async fn delete_ended_welcomes(&self, is_demotion: bool) -> Result<(), WriteError> {
        for user in self.users.users().await? {
            let Some((code, _)) = user.welcome.clone() else { continue };
            let has_ended = match self.records.get::<WelcomeIssuer>(&code).await? {
                Some(_) => !self.has_valid_issuer(&user).await?,
                None => is_demotion,
            };
            if has_ended {
                self.users.update_user(&user.name, move |user| Some(user.without_welcome(&code))).await?;
                info!(user = %user.name, "deleted a welcome link that ended with its issuer");
            }
        }
        Ok(())
    }

    /// Lets the user of a device that is about to sign out back the codes that it has issued.
    pub(crate) async fn pass_welcomes_to_user(&self, device: &KeyId, user: &Owner) -> Result<(), WriteError> {
        self.names.catch_up().await?;
        for stored in self.records.scan::<WelcomeIssuer>().await?.records {
            if stored.value.by.key() != Some(device) {
                continue;
            }
            let user = stored.value.user.unwrap_or_else(|| user.clone());
            let passed = WelcomeIssuer { by: CallerId::Key(user.id.clone()), user: Some(user) };
            self.procedures.change(stored.key, move |_| Some(passed.clone())).await?;
        }
        Ok(())
    }

    async fn is_still_admin(&self, issuer: &WelcomeIssuer) -> Result<bool, ReadError> {
        let Some(owner) = &issuer.user else { return self.authenticator.is_still_admin(&issuer.by).await };
        let user = self.users.user(&owner.name).await?;
        if !user.is_some_and(|user| user.id == owner.id && user.epoch == owner.epoch && is_admin(&user)) {
            return Ok(false);
        }
        Ok(issuer.by.key() == Some(&owner.id) || self.authenticator.is_still_admin(&issuer.by).await?)
    }

    /// Whether the user has a welcome code that its issuer still backs.
    async fn has_valid_issuer(&self, user: &User) -> Result<bool, ReadError> {
        let Some((code, expires)) = &user.welcome else { return Ok(false) };
        if let Some(issuer) = self.records.get::<WelcomeIssuer>(code).await? {
            return self.is_still_admin(&issuer.value).await;
        }
        let issued_millis = expires.0.saturating_sub(WELCOME_FOR.as_millis() as u64);
        // Removing a user revokes their keys too.
        let revocations = self.records.scan_prefix::<Revocation>(KeyKind::Key.prefix()).await?.records;
        Ok(revocations.iter().all(|revocation| revocation.written_at.0 < issued_millis))
    }

    /// The id, the text and the expiry of a new welcome code. It does not outlast the key that issues it.
    pub(super) async fn welcome_code(
        &self,
        purpose: Purpose,
        by: CallerId,
    ) -> Result<(KeyId, String, UnixMillis), WriteError> {
        let id = KeyId::new(KeyKind::Key, random::bytes()?);
        let code = self.secrets.create_master_secret().await?.code(purpose, &id);
        let mut expires = UnixMillis(wall_clock().0 + WELCOME_FOR.as_millis() as u64);
        let mut user = None;
        if let Some(key) = by.key() {
            // For a sign-out through another node, which has changed the epoch.
            self.names.catch_up().await?;
            let rights = self.authenticator.rights(key).await?.ok_or(RevokedKeyError)?;
            expires = expires.min(rights.stored().expires.unwrap_or(expires));
            user = rights.owner().cloned();
        }
        // Before the user has the code, since a code without this record counts as that of an earlier release.
        self.records.put(&id, &WelcomeIssuer { by, user }, api::Durability::Quorum).await?;
        Ok((id, code, expires))
    }
}
