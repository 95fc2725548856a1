//! The mount points at which a recursive command stops.
//!
//! A KeplerFS mount below the folder is never entered: copying the store into itself does not end, and deleting "local"
//! files there deletes them from the store. Other file systems are entered unless `--one-file-system` is given.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// Why a folder is not entered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// It is on a KeplerFS mount.
    KeplerMount,
    /// It is on another file system, and `--one-file-system` was given.
    OtherFileSystem,
}

impl fmt::Display for Stop {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KeplerMount => "a KeplerFS mount",
            Self::OtherFileSystem => "another file system",
        })
    }
}

/// Decides which folders below a root are entered.
#[derive(Clone, Debug)]
pub struct Boundary {
    /// The root without symbolic links.
    root: PathBuf,
    /// The root's file system; `None` if the root does not exist.
    device: Option<u64>,
    one_file_system: bool,
    mounts: Vec<Mount>,
    /// The other file systems met so far.
    seen: Vec<u64>,
}

/// A KeplerFS mount.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Mount {
    device: u64,
    point: PathBuf,
    /// The folder of the store that is mounted.
    folder: PathBuf,
}

impl Boundary {
    /// The boundary of the tree at `root`. The root itself may be on a KeplerFS mount, since the user named it.
    pub fn new(root: &Path, one_file_system: bool) -> Self {
        let root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
        let device = root.metadata().ok().map(|found| found.dev());
        Self { root, device, one_file_system, mounts: read_mounts(), seen: Vec::new() }
    }

    /// Why the folder at `relative` is not entered, if it is not. Links are followed.
    pub fn stop_at(&mut self, relative: &Path) -> Option<Stop> {
        let path = self.root.join(relative);
        // By path first: a mount whose cluster is down may not answer `stat`.
        if path != self.root && self.mounts.iter().any(|mount| mount.point == path) {
            return Some(Stop::KeplerMount);
        }
        let device = path.metadata().ok()?.dev();
        if Some(device) == self.device {
            return None;
        }
        if !self.seen.contains(&device) {
            // It may have been mounted since the table was read, by an automounter for example.
            self.seen.push(device);
            self.mounts = read_mounts();
        }
        if self.mounts.iter().any(|mount| mount.device == device) {
            return Some(Stop::KeplerMount);
        }
        self.one_file_system.then_some(Stop::OtherFileSystem)
    }

    /// The folder of the store that the root shows, if the root is on a KeplerFS mount.
    pub fn mounted_folder(&self) -> Option<PathBuf> {
        let mut mounts = self.mounts.iter().filter(|mount| Some(mount.device) == self.device);
        mounts.find_map(|mount| Some(mount.folder.join(self.root.strip_prefix(&mount.point).ok()?)))
    }
}

fn read_mounts() -> Vec<Mount> {
    let table = std::fs::read("/proc/self/mountinfo").unwrap_or_default();
    table.split(|byte| *byte == b'\n').filter_map(parse_mount).collect()
}

/// Parses a line of `mountinfo` (see proc(5)) if it describes a KeplerFS mount.
fn parse_mount(line: &[u8]) -> Option<Mount> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [_, _, device, root, point, rest @ ..] = fields.as_slice() else { return None };
    let [_, kind, source, ..] = &rest[rest.iter().position(|field| *field == b"-")?..] else { return None };
    // Mounted by root, the type is plain `fuse`. An sshfs mount of a host called kepler has a subtype of its own.
    let folder = source.strip_prefix(b"kepler:").filter(|_| matches!(*kind, b"fuse" | b"fuse.kepler"))?;
    let (major, minor) = std::str::from_utf8(device).ok()?.split_once(':')?;
    let relative = |field: &[u8]| unescape(&field[field.iter().take_while(|byte| **byte == b'/').count()..]);
    Some(Mount {
        device: rustix::fs::makedev(major.parse().ok()?, minor.parse().ok()?),
        point: unescape(point),
        folder: relative(folder).join(relative(root)),
    })
}

/// Decodes the `\040` escapes of `mountinfo`.
fn unescape(field: &[u8]) -> PathBuf {
    let mut parts = field.split(|byte| *byte == b'\\');
    let mut path = parts.next().unwrap_or_default().to_vec();
    for (octal, rest) in parts.filter_map(|part| part.split_at_checked(3)) {
        path.extend(u8::from_str_radix(&String::from_utf8_lossy(octal), 8));
        path.extend(rest);
    }
    OsString::from_vec(path).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kepler_mounts_are_found_in_the_mount_table() {
        let line =
            br"61 25 0:52 /sub /home/a/my\040files rw shared:1 - fuse.kepler kepler:/photos rw,user_id=0";
        let device = rustix::fs::makedev(0, 52);
        let expected = Mount { device, point: "/home/a/my files".into(), folder: "photos/sub".into() };
        assert_eq!(parse_mount(line), Some(expected));
        for other in ["", "1 2 8:1 / / rw - ext4 /dev/sda1 rw", "1 2 0:9 / /n rw - fuse.sshfs kepler:/a rw"] {
            assert_eq!(parse_mount(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn other_file_systems_are_entered_unless_that_is_forbidden() {
        let stop =
            |one_file_system| Boundary::new(Path::new("/"), one_file_system).stop_at(Path::new("proc"));
        assert_eq!((stop(false), stop(true)), (None, Some(Stop::OtherFileSystem)));
    }
}
