//! The types that a parameter can have, and their spellings.
//!
//! Only names are percent-decoded in a path, so an id has no second spelling. A name is decoded once and then validated, so
//! `%2F` is a slash like any other. Permissions are checked on the decoded name, never on the path.

use std::borrow::Cow;
use std::fmt::Display;

use kepler_types::access::{KeyId, UserName};
use kepler_types::chunk::ChunkId;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::shard::Redundancy;
use percent_encoding::percent_decode_str;

use super::{ThumbnailSize, ValueKind};
use crate::Durability;

/// Why the path and query of a request do not fit its operation. The text says what to send instead.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTarget {
    /// No file can have this name.
    #[error("{0}")]
    Name(String),
    /// A parameter is unknown, repeated, missing or malformed.
    #[error("{0}")]
    Parameter(String),
    /// The path cannot refer to anything.
    #[error("{0}")]
    NotFound(String),
}

/// The type of a parameter.
pub trait Value: Sized {
    /// The form of the value.
    const KIND: ValueKind = ValueKind::Text;

    /// Whether [`Value::absent`] has a value.
    const IS_OPTIONAL: bool = false;

    /// The value as unescaped text, or `None` if a request leaves it out.
    fn text(&self) -> Option<String>;

    /// Parses the decoded value of the query parameter `name`.
    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget>;

    /// Parses the part of a path that stands for the parameter `name`, which is still percent-encoded.
    fn from_path(name: &str, raw: &str) -> Result<Self, InvalidTarget> {
        Self::from_query(name, raw)
    }

    /// The value of a parameter that is left out.
    fn absent() -> Option<Self> {
        None
    }
}

/// Decodes strictly: every `%` begins two hex digits, and the result is UTF-8.
pub(super) fn percent_decode(text: &str) -> Option<Cow<'_, str>> {
    let whole = text
        .split('%')
        .skip(1)
        .all(|after| after.as_bytes().get(..2).is_some_and(|pair| pair.iter().all(u8::is_ascii_hexdigit)));
    if whole { percent_decode_str(text).decode_utf8().ok() } else { None }
}

fn invalid(error: impl Display) -> InvalidTarget {
    InvalidTarget::Parameter(error.to_string())
}

impl<T: Value> Value for Option<T> {
    const KIND: ValueKind = T::KIND;
    const IS_OPTIONAL: bool = true;

    fn text(&self) -> Option<String> {
        self.as_ref()?.text()
    }

    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
        T::from_query(name, text).map(Some)
    }

    fn from_path(name: &str, raw: &str) -> Result<Self, InvalidTarget> {
        if raw.is_empty() { Ok(None) } else { T::from_path(name, raw).map(Some) }
    }

    fn absent() -> Option<Self> {
        Some(None)
    }
}

impl<T: Value> Value for Vec<T> {
    const KIND: ValueKind = ValueKind::List;
    const IS_OPTIONAL: bool = true;

    fn text(&self) -> Option<String> {
        let texts: Vec<String> = self.iter().filter_map(T::text).collect();
        (!texts.is_empty()).then(|| texts.join(","))
    }

    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
        text.split(',').map(|item| T::from_query(name, item)).collect()
    }

    fn absent() -> Option<Self> {
        Some(Vec::new())
    }
}

impl Value for String {
    fn text(&self) -> Option<String> {
        Some(self.clone())
    }

    fn from_query(_: &str, text: &str) -> Result<Self, InvalidTarget> {
        Ok(text.to_owned())
    }
}

impl Value for bool {
    const KIND: ValueKind = ValueKind::Flag;
    const IS_OPTIONAL: bool = true;

    fn text(&self) -> Option<String> {
        self.then(|| "1".to_owned())
    }

    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
        match text {
            "0" => Ok(false),
            "1" => Ok(true),
            _ => Err(invalid(format_args!("the parameter {name} is neither 0 nor 1"))),
        }
    }

    fn absent() -> Option<Self> {
        Some(false)
    }
}

macro_rules! numbers {
    ($($type:ty),+) => {$(
        impl Value for $type {
            const KIND: ValueKind = ValueKind::Number;

            fn text(&self) -> Option<String> {
                Some(self.to_string())
            }

            fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
                text.parse().map_err(|_| invalid(format_args!("the parameter {name} is not a number")))
            }

            fn from_path(name: &str, raw: &str) -> Result<Self, InvalidTarget> {
                let number = Self::from_query(name, raw)?;
                if number.to_string() != raw {
                    return Err(invalid(format_args!("the parameter {name} has a sign or a leading zero")));
                }
                Ok(number)
            }
        }
    )+};
}

numbers!(u32, u64, usize);

impl Value for Name {
    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn from_query(_: &str, text: &str) -> Result<Self, InvalidTarget> {
        text.parse::<Self>().map_err(|error| InvalidTarget::Name(error.to_string()))
    }

    fn from_path(name: &str, raw: &str) -> Result<Self, InvalidTarget> {
        let text = percent_decode(raw).ok_or_else(|| {
            InvalidTarget::Name("the name has invalid percent-encoding or is not UTF-8".to_owned())
        })?;
        Self::from_query(name, &text)
    }
}

impl Value for UserName {
    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn from_query(_: &str, text: &str) -> Result<Self, InvalidTarget> {
        text.parse().map_err(invalid)
    }

    fn from_path(name: &str, raw: &str) -> Result<Self, InvalidTarget> {
        Self::from_query(name, Name::from_path(name, raw)?.as_str())
    }
}

impl Value for KeyId {
    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn from_query(_: &str, text: &str) -> Result<Self, InvalidTarget> {
        text.parse().map_err(invalid)
    }

    fn from_path(_: &str, raw: &str) -> Result<Self, InvalidTarget> {
        raw.parse::<Self>().map_err(|error| InvalidTarget::NotFound(error.to_string()))
    }
}

impl Value for ChunkId {
    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn from_query(_: &str, text: &str) -> Result<Self, InvalidTarget> {
        if text.contains('/') {
            return Err(invalid("paths below a block are not supported: end the path with its CID"));
        }
        text.parse().map_err(invalid)
    }
}

impl Value for NodeId {
    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn from_query(_: &str, text: &str) -> Result<Self, InvalidTarget> {
        text.parse().map_err(invalid)
    }
}

impl Value for Redundancy {
    const KIND: ValueKind = ValueKind::OneOf(&["copies", "2+1", "4+2", "8+3"]);

    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }

    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
        // A plus that is not percent-encoded arrives as a space.
        let parsed = text.parse::<Self>().or_else(|_| text.trim().replace(' ', "+").parse());
        parsed.map_err(|error| invalid(format_args!("the parameter {name} is invalid: {error}")))
    }
}

impl Value for Durability {
    const KIND: ValueKind = ValueKind::OneOf(&["fast", "quorum", "all"]);
    const IS_OPTIONAL: bool = true;

    fn text(&self) -> Option<String> {
        Some(self.as_str().to_owned())
    }

    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
        match text {
            "fast" => Ok(Self::Fast),
            "quorum" => Ok(Self::Quorum),
            "all" => Ok(Self::All),
            _ => Err(invalid(format_args!("{name} must be fast, quorum or all"))),
        }
    }

    fn absent() -> Option<Self> {
        Some(Self::default())
    }
}

impl Value for ThumbnailSize {
    const KIND: ValueKind = ValueKind::OneOf(&["small", "large"]);
    const IS_OPTIONAL: bool = true;

    fn text(&self) -> Option<String> {
        let word = match self {
            Self::Small => "small",
            Self::Large => "large",
        };
        Some(word.to_owned())
    }

    fn from_query(name: &str, text: &str) -> Result<Self, InvalidTarget> {
        match text {
            "small" => Ok(Self::Small),
            "large" => Ok(Self::Large),
            _ => Err(invalid(format_args!("{name} must be small or large"))),
        }
    }

    fn absent() -> Option<Self> {
        Some(Self::default())
    }
}
