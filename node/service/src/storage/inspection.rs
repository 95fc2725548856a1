//! Finds the copies and shards of chunks for `stat`, `locate` and `verify`.

use std::time::Duration;

use kepler_chunks::coding::inspection::FoundPieces;
use kepler_replication::RosterStatus;
use kepler_replication::chunks::Chunks;
use kepler_store::ReadError;
use kepler_types::chunk::ChunkId;
use kepler_types::shard::Redundancy;

/// How the roster has chunks stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StorageLayout {
    /// Of large chunks.
    pub redundancy: Redundancy,
    /// The copies of a chunk that is not coded.
    pub copies: usize,
    /// Whether shards may exist.
    pub was_coded: bool,
}

impl StorageLayout {
    pub(crate) fn of(status: &RosterStatus) -> Self {
        let redundancy = status.roster().and_then(|roster| roster.redundancy);
        let copies = status.roster().map_or(1, |roster| roster.copies());
        Self { redundancy: redundancy.unwrap_or_default(), copies, was_coded: redundancy.is_some() }
    }
}

/// The pieces of each chunk on the members that answer `within` the time.
pub(crate) async fn find(
    chunks: &Chunks,
    ids: &[ChunkId],
    within: Duration,
) -> Result<Vec<FoundPieces>, ReadError> {
    let pieces = chunks.pieces(ids, within).await?;
    Ok(ids.iter().zip(pieces).map(|(id, pieces)| FoundPieces { chunk: *id, pieces }).collect())
}
