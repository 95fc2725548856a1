//! The local files that a download must not delete, because no upload has sent them: those that a `.keplerignore` lists.

use std::path::Path;
use std::sync::Arc;

use kepler_local::boundary::Boundary;
use kepler_local::item::{Item, Kind};

use crate::exclude::Filter;
use crate::focus::lineage;
use crate::ignore_files::IgnoreFiles;
use crate::local;

pub struct UnsentFiles {
    filter: Filter,
    /// The folders whose rules cannot be used.
    unreadable: Vec<Item>,
}

impl UnsentFiles {
    /// Reads the rules in the tree at `root`, as an upload with `filter` would.
    pub async fn read(root: &Path, mut filter: Filter, boundary: Boundary) -> Self {
        filter.ignore_files = Some(Arc::new(IgnoreFiles::new(false)));
        let unreadable = local::read_ignore_files(root.to_owned(), filter.clone(), boundary).await;
        Self { filter, unreadable }
    }

    /// Whether the rules list `path`, or a folder above it.
    pub fn contains(&self, path: &[u8]) -> bool {
        lineage(&String::from_utf8_lossy(path)).any(|path| self.filter.excludes(path.as_bytes()))
    }

    /// Why it is unknown whether the rules list `path`, if it is.
    pub fn doubt(&self, path: &[u8]) -> Option<&str> {
        self.unreadable.iter().find_map(|folder| match &folder.kind {
            Kind::Unreadable(why) if path.starts_with(&folder.path) => Some(why.as_str()),
            _ => None,
        })
    }
}
