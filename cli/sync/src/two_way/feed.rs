//! What the store says of the folder. [`Feed`] brings the remote tree up to date, from the change feed or a listing.
//!
//! Invariant: the tree is committed only at the end of the feed, so it holds nothing that is newer than its cursor. Every
//! page since the last listing has covered the [stored scope](stored_scope), and paths outside it are left as they were.
//!
//! | module | owns |
//! | --- | --- |
//! | `store_folder`, `access`, `protected_folders` | which folder it is; what the key may do there; the folders that it may not remove |
//! | `moves`, `folder_rename` | the folders that the feed shows as moved; whether history shows the whole folder as renamed |
//! | `history` | whether a version has ended |
//! | `approvals`, `device_report` | answers that are shared with other machines; the sync's report on itself |

mod access;
pub mod approvals;
mod device_report;
mod folder_rename;
pub mod history;
pub mod moves;
pub mod protected_folders;
pub mod store_folder;

use std::collections::{BTreeSet, HashSet};
use std::pin::pin;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use futures::TryStreamExt as _;
use kepler_local::item::{Item, Kind};
use kepler_protocol::api::{Changes, FileEntry, Listing};
use kepler_protocol::file_meta::{FileMeta, pinned};
use kepler_protocol::name::Name;
use kepler_requests::{Cause, Client, ErrorExt as _, Failure, ScopedPage, files, paged};
use kepler_sync::{Content, Remote};
use kepler_transfer::look_up;

pub use self::access::Access;
use self::access::Scope;
pub use self::approvals::Announcer;
pub use self::device_report::Device;
pub use self::folder_rename::{Departures, quoted};
pub use self::moves::FolderRenamed;
use super::disk::RuleFollower;
use super::state::{CHUNK_BYTES, FOLDER, State};

const CURSOR: &str = "cursor";
const SCOPE: &str = "scope";

/// The key of the folders that have left the scope.
const LOST_FOLDERS: &str = "lost_folders";

/// Between two reads of the feed during a move. The end of a move does not end a request that waits.
const MOVE_POLL: Duration = Duration::from_millis(500);

/// How many listings in a row may be followed by a refused cursor, or by a change of permissions.
const MAX_LISTINGS: usize = 3;

/// How often a node without a majority is asked. It may only be busy, and another node costs a whole listing.
const MAX_ATTEMPTS: usize = 4;

pub struct Feed<'a> {
    pub client: &'a Client,
    pub prefix: &'a str,
    pub state: &'a State,
    pub device: &'a Device,
    pub rules: RuleFollower<'a>,
}

/// A page covers other paths than expected.
#[derive(Debug, thiserror::Error)]
#[error("the key's permissions have changed")]
struct ScopeChanged;

/// The paths that the remote tree is up to date for.
pub fn stored_scope(state: &State) -> Result<Scope> {
    Ok(state.get(SCOPE)?.unwrap_or_default())
}

/// The folders that the key could list once, and no longer can.
pub fn lost_folders(state: &State) -> Result<BTreeSet<String>> {
    Ok(state.get(LOST_FOLDERS)?.unwrap_or_default())
}

/// Records the store's folder. If it was renamed, it is listed again, and every base applies to the new name.
pub fn set_folder(state: &State, prefix: &str) -> Result<()> {
    let transaction = state.begin()?;
    if let Some(old) = state.get::<String>(FOLDER)?.filter(|old| old != prefix) {
        state.remove(CURSOR)?;
        moves::forget_shared_folders(state)?;
        for path in state.all(|_| true)? {
            state.update(&path, |entry| entry.follow_folder(&old))?;
        }
    }
    state.set(FOLDER, &prefix)?;
    Ok(transaction.commit()?)
}

/// Fails if the folder's name is that of a file. No disk could hold both.
pub async fn check_is_no_file(client: &Client, prefix: &str) -> Result<()> {
    let Ok(name) = prefix.trim_end_matches('/').parse::<Name>() else { return Ok(()) };
    let why = format!("kepler:{name} is a file: name a folder");
    ensure!(look_up(client, &name, None).await.is_err(), Failure::Usage(why));
    Ok(())
}

impl Feed<'_> {
    /// The chunk size for local CIDs. Only the first call needs a node.
    pub async fn chunk_bytes(&self) -> Result<u64> {
        match self.state.get(CHUNK_BYTES)? {
            Some(bytes) => Ok(bytes),
            None => Ok(self.page(None).await?.page.chunk_bytes),
        }
    }

    /// Asks what the key may do. If it may list nothing, the error says whether the folder was renamed.
    pub async fn access(&self) -> Result<Access> {
        let access = Access::of(self.client, self.prefix).await;
        if access.as_ref().is_err_and(|error| Cause::of(error) == Cause::Usage)
            && let Ok(answer) = self.client.sync_changes(self.prefix, None, false, None).await
        {
            self.check_not_renamed(&answer.page)?;
        }
        access
    }

    /// Reads every write that was acknowledged before this call. It updates `access` if the key's permissions have changed.
    pub async fn catch_up(&self, access: &mut Access) -> Result<()> {
        let mut cursor: Option<String> = self.state.get(CURSOR)?;
        let mut why = "";
        for _ in 0..=MAX_LISTINGS {
            let is_same_scope = stored_scope(self.state)? == access.scope;
            let from = if is_same_scope { cursor.clone() } else { None };
            match self.read_from(from, &access.scope).await {
                Err(error) if error.status() == Some(410) => {
                    cursor = None;
                    why = "each request reaches another node, which refuses the last one's cursor: give the nodes' \
                           own addresses and not a load balancer's";
                }
                Err(error) if error.is::<ScopeChanged>() => {
                    *access = self.access().await?;
                    why = "the nodes do not agree on this key's permissions yet";
                }
                read => return read,
            }
        }
        Err(Failure::Unavailable(why.to_owned()).into())
    }

    /// Waits until the store has changes outside the moving folders, a move has ended, the node is cut off, or the key's
    /// permissions have changed. It fails if a move changes nothing for `patience`.
    pub async fn wait(&self, patience: Duration) -> Result<()> {
        let mut cursor: Option<String> = self.state.get(CURSOR)?;
        let expected = stored_scope(self.state)?.digest;
        let moves = moves::load(self.state)?;
        let is_held =
            |name: &Name| name.as_str().strip_prefix(self.prefix).is_some_and(|path| moves.holds(path));
        let mut progress_at = Instant::now();
        loop {
            let answer = self.request(cursor.as_deref(), moves.running.is_empty()).await?;
            let is_same_move = moves.running == moves::running(self.prefix, &answer.page).collect();
            let page = answer.page;
            let is_same_scope = answer.scope == expected && page.complete == expected.is_none();
            let has_changes = page.changes.iter().any(|change| !is_held(&change.name));
            if has_changes || !is_same_move || !answer.has_majority || !is_same_scope {
                return Ok(());
            }
            if !page.changes.is_empty() {
                progress_at = Instant::now();
            }
            if let Some(folder) = moves.running.first().filter(|_| !page.more) {
                ensure!(
                    progress_at.elapsed() < patience,
                    "the store is still moving or deleting kepler:{}{folder}: run the sync again later",
                    self.prefix
                );
                tokio::time::sleep(MOVE_POLL).await;
            }
            cursor = Some(page.cursor);
        }
    }

    /// Sends the device's report by itself.
    pub async fn report(&self) -> Result<()> {
        self.request(None, false).await.map(drop)
    }

    async fn read_from(&self, cursor: Option<String>, scope: &Scope) -> Result<()> {
        let transaction = self.state.begin()?;
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => self.list(scope).await?,
        };
        loop {
            let page = self.page_in(scope, Some(&cursor)).await?;
            for change in &page.changes {
                let Some(path) = self.path(&change.name)? else { continue };
                self.state.update(path, |entry| {
                    entry.remote = change.file.as_ref().map(|file| remote(path, file))
                })?;
            }
            moves::note(self.state, self.prefix, scope, &page, self.rules)?;
            if !page.more {
                self.state.set(CURSOR, &page.cursor)?;
                self.state.set(CHUNK_BYTES, &page.chunk_bytes)?;
                return Ok(transaction.commit()?);
            }
            ensure!(page.cursor != cursor, Failure::Untrusted("its change feed repeats a page".to_owned()));
            cursor = page.cursor;
        }
    }

    /// Replaces the remote tree within `scope`, and returns a cursor from before the listing.
    async fn list(&self, scope: &Scope) -> Result<String> {
        let cursor = self.page_in(scope, None).await?.cursor;
        self.enter(scope)?;
        let mut listing = pin!(files(paged(|after| self.listing_in(scope, after))));
        let mut listed = HashSet::new();
        while let Some(file) = listing.try_next().await? {
            let Some(path) = self.path(&file.name)? else { continue };
            self.state.update(path, |entry| entry.relist(Some(remote(path, &file))))?;
            listed.insert(Box::<str>::from(path));
        }
        for path in self.state.all(|path| scope.contains(path) && !listed.contains(path))? {
            self.state.update(&path, |entry| entry.relist(None))?;
        }
        Ok(cursor)
    }

    /// Stores a scope. Removing the outdated copy of a folder that the key had lost must not delete it for everyone once it
    /// is back, so such files are fetched again.
    fn enter(&self, scope: &Scope) -> Result<()> {
        let before = stored_scope(self.state)?;
        if before == *scope {
            return Ok(());
        }
        for path in self.state.all(|path| scope.contains(path) && !before.contains(path))? {
            self.state.update(&path, |entry| {
                if entry.local.is_none() {
                    entry.exclude();
                }
            })?;
        }
        let mut lost = lost_folders(self.state)?;
        lost.extend(before.parts().cloned());
        lost.retain(|path| {
            !scope.contains(path) && self.state.stamp(path).is_ok_and(|stamp| stamp.is_some())
        });
        self.state.set(LOST_FOLDERS, &lost)?;
        self.state.set(SCOPE, scope)
    }

    async fn listing_in(&self, scope: &Scope, after: Option<String>) -> Result<Listing> {
        let answer = self.client.scoped_listing(self.prefix, after).await?;
        ensure!(answer.has_majority, Failure::Partial);
        ensure!(answer.scope == scope.digest, ScopeChanged);
        Ok(answer.page)
    }

    async fn page_in(&self, scope: &Scope, cursor: Option<&str>) -> Result<Changes> {
        let answer = self.page(cursor).await?;
        self.check_not_renamed(&answer.page)?;
        ensure!(answer.scope == scope.digest, ScopeChanged);
        Ok(answer.page)
    }

    fn check_not_renamed(&self, page: &Changes) -> Result<()> {
        moves::own_rename(self.state, self.prefix, page)?.map_or(Ok(()), |renamed| Err(renamed.into()))
    }

    async fn page(&self, cursor: Option<&str>) -> Result<ScopedPage<Changes>> {
        for _ in 0..MAX_ATTEMPTS {
            match self.request(cursor, false).await {
                Ok(answer) if !answer.has_majority => {}
                answer => return answer,
            }
        }
        self.client.nodes.pass_over(self.client.nodes.current());
        Err(Failure::Partial.into())
    }

    async fn request(&self, cursor: Option<&str>, wait: bool) -> Result<ScopedPage<Changes>> {
        self.client.sync_changes(self.prefix, cursor, wait, self.device.next_report().as_ref()).await
    }

    /// `None` for the folder's own marker.
    fn path<'n>(&self, name: &'n Name) -> Result<Option<&'n str>> {
        let outside = || Failure::Untrusted(format!("it lists {name} as in {}", self.prefix));
        Ok(Some(name.as_str().strip_prefix(self.prefix).ok_or_else(outside)?).filter(|path| !path.is_empty()))
    }
}

fn remote(path: &str, file: &FileEntry) -> Remote {
    let Item { kind, mode, mtime, version, .. } = Item::remote(path, file);
    let content = match kind {
        Kind::Folder => Content::Folder,
        Kind::Link(target) => Content::Link(target),
        _ => Content::File { cid: file.cid, size: file.size },
    };
    let mtime = mtime.map(|time| time.to_string());
    let version = version.unwrap_or_default();
    let is_undated = FileMeta::of(&pinned::without(&file.attributes)).mtime.is_none();
    Remote { content, mode, mtime, is_undated, version, has_conflicts: file.conflicts > 0 }
}
