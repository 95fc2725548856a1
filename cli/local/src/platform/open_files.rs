//! The files that other programs have open for writing. After a replace, their writes would go to the old file.

use std::collections::HashSet;
use std::path::{Path, PathBuf};

/// Those below `root`, of the processes that this user may inspect. Only Linux tells. Windows refuses the replace itself.
pub fn written_below(root: &Path) -> HashSet<PathBuf> {
    if !cfg!(target_os = "linux") {
        return HashSet::new();
    }
    let entries =
        |folder: PathBuf| folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let descriptors = entries("/proc".into()).flat_map(|process| entries(process.join("fd")));
    let written = |link: PathBuf| {
        let file = link.read_link().ok().filter(|file| file.starts_with(root))?;
        // The link's own mode shows how the file was opened.
        (!link.symlink_metadata().ok()?.permissions().readonly()).then_some(file)
    };
    descriptors.filter_map(written).collect()
}
