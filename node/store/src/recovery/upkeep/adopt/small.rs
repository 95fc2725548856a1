//! Copies the small chunks and shards out of the databases on an adopted disk. The databases are only read.

use anyhow::{Context as _, Result};
use kepler_base::entry::Entry;
use kepler_types::chunk::{Chunk, ChunkId};
use tracing::{info, warn};

use crate::chunks::StoredChunks;
use crate::layout::Layout;
use crate::recovery::offline::{OfflineDatabase, Remains};
use crate::threads::blocking;

/// Pieces that are stored in one transaction: at most 8 MiB.
const AT_ONCE: usize = 128;

/// Copies all that can be read, and returns the first failure.
pub(super) async fn copy(disk: Layout, chunks: &StoredChunks) -> Result<()> {
    let files = blocking(move || Remains::open(&disk.root).map(|remains| remains.databases())).await?;
    let mut outcome = Ok(());
    for file in files {
        let file = file?;
        let path = file.path.clone();
        let copied = async { copy_from(blocking(move || OfflineDatabase::open(&path)).await?, chunks).await };
        match copied.await {
            Ok(pieces) => info!(path = %file.path.display(), pieces, "copied the small chunks of a database"),
            // Its own node has found it damaged, and has taken what could be read.
            Err(error) if file.is_set_aside => {
                warn!(path = %file.path.display(), "skipping a damaged database: {error:#}")
            }
            Err(error) => {
                outcome = outcome.and(Err(error).context(format!("copy from {}", file.path.display())))
            }
        }
    }
    outcome
}

async fn copy_from(mut database: OfflineDatabase, chunks: &StoredChunks) -> Result<u64> {
    let mut after = None;
    let mut copied = 0;
    let mut outcome = Ok(());
    loop {
        let page;
        (database, page) = blocking(move || {
            let page = database.small_pieces_after(after, AT_ONCE);
            (database, page)
        })
        .await;
        let page = page?;
        let Some((last, _)) = page.last() else { return outcome.map(|()| copied) };
        after = Some(*last);
        let ids: Vec<ChunkId> = page.iter().map(|(id, _)| *id).collect();
        let mut entries = Vec::new();
        for ((id, bytes), held) in page.into_iter().zip(chunks.held(ids).await?) {
            match bytes.map(|bytes| Chunk::verify(id, bytes.into())) {
                // Its references are unknown, so a new piece is kept until they have been counted.
                Ok(Ok(chunk)) => entries.push(Entry { chunk, dots: Vec::new(), recovered: held.is_none() }),
                // Sealed packs are not beside their database. The survey has indexed those of this disk.
                Ok(Err(_)) if held.is_some() => {}
                Ok(Err(error)) => {
                    warn!(chunk = %id, %error, "skipping a damaged or absent chunk of an adopted disk")
                }
                Err(error) => outcome = outcome.and(Err(error.into())),
            }
        }
        copied += entries.len() as u64;
        chunks.put_all(entries).await.into_iter().collect::<Result<(), _>>().context("store its chunks")?;
    }
}
