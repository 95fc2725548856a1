//! Versions: the writes of a name, and their causal order.
//!
//! A version is identified by its [`Dot`], and its context lists exactly the dots that it supersedes. A version survives
//! until a known version supersedes it. The head is the survivor with the greatest [`Version::stamp`] that is not a
//! tombstone. Wall-clock time only breaks ties between concurrent versions, and dates history.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};

use crate::access::CallerId;
use crate::attributes::Attributes;
use crate::chunk::ChunkId;
use crate::name::Name;
use crate::node_id::NodeId;
use crate::time::UnixMillis;

/// The most dots a context holds: a name with more survivors is refused further concurrent writes.
pub const MAX_CONTEXT: usize = 1024;

/// The flag in [`Version::count`] that lets a version's time break ties. Stored versions may lack it, so that
/// their conflicts keep their heads.
pub const DATED: u64 = 1 << 62;

/// The flag in [`Version::count`] of a move or copy that counted on the copies of an absent member. Each member adds that
/// version's references to its own chunks. Successors do not inherit the flag.
pub const DEFERRED: u64 = 1 << 61;

/// The longest content type kept, in bytes.
pub const MAX_CONTENT_TYPE_BYTES: usize = 255;

/// The attribute that makes a write an S3 version. No client sees it.
pub const LABEL_ATTRIBUTE: &str = "kepler.version";

/// One log of writes: a node and the random generation it drew at its first upload after a start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Origin {
    /// The node that writes the log.
    #[n(0)]
    pub node: NodeId,
    /// 64 random bits: two logs of one node never share them.
    #[n(1)]
    pub generation: u64,
}

/// The unique id of a version: a log and a sequence number in it, counted from 1.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct Dot {
    /// The log.
    #[n(0)]
    pub origin: Origin,
    /// The place in the log, from 1.
    #[n(1)]
    pub sequence: u64,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:016x}", self.node, self.generation)
    }
}

impl fmt::Debug for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Dot {
    /// `<node id>.<generation, hex>.<sequence>`: the version token of the HTTP API.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.origin, self.sequence)
    }
}

impl fmt::Debug for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The text is not a valid version token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid version: expected <node id>.<generation>.<sequence>, as in an ETag or the field `version`")]
pub struct InvalidDot;

impl FromStr for Dot {
    type Err = InvalidDot;

    /// Accepts the canonical form only, so that a version has one token.
    fn from_str(text: &str) -> Result<Self, InvalidDot> {
        // Node ids may hold dots, so the text is read from its end.
        let mut parts = text.rsplitn(3, '.');
        let (Some(sequence), Some(generation), Some(node)) = (parts.next(), parts.next(), parts.next())
        else {
            return Err(InvalidDot);
        };
        let dot = Self {
            origin: Origin {
                node: node.parse().map_err(|_| InvalidDot)?,
                generation: u64::from_str_radix(generation, 16).map_err(|_| InvalidDot)?,
            },
            sequence: sequence.parse().map_err(|_| InvalidDot)?,
        };
        if dot.sequence > 0 && dot.to_string() == text { Ok(dot) } else { Err(InvalidDot) }
    }
}

/// The exact dots that a version supersedes; at most [`MAX_CONTEXT`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context(BTreeSet<Dot>);

impl Context {
    /// A context of these dots, or `None` if there are more than [`MAX_CONTEXT`].
    pub fn new(dots: impl IntoIterator<Item = Dot>) -> Option<Self> {
        let dots: BTreeSet<Dot> = dots.into_iter().take(MAX_CONTEXT + 1).collect();
        (dots.len() <= MAX_CONTEXT).then_some(Self(dots))
    }

    /// Whether `dot` is superseded.
    pub fn contains(&self, dot: &Dot) -> bool {
        self.0.contains(dot)
    }

    /// The dots, in order.
    pub fn iter(&self) -> impl Iterator<Item = &Dot> {
        self.0.iter()
    }
}

impl<C> Encode<C> for Context {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        ctx: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.array(self.0.len() as u64)?;
        self.0.iter().try_for_each(|dot| dot.encode(e, ctx))
    }
}

impl<'b, C> Decode<'b, C> for Context {
    fn decode(d: &mut minicbor::Decoder<'b>, ctx: &mut C) -> Result<Self, minicbor::decode::Error> {
        let mut dots = BTreeSet::new();
        for dot in d.array_iter_with::<C, Dot>(ctx)? {
            dots.insert(dot?);
            if dots.len() > MAX_CONTEXT {
                return Err(minicbor::decode::Error::message("context has too many dots"));
            }
        }
        Ok(Self(dots))
    }
}

/// The content and metadata of a version that is not a tombstone.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Content {
    /// The root of the file's DAG: its CID.
    #[n(0)]
    pub root: ChunkId,
    /// The file's size in bytes.
    #[n(1)]
    pub size: u64,
    /// How many leaves it was cut into.
    #[n(2)]
    pub chunks: u64,
    /// The MIME type the writer gave; at most [`MAX_CONTENT_TYPE_BYTES`] of visible ASCII.
    #[n(3)]
    pub content_type: Option<String>,
    /// Further metadata from the writer.
    #[n(4)]
    pub attributes: Attributes,
}

impl Content {
    /// Content without a content type or attributes.
    pub fn new(root: ChunkId, size: u64, chunks: u64) -> Self {
        Self { root, size, chunks, content_type: None, attributes: Attributes::default() }
    }

    fn visible_attributes(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.attributes.iter().filter(|(key, _)| *key != LABEL_ATTRIBUTE)
    }
}

/// Whether a text can be kept as a [`Content::content_type`].
pub fn is_content_type(text: &str) -> bool {
    text.len() <= MAX_CONTENT_TYPE_BYTES && text.bytes().all(|b| (0x20..0x7f).contains(&b))
}

/// The other end of a move: the source in the version under the new name, and the destination in the tombstone.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Moved {
    /// The other name.
    #[n(0)]
    pub name: Name,
    /// The version there.
    #[n(1)]
    pub dot: Dot,
    /// Empty in new versions, and never read. Stored versions have it, and all replicas of a version must stay equal.
    #[n(2)]
    pub tickets: BTreeMap<NodeId, u64>,
}

impl Moved {
    /// The version `dot` under the name `name`.
    pub const fn new(name: Name, dot: Dot) -> Self {
        Self { name, dot, tickets: BTreeMap::new() }
    }
}

/// The maximum number of past versions that one write ends.
pub const MAX_ENDED: usize = 512;

/// What a version means for history. Every version has one once the cluster keeps history.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Note {
    /// An ordinary version, written while history is kept.
    #[n(0)]
    Kept,
    /// The tombstone is a delete marker with these attributes, and is a past version itself.
    #[n(1)]
    Marker(#[n(0)] Attributes),
    /// The tombstone ends the past versions with these dots; at most [`MAX_ENDED`].
    #[n(2)]
    Ends(#[n(0)] Vec<Dot>, #[n(1)] Fate),
}

/// How past versions end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Fate {
    /// By a policy. The versions can still be read until their chunks are collected.
    #[n(0)]
    Expired,
    /// On request. The versions cannot be read any more.
    #[n(1)]
    Purged,
}

/// One write of a name.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Version {
    /// The name written.
    #[n(0)]
    pub name: Name,
    /// The version's unique id.
    #[n(1)]
    pub dot: Dot,
    /// The versions that it supersedes.
    #[n(2)]
    pub context: Context,
    /// Its [depth](Version::depth), and the flags [`DATED`] and [`DEFERRED`].
    #[n(3)]
    pub count: u64,
    /// The file, or `None` in a tombstone.
    #[n(4)]
    pub content: Option<Content>,
    /// When it was written, by the writer's wall clock. History and lifecycle rules go by it.
    #[n(5)]
    pub created_at: UnixMillis,
    /// In the tombstone of a move, where the file is now.
    #[n(6)]
    pub moved: Option<Box<Moved>>,
    /// Its writer, who may purge it; `None` if the store wrote it by itself.
    #[n(7)]
    pub by: Option<CallerId>,
    /// Present since the cluster keeps history.
    #[n(8)]
    pub history: Option<Box<Note>>,
    /// The first version of the file that this one continues; see [`Version::file`].
    #[n(9)]
    pub first: Option<Box<Dot>>,
}

impl Version {
    /// The attributes of a delete marker.
    pub fn marker(&self) -> Option<&Attributes> {
        match self.history.as_deref()? {
            Note::Marker(attributes) => Some(attributes),
            Note::Kept | Note::Ends(..) => None,
        }
    }

    /// The file's identity. It stays when the file is saved, and a file that is created later under its name has another.
    pub fn file(&self) -> Dot {
        self.first.as_deref().copied().unwrap_or(self.dot)
    }

    /// 1 + the greatest depth in its context; for an unconditional write, of all survivors that its coordinator knew.
    pub const fn depth(&self) -> u64 {
        self.count & !(DATED | DEFERRED)
    }

    /// Whether its time breaks ties.
    pub const fn is_dated(&self) -> bool {
        self.count & DATED != 0
    }

    /// Whether a holder of its chunks may have missed its references.
    pub const fn has_deferred_references(&self) -> bool {
        self.count & DEFERRED != 0
    }

    /// The sort key among concurrent versions.
    pub fn stamp(&self) -> Stamp {
        Stamp { depth: self.depth(), time: self.is_dated().then_some(self.created_at), dot: self.dot }
    }

    /// Whether this version says that the name is deleted.
    pub fn is_tombstone(&self) -> bool {
        self.content.is_none()
    }

    /// Whether this is another write of `other`'s file, with the same CID, type and attributes.
    ///
    /// Records have no duplicates: each of their procedures resolves concurrent versions by itself.
    pub fn is_duplicate_of(&self, other: &Self) -> bool {
        let (Some(ours), Some(theirs)) = (&self.content, &other.content) else { return false };
        self.dot != other.dot
            && !self.name.is_system()
            && ours.root == theirs.root
            && ours.content_type == theirs.content_type
            && ours.visible_attributes().eq(theirs.visible_attributes())
    }
}

/// The rank of a version among concurrent ones. At equal depth the later one wins, so a save that failed does not hide its
/// retry when it surfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stamp {
    depth: u64,
    time: Option<UnixMillis>,
    dot: Dot,
}

/// The version that reads return: the survivor with the greatest stamp that is not a tombstone.
pub fn head<'a>(survivors: impl IntoIterator<Item = &'a Version>) -> Option<&'a Version> {
    survivors.into_iter().filter(|v| !v.is_tombstone()).max_by_key(|v| v.stamp())
}

/// The number of conflicts among the survivors of a name: none if all files among them are duplicates, and otherwise all but
/// the head. Whichever version a user then keeps, they see every one that has to go.
pub fn count_conflicts<'a>(survivors: impl IntoIterator<Item = &'a Version>) -> usize {
    let mut live = survivors.into_iter().filter(|version| !version.is_tombstone());
    let Some(first) = live.next() else { return 0 };
    let others: Vec<&Version> = live.collect();
    if others.iter().all(|other| other.is_duplicate_of(first)) { 0 } else { others.len() }
}

#[cfg(test)]
mod tests {
    use kepler_testkit::fuzz;

    use super::*;

    fn concurrent(node: &str, count: u64, millis: u64) -> Version {
        Version {
            name: "a".parse().unwrap(),
            dot: format!("{node}.0000000000000001.1").parse().unwrap(),
            context: Context::default(),
            count,
            content: Some(Content::new(ChunkId::of(crate::chunk::Codec::Raw, b""), 0, 1)),
            created_at: UnixMillis(millis),
            moved: None,
            by: None,
            history: None,
            first: None,
        }
    }

    #[test]
    fn time_breaks_only_ties_and_only_between_dated_versions() {
        for (of_a, of_z, winner, why) in [
            ((DATED | 2, 9), (DATED | 2, 5), "a", "the later one wins a tie"),
            ((DATED | 2, 5), (DATED | 2, 5), "z", "then the node id does"),
            ((DATED | 3, 5), (DATED | 2, 9), "a", "no clock outranks a further save"),
            ((2, 9), (2, 5), "z", "a conflict of an earlier release keeps its head"),
            ((DATED | 2, 9), (2, 5), "a", "a save from before the upgrade hides none from after it"),
            ((DATED | 2, 9), (3, 5), "z", "the flag adds no depth"),
            ((DEFERRED | 2, 9), (3, 5), "z", "nor does that of deferred references"),
        ] {
            let both = [concurrent("a", of_a.0, of_a.1), concurrent("z", of_z.0, of_z.1)];
            assert_eq!(head(&both).unwrap().dot.origin.node.as_str(), winner, "{why}");
        }
    }

    #[test]
    fn versions_conflict_only_if_a_client_can_tell_them_apart() {
        let with = |node, change: fn(&mut Content)| {
            let mut version = concurrent(node, 1, 1);
            change(version.content.as_mut().unwrap());
            version
        };
        let equal = [with("a", |_| ()), with("b", |it| it.attributes.insert(LABEL_ATTRIBUTE, "1").unwrap())];
        let tombstone = Version { content: None, ..concurrent("c", 1, 1) };
        assert_eq!(count_conflicts(equal.iter().chain([&tombstone])), 0);
        for other in [
            with("c", |it| it.root = ChunkId::LEAST),
            with("c", |it| it.content_type = Some("text/plain".to_owned())),
            with("c", |it| it.attributes.insert("mode", "600").unwrap()),
        ] {
            assert_eq!(count_conflicts(equal.iter().chain([&other])), 2, "{other:?}");
        }
        let records = equal.map(|version| Version { name: Name::system("locks/a").unwrap(), ..version });
        assert_eq!(count_conflicts(&records), 1);
    }

    #[test]
    fn version_tokens_have_one_spelling() {
        let token = "eu.node-a.00000000000000ff.12";
        let dot: Dot = token.parse().unwrap();
        assert_eq!(dot.origin.node.as_str(), "eu.node-a");
        assert_eq!((dot.origin.generation, dot.sequence), (255, 12));
        assert_eq!(dot.to_string(), token);
        for bad in [
            "",
            "a.1",
            "a.ff.1",
            "a.00000000000000FF.1",
            "a.00000000000000ff.01",
            "a.00000000000000ff.0",
            "A.00000000000000ff.1",
        ] {
            assert_eq!(bad.parse::<Dot>(), Err(InvalidDot), "{bad}");
        }
    }

    #[test]
    fn no_text_makes_the_parser_of_version_tokens_panic_or_take_two_spellings() {
        let tokens = ["eu.node-a.00000000000000ff.12", "a.ffffffffffffffff.18446744073709551615"];
        fuzz::bears_anything(&tokens.map(Vec::from), 1 << 14, 5_000, |bytes| {
            let text = String::from_utf8_lossy(bytes);
            if let Ok(dot) = text.parse::<Dot>() {
                assert_eq!(dot.to_string(), text);
            }
        });
    }
}
