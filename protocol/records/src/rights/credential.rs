//! Decodes what a stored key was given.
//!
//! The record has one list of grants for all kinds of keys. It is empty for a device, an app key to all files and a key for
//! metrics, and is a placeholder for a selection. Only this module reads those meanings into it.

use kepler_types::access::{Grant, Key, KeyKind, Right};

use super::Identities;
use crate::keys::LinkSelection;

/// A key or link that is not revoked.
#[derive(Clone, Debug)]
pub struct Credential {
    pub(super) key: Key,
    pub(super) scope: Scope,
    pub(super) is_read_only: bool,
}

/// The most that a credential may do. An empty list gives nothing.
#[derive(Clone, Debug)]
pub(super) enum Scope {
    /// A user's signed-in device, with all their permissions.
    Device,
    /// A user's app key that reads and writes wherever the user may.
    AllFiles,
    /// A key that reads the metrics, and no files.
    Metrics,
    /// Any other access key.
    Listed(Vec<Grant>),
    /// A link that ends with any of its targets.
    Link(Vec<Grant>),
    /// A link that reads some `items` of a `folder`, and loses them one by one.
    Selection { folder: Grant, items: Identities },
    /// Permissions for every client.
    Public(Vec<Grant>),
}

impl Credential {
    /// `selection` is the record that belongs to a key for which [`LinkSelection::applies_to`] holds.
    pub fn new(key: Key, selection: Option<LinkSelection>) -> Self {
        let for_guests = || key.grants.iter().flat_map(file_access).collect();
        let scope = match (key.id.kind(), LinkSelection::folder_of(&key), selection) {
            (KeyKind::Key, ..) if key.is_device() => Scope::Device,
            (KeyKind::Key, ..) if key.owner.is_some() && key.grants.is_empty() => Scope::AllFiles,
            (KeyKind::Key, ..) if key.is_for_metrics() => Scope::Metrics,
            (KeyKind::Key, ..) => Scope::Listed(key.grants.clone()),
            (KeyKind::Link, Some(folder), Some(LinkSelection(items))) => {
                Scope::Selection { folder: Grant { right: Right::Read, on: folder.to_owned() }, items }
            }
            // Without its selection, the placeholder gives nothing.
            (KeyKind::Link, ..) => Scope::Link(for_guests()),
            (KeyKind::Public, ..) => Scope::Public(for_guests()),
        };
        Self { key, scope, is_read_only: false }
    }

    /// A [temporary key](crate::keys::temporary), which changes nothing.
    pub fn temporary(key: Key) -> Self {
        Self { is_read_only: true, ..Self::new(key, None) }
    }

    /// For the rules that do not look at a selection's items.
    pub(super) fn without_items(key: Key) -> Self {
        Self::new(key, Some(LinkSelection::default()))
    }

    pub const fn key(&self) -> &Key {
        &self.key
    }

    /// All items that a link to a selection was made with.
    pub const fn items(&self) -> Option<&Identities> {
        match &self.scope {
            Scope::Selection { items, .. } => Some(items),
            _ => None,
        }
    }

    /// What a link shares: its selection, or else its targets.
    pub fn shared(&self) -> Identities {
        self.items().cloned().unwrap_or_else(|| self.key.bound())
    }
}

impl Scope {
    /// The grants that it names itself.
    pub(super) fn listed(&self) -> &[Grant] {
        match self {
            Self::Device | Self::AllFiles | Self::Metrics => &[],
            Self::Listed(grants) | Self::Link(grants) | Self::Public(grants) => grants,
            Self::Selection { folder, .. } => std::slice::from_ref(folder),
        }
    }

    /// Those of them that the user may still give. The user's own grants cannot get into the result.
    pub(super) fn listed_if(&self, may_give: impl Fn(&Grant) -> bool) -> Vec<Grant> {
        self.listed().iter().filter(|grant| may_give(grant)).cloned().collect()
    }
}

/// The part of a grant that reads and writes files.
pub(super) fn file_access(grant: &Grant) -> impl Iterator<Item = Grant> {
    let rights = match grant.right {
        Right::Admin => vec![Right::Read, Right::Write],
        Right::Share => Vec::new(),
        right @ (Right::Read | Right::Write | Right::Add | Right::Get) => vec![right],
    };
    rights.into_iter().map(|right| Grant { right, on: grant.on.clone() })
}
