//! The part of a local tree that a scan looks at.

use std::collections::BTreeSet;
use std::ops::Bound;

pub use kepler_sync::lineage;

use crate::ignore_files::{self, is_ignore_file};

/// With more paths than this, everything is scanned.
const MAX_PATHS: usize = 10_000;

/// Paths without a trailing slash, each with all that is below it.
#[derive(Clone, Debug, Default)]
pub struct Focus(BTreeSet<String>);

impl Focus {
    pub fn everything() -> Self {
        Self([String::new()].into())
    }

    /// A file with rules stands for its whole folder.
    pub fn add(&mut self, path: &str) {
        let path = if is_ignore_file(path) { path.trim_end_matches(ignore_files::NAME) } else { path };
        if path.is_empty() || self.0.len() >= MAX_PATHS {
            *self = Self::everything();
        } else if !self.covers(path) {
            self.0.insert(path.trim_end_matches('/').to_owned());
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether `path` is in focus, or is a folder on the way there. A folder's path ends in a slash.
    pub fn visits(&self, path: &str) -> bool {
        let next = || self.0.range::<str, _>((Bound::Included(path), Bound::Unbounded)).next();
        self.covers(path) || path.ends_with('/') && next().is_some_and(|next| next.starts_with(path))
    }

    fn covers(&self, path: &str) -> bool {
        self.0.contains("") || lineage(path).any(|part| self.0.contains(part.trim_end_matches('/')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_focus_has_its_paths_until_it_overflows() {
        let mut focus = Focus::default();
        focus.add("a/b");
        assert!(["a/", "a/b", "a/b/", "a/b/c"].iter().all(|path| focus.visits(path)));
        assert!(!["a", "a/bc", "b/"].iter().any(|path| focus.visits(path)));
        (0..=MAX_PATHS).for_each(|number| focus.add(&number.to_string()));
        assert!(focus.visits("b/") && focus.paths().count() == 1);
    }
}
