//! The local tree that `kepler get -r` writes into.
//!
//! A disk may take different names for the same, as exFAT does with `IMG.JPG` and `img.jpg`. That shows as a path that exists
//! although its folder does not list that spelling. Such a path is refused, so one file never overwrites another.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use kepler_local::boundary::{Boundary, Stop};
use kepler_local::item::Time;
use kepler_local::links::make_folder;
use kepler_local::platform::folder::Folder;
use kepler_local::platform::names::{self, NameTaken};
use kepler_local::restore::restore;
use kepler_local::tree_writer::{OpenFolders, PendingFolders};
use kepler_terminal::warnings::{Warning, Warnings};

/// Creates the folders for paths that arrive in sorted order.
pub struct Target {
    root: PathBuf,
    boundary: Boundary,
    open: OpenFolders<Listing>,
    pending: PendingFolders,
    /// Whether the root existed before. Then it keeps its own mode.
    had_root: bool,
}

/// The names in a folder before anything was fetched, or why the folder is not entered.
type Listing = Result<HashSet<OsString>, Stop>;

/// Where a name goes.
pub enum Place {
    /// A path whose folder exists. If it `is_new`, whatever appears there meanwhile must not be replaced.
    Path { path: PathBuf, is_new: bool },
    /// It is below a mount point that is not entered.
    Beyond(Stop),
}

impl Target {
    /// Creates `root` if necessary.
    ///
    /// # Errors
    /// It cannot be created or listed.
    pub fn new(root: &Path, one_file_system: bool) -> Result<Self> {
        let had_root = root.exists();
        make_folder(root)?;
        let boundary = Boundary::new(root, one_file_system);
        let mut pending = PendingFolders::default();
        let open = OpenFolders::new(Ok(list_and_unlock(root, b"", &mut pending)?));
        Ok(Self { root: root.to_owned(), boundary, open, pending, had_root })
    }

    /// Creates the folders on the way to `relative`, which ends in a slash if it is a folder itself.
    ///
    /// # Errors
    /// A folder cannot be created, or the disk takes a segment for another name.
    pub fn prepare(&mut self, relative: &str) -> Result<Place> {
        let listing = self.open.descend(relative.as_bytes(), |outer, folder| {
            let Ok(listed) = outer else { return Ok(outer.clone()) };
            let inside = names::below(Path::new(""), folder)?;
            let path = self.root.join(&inside);
            check_name(&path, listed)?;
            if let Some(stop) = self.boundary.stop_at(&inside) {
                return Ok(Err(stop));
            }
            make_folder(&path)?;
            list_and_unlock(&path, folder, &mut self.pending).map(Ok)
        })?;
        let listed = match listing {
            Ok(listed) => listed,
            Err(stop) => return Ok(Place::Beyond(*stop)),
        };
        let path = names::below(&self.root, relative.as_bytes())?;
        let is_folder = relative.is_empty() || relative.ends_with('/');
        let is_new = is_folder || check_name(&path, listed)?;
        Ok(Place::Path { path, is_new })
    }

    /// Has [`Self::finish`] set the mode and time of a folder.
    pub fn restore_later(&mut self, relative: &str, mode: Option<u32>, mtime: Option<Time>) {
        if !(self.had_root && relative.is_empty()) {
            self.pending.restore_later(relative.as_bytes(), mode, mtime);
        }
    }

    /// Sets the modes and times of folders, and returns the failures.
    pub fn finish(self, warnings: &Warnings) -> Vec<anyhow::Error> {
        let restored = self.pending.into_items().map(|item| {
            let path = names::below(&self.root, &item.path)?;
            let folder = Folder::open(&path).and_then(Folder::into_file);
            match folder.map_err(Into::into).and_then(|folder| restore(&folder, item.mode, item.mtime)) {
                Ok(true) => {}
                Ok(false) => warnings.add(Warning::ModeNotSet, &path.display().to_string()),
                // The folder is another user's, who lets this one write into it.
                Err(error) if error.downcast_ref().is_some_and(is_denied) => {}
                Err(error) => return Err(error.context(path.display().to_string())),
            }
            Ok(())
        });
        restored.filter_map(Result::err).collect()
    }
}

fn list_and_unlock(path: &Path, relative: &[u8], pending: &mut PendingFolders) -> Result<HashSet<OsString>> {
    let listed = Folder::open(path).and_then(|folder| {
        let listed = folder.names()?.collect::<io::Result<_>>()?;
        pending.unlock(relative, &folder)?;
        Ok(listed)
    });
    listed.with_context(|| format!("open {}", path.display()))
}

/// Refuses another spelling of an existing name, and on Windows a link. Returns whether the name is new to its folder.
fn check_name(path: &Path, listed: &HashSet<OsString>) -> Result<bool> {
    if cfg!(windows) && path.is_symlink() {
        anyhow::bail!("{} is a link or junction, and is not followed", path.display());
    }
    let is_new = !path.file_name().is_some_and(|name| listed.contains(name));
    if is_new && path.symlink_metadata().is_ok() && !is_listed(path) {
        return Err(NameTaken).with_context(|| format!("create {}", path.display()));
    }
    Ok(is_new)
}

/// Whether the folder of `path` lists it now, in this very spelling.
pub fn is_listed(path: &Path) -> bool {
    let entries = path.parent().and_then(|folder| fs::read_dir(folder).ok());
    entries.into_iter().flatten().flatten().any(|entry| Some(&*entry.file_name()) == path.file_name())
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}
