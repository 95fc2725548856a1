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
use kepler_terminal::warnings::{Warning, Warnings};

/// Creates the folders for paths that arrive in sorted order.
pub struct Target {
    root: PathBuf,
    boundary: Boundary,
    /// The folders around the last path, the root first.
    open: Vec<Level>,
    /// The folders whose mode or time is set at the end.
    pending: Vec<(PathBuf, Option<u32>, Option<Time>)>,
    /// Whether the root existed before. Then it keeps its own mode.
    had_root: bool,
}

struct Level {
    /// Relative to the root, with a slash at its end; empty for the root.
    path: String,
    /// What was in it before anything was fetched.
    listed: HashSet<OsString>,
}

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
        let mut target =
            Self { root: root.to_owned(), boundary, open: Vec::new(), pending: Vec::new(), had_root };
        target.enter("")?;
        Ok(target)
    }

    /// Creates the folders on the way to `relative`, which ends in a slash if it is a folder itself.
    ///
    /// # Errors
    /// A folder cannot be created, or the disk takes a segment for another name.
    pub fn prepare(&mut self, relative: &str) -> Result<Place> {
        self.open.retain(|level| relative.starts_with(&level.path));
        loop {
            let level = self.open.last().context("the root stays open")?;
            let rest = &relative[level.path.len()..];
            let (segment, is_folder) = rest.split_once('/').map_or((rest, false), |(first, _)| (first, true));
            let place = &relative[..level.path.len() + segment.len()];
            let inside = names::below(Path::new(""), place.as_bytes())?;
            let path = self.root.join(&inside);
            let is_new = !inside.file_name().is_some_and(|name| level.listed.contains(name));
            if cfg!(windows) && !segment.is_empty() && path.is_symlink() {
                anyhow::bail!("{} is a link or junction, and is not followed", path.display());
            }
            if !segment.is_empty() && is_new && path.symlink_metadata().is_ok() && !is_listed(&path) {
                return Err(NameTaken).with_context(|| format!("create {}", path.display()));
            }
            if !is_folder {
                return Ok(Place::Path { path, is_new });
            }
            if let Some(stop) = self.boundary.stop_at(&inside) {
                return Ok(Place::Beyond(stop));
            }
            make_folder(&path)?;
            self.enter(&relative[..=place.len()])?;
        }
    }

    /// Has [`Self::finish`] set the mode and time of the folder at `path`.
    pub fn restore_later(&mut self, path: PathBuf, mode: Option<u32>, mtime: Option<Time>) {
        if !(self.had_root && path == self.root) {
            self.pending.push((path, mode, mtime));
        }
    }

    /// Sets the modes and times of folders, and returns the failures.
    pub fn finish(mut self, warnings: &Warnings) -> Vec<anyhow::Error> {
        // Inner folders first: an outer one may become unsearchable. The sort is stable, so a stored mode wins over an old one.
        self.pending.sort_by(|a, b| b.0.cmp(&a.0));
        let restored = self.pending.into_iter().map(|(path, mode, mtime)| {
            let folder = Folder::open(&path).and_then(Folder::into_file);
            match folder.map_err(Into::into).and_then(|folder| restore(&folder, mode, mtime)) {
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

    fn enter(&mut self, relative: &str) -> Result<()> {
        let path = names::below(&self.root, relative.as_bytes())?;
        let read = || -> io::Result<_> {
            let folder = Folder::open(&path)?;
            Ok((folder.names()?.collect::<io::Result<_>>()?, folder.unlock()?))
        };
        let (listed, locked) = read().with_context(|| format!("open {}", path.display()))?;
        // An earlier run may have restored a read-only mode.
        self.pending.extend(locked.map(|mode| (path, Some(mode), None)));
        self.open.push(Level { path: relative.to_owned(), listed });
        Ok(())
    }
}

/// Whether the folder of `path` lists it now, in this very spelling.
pub fn is_listed(path: &Path) -> bool {
    let entries = path.parent().and_then(|folder| fs::read_dir(folder).ok());
    entries.into_iter().flatten().flatten().any(|entry| Some(&*entry.file_name()) == path.file_name())
}

fn is_denied(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::PermissionDenied
}
