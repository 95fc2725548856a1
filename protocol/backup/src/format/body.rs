//! The content of a blob in memory. The tree of a large folder is written, verified and parsed without its whole plaintext.

use std::io::{self, BufReader, Read as _, Write};

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::{Id, LEVEL, MAX_BYTES, compress, decompress};

/// More JSON than this is parsed as a stream, which is slower.
const PARSED_AT_ONCE: u32 = 1 << 20;

/// A blob's content, which is known to have its id.
pub struct BlobBody {
    bytes: Bytes,
    /// Present if `bytes` are compressed.
    uncompressed_length: Option<u32>,
}

impl BlobBody {
    pub fn plain(bytes: impl Into<Bytes>) -> Self {
        Self { bytes: bytes.into(), uncompressed_length: None }
    }

    /// Compresses the plaintext that `write` gives piece by piece.
    pub fn streamed(write: impl FnOnce(&mut dyn Write) -> io::Result<()>) -> (Id, Self) {
        let stream = || {
            let mut measured = HashingWriter::new(zstd::Encoder::new(Vec::new(), LEVEL)?);
            write(&mut measured)?;
            let id = measured.id();
            let bytes = measured.inner.finish()?.into();
            io::Result::Ok((id, Self { bytes, uncompressed_length: Some(measured.length) }))
        };
        stream().expect("compressing to memory cannot fail")
    }

    /// `None` unless the plaintext of `stored` has this id.
    pub fn verify(id: Id, is_compressed: bool, stored: Vec<u8>) -> Option<Self> {
        if !is_compressed {
            return (Id::of(&stored) == id).then(|| Self::plain(stored));
        }
        let mut measured = HashingWriter::new(io::sink());
        let mut plain = zstd::Decoder::with_buffer(&stored[..]).ok()?.take(MAX_BYTES as u64 + 1);
        let is_intact = io::copy(&mut plain, &mut measured).ok()? <= MAX_BYTES as u64 && measured.id() == id;
        drop(plain);
        is_intact.then(|| Self { bytes: stored.into(), uncompressed_length: Some(measured.length) })
    }

    /// The bytes for a pack, and the length of the plaintext if they are compressed.
    pub fn into_stored(self) -> (Bytes, Option<u32>) {
        if self.uncompressed_length.is_none() {
            let compressed = compress(&self.bytes);
            if compressed.len() < self.bytes.len() {
                return (compressed.into(), Some(length(&self.bytes)));
            }
        }
        (self.bytes, self.uncompressed_length)
    }

    pub fn into_plain(self) -> Vec<u8> {
        match self.uncompressed_length {
            Some(length) => decompress(&self.bytes, length as usize).expect("it was verified"),
            None => self.bytes.into(),
        }
    }

    /// `None` unless it is the JSON of a `T`.
    pub fn parse<T: DeserializeOwned>(self) -> Option<T> {
        if self.uncompressed_length.is_none_or(|length| length <= PARSED_AT_ONCE) {
            return serde_json::from_slice(&self.into_plain()).ok();
        }
        let plain = zstd::Decoder::with_buffer(&self.bytes[..]).ok()?;
        serde_json::from_reader(BufReader::new(plain)).ok()
    }
}

pub(super) fn length(bytes: &[u8]) -> u32 {
    bytes.len().try_into().expect("chunks, trees and packs are far below 4 GiB")
}

/// Hashes and counts the bytes that it passes on.
struct HashingWriter<W> {
    inner: W,
    hash: Context,
    length: u32,
}

impl<W> HashingWriter<W> {
    fn new(inner: W) -> Self {
        Self { inner, hash: Context::new(&SHA256), length: 0 }
    }

    fn id(&self) -> Id {
        Id(self.hash.clone().finish().as_ref().try_into().expect("a SHA-256 has 32 bytes"))
    }
}

impl<W: Write> Write for HashingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.inner.write_all(bytes)?;
        self.hash.update(bytes);
        self.length += length(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::to_json;

    #[test]
    fn a_large_blob_is_verified_and_parsed_while_it_stays_compressed() {
        let text = "a".repeat(PARSED_AT_ONCE as usize);
        let json = to_json(&text);
        let (id, body) =
            BlobBody::streamed(|out| json.chunks(1_000).try_for_each(|piece| out.write_all(piece)));
        assert_eq!(id, Id::of(&json));
        let (stored, uncompressed_length) = body.into_stored();
        assert_eq!(uncompressed_length, Some(length(&json)));

        assert!(BlobBody::verify(Id::of(b"another"), true, stored.to_vec()).is_none());
        assert!(BlobBody::verify(id, true, stored[..stored.len() - 1].to_vec()).is_none());
        let verified = BlobBody::verify(id, true, stored.to_vec()).unwrap();
        assert!(verified.bytes.len() < 1_000);
        assert_eq!(verified.parse(), Some(text));
    }
}
