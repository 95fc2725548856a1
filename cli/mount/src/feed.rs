//! Follows the store's change feed, to move the [times of folders](super::folder_times) in which others change names.
//!
//! No call waits for it, and nothing else relies on it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use kepler_local::paths::split;
use kepler_protocol::api::ChangedName;
use kepler_requests::{Client, ErrorExt as _};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::drive::Drive;
use super::folder_times::FolderTimes;
use super::state;

/// Between two requests, so that a busy store costs few.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// How long the start and the end of a mount wait for the feed.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

/// A cursor is refused while its node restarts. After this time it is given up, and all folders count as changed.
const CURSOR_PATIENCE: Duration = Duration::from_secs(120);

const SAVE_EVERY: Duration = Duration::from_secs(60);

/// What the next mount continues from. After a crash, it reads the later changes again.
#[derive(Serialize, Deserialize)]
struct SavedFeed {
    top: String,
    cursor: Option<String>,
    times: FolderTimes,
}

/// A mount's position in the feed.
pub struct Feed {
    drive: Arc<Drive>,
    client: Client,
    file: PathBuf,
    cursor: Option<String>,
    refused_since: Option<Instant>,
    saved_at: Instant,
    has_unsaved_changes: bool,
}

impl Feed {
    /// Continues where the last mount of this folder ended, and gives `drive` its times.
    pub fn resume(drive: Arc<Drive>, mut client: Client, state: &Path) -> Self {
        // A wait that fails must not turn the programs' requests to another node.
        client.nodes = client.nodes.detached();
        let file = state.join("folder-times.json");
        let saved = state::load::<SavedFeed>(&file).ok().flatten();
        let (cursor, times) = match saved {
            Some(saved) if saved.top == drive.store.top => (saved.cursor, saved.times),
            _ => (None, FolderTimes::new(SystemTime::now())),
        };
        drive.tree.lock().set_folder_times(times);
        Self {
            drive,
            client,
            file,
            cursor,
            refused_since: None,
            saved_at: Instant::now(),
            has_unsaved_changes: false,
        }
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
            // The node may have refused only to let the request wait.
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
        let gives_up = self.refused_since.is_some_and(|since| since.elapsed() >= CURSOR_PATIENCE);
        let cursor = if gives_up { None } else { self.cursor.as_deref() };
        let page = match self.client.changes(&store.top, cursor, may_wait).await {
            Ok((page, _)) => page,
            Err(error) => {
                if error.status() == Some(410) {
                    self.refused_since.get_or_insert(asked);
                }
                return Err(error);
            }
        };
        if gives_up {
            self.drive.tree.lock().note_missed_changes(SystemTime::now());
        }
        let foreign = page.changes.iter().filter(|change| !store.own_changes.has(change));
        for (path, at) in changed_folders(&store.top, foreign) {
            self.drive.tree.lock().note_foreign_change(path, at);
        }
        if !page.more {
            store.own_changes.forget_before(asked);
        }
        self.has_unsaved_changes |= gives_up || !page.changes.is_empty();
        self.refused_since = None;
        self.cursor = Some(page.cursor);
        Ok(page.more)
    }

    fn save(&mut self) {
        let times = self.drive.tree.lock().folder_times().clone();
        let saved = SavedFeed { top: self.drive.store.top.clone(), cursor: self.cursor.clone(), times };
        self.has_unsaved_changes = state::save(&self.file, &saved).is_err();
        self.saved_at = Instant::now();
    }
}

/// The folders above the changed names, with the time of the latest change. It is all of them, because the feed does not say
/// which folders came or went with a name.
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
