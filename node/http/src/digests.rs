//! The checksums that a client announces for a request's body: `Content-MD5`, `Content-Digest` (RFC 9530), and `OC-Checksum` of
//! ownCloud's clients and rclone.

use kepler_service::BodyError;
use sha2::digest::DynDigest;
use warp::http::HeaderMap;

use crate::error::Failure;

/// The algorithms of `Content-Digest` that are checked.
const CONTENT_DIGESTS: [&str; 4] = ["sha-256", "sha-512", "sha", "md5"];

/// The checksums that a body must have.
#[derive(Default)]
pub(crate) struct Digests(Vec<Digest>);

/// One announced checksum.
struct Digest {
    header: &'static str,
    hasher: Box<dyn DynDigest + Send>,
    expected: Vec<u8>,
}

/// The digests in a header's value; `None` if it is malformed, or has no known algorithm.
type Parser = fn(&str) -> Option<Vec<Digest>>;

impl Digests {
    /// # Errors
    /// 400: a checksum is malformed, or its algorithm is unknown.
    pub fn announced_in(headers: &HeaderMap) -> Result<Self, Failure> {
        let parsers: [(&str, Parser, &str); 3] = [
            ("content-md5", content_md5, "Content-MD5 must be 16 bytes in base 64"),
            ("content-digest", content_digest, "Content-Digest must be sha-256=:BASE64: or sha-512=:BASE64:"),
            ("oc-checksum", oc_checksum, "OC-Checksum must be MD5:HEX, SHA1:HEX or SHA256:HEX"),
        ];
        let mut digests = Vec::new();
        for (header, parse, problem) in parsers {
            let lines = headers.get_all(header).iter().filter(|line| !line.is_empty());
            let lines: Vec<_> = lines.map(|line| String::from_utf8_lossy(line.as_bytes())).collect();
            if !lines.is_empty() {
                digests.extend(parse(&lines.join(", ")).ok_or_else(|| Failure::bad_parameter(problem))?);
            }
        }
        Ok(Self(digests))
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn update(&mut self, piece: &[u8]) {
        for digest in &mut self.0 {
            digest.hasher.update(piece);
        }
    }

    /// Compares the checksums with those of the whole body. None is left to compare afterwards.
    pub fn verify(&mut self) -> Result<(), BodyError> {
        for Digest { header, mut hasher, expected } in self.0.drain(..) {
            let mut found = vec![0; expected.len()];
            if hasher.finalize_into_reset(&mut found).is_err() || found != expected {
                return Err(BodyError::Mismatch(header));
            }
        }
        Ok(())
    }
}

impl Digest {
    /// `None` for an unknown algorithm, or a value of the wrong length.
    fn new(header: &'static str, algorithm: &str, expected: Vec<u8>) -> Option<Self> {
        let hasher: Box<dyn DynDigest + Send> = match algorithm.to_ascii_lowercase().as_str() {
            "md5" => Box::new(md5::Md5::default()),
            "sha1" | "sha" => Box::new(sha1::Sha1::default()),
            "sha256" | "sha-256" => Box::new(sha2::Sha256::default()),
            "sha-512" => Box::new(sha2::Sha512::default()),
            _ => return None,
        };
        (hasher.output_size() == expected.len()).then_some(Self { header, hasher, expected })
    }
}

/// The 16 bytes in a value of `Content-MD5`.
pub fn decode_md5(value: &str) -> Option<Vec<u8>> {
    base64_simd::STANDARD.decode_to_vec(value).ok().filter(|md5| md5.len() == 16)
}

fn content_md5(value: &str) -> Option<Vec<Digest>> {
    Some(vec![Digest::new("Content-MD5", "md5", decode_md5(value)?)?])
}

/// Each known algorithm of a dictionary such as `sha-256=:…:, crc32c=:…:`. The last value of an algorithm counts (RFC 9651).
fn content_digest(value: &str) -> Option<Vec<Digest>> {
    let mut digests = Vec::new();
    for algorithm in CONTENT_DIGESTS {
        let mut members = value.rsplit(',').filter_map(|member| member.trim().split_once('='));
        if let Some((_, sum)) = members.find(|(key, _)| key.eq_ignore_ascii_case(algorithm)) {
            let (encoded, _parameters) = sum.strip_prefix(':')?.split_once(':')?;
            let expected = base64_simd::forgiving_decode_to_vec(encoded.as_bytes()).ok()?;
            digests.push(Digest::new("Content-Digest", algorithm, expected)?);
        }
    }
    (!digests.is_empty()).then_some(digests)
}

/// The first usable one of a list such as `SHA1:… MD5:… ADLER32:…`.
fn oc_checksum(value: &str) -> Option<Vec<Digest>> {
    let mut sums = value.split([' ', '\t', ',']).filter_map(|sum| sum.split_once(':'));
    let usable =
        sums.find_map(|(algorithm, sum)| Digest::new("OC-Checksum", algorithm, hex::decode(sum).ok()?));
    Some(vec![usable?])
}
