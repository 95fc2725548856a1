//! Stores the moves of folders ([`kepler_records::history::folder_moves`]).

use std::sync::Arc;
use std::time::Duration;

use kepler_api::Durability;
use kepler_base::clock::wall_clock;
use kepler_catalog::seen::Seen;
use kepler_records::history::folder_moves::{FolderMove, FolderMoves, MAX_FOLDER_MOVES};
use kepler_store::Select;
use kepler_types::name::Name;
use kepler_types::record::StoredRecord;
use kepler_types::time::UnixMillis;

use crate::storage::{Past, Records};
use crate::{ListQuery, ReadError, WriteError, random};

/// How long open pages are told of a move. Its record stays at least that long.
const RECENT: Duration = Duration::from_secs(600);

#[derive(Clone)]
pub struct FolderMoveLog {
    pub(super) records: Records,
    pub(super) past: Arc<Past>,
}

impl FolderMoveLog {
    /// The moves in this node's catalog.
    pub async fn all(&self) -> Result<FolderMoves, ReadError> {
        let records = self.records.scan::<FolderMove>().await?.records;
        Ok(FolderMoves(records.into_iter().map(|stored| stored.value).collect()))
    }

    /// The latest of them, oldest first.
    pub async fn recent(&self) -> Result<Vec<StoredRecord<FolderMove>>, ReadError> {
        let since = UnixMillis(wall_clock().0.saturating_sub(RECENT.as_millis() as u64));
        Ok(self.records.scan_page::<FolderMove>(Some(&FolderMove::key(since, 0))).await?.0.records)
    }

    /// Records a move that is about to begin, and returns its key.
    pub async fn add(&self, from: Name, to: Name, seen: Seen) -> Result<String, WriteError> {
        let at = wall_clock();
        let key = FolderMove::key(at, random::id()?);
        let is_target_new = !self.has_names(&to, Select::All).await?;
        self.records.put(&key, &FolderMove { from, to, at, is_target_new, seen }, Durability::Quorum).await?;
        Ok(key)
    }

    /// Forgets a move that has left files behind.
    pub async fn remove(&self, key: &String) -> Result<(), WriteError> {
        self.records.delete::<FolderMove>(key).await
    }

    /// Forgets the moves whose old names have no history any more, and the oldest beyond the limit.
    pub async fn sweep(&self) -> Result<(), WriteError> {
        let records = self.records.scan::<FolderMove>().await?.records;
        let mut kept = 0;
        for stored in records.into_iter().rev() {
            let is_needed = stored.age(wall_clock()) < RECENT
                || kept < MAX_FOLDER_MOVES && self.has_names(&stored.value.from, Select::WithPast).await?;
            if is_needed {
                kept += 1;
            } else if self.records.looks_after::<FolderMove>(&stored.key) {
                self.remove(&stored.key).await?;
            }
        }
        Ok(())
    }

    async fn has_names(&self, folder: &Name, select: Select) -> Result<bool, ReadError> {
        let first = ListQuery { prefix: folder.to_string(), delimiter: None, after: None, limit: 1 };
        Ok(!self.past.list(first, select).await?.names.is_empty())
    }
}
