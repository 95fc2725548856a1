//! Brings the remote tree up to date, from the change feed or a listing.
//!
//! Invariant: the tree is committed only at the end of the feed, so it holds nothing that is newer than its cursor.

use std::collections::HashSet;
use std::pin::pin;

use anyhow::{Context as _, Result, ensure};
use futures::TryStreamExt as _;
use kepler_local::item::{Item, Kind};
use kepler_protocol::access::{Caller, Right};
use kepler_protocol::api::endpoint::GetMe;
use kepler_protocol::api::{Changes, FileEntry, Me};
use kepler_protocol::name::Name;
use kepler_requests::{Client, ErrorExt as _, Failure, files};
use kepler_sync::{Content, Remote};
use kepler_transfer::look_up;

use super::state::State;

const CURSOR: &str = "cursor";
const CHUNK_BYTES: &str = "chunk_bytes";

/// How many listings in a row may be followed by a refused cursor.
const MAX_LISTINGS: usize = 3;

/// How often a node without a majority is asked. It may only be busy, and another node costs a whole listing.
const MAX_ATTEMPTS: usize = 4;

pub struct Feed<'a> {
    pub client: &'a Client,
    pub prefix: &'a str,
    pub state: &'a State,
}

/// Fails unless the key may list the whole folder, and returns whether it may also write anywhere in it.
pub async fn check_access(client: &Client, prefix: &str) -> Result<bool> {
    let Me { grants, .. } = client.call(GetMe).send().await?;
    let writes_below = grants
        .iter()
        .any(|grant| matches!(grant.right, Right::Write | Right::Admin) && grant.on.starts_with(prefix));
    let caller = Caller { grants, ..Caller::root() };
    ensure!(caller.may_all(Right::Read, prefix), not_listable(prefix));
    Ok(writes_below || caller.may_all(Right::Write, prefix))
}

/// Fails if the folder's name is that of a file. No disk could hold both.
pub async fn check_is_no_file(client: &Client, prefix: &str) -> Result<()> {
    let Ok(name) = prefix.trim_end_matches('/').parse::<Name>() else { return Ok(()) };
    let why = format!("kepler:{name} is a file: name a folder");
    ensure!(look_up(client, &name, None).await.is_err(), Failure::Usage(why));
    Ok(())
}

fn not_listable(prefix: &str) -> Failure {
    Failure::Usage(format!("this key may not list kepler:{prefix}: log in with a key for that folder"))
}

impl Feed<'_> {
    /// The chunk size for local CIDs. Only the first call needs a node.
    pub async fn chunk_bytes(&self) -> Result<u64> {
        match self.state.get(CHUNK_BYTES)? {
            Some(bytes) => Ok(bytes),
            None => Ok(self.page(None).await?.chunk_bytes),
        }
    }

    /// Reads every write that was acknowledged before this call.
    pub async fn catch_up(&self) -> Result<()> {
        let mut cursor = self.state.get(CURSOR)?;
        for _ in 0..=MAX_LISTINGS {
            match self.read_from(cursor.take()).await {
                Err(error) if error.status() == Some(410) => {}
                read => return read,
            }
        }
        let why = "each request reaches another node: give the nodes' own addresses, not a load balancer's";
        Err(Failure::Unavailable(why.to_owned()).into())
    }

    /// Waits until the store has changes, the node is cut off, or the key has lost the folder.
    pub async fn wait(&self) -> Result<()> {
        let mut cursor: Option<String> = self.state.get(CURSOR)?;
        loop {
            let (page, has_majority) = self.client.changes(self.prefix, cursor.as_deref(), true).await?;
            if !page.changes.is_empty() || !has_majority || !page.complete {
                return Ok(());
            }
            cursor = Some(page.cursor);
        }
    }

    async fn read_from(&self, cursor: Option<String>) -> Result<()> {
        let transaction = self.state.begin()?;
        let mut cursor = match cursor {
            Some(cursor) => cursor,
            None => self.list().await?,
        };
        loop {
            let page = self.page(Some(&cursor)).await?;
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

    /// Replaces the remote tree, and returns a cursor from before the listing.
    async fn list(&self) -> Result<String> {
        let cursor = self.page(None).await?.cursor;
        let (mut listing, mut listed) =
            (pin!(files(self.client.pages(self.prefix, None, true))), HashSet::new());
        while let Some(file) = listing.try_next().await? {
            let Some(path) = self.path(&file.name)? else { continue };
            self.state.update(path, |entry| entry.relist(Some(remote(path, &file))))?;
            listed.insert(Box::<str>::from(path));
        }
        for path in self.state.all(|path| !listed.contains(path))? {
            self.state.update(&path, |entry| entry.relist(None))?;
        }
        Ok(cursor)
    }

    async fn page(&self, cursor: Option<&str>) -> Result<Changes> {
        let mut answer = self.client.changes(self.prefix, cursor, false).await;
        for _ in 1..MAX_ATTEMPTS {
            if matches!(answer, Ok((_, false))) {
                answer = self.client.changes(self.prefix, cursor, false).await;
            }
        }
        match answer {
            Ok((page, _)) if !page.complete => Err(not_listable(self.prefix).into()),
            Ok((page, true)) => Ok(page),
            Ok((_, false)) => {
                self.client.nodes.pass_over(self.client.nodes.current());
                Err(Failure::Partial.into())
            }
            Err(error) if error.status() == Some(404) => {
                Err(error).context("the node has no change feed: upgrade it")
            }
            Err(error) => Err(error),
        }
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
