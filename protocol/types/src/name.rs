//! Names: a file's path in the store.
//!
//! Invariant: a [`Name`] is UTF-8 of 1 to 1,024 bytes without control characters and without
//! empty, `.` or `..` segments. It may end in a slash: then it is a folder's marker, which has attributes and usually no
//! bytes. Nothing else about it has meaning: folders are only prefixes.
//!
//! Internal records are stored under *system names*: U+0001 followed by a name. Client input never parses as a system name.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use crate::text::{text_in_cbor, text_in_json};

/// The longest name, in bytes.
pub const MAX_NAME_BYTES: usize = 1024;

/// The longest system name: it may hold a name and a few words.
const MAX_SYSTEM_BYTES: usize = 2 * MAX_NAME_BYTES;

/// The first character of system names. It sorts before every character that an ordinary name can start with.
const SYSTEM: char = '\u{1}';

/// The prefix that lists all system names.
pub const OWN: &str = "\u{1}";

/// The lower bound of ordinary names in sort order.
pub const FIRST: &str = " ";

/// A file's path in the store; cheap to clone.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<str>);

impl Name {
    /// The name as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The system name for `text`.
    ///
    /// # Errors
    /// The text is not a valid name.
    pub fn system(text: &str) -> Result<Self, InvalidName> {
        check(text, MAX_SYSTEM_BYTES)?;
        Ok(Self(format!("{SYSTEM}{text}").into()))
    }

    /// Parses a name from a member or the database, which may be a system name.
    ///
    /// # Errors
    /// The text is neither a valid name nor a valid system name.
    pub fn stored(text: &str) -> Result<Self, InvalidName> {
        text.strip_prefix(SYSTEM).map_or_else(|| text.parse(), Self::system)
    }

    /// Whether this is a system name.
    pub fn is_system(&self) -> bool {
        self.0.starts_with(SYSTEM)
    }

    /// Whether it is a folder's marker.
    pub fn is_folder(&self) -> bool {
        self.0.ends_with('/')
    }

    /// The name's position on the ring of home replicas: the first 8 bytes, big-endian, of
    /// SHA-256("kepler-name-v1", 0x00, name).
    pub fn key(&self) -> u64 {
        let digest = Sha256::new().chain_update(b"kepler-name-v1\0").chain_update(&*self.0).finalize();
        u64::from_be_bytes(*digest.first_chunk().expect("a digest has 32 bytes"))
    }
}

/// Why a text is not a valid name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidName {
    /// It has no bytes.
    #[error("the name is empty: give at least one character")]
    Empty,
    /// It is longer than [`MAX_NAME_BYTES`].
    #[error("the name has {0} bytes: shorten it to at most 1,024")]
    TooLong(usize),
    /// It has a control character.
    #[error("the name contains the control character U+{0:04X}: remove it")]
    Control(u32),
    /// A segment between slashes is empty, `.` or `..`.
    #[error("the name has an empty, \".\" or \"..\" segment: remove it")]
    Segment,
}

impl FromStr for Name {
    type Err = InvalidName;

    fn from_str(text: &str) -> Result<Self, InvalidName> {
        check(text, MAX_NAME_BYTES)?;
        Ok(Self(text.into()))
    }
}

fn check(text: &str, max_bytes: usize) -> Result<(), InvalidName> {
    if text.is_empty() {
        return Err(InvalidName::Empty);
    }
    if text.len() > max_bytes {
        return Err(InvalidName::TooLong(text.len()));
    }
    if let Some(control) = text.chars().find(|c| c.is_control()) {
        return Err(InvalidName::Control(u32::from(control)));
    }
    let path = text.strip_suffix('/').unwrap_or(text);
    if path.split('/').any(|segment| matches!(segment, "" | "." | "..")) {
        return Err(InvalidName::Segment);
    }
    Ok(())
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

text_in_json!(Name);
text_in_cbor!(Name, Name::stored);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_once_at_the_edge() {
        for good in ["a", "a/", "a/b/", "a/b.txt", "日本/語", "...", "a b+c%", &"x".repeat(1024)] {
            assert_eq!(good.parse::<Name>().unwrap().as_str(), good);
        }
        let cases = [
            ("", InvalidName::Empty),
            ("/a", InvalidName::Segment),
            ("/", InvalidName::Segment),
            ("a/b//", InvalidName::Segment),
            ("a/./", InvalidName::Segment),
            ("\u{1}a", InvalidName::Control(1)),
            ("a//b", InvalidName::Segment),
            ("a/../b", InvalidName::Segment),
            (".", InvalidName::Segment),
            ("a\nb", InvalidName::Control(10)),
            ("a\u{85}b", InvalidName::Control(0x85)),
        ];
        for (bad, why) in cases {
            assert_eq!(bad.parse::<Name>(), Err(why), "{bad:?}");
        }
        assert_eq!("é".repeat(513).parse::<Name>(), Err(InvalidName::TooLong(1026)));
    }
    #[test]
    fn client_input_never_parses_as_a_system_name() {
        let name = Name::system("uploads/7/").unwrap();
        assert!(name.is_system() && name.is_folder() && name.as_str() < FIRST);
        assert_eq!(Name::stored(name.as_str()), Ok(name.clone()));
        assert_eq!(minicbor::decode::<Name>(&minicbor::to_vec(&name).unwrap()).unwrap(), name);
        assert!(name.as_str().parse::<Name>().is_err());
        assert!(serde_json::from_value::<Name>(serde_json::to_value(&name).unwrap()).is_err());
        assert_eq!(Name::stored("a/"), "a/".parse());
        assert_eq!(Name::stored("\u{1}\u{1}a"), Err(InvalidName::Control(1)));
        assert!(Name::system(&"x".repeat(2048)).is_ok() && Name::system(&"x".repeat(2049)).is_err());
    }
}
