//! What the store says of the folder. [`Feed`] brings the remote tree up to date, from the change feed or a listing.
//!
//! Invariant: the tree is committed only at the end of the feed, so it holds nothing that is newer than its cursor. Every
//! page since the last listing has covered the [stored scope](stored_scope), and paths outside it are left as they were.
//!
//! | module | owns |
//! | --- | --- |
//! | `store_folder`, `access`, `protected_folders` | which folder it is; what the key may do there; the folders that it may not remove |
//! | `history`, `folder_rename` | whether a version has ended; whether the whole folder was renamed |
//! | `approvals`, `device_report` | answers that are shared with other machines; the sync's report on itself |

mod access;
pub mod approvals;
mod device_report;
mod folder_rename;
pub mod history;
pub mod protected_folders;
pub mod store_folder;

use std::collections::HashSet;
use std::pin::pin;

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt as _;
use kepler_local::item::{Item, Kind};
use kepler_protocol::api::{Changes, FileEntry, Listing};
use kepler_protocol::name::Name;
use kepler_requests::{Client, ErrorExt as _, Failure, ScopedPage, files, paged};
use kepler_sync::{Content, Remote};
use kepler_transfer::look_up;

pub use self::access::Access;
use self::access::{Scope, not_listable};
pub use self::approvals::Announcer;
pub use self::device_report::Device;
pub use self::folder_rename::Departures;
use super::state::{CHUNK_BYTES, State};

const CURSOR: &str = "cursor";
const SCOPE: &str = "scope";

/// How many listings in a row may be followed by a refused cursor, or by a change of permissions.
const MAX_LISTINGS: usize = 3;

/// How often a node without a majority is asked. It may only be busy, and another node costs a whole listing.
const MAX_ATTEMPTS: usize = 4;

pub struct Feed<'a> {
    pub client: &'a Client,
    pub prefix: &'a str,
    pub state: &'a State,
    pub device: &'a Device,
}

/// A page covers other paths than expected.
#[derive(Debug, thiserror::Error)]
#[error("the key's permissions have changed")]
struct ScopeChanged;

/// The paths that the remote tree is up to date for.
pub fn stored_scope(state: &State) -> Result<Scope> {
    Ok(state.get(SCOPE)?.unwrap_or_default())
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
                    why = "each request reaches another node, which refuses the last one's cursor: upgrade the nodes, \
                           or give their own addresses and not a load balancer's";
                }
                Err(error) if error.is::<ScopeChanged>() => {
                    *access = Access::of(self.client, self.prefix).await?;
                    why = "the nodes do not agree on this key's permissions yet";
                }
                read => return read,
            }
        }
        Err(Failure::Unavailable(why.to_owned()).into())
    }

    /// Waits until the store has changes, the node is cut off, or the key's permissions have changed.
    pub async fn wait(&self) -> Result<()> {
        let mut cursor: Option<String> = self.state.get(CURSOR)?;
        let expected = stored_scope(self.state)?.digest;
        loop {
            let ScopedPage { page, has_majority, scope } = self.request(cursor.as_deref(), true).await?;
            let is_same_scope = scope == expected && page.complete == expected.is_none();
            if !page.changes.is_empty() || !has_majority || !is_same_scope {
                return Ok(());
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
        // A node of an earlier release does not say which part of the folder a page covers.
        ensure!(answer.page.complete || answer.scope.is_some(), not_listable(self.prefix));
        ensure!(answer.scope == scope.digest, ScopeChanged);
        Ok(answer.page)
    }

    async fn page(&self, cursor: Option<&str>) -> Result<ScopedPage<Changes>> {
        for _ in 0..MAX_ATTEMPTS {
            match self.request(cursor, false).await {
                Ok(answer) if !answer.has_majority => {}
                Err(error) if error.status() == Some(404) => {
                    return Err(error).context("the node has no change feed: upgrade it");
                }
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
    let (mtime, version) = (mtime.map(|time| time.to_string()), version.unwrap_or_default());
    Remote { content, mode, mtime, version, has_conflicts: file.conflicts > 0 }
}
