//! The files that were added or edited lately.

use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_catalog::command::Consistency;
use kepler_records::sharing::history_access::HistoryAccess;
use kepler_store::{RecentCursor, RecentPage, RecentQuery, Store};
use kepler_types::access::Caller;
use kepler_types::time::UnixMillis;

use crate::ReadError;
use crate::storage::{Names, Storage};

/// How long a save counts as recent. The log of changes reaches back no further.
const RECENT_FOR: Duration = Duration::from_secs(30 * 86_400);

/// Reads the recent files from this node's catalog.
pub struct RecentFiles {
    store: Store,
    names: Arc<Names>,
    changes_a_page: usize,
}

impl RecentFiles {
    pub fn new(storage: &Storage) -> Self {
        let Storage { handles, names, limits, .. } = storage.clone();
        Self { store: handles.store, names, changes_a_page: limits.changes_examined }
    }

    /// A page of the files that `caller` may list.
    pub async fn page(
        &self,
        cursor: RecentCursor,
        limit: usize,
        caller: Caller,
        history: Arc<HistoryAccess>,
    ) -> Result<(RecentPage, Consistency), ReadError> {
        let consistency = self.names.catch_up().await?;
        let query = RecentQuery {
            cursor,
            limit,
            window_rows: self.changes_a_page,
            since: UnixMillis(wall_clock().0.saturating_sub(RECENT_FOR.as_millis() as u64)),
            may_list: Arc::new(move |name| caller.may_list(name)),
            may_see: Arc::new(move |past| history.sees(past)),
        };
        Ok((self.store.catalog().recent_files(query).await?, consistency))
    }
}
