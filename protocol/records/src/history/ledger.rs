//! What a pass has found, summed by ranges of names, so that the next pass reads only the ranges that have changed or are due.
//!
//! The number of ranges is capped. Beyond the cap, each range takes twice as many versions.

use std::collections::VecDeque;
use std::sync::Arc;

use kepler_types::time::UnixMillis;

use super::busy_files::BusyFiles;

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

/// After this many checks every range has had its turn.
pub(super) const CHECKS_A_ROUND: usize = 7 * 24;

/// The due time of what the next pass must read.
pub(super) const AT_ONCE: Option<UnixMillis> = Some(UnixMillis(0));

/// What was found for a name, or for a range of names.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Finding {
    /// The versions that were read.
    pub cost: u64,
    /// When the finding may change although nothing is written.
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

/// The earlier of two due times.
pub(super) fn earliest(one: Option<UnixMillis>, other: Option<UnixMillis>) -> Option<UnixMillis> {
    one.into_iter().chain(other).min()
}

/// The names after one, up to and including another. `None` leaves that end open.
#[derive(Clone, Debug, Default)]
pub(super) struct NameRange {
    pub after: Option<String>,
    pub until: Option<String>,
}

impl NameRange {
    pub fn ends_before(&self, name: &str) -> bool {
        self.until.as_deref().is_some_and(|until| until < name)
    }
}

/// A range that begins where the previous one ends.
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
    range_cost: u64,
    checked_to: Option<Arc<str>>,
    /// The ranges in which the last pass found something else than expected.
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
            range_cost: 1,
            checked_to: None,
            differences: Vec::new(),
            busy_files: BusyFiles::default(),
        }
    }
}

impl Ledger {
    /// Names from `first` to `last` have changed.
    pub fn touch(&mut self, first: &str, last: &str) {
        for index in self.index_of(first)..=self.index_of(last) {
            self.sections[index].finding.due = AT_ONCE;
        }
        // The check may have read this change already.
        self.differences.retain(|range| range.ends_before(first) || range.after.as_deref() >= Some(last));
    }

    /// Has the next pass check the ranges whose turn it is.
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

    /// How many differences the last pass has corrected.
    pub fn take_differences(&mut self) -> usize {
        std::mem::take(&mut self.differences).len()
    }

    pub fn total(&self) -> Finding {
        self.sections.iter().map(|section| section.finding).fold(Finding::default(), Finding::and)
    }

    /// Begins a pass. This is one of so many `ledgers`, which share the cap.
    pub fn revise(mut self, now: UnixMillis, ledgers: usize, least: RangeSize) -> Revision {
        self.range_cost = self.range_cost.max(least.0);
        self.differences.clear();
        let old = std::mem::take(&mut self.sections).into();
        let most = MAX_RANGES.div_ceil(ledgers.max(1));
        Revision { old, new: self, now, most, reading: None, next_due: None }
    }

    fn index_of(&self, name: &str) -> usize {
        self.sections.partition_point(|section| section.until.as_deref().is_some_and(|until| until < name))
    }

    fn push(&mut self, next: Section) {
        let fits = |last: &Section| {
            next.finding.cost == 0
                || last.until == next.until
                || last.finding.cost + next.finding.cost <= self.range_cost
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

/// One pass over a ledger.
pub(super) struct Revision {
    old: VecDeque<Section>,
    new: Ledger,
    now: UnixMillis,
    most: usize,
    reading: Option<RangeRead>,
    /// When the first of the ranges that were passed over is due.
    pub next_due: Option<UnixMillis>,
}

struct RangeRead {
    range: NameRange,
    /// The previous finding, if it should still hold.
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
        let expected = (!section.finding.is_due(self.now)).then_some(section.finding);
        while expected.is_none() && self.old.front().is_some_and(|next| next.finding.is_due(self.now)) {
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

    fn end_range(&mut self) {
        let Some(RangeRead { range, expected, found }) = self.reading.take() else { return };
        self.push(Section { until: range.until.as_deref().map(Arc::from), ..Section::default() });
        if expected.is_some_and(|expected| found.is_due(self.now) || found.bytes() != expected.bytes()) {
            self.new.differences.push(range);
        }
    }

    fn push(&mut self, section: Section) {
        self.new.push(section);
        while self.new.sections.len() > self.most {
            self.new.range_cost *= 2;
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
