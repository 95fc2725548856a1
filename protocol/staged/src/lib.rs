//! Replaces a file atomically: the new one is written under a temporary name, synced, and then renamed.
//!
//! The caller chooses the temporary name. It is not random, so a crash leaves at most one file, which the next attempt removes.
//!
//! This crate is internal to KeplerFS: any release may change it.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::path::Path;

use tempfile::{NamedTempFile, TempPath};

/// A file under its temporary name. It is removed if it is dropped.
#[derive(Debug)]
pub struct StagedFile(NamedTempFile);

impl StagedFile {
    /// Creates an empty file with `mode`, less the umask. Only Unix has modes.
    #[cfg_attr(not(unix), expect(unused_variables))]
    pub fn create(temporary: &Path, mode: u32) -> io::Result<Self> {
        // A leftover of an earlier attempt would keep its permissions.
        match fs::remove_file(temporary) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        let mut options = OpenOptions::new();
        #[cfg(unix)]
        std::os::unix::fs::OpenOptionsExt::mode(&mut options, mode);
        // `tempfile::Builder` would hide the error's number, by which callers tell a full disk from a broken one.
        let file = options.write(true).create_new(true).open(temporary)?;
        Ok(Self(NamedTempFile::from_parts(file, TempPath::try_from_path(temporary)?)))
    }

    pub fn file(&self) -> &File {
        self.0.as_file()
    }

    /// Its temporary path.
    pub fn path(&self) -> &Path {
        self.0.path()
    }

    /// Syncs the file and renames it to `path`. The new name is durable once the caller has synced its folder.
    ///
    /// # Errors
    /// The disk failed. What was at `path` is then still there.
    pub fn persist(self, path: &Path) -> io::Result<()> {
        self.file().sync_all()?;
        self.0.into_temp_path().persist(path)?;
        Ok(())
    }
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use std::io::Write as _;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn only_a_persisted_file_replaces_the_old_one_and_no_temporary_file_stays() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a");
        let temporary = folder.path().join("a.tmp");
        let stage = || {
            let staged = StagedFile::create(&temporary, 0o600).unwrap();
            staged.file().write_all(b"new").unwrap();
            staged
        };
        fs::write(&path, "old").unwrap();
        drop(stage());
        assert!(!temporary.exists());
        assert!(stage().persist(&folder.path().join("missing/a")).is_err());
        assert!(!temporary.exists());
        assert_eq!(fs::read(&path).unwrap(), b"old");

        fs::write(&temporary, "left by a crash").unwrap();
        stage().persist(&path).unwrap();
        assert!(!temporary.exists());
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
    }
}
