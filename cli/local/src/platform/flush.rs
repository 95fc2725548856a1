//! Makes files and folders durable, also those that other programs wrote.
//!
//! On macOS a flush ends in the drive's cache. Emptying that is slow, so [`drive_cache`] does it once for many files.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

/// Flushes an open file or folder, if its file system has such a call.
///
/// # Errors
/// The disk fails or is full.
pub fn file(file: &File) -> io::Result<()> {
    unless_unsupported(rustix::io::retry_on_intr(|| rustix::fs::fsync(file)))
}

/// Starts to write a file's changed pages, and frees those that are written. It may block, and makes nothing durable.
#[cfg(target_os = "linux")]
pub fn release_pages(file: &File) {
    // It is only advice. The next flush reports a write that has failed.
    let _ = rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed);
}

/// Only Linux has such a call.
#[cfg(not(target_os = "linux"))]
pub const fn release_pages(_: &File) {}

/// Flushes the file or folder at `path`, if there still is one that this user may read. A link is flushed with its folder.
///
/// # Errors
/// The disk fails or is full.
pub fn path(path: &Path) -> io::Result<()> {
    let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    match rustix::fs::open(path, flags, Mode::empty()) {
        Err(Errno::NOENT | Errno::NOTDIR | Errno::ACCESS | Errno::PERM) => Ok(()),
        // A link or a socket.
        Err(Errno::LOOP | Errno::NXIO | Errno::OPNOTSUPP) => Ok(()),
        opened => file(&File::from(opened?)),
    }
}

/// Flushes the whole file system of `folder` where one call does that reliably, and returns whether it did.
///
/// # Errors
/// The disk fails or is full.
#[cfg(target_os = "linux")]
pub fn file_system(folder: &Path) -> io::Result<bool> {
    const EXT4: u32 = 0xef53;
    const XFS: u32 = 0x5846_5342;
    const BTRFS: u32 = 0x9123_683e;
    const F2FS: u32 = 0xf2f5_2010;
    let folder = File::open(folder)?;
    // Others may ignore the call. FUSE does not pass it on to its server.
    let is_reliable = matches!(rustix::fs::fstatfs(&folder)?.f_type as u32, EXT4 | XFS | BTRFS | F2FS);
    if is_reliable {
        rustix::fs::syncfs(&folder)?;
    }
    Ok(is_reliable)
}

/// Only Linux has such a call.
#[cfg(not(target_os = "linux"))]
pub const fn file_system(_: &Path) -> io::Result<bool> {
    Ok(false)
}

/// Has the drive of `folder` write what earlier flushes left in its cache.
#[cfg(target_os = "macos")]
pub fn drive_cache(folder: &Path) -> io::Result<()> {
    unless_unsupported(rustix::fs::fcntl_fullfsync(File::open(folder)?))
}

/// On this system, each flush includes the drive's cache.
#[cfg(not(target_os = "macos"))]
pub const fn drive_cache(_: &Path) -> io::Result<()> {
    Ok(())
}

/// Read-only and some network file systems have no flush, or none for folders.
fn unless_unsupported(flushed: Result<(), Errno>) -> io::Result<()> {
    match flushed {
        Err(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS | Errno::NOTTY | Errno::ROFS | Errno::BADF) => Ok(()),
        flushed => Ok(flushed?),
    }
}
