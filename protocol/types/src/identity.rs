//! The random names of clusters and of catalog databases.

use std::fmt;
use std::str::FromStr;

use minicbor::{Decode, Encode};

/// A cluster's random name, drawn by its founder.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct ClusterId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

/// A catalog database's random name, drawn when it is created or found to be behind what it was.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct DatabaseId(#[cbor(n(0), with = "minicbor::bytes")] pub [u8; 16]);

/// The bits of a generation that are random; those above name the database.
const GENERATION_BITS: u32 = 40;

impl DatabaseId {
    /// The generation of a log that begins in this database: its upper 24 bits are this id's, its lower
    /// 40 those of `random`. So anybody can tell the logs of a lost database from those of its
    /// successor. Two databases of a node share their upper bits once in 2^24 times: then what the lost
    /// one left open is kept, and nothing else comes of it.
    pub fn generation(&self, random: u64) -> u64 {
        let [a, b, c, ..] = self.0;
        let database = u64::from_be_bytes([0, 0, 0, 0, 0, a, b, c]);
        database << GENERATION_BITS | random & ((1 << GENERATION_BITS) - 1)
    }

    /// Whether a log of this generation may be of this database.
    pub fn began(&self, generation: u64) -> bool {
        self.generation(generation) == generation
    }
}

impl ClusterId {
    /// The cluster's name in a home network, such as `kepler-3f9a.local`. It has the first four digits of the id.
    pub fn local_name(self) -> String {
        let [first, second, ..] = self.0;
        format!("kepler-{first:02x}{second:02x}.local")
    }
}

/// Whether a host in lower case has the form of [`ClusterId::local_name`].
pub fn is_local_name(host: &str) -> bool {
    let digits = host.strip_prefix("kepler-").and_then(|rest| rest.strip_suffix(".local"));
    digits.is_some_and(|digits| digits.len() == 4 && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

/// A text that is not a [`ClusterId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a cluster id is 32 hex digits")]
pub struct InvalidClusterId;

impl FromStr for ClusterId {
    type Err = InvalidClusterId;

    fn from_str(text: &str) -> Result<Self, InvalidClusterId> {
        let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        let number = u128::from_str_radix(text, 16).ok().filter(|_| is_hex);
        number.map(|number| Self(number.to_be_bytes())).ok_or(InvalidClusterId)
    }
}

crate::text::text_in_json!(ClusterId);

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Debug for DatabaseId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}
