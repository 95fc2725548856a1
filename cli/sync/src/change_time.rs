//! Disks without a change time, such as FAT and exFAT. There, only its bytes show an edit that keeps a file's size and
//! modification time.

use std::fs::Metadata;
use std::path::Path;
use std::time::SystemTime;

use kepler_local::item::Time;
use kepler_local::platform::files;

/// The finest step of the times on such disks.
const STEP_NANOS: u32 = 10_000_000;

const WEEK_SECS: u64 = 7 * 86_400;

/// Whether the change time that a disk reports for a file is only its modification or creation time.
pub fn is_made_up(modified: Time, changed: Option<Time>) -> bool {
    is_coarse(modified) && changed.is_none_or(|changed| is_coarse(changed) && changed <= modified)
}

/// As [`is_made_up`], for the file at `place`.
pub fn is_missing(place: &Path, found: &Metadata) -> bool {
    let modified = Time::of(found);
    // On Windows, asking for the change time opens the file.
    found.is_file() && is_coarse(modified) && is_made_up(modified, files::change_time(place, found))
}

/// The number of this week. It stands in for a missing change time, so that such a file is read once a week.
pub fn week() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() / WEEK_SECS
}

const fn is_coarse(time: Time) -> bool {
    time.nanos().is_multiple_of(STEP_NANOS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_coarse_change_time_counts_only_if_it_is_after_the_modification() {
        let time = |seconds, nanos| Time::new(seconds, nanos).unwrap();
        assert!(is_made_up(time(5, 0), None));
        assert!(is_made_up(time(5, 20_000_000), Some(time(5, 20_000_000))));
        assert!(is_made_up(time(5, 0), Some(time(3, 0))));
        assert!(!is_made_up(time(5, 0), Some(time(6, 0))));
        assert!(!is_made_up(time(5, 123), Some(time(5, 123))));
        assert!(!is_made_up(time(9, 0), Some(time(5, 123))));
    }
}
