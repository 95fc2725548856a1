//! Replaces a small file atomically and durably: settings, logins and states.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{self, Path};

use kepler_staged::StagedFile;

use crate::platform::flush;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    /// Only its owner.
    Owner,
    /// Those that the umask allows.
    Umask,
}

/// Writes `bytes` to `temporary`, renames that to `path`, and syncs the file and its folder.
///
/// A failure leaves no temporary file. What a crash leaves is removed by the next call with the same `temporary`.
///
/// # Errors
/// The disk failed. `path` then has its old content or the new one.
pub fn replace(path: &Path, temporary: &Path, readers: Readers, bytes: &[u8]) -> io::Result<()> {
    let mode = match readers {
        Readers::Owner => 0o600,
        Readers::Umask => 0o666,
    };
    let staged = StagedFile::create(temporary, mode)?;
    staged.file().write_all(bytes)?;
    staged.persist(path)?;
    // Windows cannot open a folder to sync it.
    if cfg!(unix)
        && let Some(folder) = path::absolute(path)?.parent()
    {
        flush::file(&File::open(folder)?)?;
        flush::drive_cache(folder)?;
    }
    Ok(())
}
