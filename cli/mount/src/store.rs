//! The store as a mount sees it: paths below one folder. This file reads, `write` stores versions, and `change`
//! deletes and renames.

mod change;
mod name_cache;
mod own_changes;
mod strays;
mod write;

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use fuser::{Errno, FileType};
use kepler_protocol::access::{Caller, Right};
use kepler_protocol::api::endpoint::{DeleteFile, GetCluster, GetFile, ListQuotas, StatFile};
use kepler_protocol::api::{Cluster, Durability, FileEntry, Listing, VersionInfo};
use kepler_protocol::file_meta::{FileMeta, pinned};
use kepler_protocol::name::Name;
use kepler_requests::{ErrorExt as _, Failure};
pub use kepler_transfer::attempts::Attempts;
use parking_lot::Mutex;

pub use self::name_cache::{NameCache, UncoveredName};
use self::name_cache::{PageQuery, predecessor};
use self::own_changes::OwnChanges;
use self::strays::Strays;
pub use self::write::{Content, Draft, OriginGone};
use super::deadline;
use super::login::CurrentClient;
use super::retry::{Retry, errno, is_transient};

const MAX_NAME_BYTES: usize = 1024;

const PAGE_NAMES: u16 = 1000;

/// Names that a lookup asks for: `a.c` and `a.h` lie between the file `a` and the folder `a/`.
const NEIGHBOURS: u16 = 4;

/// After every node returned a partial listing, the search for a complete one pauses for this long.
const PARTIAL_FOR: Duration = Duration::from_secs(10);

/// A version of a file, of a link, or of a folder's marker.
pub type Entry = Arc<FileEntry>;

#[derive(Clone)]
pub enum StoreItem {
    /// A file or a link.
    File(Entry),
    /// A folder with its marker; `None` if only its contents imply it.
    Folder(Option<Entry>),
}

/// One page of a folder's listing.
#[derive(Default)]
pub struct FolderPage {
    /// The folder's own marker is among them.
    pub files: Vec<Entry>,
    /// The prefixes of the subfolders, with their markers.
    pub folders: Vec<(String, Option<Entry>)>,
    /// Without it, a subfolder may have a marker although none is given.
    pub has_markers: bool,
    /// The cursor for the next page.
    pub next: Option<String>,
}

/// Whether two versions are the same file, which may have been moved in between.
pub fn is_same(one: &FileEntry, other: &FileEntry) -> bool {
    one.cid == other.cid && pinned::without(&one.attributes) == pinned::without(&other.attributes)
}

/// Whether two versions have the same content and kind. Mode and time may differ.
pub fn has_same_bytes(one: &FileEntry, other: &FileEntry) -> bool {
    one.cid == other.cid && FileMeta::of(&one.attributes).kind == FileMeta::of(&other.attributes).kind
}

/// The mounted folder in the store. Requests are retried by [`Retry`].
pub struct Store {
    pub client: CurrentClient,
    /// The prefix of all names in the folder.
    pub top: String,
    /// The key's permissions at the start of the mount. They only choose between two ways to ask a node.
    caller: Option<Caller>,
    pub strays: Strays,
    pub own_changes: OwnChanges,
    /// It gets every page that a majority confirms.
    pub names: Mutex<NameCache>,
    /// A read-only mount accepts stale listings from a partitioned node, because no write can be based on them.
    pub is_read_only: bool,
    /// When every node last returned a partial listing.
    partial_at: Mutex<Option<Instant>>,
}

impl Store {
    /// Loads the strays that earlier mounts recorded in the folder `state`.
    pub fn new(
        client: CurrentClient,
        top: String,
        caller: Option<Caller>,
        state: &Path,
        is_read_only: bool,
    ) -> Result<Self> {
        let strays = Strays::load(state.join("strays.json"))?;
        let own_changes = OwnChanges::default();
        let names = Mutex::new(NameCache::new(Instant::now()));
        Ok(Self {
            client,
            top,
            caller,
            strays,
            own_changes,
            names,
            is_read_only,
            partial_at: Mutex::default(),
        })
    }

    /// Whether the key is known to have the permission to write a path.
    pub fn may_write(&self, path: &str) -> bool {
        self.caller
            .as_ref()
            .is_some_and(|caller| caller.may_all(Right::Write, &format!("{}{path}", self.top)))
    }

    /// Whether the cache may answer for a folder. If the key may list only part of it, nodes add the folders that it was given.
    pub fn may_cache(&self, prefix: &str) -> bool {
        self.caller.as_ref().is_some_and(|caller| caller.may_all(Right::Read, prefix))
    }

    /// The maximum length of a path, in bytes.
    pub fn longest_path(&self) -> usize {
        MAX_NAME_BYTES.saturating_sub(self.top.len())
    }

    /// The store's name for a path in the mount.
    pub fn name(&self, path: &str) -> Result<Name, Errno> {
        let why = if path.len() > self.longest_path() { Errno::ENAMETOOLONG } else { Errno::EINVAL };
        format!("{}{path}", self.top).parse().map_err(|_| why)
    }

    /// The name of a folder's marker, which ends in a slash.
    pub fn folder(&self, path: &str) -> Result<Name, Errno> {
        self.name(&format!("{path}/"))
    }

    /// The name of the file or link at a path, or of the marker of the folder there.
    pub fn name_of(&self, path: &str, kind: FileType) -> Result<Name, Errno> {
        if kind == FileType::Directory { self.folder(path) } else { self.name(path) }
    }

    /// The prefix of all names in a folder, which may be the mount's root.
    pub fn prefix(&self, path: &str) -> Result<String, Errno> {
        Ok(if path.is_empty() { self.top.clone() } else { self.folder(path)?.to_string() })
    }

    /// Looks up a path. A folder hides a file of the same name. As a shortcut, `before` is returned if it is still the head.
    pub async fn lookup(&self, path: &str, before: Option<&StoreItem>) -> Result<Option<StoreItem>, Errno> {
        let file = self.name(path)?;
        let folder = self.folder(path).ok();
        if let Some(StoreItem::File(entry) | StoreItem::Folder(Some(entry))) = before
            && (entry.name == file || Some(&entry.name) == folder.as_ref())
            && self.is_head(entry).await
        {
            deadline::note_answer();
            return Ok(before.cloned());
        }
        let page = self.page(file.as_str(), Some("/"), None, NEIGHBOURS).await.map_err(errno)?;
        if let Some(folder) = folder
            && (page.prefixes.iter().any(|prefix| prefix == folder.as_str())
                || page.next.is_some_and(|next| next.as_str() < folder.as_str()))
            && let Some(first) = self.first(&folder).await.map_err(errno)?
        {
            return Ok(Some(StoreItem::Folder((first.name == folder).then_some(first))));
        }
        Ok(page.files.into_iter().find(|entry| entry.name == file).map(|entry| StoreItem::File(entry.into())))
    }

    /// Whether a majority says that this is still the head of its name. It costs less than a listing, which asks all members.
    pub async fn is_head(&self, entry: &FileEntry) -> bool {
        let client = self.client.get();
        // A mount of a past time never changes.
        if client.as_of.is_some() {
            return true;
        }
        let head = client.head(GetFile::new(entry.name.clone()));
        deadline::limit(Duration::ZERO, head).await.is_ok_and(|headers| {
            let says = |header, text: &str| headers.get(header).is_some_and(|said| said == text);
            says("etag", &entry.etag)
                && says("kepler-consistency", "majority")
                && !headers.contains_key("kepler-conflicts")
        })
    }

    /// Reads a page of all names with a prefix into the cache, from `start` on. After a failure they stay uncovered.
    pub async fn read_ahead(&self, prefix: &str, start: &str) {
        let after = (start > prefix).then(|| predecessor(start));
        let query = PageQuery { prefix, delimiter: None, after: after.as_deref(), limit: PAGE_NAMES };
        let _ = deadline::limit(Duration::ZERO, self.ask_for_page(query)).await;
    }

    /// One node's page, and whether a majority confirms it.
    async fn ask_for_page(&self, query: PageQuery<'_>) -> Result<(Listing, bool)> {
        let asked = Instant::now();
        let (page, is_whole) =
            self.client.get().page(query.prefix, query.delimiter, query.after, query.limit).await?;
        if is_whole {
            self.names.lock().record(query, &page, asked);
        }
        Ok((page, is_whole))
    }

    /// Whether the store still has a version: as a live one, or in history.
    pub async fn has_version(&self, entry: &FileEntry) -> Result<bool> {
        let version = Some(entry.etag.trim_matches('"').to_owned());
        let request = GetFile { version, ..GetFile::new(entry.name.clone()) };
        let ask = || async { self.client.get().head(request.clone()).await };
        match Retry::default().ask(ask).await {
            Err(error) if error.status() == Some(404) => Ok(false),
            answer => answer.map(|_| true),
        }
    }

    /// Whether a version was replaced, moved or deleted.
    pub async fn has_ended(&self, entry: &FileEntry) -> Result<bool> {
        let ask = || async { kepler_transfer::head_of(&self.client.get(), &entry.name).await };
        let head = Retry::default().ask(ask).await?;
        Ok(head.and_then(|head| head.version).is_none_or(|version| version != entry.etag.trim_matches('"')))
    }

    /// One page of a folder's listing.
    pub async fn list(&self, path: &str, after: Option<&str>) -> Result<FolderPage, Errno> {
        let page = self.page(&self.prefix(path)?, Some("/"), after, PAGE_NAMES).await.map_err(errno)?;
        if page.next.as_deref().is_some_and(|next| Some(next) <= after) {
            return Err(Errno::EIO);
        }
        Ok(FolderPage {
            files: page.files.into_iter().map(Arc::new).collect(),
            folders: page.prefixes.into_iter().map(|prefix| (prefix, None)).collect(),
            has_markers: false,
            next: page.next,
        })
    }

    /// Whether a lookup gets an answer or a refusal. Each `attempt` asks for another name, since only some may lack a majority.
    pub async fn answers(&self, attempt: u8) -> bool {
        match self.best_listing(&format!("{}{attempt}", self.top), Some("/"), None, 1).await {
            Ok(_) => true,
            Err(error) => !is_transient(&error),
        }
    }

    /// The head of a name, if there is one.
    pub async fn entry(&self, name: &Name) -> Result<Option<Entry>> {
        Ok(self.first(name).await?.filter(|entry| entry.name == *name))
    }

    /// The first entry with this prefix.
    async fn first(&self, prefix: &Name) -> Result<Option<Entry>> {
        Ok(self.page(prefix.as_str(), None, None, 1).await?.files.into_iter().next().map(Arc::new))
    }

    /// A page of names without strays.
    async fn page(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: Option<&str>,
        limit: u16,
    ) -> Result<Listing> {
        let ask = || async {
            let page = self.best_listing(prefix, delimiter, after, limit).await?;
            let mut is_changed = false;
            for entry in page.files.iter().filter(|entry| self.strays.is_expected(&entry.name)) {
                is_changed |= self.delete_strays(entry).await?;
            }
            if is_changed { Err(Failure::Partial.into()) } else { Ok(page) }
        };
        Retry::default().ask(ask).await
    }

    /// Prefers a node with a complete listing, then one that reaches a majority for the name `prefix`. A read-only mount
    /// falls back to any node.
    async fn best_listing(
        &self,
        prefix: &str,
        delimiter: Option<&str>,
        after: Option<&str>,
        limit: u16,
    ) -> Result<Listing> {
        let client = self.client.get();
        let nodes = &client.nodes;
        let list = || self.ask_for_page(PageQuery { prefix, delimiter, after, limit });
        if self.partial_at.lock().is_none_or(|at| at.elapsed() > PARTIAL_FOR) {
            for _ in 0..nodes.count() {
                if let (page, true) = list().await? {
                    return Ok(page);
                }
                nodes.pass_over(nodes.current());
            }
            *self.partial_at.lock() = Some(Instant::now());
        }
        let node = nodes.current();
        let is_good = self.is_read_only || self.has_majority(prefix).await?;
        let (page, is_whole) = list().await?;
        if is_whole {
            *self.partial_at.lock() = None;
        } else if !is_good || nodes.current() != node {
            nodes.pass_over(node);
            return Err(Failure::Partial.into());
        }
        Ok(page)
    }

    /// Whether the node can read a name from a majority. The read also brings the node up to date on that name.
    async fn has_majority(&self, name: &str) -> Result<bool> {
        // The store's root has no name, but any name shows whether the node is partitioned.
        let name: Name = if name.is_empty() { "top" } else { name }.parse()?;
        Ok(match self.client.get().head(GetFile::new(name)).await {
            Ok(headers) => headers.get("kepler-consistency").is_some_and(|said| said == "majority"),
            Err(error) => error.status() == Some(404),
        })
    }

    /// The live versions of a name, the head first.
    async fn versions(&self, name: &Name) -> Result<Vec<VersionInfo>> {
        match self.client.get().call(StatFile { name: name.clone() }).send().await {
            Err(error) if error.status() == Some(404) => Ok(Vec::new()),
            stat => Ok(stat?.versions),
        }
    }

    /// Deletes the strays among a name's versions. Returns whether `head` may be outdated now.
    async fn delete_strays(&self, head: &FileEntry) -> Result<bool> {
        if self.is_read_only
            || head.conflicts == 0
                && !self.strays.should_delete(&head.name, (head.cid, head.size), &head.attributes, true)
        {
            return Ok(false);
        }
        let versions = self.versions(&head.name).await?;
        let mut left = versions.len();
        for VersionInfo { version, cid, size, attributes, .. } in &versions {
            if self.strays.should_delete(&head.name, (*cid, *size), attributes, left == 1) {
                self.delete_version(&head.name, version).await?;
                left -= 1;
            }
        }
        // Another task may have deleted them first.
        Ok(left != head.conflicts + 1 || left < versions.len())
    }

    async fn delete_version(&self, name: &Name, version: &str) -> Result<()> {
        let delete = DeleteFile {
            name: name.clone(),
            version: Some(version.to_owned()),
            durability: Durability::default(),
        };
        match self.client.get().call(delete).send().await {
            Err(error) if error.status() != Some(404) => Err(error),
            _ => Ok(()),
        }
    }

    /// Looks up the names where strays are expected, so that they are deleted even if no program accesses them.
    pub async fn sweep(&self) -> Result<()> {
        for name in self.strays.awaited() {
            let head = self.entry(&name).await?;
            self.strays.note_lookup(&name, head.as_ref().map(|head| &head.attributes));
            if head.is_none() && !name.is_folder() {
                self.strays.end(&name);
            }
        }
        Ok(())
    }

    /// The total and free bytes of the cluster or of a quota that covers the mount, whichever has the least free. `None` if
    /// the nodes report neither.
    pub async fn space(&self) -> Option<(u64, u64)> {
        let client = self.client.get();
        let (cluster, quotas) = tokio::join!(client.call(GetCluster).send(), client.call(ListQuotas).send());
        let disks = cluster.ok().and_then(|Cluster { members, roster, space, .. }| {
            if let Some(space) = space {
                return Some((space.used.saturating_add(space.free), space.free));
            }
            // A key that may not see usage knows only the size of the disks.
            let copies = members.len().min(roster?.replication_factor.into()).max(1) as u64;
            let all = members.iter().map(|member| member.capacity / copies).fold(0, u64::saturating_add);
            let used = members.iter().map(|member| member.used / copies).fold(0, u64::saturating_add);
            Some((all, all.saturating_sub(used)))
        });
        let quotas = quotas.into_iter().flat_map(|all| all.quotas);
        let covering = quotas.filter(|quota| self.top.starts_with(quota.folder.as_str()));
        let quota_spaces = covering.map(|quota| (quota.bytes, quota.bytes.saturating_sub(quota.used)));
        quota_spaces.chain(disks).min_by_key(|(_, free)| *free)
    }
}
