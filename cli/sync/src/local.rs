//! The local tree, in the byte order of its paths, as the store lists names.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use kepler_local::boundary::Boundary;
use kepler_local::item::{Item, Kind, SkipReason};
use kepler_local::platform::{HAS_LINKS, files, names};
use kepler_transfer::stage::is_partial;
use tokio::sync::mpsc::{Receiver, channel};

use super::focus::Focus;
use crate::exclude::Filter;
use crate::ignore_files::{self, IgnoreFiles};

/// How many items the walk may be ahead of the comparison.
const AHEAD: usize = 1024;

/// Walks a tree on a thread of its own, without following links. Only the listings of the folders on the current path are
/// kept in memory.
pub fn walk(root: PathBuf, filter: Filter, boundary: Boundary) -> Receiver<Item> {
    spawn(Command::OneWaySync, root, filter, boundary, Focus::everything())
}

/// Like [`walk`], for the paths in `focus` and the folders above them. The items have no change times.
pub fn walk_within(root: PathBuf, filter: Filter, boundary: Boundary, focus: Focus) -> Receiver<Item> {
    spawn(Command::TwoWaySync, root, filter, boundary, focus)
}

/// Has the filter read the ignore files of a tree. It looks at no other file. Returns what could not be read.
pub async fn read_ignore_files(root: PathBuf, filter: Filter, boundary: Boundary) -> Vec<Item> {
    let mut items = spawn(Command::ReadIgnoreFiles, root, filter, boundary, Focus::everything());
    let mut unreadable = Vec::new();
    while let Some(item) = items.recv().await {
        if matches!(item.kind, Kind::Unreadable(_)) {
            unreadable.push(item);
        }
    }
    unreadable
}

fn spawn(
    command: Command,
    root: PathBuf,
    filter: Filter,
    boundary: Boundary,
    focus: Focus,
) -> Receiver<Item> {
    let (sender, items) = channel(AHEAD);
    std::thread::spawn(move || {
        let send = &mut |item| sender.blocking_send(item).map_err(|_| ClosedChannel);
        // The sync may have ended early.
        let _ = Walk { command, filter, boundary, focus, send }.top(&root);
    });
    items
}

/// Walks a tree on this thread, by the rules of `kepler put`. A dangling link or a loop of links is an unreadable item.
pub fn walk_for_put(
    root: &Path,
    rules: Option<Arc<IgnoreFiles>>,
    boundary: Boundary,
    mut visit: impl FnMut(Item),
) {
    let mut filter = Filter::default();
    filter.ignore_files = rules;
    let send = &mut |item| {
        visit(item);
        Ok(())
    };
    let _ = Walk { command: Command::Put, filter, boundary, focus: Focus::everything(), send }.top(root);
}

/// All but `Put` list links as links, and leave out partial downloads and files that are deleted during the walk.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Command {
    OneWaySync,
    TwoWaySync,
    /// Lists only folders and ignore files.
    ReadIgnoreFiles,
    /// Follows links on Unix.
    Put,
}

struct Walk<'a> {
    command: Command,
    filter: Filter,
    boundary: Boundary,
    focus: Focus,
    send: &'a mut dyn FnMut(Item) -> Result<(), ClosedChannel>,
}

/// The receiver is gone.
struct ClosedChannel;

impl Walk<'_> {
    fn top(&mut self, root: &Path) -> Result<(), ClosedChannel> {
        match fs::metadata(root) {
            Ok(found) => {
                (self.send)(Item::local(Vec::new(), &found, None))?;
                self.folder(root, b"")
            }
            Err(error) => self.unreadable(Vec::new(), &error),
        }
    }

    fn folder(&mut self, folder: &Path, path: &[u8]) -> Result<(), ClosedChannel> {
        let is_sync = self.command != Command::Put;
        let follows_links = HAS_LINKS && !is_sync;
        if follows_links && is_loop(folder, path) {
            return self.unreadable(path.to_vec(), &"a loop: the link leads to a folder that contains it");
        }
        let entries = match entries(folder, follows_links, self.command != Command::ReadIgnoreFiles) {
            Ok(entries) => entries,
            Err(error) => return self.unreadable(path.to_vec(), &error),
        };
        if let Some(rules) = &self.filter.ignore_files {
            let has =
                |name: &str| entries.binary_search_by(|(it, _)| it.as_slice().cmp(name.as_bytes())).is_ok();
            if let Err(error) = rules.enter(&String::from_utf8_lossy(path), folder, has) {
                return self.unreadable(path.to_vec(), &error);
            }
        }
        for (name, own) in entries {
            let is_folder = name.ends_with(b"/");
            if is_sync && !is_folder && is_partial(&own) {
                continue;
            }
            let path = [path, &name].concat();
            if !self.focus.visits(&String::from_utf8_lossy(&path)) {
                continue;
            }
            if let Some(why) = self.skip(&path) {
                (self.send)(Item::skipped(path, why))?;
                continue;
            }
            if !names::local(name.strip_suffix(b"/").unwrap_or(&name)).is_ok_and(|local| local == own) {
                self.unreadable(path, &"its name is not valid on this system: rename it")?;
                continue;
            }
            let place = folder.join(own);
            let found = if follows_links { fs::metadata(&place) } else { fs::symlink_metadata(&place) };
            let item = found.and_then(|found| {
                let target =
                    if HAS_LINKS && found.is_symlink() { Some(fs::read_link(&place)?) } else { None };
                let target = target.map(|target| target.into_os_string().into_encoded_bytes());
                let mut item = Item::local(path.clone(), &found, target);
                if self.command == Command::OneWaySync && found.is_file() {
                    item.changed = files::change_time(&place, &found);
                }
                Ok(item)
            });
            match item {
                Ok(item) if (item.kind == Kind::Folder) == is_folder => {
                    (self.send)(item)?;
                    if is_folder {
                        self.folder(&place, &path)?;
                    }
                }
                Ok(_) if is_sync => self.unreadable(path, &"its type changed during the sync")?,
                Ok(_) => self.unreadable(path, &"its type changed during the upload")?,
                // Deleted since it was listed.
                Err(error) if is_sync && error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => self.unreadable(path, &error)?,
            }
        }
        Ok(())
    }

    fn skip(&mut self, path: &[u8]) -> Option<SkipReason> {
        if self.filter.excludes(path) {
            return Some(SkipReason::Excluded);
        }
        self.boundary
            .stop_at(&names::below(Path::new(""), path.strip_suffix(b"/")?).ok()?)
            .map(SkipReason::Mount)
    }

    fn unreadable(&mut self, path: Vec<u8>, why: &dyn std::fmt::Display) -> Result<(), ClosedChannel> {
        (self.send)(Item {
            path,
            kind: Kind::Unreadable(why.to_string()),
            mtime: None,
            changed: None,
            mode: None,
            version: None,
        })
    }
}

/// Whether `folder`, which is `path` below the top, is a link to a folder that the walk is in already.
fn is_loop(folder: &Path, path: &[u8]) -> bool {
    let depth = path.split_inclusive(|byte| *byte == b'/').count();
    let mut above = folder.ancestors().skip(1).take(depth);
    folder.is_symlink() && above.any(|outer| same_file::is_same_file(outer, folder).unwrap_or(false))
}

/// The stored and local names in a folder, sorted. Folders get a slash, which is where they sort among whole paths.
fn entries(folder: &Path, follows_links: bool, lists_files: bool) -> io::Result<Vec<(Vec<u8>, OsString)>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if !lists_files && !kind.is_dir() && entry.file_name() != ignore_files::NAME {
            continue;
        }
        let mut name = names::stored(&entry.file_name());
        if kind.is_dir() || (follows_links && kind.is_symlink() && entry.path().is_dir()) {
            name.push(b'/');
        }
        name.shrink_to_fit();
        names.push((name, entry.file_name()));
    }
    names.sort_unstable();
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_come_in_the_order_of_names_in_the_store() {
        let root = tempfile::tempdir().expect("a folder");
        for path in ["a b/x", "a.txt", "a/b.c/x", "a/b/x", "a/b-c", "ab", "skipped/x", "ü"] {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().expect("below")).expect("made");
            fs::write(path, "text").expect("written");
        }
        std::os::unix::fs::symlink("/", root.path().join("a/root")).expect("linked");
        let cid = kepler_protocol::chunk::ChunkId::of(kepler_protocol::chunk::Codec::Raw, b"");
        fs::write(root.path().join(format!(".a.{cid}.part")), "half").expect("written");
        let rule = crate::flags::RuleArg { value: "skipped/".to_owned(), include: false, is_file: false };
        let filter = Filter::new(&[rule]).expect("a pattern");
        let mut items = walk(root.path().to_owned(), filter, Boundary::new(root.path(), false));
        let names: Vec<_> = std::iter::from_fn(|| items.blocking_recv()).map(|item| item.name()).collect();
        assert!(names.is_sorted(), "{names:?}");
        let expected = [
            "./", "a b/", "a b/x", "a.txt", "a/", "a/b-c", "a/b.c/", "a/b.c/x", "a/b/", "a/b/x", "a/root",
            "ab", "skipped/", "ü",
        ];
        assert_eq!(names, expected);
    }
}
