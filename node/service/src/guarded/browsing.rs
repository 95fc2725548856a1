//! Search, recent files, sizes, thumbnails and archives, limited to what the caller may read.

use kepler_api::FolderSizes;
use kepler_catalog::command::Consistency;
use kepler_store::{RecentCursor, RecentPage};
use kepler_types::name::Name;

use super::GuardedServices;
use crate::browsing::scope::Scope;
use crate::{
    Archive, ArchiveError, ByteStream, OpenFile, Page, ReadError, SearchQuery, ThumbnailError, ThumbnailSize,
    WriteError,
};

impl GuardedServices {
    /// A page of the files and folders that match a search.
    pub async fn search(&self, query: SearchQuery) -> Result<(Page, Consistency), ReadError> {
        let scopes = Scope::readable(&self.caller, &query.folder);
        let found = self.services.search.find(query, &scopes).await?;
        self.confirm_read(None, found.1).await?;
        Ok(found)
    }

    /// A page of the files that were added or edited lately. Their authors are a part of history.
    pub async fn recent_files(
        &self,
        cursor: RecentCursor,
        limit: usize,
    ) -> Result<(RecentPage, Consistency), WriteError> {
        self.check_history()?;
        let history = self.history_access().await?;
        Ok(self.services.recent_files.page(cursor, limit, self.caller.clone(), history).await?)
    }

    /// A page of the sizes in a folder, and in its subfolders down to `depth`.
    pub async fn sizes(&self, folder: &str, depth: usize, after: String) -> Result<FolderSizes, ReadError> {
        let scopes = Scope::readable(&self.caller, folder);
        let page = self.services.sizes.page(folder, depth, after, &scopes).await?;
        self.confirm_read(None, Consistency::Majority).await?;
        Ok(page)
    }

    /// The thumbnail of a file that [`GuardedServices::open`] has returned.
    pub async fn thumbnail(&self, file: &OpenFile, size: ThumbnailSize) -> Result<Vec<u8>, ThumbnailError> {
        self.services.thumbnails.of(file, size).await
    }

    /// Plans an archive of `folder`, or of the `selection` of files and folders in it. An empty `folder` is the whole store.
    pub async fn archive(&self, folder: &str, selection: Option<&[Name]>) -> Result<Archive, ArchiveError> {
        let mut archive = self.services.archives.plan(folder, &self.archive_parts(folder, selection)).await?;
        self.confirm_read(None, archive.consistency).await?;
        // A guest has no trash, so deleting a file takes it away.
        archive.needs_present_files = !self.caller.knows_cluster;
        Ok(archive)
    }

    /// Keeps the encoded selection of a planned archive, and returns a short reference to it.
    pub fn keep_selection(&self, selection: String) -> String {
        self.services.archives.long_selections.keep(selection)
    }

    /// The encoded selection that `text` is or refers to, unless that is lost.
    pub async fn resolve_selection(&self, text: String) -> Option<String> {
        Box::pin(self.services.archives.long_selections.resolve(text)).await
    }

    /// The bytes of a planned archive of `folder` or its `selection`. They fail once the caller may no longer read it all.
    pub fn guard_archive(&self, bytes: ByteStream, folder: &str, selection: Option<&[Name]>) -> ByteStream {
        let scopes = self.archive_parts(folder, selection).into_iter().flat_map(|(_, scopes)| scopes);
        self.archive_while_permitted(bytes, scopes.collect())
    }

    /// Each file or folder of an archive, with what the caller may read of it.
    fn archive_parts<'a>(
        &self,
        folder: &'a str,
        selection: Option<&'a [Name]>,
    ) -> Vec<(&'a str, Vec<Scope>)> {
        match selection {
            None => vec![(folder, Scope::readable(&self.caller, folder))],
            Some(names) => outermost(names).map(|name| (name.as_str(), self.readable(name))).collect(),
        }
    }

    fn readable(&self, name: &Name) -> Vec<Scope> {
        if name.is_folder() {
            return Scope::readable(&self.caller, name.as_str());
        }
        Vec::from_iter(self.check_read(name).is_ok().then(|| Scope::File(name.clone())))
    }
}

/// The names in order, each once, without those that lie in a folder among them.
fn outermost(names: &[Name]) -> impl Iterator<Item = &Name> {
    let mut names: Vec<&Name> = names.iter().collect();
    names.sort_unstable();
    names.dedup_by(|name, kept| name == kept || kept.is_folder() && name.as_str().starts_with(kept.as_str()));
    names.into_iter()
}
