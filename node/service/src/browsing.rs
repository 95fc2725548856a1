//! Read-only views of many files at once.
//!
//! | module | owns |
//! | --- | --- |
//! | `search`, `sizes` | search by name; the sizes of folders |
//! | `cid_scans` | search by CID |
//! | `recent_files` | the files that were added or edited lately |
//! | `archives` | folders as ZIP files |
//! | `thumbnails` | small versions of images, and their cache |
//! | `scope` | the names that a caller may list |

pub(crate) mod archives;
pub(crate) mod cid_scans;
pub(crate) mod recent_files;
pub(crate) mod scope;
pub(crate) mod search;
pub(crate) mod sizes;
pub(crate) mod thumbnails;

use std::sync::Arc;

use self::archives::Archives;
use self::cid_scans::CidScans;
use self::recent_files::RecentFiles;
use self::search::Search;
use self::sizes::Sizes;
use self::thumbnails::Thumbnails;
use crate::storage::Storage;

pub(crate) struct BrowsingServices {
    pub search: Search,
    pub cid_scans: CidScans,
    pub recent_files: RecentFiles,
    pub sizes: Sizes,
    pub archives: Archives,
    pub thumbnails: Arc<Thumbnails>,
}

impl BrowsingServices {
    pub fn new(storage: &Storage) -> Self {
        let Storage { config, handles, .. } = storage;
        let cache = config.thumbnail_cache.clone();
        Self {
            search: Search::new(storage),
            cid_scans: CidScans::new(storage),
            recent_files: RecentFiles::new(storage),
            sizes: Sizes::new(storage),
            archives: Archives::new(storage),
            thumbnails: Arc::new(Thumbnails::new(handles, cache, config.thumbnail_cache_bytes)),
        }
    }
}
