//! Past versions: what stays of a superseded version while the cluster keeps history.
//!
//! A past version has the dot of its version, so the references of its chunks stay live without any change to them.

pub(crate) mod changes;
pub(crate) mod review;

use std::fmt;
use std::str::FromStr;

use kepler_types::access::CallerId;
use kepler_types::attributes::Attributes;
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};
pub use kepler_types::version::{Fate, MAX_ENDED, Note};
use minicbor::{Decode, Encode};

use crate::seen::Seen;

/// The most ends that a past version keeps: the earliest.
pub const MAX_ENDS: usize = 16;

/// A superseded version, or a delete marker.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct PastVersion {
    /// The version as it was written. Only a delete marker has no content.
    #[n(0)]
    pub version: Version,
    /// The writes that superseded it, earliest first: several if they were concurrent, none in a delete marker.
    #[n(1)]
    pub ends: Vec<End>,
}

/// A write that superseded a version.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(map)]
pub struct End {
    /// When it was written; never before the version that it ends.
    #[n(0)]
    pub at: UnixMillis,
    /// Its dot. `None` while this node knows only that the version was superseded: the other fields are estimates then.
    #[n(1)]
    pub dot: Option<Dot>,
    /// The caller that wrote it.
    #[n(2)]
    pub by: Option<CallerId>,
    #[n(3)]
    pub why: Why,
}

#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Why {
    #[n(0)]
    Replaced,
    #[n(1)]
    Deleted,
    #[n(2)]
    Moved {
        /// The new name.
        #[n(0)]
        name: Name,
        /// The version under the new name.
        #[n(1)]
        dot: Dot,
    },
}

impl End {
    /// The end that `successor` gives to `version`.
    pub fn of(version: &Version, successor: &Version) -> Self {
        let why = match (&successor.content, &successor.moved) {
            (Some(_), _) => Why::Replaced,
            (None, None) => Why::Deleted,
            (None, Some(moved)) => Why::Moved { name: moved.name.clone(), dot: moved.dot },
        };
        let at = successor.created_at.max(version.created_at);
        Self { at, dot: Some(successor.dot), by: successor.by.clone(), why }
    }

    /// An estimate from the latest version of the name, for use until the successor is known.
    pub fn estimate(version: &Version, latest: Option<&Version>) -> Self {
        let at = latest.map_or(version.created_at, |latest| latest.created_at.max(version.created_at));
        let is_live = latest.is_some_and(|latest| !latest.is_tombstone());
        Self { at, dot: None, by: None, why: if is_live { Why::Replaced } else { Why::Deleted } }
    }
}

impl PastVersion {
    pub const fn dot(&self) -> Dot {
        self.version.dot
    }

    /// The earliest end; `None` in a delete marker.
    pub fn end(&self) -> Option<&End> {
        self.ends.first()
    }

    /// When the version stopped being current. For a delete marker, when it was written.
    pub fn ended_at(&self) -> UnixMillis {
        self.end().map_or(self.version.created_at, |end| end.at)
    }

    /// Whether its end is only an estimate. Such a past version must not expire by its age.
    pub fn is_estimated(&self) -> bool {
        self.end().is_some_and(|end| end.dot.is_none())
    }

    /// The attributes of a delete marker.
    pub fn marker(&self) -> Option<&Attributes> {
        self.version.marker()
    }

    /// Whether the version survived at a wall-clock time.
    pub fn was_current_at(&self, time: UnixMillis) -> bool {
        self.version.created_at <= time && time < self.ended_at()
    }

    /// Whether the version survived on a node that had seen exactly `seen`.
    pub fn was_current_under(&self, seen: &Seen) -> bool {
        let has_ended = self.ends.iter().filter_map(|end| end.dot.as_ref()).any(|dot| seen.contains(dot));
        !self.version.is_tombstone() && seen.contains(&self.version.dot) && !has_ended
    }

    /// Its place among the past versions of its name.
    pub const fn position(&self) -> Position {
        Position { created_at: self.version.created_at, dot: self.version.dot }
    }

    /// Merges further ends, in any order with the same result. Known ends replace an estimate. Returns whether that
    /// changed the past version.
    pub fn merge_ends(&mut self, ends: impl IntoIterator<Item = End>) -> bool {
        let mut merged: Vec<End> =
            self.ends.iter().cloned().chain(ends).filter(|end| end.dot.is_some()).collect();
        merged.sort_by_key(|end| (end.at, end.dot));
        merged.dedup_by_key(|end| end.dot);
        merged.truncate(MAX_ENDS);
        let changes = !merged.is_empty() && !self.version.is_tombstone() && merged != self.ends;
        if changes {
            self.ends = merged;
        }
        changes
    }
}

/// Orders the past versions of one name by when they were written. As text it is a cursor for listings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    pub created_at: UnixMillis,
    pub dot: Dot,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.created_at.0, self.dot)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid cursor: pass the value of `next` from the previous page")]
pub struct InvalidPosition;

impl FromStr for Position {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        let (millis, dot) = text.split_once('-').ok_or(InvalidPosition)?;
        let created_at = UnixMillis(millis.parse().map_err(|_| InvalidPosition)?);
        Ok(Self { created_at, dot: dot.parse().map_err(|_| InvalidPosition)? })
    }
}
