//! Replaces a small file atomically and durably: settings, logins and states.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write as _};
use std::path::{self, Path};

use tempfile::{NamedTempFile, TempPath};

use crate::platform::{files, flush};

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
    // A leftover would keep its permissions.
    match fs::remove_file(temporary) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = match readers {
        Readers::Owner => files::create_private(temporary)?,
        Readers::Umask => File::create(temporary)?,
    };
    let staged = NamedTempFile::from_parts(file, TempPath::try_from_path(temporary)?);
    staged.as_file().write_all(bytes)?;
    staged.as_file().sync_all()?;
    staged.into_temp_path().persist(path)?;
    // Windows cannot open a folder to sync it.
    if cfg!(unix)
        && let Some(folder) = path::absolute(path)?.parent()
    {
        flush::file(&File::open(folder)?)?;
        flush::drive_cache(folder)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leftover_lends_a_private_file_no_permissions_and_a_failure_leaves_none() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let path = folder.path().join("login.json");
        let temporary = folder.path().join("login.tmp");
        fs::write(&path, "old and longer")?;
        fs::write(&temporary, "left by a crash")?;
        replace(&path, &temporary, Readers::Owner, b"new")?;
        assert_eq!(fs::read(&path)?, b"new");
        assert!(files::mode(&path.metadata()?).is_none_or(|mode| mode == 0o600));

        assert!(replace(&folder.path().join("missing/login.json"), &temporary, Readers::Owner, b"").is_err());
        assert_eq!(fs::read_dir(folder.path())?.count(), 1);
        Ok(())
    }
}
