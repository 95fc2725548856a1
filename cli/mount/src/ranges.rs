//! Which bytes of a file.

use std::collections::BTreeMap;
use std::ops::Range;

/// Ranges of bytes in ascending order, none of which touches another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(BTreeMap<u64, u64>);

impl Ranges {
    /// These bytes too.
    pub fn add(&mut self, Range { mut start, mut end }: Range<u64>) {
        if start >= end {
            return;
        }
        while let Some((&before, &until)) = self.0.range(..=end).next_back()
            && until >= start
        {
            self.0.remove(&before);
            (start, end) = (start.min(before), end.max(until));
        }
        self.0.insert(start, end);
    }

    /// These bytes no longer.
    pub fn remove(&mut self, Range { start, end }: Range<u64>) {
        while start < end
            && let Some((&from, &until)) = self.0.range(..end).next_back()
            && until > start
        {
            self.0.remove(&from);
            self.0.extend([(from, start), (end, until)].into_iter().filter(|(from, until)| from < until));
        }
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// None from `end` on.
    pub fn cut(&mut self, end: u64) {
        self.0.split_off(&end);
        if let Some(mut last) = self.0.last_entry() {
            let until = *last.get();
            last.insert(until.min(end));
        }
    }

    /// The parts of `range` in their order, and whether they are among these.
    pub fn split(&self, range: Range<u64>) -> Vec<(Range<u64>, bool)> {
        let (mut parts, mut at) = (Vec::new(), range.start);
        let first = self.0.range(..=range.start).next_back().map_or(range.start, |(start, _)| *start);
        for (&start, &end) in self.0.range(first..range.end) {
            let (start, end) = (start.max(range.start), end.min(range.end));
            if start >= end {
                continue;
            }
            if start > at {
                parts.push((at..start, false));
            }
            parts.push((start..end, true));
            at = end;
        }
        if at < range.end {
            parts.push((at..range.end, false));
        }
        parts
    }

    /// All of them.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        self.0.iter().map(|(start, end)| *start..*end)
    }

    /// What lies between them, the smallest first.
    pub fn gaps(&self) -> Vec<Range<u64>> {
        let next = self.0.keys().skip(1);
        let mut gaps: Vec<_> = self.0.values().zip(next).map(|(end, start)| *end..*start).collect();
        gaps.sort_by_key(|gap| gap.end - gap.start);
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_do_as_single_bytes_do() {
        let mut rng = fastrand::Rng::with_seed(3);
        for _ in 0..300 {
            let (mut ranges, mut bytes) = (Ranges::default(), [false; 40]);
            for _ in 0..12 {
                let (a, b) = (rng.usize(..=40), rng.usize(..=40));
                if rng.u8(..5) == 0 {
                    ranges.cut(a as u64);
                    bytes[a..].fill(false);
                } else if a < b && rng.u8(..3) == 0 {
                    ranges.remove(a as u64..b as u64);
                    bytes[a..b].fill(false);
                } else if a < b {
                    ranges.add(a as u64..b as u64);
                    bytes[a..b].fill(true);
                }
                let mut seen = Vec::new();
                for (part, is_in) in ranges.split(0..40) {
                    assert!(part.start < part.end);
                    seen.extend(part.map(|_| is_in));
                }
                assert_eq!(seen, bytes);
                let ends: Vec<_> = ranges.iter().collect();
                assert!(ends.windows(2).all(|two| two[0].end < two[1].start), "{ends:?}");
                assert_eq!(ranges.gaps().len(), ends.len().saturating_sub(1));
            }
        }
    }
}
