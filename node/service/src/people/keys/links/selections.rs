//! Links to a [selection](LinkSelection). An item that is moved or deleted drops out, and the others stay shared.

use std::collections::BTreeSet;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_catalog::command::Consistency;
use kepler_records::keys::LinkSelection;
use kepler_types::access::{Caller, Key};
use kepler_types::level;
use kepler_types::name::Name;

use super::{Links, identity};
use crate::{MissingResource, ReadError, WriteError};

/// Names that are looked up at a time.
const AT_ONCE: usize = 8;

impl Links {
    /// The present identities of `names`, which must exist.
    pub(in crate::people::keys) async fn select(
        &self,
        names: BTreeSet<Name>,
    ) -> Result<LinkSelection, WriteError> {
        self.names.requires(level::SHARING).await?;
        self.key_records.track_files().await?;
        let items = stream::iter(names).map(|name| async move {
            match self.identify(&name).await? {
                Some(file) => Ok((name, file)),
                None => Err(WriteError::NotFound(MissingResource::Name(name))),
            }
        });
        Ok(LinkSelection(items.buffered(AT_ONCE).try_collect().await?))
    }

    /// The selection of a stored key, if it has one.
    pub(in crate::people::keys) async fn selection(
        &self,
        key: &Key,
    ) -> Result<Option<LinkSelection>, ReadError> {
        if !LinkSelection::applies_to(key) {
            return Ok(None);
        }
        Ok(self.records.get_local_first::<LinkSelection>(&key.id).await?.map(|stored| stored.value))
    }

    /// Gives a stored link the grants for what is left of its selection. Other keys stay as they are.
    pub(in crate::people::keys) async fn with_selection(&self, key: Key) -> Result<Key, ReadError> {
        let Some(selection) = self.selection(&key).await? else { return Ok(key) };
        let mut left = self.remaining(&selection).await?;
        if left != selection {
            self.names.catch_up().await?;
            left = self.remaining(&selection).await?;
        }
        Ok(Key { grants: left.grants(), ..key })
    }

    /// Fails if an item has ended since `caller` got its grants. A listing may have shown a later file of that name.
    pub(super) async fn confirm_selection(
        &self,
        caller: &Caller,
        mut selection: LinkSelection,
    ) -> Result<(), ReadError> {
        selection.0.retain(|name, _| caller.grants.iter().any(|grant| grant.on == name.as_str()));
        self.names.catch_up().await?;
        if self.remaining(&selection).await? == selection {
            return Ok(());
        }
        if let Some(id) = caller.id.key() {
            self.known.forget(id);
        }
        Err(ReadError::NotReady("a file of this link was just moved or deleted".to_owned()))
    }

    /// Whether a link has a selection of which a majority knows that nothing is left.
    pub(super) async fn has_lost_selection(&self, link: &Key) -> Result<bool, ReadError> {
        let Some(selection) = self.selection(link).await? else { return Ok(false) };
        for (name, file) in &selection.0 {
            if self.file_at(name, Consistency::Majority).await?.as_ref() == Some(file) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// The items that still have their identity in this node's catalog.
    pub(super) async fn remaining(&self, selection: &LinkSelection) -> Result<LinkSelection, ReadError> {
        let items = stream::iter(selection.0.clone()).map(|(name, file)| async move {
            let is_there = self.names.local_head(&name).await?.is_some_and(|head| identity(&head) == file);
            Ok::<_, ReadError>(is_there.then_some((name, file)))
        });
        let left: Vec<_> = items.buffer_unordered(AT_ONCE).try_collect().await?;
        Ok(LinkSelection(left.into_iter().flatten().collect()))
    }
}
