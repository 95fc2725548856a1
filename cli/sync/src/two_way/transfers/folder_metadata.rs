//! The files that file managers leave in a folder. They are not synchronized, and must not keep a deleted folder alive.
//!
//! They go to the trash of their side, and only if nothing else stays in the folder.

use std::path::Path;

use anyhow::Result;
use kepler_local::platform::names;
use kepler_sync::Entry;

use crate::two_way::Config;
use crate::two_way::disk::{Disk, Trash};
use crate::two_way::state::State;

/// Empties a local folder if it holds only such files.
pub fn trash_local(disk: &Disk<'_>, config: &Config, trash: &Trash<'_>, folder: &str) -> Result<()> {
    let mut paths = Vec::new();
    for found in disk.path(folder)?.read_dir()? {
        let found = found?;
        let Some(name) = names::stored_path(Path::new(&found.file_name())) else { return Ok(()) };
        let path = format!("{folder}{name}");
        if !found.file_type()?.is_file() || !goes_with_folder(config, &path) {
            return Ok(());
        }
        paths.push(path);
    }
    for path in paths {
        trash.put_excluded(&path, &disk.place(&path)?)?;
    }
    Ok(())
}

/// Those that the store has below a folder, unless it has another excluded path there.
pub fn stored(state: &State, config: &Config, folder: &str) -> Result<Vec<Entry>> {
    let mut paths = state.stored_in(folder)?;
    paths.retain(|path| config.excludes(path));
    if !paths.iter().all(|path| goes_with_folder(config, path)) {
        return Ok(Vec::new());
    }
    paths.iter().map(|path| state.entry(path)).collect()
}

fn goes_with_folder(config: &Config, path: &str) -> bool {
    let folder = path.trim_end_matches(|letter| letter != '/');
    config.filter.is_plain_metadata(path) && config.excludes(path) && !config.excludes(folder)
}
