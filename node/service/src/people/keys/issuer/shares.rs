//! Creates a link, shows a link again, and changes its expiry. A link's secret follows from its id, so its address
//! never changes.

use std::collections::BTreeSet;

use kepler_api as api;
use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_records::keys::LinkSelection;
use kepler_types::access::{Grant, Key, KeyId, KeyKind};
use kepler_types::key_records::Revocation;
use kepler_types::name::Name;
use tracing::{info, warn};

use super::{KeyIssuer, Maker, expiry};
use crate::{MissingResource, WriteError};

impl KeyIssuer {
    /// Creates a link to files and folders. A missing folder is made if `may_make` allows it.
    pub(crate) async fn create_link(
        &self,
        new: api::NewKey,
        maker: Maker,
        may_make: impl Fn(&Name) -> bool,
    ) -> Result<api::CreatedKey, WriteError> {
        let mut link = self.draft(new, maker).await?;
        self.links.bind_new(&mut link, may_make).await?;
        self.store_key(link).await
    }

    /// A link of `maker` with its secret, also one that has expired.
    pub(crate) async fn show_link(&self, id: &KeyId, maker: &Maker) -> Result<api::CreatedKey, WriteError> {
        let (link, grants) = self.link_of(id, maker).await?;
        Ok(api::CreatedKey { grants, ..self.with_secret(link).await? })
    }

    /// Sets when a link of `maker` expires.
    pub(crate) async fn change_link(
        &self,
        id: &KeyId,
        change: api::ShareChange,
        maker: &Maker,
    ) -> Result<api::CreatedKey, WriteError> {
        let (link, grants) = self.link_of(id, maker).await?;
        let expires = expiry(wall_clock(), change.expires_in_secs, maker.until);
        let extend = move |stored: Option<Key>| Some(Key { expires, ..stored? });
        self.procedures.change(id.clone(), extend).await?.ok_or_else(|| unknown(id))?;
        self.known.forget(id);
        info!(key = %id, by = %maker.id, "changed the expiry of a link");
        Ok(api::CreatedKey { grants, expires, ..self.with_secret(link).await? })
    }

    /// A link of `maker` with the grants that it has now, if nothing but its expiry has ended it.
    async fn link_of(&self, id: &KeyId, maker: &Maker) -> Result<(Key, Vec<Grant>), WriteError> {
        let stored = self.records.get::<Key>(id).await?.ok_or_else(|| unknown(id))?.value;
        let is_own = stored.made_by == maker.id
            || stored.owner.as_ref().is_some_and(|owner| maker.id.key() == Some(&owner.id));
        if id.kind() != KeyKind::Link || !is_own || self.records.get::<Revocation>(id).await?.is_some() {
            return Err(unknown(id));
        }
        if maker.until.is_some_and(|until| !stored.has_ended(until)) {
            let why = "this device is signed in for a shorter time than the link lasts: use another device";
            return Err(WriteError::Denied(why.to_owned()));
        }
        let unexpired = self.rights.decode(Key { expires: None, ..stored.clone() }).await?;
        let rights = self.rights.of(&unexpired).await?;
        let rights = rights.map_err(|_| WriteError::NotFound(MissingResource::LinkTarget))?;
        Ok((stored, rights.grants().to_vec()))
    }

    /// Creates a link that reads `names`, which must exist. `new` has the grant `LinkSelection::placeholder`.
    pub(crate) async fn create_selection(
        &self,
        new: api::NewKey,
        names: BTreeSet<Name>,
        maker: Maker,
    ) -> Result<api::CreatedKey, WriteError> {
        let selection = self.links.select(names).await?;
        let mut link = self.draft(new, maker).await?;
        self.links.bind_new(&mut link, |_| false).await?;
        // The selection comes first, so that no node sees the link without it.
        self.records.put(&link.id, &selection, Durability::Quorum).await?;
        let id = link.id.clone();
        let created = self.store_key(link).await;
        if created.is_err()
            && let Err(error) = self.records.delete::<LinkSelection>(&id).await
        {
            warn!(%error, key = %id, "could not delete the selection of a link that was not created");
        }
        Ok(api::CreatedKey { grants: LinkSelection::grants(&selection.0), ..created? })
    }
}

fn unknown(id: &KeyId) -> WriteError {
    WriteError::NotFound(MissingResource::Key(id.clone()))
}
