//! The mount points at which a recursive command stops.
//!
//! A KeplerFS mount below the folder is never entered: copying the store into itself does not end, and deleting "local"
//! files there deletes them from the store. Other file systems are entered unless `--one-file-system` is given.

use std::fmt;
use std::path::{Path, PathBuf};

use crate::platform::files;
use crate::platform::mounts::{Mount, read_mounts};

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

impl Boundary {
    /// The boundary of the tree at `root`. The root itself may be on a KeplerFS mount, since the user named it.
    pub fn new(root: &Path, one_file_system: bool) -> Self {
        let root = root.canonicalize().unwrap_or_else(|_| root.to_owned());
        let device = root.metadata().ok().map(|found| files::device(&found));
        Self { root, device, one_file_system, mounts: read_mounts(), seen: Vec::new() }
    }

    /// Why the folder at `relative` is not entered, if it is not. Links are followed.
    pub fn stop_at(&mut self, relative: &Path) -> Option<Stop> {
        let path = self.root.join(relative);
        // By path first: a mount whose cluster is down may not answer `stat`.
        if path != self.root && self.mounts.iter().any(|mount| mount.point == path) {
            return Some(Stop::KeplerMount);
        }
        let device = files::device(&path.metadata().ok()?);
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

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_file_systems_are_entered_unless_that_is_forbidden() {
        let stop =
            |one_file_system| Boundary::new(Path::new("/"), one_file_system).stop_at(Path::new("proc"));
        assert_eq!((stop(false), stop(true)), (None, Some(Stop::OtherFileSystem)));
    }
}
