//! Confirms that a link has read the files for which it got its rights.
//!
//! A check before the read would race with a move and a write. An identity is never reused, so if it is unchanged after the
//! read, the data was shared when it was read.

use futures::future::BoxFuture;
use kepler_catalog::command::Consistency;
use kepler_records::rights::Rights;
use kepler_types::access::{Caller, KeyId};
use kepler_types::name::Name;
use kepler_types::version::Version;

use super::Authenticator;
use crate::people::keys::rights::identity;
use crate::{MissingResource, ReadError};

impl Authenticator {
    /// Fails unless the link `id` still shares what `caller` has read: a `version`, or else a listing.
    pub(crate) fn confirm_link_read<'a>(
        &'a self,
        id: &'a KeyId,
        caller: &'a Caller,
        version: Option<&'a Version>,
    ) -> BoxFuture<'a, Result<(), ReadError>> {
        Box::pin(async move {
            let ended = || ReadError::NotFound(MissingResource::LinkTarget);
            let cached = self.presented(id).await?.ok_or_else(ended)?;
            if self.is_unchanged(&cached, caller, version).await? {
                return Ok(());
            }
            // An editor's save may have bound the link to a new file.
            self.known.forget(id);
            let current = self.presented(id).await?.ok_or_else(ended)?;
            if self.is_unchanged(&current, caller, version).await? {
                Ok(())
            } else if current.items().is_some() && version.is_none() {
                Err(ReadError::NotReady("a file of this link was just moved or deleted".to_owned()))
            } else {
                Err(ended())
            }
        })
    }

    async fn is_unchanged(
        &self,
        rights: &Rights,
        caller: &Caller,
        version: Option<&Version>,
    ) -> Result<bool, ReadError> {
        let mut relied_on: Vec<(&Name, &String)> = rights.targets().iter().collect();
        match (rights.items(), version) {
            (Some(items), Some(version)) => {
                let covering: Vec<_> = items.iter().filter(|(item, _)| covers(item, &version.name)).collect();
                if covering.is_empty() {
                    return Ok(false);
                }
                relied_on.extend(covering);
            }
            (Some(items), None) => {
                // The listing may have shown a later file under the name of an item that has dropped out.
                let is_item = |on: &str| on.parse::<Name>().is_ok_and(|name| items.contains_key(&name));
                self.names.catch_up().await?;
                if !caller.grants.iter().all(|grant| is_item(&grant.on))
                    || self.rights.local_identities(items).await? != *items
                {
                    return Ok(false);
                }
            }
            (None, _) => {}
        }
        for (name, file) in relied_on {
            let found = match version.filter(|version| version.name == *name) {
                Some(version) => Some(identity(version)),
                None => self.rights.identity_at(name, Consistency::Local).await?,
            };
            if found.as_ref() != Some(file) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Whether `item` is this name, or a folder above it.
fn covers(item: &Name, name: &Name) -> bool {
    item == name || item.is_folder() && name.as_str().starts_with(item.as_str())
}
