//! A cache that lets a pass over file history skip the names that have not changed.
//!
//! Two kinds of *pass* read versions in name order: the [sweep](super::sweep) expires them, and the [count](super::space) adds
//! up their bytes. A [`Ledger`] divides the names into ranges, and keeps the last pass's [`Finding`] for each.
//! A range is read again when a write [touches](Ledger::touch) it, when its due time comes, or for a
//! [spot check](Ledger::plan_check) of the cache.
//!
//! A pass calls [`Ledger::revise`], reads each [`Revision::next_range`], and gets the new ledger from [`Revision::finish`].
//! The number of ranges is capped. At the cap, the size of a range doubles and neighbours are merged.

use std::collections::VecDeque;
use std::sync::Arc;

use kepler_types::time::UnixMillis;

use super::busy_files::BusyFiles;
use super::name_range::NameRange;

/// The versions in a range while there are few ranges.
#[derive(Clone, Copy, Debug)]
pub(super) struct RangeSize(pub u64);

impl Default for RangeSize {
    fn default() -> Self {
        Self(32)
    }
}

/// The most ranges of all ledgers of one kind together.
const MAX_RANGES: usize = 16_384;

/// The number of spot checks that cover all ranges: one week of hourly checks.
pub(super) const CHECKS_A_ROUND: usize = 7 * 24;

/// The due time of what the next pass must read.
pub(super) const AT_ONCE: Option<UnixMillis> = Some(UnixMillis(0));

/// What was found for a name, or for a range of names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Finding {
    /// The work of reading it, counted in versions. It decides where ranges are split.
    pub cost: u64,
    /// When the finding may change without a write, for example because a version expires.
    pub due: Option<UnixMillis>,
    /// Bytes of history, as in [`HistoryBytes`](kepler_types::quota::HistoryBytes).
    pub pinned: u64,
    pub ordinary: u64,
    pub protected: u64,
}

impl Finding {
    fn and(self, other: Self) -> Self {
        Self {
            cost: self.cost + other.cost,
            due: earliest(self.due, other.due),
            pinned: self.pinned.saturating_add(other.pinned),
            ordinary: self.ordinary.saturating_add(other.ordinary),
            protected: self.protected.saturating_add(other.protected),
        }
    }

    fn is_due(&self, now: UnixMillis) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    const fn bytes(&self) -> [u64; 3] {
        [self.pinned, self.ordinary, self.protected]
    }
}

pub(super) fn earliest(one: Option<UnixMillis>, other: Option<UnixMillis>) -> Option<UnixMillis> {
    one.into_iter().chain(other).min()
}

/// A range with its finding. It begins after the previous section, and includes `until`. The last one has no end.
#[derive(Clone, Debug, Default)]
struct Section {
    until: Option<Arc<str>>,
    finding: Finding,
    /// Whether the next pass reads it to check the finding.
    needs_check: bool,
}

/// Invariant: the sections are in order and cover all names, unless a [`Revision`] is building them.
#[derive(Clone, Debug)]
pub(super) struct Ledger {
    sections: Vec<Section>,
    /// Neighbouring sections are merged while their combined [`Finding::cost`] is at most this.
    max_section_cost: u64,
    /// Where the next spot check continues; `None` at the first name.
    checked_to: Option<Arc<str>>,
    /// The ranges in which the last spot check contradicted the cached finding.
    differences: Vec<NameRange>,
    /// Only the count of a quota fills this.
    pub busy_files: BusyFiles,
}

impl Default for Ledger {
    /// A ledger in which everything is still to be read.
    fn default() -> Self {
        let all = Section { finding: Finding { due: AT_ONCE, ..Finding::default() }, ..Section::default() };
        Self {
            sections: vec![all],
            max_section_cost: 1,
            checked_to: None,
            differences: Vec::new(),
            busy_files: BusyFiles::default(),
        }
    }
}

impl Ledger {
    /// Makes the next pass read the names from `first` to `last`, which have changed.
    pub fn touch(&mut self, first: &str, last: &str) {
        for index in self.index_of(first)..=self.index_of(last) {
            self.sections[index].finding.due = AT_ONCE;
        }
        // A spot check may have read this change before it was reported. That is no fault of the cache.
        self.differences.retain(|range| range.ends_before(first) || range.after.as_deref() >= Some(last));
    }

    /// Marks the next few ranges for a spot check: the next pass reads them although they are not due.
    pub fn plan_check(&mut self) {
        let first = self
            .sections
            .partition_point(|section| section.until.is_some() && section.until <= self.checked_to);
        let share = self.sections.len().div_ceil(CHECKS_A_ROUND);
        for section in self.sections.iter_mut().skip(first).take(share) {
            section.needs_check = true;
            self.checked_to.clone_from(&section.until);
        }
    }

    /// Returns and resets the number of wrong findings that the last pass has corrected.
    pub fn take_differences(&mut self) -> usize {
        std::mem::take(&mut self.differences).len()
    }

    pub fn total(&self) -> Finding {
        self.sections.iter().map(|section| section.finding).fold(Finding::default(), Finding::and)
    }

    /// Begins a pass. `ledgers` is the number of ledgers that share [`MAX_RANGES`].
    pub fn revise(mut self, now: UnixMillis, ledgers: usize, least: RangeSize) -> Revision {
        self.max_section_cost = self.max_section_cost.max(least.0);
        self.differences.clear();
        let old = std::mem::take(&mut self.sections).into();
        let max_sections = MAX_RANGES.div_ceil(ledgers.max(1));
        Revision { old, new: self, now, max_sections, reading: None, next_due: None }
    }

    fn index_of(&self, name: &str) -> usize {
        self.sections.partition_point(|section| section.until.as_deref().is_some_and(|until| until < name))
    }

    /// Appends a section. It is merged into the last one if it is empty, continues the same name, or fits.
    fn push(&mut self, next: Section) {
        let fits = |last: &Section| {
            next.finding.cost == 0
                || last.until == next.until
                || last.finding.cost + next.finding.cost <= self.max_section_cost
        };
        match self.sections.last_mut() {
            Some(last) if fits(last) => {
                last.until = next.until;
                last.finding = last.finding.and(next.finding);
            }
            _ => self.sections.push(next),
        }
    }
}

/// A pass in progress. It moves sections from `old` to `new`, and replaces those that it reads.
pub(super) struct Revision {
    old: VecDeque<Section>,
    new: Ledger,
    now: UnixMillis,
    max_sections: usize,
    reading: Option<RangeRead>,
    /// When the first of the ranges that were skipped is due.
    pub next_due: Option<UnixMillis>,
}

struct RangeRead {
    range: NameRange,
    /// The cached finding, if this is a spot check.
    expected: Option<Finding>,
    found: Finding,
}

impl Revision {
    /// The next range to read. [Add](Revision::add) all of its names before the next call.
    pub fn next_range(&mut self) -> Option<NameRange> {
        self.end_range();
        let mut section = self.old.pop_front()?;
        while !section.needs_check && !section.finding.is_due(self.now) {
            self.next_due = earliest(self.next_due, section.finding.due);
            self.push(section);
            section = self.old.pop_front()?;
        }
        let is_spot_check = !section.finding.is_due(self.now);
        let expected = is_spot_check.then_some(section.finding);
        // Consecutive sections that are due are read as one range.
        while !is_spot_check && self.old.front().is_some_and(|next| next.finding.is_due(self.now)) {
            section = self.old.pop_front()?;
        }
        let after = self.new.sections.last().and_then(|last| last.until.as_deref()).map(str::to_owned);
        let range = NameRange { after, until: section.until.as_deref().map(str::to_owned) };
        self.reading = Some(RangeRead { range: range.clone(), expected, found: Finding::default() });
        Some(range)
    }

    /// Adds the next name of the range, or more about the last one.
    pub fn add(&mut self, name: &str, finding: Finding) {
        if let Some(reading) = &mut self.reading {
            debug_assert!(!reading.range.ends_before(name));
            reading.found = reading.found.and(finding);
        }
        self.push(Section { until: Some(name.into()), finding, needs_check: false });
    }

    /// The ledger, once there is no further range.
    pub fn finish(self) -> Ledger {
        debug_assert!(self.old.is_empty() && self.reading.is_none());
        self.new
    }

    /// Extends the new ledger to the end of the range that was read, and records a failed spot check.
    fn end_range(&mut self) {
        let Some(RangeRead { range, expected, found }) = self.reading.take() else { return };
        self.push(Section { until: range.until.as_deref().map(Arc::from), ..Section::default() });
        if expected.is_some_and(|expected| found.is_due(self.now) || found.bytes() != expected.bytes()) {
            self.new.differences.push(range);
        }
    }

    /// Appends a section to the new ledger, and merges sections until it is within its cap.
    fn push(&mut self, section: Section) {
        self.new.push(section);
        while self.new.sections.len() > self.max_sections {
            self.new.max_section_cost *= 2;
            for section in std::mem::take(&mut self.new.sections) {
                self.new.push(section);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_the_cap_ranges_are_joined_and_keep_their_sums() {
        let mut revision = Ledger::default().revise(UnixMillis(1), MAX_RANGES / 8, RangeSize::default());
        while revision.next_range().is_some() {
            for number in 100..1_000 {
                revision.add(&number.to_string(), Finding { cost: 1, ordinary: 2, ..Finding::default() });
            }
        }
        let ledger = revision.finish();
        assert!((4..=8).contains(&ledger.sections.len()));
        assert_eq!(ledger.total().ordinary, 1_800);
    }
}
