//! From texts to types: one small function a kind of setting, each with its bounds.

use std::fs::File;
use std::io::Read;
use std::ops::RangeInclusive;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use kepler_types::typed;

/// The largest file that is read.
const MAX_FILE_BYTES: u64 = 64 << 10;

/// A whole number within bounds.
pub fn number(text: &str, bounds: RangeInclusive<u64>) -> Result<u64, String> {
    let low = bounds.start();
    let high = bounds.end();
    let plain = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    match text.parse::<u64>() {
        Ok(n) if plain && bounds.contains(&n) => Ok(n),
        _ => Err(format!("{} is not a whole number from {low} to {high}", quoted(text))),
    }
}

/// A switch.
pub fn on_or_off(text: &str) -> Result<bool, String> {
    match text.to_lowercase().as_str() {
        "off" | "no" | "false" | "0" => Ok(false),
        "on" | "yes" | "true" | "1" => Ok(true),
        _ => Err(format!("{} is not on or off", quoted(text))),
    }
}

/// A number of bytes, as [`typed::size`] reads it.
pub fn size(text: &str) -> Result<u64, String> {
    typed::size(text)
        .ok_or_else(|| format!("{} is not a size: write it like 500GB, 1.5TiB or 1000000", quoted(text)))
}

/// A label of 1 to 63 visible ASCII characters.
pub fn label(text: &str) -> Result<String, String> {
    if (1..=63).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_graphic()) {
        Ok(text.to_owned())
    } else {
        Err(format!("{} is not 1 to 63 visible ASCII characters", quoted(text)))
    }
}

/// A number of `unit`s within bounds, or a duration with a unit of its own, such as `1h`.
pub fn duration(text: &str, unit: Duration, bounds: RangeInclusive<u64>) -> Result<u64, String> {
    let Ok(duration) = typed::duration(text) else {
        return number(text, bounds).map_err(|error| format!("{error}, or a duration such as 90s or 12h"));
    };
    let low = bounds.start();
    let high = bounds.end();
    let units = u64::try_from(duration.as_nanos() / unit.as_nanos()).ok();
    let units =
        units.filter(|units| bounds.contains(units) && duration.as_nanos().is_multiple_of(unit.as_nanos()));
    units.ok_or_else(|| format!("{} is not {low} to {high} whole steps of {unit:?}", quoted(text)))
}

/// Reads a file of secrets, which must be private (see [`is_private`]), without its comments.
pub fn secret_file(path: &str) -> Result<String, String> {
    read_file(path, true)
}

/// Reads a file that may be public, without its comments.
pub fn file(path: &str) -> Result<String, String> {
    read_file(path, false)
}

/// Whether a file of secrets is closed to other users of the machine. Only its owner may use it, except that root may let a
/// group read it. That is how root hands a secret to a service: systemd's credentials have mode 0440 and an ACL.
fn is_private(mode: u32, owner: u32, group: u32, reader: u32) -> bool {
    let is_handed_over = owner == 0 && (group == 0 || reader != 0);
    mode & if is_handed_over { 0o037 } else { 0o077 } == 0
}

fn read_file(path: &str, is_secret: bool) -> Result<String, String> {
    let shown = quoted(path);
    // Opened before it is looked at, so that what is checked is what is read; a pipe must not block.
    let file = File::options()
        .read(true)
        .custom_flags(libc::O_NONBLOCK)
        .open(Path::new(path))
        .map_err(|e| format!("open {shown}: {e}"))?;
    let metadata = file.metadata().map_err(|e| format!("read metadata of {shown}: {e}"))?;
    if !metadata.is_file() {
        return Err(format!("{shown} is not a regular file"));
    }
    let mode = metadata.mode() & 0o777;
    if is_secret && !is_private(mode, metadata.uid(), metadata.gid(), rustix::process::geteuid().as_raw()) {
        return Err(format!("{shown} has mode {mode:04o}: others may read it; run chmod 600 on it"));
    }
    if metadata.len() > MAX_FILE_BYTES {
        return Err(format!("{shown} is larger than {MAX_FILE_BYTES} bytes"));
    }
    let mut bytes = Vec::new();
    file.take(MAX_FILE_BYTES).read_to_end(&mut bytes).map_err(|e| format!("read {shown}: {e}"))?;
    Ok(typed::lines(&typed::decode(&bytes)).flat_map(|line| [line, "\n"]).collect())
}

/// The members of a list separated by commas or line breaks, without blanks.
pub fn list(text: &str) -> impl Iterator<Item = &str> {
    typed::entries(text).into_iter()
}

/// A text as an error message shows it: in quotes, escaped, cut.
pub fn quoted(text: &str) -> String {
    const SHOWN: usize = 80;
    let cut: String = text.chars().take(SHOWN).collect();
    if cut.len() < text.len() { format!("{cut:?}…") } else { format!("{cut:?}") }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn sizes_take_decimal_and_binary_units() {
        let cases = [
            ("0", 0),
            ("1000000", 1_000_000),
            ("10B", 10),
            ("1k", 1_000),
            ("500GB", 500_000_000_000),
            ("1.5TiB", 3 << 39),
            ("2 MiB", 2 << 20),
            ("0.5kB", 500),
            ("4.1GB", 4_100_000_000),
            ("2\u{a0}tb", 2_000_000_000_000),
            ("3P", 3_000_000_000_000_000),
        ];
        for (text, bytes) in cases {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        for bad in ["", "GB", "-1", "1e3", "1,5GB", "1..5", "1XB", "1iB", "1 2", "99999999999P"] {
            assert!(size(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn only_root_may_share_a_secret_with_a_group() {
        let (root, service) = (0, 999);
        assert!(is_private(0o440, root, root, service), "a credential of systemd");
        assert!(is_private(0o440, root, root, root));
        assert!(is_private(0o640, root, service, service));
        assert!(is_private(0o600, service, service, service));
        assert!(!is_private(0o640, service, service, service));
        assert!(!is_private(0o640, root, 100, root), "root needs no group to read it");
        assert!(!is_private(0o660, root, service, service));
        assert!(!is_private(0o444, root, root, service));
    }

    proptest! {
        #[test]
        fn no_text_makes_a_size_panic(text in "[0-9.kKmMiIbBgGtTpP -]{0,40}|\\PC{0,20}") {
            let _ = size(&text);
            let _ = number(&text, 0..=u64::MAX);
        }
    }
}
