//! All versions of one name, as the procedures of [history](crate::history) read them from the local catalog.

use std::collections::BTreeMap;

use kepler_catalog::history::{PastVersion, Position};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;
use kepler_types::version::{Dot, Version};

/// The most past versions in a timeline. A name with more is read as several timelines, each with its live versions.
pub const MAX_PAST_VERSIONS: usize = 1_000;

/// The live and the past versions of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timeline {
    pub name: Name,
    /// Its survivors, without tombstones.
    pub live: Vec<Version>,
    /// Its past versions, the newest first; at most `limit`.
    pub past: Vec<PastVersion>,
    /// How many past versions were read at most: [`MAX_PAST_VERSIONS`] on a node.
    pub limit: usize,
    /// When this node stored each past version, by its own wall clock.
    pub learned_at: BTreeMap<Dot, UnixMillis>,
}

impl Timeline {
    pub const fn empty(name: Name) -> Self {
        Self {
            name,
            live: Vec::new(),
            past: Vec::new(),
            limit: MAX_PAST_VERSIONS,
            learned_at: BTreeMap::new(),
        }
    }

    /// The live versions, then the past ones.
    pub fn versions(&self) -> impl Iterator<Item = &Version> {
        self.live.iter().chain(self.past.iter().map(|past_version| &past_version.version))
    }

    /// Whether older past versions may be missing.
    pub const fn is_truncated(&self) -> bool {
        self.past.len() >= self.limit
    }

    /// The query for the name's next older timeline, if it may have one.
    pub fn older(&self) -> Option<Query> {
        let last = self.past.last().filter(|_| self.is_truncated())?;
        Some(Query::Older(self.name.clone(), last.position()))
    }
}

/// Which timelines are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// That of one name.
    Name(Name),
    /// That of one name, with the past versions before a position.
    Older(Name, Position),
    /// A page of names, in order.
    Page {
        prefix: String,
        /// Only names after this one.
        after: Option<String>,
        /// Only names up to this one.
        until: Option<String>,
        /// Whether names without past versions are included.
        with_live: bool,
    },
}

/// Which past versions are read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PastQuery {
    /// A page of those that ended from this time on, the earliest first.
    EndedSince(UnixMillis),
    /// The page after the past version with this end and this dot.
    EndedAfter(UnixMillis, Dot),
    /// Those that ended by a move to this name.
    MovedTo(Name),
}
