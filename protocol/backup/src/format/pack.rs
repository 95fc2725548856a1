//! Packs: encrypted blobs of one kind, followed by an encrypted list of them.

use serde::{Deserialize, Serialize};

use super::body::{BlobBody, length};
use super::cipher::{Key, Nonce};
use super::{Id, MAX_BYTES, decompress};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    Data = 0,
    Tree = 1,
}

/// A blob in its pack, as an index lists it.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Blob {
    pub id: Id,
    #[serde(rename = "type")]
    pub kind: Kind,
    pub offset: u32,
    pub length: u32,
    /// Present if it is compressed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uncompressed_length: Option<u32>,
}

impl Blob {
    /// The length of its plaintext. Encryption adds a nonce and a MAC of 16 bytes each.
    pub fn plain_length(&self) -> u32 {
        self.uncompressed_length.unwrap_or_else(|| self.length.saturating_sub(32))
    }
}

/// The plaintext of a blob; `None` unless it has this id.
pub fn open(key: &Key, id: Id, is_compressed: bool, sealed: &[u8]) -> Option<Vec<u8>> {
    let stored = key.open(sealed)?;
    let plain = if is_compressed { decompress(&stored, MAX_BYTES)? } else { stored };
    (Id::of(&plain) == id).then_some(plain)
}

/// Like [`open`], but the blob stays compressed.
pub fn verify(key: &Key, id: Id, is_compressed: bool, sealed: &[u8]) -> Option<BlobBody> {
    BlobBody::verify(id, is_compressed, key.open(sealed)?)
}

/// The length of a pack's header with the number that follows it, read from the pack's last bytes.
pub fn trailer_length(tail: &[u8]) -> Option<u64> {
    tail.last_chunk().map(|length| u64::from(u32::from_le_bytes(*length)) + 4)
}

/// The blobs of a pack of `size` bytes that ends with `tail`. `None` unless the header is intact and fits that size.
pub fn blobs_in(key: &Key, tail: &[u8], size: u64) -> Option<Vec<Blob>> {
    fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        bytes.split_off(..N)?.try_into().ok()
    }
    let trailer = trailer_length(tail)?;
    let start = tail.len().checked_sub(trailer.try_into().ok()?)?;
    let header = key.open(&tail[start..tail.len() - 4])?;
    let mut rest = &header[..];
    let mut blobs = Vec::new();
    let mut offset = 0;
    while let Some([flags]) = take(&mut rest) {
        let kind = if flags & 1 == 0 { Kind::Data } else { Kind::Tree };
        let length = u32::from_le_bytes(take(&mut rest)?);
        let uncompressed_length = match flags >> 1 {
            0 => None,
            1 => Some(u32::from_le_bytes(take(&mut rest)?)),
            _ => return None,
        };
        blobs.push(Blob { id: Id(take(&mut rest)?), kind, offset, length, uncompressed_length });
        offset = offset.checked_add(length)?;
    }
    (u64::from(offset) + trailer == size).then_some(blobs)
}

/// A pack that is being filled.
#[derive(Default)]
pub struct Packer {
    pub bytes: Vec<u8>,
    pub blobs: Vec<Blob>,
}

impl Packer {
    pub fn add(&mut self, key: &Key, nonce: Nonce, kind: Kind, id: Id, body: BlobBody) {
        let (stored, uncompressed_length) = body.into_stored();
        let offset = length(&self.bytes);
        key.seal_into(nonce, &stored, &mut self.bytes);
        self.blobs.push(Blob { id, kind, offset, length: length(&self.bytes) - offset, uncompressed_length });
    }

    /// The pack's file, and its blobs.
    pub fn finish(mut self, key: &Key, nonce: Nonce) -> (Vec<u8>, Vec<Blob>) {
        let mut header = Vec::new();
        for blob in &self.blobs {
            header.push(blob.kind as u8 | u8::from(blob.uncompressed_length.is_some()) << 1);
            header
                .extend([blob.length].into_iter().chain(blob.uncompressed_length).flat_map(u32::to_le_bytes));
            header.extend(blob.id.0);
        }
        let header = key.seal(nonce, &header);
        self.bytes.extend_from_slice(&header);
        self.bytes.extend(length(&header).to_le_bytes());
        (self.bytes, self.blobs)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::to_json;

    #[test]
    fn a_header_lists_the_blobs_of_a_whole_pack_only() {
        let key = Key([3; 64]);
        let mut packer = Packer::default();
        for plain in [&b"short"[..], &[7; 1000]] {
            packer.add(&key, [1; 16], Kind::Tree, Id::of(plain), BlobBody::plain(plain));
        }
        let (bytes, blobs) = packer.finish(&key, [2; 16]);
        let read = |file: &[u8]| blobs_in(&key, file, file.len() as u64);
        assert_eq!(to_json(&read(&bytes)), to_json(&blobs));
        for cut in 1..bytes.len() {
            assert!(read(&bytes[..cut]).is_none() && read(&bytes[cut..]).is_none());
        }
    }
}
