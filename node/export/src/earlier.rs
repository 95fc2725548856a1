//! Recognizes the target of an earlier export, and the files that it wrote.
//!
//! There is no journal, which a power cut or an edit could make wrong. A file counts as exported only if its bytes are right.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read as _};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, FileType, Mode, OFlags, XattrFlags};

/// What the name of a scratch folder begins with. An unfinished export leaves that folder behind.
pub const SCRATCH: &str = ".kepler-export-";

/// The extended attribute of a target, which outlasts the scratch folder.
const ATTRIBUTE: &str = "user.kepler.export";

/// Marks a target. On a disk without extended attributes, only an unfinished export can be repeated.
pub fn mark_target(target: &OwnedFd) {
    let _ = rustix::fs::fsetxattr(target, ATTRIBUTE, b"1", XattrFlags::empty());
}

pub fn is_marked(target: &OwnedFd) -> bool {
    rustix::fs::fgetxattr(target, ATTRIBUTE, &mut [0_u8; 1][..]).is_ok()
}

/// The scratch folders in a target.
pub fn scratch_folders(target: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(target)? {
        let entry = entry?;
        let name = entry.file_name();
        let number = name.to_str().and_then(|name| name.strip_prefix(SCRATCH));
        if number.is_some_and(|it| it.len() == 16 && u64::from_str_radix(it, 16).is_ok())
            && entry.file_type()?.is_dir()
        {
            found.push(entry.path());
        }
    }
    Ok(found)
}

/// Opens an entry of a folder, if it is a readable regular file.
pub fn open_file(folder: &OwnedFd, name: &str) -> Option<File> {
    let stat = rustix::fs::statat(folder, name, AtFlags::SYMLINK_NOFOLLOW).ok()?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
        return None;
    }
    rustix::fs::openat(folder, name, OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty()).ok().map(File::from)
}

/// Whether two entries are files with the same bytes, or links with the same target.
pub fn are_equal(entries: [(&OwnedFd, &str); 2]) -> bool {
    if let [Some(one), Some(other)] = entries.map(|(folder, name)| open_file(folder, name)) {
        return have_same_bytes(one, other).unwrap_or(false);
    }
    let [one, other] = entries.map(|(folder, name)| rustix::fs::readlinkat(folder, name, Vec::new()));
    one.is_ok() && one == other
}

fn have_same_bytes(one: File, mut other: File) -> io::Result<bool> {
    if one.metadata()?.len() != other.metadata()?.len() {
        return Ok(false);
    }
    let mut one = BufReader::with_capacity(64 << 10, one);
    let mut buffer = vec![0; one.capacity()];
    while let length @ 1.. = one.fill_buf()?.len() {
        other.read_exact(&mut buffer[..length])?;
        if *one.buffer() != buffer[..length] {
            return Ok(false);
        }
        one.consume(length);
    }
    Ok(true)
}
