//! Finds a stored file with the bytes of a new local one, which was renamed or copied.
//!
//! Only the listing of the target folder is searched, so the key learns nothing that it could not list.

use std::collections::HashMap;
use std::future::ready;
use std::path::Path;
use std::pin::pin;

use anyhow::Result;
use futures::{StreamExt as _, TryStreamExt as _};
use kepler_local::platform::files::open_without_blocking;
use kepler_protocol::chunk::ChunkId;
use kepler_requests::Client;
use kepler_transfer::compare::is_same;
use kepler_transfer::{REUSED_ABOVE, Remote};
use tokio::sync::OnceCell;

use crate::cids::LocalCids;

/// The most stored files that are remembered.
pub const MAX_LARGE_FILES: usize = 50_000;

/// Up to this many files of one size are compared chunk by chunk, which ends at the first difference and allows for chunks of
/// any size. Among more, the local file's CID chooses.
pub const MAX_COMPARISONS: usize = 4;

/// The large files of a folder in the store.
pub struct KnownContent<'a> {
    client: &'a Client,
    prefix: &'a str,
    cids: LocalCids<'a>,
    /// It is listed at the first search.
    by_size: OnceCell<HashMap<u64, Vec<Remote>>>,
}

impl<'a> KnownContent<'a> {
    pub fn new(client: &'a Client, prefix: &'a str) -> Self {
        Self { client, prefix, cids: LocalCids::new(client, prefix), by_size: OnceCell::new() }
    }

    /// The stored files that have `size` bytes.
    pub async fn of_size(&self, size: u64) -> Result<&[Remote]> {
        Ok(self.by_size.get_or_try_init(|| self.list()).await?.get(&size).map_or(&[][..], Vec::as_slice))
    }

    /// Makes the next search list the folder again.
    pub fn forget(&mut self) {
        self.by_size.take();
    }

    /// The one of the `candidates` that has the bytes of the local file.
    pub async fn confirm<'c>(&self, candidates: &'c [Remote], place: &Path) -> Result<Option<&'c Remote>> {
        if candidates.len() > MAX_COMPARISONS {
            let cid = self.cid_of(place).await?;
            return Ok(candidates.iter().find(|stored| stored.root == cid));
        }
        for stored in candidates {
            let file = open_without_blocking(place)?;
            if is_same(self.client, stored, file.metadata()?.len(), file).await? {
                return Ok(Some(stored));
            }
        }
        Ok(None)
    }

    /// The CID that an upload of the local file would get.
    pub async fn cid_of(&self, place: &Path) -> Result<ChunkId> {
        self.cids.of(open_without_blocking(place)?).await
    }

    async fn list(&self) -> Result<HashMap<u64, Vec<Remote>>> {
        let mut by_size: HashMap<u64, Vec<Remote>> = HashMap::new();
        let large = self.client.files(self.prefix).try_filter(|file| ready(file.size > REUSED_ABOVE));
        let mut large = pin!(large.take(MAX_LARGE_FILES));
        while let Some(file) = large.try_next().await? {
            let version = Remote::listed(&file).version;
            by_size.entry(file.size).or_default().push(Remote::new(file.name, version, file.cid, file.size));
        }
        Ok(by_size)
    }
}
