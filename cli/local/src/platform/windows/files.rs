//! File metadata on Windows, which has no modes. Private files rely on the access list of the user's profile.

use std::fs::{File, Metadata};
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::os::windows::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use kepler_protocol::file_meta::Time;

pub const fn mode(_: &Metadata) -> Option<u32> {
    None
}

pub fn set_mode(_: &File, _: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Another volume is reached only through a junction, and those are not followed.
pub const fn device(_: &Metadata) -> u64 {
    0
}

pub const fn disk_bytes(_: &Path) -> Option<u64> {
    None
}

pub const fn free_bytes(_: &Path) -> Option<u64> {
    None
}

pub const fn has_other_links(_: &Metadata) -> bool {
    false
}

pub const fn is_foreign(_: &Metadata) -> bool {
    false
}

pub const fn is_character_device(_: &Metadata) -> bool {
    false
}

pub fn revision(of: &Metadata) -> impl PartialEq + use<> {
    (of.len(), of.last_write_time(), of.creation_time())
}

pub const fn identity(_: &Metadata) -> Option<String> {
    None
}

pub const fn folder_id(_: &Metadata) -> Option<String> {
    None
}

/// NTFS has a change time. FAT has none, and reports a constant or the modification time.
pub fn change_token(path: &Path, _: &Metadata) -> Option<String> {
    super::kernel::change_time(path).ok().map(|time| time.to_string())
}

pub fn change_time(path: &Path, _: &Metadata) -> Option<Time> {
    const TICKS_PER_SECOND: i64 = 10_000_000;
    const SECONDS_FROM_1601_TO_1970: i64 = 11_644_473_600;
    let ticks = super::kernel::change_time(path).ok().filter(|ticks| *ticks > 0)?;
    let nanos = u32::try_from(ticks % TICKS_PER_SECOND * 100).ok()?;
    Time::new(ticks / TICKS_PER_SECOND - SECONDS_FROM_1601_TO_1970, nanos)
}

pub fn changed_at(found: &Metadata) -> u64 {
    let since = found.modified().ok().and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
    since.unwrap_or_default().as_secs()
}

pub const fn has_extended_attributes(_: &File) -> bool {
    false
}

/// Copies only the access list. It is left out if this user or this file system cannot set it.
pub fn copy_extended_attributes(from: &File, to: &File) -> io::Result<bool> {
    const ERROR_INVALID_FUNCTION: i32 = 1;
    const ERROR_ACCESS_DENIED: i32 = 5;
    const ERROR_NOT_SUPPORTED: i32 = 50;
    match super::kernel::copy_access_list(from, to) {
        Ok(()) => Ok(true),
        Err(error) => match error.raw_os_error() {
            Some(ERROR_INVALID_FUNCTION | ERROR_ACCESS_DENIED | ERROR_NOT_SUPPORTED) => Ok(false),
            _ => Err(error),
        },
    }
}

pub const fn take_group(_: &File, _: &Metadata) -> io::Result<bool> {
    Ok(false)
}

pub const fn passes_on_group(_: &Metadata) -> bool {
    false
}

pub fn open_without_blocking(path: &Path) -> io::Result<File> {
    File::open(path)
}

/// Unlike on Unix, this moves the file's offset.
pub fn write_at(mut file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    file.seek(SeekFrom::Start(position))?;
    file.write_all(bytes)
}

pub fn create_private_folder(path: &Path) -> io::Result<()> {
    std::fs::create_dir_all(path)
}

pub fn create_private(path: &Path) -> io::Result<File> {
    File::create(path)
}
