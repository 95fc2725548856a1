//! The byte ranges that a rescue of a damaged file could not find.

use serde::Serialize;

/// The maximum number of holes listed per file.
const MAX_HOLES: usize = 1_000;

/// The missing parts of a file, as `kepler get --salvage` and `kepler-node export` report them.
#[derive(Debug, Default, Serialize)]
pub struct Holes {
    /// The bytes of all holes, listed or not.
    pub missing: u64,
    /// The first `MAX_HOLES` holes.
    holes: Vec<Hole>,
}

#[derive(Debug, Serialize)]
struct Hole {
    offset: u64,
    length: u64,
}

impl Holes {
    /// Adds a range, which must not be empty and must start after all earlier ones.
    pub fn add(&mut self, offset: u64, length: u64) {
        self.missing += length;
        if let Some(last) = self.holes.last_mut().filter(|last| last.offset + last.length == offset) {
            last.length += length;
        } else if self.holes.len() < MAX_HOLES {
            self.holes.push(Hole { offset, length });
        }
    }

    /// The first and last byte of each listed hole, such as `0-1023, 4096-8191`.
    pub fn ranges(&self) -> String {
        let ranges =
            self.holes.iter().map(|hole| format!("{}-{}", hole.offset, hole.offset + hole.length - 1));
        ranges.collect::<Vec<_>>().join(", ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_that_touch_are_listed_as_one() {
        let mut holes = Holes::default();
        holes.add(0, 10);
        holes.add(10, 5);
        holes.add(20, 1);
        assert_eq!((holes.missing, holes.ranges().as_str()), (16, "0-14, 20-20"));
    }

    #[test]
    fn holes_past_the_cap_are_counted_but_not_listed() {
        let mut holes = Holes::default();
        (0..1_005).for_each(|number| holes.add(number * 2, 1));
        assert_eq!((holes.missing, holes.holes.len()), (1_005, 1_000));
        assert!(holes.ranges().ends_with(", 1998-1998"));
    }
}
