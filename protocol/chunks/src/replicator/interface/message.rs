//! The requests and replies between replicators, and their limits on the wire.
//!
//! An encoded message is at most [`MAX_MESSAGE_BYTES`]. Fields that a reader does not know are
//! ignored. Decoding checks every count, so a decoded message is safe to act upon.

use std::time::Duration;

use kepler_types::chunk::ChunkId;
use kepler_types::version::Dot;
use kepler_types::wire::Message;
use minicbor::{Decode, Encode};

pub use super::holding::Item;
use super::holding::{Fingerprint, MAX_DEPTH, Prefix};
use crate::coding::stripe::{HeldPiece, MAX_PIECES};
use crate::replicator::rules::PROMISE;

/// The longest encoded question or answer: [`MAX_DOTS`] dots of the longest node ids fit.
pub const MAX_MESSAGE_BYTES: usize = 512 << 10;

pub const MAX_CHUNKS: usize = 1024;

/// The most references in one question; a chunk with more is vouched for in several.
pub const MAX_DOTS: usize = 4096;

pub const MAX_FINGERPRINTS: usize = 1024;

/// What one replicator asks of another.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Question {
    /// Compares fingerprints of the chunks that both nodes own.
    #[n(0)]
    Compare(#[n(0)] Compare),
    /// Asks which of these chunks the receiver holds.
    #[n(1)]
    Held(#[n(0)] HeldQuestion),
    /// Adopt these references, and promise to keep the chunk.
    #[n(2)]
    Vouch(#[n(0)] Vouch),
    /// The same for each of these chunks, at most [`MAX_CHUNKS`] with [`MAX_DOTS`] references together.
    #[n(3)]
    VouchAll(#[n(0)] Vec<Vouch>),
    /// Asks for the pieces held of at most [`MAX_CHUNKS`] chunks.
    #[n(4)]
    Pieces(#[n(0)] Vec<ChunkId>),
    /// Asks the receiver to survey and repair the stripe of this piece soon.
    #[n(5)]
    Review(#[n(0)] ChunkId),
    /// As [`Question::Vouch`], for a shard held in place of a full owner.
    #[n(6)]
    VouchAsStandIn(#[n(0)] Vouch),
    /// As [`Question::Vouch`], for a shard that the leaving sender hands off.
    #[n(7)]
    VouchAsHeir(#[n(0)] Vouch),
    /// Asks the receiver to rebuild a shard that has a valid checksum but wrong content.
    #[n(8)]
    Rebuild(#[n(0)] ChunkId),
}

/// Compares what two nodes hold of the chunks that both should hold.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Compare {
    /// The requester's fingerprints; at most [`MAX_FINGERPRINTS`].
    #[n(0)]
    pub ranges: Vec<Range>,
}

/// A key prefix with the requester's fingerprint for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Range {
    /// The key prefix.
    #[n(0)]
    pub prefix: Prefix,
    /// The fingerprint of the requester's chunks under the prefix.
    #[n(1)]
    pub fingerprint: Fingerprint,
}

/// An inventory query for specific chunks.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct HeldQuestion {
    /// At most [`MAX_CHUNKS`].
    #[n(0)]
    pub chunks: Vec<Item>,
}

/// The items of a query that only checks whether the chunks exist.
pub(crate) fn without_references(chunks: &[ChunkId]) -> Vec<Item> {
    chunks.iter().map(|chunk| Item { chunk: *chunk, references: 0 }).collect()
}

/// Asks for a promise.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct Vouch {
    #[n(0)]
    pub chunk: ChunkId,
    /// The requester's references, which the receiver adopts. At most [`MAX_DOTS`].
    #[n(1)]
    pub dots: Vec<Dot>,
    /// The length of the promise, if it is shorter than [`PROMISE`].
    #[n(2)]
    seconds: Option<u64>,
}

impl Vouch {
    /// Asks to keep `chunk` for `period`, in whole seconds.
    pub fn new(chunk: ChunkId, dots: Vec<Dot>, period: Duration) -> Self {
        debug_assert!(period <= PROMISE, "no owner keeps a chunk for {period:?}");
        let seconds = (period < PROMISE).then_some(period.as_secs());
        Self { chunk, dots, seconds }
    }

    /// For how long the chunk is to be kept.
    pub fn period(&self) -> Duration {
        self.seconds.map_or(PROMISE, Duration::from_secs).min(PROMISE)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Answer {
    /// To [`Question::Compare`]: the ranges in which something differs.
    #[n(0)]
    Differ(#[n(0)] Vec<Prefix>),
    /// To [`Question::Compare`] or [`Question::Pieces`]: this node cannot answer yet, so retry later.
    #[n(1)]
    Later,
    /// To [`Question::Held`]: one for each chunk, in the order asked.
    #[n(2)]
    Holds(#[n(0)] Vec<Holds>),
    /// To [`Question::Vouch`], [`Question::VouchAsStandIn`] or [`Question::VouchAsHeir`]: whether it promises to keep its copy.
    #[n(3)]
    Vouched(#[n(0)] bool),
    /// To [`Question::VouchAll`]: the same for each chunk, in the order asked.
    #[n(4)]
    VouchedAll(#[n(0)] Vec<bool>),
    #[n(5)]
    Pieces(#[n(0)] StripeReport),
    /// To [`Question::Review`] or [`Question::Rebuild`].
    #[n(6)]
    Noted,
}

/// What a node holds of the stripes that it was asked about.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct StripeReport {
    /// For each chunk, in the order asked, its pieces that have their bytes and are not marked gone.
    #[n(0)]
    pub pieces: Vec<Vec<HeldPiece>>,
    /// Whether the node has no room for another piece.
    #[n(1)]
    pub is_full: bool,
    /// Whether the node waits for one of its disks, which may have the pieces that it lacks, and takes none meanwhile.
    #[n(7)]
    pub awaits_disk: Option<bool>,
}

/// A node's state of one chunk in an inventory query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Holds {
    /// The node has the chunk with the same references.
    #[n(0)]
    Same,
    /// The node has the chunk with different references.
    #[n(1)]
    Other,
    /// The node lacks the chunk, and owns it according to its own rings.
    #[n(2)]
    Lacks,
    /// The node lacks the chunk, and does not own it according to its own rings.
    #[n(3)]
    NotMine,
}

impl Question {
    /// Whether the request is expensive enough for the receiver that it must yield to clients.
    pub fn is_work(&self) -> bool {
        match self {
            Self::Held(held) => !held.chunks.is_empty(),
            Self::VouchAll(_) => true,
            Self::Pieces(chunks) => chunks.len() > 1,
            Self::Compare(_)
            | Self::Vouch(_)
            | Self::VouchAsStandIn(_)
            | Self::VouchAsHeir(_)
            | Self::Review(_)
            | Self::Rebuild(_) => false,
        }
    }
}

impl Message for Question {
    const LONGEST: usize = MAX_MESSAGE_BYTES;

    fn checked(self) -> Result<Self, &'static str> {
        let valid = |vouch: &Vouch| vouch.dots.iter().all(|dot| dot.sequence > 0);
        let bounded = match &self {
            Self::Compare(compare) => {
                compare.ranges.len() <= MAX_FINGERPRINTS
                    && compare.ranges.iter().all(|range| range.prefix.depth <= MAX_DEPTH)
            }
            Self::Held(held) => held.chunks.len() <= MAX_CHUNKS,
            Self::Pieces(chunks) => chunks.len() <= MAX_CHUNKS,
            Self::Review(_) | Self::Rebuild(_) => true,
            Self::Vouch(vouch) | Self::VouchAsStandIn(vouch) | Self::VouchAsHeir(vouch) => {
                vouch.dots.len() <= MAX_DOTS && valid(vouch)
            }
            Self::VouchAll(all) => {
                all.len() <= MAX_CHUNKS
                    && all.iter().map(|vouch| vouch.dots.len()).sum::<usize>() <= MAX_DOTS
                    && all.iter().all(valid)
            }
        };
        if bounded { Ok(self) } else { Err("the request is too large") }
    }
}

impl Message for Answer {
    const LONGEST: usize = MAX_MESSAGE_BYTES;

    fn checked(self) -> Result<Self, &'static str> {
        let bounded = match &self {
            Self::Differ(prefixes) => {
                prefixes.len() <= MAX_FINGERPRINTS && prefixes.iter().all(|prefix| prefix.depth <= MAX_DEPTH)
            }
            Self::Holds(holds) => holds.len() <= MAX_CHUNKS,
            Self::VouchedAll(vouched) => vouched.len() <= MAX_CHUNKS,
            Self::Pieces(StripeReport { pieces: all, .. }) => {
                all.len() <= MAX_CHUNKS && all.iter().all(|pieces| pieces.len() <= MAX_PIECES)
            }
            Self::Later | Self::Vouched(_) | Self::Noted => true,
        };
        if bounded { Ok(self) } else { Err("the response is too large") }
    }
}

#[cfg(test)]
mod tests {
    use kepler_testkit::fuzz;
    use kepler_types::chunk::Codec;
    use kepler_types::shard::Scheme;
    use kepler_types::version::Origin;

    use super::*;

    fn question(bytes: &[u8]) -> Option<Question> {
        Question::from_bytes(bytes).ok()
    }

    fn answer(bytes: &[u8]) -> Option<Answer> {
        Answer::from_bytes(bytes).ok()
    }

    /// One of each kind.
    fn examples() -> (Vec<Vec<u8>>, Vec<Vec<u8>>) {
        let chunk = ChunkId::of(Codec::Raw, b"a");
        let dot = Dot { origin: Origin { node: "eu.a".parse().unwrap(), generation: 7 }, sequence: 3 };
        let prefix = Prefix::of(u64::MAX, MAX_DEPTH);
        let fingerprint = Fingerprint::default();
        let shard = Scheme::FourPlusTwo.shard(5);
        let questions = [
            Question::Compare(Compare { ranges: vec![Range { prefix: Prefix::ROOT, fingerprint }] }),
            Question::Held(HeldQuestion { chunks: vec![Item { chunk, references: u64::MAX }] }),
            Question::Vouch(Vouch::new(chunk, vec![dot, dot], PROMISE)),
            Question::VouchAll(vec![
                Vouch::new(chunk, vec![dot], PROMISE),
                Vouch::new(chunk, vec![], PROMISE),
            ]),
            Question::Pieces(vec![chunk]),
            Question::Review(chunk.piece(shard)),
            Question::VouchAsStandIn(Vouch::new(chunk.piece(shard), vec![dot], PROMISE)),
            Question::VouchAsHeir(Vouch::new(chunk.piece(shard), vec![dot], PROMISE)),
        ];
        let answers = [
            Answer::Differ(vec![Prefix::ROOT, prefix]),
            Answer::Later,
            Answer::Holds(vec![Holds::Same, Holds::Other, Holds::Lacks, Holds::NotMine]),
            Answer::Vouched(true),
            Answer::VouchedAll(vec![true, false]),
            Answer::Pieces(StripeReport {
                pieces: vec![
                    vec![
                        HeldPiece { shard: None, references: 0, kept: false },
                        HeldPiece { shard, references: 7, kept: true },
                    ],
                    vec![],
                ],
                is_full: true,
                awaits_disk: Some(true),
            }),
            Answer::Noted,
        ];
        (questions.map(|q| q.to_bytes()).into(), answers.map(|a| a.to_bytes()).into())
    }

    #[test]
    fn no_bytes_make_a_replicators_parsers_panic_or_linger() {
        let (questions, answers) = examples();
        let both = [questions.clone(), answers.clone()].concat();
        fuzz::bears_anything(&both, MAX_MESSAGE_BYTES + 1, 2_000, |bytes| (question(bytes), answer(bytes)));
        fuzz::is_quick_with_much(&questions, MAX_MESSAGE_BYTES, question);
        fuzz::is_quick_with_much(&answers, MAX_MESSAGE_BYTES, answer);
    }

    #[test]
    fn a_replicator_reserves_nothing_by_a_declared_length() {
        let (questions, answers) = examples();
        fuzz::trusts_no_length(&questions, question);
        fuzz::trusts_no_length(&answers, answer);
    }

    #[test]
    fn a_replicator_ignores_fields_of_later_versions() {
        let (questions, answers) = examples();
        fuzz::ignores_later_fields(&questions, question);
        fuzz::ignores_later_fields(&answers, answer);
    }

    #[test]
    fn the_period_of_a_promise_reaches_the_owner_and_is_capped() {
        let chunk = ChunkId::of(Codec::Raw, b"a");
        let received = |vouch| match question(&Question::Vouch(vouch).to_bytes()) {
            Some(Question::Vouch(vouch)) => Some(vouch.period()),
            _ => None,
        };
        for period in [Duration::from_secs(7), PROMISE] {
            assert_eq!(received(Vouch::new(chunk, Vec::new(), period)), Some(period));
        }
        assert_eq!(received(Vouch { chunk, dots: Vec::new(), seconds: Some(u64::MAX) }), Some(PROMISE));
    }

    #[test]
    fn the_largest_survey_fits_and_a_larger_one_is_refused() {
        let chunk = ChunkId::of(Codec::Raw, b"a");
        let asks = |chunks| question(&Question::Pieces(vec![chunk; chunks]).to_bytes()).is_some();
        assert!(asks(MAX_CHUNKS) && !asks(MAX_CHUNKS + 1));
        let piece = HeldPiece { shard: Scheme::EightPlusThree.shard(10), references: u64::MAX, kept: true };
        let told = |chunks, pieces| {
            Answer::Pieces(StripeReport {
                pieces: vec![vec![piece; pieces]; chunks],
                is_full: true,
                awaits_disk: None,
            })
            .to_bytes()
        };
        assert!(answer(&told(MAX_CHUNKS, MAX_PIECES)).is_some());
        assert!(answer(&told(MAX_CHUNKS + 1, 1)).is_none() && answer(&told(1, MAX_PIECES + 1)).is_none());
        assert!(told(1024, MAX_PIECES).len() <= MAX_MESSAGE_BYTES, "with the limit that ships");
        assert_eq!(MAX_PIECES, 1 + Scheme::ALL.into_iter().flat_map(Scheme::shards).count());
    }

    #[test]
    fn prefixes_deeper_than_the_tree_are_refused_in_questions_and_answers() {
        // {0: 200, 1: 0}, in place of {0: 3, 1: 4095}
        let deep = [0xa2, 0, 0x18, 200, 1, 0];
        let valid = minicbor::to_vec(Prefix::of(u64::MAX, MAX_DEPTH)).unwrap();
        let ranges =
            vec![Range { prefix: Prefix::of(u64::MAX, MAX_DEPTH), fingerprint: Fingerprint::default() }];
        let asked = Question::Compare(Compare { ranges }).to_bytes();
        let said = Answer::Differ(vec![Prefix::of(u64::MAX, MAX_DEPTH)]).to_bytes();
        let deepened = |bytes: &[u8]| {
            let at = bytes.windows(valid.len()).position(|part| part == valid).unwrap();
            [&bytes[..at], &deep, &bytes[at + valid.len()..]].concat()
        };
        assert!(question(&asked).is_some() && question(&deepened(&asked)).is_none());
        assert!(answer(&said).is_some() && answer(&deepened(&said)).is_none());
    }
}
