//! A set of byte ranges of a file. Unlike the [`RangeSet`] inside, it accepts empty ranges.

use std::ops::Range;

use rangemap::RangeSet;

/// Ranges of bytes in ascending order, none of which touches another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranges(RangeSet<u64>);

impl Ranges {
    pub fn add(&mut self, range: Range<u64>) {
        if !range.is_empty() {
            self.0.insert(range);
        }
    }

    pub fn remove(&mut self, range: Range<u64>) {
        if !range.is_empty() {
            self.0.remove(range);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Removes all bytes from `end` on.
    pub fn cut(&mut self, end: u64) {
        self.remove(end..u64::MAX);
    }

    /// The parts of `range` in their order, and whether each is in the set.
    pub fn split(&self, range: Range<u64>) -> Vec<(Range<u64>, bool)> {
        let inside = self
            .0
            .overlapping(&range)
            .map(|part| (part.start.max(range.start)..part.end.min(range.end), true));
        let outside = self.0.gaps(&range).map(|gap| (gap, false));
        let mut parts: Vec<_> = inside.chain(outside).filter(|(part, _)| !part.is_empty()).collect();
        parts.sort_by_key(|(part, _)| part.start);
        parts
    }

    pub fn iter(&self) -> impl Iterator<Item = Range<u64>> {
        self.0.iter().cloned()
    }

    /// The gaps between the ranges, the smallest first.
    pub fn gaps(&self) -> Vec<Range<u64>> {
        let mut gaps: Vec<_> =
            self.iter().zip(self.iter().skip(1)).map(|(one, next)| one.end..next.start).collect();
        gaps.sort_by_key(|gap| gap.end - gap.start);
        gaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_match_a_bytewise_model() {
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
                for (start, end) in [(0, 40), (a.min(b), a.max(b)), (7, 23)] {
                    let mut seen = Vec::new();
                    for (part, is_in) in ranges.split(start as u64..end as u64) {
                        assert!(part.start < part.end);
                        seen.extend(part.map(|_| is_in));
                    }
                    assert_eq!(seen, bytes[start..end]);
                }
                let ends: Vec<_> = ranges.iter().collect();
                assert!(ends.windows(2).all(|two| two[0].end < two[1].start), "{ends:?}");
                assert_eq!(ranges.gaps().len(), ends.len().saturating_sub(1));
            }
        }
    }
}
