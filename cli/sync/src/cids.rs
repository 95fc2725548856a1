//! The CIDs that uploads would give local files.

use std::fs::File;

use anyhow::{Context as _, Result};
use kepler_protocol::chunk::ChunkId;
use kepler_requests::{Client, ErrorExt as _};
use kepler_transfer::compare::{USUAL_CHUNK_MIB, root_of};
use tokio::sync::OnceCell;
use tokio::task::spawn_blocking;

/// Hashes files with the node's chunk size, which it asks for once.
pub struct LocalCids<'a> {
    client: &'a Client,
    prefix: &'a str,
    chunk_bytes: OnceCell<u64>,
}

impl<'a> LocalCids<'a> {
    pub fn new(client: &'a Client, prefix: &'a str) -> Self {
        Self { client, prefix, chunk_bytes: OnceCell::new() }
    }

    pub async fn of(&self, file: File) -> Result<ChunkId> {
        let ask = async || match self.client.changes(self.prefix, None, false).await {
            Err(error) if is_refusal(&error) => Ok(USUAL_CHUNK_MIB << 20),
            page => page.map(|(page, _)| page.chunk_bytes),
        };
        let chunk_bytes = *self.chunk_bytes.get_or_try_init(ask).await?;
        spawn_blocking(move || root_of(file, chunk_bytes, || Ok(()))).await?.context("read the local file")
    }
}

/// Whether the key may not ask, or there is nothing to tell.
pub fn is_refusal(error: &anyhow::Error) -> bool {
    matches!(error.status(), Some(401 | 403 | 404 | 409))
}
