//! A share link to several files and folders.
//!
//! The link's own record has a single grant, `share` on their folder, with which a link can do nothing. So a release that
//! does not know selections serves nothing, and the link ends with the folder and with its maker's permission to share.

use std::collections::BTreeMap;

use kepler_types::access::{Grant, Key, KeyId, KeyKind, Right};
use kepler_types::name::Name;
use kepler_types::record::{Cbor, Record};
use minicbor::{Decode, Encode};

/// What the link with this id reads: each name with the identity that it had when the link was made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct LinkSelection(#[n(0)] pub BTreeMap<Name, String>);

impl Record for LinkSelection {
    const PREFIX: &'static str = "access/selections/";
    type Key = KeyId;
}

impl Cbor for LinkSelection {}

impl LinkSelection {
    /// The stored grant of a link to a selection in `folder`.
    pub const fn placeholder(folder: String) -> Grant {
        Grant { right: Right::Share, on: folder }
    }

    /// Whether a stored key can have a selection.
    pub fn applies_to(key: &Key) -> bool {
        key.id.kind() == KeyKind::Link && matches!(key.grants[..], [Grant { right: Right::Share, .. }])
    }

    /// What the link may do.
    pub fn grants(&self) -> Vec<Grant> {
        self.0.keys().map(|name| Grant { right: Right::Read, on: name.to_string() }).collect()
    }

    /// The selected file with this name, and the selected folders above it.
    pub fn covering(mut self, name: &Name) -> BTreeMap<Name, String> {
        self.0.retain(|item, _| item == name || item.is_folder() && name.as_str().starts_with(item.as_str()));
        self.0
    }
}
