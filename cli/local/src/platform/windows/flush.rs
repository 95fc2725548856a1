//! Makes files durable on Windows. NTFS logs changes of names in order, so the next flush of a file covers them.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Access denied, write-protected, sharing violation and lock violation.
const NOT_WRITABLE: [i32; 4] = [5, 19, 32, 33];

pub fn file(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Only Linux has such a call.
pub const fn release_pages(_: &File) {}

/// A flush needs write access. A file that is read-only or locked by another program is left to the system.
pub fn path(path: &Path) -> io::Result<()> {
    if !path.symlink_metadata().is_ok_and(|found| found.is_file()) {
        return Ok(());
    }
    match File::options().write(true).open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.raw_os_error().is_some_and(|code| NOT_WRITABLE.contains(&code)) => Ok(()),
        opened => file(&opened?),
    }
}

/// Only an administrator may flush a volume.
pub const fn file_system(_: &Path) -> io::Result<bool> {
    Ok(false)
}

/// Each flush includes the drive's cache.
pub const fn drive_cache(_: &Path) -> io::Result<()> {
    Ok(())
}
