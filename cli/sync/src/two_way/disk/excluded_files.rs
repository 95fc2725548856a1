//! Keeps another machine's rename or delete from exposing the files that are excluded here. They may be secrets, and the
//! next scan would upload them.

use std::io;
use std::path::Path;

use kepler_local::platform::names;

use crate::ignore_files::NAME;
use crate::two_way::Config;

/// Whether a rule would stop matching a file if the folder `from` were renamed to `to`.
pub fn by_rename(root: &Path, config: &Config, from: &str, to: &str) -> io::Result<bool> {
    any_excluded(root, config, from, |path| {
        let has_own_rule = config.filter.ignoring_folder(path).is_some_and(|folder| folder.starts_with(from));
        !has_own_rule && !config.excludes(&format!("{to}{}", &path[from.len()..]))
    })
}

/// Whether the ignore file at `path` hides anything.
pub fn by_deleting(root: &Path, config: &Config, path: &str) -> io::Result<bool> {
    let folder = path.trim_end_matches(NAME);
    any_excluded(root, config, folder, |path| config.filter.ignoring_folder(path) == Some(folder))
}

/// Whether one of the outermost excluded paths below `top` is meant.
fn any_excluded(
    root: &Path,
    config: &Config,
    top: &str,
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
            if !config.filter.excludes(path.as_bytes()) {
                folders.extend(is_folder.then_some(path));
            } else if is_meant(&path) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
