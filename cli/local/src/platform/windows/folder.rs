//! A local folder on Windows.
//!
//! Its operations name only its direct entries, and follow neither links nor junctions. They go by the folder's verbatim
//! path, so unlike on Unix a local program that replaces a parent meanwhile can redirect them.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::windows::fs::{FileTypeExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const GENERIC_READ: u32 = 0x8000_0000;
const FILE_WRITE_ATTRIBUTES: u32 = 0x100;
const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;

/// Access denied, sharing violation and lock violation: the errors for a file that is open.
const IN_USE: [i32; 3] = [5, 32, 33];

/// The pauses before a file that is in use is tried again. A virus scanner holds a new file briefly.
const RETRY_MILLIS: [u64; 3] = [20, 100, 400];

pub struct Folder(PathBuf);

impl Folder {
    pub fn open(path: &Path) -> io::Result<Self> {
        Self::at(path.canonicalize()?)
    }

    pub fn enter(&self, name: &OsStr) -> io::Result<Self> {
        Self::at(if name == "." { self.0.clone() } else { self.entry(name)? })
    }

    pub fn names(&self) -> io::Result<impl Iterator<Item = io::Result<OsString>>> {
        Ok(self.0.read_dir()?.map(|entry| Ok(entry?.file_name())))
    }

    pub fn make(&self, name: &OsStr) -> io::Result<()> {
        fs::create_dir(self.entry(name)?)
    }

    pub const fn unlock(&self) -> io::Result<Option<u32>> {
        Ok(None)
    }

    pub fn link(&self, _: &[u8], _: &OsStr, _: bool) -> io::Result<()> {
        Err(io::Error::new(ErrorKind::Unsupported, "symbolic links are not created on Windows"))
    }

    pub fn set_time_of_link(&self, _: &OsStr, _: SystemTime) -> io::Result<()> {
        Err(ErrorKind::Unsupported.into())
    }

    pub fn read(&self, name: &OsStr) -> io::Result<File> {
        open_with_times(&self.plain_entry(name)?)
    }

    pub fn own_file(&self, name: &OsStr, _: u32) -> io::Result<File> {
        File::options().read(true).write(true).create(true).truncate(false).open(self.plain_entry(name)?)
    }

    pub fn rename(&self, from: &OsStr, to: &OsStr, replace: bool) -> io::Result<()> {
        self.move_to(from, self, to, replace)
    }

    pub fn move_to(&self, from: &OsStr, folder: &Self, to: &OsStr, replace: bool) -> io::Result<()> {
        let from = self.entry(from)?;
        let to = folder.entry(to)?;
        retry_in_use(|| if replace { fs::rename(&from, &to) } else { atomicwrites::move_atomic(&from, &to) })
    }

    pub const fn exchange(&self, _: &OsStr, _: &Self, _: &OsStr) -> io::Result<bool> {
        Ok(false)
    }

    pub fn remove(&self, name: &OsStr) -> io::Result<()> {
        let path = self.entry(name)?;
        let is_junction = path.symlink_metadata()?.file_type().is_symlink_dir();
        retry_in_use(|| if is_junction { fs::remove_dir(&path) } else { fs::remove_file(&path) })
    }

    pub fn remove_folder(&self, name: &OsStr) -> io::Result<()> {
        let path = self.plain_entry(name)?;
        retry_in_use(|| fs::remove_dir(&path))
    }

    /// Only an administrator may flush a volume, so this is left to the system.
    pub const fn sync_disk(&self) -> io::Result<()> {
        Ok(())
    }

    pub fn into_file(self) -> io::Result<File> {
        open_with_times(&self.0)
    }

    fn at(path: PathBuf) -> io::Result<Self> {
        if path.symlink_metadata()?.is_dir() { Ok(Self(path)) } else { Err(ErrorKind::NotADirectory.into()) }
    }

    fn entry(&self, name: &OsStr) -> io::Result<PathBuf> {
        let is_entry = Path::new(name).file_name() == Some(name) && !name.as_encoded_bytes().contains(&b':');
        if is_entry { Ok(self.0.join(name)) } else { Err(ErrorKind::InvalidFilename.into()) }
    }

    fn plain_entry(&self, name: &OsStr) -> io::Result<PathBuf> {
        let path = self.entry(name)?;
        if path.is_symlink() { Err(io::Error::other("it is a link or junction")) } else { Ok(path) }
    }
}

/// Opens a file or folder for reading and, if that is allowed, for setting its times.
fn open_with_times(path: &Path) -> io::Result<File> {
    let open =
        |access| File::options().access_mode(access).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path);
    open(GENERIC_READ | FILE_WRITE_ATTRIBUTES).or_else(|_| open(GENERIC_READ))
}

fn retry_in_use(change: impl Fn() -> io::Result<()>) -> io::Result<()> {
    let mut pauses = RETRY_MILLIS.into_iter();
    loop {
        let error = match change() {
            Err(error) if error.raw_os_error().is_some_and(|code| IN_USE.contains(&code)) => error,
            done => return done,
        };
        let Some(millis) = pauses.next() else {
            let why = format!("it is open in another program, or protected: {error}");
            return Err(io::Error::new(ErrorKind::ResourceBusy, why));
        };
        std::thread::sleep(Duration::from_millis(millis));
    }
}
