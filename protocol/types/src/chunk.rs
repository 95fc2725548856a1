//! Chunks: immutable bytes and the CID they hash to.
//!
//! Invariant: a [`Chunk`] in hand always matches its [`ChunkId`]. Chunks carry no placement and
//! no file: one chunk may belong to many files.
//!
//! Chunk bytes are hashed by aws-lc, which on processors without SHA extensions is 1.6 times as fast as `sha2`.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use cid::Cid;
use crc_fast::CrcAlgorithm::Crc64Nvme;
use multihash::Multihash;

use crate::shard::{self, Scheme, Shard};
use crate::text::text_in_json;

/// Multihash code of sha2-256.
const SHA2_256: u64 = 0x12;

/// The maximum size of a small chunk. Small chunks have no file of their own, and are sent in batches.
pub const SMALL_BYTES: usize = 64 << 10;

/// The largest chunk any node takes, in bytes: the greatest `CHUNK_SIZE_MB` of 64 MiB.
///
/// Manifest nodes stay far below it: 1,024 links take about 50 KiB.
pub const MAX_CHUNK_BYTES: usize = 64 << 20;

/// The format of a chunk's bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum Codec {
    /// A leaf: file content (multicodec 0x55).
    Raw = 0x55,
    /// A manifest node (multicodec 0x70).
    DagPb = 0x70,
}

impl Codec {
    fn from_code(code: u64) -> Option<Self> {
        match code {
            0x55 => Some(Self::Raw),
            0x70 => Some(Self::DagPb),
            _ => None,
        }
    }
}

/// The name of a chunk: a CIDv1 with sha2-256 and codec raw or dag-pb.
///
/// Between nodes and in the store, an id may name one shard of the chunk instead. Its text is the CID followed by k, m and
/// the index, as in `bafk….4-2.5`, so all pieces of a chunk sort together, the whole one first. Clients never see such an id.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChunkId {
    codec: Codec,
    digest: [u8; 32],
    shard: Option<Shard>,
}

impl ChunkId {
    /// The smallest id in sort order.
    pub const LEAST: Self = Self::from_digest(Codec::Raw, [0; 32]);

    /// The id of `bytes`.
    pub fn of(codec: Codec, bytes: &[u8]) -> Self {
        let digest = digest::digest(&SHA256, bytes);
        Self::from_digest(codec, digest.as_ref().try_into().expect("a SHA-256 has 32 bytes"))
    }

    /// The id with this digest, computed elsewhere.
    pub const fn from_digest(codec: Codec, digest: [u8; 32]) -> Self {
        Self { codec, digest, shard: None }
    }

    /// The shard that it names; `None` for a whole chunk.
    pub const fn shard(&self) -> Option<Shard> {
        self.shard
    }

    /// The id of a shard of the same chunk, or with `None` of the whole chunk.
    #[must_use]
    pub const fn piece(&self, shard: Option<Shard>) -> Self {
        Self { shard, ..*self }
    }

    /// The id of the whole chunk.
    #[must_use]
    pub const fn whole(&self) -> Self {
        self.piece(None)
    }

    /// Verifies `bytes` against this id: a chunk by its hash, a shard by its trailer.
    pub fn matches(&self, bytes: &[u8]) -> bool {
        let mut verifier = Verifier::new(*self, bytes.len() as u64, None);
        verifier.update(bytes);
        verifier.finish().is_ok()
    }

    /// The id and the [checksum](Chunk::checksum) of the bytes of `slices`.
    pub(crate) fn with_checksum(codec: Codec, slices: &[Bytes]) -> (Self, u64) {
        let mut crc = crc_fast::Digest::new(Crc64Nvme);
        // Before hashing, so that a bit that flips in memory at any later time fails the checksum. It is a pass of its own:
        // alternating with the CRC's AVX-512 code makes the hash a quarter slower on a Xeon.
        slices.iter().for_each(|slice| crc.update(slice));
        let mut hash = digest::Context::new(&SHA256);
        slices.iter().for_each(|slice| hash.update(slice));
        let id = Self::from_digest(codec, hash.finish().as_ref().try_into().expect("a SHA-256 has 32 bytes"));
        (id, id.checksum(crc))
    }

    /// Completes a [checksum](Chunk::checksum) from the CRC of the chunk's bytes.
    fn checksum(&self, mut crc: crc_fast::Digest) -> u64 {
        crc.update(&self.checksum_suffix());
        crc.finalize()
    }

    /// What a [checksum](Chunk::checksum) covers after the chunk's bytes.
    pub(crate) fn checksum_suffix(&self) -> [u8; 33] {
        let mut suffix = [self.codec as u8; 33];
        suffix[1..].copy_from_slice(&self.digest);
        suffix
    }

    /// Parses the text of a chunk's or a shard's id. [`FromStr`] accepts only the former.
    ///
    /// # Errors
    /// Anything but the canonical text.
    pub fn parse_piece(text: &str) -> Result<Self, InvalidChunkId> {
        let Some((cid, suffix)) = text.split_once('.') else { return text.parse() };
        let mut shards = Scheme::ALL.into_iter().flat_map(Scheme::shards);
        let shard = shards.find(|shard| suffix_of(*shard) == suffix).ok_or(InvalidChunkId)?;
        Ok(cid.parse::<Self>()?.piece(Some(shard)))
    }

    /// The format of the chunk's bytes.
    pub const fn codec(&self) -> Codec {
        self.codec
    }

    /// The SHA-256 of the chunk's bytes.
    pub const fn digest(&self) -> &[u8; 32] {
        &self.digest
    }

    /// The chunk's position on the ring: the first 8 bytes of its digest, big-endian.
    pub fn key(&self) -> u64 {
        let [a, b, c, d, e, f, g, h, ..] = self.digest;
        u64::from_be_bytes([a, b, c, d, e, f, g, h])
    }

    /// The binary form of the CID, as dag-pb links carry it.
    pub fn to_cid_bytes(&self) -> Vec<u8> {
        self.to_cid().to_bytes()
    }

    /// Parses the binary form of a CID.
    ///
    /// # Errors
    /// Anything but a CIDv1 with codec raw or dag-pb and a sha2-256 digest.
    pub fn from_cid_bytes(bytes: &[u8]) -> Result<Self, InvalidChunkId> {
        Self::from_cid(&Cid::try_from(bytes).map_err(|_| InvalidChunkId)?)
    }

    fn to_cid(self) -> Cid {
        let hash = Multihash::wrap(SHA2_256, &self.digest).expect("32 bytes fit a 64-byte multihash");
        Cid::new_v1(self.codec as u64, hash)
    }

    fn from_cid(cid: &Cid) -> Result<Self, InvalidChunkId> {
        let codec = Codec::from_code(cid.codec()).ok_or(InvalidChunkId)?;
        if cid.version() != cid::Version::V1 || cid.hash().code() != SHA2_256 {
            return Err(InvalidChunkId);
        }
        let digest = cid.hash().digest().try_into().map_err(|_| InvalidChunkId)?;
        Ok(Self::from_digest(codec, digest))
    }
}

fn suffix_of(shard: Shard) -> String {
    let [data, parity, index] = shard.to_bytes();
    format!("{data}-{parity}.{index}")
}

/// The input is not a CID of a kind that this store supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a chunk id: expected a CIDv1 with codec raw or dag-pb and a sha2-256 digest, such as bafkrei…")]
pub struct InvalidChunkId;

impl fmt::Display for ChunkId {
    /// The CID in base32. It is encoded by hand for speed, because every chunk's file name is built from it.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const DIGITS: &[u8; 32] = b"abcdefghijklmnopqrstuvwxyz234567";
        let mut cid = [0; 37];
        cid[..4].copy_from_slice(&[1, self.codec as u8, SHA2_256 as u8, 32]);
        cid[4..36].copy_from_slice(&self.digest);
        let mut text = [b'b'; 59];
        for (index, digit) in text[1..].iter_mut().enumerate() {
            let byte = index * 5 / 8;
            let bit = index * 5 % 8;
            let pair = u16::from_be_bytes([cid[byte], cid[byte + 1]]);
            *digit = DIGITS[usize::from(pair >> (11 - bit) & 31)];
        }
        let cid = std::str::from_utf8(&text).map_err(|_| fmt::Error)?;
        match self.shard {
            None => f.pad(cid),
            Some(shard) => f.pad(&format!("{cid}.{}", suffix_of(shard))),
        }
    }
}

impl fmt::Debug for ChunkId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for ChunkId {
    type Err = InvalidChunkId;

    /// Accepts the canonical form only (base32, lower case), so that a chunk has one spelling.
    fn from_str(text: &str) -> Result<Self, InvalidChunkId> {
        if text.len() > 128 {
            return Err(InvalidChunkId);
        }
        let id = Self::from_cid(&text.parse().map_err(|_| InvalidChunkId)?)?;
        if id.to_string() == text { Ok(id) } else { Err(InvalidChunkId) }
    }
}

impl<C> minicbor::Encode<C> for ChunkId {
    fn encode<W: minicbor::encode::Write>(
        &self,
        e: &mut minicbor::Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        let mut bytes = [self.codec as u8; 36];
        bytes[1..33].copy_from_slice(&self.digest);
        let Some(shard) = self.shard else { return e.bytes(&bytes[..33])?.ok() };
        bytes[33..].copy_from_slice(&shard.to_bytes());
        e.bytes(&bytes)?.ok()
    }
}

impl<'b, C> minicbor::Decode<'b, C> for ChunkId {
    fn decode(d: &mut minicbor::Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        let invalid = || minicbor::decode::Error::message("not a chunk id");
        let (code, rest) = d.bytes()?.split_first().ok_or_else(invalid)?;
        let (digest, shard) = rest.split_first_chunk().ok_or_else(invalid)?;
        Ok(Self {
            codec: Codec::from_code(u64::from(*code)).ok_or_else(invalid)?,
            digest: *digest,
            shard: if shard.is_empty() { None } else { Some(Shard::from_bytes(shard).ok_or_else(invalid)?) },
        })
    }
}

text_in_json!(ChunkId);

/// The bytes of a chunk or a shard, together with their id.
///
/// Invariant: `id` [matches](ChunkId::matches) `bytes`. Every constructor establishes it, so a `Chunk` in hand
/// never needs checking again.
#[derive(Clone)]
pub struct Chunk {
    id: ChunkId,
    bytes: Bytes,
    checksum: Option<u64>,
}

impl Chunk {
    /// Hashes `bytes` to compute their id.
    pub fn new(codec: Codec, bytes: Bytes) -> Self {
        Self { id: ChunkId::of(codec, &bytes), bytes, checksum: None }
    }

    /// Like [`Chunk::new`], with a [checksum](Chunk::checksum).
    pub fn with_checksum(codec: Codec, bytes: Bytes) -> Self {
        let (id, checksum) = ChunkId::with_checksum(codec, std::slice::from_ref(&bytes));
        Self { id, bytes, checksum: Some(checksum) }
    }

    /// For bytes that are known to match `id`.
    pub(crate) const fn from_verified(id: ChunkId, bytes: Bytes, checksum: Option<u64>) -> Self {
        Self { id, bytes, checksum }
    }

    /// Makes a shard of the chunk `whole`, which has `size` bytes, by appending the trailer to its payload.
    pub fn seal(whole: ChunkId, size: u64, shard: Shard, mut payload: Vec<u8>) -> Self {
        let trailer = shard.trailer(&whole.digest, &payload, size);
        payload.extend(trailer);
        Self { id: whole.piece(Some(shard)), bytes: payload.into(), checksum: None }
    }

    /// Accepts bytes that a disk or a peer claims to be `id`.
    ///
    /// # Errors
    /// [`Corrupt`] if they hash to something else.
    pub fn verify(id: ChunkId, bytes: Bytes) -> Result<Self, Corrupt> {
        Self::receive(id, bytes, None)
    }

    /// Accepts bytes from a peer by the [checksum](Chunk::checksum) that it offered, or without one like [`Chunk::verify`].
    ///
    /// # Errors
    /// [`Corrupt`] if they fail that check.
    pub fn receive(id: ChunkId, bytes: Bytes, checksum: Option<u64>) -> Result<Self, Corrupt> {
        let mut verifier = Verifier::new(id, bytes.len() as u64, checksum);
        verifier.update(&bytes);
        verifier.finish().map(|()| Self { id, bytes, checksum: None })
    }

    /// The CRC-64 of its bytes and id, taken when it was hashed. It spares each receiver of a copy the same SHA-256.
    pub const fn checksum(&self) -> Option<u64> {
        self.checksum
    }

    /// The chunk's id.
    pub const fn id(&self) -> ChunkId {
        self.id
    }

    /// The chunk's bytes.
    pub const fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Consumes the chunk and returns its bytes.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }
}

impl PartialEq for Chunk {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id && self.bytes == other.bytes
    }
}

impl Eq for Chunk {}

impl fmt::Debug for Chunk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chunk({}, {} bytes)", self.id, self.bytes.len())
    }
}

/// Checks the bytes of a chunk or a shard as they arrive.
pub struct Verifier {
    id: ChunkId,
    check: Check,
}

#[allow(clippy::large_enum_variant, reason = "there is one for each transfer")]
enum Check {
    Hash(digest::Context),
    Checksum(crc_fast::Digest, u64),
    Trailer(shard::Verifier),
}

impl Verifier {
    /// Expects `size` bytes. A shard is checked by its trailer, and a chunk by the sender's [checksum](Chunk::checksum) or,
    /// without one, by its hash.
    pub fn new(id: ChunkId, size: u64, checksum: Option<u64>) -> Self {
        let check = match (id.shard, checksum) {
            (Some(shard), _) => Check::Trailer(shard::Verifier::new(shard, &id.digest, size)),
            (None, Some(expected)) => Check::Checksum(crc_fast::Digest::new(Crc64Nvme), expected),
            (None, None) => Check::Hash(digest::Context::new(&SHA256)),
        };
        Self { id, check }
    }

    /// Takes the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        match &mut self.check {
            Check::Hash(hash) => hash.update(bytes),
            Check::Checksum(crc, _) => crc.update(bytes),
            Check::Trailer(trailer) => trailer.update(bytes),
        }
    }

    /// The CRC-64/NVME of a fixed prefix and all bytes so far, if the check computes one. For a shard it is `None` once the
    /// trailer's checksum begins, which the CRC does not cover.
    pub fn crc(&self) -> Option<u64> {
        match &self.check {
            Check::Hash(_) => None,
            Check::Checksum(crc, _) => Some(crc.finalize()),
            Check::Trailer(trailer) => trailer.crc(),
        }
    }

    /// Ends the check.
    ///
    /// # Errors
    /// [`Corrupt`] if the bytes were not the expected ones.
    pub fn finish(self) -> Result<(), Corrupt> {
        let is_intact = match self.check {
            Check::Hash(hash) => hash.finish().as_ref() == self.id.digest,
            Check::Checksum(crc, expected) => self.id.checksum(crc) == expected,
            Check::Trailer(trailer) => trailer.is_intact(),
        };
        if is_intact { Ok(()) } else { Err(Corrupt { expected: self.id }) }
    }
}

/// The bytes do not match their chunk id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("bytes do not match chunk {expected}")]
pub struct Corrupt {
    /// The chunk that was asked for.
    pub expected: ChunkId,
}

#[cfg(test)]
mod tests {
    use kepler_testkit::fuzz;

    use super::*;

    #[test]
    fn the_empty_chunk_has_the_cid_every_ipfs_tool_gives_it() {
        let chunk = Chunk::new(Codec::Raw, Bytes::new());
        assert_eq!(chunk.id().to_string(), "bafkreihdwdcefgh4dqkjv67uzcmw7ojee6xedzdetojuzjevtenxquvyku");
    }

    #[test]
    fn ids_survive_every_encoding() {
        for codec in [Codec::Raw, Codec::DagPb] {
            let id = ChunkId::of(codec, b"kepler");
            assert_eq!(id.to_string().parse(), Ok(id));
            assert_eq!(ChunkId::from_cid_bytes(&id.to_cid_bytes()), Ok(id));
            assert_eq!(minicbor::decode::<ChunkId>(&minicbor::to_vec(id).unwrap()).unwrap(), id);
        }
    }

    #[test]
    fn a_shards_id_has_one_spelling_that_clients_cannot_use() {
        let whole = ChunkId::of(Codec::Raw, b"kepler");
        for shard in Scheme::ALL.into_iter().flat_map(Scheme::shards) {
            let id = whole.piece(Some(shard));
            assert_eq!(ChunkId::parse_piece(&id.to_string()), Ok(id));
            assert_eq!(id.to_string().parse::<ChunkId>(), Err(InvalidChunkId));
            assert_eq!(minicbor::decode::<ChunkId>(&minicbor::to_vec(id).unwrap()).unwrap(), id);
        }
        assert_eq!(whole.piece(Scheme::FourPlusTwo.shard(5)).to_string(), format!("{whole}.4-2.5"));
        for suffix in ["", "4-2", "4-2.6", "4-2.05", "3-1.0", "tmp"] {
            assert_eq!(ChunkId::parse_piece(&format!("{whole}.{suffix}")), Err(InvalidChunkId), "{suffix}");
        }
    }

    #[test]
    fn other_cids_are_refused() {
        let id = ChunkId::of(Codec::Raw, b"kepler").to_string();
        for bad in ["", "x", "QmYwAPJzv5CZsnA625s3Xf2nemtYgPpHdWEz79ojWnPbdG", &id.to_uppercase()] {
            assert_eq!(bad.parse::<ChunkId>(), Err(InvalidChunkId), "{bad}");
        }
    }

    #[test]
    fn no_bytes_make_the_parsers_of_ids_panic_or_take_two_spellings() {
        let id = ChunkId::of(Codec::DagPb, b"kepler");
        let cbor = |bytes: &[u8]| minicbor::decode::<ChunkId>(bytes).ok();
        let encoded = [minicbor::to_vec(id).unwrap()];
        fuzz::bears_anything(&encoded, 1 << 14, 2_000, cbor);
        fuzz::trusts_no_length(&encoded, cbor);
        fuzz::bears_anything(&[id.to_cid_bytes()], 1 << 14, 2_000, ChunkId::from_cid_bytes);
        fuzz::bears_anything(&[id.to_string().into_bytes()], 1 << 14, 2_000, |bytes| {
            let text = String::from_utf8_lossy(bytes);
            if let Ok(parsed) = text.parse::<ChunkId>() {
                assert_eq!(parsed.to_string(), text);
            }
        });
    }

    #[test]
    fn a_checksum_covers_every_bit_of_the_bytes_and_of_the_id() {
        let chunk = Chunk::with_checksum(Codec::Raw, Bytes::from_static(b"kepler"));
        let (id, bytes, checksum) = (chunk.id(), chunk.bytes(), chunk.checksum());
        assert_eq!(checksum, Some(0xcdce_2434_5dcf_8dfd), "it is part of the wire format");
        assert_eq!(Chunk::receive(id, bytes.clone(), checksum), Ok(Chunk::new(Codec::Raw, bytes.clone())));
        for bit in 0..256 {
            let (mut other, mut digest) = (bytes.to_vec(), *id.digest());
            other[bit / 8 % bytes.len()] ^= 1 << (bit % 8);
            digest[bit / 8] ^= 1 << (bit % 8);
            assert!(Chunk::receive(id, other.into(), checksum).is_err());
            assert!(
                Chunk::receive(ChunkId::from_digest(Codec::Raw, digest), bytes.clone(), checksum).is_err()
            );
        }
        assert!(Chunk::receive(ChunkId::of(Codec::DagPb, bytes), bytes.clone(), checksum).is_err());
    }

    #[test]
    fn verification_catches_one_flipped_bit() {
        let id = ChunkId::of(Codec::Raw, b"kepler");
        assert!(Chunk::verify(id, Bytes::from_static(b"kepler")).is_ok());
        let corrupt = Chunk::verify(id, Bytes::from_static(b"keples")).unwrap_err();
        assert_eq!(corrupt.expected, id);
    }
}
