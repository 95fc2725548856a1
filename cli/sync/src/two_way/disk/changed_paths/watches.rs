//! The folders that are watched for events, and those that cannot be.
//!
//! Linux needs a watch for each folder, out of a number that all programs of a user share. So only the folders that a scan
//! enters get one. On other systems, the watch of the top folder covers all.
//!
//! A network share reports only this machine's own changes, so it is both watched and polled.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use kepler_local::platform::{files, mounts, names};
use notify::{ErrorKind, RecommendedWatcher, RecursiveMode, Watcher as _};
use parking_lot::{Mutex, MutexGuard};

const IS_RECURSIVE: bool = !cfg!(target_os = "linux");

/// The name of the top folder among the unwatched ones.
const TOP: &str = "./";

/// Its name if it is on a network share. A watch that succeeds does not remove this entry.
const SHARE: &str = ".";

/// The thread that delivers events locks `watched`, and the watcher waits for that thread. So `watched` is never held during
/// a call of the watcher.
#[derive(Default)]
pub struct Watches {
    /// `None` in a single run, and if the system has refused a watcher.
    watcher: Mutex<Option<RecommendedWatcher>>,
    /// The folders whose watches are known to have lasted since they were added.
    watched: Mutex<BTreeSet<String>>,
    unwatched: Mutex<BTreeMap<String, String>>,
}

/// What may have gone unnoticed in a folder.
pub enum Gap {
    /// Nothing that a watch or a poll will not show.
    None,
    /// The changes of its names until now, since its watch is new.
    Names,
    /// Any change since its last poll.
    All,
}

impl Watches {
    /// Watches the folder `path`, which is empty or ends in a slash.
    pub fn add(&self, path: &str, place: &Path) -> Gap {
        if IS_RECURSIVE && (!path.is_empty() || !self.unwatched.lock().contains_key(TOP)) {
            return Gap::None;
        }
        self.watch(path, place)
    }

    /// Ends the watch of a folder that is gone or excluded.
    pub fn remove(&self, path: &str, place: &Path) {
        if let Some(watcher) = &mut *self.watcher.lock()
            && !IS_RECURSIVE
        {
            // The watch of a deleted folder has ended already.
            let _ = watcher.unwatch(place);
        }
        self.watched.lock().remove(path);
        self.unwatched.lock().remove(path);
    }

    /// The folders that cannot be watched, with the reasons.
    pub fn unwatched(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.unwatched.lock()
    }

    pub(super) fn start(&self, watcher: notify::Result<RecommendedWatcher>, root: &Path) {
        match watcher {
            Ok(watcher) => {
                *self.watcher.lock() = Some(watcher);
                self.watch("", root);
                if let Some(kind) =
                    root.metadata().ok().and_then(|found| mounts::network_type(files::device(&found)))
                {
                    let why =
                        format!("its file system ({kind}) does not report the changes of other machines");
                    self.unwatched.lock().insert(SHARE.to_owned(), why);
                }
            }
            Err(error) => drop(self.unwatched.lock().insert(TOP.to_owned(), reason(error))),
        }
    }

    pub(super) fn stop(&self) {
        self.watcher.lock().take();
    }

    /// Notes that other folders may have taken the paths that begin with `prefix`.
    pub(super) fn forget_below(&self, prefix: &str) {
        let mut watched = self.watched.lock();
        let below = watched.range(prefix.to_owned()..).take_while(|path| path.starts_with(prefix));
        for path in Vec::from_iter(below.cloned()) {
            watched.remove(&path);
        }
    }

    /// The paths of the folders that cannot be watched. One that is gone is returned for the last time.
    pub(super) fn to_poll(&self, root: &Path) -> Vec<String> {
        let mut unwatched = self.unwatched.lock();
        let is_top = |path: &str| path == TOP || path == SHARE;
        let paths =
            unwatched.keys().map(|path| if is_top(path) { String::new() } else { path.clone() }).collect();
        unwatched.retain(|path, _| {
            is_top(path) || names::below(root, path.as_bytes()).is_ok_and(|place| place.is_dir())
        });
        paths
    }

    fn watch(&self, path: &str, place: &Path) -> Gap {
        let mode = if IS_RECURSIVE { RecursiveMode::Recursive } else { RecursiveMode::NonRecursive };
        let Some(added) = self.watcher.lock().as_mut().map(|watcher| watcher.watch(place, mode)) else {
            return Gap::None;
        };
        let name = if path.is_empty() { TOP } else { path };
        if let Err(error) = added {
            self.watched.lock().remove(path);
            if place.is_dir() {
                self.unwatched.lock().insert(name.to_owned(), reason(error));
            }
            return Gap::None;
        }
        let is_new = self.watched.lock().insert(path.to_owned());
        match self.unwatched.lock().remove(name) {
            Some(_) => Gap::All,
            None if is_new => Gap::Names,
            None => Gap::None,
        }
    }
}

fn reason(error: notify::Error) -> String {
    match error.kind {
        ErrorKind::MaxFilesWatch => {
            "the limit of watches is reached: raise fs.inotify.max_user_watches".to_owned()
        }
        // Without the paths, all folders with one cause have the same text.
        kind => notify::Error::new(kind).to_string(),
    }
}
