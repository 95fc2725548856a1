//! The former names of folders, under which the ignore files above them go on hiding paths.
//!
//! The files themselves are the user's text, and are not rewritten.

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

use super::{IgnoreFiles, NAME};
use crate::patterns::renamed_patterns;

/// The most former names of one sync.
pub const MAX_FORMER_NAMES: usize = 1_000;

/// A rename that the ignore files follow.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerName {
    /// The folder's old path, with its slash.
    pub from: String,
    /// Its new path.
    pub to: String,
    /// Whether a rule for the folder itself applies too.
    pub is_whole: bool,
}

impl FormerName {
    /// The further names that carry this one through another rename.
    fn after(&self, from: &str, to: &str) -> Vec<Self> {
        let renamed = |path: &str| match path.strip_prefix(from) {
            Some(_) if to.starts_with(from) && path.starts_with(to) => path.to_owned(),
            Some(rest) => format!("{to}{rest}"),
            None => path.to_owned(),
        };
        let mut names = vec![Self { to: renamed(&self.to), ..self.clone() }];
        if self.from != from {
            // The ignore file may have moved too.
            names.push(Self { from: renamed(&self.from), to: renamed(&self.to), is_whole: self.is_whole });
        }
        if let Some(rest) = from.strip_prefix(&self.to)
            && !rest.is_empty()
            && self.to != to
        {
            names.push(Self { from: format!("{}{rest}", self.from), to: to.to_owned(), is_whole: false });
        }
        names
    }
}

impl IgnoreFiles {
    /// The known names, the oldest first.
    pub fn former_names(&self) -> Vec<FormerName> {
        self.former_names.read().clone()
    }

    /// The known names, and those that follow from them if `from` is renamed to `to`.
    pub fn former_names_after(&self, from: &str, to: &str) -> Vec<FormerName> {
        let known = self.former_names();
        let mut names = known.clone();
        for name in known.iter().flat_map(|name| name.after(from, to)) {
            if name.from != name.to && !names.contains(&name) {
                names.push(name);
            }
        }
        names
    }

    /// Replaces the known names.
    ///
    /// # Errors
    /// There are too many.
    pub fn set_former_names(&self, names: Vec<FormerName>) -> Result<()> {
        ensure!(
            names.len() <= MAX_FORMER_NAMES,
            "rules have followed more than {MAX_FORMER_NAMES} renamed folders: put the present names into your {NAME} files"
        );
        *self.former_names.write() = names;
        Ok(())
    }

    /// Whether a folder around this one has an ignore file.
    pub fn has_file_above(&self, folder: &str) -> bool {
        self.by_folder.read().keys().any(|outer| outer != folder && folder.starts_with(outer))
    }

    /// Whether a file above the folder `from` has a rule that names it, and does not name `to`.
    pub fn has_rule_for(&self, from: &str, to: &str, is_shared: bool) -> bool {
        self.by_folder.read().iter().any(|(folder, file)| {
            let Some(old) = from.strip_prefix(folder).filter(|old| !old.is_empty()) else { return false };
            let new = to.strip_prefix(folder).unwrap_or_default();
            file.patterns()
                .iter()
                .any(|line| !renamed_patterns(&as_flag_pattern(line), old, new, is_shared).is_empty())
        })
    }

    /// Whether a rule ignores `path` without the help of a former name.
    pub fn ignores_by_present_name(&self, path: &str, is_folder: bool) -> bool {
        matches!(self.decide_from(path, path, is_folder), Some((_, true)))
    }

    /// The folder of the file that ignores `path` under a former name.
    pub fn formerly_ignoring_folder(&self, name: &FormerName, path: &str, is_folder: bool) -> Option<String> {
        let from = name.from.trim_end_matches('/');
        let rest = path.strip_prefix(name.to.trim_end_matches('/'))?;
        let is_covered = rest.starts_with('/') || rest.is_empty() && is_folder && name.is_whole;
        if !is_covered {
            return None;
        }
        let (folder, is_ignored) = self.decide_from(from, &format!("{from}{rest}"), is_folder)?;
        is_ignored.then_some(folder)
    }
}

/// In an ignore file, a slash in the middle anchors a pattern too.
fn as_flag_pattern(line: &str) -> String {
    let line = line.trim_end();
    let lacks_anchor =
        line.trim_end_matches('/').contains('/') && !line.starts_with('/') && !line.starts_with("**");
    if lacks_anchor { format!("/{line}") } else { line.to_owned() }
}
