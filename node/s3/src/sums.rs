//! MD5 and checksums, computed while a body is stored and verified before the object is published.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use futures::future::{BoxFuture, Shared};
use futures::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use kepler_http::digests::decode_md5;
use kepler_service::{Body, BodyError, OpenFile};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::sums::Sums;
use md5::{Digest as _, Md5};
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Sha256};
use s3s::dto::{Checksum, ChecksumType};
use s3s::{S3Result, s3_error};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use warp::http::HeaderMap;

use crate::access::header;
use crate::chunked::PendingTrailers;
use crate::error::read_error;

/// Bytes that go to another thread at once. Fewer would take longer to hand over than to hash.
const BATCH: usize = 256 << 10;

/// The most pieces of a batch. Even a piece of one byte keeps the buffer that it was read into alive.
const MAX_BATCH_PIECES: usize = 256;

/// The prefix of the checksum headers.
const HEADER: &str = "x-amz-checksum-";

/// The checksum algorithms that are implemented.
pub const ALGORITHMS: [&str; 5] = ["crc32", "crc32c", "crc64nvme", "sha1", "sha256"];

/// The algorithm that a client names, in any case.
pub fn algorithm(name: &str) -> S3Result<&'static str> {
    let known = ALGORITHMS.into_iter().find(|algorithm| algorithm.eq_ignore_ascii_case(name));
    known.ok_or_else(|| {
        s3_error!(
            NotImplemented,
            "The checksum {name} is not implemented. Use one of {}.",
            ALGORITHMS.join(", ")
        )
    })
}

fn too_many() -> s3s::S3Error {
    s3_error!(InvalidRequest, "Expecting a single x-amz-checksum- header.")
}

/// The checksum in the headers, with its algorithm.
pub fn in_headers(headers: &HeaderMap) -> S3Result<Option<(&'static str, &str)>> {
    let mut given =
        ALGORITHMS.into_iter().filter_map(|name| Some((name, header(headers, &format!("{HEADER}{name}"))?)));
    let first = given.next();
    given.next().map_or(Ok(first), |_| Err(too_many()))
}

/// The JavaScript SDK presigns a PUT before there is a body, and puts the checksum of no bytes into the URL.
pub fn drop_placeholder(headers: &mut HeaderMap) {
    if let Ok(Some((algorithm, sum))) = in_headers(headers)
        && sum == of_bytes(algorithm, b"")
    {
        headers.remove(format!("{HEADER}{algorithm}"));
    }
}

/// What a client announced about a body.
#[derive(Clone, Default)]
pub struct AnnouncedSums {
    md5: Option<Vec<u8>>,
    /// The SHA-256 that the signature covers.
    sha256: Option<Vec<u8>>,
    /// The same as a CID, if the write checks it instead.
    root: Option<ChunkId>,
    /// A checksum and its value, which is `None` if it follows in a trailer.
    checksum: Option<(&'static str, Option<String>)>,
    /// The checksums to compute.
    algorithms: Vec<&'static str>,
    trailers: Option<PendingTrailers>,
    /// The number of bytes without framing.
    length: Option<u64>,
}

impl AnnouncedSums {
    /// # Errors
    /// The MD5 is malformed, an algorithm is unknown, or there are several checksums.
    pub fn read(headers: &HeaderMap, trailers: Option<PendingTrailers>) -> S3Result<Self> {
        let text = |name| header(headers, name);
        let md5 = text("content-md5").map(|text| {
            decode_md5(text)
                .ok_or_else(|| s3_error!(InvalidDigest, "Content-MD5 is not 16 bytes in base 64."))
        });
        let mut checksum = in_headers(headers)?.map(|(algorithm, sum)| (algorithm, Some(sum.to_owned())));
        for trailer in text("x-amz-trailer").into_iter().flat_map(|names| names.split(',')) {
            let trailer = trailer.trim().to_ascii_lowercase();
            if checksum
                .replace((algorithm(trailer.strip_prefix(HEADER).unwrap_or(&trailer))?, None))
                .is_some()
            {
                return Err(too_many());
            }
        }
        let named = text("x-amz-sdk-checksum-algorithm").or_else(|| text("x-amz-checksum-algorithm"));
        let named = named.map(algorithm).transpose()?;
        Ok(Self {
            md5: md5.transpose()?,
            sha256: text("x-amz-content-sha256").and_then(|text| hex::decode(text).ok()),
            root: None,
            algorithms: checksum.as_ref().map(|(algorithm, _)| *algorithm).or(named).into_iter().collect(),
            checksum,
            trailers,
            length: text("x-amz-decoded-content-length").and_then(|length| length.parse().ok()),
        })
    }

    pub fn also_compute(mut self, algorithm: Option<&'static str>) -> Self {
        self.algorithms.extend(algorithm);
        self
    }

    /// For a body of one chunk, whose CID is its SHA-256. That is then not computed here, and the caller must check the CID.
    #[must_use]
    pub fn leave_sha256_to_write(&mut self) -> Option<ChunkId> {
        let digest = self.sha256.as_deref()?.try_into().ok()?;
        self.root = Some(ChunkId::from_digest(Codec::Raw, digest));
        self.root
    }

    /// For a request whose checksum header does not describe its body. A trailer always does.
    pub fn ignore_checksum_header(&mut self) {
        if !matches!(self.checksum, Some((_, None))) {
            (self.checksum, self.algorithms) = (None, Vec::new());
        }
    }

    fn check(self, received: u64, md5: &[u8], found: &BTreeMap<String, String>) -> Result<(), BodyError> {
        if let Some(length) = self.length.filter(|length| *length != received) {
            return Err(BodyError::Broken(format!("received {received} of {length} announced bytes")));
        }
        if self.md5.is_some_and(|announced| announced != md5) {
            return Err(BodyError::Mismatch("MD5"));
        }
        let mut trailers = self.trailers.and_then(|pending| pending.get().cloned()).unwrap_or_default();
        let checksum = self.checksum.map(|(algorithm, given)| {
            (algorithm, given.or_else(|| trailers.remove(&format!("{HEADER}{algorithm}"))))
        });
        // Its checksum was not computed, so it could only be ignored.
        if let Some(name) = trailers.keys().find(|name| name.starts_with(HEADER)) {
            return Err(BodyError::Broken(format!("the trailer {name:.100} is not named in x-amz-trailer")));
        }
        let Some((algorithm, announced)) = checksum else { return Ok(()) };
        if announced.as_ref() == found.get(algorithm) { Ok(()) } else { Err(BodyError::Mismatch("checksum")) }
    }
}

/// Whether a checksum is that of the checksums of parts.
pub fn is_composite(sum: &str) -> bool {
    sum.contains('-')
}

/// The type of an object's checksum, if it has one.
pub fn checksum_type(sums: &Sums) -> Option<ChecksumType> {
    let sum = sums.others.values().next()?;
    Some(ChecksumType::from_static(if is_composite(sum) {
        ChecksumType::COMPOSITE
    } else {
        ChecksumType::FULL_OBJECT
    }))
}

/// The checksum of some bytes.
pub fn of_bytes(algorithm: &'static str, bytes: &[u8]) -> String {
    let mut hasher = hasher(&[algorithm]);
    hasher.update(bytes);
    by_name(hasher.finalize()).into_values().collect()
}

/// The checksum of a stored file, which is read for it.
pub async fn of_stored(file: &OpenFile, size: u64, algorithm: &'static str) -> S3Result<String> {
    let mut pieces = file.read(0..size);
    let mut hasher = hasher(&[algorithm]);
    while let Some(piece) = pieces.try_next().await.map_err(read_error)? {
        hasher.update(&piece);
    }
    Ok(by_name(hasher.finalize()).into_values().collect())
}

/// Base 64, as S3 writes checksums.
pub fn base64(bytes: &[u8]) -> String {
    base64_simd::STANDARD.encode_to_string(bytes)
}

fn hasher(algorithms: &[&str]) -> ChecksumHasher {
    ChecksumHasher {
        crc32: algorithms.contains(&"crc32").then(s3s::crypto::Crc32::new),
        crc32c: algorithms.contains(&"crc32c").then(s3s::crypto::Crc32c::new),
        crc64nvme: algorithms.contains(&"crc64nvme").then(s3s::crypto::Crc64Nvme::new),
        sha1: algorithms.contains(&"sha1").then(s3s::crypto::Sha1::new),
        sha256: algorithms.contains(&"sha256").then(Sha256::new),
    }
}

/// An answer with the checksums that are known.
macro_rules! with_sums {
    ($answer:expr, $sums:expr) => {{
        let (mut answer, sums): (_, &kepler_types::sums::Sums) = ($answer, $sums);
        let sum = |name: &str| sums.others.get(name).cloned();
        answer.checksum_crc32 = sum("crc32");
        answer.checksum_crc32c = sum("crc32c");
        answer.checksum_crc64nvme = sum("crc64nvme");
        answer.checksum_sha1 = sum("sha1");
        answer.checksum_sha256 = sum("sha256");
        answer
    }};
}

pub(crate) use with_sums;

/// Computes every sum of a body but SHA-256.
struct Hasher {
    md5: Md5,
    others: ChecksumHasher,
}

impl Hasher {
    fn new(algorithms: &[&str]) -> Self {
        Self { md5: Md5::new(), others: ChecksumHasher { sha256: None, ..hasher(algorithms) } }
    }

    fn update(&mut self, pieces: &[Bytes]) {
        for piece in pieces {
            self.md5.update(piece);
            self.others.update(piece);
        }
    }

    fn finish(self) -> ([u8; 16], BTreeMap<String, String>) {
        (self.md5.finalize().into(), by_name(self.others.finalize()))
    }
}

/// Checksums by the names of their algorithms.
fn by_name(sums: Checksum) -> BTreeMap<String, String> {
    let Checksum {
        checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_sha1, checksum_sha256, ..
    } = sums;
    let sums = [checksum_crc32, checksum_crc32c, checksum_crc64nvme, checksum_sha1, checksum_sha256];
    ALGORITHMS.into_iter().zip(sums).filter_map(|(name, sum)| Some((name.to_owned(), sum?))).collect()
}

/// The hasher: idle here, or busy with the previous batch on another thread.
enum At {
    Here(Box<Hasher>),
    Away(JoinHandle<Box<Hasher>>),
}

struct HashingBody {
    body: Body,
    at: At,
    /// Serves both the signature and the checksum `sha256`. It runs on this thread, in parallel with the MD5.
    sha256: Option<Context>,
    waiting: Vec<Bytes>,
    bytes: usize,
    received: u64,
    announced: AnnouncedSums,
    done: oneshot::Sender<Sums>,
}

impl HashingBody {
    async fn hasher(at: At) -> Result<Box<Hasher>, BodyError> {
        match at {
            At::Here(hasher) => Ok(hasher),
            At::Away(task) => task.await.map_err(|error| BodyError::Broken(error.to_string())),
        }
    }

    async fn take(mut self, piece: &Bytes) -> Result<Self, BodyError> {
        self.sha256.iter_mut().for_each(|sha256| sha256.update(piece));
        self.waiting.push(piece.clone());
        self.bytes += piece.len();
        self.received += piece.len() as u64;
        if self.bytes >= BATCH || self.waiting.len() == MAX_BATCH_PIECES {
            let mut hasher = Self::hasher(self.at).await?;
            let pieces = std::mem::take(&mut self.waiting);
            self.bytes = 0;
            self.at = At::Away(tokio::task::spawn_blocking(move || {
                hasher.update(&pieces);
                hasher
            }));
        }
        Ok(self)
    }

    async fn end(self) -> Result<(), BodyError> {
        let mut hasher = Self::hasher(self.at).await?;
        hasher.update(&self.waiting);
        let (md5, mut others) = hasher.finish();
        let computed = self.sha256.map(|sha256| sha256.finish().as_ref().to_vec());
        if let Some(sha256) = computed.or_else(|| Some(self.announced.root?.digest().to_vec())) {
            if self.announced.sha256.as_ref().is_some_and(|signed| *signed != sha256) {
                return Err(BodyError::Mismatch("SHA-256"));
            }
            if self.announced.algorithms.contains(&"sha256") {
                others.insert("sha256".to_owned(), base64(&sha256));
            }
        }
        self.announced.check(self.received, &md5, &others)?;
        let _ = self.done.send(Sums { etag: hex::encode(md5), others, parts: None });
        Ok(())
    }
}

/// Sums that several may wait for.
pub type SharedSums = Shared<BoxFuture<'static, Option<Sums>>>;

/// The same body, and its sums once it has been read. The body ends in an error if it is not as announced.
pub fn summed(body: Body, announced: AnnouncedSums) -> (Body, SharedSums) {
    let (done, known) = oneshot::channel();
    let at = At::Here(Box::new(Hasher::new(&announced.algorithms)));
    let needs_sha256 = announced.sha256.is_some() || announced.algorithms.contains(&"sha256");
    let sha256 = (needs_sha256 && announced.root.is_none()).then(|| Context::new(&SHA256));
    let passing =
        HashingBody { body, at, sha256, waiting: Vec::new(), bytes: 0, received: 0, announced, done };
    let passed = stream::try_unfold(Some(passing), async |passing| {
        let Some(mut passing) = passing else { return Ok(None) };
        match passing.body.next().await.transpose()? {
            Some(piece) => {
                let passing = passing.take(&piece).await?;
                Ok(Some((piece, Some(passing))))
            }
            None => passing.end().await.map(|()| None),
        }
    });
    (Box::pin(passed), known.map(Result::ok).boxed().shared())
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn pass(bytes: usize, announced: AnnouncedSums) -> (Result<usize, BodyError>, Option<Sums>) {
        let pieces = vec![b'a'; bytes]
            .chunks(100_000)
            .map(|piece| Ok(Bytes::copy_from_slice(piece)))
            .collect::<Vec<_>>();
        let (body, known) = summed(Box::pin(stream::iter(pieces)), announced);
        let passed = body.try_fold(0, |sum, piece| std::future::ready(Ok(sum + piece.len()))).await;
        (passed, known.await)
    }

    fn headers(pairs: &[(&'static str, &'static str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[tokio::test]
    async fn bytes_pass_and_their_sums_are_known_then() {
        let (passed, sums) = pass(1, AnnouncedSums::default()).await;
        assert_eq!((passed.unwrap(), sums.unwrap().etag.as_str()), (1, "0cc175b9c0f1b6a831c399e269772661"));
        // More than is hashed at once.
        let announced = AnnouncedSums::read(&headers(&[("x-amz-checksum-crc32", "3CW/vA==")]), None).unwrap();
        let (passed, sums) = pass(1_000_000, announced).await;
        let sums = sums.unwrap_or_else(|| panic!("{passed:?}"));
        assert_eq!((passed.unwrap(), sums.etag.as_str()), (1_000_000, "7707d6ae4e027c70eea2a935c2296f21"));
        assert_eq!(sums.others["crc32"], "3CW/vA==");
    }

    #[tokio::test]
    async fn tiny_pieces_do_not_pile_up() {
        let buffer: std::sync::Arc<[u8]> = [0].into();
        let pieces = stream::repeat(buffer.clone()).map(|buffer| Ok(Bytes::from_owner(buffer)));
        let (mut body, _) = summed(Box::pin(pieces), AnnouncedSums::default());
        for _ in 0..10 * MAX_BATCH_PIECES {
            body.try_next().await.unwrap();
        }
        // One batch is being hashed while the next is collected.
        assert!(std::sync::Arc::strong_count(&buffer) < 3 * MAX_BATCH_PIECES);
    }

    #[tokio::test]
    async fn sha256_serves_as_checksum_with_and_without_a_signed_payload() {
        let signed =
            ("x-amz-content-sha256", "cdc76e5c9914fb9281a1c7e284d73e67f1809a48a497200e046d39ccc7112cd0");
        let checksum = ("x-amz-checksum-sha256", "zcduXJkU+5KBocfihNc+Z/GAmkiklyAOBG05zMcRLNA=");
        for given in [&[signed, checksum][..], &[checksum], &[signed]] {
            let (_, sums) = pass(1_000_000, AnnouncedSums::read(&headers(given), None).unwrap()).await;
            let expected = given.contains(&checksum).then_some(checksum.1);
            assert_eq!(sums.unwrap().others.get("sha256").map(String::as_str), expected);
            assert!(pass(5, AnnouncedSums::read(&headers(given), None).unwrap()).await.0.is_err());
        }
    }

    #[tokio::test]
    async fn a_sha256_that_is_left_to_the_write_is_not_computed() {
        let mut announced = AnnouncedSums { sha256: Some(vec![7; 32]), ..AnnouncedSums::default() };
        assert_eq!(announced.leave_sha256_to_write(), Some(ChunkId::from_digest(Codec::Raw, [7; 32])));
        let (_, sums) = pass(5, announced.also_compute(Some("sha256"))).await;
        assert_eq!(sums.unwrap().others["sha256"], base64(&[7; 32]));
    }

    #[tokio::test]
    async fn what_is_not_as_announced_ends_in_an_error() {
        let wrong = AnnouncedSums { md5: Some(vec![0; 16]), ..AnnouncedSums::default() };
        assert!(matches!(pass(5, wrong).await, (Err(BodyError::Mismatch("MD5")), None)));
        let wrong = AnnouncedSums::read(&headers(&[("x-amz-checksum-sha1", "AAAA")]), None).unwrap();
        assert!(matches!(pass(5, wrong).await, (Err(BodyError::Mismatch("checksum")), None)));
        let wrong = AnnouncedSums { sha256: Some(vec![0; 32]), ..AnnouncedSums::default() };
        assert!(matches!(pass(5, wrong).await, (Err(BodyError::Mismatch("SHA-256")), None)));
        let missing =
            AnnouncedSums::read(&headers(&[("x-amz-trailer", "x-amz-checksum-crc32")]), None).unwrap();
        assert!(matches!(pass(5, missing).await, (Err(BodyError::Mismatch("checksum")), None)));
        assert!(AnnouncedSums::read(&headers(&[("x-amz-trailer", "x-amz-checksum-sha512")]), None).is_err());
        let two = headers(&[("x-amz-checksum-sha1", "AAAA"), ("x-amz-checksum-crc32", "AAAA")]);
        assert!(AnnouncedSums::read(&two, None).is_err());
    }
}
