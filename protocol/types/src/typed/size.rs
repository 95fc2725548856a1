//! Sizes as people type them.

/// A number of bytes with an optional unit. `kB MB GB TB PB` and `K M G T P` are powers of 1,000, and `KiB MiB GiB TiB PiB`
/// powers of 1,024. A decimal fraction is allowed.
pub fn size(text: &str) -> Option<u64> {
    let digits_end = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(digits_end);
    let unit = unit.trim_start().to_ascii_lowercase();
    let (letters, base) = match unit.strip_suffix("ib") {
        Some(letters) if !letters.is_empty() => (letters, 1024_u128),
        Some(_) => return None,
        None => (unit.strip_suffix('b').unwrap_or(&unit), 1000),
    };
    let power = match letters {
        "" => 0,
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        "p" => 5,
        _ => return None,
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    if whole.is_empty() || whole.len() > 20 || fraction.is_empty() || fraction.len() > 6 {
        return None;
    }
    let scale = 10_u128.pow(fraction.len() as u32);
    let scaled = whole.parse::<u128>().ok()? * scale + fraction.parse::<u128>().ok()?;
    u64::try_from(scaled.checked_mul(base.pow(power))? / scale).ok()
}
