//! Sizes for people.
//!
//! A limit is stored as a number of bytes. The unit that it was typed in is the one in which that number is roundest.

use bytesize::ByteSize;

use crate::screen;

/// Bytes that were measured.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).to_string()
}

/// A size that a person has set, such as a quota. A terminal shows `10GB` as 10 GB, and `10GiB` as 10 GiB.
pub fn limit(bytes: u64) -> String {
    match as_typed(bytes) {
        Some((number, unit)) if screen::is_terminal() => format!("{number} {unit}"),
        _ => size(bytes),
    }
}

/// Bytes that are compared with a [`limit`], in the same kind of unit.
pub fn size_beside(bytes: u64, limit: u64) -> String {
    match as_typed(limit) {
        Some((_, unit)) if screen::is_terminal() && DECIMAL.contains(&unit) => {
            ByteSize(bytes).display().si().to_string()
        }
        _ => size(bytes),
    }
}

const DECIMAL: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
const BINARY: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];

fn as_typed(bytes: u64) -> Option<(f64, &'static str)> {
    let significant_digits = |number: f64| number.to_string().replace('.', "").trim_end_matches('0').len();
    let candidates = [exactly(bytes, 1000, DECIMAL), exactly(bytes, 1024, BINARY)];
    candidates.into_iter().flatten().min_by_key(|(number, _)| significant_digits(*number))
}

/// The bytes in the largest of these units that needs at most three decimals and four digits before them.
fn exactly(bytes: u64, base: u64, units: [&'static str; 5]) -> Option<(f64, &'static str)> {
    let in_unit = |(unit, power)| {
        let unit_bytes = base.pow(power) as f64;
        let number = (bytes as f64 / unit_bytes * 1000.0).round() / 1000.0;
        // The parser of a flag cuts off the fraction of a byte in the same way.
        let is_exact =
            [f64::floor, f64::round].iter().any(|whole| whole(number * unit_bytes) as u64 == bytes);
        (is_exact && (1.0..10_000.0).contains(&number)).then_some((number, unit))
    };
    units.into_iter().zip(1..6).rev().find_map(in_unit)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_comes_back_in_the_unit_that_it_was_typed_in() {
        for unit in ["kB", "KiB", "MB", "MiB", "GB", "GiB", "TB", "TiB"] {
            for number in [1.0, 1.5, 4.1, 10.0, 200.0, 500.0, 750.0] {
                let typed: ByteSize = format!("{number}{unit}").parse().unwrap();
                assert_eq!(as_typed(typed.as_u64()), Some((number, unit)));
            }
        }
        assert_eq!(as_typed(2000 << 30), Some((2000.0, "GiB")));
        assert_eq!([0, 999, 72_693_241_856, u64::MAX].map(as_typed), [None; 4]);
    }
}
