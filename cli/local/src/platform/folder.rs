//! A local folder that is held open.
//!
//! Its operations name only its direct entries and follow no links, so moving a folder or planting a link on the path cannot
//! redirect them.

use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, Dir, Mode, OFlags, RawMode, RenameFlags, Timespec, Timestamps, UTIME_OMIT};

/// An open folder.
pub struct Folder(OwnedFd);

impl Folder {
    /// Opens a folder; links on the way are followed.
    ///
    /// # Errors
    /// It is not there, or no folder.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self(rustix::fs::openat(CWD, path, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?))
    }

    /// Opens a folder in this one.
    ///
    /// # Errors
    /// It is not there, or a link, or no folder.
    pub fn enter(&self, name: &OsStr) -> io::Result<Self> {
        let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        Ok(Self(rustix::fs::openat(&self.0, name, flags, Mode::empty())?))
    }

    /// Its entries, unordered, with `.` and `..`.
    ///
    /// # Errors
    /// It may not be read.
    pub fn names(&self) -> io::Result<impl Iterator<Item = io::Result<OsString>>> {
        let names = Dir::read_from(&self.0)?;
        Ok(names.map(|entry| Ok(OsStr::from_bytes(entry?.file_name().to_bytes()).to_owned())))
    }

    /// Creates a folder in this one.
    ///
    /// # Errors
    /// The name exists, or the folder cannot be created.
    pub fn make(&self, name: &OsStr) -> io::Result<()> {
        Ok(rustix::fs::mkdirat(&self.0, name, Mode::from_raw_mode(0o777))?)
    }

    /// Makes the folder writable for its owner, and returns the previous mode if it changed. If this user may not change it,
    /// the following write reports the error.
    pub fn unlock(&self) -> io::Result<Option<u32>> {
        let mode = rustix::fs::fstat(&self.0)?.st_mode & 0o7777;
        let is_locked = mode & 0o300 != 0o300;
        let changes = is_locked && rustix::fs::fchmod(&self.0, Mode::from_raw_mode(mode | 0o300)).is_ok();
        Ok(changes.then_some(mode as _))
    }

    /// Creates a symbolic link. With `replace`, a file or link of that name is removed first.
    ///
    /// # Errors
    /// The name exists, or the disk has no links.
    pub fn link(&self, target: &[u8], name: &OsStr, replace: bool) -> io::Result<()> {
        let make = || rustix::fs::symlinkat(target, &self.0, name);
        match make() {
            Err(rustix::io::Errno::EXIST) if replace => self.remove(name).and_then(|()| Ok(make()?)),
            made => Ok(made?),
        }
    }

    /// Sets the modification time of a symbolic link, not of what it points at.
    ///
    /// # Errors
    /// It is not there, or the disk keeps none.
    pub fn set_time_of_link(&self, name: &OsStr, modified: SystemTime) -> io::Result<()> {
        let last_modification = match modified.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => Timespec::try_from(after),
            Err(before) => Timespec::try_from(before.duration()).map(|before| -before),
        };
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
            last_modification: last_modification.map_err(io::Error::other)?,
        };
        Ok(rustix::fs::utimensat(&self.0, name, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// Opens a file for reading.
    ///
    /// # Errors
    /// It is not there, or a link.
    pub fn read(&self, name: &OsStr) -> io::Result<File> {
        let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
        Ok(rustix::fs::openat(&self.0, name, flags, Mode::empty())?.into())
    }

    /// Opens a file of this user for reading and writing, or makes one with `mode`, less what the user masks. That of another
    /// user could be changed after it was verified.
    ///
    /// # Errors
    /// It is a link, or cannot be made.
    pub fn own_file(&self, name: &OsStr, mode: u32) -> io::Result<File> {
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let open = |flags| {
            rustix::fs::openat(&self.0, name, flags, Mode::from_raw_mode(mode as RawMode)).map(File::from)
        };
        let file = open(flags)?;
        if file.metadata()?.uid() == rustix::process::geteuid().as_raw() {
            return Ok(file);
        }
        self.remove(name)?;
        Ok(open(flags | OFlags::EXCL)?)
    }

    /// Renames within the folder. With `replace` false nothing that is there is replaced.
    ///
    /// # Errors
    /// [`io::ErrorKind::AlreadyExists`] in that case, and whatever the disk says.
    pub fn rename(&self, from: &OsStr, to: &OsStr, replace: bool) -> io::Result<()> {
        self.move_to(from, self, to, replace)
    }

    /// Like [`Self::rename`], into another folder of the same file system.
    ///
    /// # Errors
    /// As [`Self::rename`].
    pub fn move_to(&self, from: &OsStr, folder: &Self, to: &OsStr, replace: bool) -> io::Result<()> {
        if replace {
            return Ok(rustix::fs::renameat(&self.0, from, &folder.0, to)?);
        }
        match rustix::fs::renameat_with(&self.0, from, &folder.0, to, RenameFlags::NOREPLACE) {
            // The file system lacks the flag. A hard link also refuses an existing name; without those, the kernel's own
            // check, which came before EINVAL, has to do.
            Err(rustix::io::Errno::INVAL | rustix::io::Errno::NOTSUP) => {
                match rustix::fs::linkat(&self.0, from, &folder.0, to, AtFlags::empty()) {
                    Ok(()) => self.remove(from),
                    Err(rustix::io::Errno::EXIST) => Err(io::ErrorKind::AlreadyExists.into()),
                    Err(_) => self.move_to(from, folder, to, true),
                }
            }
            renamed => Ok(renamed?),
        }
    }

    /// Exchanges two names in one step. Returns `false`, and changes nothing, if the file system cannot do that.
    ///
    /// # Errors
    /// One of the names is not there, or the disk fails.
    pub fn exchange(&self, name: &OsStr, folder: &Self, other: &OsStr) -> io::Result<bool> {
        use rustix::io::Errno;
        match rustix::fs::renameat_with(&self.0, name, &folder.0, other, RenameFlags::EXCHANGE) {
            Err(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS) => Ok(false),
            exchanged => Ok(exchanged.map(|()| true)?),
        }
    }

    /// Removes what is no folder.
    ///
    /// # Errors
    /// It is not there, or a folder.
    pub fn remove(&self, name: &OsStr) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.0, name, AtFlags::empty())?)
    }

    /// Removes an empty folder.
    ///
    /// # Errors
    /// It is not there, not empty, or no folder.
    pub fn remove_folder(&self, name: &OsStr) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.0, name, AtFlags::REMOVEDIR)?)
    }

    /// Syncs the whole file system that holds the folder.
    pub fn sync_disk(&self) -> io::Result<()> {
        #[cfg(target_os = "linux")]
        rustix::fs::syncfs(&self.0)?;
        #[cfg(not(target_os = "linux"))]
        rustix::fs::sync();
        Ok(())
    }

    /// A handle for setting the folder's time and mode.
    ///
    /// # Errors
    /// Only on Windows, which has to open it.
    pub fn into_file(self) -> io::Result<File> {
        Ok(self.0.into())
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_file_is_never_open_to_more_people_than_it_is_to_be() {
        let place = tempfile::tempdir().expect("a folder");
        let folder = Folder::open(place.path()).expect("open");
        let file = folder.own_file(OsStr::new("private"), 0o600).expect("made");
        assert_eq!(file.metadata().expect("there").permissions().mode() & 0o777, 0o600);
    }
}
