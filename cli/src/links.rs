//! Symbolic links on the way to a file that is to be written.
//!
//! In a folder that others write to, such as `/tmp`, anybody can plant a link where this program is going to write. Its
//! user's own links are followed, and those of the system; those of others are refused, and so are their pipes. Whoever may rename a folder on
//! the way can still lead anywhere: that is not looked for.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, Result, bail};

/// So many links are followed, as by the system.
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
/// Says which, or that the links go in a circle.
pub fn refuse_foreign(path: &Path) -> Result<()> {
    let me = rustix::process::geteuid().as_raw();
    let mut left = parts(path);
    let (mut at, mut followed) = (PathBuf::new(), 0);
    while let Some(part) = left.pop() {
        at.push(part);
        // Where nothing is, nothing leads astray.
        let Ok(found) = fs::symlink_metadata(&at) else { continue };
        if found.is_file() || found.is_dir() || found.file_type().is_char_device() {
            continue;
        }
        if ![me, 0].contains(&found.uid()) {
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

/// What a path is made of, the first part last. `..` stays: after a link it leads elsewhere than the text says.
fn parts(path: &Path) -> Vec<OsString> {
    path.components().rev().map(Component::as_os_str).map(ToOwned::to_owned).collect()
}
