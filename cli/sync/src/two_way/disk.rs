//! The local folder. [`Disk`] finds the places of paths, and checks that they are as the last scan saw them.
//!
//! No link is followed, and nothing is created over an existing name. So a disk that ignores case or Unicode form reports
//! a twin as [`NameTaken`], and never merges two names.
//!
//! | module | owns |
//! | --- | --- |
//! | `scan`, `stamp`, `hashing` | the local tree; whether a file is unchanged; its CID |
//! | `changed_paths`, `deferred_paths` | the paths that the next scan looks at; those that a scan has put off |
//! | `trash`, `unflushed`, `abilities` | replaced and deleted files; making changes durable; what the disk can hold |
//! | `uptime` | the saves that a power cut or an unplugged disk may have damaged |
//! | `excluded_files`, `rule_follower` | files that a rename must not expose; rules that follow it |

mod abilities;
mod changed_paths;
mod deferred_paths;
pub mod excluded_files;
pub mod hashing;
mod rule_follower;
mod scan;
pub mod stamp;
mod trash;
mod unflushed;
mod uptime;

use std::cell::RefCell;
use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use kepler_local::paths::{join, split};
use kepler_local::platform::folder::Folder;
use kepler_local::platform::names::{self, NameTaken};
use kepler_local::platform::{files, open_files};
use kepler_sync::{Content, Entry};
use unicode_normalization::UnicodeNormalization as _;

pub use self::abilities::Abilities;
pub use self::changed_paths::Hints;
pub use self::deferred_paths::DeferredPaths;
pub use self::rule_follower::RuleFollower;
pub use self::scan::{Scan, UnknownPaths};
pub use self::trash::Trash;
pub use self::trash::late_writes::LateWrites;
use self::unflushed::UnflushedPaths;
pub use self::uptime::DiskUptime;
use super::state::{Home, State, id_of};
use crate::focus::lineage;

/// How long the list of open files is reused.
const OPEN_FILES_FOR: Duration = Duration::from_secs(1);

/// A name in an open folder.
pub struct Place {
    pub folder: Folder,
    pub name: OsString,
    pub path: PathBuf,
}

impl Place {
    /// A place in `DIR/.kepler/`. Its folders are created.
    pub fn private(path: PathBuf) -> Result<Self> {
        let (parent, name) = path.parent().zip(path.file_name()).context("the path has no file name")?;
        std::fs::create_dir_all(parent)?;
        Ok(Self { folder: Folder::open(parent)?, name: name.to_owned(), path })
    }

    pub fn metadata(&self) -> io::Result<Metadata> {
        self.path.symlink_metadata()
    }

    /// Renames without replacing anything.
    pub fn move_to(&self, other: &Self) -> Result<()> {
        match self.folder.move_to(&self.name, &other.folder, &other.name, false) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => Err(NameTaken.into()),
            moved => Ok(moved?),
        }
    }

    /// Exchanges the two files in one step. Returns `false` if the disk cannot do that.
    pub fn exchange(&self, other: &Self) -> io::Result<bool> {
        self.folder.exchange(&self.name, &other.folder, &other.name)
    }

    pub fn open(&self) -> io::Result<File> {
        self.folder.read(&self.name)
    }
}

/// The local folder during one batch of steps.
pub struct Disk<'a> {
    pub home: &'a Home,
    pub state: &'a State,
    pub hints: &'a Hints,
    unflushed: RefCell<UnflushedPaths>,
    open_files: RefCell<Option<(Instant, HashSet<PathBuf>)>>,
}

impl<'a> Disk<'a> {
    pub fn new(home: &'a Home, state: &'a State, hints: &'a Hints) -> Self {
        let unflushed = RefCell::new(UnflushedPaths::new(&home.root));
        Self { home, state, hints, unflushed, open_files: RefCell::default() }
    }

    pub fn path(&self, path: &str) -> io::Result<PathBuf> {
        names::below(&self.home.root, path.as_bytes())
    }

    /// The place of a path that is about to change. Folders above it that no scan has seen are created.
    pub fn place(&self, path: &str) -> Result<Place> {
        self.home.check()?;
        let mut folder = Folder::open(&self.home.root)?;
        for parent in lineage(path).filter(|parent| *parent != path) {
            let name = local_name(parent)?;
            if self.state.stamp(parent)?.is_none() {
                if self.make(&folder, parent)? {
                    self.note_implied_folder(parent)?;
                }
                self.hints.add(parent);
            }
            folder = folder.enter(&name).inspect_err(|_| self.hints.add(parent))?;
        }
        let place = Place { folder, name: local_name(path)?, path: self.path(path)? };
        self.unflushed.borrow_mut().add_name(&place.path);
        Ok(place)
    }

    /// Creates the folder `path` in `parent`, unless it exists in this very spelling. Returns whether it is new.
    pub fn make(&self, parent: &Folder, path: &str) -> Result<bool> {
        let name = local_name(path)?;
        match parent.make(&name) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                ensure!(parent.enter(&name).is_ok(), NameTaken)
            }
            made => return Ok(made.map(|()| true)?),
        }
        if is_listed(parent, &name)? {
            return Ok(false);
        }
        let twin = self.deleted_twin(path)?.ok_or(NameTaken)?;
        self.hints.add(&twin);
        // Some file systems ignore a rename that changes only the case.
        let between = OsString::from(id_of(path.as_ref()));
        parent.move_to(&local_name(&twin)?, parent, &between, false)?;
        parent.move_to(&between, parent, &name, false)?;
        Ok(false)
    }

    /// Records a folder that was made for a download, so that it is not taken for a new folder of the user.
    fn note_implied_folder(&self, path: &str) -> Result<()> {
        self.note_metadata_change(path)?;
        let place = self.path(path)?;
        let found = place.symlink_metadata()?;
        let made = stamp::local(Content::Folder, &found, stamp::of(&place, &found));
        let made = Abilities::of(self.state)?.mask(made);
        self.state.update(path, |entry| entry.note_implied_folder(made))
    }

    /// The old spelling of a folder that another machine has renamed, if only excluded files keep it from being removed.
    fn deleted_twin(&self, path: &str) -> Result<Option<String>> {
        let folded = fold(path);
        let is_twin = |other: &str| other.ends_with('/') && other != path && fold(other) == folded;
        let Some(twin) = self.state.unsettled(is_twin)?.pop() else { return Ok(None) };
        let inside = self.state.scanned(twin.trim_end_matches('/'), |_| true)?;
        for path in &inside {
            let entry = self.state.entry(path)?;
            if !entry.is_folder() || entry.remote.is_some() || entry.base_version().is_none() {
                return Ok(None);
            }
        }
        Ok(inside.contains(&twin).then_some(twin))
    }

    /// Whether the disk has `path` only in another spelling, and that one is synchronized.
    pub fn has_synchronized_twin(&self, path: &str) -> Result<bool> {
        let place = self.path(path.trim_end_matches('/'))?;
        if self.state.stamp(path)?.is_some() || place.symlink_metadata().is_err() {
            return Ok(false);
        }
        let (parent, name) = split(path.trim_end_matches('/'));
        let folded = fold(name);
        for listed in place.with_file_name("").read_dir().into_iter().flatten().flatten() {
            let Ok(other) = String::from_utf8(names::stored(&listed.file_name())) else { continue };
            if other != name && fold(&other) == folded {
                let slash = if listed.file_type()?.is_dir() { "/" } else { "" };
                let twin = self.state.entry(&(join(parent, &other) + slash))?;
                return Ok(twin.remote.is_some() && twin.is_settled());
            }
        }
        Ok(false)
    }

    /// The place of an entry, if that is as it was scanned and no program is writing to it.
    pub fn unchanged(&self, entry: &Entry) -> Result<Place> {
        let place = self.place(&entry.path)?;
        match (&entry.local, place.metadata()) {
            (None, Ok(_)) => return Err(NameTaken.into()),
            (None, Err(error)) if error.kind() == ErrorKind::NotFound => {}
            (_, Err(error)) => return Err(error.into()),
            (Some(local), Ok(found)) => {
                stamp::check(&place.path, &found, &local.stamp)?;
                ensure!(!self.is_open(&place.path), "it is open in another program: close it there");
            }
        }
        Ok(place)
    }

    /// Fails unless the path is still missing in this spelling, and the folder itself is not.
    pub fn check_absent(&self, path: &str) -> Result<()> {
        for part in lineage(path) {
            let place = self.path(part)?;
            let is_there = match place.symlink_metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => false,
                found => found?.is_dir() == part.ends_with('/'),
            };
            let is_twin =
                || anyhow::Ok(!is_listed(&Folder::open(&place.with_file_name(""))?, &local_name(part)?)?);
            if !is_there || self.state.stamp(part)?.is_none() && is_twin()? {
                return self.home.check();
            }
        }
        anyhow::bail!("it was created again during the sync")
    }

    /// Fails unless the folder that was synchronized under this path has left it. Another one may have its name.
    pub fn check_folder_has_left(&self, old: &Entry) -> Result<()> {
        let id = self.path(&old.path)?.symlink_metadata().ok().and_then(|found| files::folder_id(&found));
        match id.as_deref().zip(old.synchronized_folder_id()) {
            Some((now, before)) if now != before => self.home.check(),
            _ => self.check_absent(&old.path),
        }
    }

    /// Makes the changes durable. Otherwise a power cut could undo a download, which would then look like a deletion.
    pub fn sync(&self) -> Result<()> {
        self.unflushed.borrow_mut().flush()
    }

    /// Has [`Self::sync`] flush the mode and time of a path, and not only its name.
    pub fn note_metadata_change(&self, path: &str) -> Result<()> {
        self.unflushed.borrow_mut().add(&self.path(path)?);
        Ok(())
    }

    fn is_open(&self, path: &Path) -> bool {
        let mut known = self.open_files.borrow_mut();
        known.take_if(|(at, _)| at.elapsed() > OPEN_FILES_FOR);
        let (_, open) = known.get_or_insert_with(|| {
            let open = open_files::written_below(&self.home.root);
            (Instant::now(), open)
        });
        open.contains(path)
    }
}

/// A name as a disk sees it that ignores case and Unicode form.
fn fold(name: &str) -> String {
    name.nfc().flat_map(char::to_lowercase).collect()
}

fn is_listed(folder: &Folder, name: &OsStr) -> io::Result<bool> {
    let found = folder.names()?.find(|listed| listed.as_ref().map_or(true, |listed| listed == name));
    Ok(found.transpose()?.is_some())
}

fn local_name(path: &str) -> io::Result<OsString> {
    names::local(split(path.trim_end_matches('/')).1.as_bytes())
}
