//! Creates files, folders and links below the target folder.
//!
//! Each operation names one entry of an open folder and follows no link, and no stored name has a segment `..`. So nothing
//! is written outside the target, whatever links were exported. Nothing is replaced either: a name that is taken, or that
//! the disk refuses, gets another spelling.

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::file_meta::{self, FileMeta, Time};
use kepler_types::version::Version;
use rustix::fs::{AtFlags, FlockOperation, Mode, OFlags, Timespec, Timestamps, UTIME_OMIT};
use rustix::io::Errno;

use crate::earlier;

/// How many spellings of one name are tried.
const SPELLINGS: usize = 1_000;

/// The bytes that stay of a segment that the disk refuses.
const KEPT: usize = 150;

/// What is being written, in the scratch folder.
const PARTIAL: &str = "partial";

/// The index, in the scratch folder.
const INDEX: &str = "index.db";

const FOLDER: OFlags = OFlags::DIRECTORY.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// The time and mode of a file, link or folder.
#[derive(Clone, Copy, Debug, Default)]
pub struct Metadata {
    mtime: Option<Time>,
    mode: Option<u32>,
}

impl Metadata {
    /// As `kepler sync` restores them: without a stored time, that of the upload.
    pub fn of(version: &Version) -> Self {
        Self { mtime: Some(file_meta::modified(version)), mode: FileMeta::of_version(version).mode }
    }

    fn times(self) -> Option<Timestamps> {
        let mtime = self.mtime?;
        Some(Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
            last_modification: Timespec { tv_sec: mtime.seconds(), tv_nsec: mtime.nanos() as _ },
        })
    }

    /// FAT and some network file systems refuse modes or times, which is no reason to lose a file.
    pub fn apply(self, file: impl std::os::fd::AsFd) -> io::Result<()> {
        let timed = self.times().map_or(Ok(()), |times| rustix::fs::futimens(&file, &times));
        let moded = self.mode.map_or(Ok(()), |mode| rustix::fs::fchmod(&file, Mode::from_raw_mode(mode)));
        match timed.and(moded) {
            Err(Errno::PERM | Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            applied => Ok(applied?),
        }
    }
}

/// The target folder.
pub struct Tree {
    root: OwnedFd,
    /// Has the index and the file that is being written. An unfinished export leaves it behind, empty.
    scratch: (PathBuf, OwnedFd),
    /// The folder that was entered last: its name in the store, its path below the target, and the folder.
    last: Option<(String, String, OwnedFd)>,
    /// Whether an earlier export has written here.
    is_resumed: bool,
}

impl Tree {
    /// Creates the target, for this user alone, or takes an empty one or that of an earlier export.
    /// It must not lie in one of the `sources`.
    pub fn create<'a>(path: &Path, mut sources: impl Iterator<Item = &'a Path>) -> Result<Self> {
        let path = resolve(path).with_context(|| format!("open {}", path.display()))?;
        let shown = path.display();
        if let Some(source) = sources.find(|source| path.starts_with(source)) {
            bail!("{shown} is inside {}, which must not be changed: choose another folder", source.display());
        }
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(&path)
            .with_context(|| format!("create {shown}"))?;
        let open = |path: &Path| rustix::fs::open(path, FOLDER, Mode::empty());
        let root = open(&path).with_context(|| format!("open {shown}"))?;
        // Some network file systems cannot lock a folder, which is no reason to refuse them.
        let locked = rustix::fs::flock(&root, FlockOperation::NonBlockingLockExclusive);
        ensure!(locked != Err(Errno::WOULDBLOCK), "another export is writing to {shown}");
        let leftovers = earlier::scratch_folders(&path).with_context(|| format!("list {shown}"))?;
        let is_resumed = !leftovers.is_empty() || earlier::is_marked(&root);
        if !is_resumed {
            for entry in fs::read_dir(&path).with_context(|| format!("list {shown}"))? {
                ensure!(
                    entry?.file_name() == "lost+found",
                    "{shown} is not empty: choose a new or empty folder"
                );
            }
        }
        earlier::mark_target(&root);
        // They are emptied first, since the disk may be full, and removed last, since they mark the target.
        leftovers.iter().for_each(|folder| empty_scratch(folder));
        // Random, so that no stored name leads into it.
        let scratch = path.join(format!("{}{:016x}", earlier::SCRATCH, fastrand::u64(..)));
        DirBuilder::new().mode(0o700).create(&scratch).with_context(|| format!("write to {shown}"))?;
        for folder in leftovers {
            let _ = fs::remove_dir(folder);
        }
        Ok(Self { root, scratch: (scratch.clone(), open(&scratch)?), last: None, is_resumed })
    }

    pub fn index_path(&self) -> PathBuf {
        self.scratch().join(INDEX)
    }

    fn scratch(&self) -> &Path {
        &self.scratch.0
    }

    /// The path at which an earlier export has saved `name`, if `is_right` accepts the file there.
    pub fn find(&mut self, name: &str, mut is_right: impl FnMut(&File) -> bool) -> Option<String> {
        if !self.is_resumed {
            return None;
        }
        let (parent, base) = split_parent(name);
        let (path, folder) = self.enter(parent).ok()?;
        let found = spell(base, "file", |base| {
            rustix::fs::statat(&folder, base, AtFlags::SYMLINK_NOFOLLOW)?;
            match earlier::open_file(&folder, base) {
                Some(file) if is_right(&file) => Ok(()),
                _ => Err(Errno::EXIST),
            }
        });
        found.ok().map(|(base, ())| path + &base)
    }

    /// An empty file for [`Self::publish`].
    pub fn begin_file(&self) -> io::Result<File> {
        self.clear_partial()?;
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        Ok(rustix::fs::openat(&self.scratch.1, PARTIAL, flags, Mode::from_raw_mode(0o666))?.into())
    }

    /// A symbolic link for [`Self::publish`].
    pub fn begin_link(&self, target: &[u8], metadata: Metadata) -> io::Result<()> {
        self.clear_partial()?;
        rustix::fs::symlinkat(target, &self.scratch.1, PARTIAL)?;
        let Some(times) = metadata.times() else { return Ok(()) };
        Ok(rustix::fs::utimensat(&self.scratch.1, PARTIAL, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }

    fn clear_partial(&self) -> io::Result<()> {
        match rustix::fs::unlinkat(&self.scratch.1, PARTIAL, AtFlags::empty()) {
            Err(Errno::NOENT) => Ok(()),
            removed => Ok(removed?),
        }
    }

    /// Gives the file or link that was begun last its name. Returns its path below the target.
    pub fn publish(&mut self, name: &str) -> io::Result<String> {
        let (parent, base) = split_parent(name);
        let (path, folder) = self.enter(parent)?;
        let (base, ()) = spell(base, "file", |base| {
            // No other process writes here, and not every file system has RENAME_NOREPLACE.
            match rustix::fs::statat(&folder, base, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(_)
                    if self.is_resumed
                        && earlier::are_equal([(&folder, base), (&self.scratch.1, PARTIAL)]) =>
                {
                    Ok(())
                }
                Ok(_) => Err(Errno::EXIST),
                Err(Errno::NOENT) => rustix::fs::renameat(&self.scratch.1, PARTIAL, &folder, base),
                Err(errno) => Err(errno),
            }
        })?;
        Ok(path + &base)
    }

    /// Opens the folder `name`, which is empty or ends in a slash, and creates what is missing. Returns its path too.
    pub fn enter(&mut self, name: &str) -> io::Result<(String, OwnedFd)> {
        if let Some((_, path, folder)) = self.last.as_ref().filter(|(last, ..)| last == name) {
            return Ok((path.clone(), folder.try_clone()?));
        }
        let mut path = String::new();
        let mut folder = self.root.try_clone()?;
        for segment in name.split_terminator('/') {
            let (segment, inner) = spell(segment, "folder", |segment| {
                match rustix::fs::mkdirat(&folder, segment, Mode::from_raw_mode(0o777)) {
                    Ok(()) | Err(Errno::EXIST) => rustix::fs::openat(&folder, segment, FOLDER, Mode::empty()),
                    Err(errno) => Err(errno),
                }
            })?;
            path = format!("{path}{segment}/");
            folder = inner;
        }
        self.last = Some((name.to_owned(), path.clone(), folder.try_clone()?));
        Ok((path, folder))
    }

    /// Makes all files and folders durable, and removes the scratch folder.
    pub fn finish(self) -> io::Result<()> {
        empty_scratch(self.scratch());
        // This can take minutes, during which the export must still count as unfinished.
        rustix::fs::syncfs(&self.root)?;
        fs::remove_dir_all(self.scratch())
    }
}

impl Drop for Tree {
    fn drop(&mut self) {
        empty_scratch(self.scratch());
        if !self.is_resumed && self.last.is_none() {
            let _ = fs::remove_dir(self.scratch());
        }
    }
}

/// Removes only what an export puts into a scratch folder.
fn empty_scratch(folder: &Path) {
    for name in [INDEX, PARTIAL] {
        let _ = fs::remove_file(folder.join(name));
    }
}

fn split_parent(name: &str) -> (&str, &str) {
    name.split_at(name.rfind('/').map_or(0, |slash| slash + 1))
}

/// An absolute path without links, of which the end need not exist.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    match (fs::canonicalize(&path), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, base))) if error.kind() == io::ErrorKind::NotFound => {
            Ok(resolve(parent)?.join(base))
        }
        (resolved, _) => resolved,
    }
}

/// Calls `create` with spellings of a segment until one is free and acceptable to the disk.
fn spell<T>(
    segment: &str,
    kind: &str,
    mut create: impl FnMut(&str) -> Result<T, Errno>,
) -> io::Result<(String, T)> {
    let mut stem = segment.to_owned();
    let mut is_shortened = false;
    let mut number = 0;
    while number < SPELLINGS {
        let spelling = match number {
            0 => stem.clone(),
            1 => labelled(&stem, kind),
            _ => labelled(&stem, &format!("{kind} {number}")),
        };
        match create(&spelling) {
            Ok(created) => return Ok((spelling, created)),
            Err(Errno::EXIST | Errno::NOTDIR | Errno::LOOP) => number += 1,
            Err(Errno::NAMETOOLONG | Errno::INVAL | Errno::ILSEQ) if !is_shortened => {
                (stem, is_shortened) = (shortened(segment), true);
            }
            Err(errno) => return Err(errno.into()),
        }
    }
    Err(Errno::EXIST.into())
}

/// `a (label).txt` for `a.txt`.
pub fn labelled(name: &str, label: &str) -> String {
    let (stem, extension) = split_extension(name);
    format!("{stem} ({label}){extension}")
}

fn split_extension(name: &str) -> (&str, &str) {
    let base = name.rfind('/').map_or(0, |slash| slash + 1);
    name.split_at(name.rfind('.').filter(|dot| *dot > base && name.len() - dot <= 12).unwrap_or(name.len()))
}

/// A spelling that any disk takes: the beginning, a hash of the whole, and the extension.
fn shortened(segment: &str) -> String {
    let (stem, extension) = split_extension(segment);
    let hash = ChunkId::of(Codec::Raw, segment.as_bytes()).key();
    let short = format!("{}~{hash:016x}{extension}", &stem[..stem.floor_char_boundary(KEPT)]);
    short.replace(['"', '*', ':', '<', '>', '?', '\\', '|'], "_")
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::io::Write as _;

    use super::*;

    fn add(tree: &mut Tree, name: &str) -> String {
        tree.begin_file().unwrap().write_all(name.as_bytes()).unwrap();
        tree.publish(name).unwrap()
    }

    #[test]
    fn no_name_leads_through_a_link_or_replaces_another() {
        let place = tempfile::tempdir().unwrap();
        let (out, outside) = (place.path().join("new/out"), place.path().join("outside"));
        fs::create_dir(&outside).unwrap();
        let mut tree = Tree::create(&out, std::iter::empty()).unwrap();
        tree.begin_link(outside.as_os_str().as_encoded_bytes(), Metadata::default()).unwrap();
        assert_eq!(tree.publish("link").unwrap(), "link");
        let long = ["a.txt", "b.txt"].map(|end| "\u{fc}".repeat(150) + end);
        let names = ["link/x", "link", "link/y", "f.txt", "f.txt", "f.txt", "f.txt/z", &long[0], &long[1]];
        let paths = names.map(|name| add(&mut tree, name));
        tree.finish().unwrap();
        let expected =
            ["link (folder)/x", "link (file)", "link (folder)/y", "f.txt", "f (file).txt", "f (file 2).txt"];
        assert_eq!(paths[..6], expected);
        assert!(paths[7].ends_with(".txt") && !paths[8].contains("(file)"), "{paths:?}");
        for (name, path) in names.iter().zip(&paths) {
            assert_eq!(fs::read_to_string(out.join(path)).unwrap(), *name);
        }
        assert_eq!(fs::read_dir(outside).unwrap().count(), 0);
        assert_eq!(fs::read_dir(out).unwrap().count(), 9, "the scratch folder is gone");
    }

    #[test]
    fn a_name_whose_spellings_are_all_taken_is_an_error() {
        let mut tried = 0;
        let spelt = spell::<()>("a.txt", "file", |_| {
            tried += 1;
            Err(Errno::EXIST)
        });
        assert_eq!((spelt.unwrap_err().kind(), tried), (io::ErrorKind::AlreadyExists, SPELLINGS));
    }

    #[test]
    fn a_target_in_a_source_or_with_files_is_refused() {
        let place = tempfile::tempdir().unwrap();
        let source = place.path().canonicalize().unwrap().join("data");
        fs::create_dir(&source).unwrap();
        std::os::unix::fs::symlink(&source, place.path().join("link")).unwrap();
        let refusal = |to: &Path| Tree::create(to, [source.as_path()].into_iter()).err().unwrap().to_string();
        assert!(refusal(&place.path().join("link/a/b")).contains("must not be changed"));
        assert!(refusal(place.path()).contains("is not empty"));
        assert_eq!(fs::read_dir(&source).unwrap().count(), 0);
    }
}
