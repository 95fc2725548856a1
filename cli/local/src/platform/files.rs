//! Modes, owners and other metadata.

use std::fs::{DirBuilder, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{
    DirBuilderExt as _, FileExt as _, FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _,
    PermissionsExt as _,
};
use std::path::Path;

use kepler_protocol::file_meta::Time;

/// The permission bits, with setuid, setgid and sticky; `None` on a system without them.
pub fn mode(found: &Metadata) -> Option<u32> {
    Some(found.mode() & 0o7777)
}

/// Sets the permission bits.
///
/// # Errors
/// The file system refuses them.
pub fn set_mode(file: &File, mode: u32) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(mode))
}

/// Identifies the file system that holds the file.
pub fn device(found: &Metadata) -> u64 {
    found.dev()
}

/// The size of the file system that holds `path`, if it tells.
pub fn disk_bytes(path: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_blocks.saturating_mul(disk.f_frsize))
}

/// How many bytes an ordinary user can still write to the file system that holds `path`, if it tells.
pub fn free_bytes(path: &Path) -> Option<u64> {
    let disk = rustix::fs::statvfs(path).ok().filter(|disk| disk.f_blocks > 0)?;
    Some(disk.f_bavail.saturating_mul(disk.f_frsize))
}

/// Whether the file has more than one hard link.
pub fn has_other_links(found: &Metadata) -> bool {
    found.nlink() > 1
}

/// Whether the owner is neither this user nor root.
pub fn is_foreign(found: &Metadata) -> bool {
    ![rustix::process::geteuid().as_raw(), 0].contains(&found.uid())
}

/// Whether it is a character device, such as a terminal or `/dev/null`.
pub fn is_character_device(found: &Metadata) -> bool {
    found.file_type().is_char_device()
}

/// A value that differs after any change to the file. Programs can reset the modification time, but not the change time.
pub fn revision(of: &Metadata) -> impl PartialEq + use<> {
    (of.dev(), of.ino(), of.len(), of.mtime(), of.mtime_nsec(), of.ctime(), of.ctime_nsec())
}

/// The inode and its change time, which a rename of a parent folder leaves alone; `None` on a system without them.
pub fn identity(of: &Metadata) -> Option<String> {
    Some(format!("{} {}.{}", of.ino(), of.ctime(), of.ctime_nsec()))
}

/// The inode and birth time of a folder, which no rename changes. An inode alone would not do, since ext4 reuses it at once.
pub fn folder_id(of: &Metadata) -> Option<String> {
    let born = of.created().ok()?.duration_since(std::time::UNIX_EPOCH).ok()?;
    (!born.is_zero()).then(|| format!("{}@{}", of.ino(), born.as_nanos()))
}

/// Differs after any change to the file at `path`, even one that keeps its size and modification time.
pub fn change_token(_path: &Path, found: &Metadata) -> Option<String> {
    identity(found)
}

/// When the content or the metadata of the file at `path` last changed. No program can set this time.
pub fn change_time(_path: &Path, found: &Metadata) -> Option<Time> {
    Time::new(found.ctime(), found.ctime_nsec().try_into().ok()?)
}

/// When the content or the metadata last changed, in seconds since 1970.
pub fn changed_at(found: &Metadata) -> u64 {
    found.ctime().try_into().unwrap_or(0)
}

/// SELinux labels do not count: every file has one, and the target's policy assigns its own.
pub fn has_extended_attributes(file: &File) -> bool {
    let mut list = [0_u8; 256];
    match rustix::fs::flistxattr(file, &mut list[..]) {
        Ok(length) => {
            list[..length].split(|byte| *byte == 0).any(|key| !matches!(key, b"" | b"security.selinux"))
        }
        Err(error) => error == rustix::io::Errno::RANGE,
    }
}

/// Gives `to` the extended attributes of `from`, which include access lists, and returns whether there were any. The mode of
/// `to` stays. Attributes that this user may not set are left out, and so are those that vouch for the old content.
///
/// # Errors
/// The disk fails or is full.
pub fn copy_extended_attributes(from: &File, to: &File) -> io::Result<bool> {
    const OF_CONTENT: [&[u8]; 3] = [b"security.capability", b"security.ima", b"security.evm"];
    if !has_extended_attributes(from) {
        return Ok(false);
    }
    let keys = read_sized(|buffer| rustix::fs::flistxattr(from, buffer))?;
    let mode = to.metadata()?.mode() & 0o7777;
    for key in keys.split(|byte| *byte == 0).filter(|key| !key.is_empty() && !OF_CONTENT.contains(key)) {
        // Setting an attribute needs write permission, which an access list may just have taken away.
        unless_refused(set_mode(to, mode | 0o200))?;
        let copied = read_sized(|buffer| rustix::fs::fgetxattr(from, key, buffer))
            .and_then(|value| rustix::fs::fsetxattr(to, key, &value, rustix::fs::XattrFlags::empty()));
        unless_refused(copied.map_err(Into::into))?;
    }
    unless_refused(set_mode(to, mode)).map(|_| true)
}

/// Gives a file the group of `other`, if this user is in that group. Returns whether the file has changed.
///
/// # Errors
/// The disk fails, or the group's quota is used up.
pub fn take_group(file: &File, other: &Metadata) -> io::Result<bool> {
    if file.metadata()?.gid() == other.gid() {
        return Ok(false);
    }
    unless_refused(std::os::unix::fs::fchown(file, None, Some(other.gid())))
}

/// Whether files that are created in this folder get its group.
pub fn passes_on_group(folder: &Metadata) -> bool {
    cfg!(target_os = "macos") || folder.mode() & 0o2000 != 0
}

/// Repeats a call with a larger buffer until its result fits. A resource fork on macOS can have 16 MiB.
fn read_sized(read: impl Fn(&mut [u8]) -> rustix::io::Result<usize>) -> rustix::io::Result<Vec<u8>> {
    const MAX_BYTES: usize = 16 << 20;
    let mut buffer = vec![0; 256];
    loop {
        match read(&mut buffer) {
            Err(rustix::io::Errno::RANGE) if buffer.len() < MAX_BYTES => {}
            // macOS cuts a resource fork short without an error.
            Ok(length) if length == buffer.len() && length < MAX_BYTES => {}
            length => {
                buffer.truncate(length?);
                return Ok(buffer);
            }
        }
        buffer.resize(16 * buffer.len(), 0);
    }
}

/// `false` if this user or this file system cannot make the change.
fn unless_refused(changed: io::Result<()>) -> io::Result<bool> {
    use io::ErrorKind::{InvalidInput, PermissionDenied, Unsupported};
    match changed {
        Err(error) if matches!(error.kind(), PermissionDenied | Unsupported | InvalidInput) => Ok(false),
        // macOS has two such errors, and the standard library knows only the other.
        Err(error) if error.raw_os_error() == Some(rustix::io::Errno::NOTSUP.raw_os_error()) => Ok(false),
        changed => changed.map(|()| true),
    }
}

/// Opens a file for reading without waiting, even if a pipe has taken its place.
pub fn open_without_blocking(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(rustix::fs::OFlags::NONBLOCK.bits().cast_signed()).open(path)
}

/// Writes at `position` and leaves the file's offset alone.
pub fn write_at(file: &File, bytes: &[u8], position: u64) -> io::Result<()> {
    file.write_all_at(bytes, position)
}

/// Creates a folder, and its missing parents, that only this user can enter.
pub fn create_private_folder(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Like [`File::create`], but only this user can read a new file.
pub fn create_private(path: &Path) -> io::Result<File> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)
}
