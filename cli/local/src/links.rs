//! Symbolic links on the way to a file that is to be written.
//!
//! In a folder that others write to, such as `/tmp`, anybody can plant a link where this program is going to write. Links
//! of this user and of root are followed; other users' links and pipes are refused. A user who may rename a folder on the path
//! can still redirect the write, and that is not detected.

use std::ffi::OsString;
use std::fs;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, bail};

use crate::platform::files;

/// The most links that are followed, as in Linux.
const MAX_LINKS: usize = 40;

/// Makes a folder and those above it that are missing.
///
/// # Errors
/// A link of another user is on the way, or it cannot be made.
pub fn make_folder(path: &Path) -> Result<()> {
    refuse_foreign(path)?;
    fs::create_dir_all(path).with_context(|| format!("make {}", path.display()))
}

/// Refuses a path that leads through a link of another user, or to their pipe.
///
/// # Errors
/// Names the link or pipe, or reports a loop of links.
pub fn refuse_foreign(path: &Path) -> Result<()> {
    let mut left = parts(path);
    let mut at = PathBuf::new();
    let mut followed = 0;
    while let Some(part) = left.pop() {
        at.push(part);
        let Ok(found) = fs::symlink_metadata(&at) else { continue };
        if found.is_file() || found.is_dir() || files::is_character_device(&found) {
            continue;
        }
        if files::is_foreign(&found) {
            bail!("{} is a link or pipe owned by another user: remove it, or write elsewhere", at.display());
        }
        if !found.is_symlink() {
            continue;
        }
        followed += 1;
        if followed > MAX_LINKS {
            bail!("{} has too many levels of symbolic links", path.display());
        }
        let target = fs::read_link(&at).with_context(|| format!("read the link {}", at.display()))?;
        at.pop();
        left.extend(parts(&target));
    }
    Ok(())
}

/// The components of a path, in reverse. `..` is kept, because after a link it means the parent of the target.
fn parts(path: &Path) -> Vec<OsString> {
    path.components().rev().map(Component::as_os_str).map(ToOwned::to_owned).collect()
}
