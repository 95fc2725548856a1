//! Since when the folder's disk is known to have kept every save. A power cut or an unplugged cable can damage an earlier one.

use std::cell::OnceCell;
use std::fs::Metadata;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use kepler_local::platform::{boot, files};

/// How far a file's time may be ahead of the clock, in seconds. FAT rounds times up.
const TICK_SECS: u64 = 2;

pub struct DiskUptime {
    root: PathBuf,
    /// When the sync opened the folder, in seconds since 1970.
    opened_at: u64,
    since: OnceCell<Option<u64>>,
}

impl DiskUptime {
    /// For a folder that has just been opened. A running sync opens it again after its disk was away.
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), opened_at: now(), since: OnceCell::new() }
    }

    /// Whether the disk may have been cut off since the file's last change.
    pub fn may_have_cut_off(&self, found: &Metadata) -> bool {
        // No system tells when a disk was plugged in. That of the user's home stays for as long as the system runs.
        let since = self.since.get_or_init(|| match is_on_home_disk(&self.root) {
            true => boot::started_at(),
            false => Some(self.opened_at),
        });
        since.is_some_and(|since| !is_during(files::changed_at(found), since, now()))
    }
}

/// A time in the future comes from a clock that was wrong then or is now, and proves nothing.
const fn is_during(changed_at: u64, since: u64, now: u64) -> bool {
    since < changed_at && changed_at <= now + TICK_SECS
}

fn is_on_home_disk(root: &Path) -> bool {
    // Windows has no device numbers, but its paths begin with the drive.
    let disk = |path: &Path| {
        let real = path.ancestors().find_map(|above| above.canonicalize().ok())?;
        Some((files::device(&real.metadata().ok()?), real.components().next()?.as_os_str().to_owned()))
    };
    std::env::home_dir().is_some_and(|home| disk(&home) == disk(root))
}

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_change_between_the_start_and_now_is_beyond_suspicion() {
        let trusted = [99, 100, 101, 200, 300].map(|changed_at| is_during(changed_at, 100, 200));
        assert_eq!(trusted, [false, false, true, true, false]);
    }
}
