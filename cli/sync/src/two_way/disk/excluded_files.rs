//! Keeps another machine's rename or delete from exposing the files that are excluded here. They may be secrets, and the
//! next scan would upload them.

use std::io;
use std::path::Path;

use kepler_local::platform::names;

use crate::ignore_files::{FormerName, IgnoreFiles, NAME};
use crate::two_way::Config;

/// Whether a rule would stop matching a file if the folder `from` were renamed to `to`.
pub fn by_rename(root: &Path, config: &Config, from: &str, to: &str) -> io::Result<bool> {
    let is_excluded = |path: &str| config.filter.excludes(path.as_bytes());
    any_excluded(root, from, is_excluded, |path| {
        let has_own_rule = config.filter.ignoring_folder(path).is_some_and(|folder| folder.starts_with(from));
        !has_own_rule && !config.excludes(&format!("{to}{}", &path[from.len()..]))
    })
}

/// Whether the ignore file at `path` hides anything.
pub fn by_deleting(root: &Path, config: &Config, path: &str) -> io::Result<bool> {
    let folder = path.trim_end_matches(NAME);
    let is_excluded = |path: &str| config.filter.excludes(path.as_bytes());
    any_excluded(root, folder, is_excluded, |path| {
        config.filter.ignoring_folder(path).as_deref() == Some(folder)
    })
}

/// Whether a folder may hold a path that only its former name hides. The disk may have it under either name.
pub fn by_forgetting(root: &Path, files: &IgnoreFiles, name: &FormerName) -> bool {
    [&name.from, &name.to].into_iter().any(|top| {
        let renamed = |path: &str| format!("{}{}", name.to, path[top.len()..].trim_end_matches('/'));
        let was_ignored =
            |path: &str| files.formerly_ignoring_folder(name, &renamed(path), path.ends_with('/')).is_some();
        let is_exposed = |path: &str| !files.ignores_by_present_name(&renamed(path), path.ends_with('/'));
        let is_there = names::below(root, top.as_bytes()).is_ok_and(|place| place.is_dir());
        is_there && any_excluded(root, top, was_ignored, is_exposed).unwrap_or(true)
    })
}

/// Whether one of the outermost excluded paths below `top` is meant.
fn any_excluded(
    root: &Path,
    top: &str,
    is_excluded: impl Fn(&str) -> bool,
    is_meant: impl Fn(&str) -> bool,
) -> io::Result<bool> {
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        for found in names::below(root, folder.as_bytes())?.read_dir()? {
            let found = found?;
            // A name that cannot be stored is never uploaded.
            let Some(name) = names::stored_path(Path::new(&found.file_name())) else { continue };
            let is_folder = found.file_type()?.is_dir();
            let path = format!("{folder}{name}{}", if is_folder { "/" } else { "" });
            if !is_excluded(&path) {
                folders.extend(is_folder.then_some(path));
            } else if is_meant(&path) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
