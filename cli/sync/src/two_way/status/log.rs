//! The log of an installed sync. The service manager appends the output to it; the sync adds the time and limits its size.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::Result;
use kepler_protocol::time::UnixMillis;
use kepler_requests::login::user_folder;

use crate::two_way::state::Home;

/// A longer log replaces the previous one, and starts again.
const MAX_BYTES: u64 = 4 << 20;

const TEND_EVERY: Duration = Duration::from_secs(60);

/// It is in the user's state folder, which is there also while the folder's disk is not.
pub fn path(home: &Home) -> Result<PathBuf> {
    Ok(user_folder("XDG_STATE_HOME", ".local/state")?.join("logs").join(format!("sync-{}.log", home.id())))
}

/// Tends the log, if there is one, until the program ends.
pub async fn keep(path: PathBuf) {
    let mut length = None;
    loop {
        // On a full disk the log stays as it is. The sync reports that disk's state by other ways.
        length = tend(&path, length).ok();
        tokio::time::sleep(TEND_EVERY).await;
    }
}

/// Returns the log's length. An idle sync's log has the `known` one, and is not written to.
fn tend(path: &Path, known: Option<u64>) -> io::Result<u64> {
    let length = path.metadata()?.len();
    if known == Some(length) {
        return Ok(length);
    }
    if length > MAX_BYTES {
        // The service manager keeps the file open, so it cannot be renamed.
        let copied = fs::copy(path, path.with_extension("old"));
        File::options().write(true).open(path)?.set_len(0)?;
        copied?;
    }
    let mut log = File::options().append(true).open(path)?;
    log.write_all(format!("-- {}\n", UnixMillis::from(SystemTime::now()).to_seconds_string()).as_bytes())?;
    Ok(log.metadata()?.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_starts_again_and_an_idle_one_does_not_grow() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("a.log");
        File::create(&path)?.set_len(MAX_BYTES + 1)?;
        let length = tend(&path, None)?;
        assert!((1..100).contains(&length));
        assert_eq!(path.with_extension("old").metadata()?.len(), MAX_BYTES + 1);
        assert_eq!(tend(&path, Some(length))?, length);
        Ok(())
    }
}
