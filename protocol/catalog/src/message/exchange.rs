//! The messages of anti-entropy: comparisons of seen dots, pages of names, and the fingerprints of audits.

use std::collections::BTreeSet;

use kepler_types::identity::DatabaseId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::version::{Dot, Version};
use minicbor::{Decode, Encode};

use super::{is_drawn, is_plausible, is_plausible_past_version};
use crate::census::{Bucket, SPLIT};
use crate::history::PastVersion;
use crate::seen::Seen;
use crate::storage::Stub;

/// Compares what two nodes have seen, bucket by bucket.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Compare {
    /// The fingerprints of the requester's buckets, ordered and disjoint. At most [`MAX_COMPARED`].
    #[n(0)]
    pub buckets: Vec<Claim>,
}

/// The most buckets in one [`Compare`].
pub const MAX_COMPARED: usize = 2048;

/// The fingerprint of one bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Claim {
    #[n(0)]
    pub bucket: Bucket,
    /// [`Fingerprint::short`](crate::census::Fingerprint::short) of its origins.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub digest: [u8; 8],
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct CompareResponse {
    /// The sender's present database.
    #[n(0)]
    pub database: Option<DatabaseId>,
    /// How many leading buckets of the request are answered; the rest did not fit. Those not listed below are equal.
    #[n(1)]
    pub answered: u32,
    /// The large buckets that differ, with the fingerprints of their children.
    #[n(2)]
    pub splits: Vec<Division>,
    /// The small buckets that differ. The sender's origins in them are in `seen`.
    #[n(3)]
    pub listed: Vec<Bucket>,
    /// The sender's seen sets in the listed buckets.
    #[n(4)]
    pub seen: Seen,
}

/// The sender's fingerprints of a bucket's children.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Division {
    #[n(0)]
    pub bucket: Bucket,
    /// Eight bytes for each of its [`SPLIT`] parts, in order.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub digests: Vec<u8>,
}

impl Compare {
    pub(super) fn is_plausible(&self) -> bool {
        let apart = |pair: &[Claim]| pair[0].bucket.is_before(pair[1].bucket);
        self.buckets.len() <= MAX_COMPARED
            && self.buckets.iter().all(|claim| claim.bucket.is_valid())
            && self.buckets.windows(2).all(apart)
    }
}

impl CompareResponse {
    pub(super) fn is_plausible(&self) -> bool {
        self.splits.iter().all(|split| split.bucket.is_divisible() && split.digests.len() == 8 * SPLIT)
            && self.splits.iter().map(|split| &split.bucket).chain(&self.listed).all(|b| b.is_valid())
    }
}

/// Where a page ended. Closed dots come before all names.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Cursor {
    /// After this closed dot.
    #[n(0)]
    Closed(#[n(0)] Dot),
    /// After this name; all closed dots were sent.
    #[n(1)]
    Name(#[n(0)] Name),
    /// Within this name, after the stub or past version with this dot, or at the first one.
    #[n(2)]
    Within(#[n(0)] Name, #[n(1)] Option<Dot>),
}

impl Cursor {
    /// The last name that was sent, whole or in part.
    pub(crate) const fn name(&self) -> Option<&Name> {
        match self {
            Self::Closed(_) => None,
            Self::Name(name) | Self::Within(name, _) => Some(name),
        }
    }
}

/// Asks for a page.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Pull {
    /// The requester's seen sets of the origins in which the peer is ahead. Only these origins select names.
    #[n(0)]
    pub wanted: Seen,
    /// The end of the previous page.
    #[n(1)]
    pub after: Option<Cursor>,
}

/// Asks what a member has seen of its own writes, before a listing.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Sync {
    /// The requester's seen sets of those writes.
    #[n(0)]
    pub known: Seen,
    /// Silent members whose writes are requested too.
    #[n(1)]
    pub of: BTreeSet<NodeId>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct SyncResponse {
    /// The sender's seen sets of the origins in which it is ahead.
    #[n(0)]
    pub seen: Seen,
    /// The first page of the missing versions. Further pages are pulled.
    #[n(1)]
    pub page: Page,
}

/// Asks which of these versions are superseded.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Check {
    /// The requester's survivors; at most [`MAX_CHECKED`].
    #[n(0)]
    pub dots: Vec<Dot>,
}

/// The most dots in one [`Check`].
pub const MAX_CHECKED: usize = 4096;

/// A name in a page.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct NamePart {
    #[n(0)]
    pub name: Name,
    /// All of the sender's published survivors.
    #[n(1)]
    pub holds: Vec<Dot>,
    /// Those that the receiver is not known to have.
    #[n(2)]
    pub versions: Vec<Version>,
    /// All of the sender's stubs.
    #[n(3)]
    pub stubs: Vec<Stub>,
    /// Whether no part of this name follows.
    #[n(4)]
    pub last: bool,
    /// The tombstones among the versions of `stubs`, if there are any.
    #[n(5)]
    pub tombstones: Option<Vec<Version>>,
    /// The past versions that the receiver may lack, or whose end it may not know, by dot.
    #[n(6)]
    pub past: Option<Vec<PastVersion>>,
    /// The files that were moved away, under their new names.
    #[n(7)]
    pub targets: Option<Vec<Version>>,
}

/// A page of names.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Page {
    /// The sender's present database.
    #[n(0)]
    pub database: Option<DatabaseId>,
    /// Closed dots that the receiver has not seen.
    #[n(1)]
    pub closed: Vec<Dot>,
    /// Names, in order.
    #[n(2)]
    pub names: Vec<NamePart>,
    /// The cursor of the next page; absent on the last page.
    #[n(3)]
    pub next: Option<Cursor>,
    /// Whether the sender's database is intact. Only then may the page cause survivors to be dropped.
    #[n(4)]
    pub ready: bool,
    /// `Some(true)` if the sender keeps history.
    #[n(5)]
    pub history: Option<bool>,
}

impl Page {
    pub(super) fn is_plausible(&self) -> bool {
        self.closed.iter().all(is_drawn) && self.names.iter().all(NamePart::is_plausible)
    }
}

impl NamePart {
    /// A name's only part, without stubs.
    pub const fn new(name: Name, holds: Vec<Dot>, versions: Vec<Version>) -> Self {
        Self {
            name,
            holds,
            versions,
            stubs: Vec::new(),
            last: true,
            tombstones: None,
            past: None,
            targets: None,
        }
    }

    pub(super) fn is_plausible(&self) -> bool {
        self.versions.iter().all(|v| is_plausible(v) && v.name == self.name)
            && self
                .tombstones
                .iter()
                .flatten()
                .all(|v| is_plausible(v) && v.name == self.name && v.is_tombstone())
            && self.past.iter().flatten().all(|r| is_plausible_past_version(r) && r.version.name == self.name)
            && self.targets.iter().flatten().all(is_plausible)
            && self.stubs.iter().all(|s| is_drawn(&s.dot) && s.name.as_ref() == Some(&self.name))
    }
}

/// The most ranges in one [`Audit`].
pub const MAX_RANGES: usize = 16;

/// Compares live versions, range of names by range of names.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Audit {
    /// Hashed with every version, so that an attacker cannot prepare colliding sets.
    #[n(0)]
    pub salt: u64,
    /// The digest of the requester's seen dots. Only a member with the same digest compares.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub seen: [u8; 16],
    /// The first range begins after this name, or with the first.
    #[n(2)]
    pub after: Option<Name>,
    /// The ranges, one after the other; 1 to [`MAX_RANGES`].
    #[n(3)]
    pub ranges: Vec<Range>,
}

/// The fingerprint of the requester's live versions up to a name.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Range {
    /// The last name of the range; absent if the range is unbounded.
    #[n(0)]
    pub until: Option<Name>,
    /// [`Fingerprint::digest`](crate::census::Fingerprint::digest) of it.
    #[cbor(n(1), with = "minicbor::bytes")]
    pub digest: [u8; 16],
}

/// Asks for the names of a range that differ.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Recall {
    /// The range begins after this name.
    #[n(0)]
    pub after: Option<Name>,
    /// Its last name.
    #[n(1)]
    pub until: Option<Name>,
    /// The requester's live versions in the range.
    #[n(2)]
    pub holds: Vec<Dot>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct RecallResponse {
    /// The names with live versions that the requester did not list.
    #[n(0)]
    pub names: Vec<NamePart>,
    /// The listed versions that the sender has seen and does not hold.
    #[n(1)]
    pub gone: Vec<Dot>,
    /// If the response was truncated, the name to continue after.
    #[n(2)]
    pub next: Option<Name>,
}

/// The state of the requested versions on one member.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Testimony {
    /// The versions that survive there.
    #[n(0)]
    pub held: Vec<Dot>,
    /// The versions that are superseded there.
    #[n(1)]
    pub gone: Vec<Dot>,
}

/// Asks about past versions, for a node that may have missed their endings.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct CheckPast {
    /// The requester's past versions; at most [`MAX_CHECKED`].
    #[n(0)]
    pub dots: Vec<Dot>,
    /// Those of them whose end is an estimate.
    #[n(1)]
    pub estimated: Vec<Dot>,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct PastChecked {
    /// The dots that the sender has seen and holds neither as a survivor nor as a past version.
    #[n(0)]
    pub ended: Vec<Dot>,
    /// The sender's past versions for the estimated ones, as many as fit.
    #[n(1)]
    pub past_versions: Vec<PastVersion>,
}

/// Compares the past versions in a range of dots.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Review {
    /// The digest of the requester's seen dots. Only a member with the same digest compares.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub seen: [u8; 16],
    /// The range begins after this dot, or with the first.
    #[n(1)]
    pub after: Option<Dot>,
    /// Its last dot; absent if it is open.
    #[n(2)]
    pub until: Option<Dot>,
    /// The fingerprint of the requester's past versions in the range.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub digest: [u8; 16],
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ReviewResponse {
    /// The sender's past versions in the range, by dot.
    #[n(0)]
    pub past_versions: Vec<PastVersion>,
    /// If not all of them fitted, the dot up to which they are complete.
    #[n(1)]
    pub cut: Option<Dot>,
}
