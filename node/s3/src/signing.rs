//! The keys and signatures of AWS Signature Version 4 that `s3s` does not compute for us.

use aws_lc_rs::digest::{Digest, SHA256, digest};
use aws_lc_rs::{constant_time, hmac};

/// The key that a secret gives for a scope such as `20260301/us-east-1/s3/aws4_request`.
pub fn signing_key(secret: &str, scope: &str) -> hmac::Key {
    let first = hmac::Key::new(hmac::HMAC_SHA256, format!("AWS4{secret}").as_bytes());
    scope.split('/').fold(first, |key, part| {
        hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref())
    })
}

/// The signatures of an `aws-chunked` body. Each covers the one before it, so chunks cannot be dropped or reordered.
pub struct SignatureChain {
    key: hmac::Key,
    time: String,
    scope: String,
    previous: String,
}

impl SignatureChain {
    /// `time` is the request's `x-amz-date`, and `seed` the verified signature of its head.
    pub fn new(secret: &str, time: &str, region: &str, seed: &str) -> Self {
        let day = time.split_once('T').map_or(time, |(day, _)| day);
        let scope = format!("{day}/{region}/s3/aws4_request");
        Self { key: signing_key(secret, &scope), time: time.to_owned(), scope, previous: seed.to_owned() }
    }

    /// Whether `given` is the signature of the next chunk, whose data has this SHA-256.
    #[must_use]
    pub fn verify_chunk(&mut self, data: Digest, given: &[u8]) -> bool {
        let hashes = format!("{}\n{}", hex::encode(digest(&SHA256, b"")), hex::encode(data));
        self.verify_next("PAYLOAD", &hashes, given)
    }

    /// Whether `given` is the signature of the trailers, written as sorted lines of `name:value`.
    #[must_use]
    pub fn verify_trailers(&mut self, lines: &str, given: &[u8]) -> bool {
        self.verify_next("TRAILER", &hex::encode(digest(&SHA256, lines.as_bytes())), given)
    }

    fn verify_next(&mut self, kind: &str, hashes: &str, given: &[u8]) -> bool {
        let text =
            format!("AWS4-HMAC-SHA256-{kind}\n{}\n{}\n{}\n{hashes}", self.time, self.scope, self.previous);
        self.previous = hex::encode(hmac::sign(&self.key, text.as_bytes()));
        constant_time::verify_slices_are_equal(self.previous.as_bytes(), given).is_ok()
    }
}
