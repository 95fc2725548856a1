//! Decodes an `aws-chunked` body whole and in pieces, and compares the result with that of a lenient reader.
//!
//! An input is a byte for the framing, one for the error of the declared length, one for the size of the pieces, and the
//! body. The lenient reader replaces each signature that is written as `?` by the right one.
#![no_main]

#[path = "../../../../node/s3/src/chunked/decoder.rs"]
mod decoder;
#[path = "../../../../node/s3/src/signing.rs"]
mod signing;

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::hmac;
use bytes::Bytes;
use decoder::{Decoder, Framing, FramingError, Trailers};
use kepler_fuzz::in_bounded_memory;
use signing::{SignatureChain, signing_key};

const SECRET: &str = "secret";
const TIME: &str = "20260301T000000Z";
const SCOPE: &str = "20260301/us-east-1/s3/aws4_request";
const SEED: &str = "seed";
const FRAMINGS: [Framing; 3] = [Framing::Unsigned, Framing::Signed, Framing::SignedWithTrailers];

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let [framing, length_error, piece, template @ ..] = input else { return };
    let framing = FRAMINGS[usize::from(*framing) % FRAMINGS.len()];
    let signed = SignedBody::of(template);
    let length = (signed.data.len() as u64).wrapping_add_signed(length_error.cast_signed().into());

    let whole = in_bounded_memory(&signed.body, || decode(framing, length, &signed.body, usize::MAX));
    assert_eq!(decode(framing, length, &signed.body, usize::from(*piece) + 1), whole);
    let Ok((data, _)) = &whole else { return };
    assert_eq!(*data, signed.data);
    assert_eq!(data.len() as u64, length);

    if framing != Framing::Unsigned {
        let mut changed = signed.body;
        let at = usize::from(*piece) * changed.len() / 256;
        changed[at] ^= 1;
        let outcome = decode(framing, length, &changed, usize::MAX);
        assert!(outcome.is_err() || outcome == whole, "a change of byte {at} was not noticed");
    }
});

fn decode(
    framing: Framing,
    length: u64,
    body: &[u8],
    piece: usize,
) -> Result<(Vec<u8>, Trailers), FramingError> {
    let mut decoder = Decoder::new(framing, SignatureChain::new(SECRET, TIME, "us-east-1", SEED), length);
    let mut all = Vec::new();
    for piece in body.chunks(piece) {
        let data;
        (decoder, data) = decoder.feed(Bytes::copy_from_slice(piece))?;
        all.extend_from_slice(&data);
    }
    Ok((all, decoder.finish()?))
}

/// A template with its signatures filled in, and the data of its chunks.
struct SignedBody {
    body: Vec<u8>,
    data: Vec<u8>,
    key: hmac::Key,
    previous: String,
}

impl SignedBody {
    fn of(mut template: &[u8]) -> Self {
        let key = signing_key(SECRET, SCOPE);
        let mut signed = Self { body: Vec::new(), data: Vec::new(), key, previous: SEED.to_owned() };
        while let Some(size) = signed.take_chunk(&mut template) {
            if size == 0 {
                break;
            }
        }
        signed.take_trailers(template);
        signed
    }

    /// Returns the size of the chunk, or `None` if the template does not go on with one.
    fn take_chunk(&mut self, template: &mut &[u8]) -> Option<usize> {
        let (line, rest) = template.split_at(template.iter().position(|byte| *byte == b'\n')? + 1);
        let line = str::from_utf8(line).ok()?;
        let size = usize::from_str_radix(line.split(';').next()?.trim(), 16).ok()?;
        let data = rest.get(..size)?;
        let end = if size == 0 { 0 } else { rest.len().min(size + 2) };
        if line.contains(';') {
            self.sign("PAYLOAD", &format!("{}\n{}", hash(b""), hash(data)));
        }
        self.body.extend_from_slice(line.replace('?', &self.previous).as_bytes());
        self.body.extend_from_slice(&rest[..end]);
        self.data.extend_from_slice(data);
        *template = &rest[end..];
        Some(size)
    }

    fn take_trailers(&mut self, template: &[u8]) {
        let Ok(text) = str::from_utf8(template) else { return self.body.extend_from_slice(template) };
        let mut trailers = BTreeMap::new();
        for (name, value) in text.lines().filter_map(|line| line.split_once(':')) {
            trailers.insert(name.to_ascii_lowercase(), value.trim_ascii());
        }
        trailers.remove("x-amz-trailer-signature");
        let lines: String = trailers.iter().map(|(name, value)| format!("{name}:{value}\n")).collect();
        self.sign("TRAILER", &hash(lines.as_bytes()));
        self.body.extend_from_slice(text.replacen('?', &self.previous, 1).as_bytes());
    }

    fn sign(&mut self, kind: &str, hashes: &str) {
        let text = format!("AWS4-HMAC-SHA256-{kind}\n{TIME}\n{SCOPE}\n{}\n{hashes}", self.previous);
        self.previous = hex::encode(hmac::sign(&self.key, text.as_bytes()));
    }
}

fn hash(bytes: &[u8]) -> String {
    hex::encode(digest(&SHA256, bytes))
}
