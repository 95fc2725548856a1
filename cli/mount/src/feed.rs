//! Follows the store's change feed, to update the [times of folders](super::folder_times) that other clients change.
//!
//! No call waits for it, and nothing else relies on it.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use kepler_local::paths::split;
use kepler_protocol::api::ChangedName;
use kepler_requests::{Client, ErrorExt as _};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Options;
use super::drive::Drive;
use super::folder_times::FolderTimes;
use super::state;

/// The delay between requests, which limits their rate on a busy store.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// How long the start and the end of a mount wait for the feed.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

/// A cursor is refused while its node restarts. After this time it is dropped, and all folders count as changed.
const CURSOR_TIMEOUT: Duration = Duration::from_secs(120);

const SAVE_EVERY: Duration = Duration::from_secs(60);

/// The checkpoint for the next mount. After a crash, the changes since the checkpoint are read again.
#[derive(Serialize, Deserialize)]
struct SavedFeed {
    top: String,
    cursor: Option<String>,
    scope: Option<String>,
    times: FolderTimes,
}

#[derive(Default)]
struct FeedPosition {
    cursor: Option<String>,
    /// The digest of what the key may list. The feed does not report names that enter or leave it.
    scope: Option<String>,
    /// Whether this mount got the cursor from a node. A saved cursor is dropped at the first refusal, because short-lived
    /// mounts would never reach the timeout.
    is_confirmed: bool,
    refused_since: Option<Instant>,
}

impl FeedPosition {
    /// Records that a node refused the cursor. Returns whether it was dropped.
    fn note_refusal(&mut self, now: Instant) -> bool {
        let since = *self.refused_since.get_or_insert(now);
        if self.is_confirmed && now.duration_since(since) < CURSOR_TIMEOUT {
            return false;
        }
        self.cursor.take().is_some()
    }

    /// Moves to the end of a page. Returns whether the page continues the last one, so that no change was missed.
    fn advance(&mut self, cursor: String, scope: Option<String>) -> bool {
        let continues = self.cursor.is_some() && self.scope == scope;
        *self = Self { cursor: Some(cursor), scope, is_confirmed: true, refused_since: None };
        continues
    }
}

pub struct Feed {
    drive: Arc<Drive>,
    client: Client,
    file: PathBuf,
    position: FeedPosition,
    /// Whether no program has seen a time at this mount point yet.
    is_first_request: bool,
    saved_at: Instant,
    has_unsaved_changes: bool,
}

impl Feed {
    /// Continues where the last mount of this folder ended, and gives `drive` its times.
    pub fn resume(drive: Arc<Drive>, client: Client, options: &Options) -> Self {
        let file = options.state.join("folder-times.json");
        let saved = state::load::<SavedFeed>(&file).ok().flatten();
        let saved = saved.filter(|saved| saved.top == drive.store.top);
        let is_first_request = saved.is_none() && !options.is_offline;
        let (position, times) = match saved {
            Some(SavedFeed { cursor, scope, times, .. }) => {
                (FeedPosition { cursor, scope, ..FeedPosition::default() }, times)
            }
            None => (FeedPosition::default(), FolderTimes::new(SystemTime::now())),
        };
        drive.tree.lock().set_folder_times(times);
        Self {
            drive,
            client: detached(client),
            file,
            position,
            is_first_request,
            saved_at: Instant::now(),
            has_unsaved_changes: false,
        }
    }

    /// Goes on with a new login.
    pub fn replace_client(&mut self, client: Client) {
        self.client = detached(client);
    }

    /// Reads the changes that are waiting, if a node answers soon, and saves the times.
    pub async fn catch_up(&mut self) {
        let read_all = async { while self.read_page(false).await.is_ok_and(|has_more| has_more) {} };
        let _ = timeout(CATCH_UP_WITHIN, read_all).await;
        self.save();
    }

    /// Reads changes as they happen, for ever.
    pub async fn follow(&mut self) {
        let mut may_wait = true;
        loop {
            let read = self.read_page(may_wait).await;
            // The node may have refused only the long poll, so retry without waiting.
            may_wait = read.is_ok();
            if self.has_unsaved_changes && self.saved_at.elapsed() >= SAVE_EVERY {
                self.save();
            }
            match read {
                Ok(true) => {}
                Ok(false) => tokio::time::sleep(PAUSE).await,
                Err(_) => tokio::time::sleep(PAUSE_AFTER_FAILURE).await,
            }
        }
    }

    /// Returns whether more changes are waiting.
    async fn read_page(&mut self, may_wait: bool) -> Result<bool> {
        let store = &self.drive.store;
        let asked = Instant::now();
        let is_first_request = std::mem::take(&mut self.is_first_request);
        let cursor = self.position.cursor.as_deref();
        let answer = match self.client.sync_changes(&store.top, cursor, may_wait, None).await {
            Ok(answer) => answer,
            Err(error) => {
                let gives_up = error.status() == Some(410) && self.position.note_refusal(asked);
                return if gives_up { Ok(true) } else { Err(error) };
            }
        };
        let page = answer.page;
        let continues = self.position.advance(page.cursor, answer.scope);
        if !continues && !is_first_request {
            self.drive.tree.lock().note_missed_changes(SystemTime::now());
        }
        let foreign = page.changes.iter().filter(|change| !store.own_changes.has(change));
        for (path, at) in changed_folders(&store.top, foreign) {
            self.drive.tree.lock().note_foreign_change(path, at);
        }
        if !page.more {
            store.own_changes.forget_before(asked);
        }
        self.has_unsaved_changes |= !continues || !page.changes.is_empty();
        Ok(page.more)
    }

    fn save(&mut self) {
        let times = self.drive.tree.lock().folder_times().clone();
        let saved = SavedFeed {
            top: self.drive.store.top.clone(),
            cursor: self.position.cursor.clone(),
            scope: self.position.scope.clone(),
            times,
        };
        self.has_unsaved_changes = state::save(&self.file, &saved).is_err();
        self.saved_at = Instant::now();
    }
}

/// A failed long poll must not make the programs' requests fail over to another node.
fn detached(mut client: Client) -> Client {
    client.nodes = client.nodes.detached();
    client
}

/// All ancestors of the changed names, each with the time of its latest change. Parents are not enough, because the feed
/// does not report which folders appeared or vanished with a name.
fn changed_folders<'a>(
    top: &str,
    changes: impl Iterator<Item = &'a ChangedName>,
) -> BTreeMap<&'a str, SystemTime> {
    let mut folders = BTreeMap::new();
    for change in changes {
        let at = change.created_at.map_or_else(SystemTime::now, SystemTime::from);
        let mut path = change.name.as_str().strip_prefix(top).unwrap_or_default().trim_end_matches('/');
        while !path.is_empty() {
            path = split(path).0;
            let latest = folders.entry(path).or_insert(at);
            *latest = at.max(*latest);
        }
    }
    folders
}

#[cfg(test)]
mod tests {
    use super::*;

    fn saved() -> FeedPosition {
        FeedPosition { cursor: Some("1".to_owned()), ..FeedPosition::default() }
    }

    #[test]
    fn a_refused_cursor_is_given_up_at_once_only_if_it_was_saved() {
        let now = Instant::now();
        let mut position = saved();
        assert!(position.note_refusal(now));
        assert!(!position.advance("2".to_owned(), None), "changes were missed");
        assert!(!position.note_refusal(now));
        assert!(position.note_refusal(now + CURSOR_TIMEOUT));
    }

    #[test]
    fn changes_are_missed_without_a_cursor_and_when_the_scope_changes() {
        assert!(!FeedPosition::default().advance("1".to_owned(), None));
        let mut position = saved();
        assert!(position.advance("2".to_owned(), None));
        assert!(!position.advance("3".to_owned(), Some("wider".to_owned())));
        assert!(position.advance("4".to_owned(), Some("wider".to_owned())));
    }
}
