//! S3's object versions and delete markers, as a view of a name's survivors and past versions.
//!
//! A write of a name has a dot, but an S3 version can be written more than once: when the current version is deleted, its
//! predecessor is written again. So a version is identified by the dot of its first write, its *identity*. Retention, legal
//! hold, tags and removal all follow the identity.
//!
//! Deleting a version destroys nothing. It marks the identity as removed, which turns its past versions into ordinary history.

mod chain;
pub mod removal;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use kepler_types::attributes::{Attributes, InvalidAttribute};
use kepler_types::file_meta::pinned;
use kepler_types::record::to_cbor;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Content, Dot, InvalidDot, LABEL_ATTRIBUTE, Version};
use minicbor::{Decode, Encode};

pub use self::chain::{Chain, Ending, Entry, Part, Repair, Write};

/// The attribute that holds a [`Label`].
pub const ATTRIBUTE: &str = LABEL_ATTRIBUTE;

/// The versioning state of a bucket in which versioning was ever enabled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Versioning {
    /// When it was first enabled. A write without a [`Label`] is a version of its own if it is later than this.
    #[n(0)]
    pub since: UnixMillis,
    /// Whether S3 writes now replace the `null` version instead of adding one.
    #[n(1)]
    pub is_suspended: bool,
}

/// What S3 clients call a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VersionId {
    /// The one version of a name that was written before versioning, or while it was suspended.
    Null,
    /// Any other version, by its identity.
    Of(Dot),
}

impl VersionId {
    /// The id of a write.
    pub const fn new(identity: Dot, is_null: bool) -> Self {
        if is_null { Self::Null } else { Self::Of(identity) }
    }
}

impl fmt::Display for VersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Null => f.write_str("null"),
            Self::Of(identity) => identity.fmt(f),
        }
    }
}

impl FromStr for VersionId {
    type Err = InvalidDot;

    fn from_str(text: &str) -> Result<Self, InvalidDot> {
        if text == "null" { Ok(Self::Null) } else { text.parse().map(Self::Of) }
    }
}

/// Whether a retention can be lifted early.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Mode {
    /// An admin can bypass it.
    #[n(0)]
    Governance,
    /// No key can bypass or shorten it.
    #[n(1)]
    Compliance,
}

/// Keeps a version until a date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Retention {
    /// Whether it can be lifted early.
    #[n(0)]
    pub mode: Mode,
    #[n(1)]
    pub until: UnixMillis,
}

/// The object lock of one version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Protection {
    /// Its retention, which may have ended.
    #[n(0)]
    pub retention: Option<Retention>,
    /// Whether it is kept until the hold is lifted.
    #[n(1)]
    pub legal_hold: bool,
}

/// The first write of a version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Birth {
    /// Its dot, which is the version's identity.
    #[n(0)]
    pub dot: Dot,
    /// Its time, which is the version's place among the others.
    #[n(1)]
    pub created_at: UnixMillis,
}

/// What a write into a versioned bucket says about itself, so that its id depends on no clock and its lock holds from
/// the moment that it exists.
///
/// Invariant: a label is never inherited. The writer removes [`ATTRIBUTE`] from whatever a client sends or a copy brings,
/// and the native API does not show it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Label {
    /// The version's first write, unless this is it.
    #[n(0)]
    pub first: Option<Birth>,
    #[n(1)]
    pub is_null: bool,
    /// The lock that it was created with.
    #[n(2)]
    pub protection: Protection,
}

impl Label {
    /// The label in a write's attributes.
    pub fn read(attributes: &Attributes) -> Option<Self> {
        minicbor::decode(attributes.get(ATTRIBUTE)?).ok()
    }

    /// The label of a new version. `asked` is the lock that its client has asked for, and `default` the bucket's retention.
    pub fn new(versioning: &Versioning, asked: Protection, default: Option<Retention>) -> Self {
        let protection = Protection { retention: asked.retention.or(default), ..asked };
        Self { first: None, is_null: versioning.is_suspended, protection }
    }

    /// Replaces the label in `attributes`, or removes it.
    ///
    /// # Errors
    /// The attributes are full.
    pub fn write(label: Option<&Self>, attributes: &mut Attributes) -> Result<(), InvalidAttribute> {
        attributes.remove(ATTRIBUTE);
        label.map_or(Ok(()), |label| attributes.insert(ATTRIBUTE, to_cbor(label)))
    }
}

/// The identity of the version that the write `dot` belongs to.
pub fn identity(dot: Dot, attributes: &Attributes) -> Dot {
    Label::read(attributes).and_then(|label| label.first).map_or(dot, |first| first.dot)
}

/// The lock that a version was created with. It applies until a record changes it.
pub fn initial_protection(attributes: &Attributes) -> Protection {
    Label::read(attributes).unwrap_or_default().protection
}

/// When a version was first written.
pub fn created_at(version: &Version) -> UnixMillis {
    let label = version.content.as_ref().and_then(|content| Label::read(&content.attributes));
    label.and_then(|label| label.first).map_or(version.created_at, |first| first.created_at)
}

/// Attributes as clients see them and as a copy of their file gets them.
pub fn without_label(mut attributes: Attributes) -> Attributes {
    attributes.remove(ATTRIBUTE);
    attributes
}

/// Whether two files are equal apart from their labels and pinned dates, as a copy and its source are.
pub fn is_same_content(one: &Content, other: &Content) -> bool {
    let bare = |content: Content| Content {
        attributes: without_label(pinned::without(&content.attributes)),
        ..content
    };
    bare(one.clone()) == bare(other.clone())
}

/// Whether both versions are files with [the same content](is_same_content).
pub fn is_copy(one: &Version, other: &Version) -> bool {
    one.content.as_ref().zip(other.content.as_ref()).is_some_and(|(one, other)| is_same_content(one, other))
}
