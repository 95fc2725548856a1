//! Share links: one for a selection, which names have one, and what only a link's maker may do with it.

use std::collections::BTreeSet;

use futures::FutureExt as _;
use kepler_api as api;
use kepler_records::keys::LinkSelection;
use kepler_types::access::{Grant, Key, KeyId, KeyKind, Right};
use kepler_types::name::Name;

use super::GuardedServices;
use crate::{ReadError, WriteError};

impl GuardedServices {
    /// Creates one link that reads a selection. `new.folder` is empty or ends in a slash.
    pub async fn share_selection(&self, new: api::NewShare) -> Result<api::CreatedKey, WriteError> {
        let api::NewShare { folder, names, name, expires_in_secs, password } = new;
        debug_assert!(folder.is_empty() || folder.ends_with('/'));
        let mut selected = BTreeSet::<Name>::new();
        for relative in names {
            // An empty name would select the folder itself.
            let relative: Name = relative.parse()?;
            selected.insert(format!("{folder}{relative}").parse()?);
        }
        let whole_folder = [Grant { right: Right::Read, on: folder.clone() }];
        let maker = self.check_new_key(KeyKind::Link, &whole_folder).await?;
        let grants = vec![LinkSelection::placeholder(folder)];
        let link =
            api::NewKey { name, kind: KeyKind::Link, grants, expires_in_secs, password, metrics: false };
        self.services.keys.issuer.create_selection(link, selected, maker).boxed().await
    }

    /// A page of the names with this prefix that have a link. A caller that can end a link by moving its file learns that
    /// there is one, and nothing else about it.
    pub async fn linked_names(
        &self,
        prefix: &str,
        after: Option<KeyId>,
    ) -> Result<api::LinkedNames, ReadError> {
        if !self.caller.knows_cluster {
            return Ok(api::LinkedNames::default());
        }
        let oversees = self.oversees().await?;
        let is_near = |link: &Key| {
            let overlaps = |on: &str| on.starts_with(prefix) || prefix.starts_with(on);
            link.grants.iter().any(|grant| overlaps(&grant.on) && self.caller.touches(&grant.on))
        };
        let is_shown = |link: &Key, name: &Name| {
            name.as_str().starts_with(prefix)
                && self.caller.may_list(name)
                && (self.caller.may(Right::Write, name) || oversees(link))
        };
        self.services.keys.links.linked_names(after, is_near, is_shown).boxed().await
    }

    /// A link that the caller or its user has made, with its secret.
    pub async fn show_link(&self, id: &KeyId) -> Result<api::CreatedKey, WriteError> {
        let (maker, _) = self.maker(&self.caller.grants).await?;
        self.services.keys.issuer.show_link(id, &maker).boxed().await
    }

    /// Sets when such a link expires.
    pub async fn change_link(
        &self,
        id: &KeyId,
        change: api::ShareChange,
    ) -> Result<api::CreatedKey, WriteError> {
        let (maker, _) = self.maker(&self.caller.grants).await?;
        self.services.keys.issuer.change_link(id, change, &maker).boxed().await
    }
}
