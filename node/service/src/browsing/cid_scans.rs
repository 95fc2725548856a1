//! Scans the catalog for a root CID.

use kepler_store::{RootCursor, RootMatches, Store};
use kepler_types::chunk::ChunkId;
use tokio::sync::Semaphore;

use crate::ReadError;
use crate::storage::Storage;

pub struct CidScans {
    store: Store,
    /// All scans take turns on one connection, so that other queries keep theirs.
    turn: Semaphore,
}

impl CidScans {
    pub fn new(storage: &Storage) -> Self {
        Self { store: storage.handles.store.clone(), turn: Semaphore::new(1) }
    }

    /// The next batch of a scan.
    pub async fn batch(&self, cid: ChunkId, cursor: RootCursor) -> Result<RootMatches, ReadError> {
        let _turn = self.turn.acquire().await.expect("never closed");
        Ok(self.store.catalog().with_root(cid, cursor).await?)
    }
}
