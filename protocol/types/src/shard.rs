//! Erasure coding schemes, and the stored form of a shard.
//!
//! A shard is its payload followed by a trailer of two little-endian 64-bit numbers: the size of the whole chunk, and a
//! CRC-64/NVME of the chunk's digest, k, m, the index, the payload and that size. So a holder can verify a shard alone, and
//! a shard under the wrong id fails the check.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use crc_fast::CrcAlgorithm::Crc64Nvme;
use minicbor::{Decode, Encode};

use crate::crc::Crc64;
use crate::text::text_in_json;

/// The bytes of a shard's trailer.
pub const TRAILER_BYTES: usize = 16;

/// The bytes of the checksum, which ends the trailer.
const CHECKSUM_BYTES: u64 = 8;

/// Payloads are padded with zeros to a multiple of this many bytes.
const PADDING: u64 = 64;

/// How many data and parity shards a chunk is coded into.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(index_only)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Scheme {
    /// 2+1.
    #[n(0)]
    TwoPlusOne,
    /// 4+2.
    #[n(1)]
    FourPlusTwo,
    /// 8+3.
    #[n(2)]
    EightPlusThree,
}

impl Scheme {
    /// All schemes, the narrowest first.
    pub const ALL: [Self; 3] = [Self::TwoPlusOne, Self::FourPlusTwo, Self::EightPlusThree];

    /// The scheme with this many data and parity shards.
    pub fn of(data: usize, parity: usize) -> Option<Self> {
        Self::ALL.into_iter().find(|scheme| (scheme.data(), scheme.parity()) == (data, parity))
    }

    /// k: the number of data shards. Any k distinct shards give the chunk.
    pub const fn data(self) -> usize {
        match self {
            Self::TwoPlusOne => 2,
            Self::FourPlusTwo => 4,
            Self::EightPlusThree => 8,
        }
    }

    /// m: the number of parity shards, and of disks that may be lost.
    pub const fn parity(self) -> usize {
        match self {
            Self::TwoPlusOne => 1,
            Self::FourPlusTwo => 2,
            Self::EightPlusThree => 3,
        }
    }

    /// k+m: the number of nodes that hold a shard of one chunk.
    pub const fn width(self) -> usize {
        self.data() + self.parity()
    }

    /// The shard with this index, if the scheme has one.
    pub fn shard(self, index: usize) -> Option<Shard> {
        self.shards().nth(index)
    }

    /// All shards by index: data shards first.
    pub fn shards(self) -> impl Iterator<Item = Shard> + Clone {
        (0..self.width() as u8).map(move |index| Shard { scheme: self, index })
    }

    /// The payload size of each shard of a chunk of `size` bytes. Data shard i starts at i times this offset in the chunk.
    pub const fn payload_bytes(self, size: u64) -> u64 {
        size.div_ceil(self.data() as u64).next_multiple_of(PADDING)
    }

    /// The data shards that have the bytes `part` of a chunk of `size` bytes, each with its range of the payload.
    pub fn spans(self, size: u64, part: Range<u64>) -> impl Iterator<Item = (Shard, Range<u64>)> {
        let payload = self.payload_bytes(size);
        self.shards().take(self.data()).filter_map(move |shard| {
            let first = shard.index() as u64 * payload;
            let start = part.start.max(first);
            let end = part.end.min(first + payload);
            (start < end).then(|| (shard, start - first..end - first))
        })
    }

    /// The stored size of each shard of a chunk of `size` bytes.
    pub const fn shard_bytes(self, size: u64) -> u64 {
        self.payload_bytes(size) + TRAILER_BYTES as u64
    }
}

impl fmt::Display for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}+{}", self.data(), self.parity())
    }
}

/// How a cluster stores large chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub enum Redundancy {
    /// As whole copies.
    #[default]
    #[n(0)]
    Copies,
    /// As shards.
    #[n(1)]
    Coded(#[n(0)] Scheme),
}

impl Redundancy {
    /// The scheme, unless chunks are stored as copies.
    pub const fn scheme(self) -> Option<Scheme> {
        match self {
            Self::Copies => None,
            Self::Coded(scheme) => Some(scheme),
        }
    }

    /// The redundancy that a stored piece belongs to; `None` stands for a whole copy.
    pub fn of(shard: Option<Shard>) -> Self {
        shard.map_or(Self::Copies, |shard| Self::Coded(shard.scheme))
    }
}

impl fmt::Display for Redundancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Copies => f.write_str("copies"),
            Self::Coded(scheme) => scheme.fmt(f),
        }
    }
}

/// The text is not a valid [`Redundancy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "expected 2+1, 4+2 or 8+3 (data+parity shards); for replication without erasure coding, use `copies`"
)]
pub struct InvalidRedundancy;

impl FromStr for Redundancy {
    type Err = InvalidRedundancy;

    /// Ignores case and spaces. `off` and `none` are refused, because they could also mean a single copy.
    fn from_str(text: &str) -> Result<Self, InvalidRedundancy> {
        let text: String = text.split_whitespace().collect();
        let mut all = Scheme::ALL.into_iter().map(Self::Coded).chain([Self::Copies]);
        all.find(|redundancy| redundancy.to_string().eq_ignore_ascii_case(&text)).ok_or(InvalidRedundancy)
    }
}

text_in_json!(Redundancy);

/// One shard of a scheme. Invariant: the index is less than the scheme's width.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Shard {
    scheme: Scheme,
    index: u8,
}

impl Shard {
    /// Its scheme.
    pub const fn scheme(self) -> Scheme {
        self.scheme
    }

    /// Its index; those below k are data shards.
    pub const fn index(self) -> usize {
        self.index as usize
    }

    /// k, m and the index.
    pub const fn to_bytes(self) -> [u8; 3] {
        [self.scheme.data() as u8, self.scheme.parity() as u8, self.index]
    }

    /// The inverse of [`Shard::to_bytes`].
    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let [data, parity, index] = <[u8; 3]>::try_from(bytes).ok()?.map(usize::from);
        Scheme::of(data, parity)?.shard(index)
    }

    /// The trailer that follows `payload` in this shard of the chunk with this digest and size.
    pub fn trailer(self, digest: &[u8; 32], payload: &[u8], size: u64) -> [u8; TRAILER_BYTES] {
        self.trailer_by_crc(digest, Crc64::of(payload), payload.len() as u64, size)
    }

    /// Like [`Shard::trailer`], from the payload's CRC and length.
    pub(crate) fn trailer_by_crc(
        self,
        digest: &[u8; 32],
        payload_crc: u64,
        payload_bytes: u64,
        size: u64,
    ) -> [u8; TRAILER_BYTES] {
        let crc = Crc64::concatenate(self.checksum(digest).finalize(), payload_crc, payload_bytes);
        let mut trailer = [0; TRAILER_BYTES];
        trailer[..8].copy_from_slice(&size.to_le_bytes());
        trailer[8..].copy_from_slice(&Crc64::append(crc, &size.to_le_bytes()).to_le_bytes());
        trailer
    }

    fn checksum(self, digest: &[u8; 32]) -> crc_fast::Digest {
        let mut crc = crc_fast::Digest::new(Crc64Nvme);
        crc.update(digest);
        crc.update(&self.to_bytes());
        crc
    }
}

impl<C> Encode<C> for Shard {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        e.bytes(&self.to_bytes())?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Shard {
    fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        Self::from_bytes(d.bytes()?).ok_or_else(|| minicbor::decode::Error::message("not a shard"))
    }
}

/// Splits a stored shard into its payload and the size of the whole chunk, without verifying it.
pub fn split(bytes: &[u8]) -> Option<(&[u8], u64)> {
    let (payload, trailer) = bytes.split_last_chunk::<TRAILER_BYTES>()?;
    Some((payload, u64::from_le_bytes(*trailer.first_chunk()?)))
}

/// Verifies a stored shard whose bytes arrive in pieces.
pub struct Verifier {
    crc: crc_fast::Digest,
    /// The bytes that are still to come before the checksum.
    left: u64,
    /// The bytes of the checksum received so far.
    checksum: Vec<u8>,
}

impl Verifier {
    /// Expects `stored` bytes, trailer included, of this shard of the chunk with this digest.
    pub fn new(shard: Shard, digest: &[u8; 32], stored: u64) -> Self {
        Self {
            crc: shard.checksum(digest),
            left: stored.saturating_sub(CHECKSUM_BYTES),
            checksum: Vec::new(),
        }
    }

    /// Takes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        let (covered, rest) = bytes.split_at(self.left.min(bytes.len() as u64) as usize);
        self.crc.update(covered);
        self.left -= covered.len() as u64;
        // One byte too many is enough to fail.
        let room = (CHECKSUM_BYTES as usize + 1).saturating_sub(self.checksum.len());
        self.checksum.extend(rest.iter().take(room));
    }

    /// The running CRC, as long as it covers all bytes so far.
    pub(crate) fn crc(&self) -> Option<u64> {
        self.checksum.is_empty().then(|| self.crc.finalize())
    }

    /// Whether the bytes were the expected shard.
    pub fn is_intact(&self) -> bool {
        self.checksum == self.crc.finalize().to_le_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redundancy_is_read_as_people_type_it() {
        let four = Redundancy::Coded(Scheme::FourPlusTwo);
        for (text, expected) in [("4+2", four), (" 4 + 2\n", four), ("Copies", Redundancy::Copies)] {
            assert_eq!(text.parse(), Ok(expected));
        }
        for bad in ["", "4", "4+0", "3+1", "2+1+1", "-4+2"] {
            assert_eq!(bad.parse::<Redundancy>(), Err(InvalidRedundancy), "{bad}");
        }
    }

    #[test]
    fn a_shard_verifies_only_whole_and_under_its_own_id() {
        let [first, second] = [0, 1].map(|index| Scheme::TwoPlusOne.shard(index).unwrap());
        let payload: Vec<u8> = (0..128).collect();
        let stored = [&payload[..], &first.trailer(&[1; 32], &payload, 250)].concat();
        let verifies = |shard, digest: u8, bytes: &[u8]| {
            let mut verifier = Verifier::new(shard, &[digest; 32], stored.len() as u64);
            bytes.chunks(5).for_each(|piece| verifier.update(piece));
            verifier.is_intact()
        };
        assert!(verifies(first, 1, &stored));
        assert_eq!(split(&stored), Some((&payload[..], 250)));
        assert!(!verifies(second, 1, &stored) && !verifies(first, 2, &stored));
        assert!(!verifies(first, 1, &stored[1..]) && !verifies(first, 1, &[&stored[..], &[0]].concat()));
        for at in 0..stored.len() {
            let mut rotten = stored.clone();
            rotten[at] ^= 1;
            assert!(!verifies(first, 1, &rotten), "byte {at}");
        }
    }
}
