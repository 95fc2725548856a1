//! What S3 clients verify a file by: its ETag, its checksums and the sizes of the parts it was uploaded in.
//!
//! They are stored in one attribute together with the CID they describe, so they are ignored once the content changes.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::attributes::{Attributes, InvalidAttribute};
use crate::chunk::ChunkId;
use crate::version::Content;

/// The maximum number of parts in a multipart upload.
pub const MAX_PARTS: u32 = 10_000;

/// The attribute that stores [`Sums`].
pub const ATTRIBUTE: &str = "sums";

/// The attribute of a multipart upload that names the checksum chosen for it. The finished file does not have it.
pub const UPLOAD_CHECKSUM: &str = "kepler.checksum";

/// Begins the word that lists part sizes.
const PARTS: &str = "parts:";

/// The S3 ETag and checksums of a file or part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[cfg_attr(not(feature = "exhaustive"), non_exhaustive)]
pub struct Sums {
    /// The S3 ETag: the MD5 in hexadecimal, or for a multipart upload the MD5 of the parts' MD5s and the part count.
    pub etag: String,
    /// Other checksums by algorithm, in S3's notation.
    #[serde(skip_serializing_if = "BTreeMap::is_empty", default)]
    pub others: BTreeMap<String, String>,
    /// The parts of a multipart upload, if they are known.
    #[serde(skip)]
    pub parts: Option<PartSizes>,
}

/// The first bytes of a CID in hexadecimal.
fn digits(root: &ChunkId, bytes: usize) -> String {
    root.digest()[..bytes].iter().map(|byte| format!("{byte:02x}")).collect()
}

impl Sums {
    /// Stores the sums for the content with this root. Part sizes are left out if they do not fit.
    ///
    /// # Errors
    /// The attributes have no room for the rest either.
    pub fn keep(&self, root: &ChunkId, attributes: &mut Attributes) -> Result<(), InvalidAttribute> {
        attributes.remove(ATTRIBUTE);
        let others = self.others.iter().map(|(algorithm, sum)| format!(" {algorithm}={sum}"));
        let text = format!("{} {}{}", digits(root, 8), self.etag, others.collect::<String>());
        match &self.parts {
            Some(parts) if attributes.insert(ATTRIBUTE, format!("{text} {PARTS}{parts}")).is_ok() => Ok(()),
            _ => attributes.insert(ATTRIBUTE, text),
        }
    }

    /// A file's sums, if they were stored for its content. Any client can write the attribute, so nothing in it is trusted.
    pub fn read(content: &Content) -> Option<Self> {
        let text = std::str::from_utf8(content.attributes.get(ATTRIBUTE)?).ok()?;
        let mut words = text.split(' ');
        if words.next()? != digits(&content.root, 8) {
            return None;
        }
        let etag = words.next().filter(|tag| tag.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-'))?;
        let others = words.clone().filter_map(|word| word.split_once('='));
        Some(Self {
            etag: etag.to_owned(),
            others: others.map(|(name, sum)| (name.to_owned(), sum.to_owned())).collect(),
            parts: words.find_map(|word| PartSizes::parse(word.strip_prefix(PARTS)?, content.size)),
        })
    }

    /// The ETag that S3 shows for any file. A file written through another interface gets one that no client takes for an
    /// MD5.
    pub fn etag(content: &Content) -> String {
        Self::read(content).map_or_else(|| Self::of_root(&content.root), |sums| sums.etag)
    }

    /// The ETag of content whose MD5 is unknown.
    pub fn of_root(root: &ChunkId) -> String {
        digits(root, 16) + "-1"
    }
}

/// The sizes of a file's parts, as runs of (size, count).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartSizes(Vec<(u64, u32)>);

impl PartSizes {
    /// Collects the sizes of all parts, in order.
    pub fn new(sizes: &[u64]) -> Self {
        Self(sizes.chunk_by(|a, b| a == b).map(|run| (run[0], run.len() as u32)).collect())
    }

    /// The number of parts.
    pub fn count(&self) -> u32 {
        self.0.iter().map(|(_, count)| count).sum()
    }

    /// The byte range of each part.
    pub fn ranges(&self) -> impl Iterator<Item = Range<u64>> {
        let sizes = self.0.iter().flat_map(|(size, count)| std::iter::repeat_n(*size, *count as usize));
        sizes.scan(0, |end, size| {
            *end += size;
            Some(*end - size..*end)
        })
    }

    /// Parses what `Display` writes, if it adds up to `file_size`.
    fn parse(text: &str, file_size: u64) -> Option<Self> {
        let mut runs = Vec::new();
        let mut bytes = 0_u64;
        let mut parts = 0_u32;
        for run in text.split(',') {
            let (size, count) = run.split_once('*').unwrap_or((run, "1"));
            let (size, count): (u64, u32) = (size.parse().ok()?, count.parse().ok()?);
            bytes = bytes.checked_add(size.checked_mul(count.into())?)?;
            parts = parts.checked_add(count)?;
            runs.push((size, count));
        }
        (bytes == file_size && (1..=MAX_PARTS).contains(&parts)).then_some(Self(runs))
    }
}

impl fmt::Display for PartSizes {
    /// For example `5242880*3,17`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (size, count)) in self.0.iter().enumerate() {
            write!(f, "{}{size}", if index == 0 { "" } else { "," })?;
            if *count > 1 {
                write!(f, "*{count}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::Codec;

    fn content(size: u64) -> Content {
        Content::new(ChunkId::of(Codec::Raw, b"a"), size, 1)
    }

    fn kept(sums: &Sums, size: u64) -> Content {
        let mut content = content(size);
        sums.keep(&content.root, &mut content.attributes).unwrap();
        content
    }

    #[test]
    fn sums_apply_only_to_the_content_they_were_stored_for() {
        assert_eq!(Sums::read(&content(1)), None);
        assert!(Sums::etag(&content(1)).ends_with("-1") && Sums::etag(&content(1)).len() == 34);
        let others = BTreeMap::from([("crc32".to_owned(), "6LdIhQ==".to_owned())]);
        let sums = Sums { etag: "0cc175b9c0f1b6a831c399e269772661".to_owned(), others, parts: None };
        let mut content = kept(&sums, 1);
        sums.keep(&content.root, &mut content.attributes).unwrap();
        assert_eq!(Sums::read(&content), Some(sums.clone()));
        assert_eq!(Sums::etag(&content), sums.etag);
        content.root = ChunkId::of(Codec::Raw, b"b");
        assert_eq!(Sums::read(&content), None, "other bytes");
        assert_eq!(
            Sums::read(&kept(&Sums { etag: "<a>".to_owned(), ..sums }, 1)),
            None,
            "it would break XML"
        );
    }

    #[test]
    fn part_sizes_survive_storage_unless_they_do_not_fit() {
        let sums = |sizes: &[u64]| Sums { parts: Some(PartSizes::new(sizes)), ..Sums::default() };
        let parts = Sums::read(&kept(&sums(&[5, 5, 5, 2]), 17)).unwrap().parts.unwrap();
        assert_eq!((parts.to_string().as_str(), parts.count()), ("5*3,2", 4));
        assert_eq!(parts.ranges().collect::<Vec<_>>(), [0..5, 5..10, 10..15, 15..17]);
        let uneven: Vec<u64> = (5_000_000..5_010_000).collect();
        assert_eq!(Sums::read(&kept(&sums(&uneven), uneven.iter().sum())), Some(Sums::default()));
    }

    #[test]
    fn part_sizes_that_do_not_add_up_are_ignored() {
        for text in ["", "5*3", "17*0", "0*10001,17", "18446744073709551615,18", "17*", "-1,18"] {
            assert_eq!(PartSizes::parse(text, 17), None, "{text}");
        }
    }
}
