//! Attributes: key-value metadata of a version, such as the file's modification time.
//!
//! Only writers and readers need to interpret them. Nodes store, replicate and compare them with the rest of the version.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use minicbor::bytes::ByteSlice;
use minicbor::{Decode, Decoder, Encode, Encoder, decode, encode};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The maximum total size of a version's keys and values.
pub const MAX_BYTES: usize = 8 << 10;

/// The longest key, in bytes.
const MAX_KEY_BYTES: usize = 255;

/// A sorted map of at most [`MAX_BYTES`] in total.
///
/// A key is text of 1 to 255 bytes without control characters. A value is arbitrary bytes. In JSON a value is text, with
/// `%`, control characters and invalid UTF-8 percent-encoded.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Attributes {
    map: BTreeMap<String, Vec<u8>>,
    /// The total size of keys and values, cached so that many inserts take linear time.
    bytes: usize,
}

/// Why a version cannot have an attribute.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidAttribute {
    /// The key is empty, too long, or has a control character.
    #[error("an attribute key must have 1 to 255 bytes and no control character")]
    Key,
    /// The same key was given before.
    #[error("the attribute {0} is given twice")]
    Twice(String),
    /// There are too many bytes.
    #[error("the attributes exceed 8,192 bytes: remove some")]
    TooMuch,
    /// A `%` is not followed by two hex digits.
    #[error("a % in an attribute must be followed by two hex digits")]
    Escape,
}

impl Attributes {
    /// Adds an attribute.
    ///
    /// # Errors
    /// The key is malformed or already present, or the total size would exceed [`MAX_BYTES`].
    pub fn insert(&mut self, key: &str, value: impl Into<Vec<u8>>) -> Result<(), InvalidAttribute> {
        if !(1..=MAX_KEY_BYTES).contains(&key.len()) || key.chars().any(char::is_control) {
            return Err(InvalidAttribute::Key);
        }
        if self.map.contains_key(key) {
            return Err(InvalidAttribute::Twice(key.to_owned()));
        }
        let value = value.into();
        let bytes = self.bytes + key.len() + value.len();
        if bytes > MAX_BYTES {
            return Err(InvalidAttribute::TooMuch);
        }
        self.map.insert(key.to_owned(), value);
        self.bytes = bytes;
        Ok(())
    }

    /// Removes an attribute and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<Vec<u8>> {
        self.map.remove(key).inspect(|value| self.bytes -= key.len() + value.len())
    }

    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&[u8]> {
        self.map.get(key).map(Vec::as_slice)
    }

    /// All attributes, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.map.iter().map(|(key, value)| (key.as_str(), value.as_slice()))
    }

    /// Whether there are no attributes.
    pub fn is_empty(&self) -> bool {
        self.map.is_empty()
    }
}

impl<C> Encode<C> for Attributes {
    fn encode<W: encode::Write>(&self, e: &mut Encoder<W>, _: &mut C) -> Result<(), encode::Error<W::Error>> {
        e.map(self.map.len() as u64)?;
        for (key, value) in &self.map {
            e.str(key)?.bytes(value)?;
        }
        Ok(())
    }

    /// An empty map is omitted, which preserves the encoding from before attributes existed.
    fn is_nil(&self) -> bool {
        self.is_empty()
    }
}

impl<'b, C> Decode<'b, C> for Attributes {
    fn decode(d: &mut Decoder<'b>, _: &mut C) -> Result<Self, decode::Error> {
        let mut attributes = Self::default();
        for pair in d.map_iter::<&str, &ByteSlice>()? {
            let (key, value) = pair?;
            attributes.insert(key, &**value).map_err(decode::Error::custom)?;
        }
        Ok(attributes)
    }

    fn nil() -> Option<Self> {
        Some(Self::default())
    }
}

impl Serialize for Attributes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter().map(|(key, value)| (key, to_text(value))))
    }
}

impl schemars::JsonSchema for Attributes {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Attributes".into()
    }

    fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
        schemars::json_schema!({ "type": "object", "additionalProperties": { "type": "string" } })
    }
}

impl<'de> Deserialize<'de> for Attributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut attributes = Self::default();
        for (key, text) in BTreeMap::<String, String>::deserialize(deserializer)? {
            let value = from_text(&text).ok_or(InvalidAttribute::Escape).map_err(de::Error::custom)?;
            attributes.insert(&key, value).map_err(de::Error::custom)?;
        }
        Ok(attributes)
    }
}

/// Percent-encodes `%`, control characters and invalid UTF-8, so that the result is one line of text.
fn to_text(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '%' | '\0'..='\x1f' | '\x7f' => write!(text, "%{:02X}", u32::from(character)),
                _ => text.write_char(character),
            }
            .expect("writing to memory cannot fail");
        }
        for byte in chunk.invalid() {
            write!(text, "%{byte:02X}").expect("writing to memory cannot fail");
        }
    }
    text
}

fn from_text(text: &str) -> Option<Vec<u8>> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let digits = part.get(..2).filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()))?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use kepler_testkit::fuzz;
    use proptest::prelude::*;

    use super::*;

    fn some() -> Attributes {
        let mut some = Attributes::default();
        some.insert("mtime", "2026-03-01T12:00:00Z").unwrap();
        some.insert("link", [b'%', 0xff, b'a']).unwrap();
        some
    }

    #[test]
    fn attributes_are_bounded_and_keys_are_unique() {
        let mut many = some();
        assert_eq!(many.insert("link", ""), Err(InvalidAttribute::Twice("link".into())));
        for key in ["", "a\nb", &"k".repeat(256)] {
            assert_eq!(many.insert(key, ""), Err(InvalidAttribute::Key), "{key}");
        }
        assert_eq!(many.insert("big", vec![0; MAX_BYTES]), Err(InvalidAttribute::TooMuch));
        assert_eq!(many, some());
        let left = MAX_BYTES - "mtime2026-03-01T12:00:00Zlink%_abig".len();
        assert_eq!(many.insert("big", vec![0; left]), Ok(()));
        assert_eq!(many.insert("x", ""), Err(InvalidAttribute::TooMuch));
    }

    #[test]
    fn values_are_percent_encoded_in_json() {
        let json = r#"{"link":"%25%FFa","mtime":"2026-03-01T12:00:00Z"}"#;
        assert_eq!(serde_json::to_string(&some()).unwrap(), json);
        assert_eq!(serde_json::from_str::<Attributes>(json).unwrap(), some());
        assert_eq!(to_text(b"a\nb\x7f"), "a%0Ab%7F", "one line");
        for bad in [r#"{"a":"%"}"#, r#"{"a":"%2"}"#, r#"{"a":"%+1"}"#, r#"{"a":"%é"}"#] {
            assert!(serde_json::from_str::<Attributes>(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn the_decoder_survives_arbitrary_bytes() {
        let examples = [minicbor::to_vec(some()).unwrap()];
        let parse = |bytes: &[u8]| minicbor::decode::<Attributes>(bytes).ok();
        fuzz::bears_anything(&examples, 1 << 16, 5_000, parse);
        fuzz::trusts_no_length(&examples, parse);
    }

    proptest! {
        #[test]
        fn any_bytes_survive_as_text(bytes: Vec<u8>) {
            prop_assert_eq!(from_text(&to_text(&bytes)), Some(bytes));
        }
    }
}
