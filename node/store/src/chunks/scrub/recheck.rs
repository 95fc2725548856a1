//! Reads failed pieces again: those that are marked as unreadable, and quarantined ones that are needed and missing.

use std::collections::BTreeMap;
use std::path::PathBuf;

use kepler_api::DiskId;
use kepler_chunks::replicator::RecheckReport;
use kepler_types::chunk::ChunkId;
use rusqlite::params;
use tracing::{info, warn};

use super::{Scrubber, Unreadable};
use crate::chunks::references::is_needed;
use crate::chunks::{UNREADABLE, find};
use crate::database::columns::{all, chunk_at, saturate};
use crate::error::{DatabaseError, ReadError, WriteError};

/// Pieces that are tried in one step.
const STEP: usize = 64;

/// The failed pieces of one step, in the order of their printed ids.
type FailedPieces = BTreeMap<String, FailedPiece>;

struct FailedPiece {
    id: ChunkId,
    /// Its files in the quarantines of the disks.
    quarantined: Vec<(DiskId, PathBuf)>,
}

/// The result of trying one piece.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RetryOutcome {
    Gone,
    Corrupt,
    Unreadable,
    Recovered,
}

impl Scrubber {
    /// Tries the next failed pieces after `after`. An intact one loses its flag, or is copied back from the quarantine.
    pub async fn recheck(&self, after: Option<ChunkId>) -> Result<RecheckReport, WriteError> {
        let this = self.clone();
        let after = after.map_or_else(String::new, |id| id.to_string());
        let failed = self.blobs.run(move || this.failed_after(&after)).await?;
        let next = failed.values().nth(STEP - 1).map(|piece| piece.id);
        let mut step = RecheckReport { next, ..RecheckReport::default() };
        for FailedPiece { id, quarantined } in failed.into_values() {
            let mut tried = self.try_in_place(id).await?;
            for (disk, path) in quarantined {
                if tried != RetryOutcome::Recovered {
                    tried = tried.max(self.try_quarantined(id, disk, path).await);
                }
            }
            match tried {
                RetryOutcome::Recovered => step.recovered.push(id),
                RetryOutcome::Unreadable => step.unreadable += 1,
                RetryOutcome::Corrupt => step.corrupt += 1,
                RetryOutcome::Gone => {}
            }
        }
        Ok(step)
    }

    /// The first [`STEP`] failed pieces after `after`. Blocks.
    fn failed_after(&self, after: &str) -> Result<FailedPieces, DatabaseError> {
        let marked = self.db.read_now(|db| {
            let sql = "SELECT id FROM pending_chunks CROSS JOIN chunks ON id = chunk_id
                 WHERE chunk_id > ?1 AND verified_at = ?2 AND gone = 0 ORDER BY chunk_id LIMIT ?3";
            all(db, sql, params![after, UNREADABLE, saturate(STEP)], |row| chunk_at(row, 0))
        })?;
        let piece = |id| FailedPiece { id, quarantined: Vec::new() };
        let mut failed: FailedPieces = marked.into_iter().map(|id| (id.to_string(), piece(id))).collect();
        for (id, disk, path) in self.blobs.quarantined() {
            let text = id.to_string();
            let is_missing =
                |db: &_| Ok(find(db, &id)?.is_none_or(|held| held.is_unreadable) && is_needed(db, &id)?);
            if text.as_str() > after && self.db.read_now(is_missing)? {
                failed.entry(text).or_insert_with(|| piece(id)).quarantined.push((disk, path));
                if failed.len() > STEP {
                    failed.pop_last();
                }
            }
        }
        Ok(failed)
    }

    async fn try_in_place(&self, id: ChunkId) -> Result<RetryOutcome, WriteError> {
        match self.chunks.adopt(id, &[]).await {
            Ok(true) => Ok(RetryOutcome::Recovered),
            Err(ReadError::Io(_)) => Ok(RetryOutcome::Unreadable),
            Err(ReadError::Database(error)) => Err(error.into()),
            Err(ReadError::Corrupt(_)) => {
                self.quarantine(id, Unreadable::Stays).await.map(|_| RetryOutcome::Corrupt)
            }
            Ok(false) | Err(ReadError::Missing(_)) => {
                self.quarantine(id, Unreadable::Stays).await.map(|_| RetryOutcome::Gone)
            }
        }
    }

    async fn try_quarantined(&self, id: ChunkId, disk: DiskId, path: PathBuf) -> RetryOutcome {
        let blobs = self.blobs.clone();
        // A file that fails here has failed before, so a read error gets no quicker retry than a wrong checksum.
        let Some(chunk) = self.blobs.run(move || blobs.read_quarantined(id, disk, &path)).await else {
            return RetryOutcome::Corrupt;
        };
        // These may be the last bytes of a file, so they do not wait for a missing disk.
        let chunks = self.chunks.for_repair(&id).unwrap_or_else(|_| self.chunks.clone());
        match chunks.put(chunk, &[]).await {
            Ok(()) => {
                info!(chunk = %id, "restored an intact chunk from the quarantine");
                RetryOutcome::Recovered
            }
            Err(error) => {
                warn!(chunk = %id, %error, "could not restore an intact chunk from the quarantine");
                RetryOutcome::Unreadable
            }
        }
    }
}
