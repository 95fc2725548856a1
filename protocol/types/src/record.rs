//! Typed records: small values that the cluster keeps for itself under system names.
//!
//! A record is a version in the catalog like any file's, so it is replicated, voted on and repaired by the same rules, and
//! every member holds all of them. A record type says where its records live ([`Record`]) and how they are encoded
//! ([`Encoding`], usually by way of [`Cbor`]).
//!
//! Invariant: a record that cannot be decoded is reported as [`Undecodable`]. It is never treated as absent, because it may
//! be a lock, a revocation or a retention rule.

use std::fmt::{self, Display};
use std::str::FromStr;
use std::time::Duration;

use minicbor::{Decode, Encode};

use crate::attributes::Attributes;
use crate::name::{InvalidName, Name, OWN};
use crate::time::UnixMillis;
use crate::version::{Dot, Version};

/// The largest body of a record, in bytes.
pub const MAX_BODY_BYTES: usize = 16 << 20;

/// The attribute that holds a [`Cbor`] record while it fits.
const VALUE: &str = "record";

/// The attribute that holds the format number of a [`Cbor`] record; absent for format 1.
const FORMAT: &str = "format";

/// A type of record. Each record lives under the system name `PREFIX`, key, `SUFFIX`.
pub trait Record: Encoding {
    /// The prefix of this type's names.
    const PREFIX: &'static str;
    /// The suffix of this type's names. Types that share a prefix differ in a suffix that begins with a slash.
    const SUFFIX: &'static str = "";
    /// Identifies a record within this type.
    type Key: Display + FromStr;
}

/// How a value is stored. Every form that a release has written must stay decodable.
pub trait Encoding: Sized {
    /// The stored form.
    ///
    /// # Errors
    /// The value is too large to be stored.
    fn encode(&self) -> Result<EncodedRecord, TooLarge>;

    /// The value of a stored form.
    ///
    /// # Errors
    /// The form is damaged, or a later release wrote it.
    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord>;
}

/// The standard encoding: CBOR with a format number.
///
/// A new optional field needs no new format. Any other change raises [`Cbor::FORMAT`], converts the earlier formats in
/// [`Cbor::upgrade`], and waits for a format level before it is written.
pub trait Cbor: Encode<()> + for<'b> Decode<'b, ()> {
    /// The format that this release writes.
    const FORMAT: u32 = 1;

    /// Converts a record of an earlier format.
    ///
    /// # Errors
    /// The bytes are not of that format.
    fn upgrade(format: u32, _bytes: &[u8]) -> Result<Self, MalformedRecord> {
        Err(MalformedRecord(format!("format {format} is unknown")))
    }
}

impl<T: Cbor> Encoding for T {
    fn encode(&self) -> Result<EncodedRecord, TooLarge> {
        let mut encoded = EncodedRecord::default();
        if T::FORMAT != 1 {
            encoded.set(FORMAT, T::FORMAT.to_string())?;
        }
        encoded.set_or_spill(VALUE, to_cbor(self))?;
        Ok(encoded)
    }

    fn decode(encoded: &EncodedRecord) -> Result<Self, MalformedRecord> {
        let format = encoded.parse_optional(FORMAT)?.unwrap_or(1);
        let bytes = encoded.get_or_spilled(VALUE)?;
        match format.cmp(&T::FORMAT) {
            std::cmp::Ordering::Less => T::upgrade(format, bytes),
            std::cmp::Ordering::Equal => Ok(minicbor::decode(bytes)?),
            std::cmp::Ordering::Greater => {
                Err(MalformedRecord(format!("format {format} needs a later release")))
            }
        }
    }
}

/// Implements [`Encoding`] for a unit type, whose records have no content.
#[macro_export]
macro_rules! marker_encoding {
    ($type:ty) => {
        impl $crate::record::Encoding for $type {
            fn encode(&self) -> Result<$crate::record::EncodedRecord, $crate::record::TooLarge> {
                Ok($crate::record::EncodedRecord::default())
            }

            fn decode(_: &$crate::record::EncodedRecord) -> Result<Self, $crate::record::MalformedRecord> {
                Ok(Self)
            }
        }
    };
}

pub use marker_encoding;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EncodedRecord {
    /// The content type of its version.
    pub content_type: Option<String>,
    /// The attributes of its version. Every member has them in its catalog.
    pub attributes: Attributes,
    /// Bytes that did not fit into the attributes. They are stored as chunks, so reading them may need other members.
    pub body: Vec<u8>,
}

impl EncodedRecord {
    /// Sets a field that was not set before.
    ///
    /// # Errors
    /// The attributes are full.
    pub fn set(&mut self, field: &str, value: impl Into<Vec<u8>>) -> Result<(), TooLarge> {
        self.attributes.insert(field, value).map_err(|_| TooLarge(crate::attributes::MAX_BYTES))
    }

    /// Sets the last field, or makes its value the body if the attributes have no room for it.
    ///
    /// # Errors
    /// The value exceeds [`MAX_BODY_BYTES`].
    pub fn set_or_spill(&mut self, field: &str, value: Vec<u8>) -> Result<(), TooLarge> {
        if value.len() > MAX_BODY_BYTES {
            return Err(TooLarge(MAX_BODY_BYTES));
        }
        if self.set(field, value.as_slice()).is_err() {
            self.body = value;
        }
        Ok(())
    }

    /// The value of a required field.
    ///
    /// # Errors
    /// The field is missing.
    pub fn get(&self, field: &str) -> Result<&[u8], MalformedRecord> {
        self.attributes.get(field).ok_or_else(|| MalformedRecord(format!("the field {field} is missing")))
    }

    /// The value that [`EncodedRecord::set_or_spill`] stored.
    ///
    /// # Errors
    /// There is neither a body nor the field.
    pub fn get_or_spilled(&self, field: &str) -> Result<&[u8], MalformedRecord> {
        if self.body.is_empty() { self.get(field) } else { Ok(&self.body) }
    }

    /// Parses a required text field.
    ///
    /// # Errors
    /// The field is missing or invalid.
    pub fn parse<T: FromStr>(&self, field: &str) -> Result<T, MalformedRecord> {
        let parsed = std::str::from_utf8(self.get(field)?).ok().and_then(|text| text.parse().ok());
        parsed.ok_or_else(|| MalformedRecord(format!("the field {field} is invalid")))
    }

    /// Parses an optional text field.
    ///
    /// # Errors
    /// The field is present and invalid.
    pub fn parse_optional<T: FromStr>(&self, field: &str) -> Result<Option<T>, MalformedRecord> {
        self.attributes.get(field).map(|_| self.parse(field)).transpose()
    }
}

/// The key of a type that has a single record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Singleton;

impl Display for Singleton {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        Ok(())
    }
}

impl FromStr for Singleton {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        text.is_empty().then_some(Self).ok_or(())
    }
}

/// A record as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredRecord<R: Record> {
    pub key: R::Key,
    pub value: R,
    /// The version that a compare-and-swap expects.
    pub version: Dot,
    /// When this version was written, by the writer's wall clock.
    pub written_at: UnixMillis,
}

impl<R: Record> StoredRecord<R> {
    /// Decodes a version under a name of this type. `body` is the version's content.
    ///
    /// # Errors
    /// The name has no valid key, or the value cannot be decoded.
    pub fn decode(version: &Version, body: Vec<u8>) -> Result<Self, Undecodable> {
        let undecodable = |reason: String| Undecodable::new(version, reason);
        let key = key_of::<R>(&version.name).ok_or_else(|| undecodable("its key is invalid".to_owned()))?;
        let content = version.content.clone().ok_or_else(|| undecodable("it is deleted".to_owned()))?;
        let encoded =
            EncodedRecord { content_type: content.content_type, attributes: content.attributes, body };
        let value = R::decode(&encoded).map_err(|MalformedRecord(reason)| undecodable(reason))?;
        Ok(Self { key, value, version: version.dot, written_at: version.created_at })
    }

    /// Like [`Self::decode`], for a scan, which continues past an unavailable body.
    ///
    /// # Errors
    /// The body is unavailable, or cannot be decoded.
    pub fn decode_scanned(version: &Version, body: Body) -> Result<Self, Undecodable> {
        let unavailable = |reason| Undecodable { is_unavailable: true, ..Undecodable::new(version, reason) };
        Self::decode(version, body.map_err(unavailable)?)
    }

    /// The time since it was written, by the wall clock.
    pub const fn age(&self, now: UnixMillis) -> Duration {
        Duration::from_millis(now.0.saturating_sub(self.written_at.0))
    }

    /// Decodes all live versions of one record, the head last. There are several if a write that got no answer surfaced
    /// after another had taken its place.
    ///
    /// # Errors
    /// One of them cannot be decoded.
    pub fn decode_all(mut versions: Vec<(Version, Vec<u8>)>) -> Result<Vec<Self>, Undecodable> {
        versions.sort_by_key(|(version, _)| version.stamp());
        versions.into_iter().map(|(version, body)| Self::decode(&version, body)).collect()
    }
}

/// The records of one type, in the order of their names.
pub struct Scan<R: Record> {
    /// The records that were decoded.
    pub records: Vec<StoredRecord<R>>,
    /// The records that could not be read or decoded.
    pub undecodable: Vec<Undecodable>,
}

impl<R: Record> Default for Scan<R> {
    fn default() -> Self {
        Self { records: Vec::new(), undecodable: Vec::new() }
    }
}

impl<R: Record> Scan<R> {
    /// Adds the next record.
    pub fn push(&mut self, decoded: Result<StoredRecord<R>, Undecodable>) {
        match decoded {
            Ok(stored) => self.records.push(stored),
            Err(undecodable) => self.undecodable.push(undecodable),
        }
    }
}

/// A value exceeds this many bytes when it is encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record exceeds {0} bytes")]
pub struct TooLarge(pub usize);

/// Why a stored record cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct MalformedRecord(pub String);

impl From<minicbor::decode::Error> for MalformedRecord {
    fn from(error: minicbor::decode::Error) -> Self {
        Self(error.to_string())
    }
}

/// The body of a record, or why it is unavailable.
pub type Body = Result<Vec<u8>, String>;

/// A record that exists and cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the record {} cannot be {} ({reason})", self.path(), self.failed_step())]
pub struct Undecodable {
    /// Its system name.
    pub name: Name,
    pub version: Dot,
    pub reason: Box<str>,
    /// Its body could not be read. The record may be intact, and come back with the members that hold it.
    pub is_unavailable: bool,
}

impl Undecodable {
    pub fn new(version: &Version, reason: String) -> Self {
        Self {
            name: version.name.clone(),
            version: version.dot,
            reason: reason.into(),
            is_unavailable: false,
        }
    }

    /// Its name as operators read and type it.
    pub fn path(&self) -> &str {
        self.name.as_str().trim_start_matches(OWN)
    }

    const fn failed_step(&self) -> &'static str {
        if self.is_unavailable { "read" } else { "decoded" }
    }
}

/// The system name of a record.
///
/// # Errors
/// The key makes no valid name.
pub fn name_of<R: Record>(key: &R::Key) -> Result<Name, InvalidName> {
    Name::system(&format!("{}{key}{}", R::PREFIX, R::SUFFIX))
}

/// The key in a system name, if the name is of this type.
pub fn key_of<R: Record>(name: &Name) -> Option<R::Key> {
    name.as_str().strip_prefix(OWN)?.strip_prefix(R::PREFIX)?.strip_suffix(R::SUFFIX)?.parse().ok()
}

/// The prefix that lists the names of a type.
pub fn prefix_of<R: Record>() -> String {
    format!("{OWN}{}", R::PREFIX)
}

pub fn to_cbor(value: &impl Encode<()>) -> Vec<u8> {
    minicbor::to_vec(value).expect("writing to memory cannot fail")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::chunk::{ChunkId, Codec};
    use crate::version::{Content, Context};

    #[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
    struct Days(#[n(0)] u32);

    impl Cbor for Days {}

    impl Record for Days {
        const PREFIX: &'static str = "keep/";
        type Key = u8;
    }

    /// The second format of `Days`.
    #[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
    struct Period(#[n(0)] String);

    impl Cbor for Period {
        const FORMAT: u32 = 2;

        fn upgrade(_: u32, bytes: &[u8]) -> Result<Self, MalformedRecord> {
            Ok(Self(format!("{}d", minicbor::decode::<Days>(bytes)?.0)))
        }
    }

    fn version(path: &str, attributes: Attributes) -> Version {
        Version {
            name: Name::system(path).unwrap(),
            dot: "a.0000000000000001.1".parse().unwrap(),
            context: Context::default(),
            count: 1,
            content: Some(Content { attributes, ..Content::new(ChunkId::of(Codec::Raw, b""), 0, 1) }),
            created_at: UnixMillis(7),
            moved: None,
            by: None,
            history: None,
            first: None,
        }
    }

    #[test]
    fn a_record_is_read_back_with_its_key_and_version() {
        let written = version("keep/3", Encoding::encode(&Days(30)).unwrap().attributes);
        assert_eq!(name_of::<Days>(&3), Ok(written.name.clone()));
        let expected =
            StoredRecord { key: 3, value: Days(30), version: written.dot, written_at: UnixMillis(7) };
        assert_eq!(StoredRecord::decode(&written, Vec::new()), Ok(expected));
    }

    #[test]
    fn an_unavailable_body_is_not_reported_as_damage() {
        let written = version("keep/3", Encoding::encode(&Days(30)).unwrap().attributes);
        let error =
            StoredRecord::<Days>::decode_scanned(&written, Err("no copy is reachable".into())).unwrap_err();
        assert!(error.is_unavailable);
        assert_eq!(error.to_string(), "the record keep/3 cannot be read (no copy is reachable)");
    }

    #[test]
    fn an_earlier_format_is_upgraded_and_a_later_one_is_refused() {
        let (old, new) =
            (Encoding::encode(&Days(30)).unwrap(), Encoding::encode(&Period("1y".into())).unwrap());
        assert_eq!(Encoding::decode(&old), Ok(Period("30d".into())));
        assert_eq!(Encoding::decode(&new), Ok(Period("1y".into())));
        assert_eq!(
            <Days as Encoding>::decode(&new),
            Err(MalformedRecord("format 2 needs a later release".into()))
        );
    }

    #[test]
    fn a_large_value_goes_into_the_body_up_to_a_limit() {
        let large = Period("x".repeat(crate::attributes::MAX_BYTES));
        let encoded = Encoding::encode(&large).unwrap();
        assert!(encoded.attributes.get(VALUE).is_none() && !encoded.body.is_empty());
        assert_eq!(Encoding::decode(&encoded), Ok(large));
        assert_eq!(Encoding::encode(&Period("x".repeat(MAX_BODY_BYTES))), Err(TooLarge(MAX_BODY_BYTES)));
    }

    #[test]
    fn a_damaged_value_or_key_is_undecodable_and_named() {
        let mut garbage = Attributes::default();
        garbage.insert(VALUE, [0xff]).unwrap();
        let intact = Encoding::encode(&Days(1)).unwrap().attributes;
        for (path, attributes) in [("keep/3", garbage), ("keep/3", Attributes::default()), ("keep/x", intact)]
        {
            let error = StoredRecord::<Days>::decode(&version(path, attributes), Vec::new()).unwrap_err();
            assert!(
                error.to_string().starts_with(&format!("the record {path} cannot be decoded (")),
                "{error}"
            );
        }
    }
}
