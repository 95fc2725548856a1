//! The local tree, in the byte order of its paths, as the store lists names.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use kepler_local::boundary::Boundary;
use kepler_local::item::{Item, Kind, SkipReason};
use kepler_local::platform::{HAS_LINKS, names};
use kepler_transfer::stage::is_partial;
use tokio::sync::mpsc::{Receiver, Sender, channel};

use super::focus::Focus;
use crate::exclude::Filter;

/// How many items the walk may be ahead of the comparison.
const AHEAD: usize = 1024;

/// Walks a tree on a thread of its own, without following links. Only the listings of the folders on the current path are
/// kept in memory.
pub fn walk(root: PathBuf, filter: Filter, boundary: Boundary) -> Receiver<Item> {
    walk_within(root, filter, boundary, Focus::everything())
}

/// Like [`walk`], for the paths in `focus` and the folders above them.
pub fn walk_within(root: PathBuf, filter: Filter, boundary: Boundary, focus: Focus) -> Receiver<Item> {
    let (sender, items) = channel(AHEAD);
    std::thread::spawn(move || {
        // The sync may have ended early.
        let _ = Walk { filter, boundary, focus, sender }.top(&root);
    });
    items
}

struct Walk {
    filter: Filter,
    boundary: Boundary,
    focus: Focus,
    sender: Sender<Item>,
}

/// The receiver is gone.
struct ClosedChannel;

impl Walk {
    fn top(&mut self, root: &Path) -> Result<(), ClosedChannel> {
        match fs::metadata(root) {
            Ok(found) => {
                self.send(Item::local(Vec::new(), &found, None))?;
                self.folder(root, b"")
            }
            Err(error) => self.unreadable(Vec::new(), &error),
        }
    }

    fn folder(&mut self, folder: &Path, path: &[u8]) -> Result<(), ClosedChannel> {
        let entries = match entries(folder) {
            Ok(entries) => entries,
            Err(error) => return self.unreadable(path.to_vec(), &error),
        };
        if let Some(files) = &self.filter.ignore_files {
            let has =
                |name: &str| entries.binary_search_by(|(it, _)| it.as_slice().cmp(name.as_bytes())).is_ok();
            if let Err(error) = files.enter(&String::from_utf8_lossy(path), folder, has) {
                return self.unreadable(path.to_vec(), &error);
            }
        }
        for (name, own) in entries {
            let is_folder = name.ends_with(b"/");
            if !is_folder && is_partial(&own) {
                continue;
            }
            let path = [path, &name].concat();
            if !self.focus.visits(&String::from_utf8_lossy(&path)) {
                continue;
            }
            if let Some(why) = self.skip(&path) {
                self.send(Item::skipped(path, why))?;
                continue;
            }
            if !names::local(name.strip_suffix(b"/").unwrap_or(&name)).is_ok_and(|local| local == own) {
                self.unreadable(path, &"its name is not valid on this system: rename it")?;
                continue;
            }
            let place = folder.join(own);
            let item = fs::symlink_metadata(&place).and_then(|found| {
                let target =
                    if HAS_LINKS && found.is_symlink() { Some(fs::read_link(&place)?) } else { None };
                let target = target.map(|target| target.into_os_string().into_encoded_bytes());
                Ok(Item::local(path.clone(), &found, target))
            });
            match item {
                Ok(item) if (item.kind == Kind::Folder) == is_folder => {
                    self.send(item)?;
                    if is_folder {
                        self.folder(&place, &path)?;
                    }
                }
                Ok(_) => self.unreadable(path, &"its type changed during the sync")?,
                // Deleted since it was listed.
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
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

    fn unreadable(&self, path: Vec<u8>, why: &dyn std::fmt::Display) -> Result<(), ClosedChannel> {
        self.send(Item {
            path,
            kind: Kind::Unreadable(why.to_string()),
            mtime: None,
            mode: None,
            version: None,
        })
    }

    fn send(&self, item: Item) -> Result<(), ClosedChannel> {
        self.sender.blocking_send(item).map_err(|_| ClosedChannel)
    }
}

/// The stored and local names in a folder, sorted. Folders get a slash, which is where they sort among whole paths.
fn entries(folder: &Path) -> std::io::Result<Vec<(Vec<u8>, OsString)>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let mut name = names::stored(&entry.file_name());
        if entry.file_type()?.is_dir() {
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
