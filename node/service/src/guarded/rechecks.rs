//! Checks a caller again during its request, since its permissions can end after the gateway has accepted it.

use futures::FutureExt as _;
use kepler_api::Durability;
use kepler_catalog::command::Consistency;
use kepler_types::access::{CallerId, KeyKind};
use kepler_types::name::Name;
use kepler_types::version::Version;

use super::GuardedServices;
use crate::common::error::RevokedKeyError;
use crate::{ReadError, WriteError};

impl GuardedServices {
    /// Fails if the caller's key or token has ended since the request began: a body can take a long time to arrive.
    /// A key that cannot be looked up now was valid at the start, and no revocation of it has reached this node.
    pub(super) async fn check_not_revoked(&self) -> Result<(), RevokedKeyError> {
        let is_revoked = match self.caller.id.key() {
            Some(id) => match self.services.keys.authenticator.rights(id).await {
                // A user or a selection can also lose a part of its permissions.
                Ok(Some(rights)) if rights.grants() != self.caller.grants => {
                    let present = rights.caller();
                    !self.caller.grants.iter().all(|grant| present.holds(grant))
                }
                found => matches!(found, Ok(None)),
            },
            None => self.granted.is_cancelled() || self.has_lost_public_grant().await,
        };
        if is_revoked { Err(RevokedKeyError) } else { Ok(()) }
    }

    /// Call it after a read, with the `version` if one was read. It fails if the caller is a link whose file or folder has
    /// ended, or if the majority that answered knows that the caller has lost access.
    pub(super) async fn confirm_read(
        &self,
        version: Option<&Version>,
        consistency: Consistency,
    ) -> Result<(), ReadError> {
        let authenticator = &self.services.keys.authenticator;
        if self.may_be_outdated() {
            if consistency == Consistency::Majority {
                authenticator.catch_up_after_outage(&self.caller).boxed().await?;
            }
            // A client that was told "not found" would take the file for deleted.
            let retry = |_| ReadError::NotReady("it has just learned of a change of permissions".to_owned());
            self.check_not_revoked().boxed().await.map_err(retry)?;
        }
        match self.caller.id.key().filter(|id| id.kind() == KeyKind::Link) {
            Some(id) => authenticator.confirm_link_read(id, &self.caller, version).await,
            None => Ok(()),
        }
    }

    /// Call it before a write of `name`. A write cannot be taken back, so a caller that was accepted without a majority waits
    /// for one here, and is checked then.
    pub(super) async fn confirm_write(&self, name: &Name, durability: Durability) -> Result<(), WriteError> {
        if durability != Durability::Fast && self.may_be_outdated() {
            match self.services.names.survivors(name).boxed().await {
                Err(ReadError::NoQuorum { answered, needed }) => {
                    return Err(WriteError::NoQuorum { answered, needed });
                }
                read => drop(read?),
            }
            self.services.keys.authenticator.catch_up_after_outage(&self.caller).boxed().await?;
            self.check_not_revoked().boxed().await?;
        }
        Ok(())
    }

    /// Whether the caller's permissions come from keys, and this node may have missed a change of those.
    fn may_be_outdated(&self) -> bool {
        let has_keys = self.caller.id.key().is_some() || !self.caller.knows_cluster;
        has_keys && self.services.keys.authenticator.was_cut_off_lately()
    }

    /// Whether the caller came in by public grants, of which one has ended.
    async fn has_lost_public_grant(&self) -> bool {
        if self.caller.id != CallerId::Anyone || self.caller.knows_cluster {
            return false;
        }
        let Ok(public) = self.services.keys.authenticator.public().await else { return false };
        self.caller.grants.iter().any(|grant| !public.contains(grant))
    }
}
