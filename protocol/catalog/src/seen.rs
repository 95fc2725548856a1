//! The set of dots that a node has seen: for each origin, a prefix of sequence numbers and runs above it.

use std::collections::BTreeMap;

use kepler_types::version::{Dot, Origin};
use minicbor::{Decode, Encode};

/// Seen sequence numbers of one origin.
///
/// Numbers above the prefix are kept as runs, because one slow upload can leave millions behind its gap. Invariant:
/// runs touch neither each other nor the prefix, so equal sets are equal values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct SeenSet {
    #[n(0)]
    prefix: u64,
    /// The last number of each run, by its first.
    #[n(1)]
    runs: BTreeMap<u64, u64>,
}

impl SeenSet {
    /// Every number up to and including this one is seen.
    pub const fn prefix(&self) -> u64 {
        self.prefix
    }

    /// The runs of seen numbers that are not part of the prefix: their first and last numbers.
    pub fn runs(&self) -> impl Iterator<Item = (u64, u64)> {
        self.runs.iter().map(|(first, last)| (*first, *last))
    }

    pub fn is_empty(&self) -> bool {
        self.prefix == 0 && self.runs.is_empty()
    }

    pub fn contains(&self, sequence: u64) -> bool {
        self.end_of(sequence).is_some()
    }

    /// The end of the contiguous range that contains `sequence`, if it is seen.
    pub fn end_of(&self, sequence: u64) -> Option<u64> {
        if sequence <= self.prefix {
            return Some(self.prefix);
        }
        self.runs.range(..=sequence).next_back().map(|(_, last)| *last).filter(|last| *last >= sequence)
    }

    /// The numbers in this set and not in `other`, in order.
    pub fn beyond<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = u64> + 'a {
        let prefix = (self.prefix > 0).then_some((1, self.prefix));
        prefix.into_iter().chain(self.runs()).flat_map(move |(first, last)| {
            let unseen = move |from: u64| match other.end_of(from) {
                Some(end) => end.saturating_add(1),
                None => from,
            };
            let within = move |number: &u64| *number <= last;
            std::iter::successors(Some(unseen(first)).filter(within), move |number| {
                Some(unseen(number.saturating_add(1))).filter(|next| next > number && within(next))
            })
        })
    }

    /// The first run from `from` on that is seen here and not in `other`: its first and last numbers.
    pub(crate) fn run_beyond(&self, other: &Self, mut from: u64) -> Option<(u64, u64)> {
        loop {
            if let Some(end) = other.end_of(from) {
                from = end.checked_add(1)?;
            } else if let Some(end) = self.end_of(from) {
                let next = other.runs.range(from.saturating_add(1)..).next();
                return Some((from, next.map_or(end, |(first, _)| end.min(first - 1))));
            } else {
                from = *self.runs.range(from.checked_add(1)?..).next()?.0;
            }
        }
    }

    /// A subset with the prefix and only the `most` longest runs.
    pub fn abridged(&self, most: usize) -> Self {
        let mut runs: Vec<(u64, u64)> = self.runs().collect();
        if runs.len() > most {
            runs.sort_unstable_by_key(|(first, last)| std::cmp::Reverse(last - first));
            runs.truncate(most);
        }
        Self { prefix: self.prefix, runs: runs.into_iter().collect() }
    }

    /// Marks `sequence`; says whether it was new.
    pub fn insert(&mut self, sequence: u64) -> bool {
        let is_new = !self.contains(sequence);
        if is_new {
            self.insert_run(sequence, sequence);
        }
        is_new
    }

    /// Marks all that `other` has; says whether any was new.
    pub fn union(&mut self, other: &Self) -> bool {
        if self.is_superset(other) {
            return false;
        }
        if other.prefix > self.prefix {
            self.insert_run(self.prefix + 1, other.prefix);
        }
        other.runs().for_each(|(first, last)| self.insert_run(first, last));
        true
    }

    /// Removes one number.
    fn remove(&mut self, sequence: u64) {
        let Some(last) = self.end_of(sequence).filter(|_| sequence > 0) else { return };
        match self.runs.range(..=sequence).next_back() {
            None => self.prefix = sequence - 1,
            Some((&first, _)) if first == sequence => _ = self.runs.remove(&first),
            Some((&first, _)) => _ = self.runs.insert(first, sequence - 1),
        }
        if sequence < last {
            self.runs.insert(sequence + 1, last);
        }
    }

    /// Removes `first` to `last` inclusive, after a disk lost their rows.
    pub fn forget(&mut self, first: u64, last: u64) {
        let before = std::mem::take(self);
        let prefix = (before.prefix > 0).then_some((1, before.prefix));
        for (start, end) in prefix.into_iter().chain(before.runs()) {
            if start < first {
                self.insert_run(start, end.min(first - 1));
            }
            if end > last {
                self.insert_run(start.max(last + 1), end);
            }
        }
    }

    /// Whether everything `other` has is here too.
    pub fn is_superset(&self, other: &Self) -> bool {
        // What follows the prefix is not seen, so no run can make up for a shorter prefix.
        other.prefix <= self.prefix
            && other.runs().all(|(first, last)| {
                last <= self.prefix
                    || self.runs.range(..=first).next_back().is_some_and(|(_, end)| *end >= last)
            })
    }

    /// Marks `first` to `last`, both included.
    pub(crate) fn insert_run(&mut self, mut first: u64, mut last: u64) {
        if last <= self.prefix {
            return;
        }
        // Absorb every run that overlaps or touches the new one.
        while let Some((start, end)) = self.runs.range(..=last.saturating_add(1)).next_back()
            && end.saturating_add(1) >= first
        {
            let start = *start;
            let end = *end;
            self.runs.remove(&start);
            (first, last) = (first.min(start), last.max(end));
        }
        if first <= self.prefix.saturating_add(1) {
            self.prefix = last;
        } else {
            self.runs.insert(first, last);
        }
    }
}

/// Seen dots of all origins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(transparent)]
pub struct Seen(#[n(0)] BTreeMap<Origin, SeenSet>);

impl Seen {
    /// Whether `dot` is seen.
    pub fn contains(&self, dot: &Dot) -> bool {
        self.0.get(&dot.origin).is_some_and(|set| set.contains(dot.sequence))
    }

    /// Marks `dot`; says whether it was new.
    pub fn insert(&mut self, dot: Dot) -> bool {
        self.0.entry(dot.origin).or_default().insert(dot.sequence)
    }

    /// Removes `dot`.
    pub fn remove(&mut self, dot: &Dot) {
        if let Some(set) = self.0.get_mut(&dot.origin) {
            set.remove(dot.sequence);
        }
    }

    /// Marks all that `other` has.
    pub fn union(&mut self, other: &Self) {
        other.iter().for_each(|(origin, set)| self.union_origin(origin, set));
    }

    /// Marks all that `set` has of an origin.
    pub fn union_origin(&mut self, origin: &Origin, set: &SeenSet) {
        self.0.entry(*origin).or_default().union(set);
    }

    /// Whether everything `other` has is here too.
    pub fn is_superset(&self, other: &Self) -> bool {
        other.iter().all(|(origin, set)| self.covers(origin, set))
    }

    /// Whether everything `set` has of an origin is here too.
    pub fn covers(&self, origin: &Origin, set: &SeenSet) -> bool {
        self.0.get(origin).unwrap_or(&SeenSet::default()).is_superset(set)
    }

    pub fn origin(&self, origin: &Origin) -> Option<&SeenSet> {
        self.0.get(origin)
    }

    /// Replaces the set of one origin, as read from disk.
    pub fn set_origin(&mut self, origin: Origin, set: SeenSet) {
        self.0.insert(origin, set);
    }

    /// All origins with their sets, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Origin, &SeenSet)> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_plain_set(ours in prop::collection::btree_set(1u64..40, 0..30),
                                      theirs in prop::collection::btree_set(1u64..40, 0..30)) {
            let build = |numbers: &BTreeSet<u64>| {
                let mut set = SeenSet::default();
                numbers.iter().rev().for_each(|n| { set.insert(*n); });
                set
            };
            let (mut a, b) = (build(&ours), build(&theirs));
            prop_assert!((1..50).all(|n| a.contains(n) == ours.contains(&n)));
            prop_assert_eq!(a.is_superset(&b), ours.is_superset(&theirs));
            prop_assert!(a.beyond(&b).eq(ours.difference(&theirs).copied()));
            let runs = std::iter::successors(a.run_beyond(&b, 1), |(_, last)| a.run_beyond(&b, last + 1));
            prop_assert!(runs.flat_map(|(first, last)| first..=last).eq(a.beyond(&b)));
            for most in 0..4 {
                let less = a.abridged(most);
                prop_assert!(a.is_superset(&less) && less.runs().count() == most.min(a.runs().count()));
            }
            for (first, last) in [(1, 1), (5, 5), (1, 20), (10, 30), (40, u64::MAX)] {
                let mut less = a.clone();
                less.forget(first, last);
                prop_assert_eq!(less, build(&ours.iter().copied().filter(|n| !(first..=last).contains(n)).collect()));
            }
            prop_assert_eq!(a.union(&b), !ours.is_superset(&theirs));
            prop_assert_eq!(a, build(&ours.union(&theirs).copied().collect()));
        }
    }

    #[test]
    fn numbers_above_a_gap_cost_nothing_each() {
        let mut set = SeenSet::default();
        (2..100_000).for_each(|number| assert!(set.insert(number)));
        assert_eq!(set.runs().collect::<Vec<_>>(), [(2, 99_999)]);
        assert!(minicbor::to_vec(&set).unwrap().len() < 20);
        assert!(set.insert(1) && set.prefix() == 99_999 && set.runs().next().is_none());
    }

    #[test]
    fn a_huge_prefix_costs_nothing_to_compare() {
        let mut far = SeenSet::default();
        far.union(&SeenSet { prefix: u64::MAX - 1, runs: BTreeMap::new() });
        assert!(!SeenSet::default().is_superset(&far));
        assert!(far.is_superset(&SeenSet::default()));
    }
}
