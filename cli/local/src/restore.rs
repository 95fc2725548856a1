//! Gives a fetched file or folder the mode and modification time that were stored with it.

use std::fs::{File, Metadata};
use std::io::ErrorKind;

use anyhow::{Context as _, Result};

use crate::item::Time;
use crate::platform::files;

/// The mode of a file while it is fetched: open to no more users than it will be with `mode`.
pub fn partial_mode(mode: Option<u32>) -> u32 {
    mode.map_or(0o666, |mode| mode & 0o666 | 0o600)
}

/// Sets what is known and differs. Returns whether the file has the mode now: FAT and some network file systems ignore or
/// refuse modes, which is no reason not to store a file there.
///
/// # Errors
/// Any other failure of the disk.
pub fn restore(file: &File, mode: Option<u32>, mtime: Option<Time>) -> Result<bool> {
    let found = file.metadata()?;
    if let Some(mtime) = mtime.filter(|mtime| !mtime.is_same(Time::of(&found))) {
        file.set_modified(mtime.into()).context("set its time")?;
    }
    // A mode without special bits leaves them alone, such as an inherited setgid bit.
    let is_set =
        |found: &Metadata, mode| files::mode(found).is_none_or(|has| has & 0o777 == mode || has == mode);
    let Some(mode) = mode.filter(|mode| !is_set(&found, *mode)) else { return Ok(true) };
    match files::set_mode(file, mode) {
        Ok(()) => Ok(is_set(&file.metadata()?, mode)),
        Err(error) if matches!(error.kind(), ErrorKind::PermissionDenied | ErrorKind::Unsupported) => {
            Ok(false)
        }
        Err(error) => Err(error).context("set its mode"),
    }
}
