//! Makes the lookups of an upload or a `MKCOL` at once, before the library needs them.
//!
//! Each lookup is a round trip to other members. The library makes them one after another, and most of them twice. All of
//! them precede the request's only write, so their results hold for the whole request.

use std::sync::Arc;

use dav_server::fs::FsResult;
use futures::future::{OptionFuture, join_all};
use kepler_records::lock::Lock;
use kepler_types::name::Name;
use kepler_types::version::Version;

use super::{Tree, folder, parsed};

/// The results of lookups, failures included.
#[derive(Default)]
pub(super) struct PrefetchedLookups {
    heads: Vec<(Name, FsResult<Option<Version>>)>,
    has_entries: Option<(Name, FsResult<bool>)>,
    locks: Option<(String, FsResult<Vec<Lock>>)>,
}

impl PrefetchedLookups {
    pub fn head(&self, name: &Name) -> Option<FsResult<Option<Version>>> {
        result_for(name, &self.heads)
    }

    pub fn has_entries(&self, folder: &Name) -> Option<FsResult<bool>> {
        result_for(folder, self.has_entries.as_slice())
    }

    pub fn locks(&self, path: &str) -> Option<FsResult<Vec<Lock>>> {
        result_for(path, self.locks.as_slice())
    }
}

impl Tree {
    /// Looks up the request's file, a folder of the same name, the folder above, and the locks.
    pub async fn prefetch_for_upload(&mut self) {
        let parent = self.path.rsplit_once('/').and_then(|(parent, _)| folder(parent).ok());
        let namesake = folder(&self.path).ok();
        self.prefetch([parsed(&self.path).ok(), namesake.clone(), parent], namesake).await;
    }

    /// Looks up the request's folder and the locks. That folder usually exists: rclone sends a `MKCOL` before each upload.
    pub async fn prefetch_for_new_folder(&mut self) {
        self.prefetch([folder(&self.path).ok()], None).await;
    }

    async fn prefetch(&mut self, names: impl IntoIterator<Item = Option<Name>>, listed: Option<Name>) {
        let tree = &*self;
        let heads = join_all(names.into_iter().flatten().map(|name| async move {
            let head = tree.head(&name).await;
            (name, head)
        }));
        let has_entries = OptionFuture::from(listed.map(|folder| async move {
            let has_entries = tree.has_entries(&folder).await;
            (folder, has_entries)
        }));
        let (heads, has_entries, locks) = futures::join!(heads, has_entries, tree.locks(&tree.path));
        let locks = Some((self.path.clone(), locks));
        self.prefetched = Arc::new(PrefetchedLookups { heads, has_entries, locks });
    }
}

fn result_for<K: PartialEq<W>, W: ?Sized, T: Clone>(wanted: &W, results: &[(K, T)]) -> Option<T> {
    results.iter().find(|(key, _)| key == wanted).map(|(_, result)| result.clone())
}
