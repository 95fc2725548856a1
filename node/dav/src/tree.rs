//! Files and folders as the library asks for them.

mod prefetch;
pub(crate) mod space;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use dav_server::davpath::DavPath;
use dav_server::fs::{FsError, FsResult};
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use kepler_api::{Durability, FolderLine};
use kepler_catalog::command::{Consistency, Precondition};
use kepler_records::folder::{FolderWork, OverwritePolicy};
use kepler_records::lock;
use kepler_records::lock::{Lock, Scope};
use kepler_service::{
    ContentPiece, Description, Freshness, GuardedServices, ListQuery, LiveName, Page, ReadError, Source,
    SubmittedLocks, WriteRequest,
};
use kepler_types::access::{Caller, Right};
use kepler_types::attributes::Attributes;
use kepler_types::file_meta::{FileMeta, Time};
use kepler_types::name::Name;
use kepler_types::version::{Dot, Version};
use parking_lot::Mutex;
use warp::http::StatusCode;

use self::prefetch::PrefetchedLookups;
use crate::Trouble;
use crate::entry::{Entry, Metadata, PROPERTIES, Property, properties, set, set_meta, set_mtime, unchanged};

/// Names of a page of a listing.
const PAGE: usize = 1000;

/// How often a node tries to catch up with a majority before a listing fails. One attempt may fail because a member is busy.
const LIST_ATTEMPTS: usize = 3;

/// Folder markers that are read at a time.
const AT_ONCE: usize = 16;

/// What is at a path.
pub(crate) enum StoreItem {
    File(Version),
    /// With its marker, unless there is only something in it.
    Folder(Option<Version>),
}

impl StoreItem {
    /// What is written down of it, if anything is.
    pub const fn version(&self) -> Option<&Version> {
        match self {
            Self::File(version) | Self::Folder(Some(version)) => Some(version),
            Self::Folder(None) => None,
        }
    }

    pub fn metadata(&self) -> Metadata {
        match self {
            Self::File(version) => Metadata::of(version),
            Self::Folder(marker) => Metadata::folder(marker.as_ref()),
        }
    }

    pub fn properties(&self) -> Vec<Property> {
        self.version().map(properties).unwrap_or_default()
    }
}

/// The files as one caller may use them, for one request.
#[derive(Clone)]
pub(crate) struct Tree {
    pub services: Arc<GuardedServices>,
    pub caller: Caller,
    pub trouble: Trouble,
    /// What the request is about.
    pub path: String,
    /// The client has said what the file is that it replaces.
    pub unchanged: bool,
    /// The file that the library saw first, and judged by what the client said.
    first: Arc<Mutex<Option<(String, Dot)>>>,
    /// Nothing is to be replaced.
    pub keeps: bool,
    /// The place that something is moved or copied to, where nothing is to be deleted first.
    pub replaced: Option<String>,
    /// The request moves a folder onto another, which it replaces.
    pub clears: bool,
    /// The locks that the request may use.
    pub submitted: SubmittedLocks,
    /// The request uploads a file, so locks are checked again once its bytes have arrived.
    pub uploads: bool,
    /// The modification time that the request sets.
    pub mtime: Option<Time>,
    /// How current the request's lookups have to be.
    pub freshness: Freshness,
    /// Set once something was read without a majority.
    pub has_read_locally: Arc<AtomicBool>,
    prefetched: Arc<PrefetchedLookups>,
}

/// The path without a slash at either end.
pub(crate) fn text(path: &DavPath) -> FsResult<String> {
    let text = std::str::from_utf8(path.as_bytes()).map_err(|_| FsError::Forbidden)?;
    Ok(text.trim_matches('/').to_owned())
}

pub(crate) fn parsed(text: &str) -> FsResult<Name> {
    text.parse().map_err(|_| FsError::Forbidden)
}

pub(crate) fn folder(text: &str) -> FsResult<Name> {
    parsed(&format!("{text}/"))
}

impl Tree {
    pub fn new(services: Arc<GuardedServices>, caller: Caller) -> Self {
        let submitted = SubmittedLocks { holder: caller.id.to_string(), tokens: String::new() };
        Self {
            services,
            caller,
            trouble: Trouble::default(),
            path: String::new(),
            unchanged: false,
            first: Arc::default(),
            keeps: false,
            replaced: None,
            clears: false,
            submitted,
            uploads: false,
            mtime: None,
            freshness: Freshness::Majority,
            has_read_locally: Arc::default(),
            prefetched: Arc::default(),
        }
    }

    /// What is at a path. Where there are both a file and a folder of this name, the folder if one is wanted.
    ///
    /// The folders that a key was given are there before their first use. So is every folder below one that it may only add to:
    /// it cannot make them, and photo apps sort by month.
    pub async fn find(&self, path: &str, wants_folder: bool) -> FsResult<StoreItem> {
        match self.find_stored(path, wants_folder).await {
            Err(FsError::NotFound) => {}
            found => return found,
        }
        let folder = format!("{path}/");
        let is_given = wants_folder && self.caller.adds_blindly(&folder)
            || self.services.implies_folder(&folder).await.map_err(|error| self.trouble.unread(error))?;
        is_given.then_some(StoreItem::Folder(None)).ok_or(FsError::NotFound)
    }

    /// The same without the folders that only a key's permissions imply.
    pub async fn find_stored(&self, path: &str, wants_folder: bool) -> FsResult<StoreItem> {
        if path.is_empty() {
            return Ok(StoreItem::Folder(None));
        }
        let file = parsed(path)?;
        if !wants_folder && let Some(file) = self.head(&file).await? {
            return Ok(StoreItem::File(file));
        }
        if let Some(folder) = self.find_folder(path).await? {
            return Ok(folder);
        }
        let file = if wants_folder { self.head(&file).await? } else { None };
        file.map(StoreItem::File).ok_or(FsError::NotFound)
    }

    async fn find_folder(&self, path: &str) -> FsResult<Option<StoreItem>> {
        // The longest name of a file has no room for a folder's slash.
        let Ok(folder) = folder(path) else { return Ok(None) };
        if let Some(marker) = self.head(&folder).await? {
            return Ok(Some(StoreItem::Folder(Some(marker))));
        }
        Ok(self.has_entries(&folder).await?.then_some(StoreItem::Folder(None)))
    }

    async fn has_entries(&self, folder: &Name) -> FsResult<bool> {
        if let Some(has_entries) = self.prefetched.has_entries(folder) {
            return has_entries;
        }
        let query = ListQuery { prefix: folder.to_string(), delimiter: None, after: None, limit: 1 };
        let (page, _) = self.services.list(query).await.map_err(|error| self.trouble.unread(error))?;
        Ok(!page.files.is_empty())
    }

    /// The locks on a path, above it and below it, for the checks at the start of a request.
    pub async fn locks(&self, path: &str) -> FsResult<Vec<Lock>> {
        if let Some(locks) = self.prefetched.locks(path) {
            return locks;
        }
        self.services.locks(path).await.map_err(|error| self.trouble.unread(error))
    }

    async fn head(&self, name: &Name) -> FsResult<Option<Version>> {
        if let Some(head) = self.prefetched.head(name) {
            return head;
        }
        match self.services.look_up(name, self.freshness).await {
            Ok((head, consistency)) => {
                self.note_read(consistency);
                Ok(Some(head))
            }
            Err(ReadError::NotFound(_)) => Ok(None),
            Err(error) => Err(self.trouble.unread(error)),
        }
    }

    /// Remembers a read without a majority, for the response's header.
    pub fn note_read(&self, consistency: Consistency) {
        if consistency == Consistency::Local {
            self.has_read_locally.store(true, Ordering::Relaxed);
        }
    }

    /// The entries of a folder, which are read a page at a time.
    pub fn entries(&self, path: &str) -> BoxStream<'static, FsResult<Entry>> {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let pages = stream::try_unfold((self.clone(), Some(None)), move |(tree, after)| {
            let prefix = prefix.clone();
            async move {
                let Some(after) = after else { return Ok(None) };
                let (entries, next) = tree.list(&prefix, after).await?;
                FsResult::Ok(Some((stream::iter(entries).map(Ok), (tree, next.map(Some)))))
            }
        });
        pages.try_flatten().boxed()
    }

    /// A page of the folder whose names begin with `prefix`, and the name after which the next page begins.
    async fn list(&self, prefix: &str, after: Option<String>) -> FsResult<(Vec<Entry>, Option<String>)> {
        let page = self.complete_page(prefix, after).await?;
        let folders = stream::iter(page.prefixes).map(|path| async move {
            let marker = match path.parse() {
                Ok(name) => self.head(&name).await?,
                Err(_) => None,
            };
            Ok((path, StoreItem::Folder(marker)))
        });
        let folders: Vec<_> = folders.buffered(AT_ONCE).try_collect().await?;
        // The folder's own marker is no entry of it.
        let files = page
            .files
            .into_iter()
            .map(|LiveName { head, .. }| (head.name.to_string(), StoreItem::File(head)));
        let mut entries = Vec::new();
        for (path, found) in files.filter(|(path, _)| path != prefix).chain(folders) {
            let name = path[prefix.len()..].trim_end_matches('/').to_owned();
            entries.push(Entry { name, metadata: found.metadata(), custom: found.properties() });
        }
        Ok((entries, page.next))
    }

    /// A page that lacks no acknowledged name. WebDAV has no way to say that a listing may be incomplete.
    async fn complete_page(&self, prefix: &str, after: Option<String>) -> FsResult<Page> {
        for _ in 0..LIST_ATTEMPTS {
            let delimiter = Some("/".to_owned());
            let after = after.clone();
            let query = ListQuery { prefix: prefix.to_owned(), delimiter, after, limit: PAGE };
            let listed = self.services.browse(query).await.map_err(|error| self.trouble.unread(error))?;
            if let (page, Consistency::Majority) = listed {
                return Ok(page);
            }
        }
        self.trouble.note(StatusCode::SERVICE_UNAVAILABLE);
        Err(FsError::GeneralFailure)
    }

    /// Refuses a change that a lock forbids. The library checks only when a request begins, and a lock may have been set since.
    pub async fn demand_unlocked(&self, path: &str, scope: Scope) -> FsResult<()> {
        let path = path.trim_end_matches('/');
        let locks = self.services.locks(path).await.map_err(|error| self.trouble.unread(error))?;
        lock::check(&locks, path, scope, |lock| self.submitted.has(lock)).map_err(|_| {
            self.trouble.note(StatusCode::LOCKED);
            FsError::Forbidden
        })
    }

    /// Refuses what would be in no folder.
    pub async fn demand_parent(&self, path: &str) -> FsResult<()> {
        let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
        match self.find(parent, true).await? {
            StoreItem::Folder(_) => Ok(()),
            StoreItem::File(_) => Err(FsError::NotFound),
        }
    }

    /// Something is about to leave its folder. One without a marker gets one, or it would go with the last name in it.
    pub async fn keep_parent(&self) {
        let Some(Ok(parent)) = self.path.rsplit_once('/').map(|(parent, _)| folder(parent)) else { return };
        if let Err(ReadError::NotFound(_)) = self.services.head(&parent).await
            && self.find(&self.path, false).await.is_ok()
        {
            // Somebody else may have been quicker, and a store that is full still takes deletions.
            let _ = self.services.make_folder(parent, Attributes::default(), Precondition::Absent).await;
        }
    }

    /// Moves a folder, as a job that outlives this request and this node.
    pub async fn move_folder(&self, from: &str, to: &str) -> FsResult<()> {
        let existing = if self.clears { OverwritePolicy::Clear } else { OverwritePolicy::Keep };
        let work = FolderWork::Move { from: folder(from)?, to: folder(to)?, existing };
        let started = self.services.change_folder(work, Some(self.submitted.clone()), None).await;
        let mut lines = started.map_err(|error| self.trouble.unwritten(error))?;
        while let Some(line) = lines.next().await {
            match line {
                FolderLine::Total { failed: 0, .. } if self.clears => {
                    return self.services.drop_locks(to).await.map_err(|error| self.trouble.unwritten(error));
                }
                FolderLine::Total { failed: 0, .. } => return Ok(()),
                FolderLine::Total { .. } => {
                    self.demand_unlocked(from, Scope::Tree).await?;
                    self.demand_unlocked(to, Scope::Tree).await?;
                    return Err(FsError::GeneralFailure);
                }
                FolderLine::Started { .. }
                | FolderLine::Progress { .. }
                | FolderLine::Kept { .. }
                | FolderLine::Listed { .. }
                | FolderLine::Failed { .. } => {}
            }
        }
        self.trouble.note(StatusCode::SERVICE_UNAVAILABLE);
        Err(FsError::GeneralFailure)
    }

    /// What is at a path, for who may read it: to write a name is not to see it.
    pub async fn see(&self, path: &DavPath) -> FsResult<StoreItem> {
        let text = text(path)?;
        let found = self.find(&text, path.is_collection()).await?;
        let is_hidden = matches!(found, StoreItem::File(_)) && !self.caller.may(Right::Read, &parsed(&text)?);
        if is_hidden {
            return Err(FsError::NotFound);
        }
        if let StoreItem::File(version) = &found {
            self.first.lock().get_or_insert_with(|| (text, version.dot));
        }
        Ok(found)
    }

    /// What must hold of a file that is changed or deleted, by what the client has said of it.
    pub fn of_file(&self, name: &Name) -> Precondition {
        let judged = self.first.lock().clone().filter(|(path, _)| self.unchanged && path == name.as_str());
        judged.map_or(Precondition::None, |(_, dot)| Precondition::Head(dot))
    }

    /// What must hold of the place that something is copied or moved to.
    pub const fn of_new_place(&self) -> Precondition {
        if self.keeps { Precondition::Absent } else { Precondition::None }
    }

    /// Stores the clients' own properties of what is at a path, and the modification time if the request sets one.
    pub async fn keep(&self, found: StoreItem, path: &str, kept: &[Property]) -> FsResult<()> {
        let mut description = found.version().map(unchanged).transpose()?.unwrap_or_default();
        let before = description.attributes.clone();
        let attributes = &mut description.attributes;
        attributes.remove(PROPERTIES);
        if !kept.is_empty() {
            set(attributes, PROPERTIES, serde_json::to_vec(kept).map_err(|_| FsError::GeneralFailure)?)?;
        }
        if let Some(mtime) = self.mtime {
            set_mtime(attributes, mtime)?;
        }
        match found {
            StoreItem::File(version)
                if *attributes == before && self.caller.may(Right::Write, &version.name) =>
            {
                Ok(())
            }
            StoreItem::File(version) => self.describe(version, description).await,
            StoreItem::Folder(marker) => {
                let precondition =
                    marker.map_or(Precondition::Absent, |marker| Precondition::Head(marker.dot));
                let made =
                    self.services.make_folder(folder(path)?, description.attributes, precondition).await;
                made.map(drop).map_err(|error| self.trouble.unwritten(error))
            }
        }
    }

    /// Gives a file without a mode that of the file which it is about to replace, as editors save by moving a new file over the old.
    pub async fn inherit_mode(&self, new: Version, replaced: &Name) -> FsResult<()> {
        let meta = FileMeta::of_version(&new);
        if meta.mode.is_some() || meta.link().is_some() || self.keeps {
            return Ok(());
        }
        let old = self.head(replaced).await?;
        let Some(mode) = old.as_ref().and_then(|old| FileMeta::of_version(old).mode) else { return Ok(()) };
        let mut description = unchanged(&new)?;
        set_meta(&mut description.attributes, &FileMeta { mode: Some(mode), ..FileMeta::default() })?;
        self.describe(new, description).await
    }

    /// Replaces a version by one with the same bytes and another description.
    async fn describe(&self, version: Version, description: Description) -> FsResult<()> {
        let request = WriteRequest {
            name: version.name.clone(),
            precondition: Precondition::Head(version.dot),
            pieces: vec![ContentPiece::Whole(Source::Version(Box::new(version)))],
            description: Some(description),
            durability: Durability::Quorum,
            sums: None,
        };
        self.services.write(request).await.map(drop).map_err(|error| self.trouble.unwritten(error))
    }
}
