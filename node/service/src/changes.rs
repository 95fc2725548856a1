//! The change feed: the names that changed on this node after a cursor.

use std::pin::pin;
use std::sync::Arc;

use kepler_api::Event;
use kepler_catalog::command::Consistency;
use kepler_replication::Handles;
use kepler_store::{ChangeCursor, ChangePage, Store};
use kepler_types::name::Name;
use tokio::sync::broadcast;

use crate::ReadError;
use crate::names::Names;

/// What to read of the feed.
#[derive(Debug)]
pub struct ChangeQuery {
    /// Only names with this prefix.
    pub prefix: String,
    /// Without one, the answer has only the current cursor.
    pub cursor: Option<ChangeCursor>,
    /// The most names.
    pub limit: usize,
}

/// An answer of the feed.
#[derive(Debug)]
pub struct FeedPage {
    /// The changes.
    pub page: ChangePage,
    /// Whether this node had every write that was acknowledged before the request.
    pub consistency: Consistency,
    /// `CHUNK_SIZE_MB`, in bytes.
    pub chunk_size: usize,
}

/// Why the feed was not read.
#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    /// The client has to list again.
    #[error("the cursor has expired, or is from another node or database: get a new one, then list again")]
    CursorGone,
    /// The caller lost its access while it waited.
    #[error("the key was revoked, expired or lost a permission during the request")]
    Revoked,
    /// The catalog could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Reads and trims the feed.
pub struct Feed {
    store: Store,
    names: Arc<Names>,
    events: broadcast::Sender<Event>,
    chunk_size: usize,
}

impl Feed {
    pub fn new(handles: &Handles, names: Arc<Names>, chunk_size: usize) -> Self {
        Self { store: handles.store.clone(), names, events: handles.events.clone(), chunk_size }
    }

    /// The next page of the names that `may_list` accepts. While there are none, it waits until `timeout` ends.
    pub async fn read(
        &self,
        ChangeQuery { prefix, mut cursor, limit }: ChangeQuery,
        may_list: impl Fn(&Name) -> bool + Clone + Send + Sync + 'static,
        timeout: impl Future<Output = ()>,
    ) -> Result<FeedPage, FeedError> {
        let is_wanted = move |name: &Name| name.as_str().starts_with(&prefix) && may_list(name);
        let consistency = self.names.catch_up().await?;
        let (mut timeout, mut may_wait) = (pin!(timeout), cursor.is_some());
        loop {
            // Before the read, so that no write falls between the two.
            let events = self.events.subscribe();
            let page = self.store.catalog().changes(cursor, limit, is_wanted.clone()).await;
            let page = page.map_err(ReadError::from)?.ok_or(FeedError::CursorGone)?;
            if !may_wait || page.more || !page.changes.is_empty() {
                return Ok(FeedPage { page, consistency, chunk_size: self.chunk_size });
            }
            cursor = Some(page.cursor);
            tokio::select! {
                biased;
                () = &mut timeout => may_wait = false,
                () = next_write(events, is_wanted.clone()) => {}
            }
        }
    }

    /// Forgets old changes.
    pub async fn sweep(&self) -> Result<(), ReadError> {
        Ok(self.store.catalog().trim_changes().await?)
    }
}

/// Ends when a wanted name is written, or events were dropped.
async fn next_write(mut events: broadcast::Receiver<Event>, is_wanted: impl Fn(&Name) -> bool) {
    while let Ok(event) = events.recv().await {
        if matches!(&event, Event::Written { name, .. } if is_wanted(name)) {
            return;
        }
    }
}
