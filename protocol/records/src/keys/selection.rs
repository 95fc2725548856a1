//! A share link to several files and folders.
//!
//! The link's own record has a single grant, `share` on their folder, with which a link can do nothing. The link ends
//! with that folder, and with its maker's permission to read and share it.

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
        Self::folder_of(key).is_some()
    }

    /// The folder of its selection, if so.
    pub fn folder_of(key: &Key) -> Option<&str> {
        match &key.grants[..] {
            [Grant { right: Right::Share, on }] if key.id.kind() == KeyKind::Link => Some(on),
            _ => None,
        }
    }

    /// What a link to these items may do.
    pub fn grants(items: &BTreeMap<Name, String>) -> Vec<Grant> {
        items.keys().map(|name| Grant { right: Right::Read, on: name.to_string() }).collect()
    }
}
