//! The requests and responses between catalogs, and their limits on the wire.
//!
//! They travel inside `kepler_members::replica::Request` and `Response`. The sender keeps each message within 1 MiB.
//! Unknown fields are ignored. Decoding validates every count that is used later.

use minicbor::{Decode, Encode};

mod exchange;

pub use exchange::{
    Audit, Check, CheckPast, Claim, Compare, CompareResponse, Cursor, Division, MAX_CHECKED, MAX_COMPARED,
    MAX_RANGES, NamePart, Page, PastChecked, Pull, Range, Recall, RecallResponse, Review, ReviewResponse,
    Sync, SyncResponse, Testimony,
};
use kepler_types::name::Name;
use kepler_types::planted::Bug;
use kepler_types::version::{Dot, MAX_CONTEXT, MAX_ENDED, Moved, Note, Version, is_content_type};

use crate::history::{MAX_ENDS, PastVersion};
use crate::seen::{Seen, SeenSet};

/// The greatest valid sequence number. No real log gets that long.
const MAX_SEQUENCE: u64 = 1 << 53;

/// The most requests that share a message.
pub const MAX_BATCH: usize = 512;

/// A request from one catalog to another.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Request {
    /// Which versions of a name survive?
    #[n(0)]
    Read(#[n(0)] ReadRequest),
    /// Keep these versions. With a roster number the answer is an acknowledgement that counts.
    #[n(1)]
    Push(#[n(0)] Push),
    /// Reserve a name for a conditional write.
    #[n(2)]
    Reserve(#[n(0)] Reserve),
    /// Exchange the reservation for the version.
    #[n(3)]
    Vote(#[n(0)] Vote),
    #[n(4)]
    Release(#[n(0)] Release),
    /// Send a page of what I have not seen.
    #[n(5)]
    Pull(#[n(0)] Pull),
    /// Keep these versions and pass them on.
    #[n(6)]
    Relay(#[n(0)] Relay),
    /// Which of my survivors do you know to be superseded?
    #[n(7)]
    Check(#[n(0)] Check),
    /// Where do we differ in what we have seen?
    #[n(8)]
    Compare(#[n(0)] Compare),
    /// Do you hold the same live versions of these names?
    #[n(9)]
    Audit(#[n(0)] Audit),
    /// Which live versions do you hold of these names?
    #[n(10)]
    Recall(#[n(0)] Recall),
    /// Which of these versions survive, and which are superseded?
    #[n(11)]
    Testify(#[n(0)] Check),
    /// Send your own writes, and those of silent members.
    #[n(12)]
    Sync(#[n(0)] Sync),
    /// Which of my past versions have ended?
    #[n(13)]
    CheckPast(#[n(0)] CheckPast),
    /// Do you hold the same past versions in this range?
    #[n(14)]
    Review(#[n(0)] Review),
}

/// Reads a name.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct ReadRequest {
    /// The sender's roster.
    #[n(0)]
    pub roster: u64,
    #[n(1)]
    pub name: Name,
    /// The sender's survivors, which the response need not include.
    #[n(2)]
    pub known: Vec<Dot>,
    /// Read repair: the survivors that the replica was found to lack, and the targets of the moves among them.
    #[n(3)]
    pub offers: Vec<Version>,
}

/// Offers versions.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Push {
    /// The roster over which acknowledgements are counted; absent where none is counted.
    #[n(0)]
    pub roster: Option<u64>,
    #[n(1)]
    pub versions: Vec<Version>,
}

/// The state of a name that a conditional write requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Base {
    /// This version survives.
    #[n(0)]
    Version(#[n(0)] Dot),
    /// No live version.
    #[n(1)]
    Absent,
    /// Anything: only the other name of a move is reserved.
    #[n(2)]
    Any,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Reserve {
    /// The sender's roster.
    #[n(0)]
    pub roster: u64,
    #[n(1)]
    pub name: Name,
    /// The attempt: the dot that the version will have.
    #[n(2)]
    pub attempt: Dot,
    /// The required state of the name.
    #[n(3)]
    pub base: Base,
    /// The base versions, for a replica that missed them.
    #[n(4)]
    pub offers: Vec<Version>,
    /// The source of a move, which is reserved together with the name.
    #[n(5)]
    pub moved: Option<Box<Moved>>,
}

impl Reserve {
    /// The names to reserve, each with its required state.
    pub fn bases(&self) -> impl Iterator<Item = (&Name, Base)> {
        let moved = self.moved.iter().map(|moved| (&moved.name, Base::Version(moved.dot)));
        (self.base != Base::Any).then_some((&self.name, self.base)).into_iter().chain(moved)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Vote {
    /// The sender's roster.
    #[n(0)]
    pub roster: u64,
    /// The version; its dot is the attempt.
    #[n(1)]
    pub version: Version,
    /// In a move, the tombstone of the old name.
    #[n(2)]
    pub ended: Option<Box<Version>>,
}

impl Vote {
    /// The versions under vote. They are stored together or not at all.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        let is_late = Bug::TombstoneEarly.is_planted() && self.ended.is_some();
        Some(&self.version).filter(|_| !is_late).into_iter().chain(self.ended.as_deref())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Release {
    #[n(0)]
    pub name: Name,
    #[n(1)]
    pub attempt: Dot,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Relay {
    #[n(0)]
    pub versions: Vec<Version>,
    /// The receiver passes them to the members after it, in the circle of node ids, up to this one.
    #[n(1)]
    pub until: kepler_types::node_id::NodeId,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Response {
    #[n(0)]
    Read(#[n(0)] Survivors),
    /// To [`Request::Push`]: the versions are durable, except the refused ones.
    #[n(1)]
    Pushed(#[n(0)] PushResponse),
    /// The name is reserved for the attempt.
    #[n(2)]
    Reserved,
    /// Another attempt holds the reservation.
    #[n(3)]
    Held,
    /// The base version does not survive here. Carries the actual survivors.
    #[n(4)]
    Gone(#[n(0)] Survivors),
    /// The reservation was exchanged for the version, now or before.
    #[n(5)]
    Voted,
    /// The attempt has no valid reservation. The version is stored, but without a vote.
    #[n(6)]
    Unvoted,
    /// The request succeeded without a result.
    #[n(7)]
    Done,
    /// To [`Request::Pull`].
    #[n(8)]
    Page(#[n(0)] Page),
    /// The replica is not ready, and does not count toward a quorum.
    #[n(9)]
    NotReady(#[n(0)] String),
    /// The requester's roster is older than the replica's, which is given.
    #[n(10)]
    Behind(#[n(0)] u64),
    /// The requester's roster is newer than the replica's, which is given.
    #[n(11)]
    Ahead(#[n(0)] u64),
    /// The request is invalid, or a version has a known dot with other content.
    #[n(12)]
    Invalid(#[n(0)] String),
    /// To [`Request::Check`]: the dots that are superseded here, unless a page can bring their successors.
    #[n(13)]
    Superseded(#[n(0)] Vec<Dot>),
    #[n(14)]
    Compared(#[n(0)] CompareResponse),
    /// To [`Request::Audit`]: the ranges that differ, by their places in the request.
    #[n(15)]
    Audited(#[n(0)] Vec<u8>),
    #[n(16)]
    Recalled(#[n(0)] RecallResponse),
    #[n(17)]
    Testified(#[n(0)] Testimony),
    #[n(18)]
    Synced(#[n(0)] SyncResponse),
    /// As [`Response::Reserved`]. 0.6.0 answers a move with it.
    #[n(19)]
    Ticket(#[n(0)] u64),
    #[n(20)]
    PastChecked(#[n(0)] PastChecked),
    /// To [`Request::Review`], if the past versions differ.
    #[n(21)]
    Reviewed(#[n(0)] ReviewResponse),
}

/// The survivors of a name on one replica.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Survivors {
    /// All published survivors.
    #[n(0)]
    pub holds: Vec<Dot>,
    /// The survivors that the requester did not list as known, as many as fit.
    #[n(1)]
    pub versions: Vec<Version>,
    /// The dots that the requester listed and that are superseded here.
    #[n(2)]
    pub superseded: Vec<Dot>,
    /// The files that were moved away, under their new names.
    #[n(3)]
    pub targets: Option<Vec<Version>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct PushResponse {
    /// Versions whose dots are known with other content.
    #[n(0)]
    pub refused: Vec<Dot>,
}

/// The most encoded bytes of versions in one message. It leaves room for the lists of dots.
const VERSION_BYTES: usize = 512 << 10;

/// How many bytes a value takes on the wire.
pub fn encoded_len(value: &impl Encode<()>) -> usize {
    minicbor::to_vec(value).expect("writing to memory cannot fail").len()
}

/// As many of these versions or past versions as one message carries.
pub(crate) fn cut_to_size<T: Encode<()>>(versions: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut room = VERSION_BYTES;
    let fits = |version: &T| {
        let left = room.checked_sub(encoded_len(version));
        room = left.unwrap_or(0);
        left.is_some()
    };
    versions.into_iter().take_while(fits).collect()
}

/// Whether a received version is well-formed.
pub(crate) fn is_plausible(version: &Version) -> bool {
    let content_type = version.content.as_ref().and_then(|content| content.content_type.as_ref());
    is_drawn(&version.dot)
        && version.moved.as_ref().is_none_or(|moved| {
            version.is_tombstone() && is_drawn(&moved.dot) && moved.tickets.len() <= MAX_CONTEXT
        })
        && version.count > 0
        && !version.context.contains(&version.dot)
        && version.context.iter().all(is_drawn)
        && content_type.is_none_or(|text| is_content_type(text))
        && match version.history.as_deref() {
            None | Some(Note::Kept) => true,
            Some(Note::Marker(_)) => version.is_tombstone() && !version.name.is_system(),
            Some(Note::Ends(dots, _)) => {
                version.is_tombstone()
                    && version.name.is_system()
                    && dots.len() <= MAX_ENDED
                    && dots.iter().all(is_drawn)
            }
        }
}

fn is_plausible_past_version(PastVersion { version, ends }: &PastVersion) -> bool {
    let has_ends = match version.content {
        Some(_) => (1..=MAX_ENDS).contains(&ends.len()),
        None => ends.is_empty() && version.marker().is_some(),
    };
    has_ends && is_plausible(version) && !version.name.is_system()
}

fn is_drawn(dot: &Dot) -> bool {
    (1..=MAX_SEQUENCE).contains(&dot.sequence)
}

/// The same sets in canonical form, or `None` if a number is out of bounds.
fn normal(seen: &Seen) -> Option<Seen> {
    let mut normal = Seen::default();
    for (origin, wire) in seen.iter() {
        let is_off = |(first, last)| first == 0 || first > last || last > MAX_SEQUENCE;
        if wire.prefix() > MAX_SEQUENCE || wire.runs().any(is_off) {
            return None;
        }
        let mut set = SeenSet::default();
        set.union(wire);
        normal.set_origin(*origin, set);
    }
    Some(normal)
}

impl Request {
    /// Whether it belongs to the read or write of one name. Such requests may share a message.
    pub const fn is_batchable(&self) -> bool {
        matches!(self, Self::Read(_) | Self::Reserve(_)) || self.outlives_its_sender()
    }

    /// Whether it brings a version or ends a reservation, which is of use after the sender has given up.
    pub const fn outlives_its_sender(&self) -> bool {
        matches!(self, Self::Push(_) | Self::Relay(_) | Self::Vote(_) | Self::Release(_))
    }

    /// Whether answering it usually writes nothing.
    pub const fn only_reads(&self) -> bool {
        matches!(self, Self::Read(_) | Self::Sync(_))
    }

    /// Validates a decoded request.
    pub fn checked(mut self) -> Result<Self, &'static str> {
        let versions: &[Version] = match &mut self {
            Self::Vote(vote) if !vote.versions().all(is_plausible) => return Err("implausible version"),
            Self::Read(ReadRequest { offers, .. }) | Self::Reserve(Reserve { offers, .. }) => offers,
            Self::Push(Push { versions, .. }) | Self::Relay(Relay { versions, .. }) => versions,
            Self::Pull(pull) => {
                pull.wanted = normal(&pull.wanted).ok_or("implausible seen")?;
                &[]
            }
            Self::Sync(sync) => {
                sync.known = normal(&sync.known).ok_or("implausible seen")?;
                &[]
            }
            Self::Compare(compare) if !compare.is_plausible() => return Err("implausible buckets"),
            Self::Audit(audit) if !(1..=MAX_RANGES).contains(&audit.ranges.len()) => {
                return Err("implausible ranges");
            }
            Self::Vote(_)
            | Self::Release(_)
            | Self::Check(_)
            | Self::Compare(_)
            | Self::Audit(_)
            | Self::Recall(_)
            | Self::CheckPast(_)
            | Self::Review(_)
            | Self::Testify(_) => &[],
        };
        if versions.iter().all(is_plausible) { Ok(self) } else { Err("implausible version") }
    }
}

impl Response {
    /// Validates a decoded response.
    pub fn checked(mut self) -> Result<Self, &'static str> {
        let plausible = match &mut self {
            Self::Read(answer) | Self::Gone(answer) => {
                answer.versions.iter().chain(answer.targets.iter().flatten()).all(is_plausible)
            }
            Self::Recalled(recalled) => recalled.names.iter().all(NamePart::is_plausible),
            Self::Compared(compared) => {
                compared.seen = normal(&compared.seen).ok_or("implausible seen")?;
                compared.is_plausible()
            }
            Self::Synced(SyncResponse { seen, page }) => {
                *seen = normal(seen).ok_or("implausible seen")?;
                page.is_plausible()
            }
            Self::Page(page) => page.is_plausible(),
            Self::PastChecked(PastChecked { past_versions, .. })
            | Self::Reviewed(ReviewResponse { past_versions, .. }) => {
                past_versions.iter().all(is_plausible_past_version)
            }
            _ => true,
        };
        if plausible { Ok(self) } else { Err("implausible version") }
    }
}
