//! Finds the names that a peer has missed, with a budget of rows for each page.
//!
//! Pages go by name, but only the dots tell what is missed. A search therefore reads the missed rows by dot, a budget at a
//! time, and sorts their names in memory. Until it has them all, each page scans the next rows by name. So the cursor
//! advances with every page, as the peer requires, and a newcomer, which lacks most rows, needs no list.
//!
//! A search only saves work. It takes in the latest writes before each use, and can be dropped at any time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use kepler_types::name::Name;
use kepler_types::time::Instant;
use kepler_types::version::{Dot, Origin};

use crate::Limits;
use crate::seen::{Seen, SeenSet};
use crate::storage::{NamedDot, Result, Storage};

/// The most searches that wait for their next page.
const MAX_SEARCHES: usize = 4;

/// How long a search waits for it.
const KEPT_FOR: Duration = Duration::from_secs(60);

/// The memory that a name takes in a list, beside its text.
const NAME_OVERHEAD: usize = 48;

/// Scanning by name is cheap enough while one in this many rows is missed.
const DENSE: usize = 4;

/// The searches that wait for their next page, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Searches(VecDeque<(Instant, Search)>);

impl Searches {
    /// The search that has stopped at `after` and covers what is `wanted`, or a new one.
    pub(super) fn resume(&mut self, wanted: &Seen, after: Option<&Name>) -> Search {
        let fits = |search: &Search| search.after.as_ref() == after && wanted.is_superset(&search.wanted);
        let found = self.0.iter().rposition(|(_, search)| fits(search));
        match found.and_then(|index| self.0.remove(index)) {
            Some((_, search)) => search,
            None => Search { after: after.cloned(), ..Search::default() },
        }
    }

    /// Keeps a search whose page has ended with the name `last`.
    pub(super) fn suspend(&mut self, now: Instant, mut search: Search, last: &Name) {
        search.advance(last);
        if self.0.len() == MAX_SEARCHES {
            self.0.pop_front();
        }
        self.0.push_back((now, search));
    }

    /// Drops the searches whose peers have given up.
    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|(since, _)| now.since(*since) < KEPT_FOR);
    }
}

/// The names for one page.
pub(super) struct MissedNames {
    /// In order. The peer may have all of some.
    pub names: Vec<Name>,
    /// Whether more may follow. If so, there is at least one name.
    pub has_more: bool,
}

/// Invariant: `names` has each name after `after` and before `cut` with a row whose dot is in `read` and not in `wanted`.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// What the peer had seen of the origins in `read`.
    wanted: Seen,
    /// The dots that need not be read any more.
    read: BTreeMap<Origin, SeenSet>,
    after: Option<Name>,
    names: BTreeSet<Name>,
    bytes: usize,
    /// The first name that the list had no room for.
    cut: Option<Name>,
    /// Whether the last scan by name found enough to go on without a list.
    is_dense: bool,
}

impl Search {
    /// The next names with a row that this node has `seen`, and that is missing in the set of its origin in `wanted`.
    pub fn next_names(
        &mut self,
        storage: &dyn Storage,
        seen: &Seen,
        wanted: &Seen,
        limits: Limits,
    ) -> Result<MissedNames> {
        if self.is_dense || !self.read_by_dot(storage, seen, wanted, limits)? {
            return self.scan_by_name(storage, wanted, limits.page_names);
        }
        let names = self.names.iter().chain(&self.cut).take(limits.page_names).cloned().collect();
        Ok(MissedNames { names, has_more: self.names.len() > limits.page_names || self.cut.is_some() })
    }

    /// Returns whether all missed rows are read.
    fn read_by_dot(
        &mut self,
        storage: &dyn Storage,
        seen: &Seen,
        wanted: &Seen,
        limits: Limits,
    ) -> Result<bool> {
        let mut budget = limits.search_rows;
        for (origin, theirs) in wanted.iter() {
            let Some(ours) = seen.origin(origin) else { continue };
            let mut read = self.read.remove(origin).unwrap_or_else(|| {
                self.wanted.set_origin(*origin, theirs.clone());
                theirs.clone()
            });
            let mut run = ours.run_beyond(&read, 1);
            while budget > 0
                && let Some((first, last)) = run
            {
                let rows = storage.rows_by_dot(&Dot { origin: *origin, sequence: first }, last, budget)?;
                let reached = rows.get(budget - 1).map_or(last, |row| row.dot.sequence);
                budget -= rows.len().max(1);
                for row in rows {
                    self.insert(row.name, limits.search_bytes);
                }
                read.insert_run(first, reached);
                run = ours.run_beyond(&read, reached);
            }
            self.read.insert(*origin, read);
            if run.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn scan_by_name(&mut self, storage: &dyn Storage, wanted: &Seen, limit: usize) -> Result<MissedNames> {
        let rows = storage.rows_by_name(self.after.as_ref(), limit)?;
        // The last name may have further rows, so it is sent in any case.
        let unfinished = rows.get(limit - 1).map(|row| row.name.clone());
        let is_missed = |row: &NamedDot| {
            wanted.origin(&row.dot.origin).is_some_and(|set| !set.contains(row.dot.sequence))
        };
        let mut names: Vec<Name> = rows.into_iter().filter(is_missed).map(|row| row.name).collect();
        self.is_dense = names.len() * DENSE >= limit;
        let has_more = unfinished.is_some();
        names.extend(unfinished);
        names.dedup();
        Ok(MissedNames { names, has_more })
    }

    fn insert(&mut self, name: Name, most_bytes: usize) {
        if Some(&name) <= self.after.as_ref() || self.cut.as_ref().is_some_and(|cut| name >= *cut) {
            return;
        }
        let bytes = bytes_of(&name);
        if self.names.insert(name) {
            self.bytes += bytes;
        }
        while self.bytes > most_bytes
            && let Some(last) = self.names.pop_last()
        {
            self.bytes -= bytes_of(&last);
            self.cut = Some(last);
        }
    }

    fn advance(&mut self, last: &Name) {
        if self.cut.as_ref().is_some_and(|cut| cut <= last) {
            *self = Self { is_dense: true, ..Self::default() };
        }
        while let Some(first) = self.names.first().filter(|first| *first <= last) {
            self.bytes -= bytes_of(first);
            self.names.pop_first();
        }
        self.after = Some(last.clone());
        debug_assert_eq!(self.names.is_empty(), self.bytes == 0, "the memory budget follows the names");
    }
}

fn bytes_of(name: &Name) -> usize {
    name.as_str().len() + NAME_OVERHEAD
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn abandoned_searches_are_dropped() {
        let mut searches = Searches::default();
        for _ in 0..=MAX_SEARCHES {
            searches.suspend(Instant::ZERO, Search::default(), &"a".parse().unwrap());
        }
        assert_eq!(searches.0.len(), MAX_SEARCHES);
        searches.expire(Instant::ZERO + KEPT_FOR);
        assert!(searches.0.is_empty());
    }
}
