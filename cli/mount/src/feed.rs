//! Follows the store's change feed. It keeps the name cache current, and updates the [times of folders](super::folder_times)
//! that other clients change.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use anyhow::Result;
use kepler_local::paths::split;
use kepler_protocol::api::ChangedName;
use kepler_requests::{Client, ErrorExt as _};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Options;
use super::folder_times::FolderTimes;
use super::inode::CACHE_TTL;
use super::state;
use super::store::{Entry, NameCache, Store};
use super::tree::Tree;

/// The delay between requests, which limits their rate on a busy store.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(5);

/// After the feed has failed to confirm the name cache, calls ask the store for this long.
const CONFIRM_AGAIN_AFTER: Duration = Duration::from_secs(2);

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

struct FeedProgress {
    position: FeedPosition,
    /// Whether no program has seen a time at this mount point yet.
    is_first_request: bool,
    /// Every change that was acknowledged before this time has been applied.
    complete_until: Option<Instant>,
    /// When a call last waited for the feed in vain.
    failed_at: Option<Instant>,
    saved_at: Instant,
    has_unsaved_changes: bool,
}

/// What the feed keeps current.
#[derive(Clone, Copy)]
pub struct FeedTarget<'a> {
    pub store: &'a Store,
    pub tree: &'a Mutex<Tree>,
}

/// A long poll and the calls that need a confirmation share one cursor.
pub struct Feed {
    file: PathBuf,
    progress: Mutex<FeedProgress>,
    /// Held during a call's request, so that other calls can use its answer.
    confirming: tokio::sync::Mutex<()>,
}

impl Feed {
    /// Continues where the last mount of this folder ended. Also returns that mount's folder times.
    pub fn resume(options: &Options) -> (Self, FolderTimes) {
        let file = options.state.join("folder-times.json");
        let saved = state::load::<SavedFeed>(&file).ok().flatten();
        let saved = saved.filter(|saved| saved.top == options.top);
        let is_first_request = saved.is_none() && !options.is_offline;
        let (position, times) = match saved {
            Some(SavedFeed { cursor, scope, times, .. }) => {
                (FeedPosition { cursor, scope, ..FeedPosition::default() }, times)
            }
            None => (FeedPosition::default(), FolderTimes::new(SystemTime::now())),
        };
        let progress = FeedProgress {
            position,
            is_first_request,
            complete_until: None,
            failed_at: None,
            saved_at: Instant::now(),
            has_unsaved_changes: false,
        };
        (Self { file, progress: progress.into(), confirming: ().into() }, times)
    }

    /// Reads the changes that are waiting, if a node answers soon, and saves the times.
    pub async fn catch_up(&self, target: FeedTarget<'_>, client: &Client) {
        self.read_waiting(target, client, CATCH_UP_WITHIN).await;
        self.save(target);
    }

    /// Reads changes as they happen, for ever.
    pub async fn follow(&self, target: FeedTarget<'_>, client: &Client) {
        let mut may_wait = true;
        loop {
            let read = self.read_page(target, client, may_wait).await;
            // The node may have refused only the long poll, so retry without waiting.
            may_wait = read.is_ok();
            let must_save = {
                let progress = self.progress.lock();
                progress.has_unsaved_changes && progress.saved_at.elapsed() >= SAVE_EVERY
            };
            if must_save {
                self.save(target);
            }
            match read {
                Ok(true) => {}
                Ok(false) => tokio::time::sleep(PAUSE).await,
                Err(_) => tokio::time::sleep(PAUSE_AFTER_FAILURE).await,
            }
        }
    }

    /// Applies every change that was acknowledged before `since`. Returns the time until which all are applied, or `None` if no
    /// majority has confirmed that within the last second.
    pub async fn confirm(&self, target: FeedTarget<'_>, since: Instant) -> Option<Instant> {
        let confirmed = || {
            self.progress.lock().complete_until.filter(|until| *until >= since && until.elapsed() < CACHE_TTL)
        };
        if let Some(until) = confirmed() {
            return Some(until);
        }
        let _turn = self.confirming.lock().await;
        if confirmed().is_none() && self.may_confirm() {
            self.read_waiting(target, &target.store.client.get(), CACHE_TTL).await;
            let has_failed = confirmed().is_none();
            self.progress.lock().failed_at = has_failed.then(Instant::now);
        }
        confirmed()
    }

    /// False for a while after [`Self::confirm`] has failed.
    pub fn may_confirm(&self) -> bool {
        self.progress.lock().failed_at.is_none_or(|at| at.elapsed() >= CONFIRM_AGAIN_AFTER)
    }

    /// Reads pages until none is waiting, one fails, or the time is up.
    async fn read_waiting(&self, target: FeedTarget<'_>, client: &Client, within: Duration) {
        let read_all =
            async { while self.read_page(target, client, false).await.is_ok_and(|has_more| has_more) {} };
        let _ = timeout(within, read_all).await;
    }

    /// Returns whether more changes may be waiting.
    async fn read_page(&self, target: FeedTarget<'_>, client: &Client, may_wait: bool) -> Result<bool> {
        let store = target.store;
        let asked = Instant::now();
        let (cursor, is_first_request) = {
            let mut progress = self.progress.lock();
            (progress.position.cursor.clone(), std::mem::take(&mut progress.is_first_request))
        };
        let answer = client.sync_changes(&store.top, cursor.as_deref(), may_wait, None).await;
        let mut progress = self.progress.lock();
        if progress.position.cursor != cursor {
            // Another request has overtaken this one.
            return Ok(!may_wait);
        }
        let answer = match answer {
            Ok(answer) => answer,
            Err(error) => {
                let gives_up = error.status() == Some(410) && progress.position.note_refusal(asked);
                return if gives_up { Ok(true) } else { Err(error) };
            }
        };
        let page = answer.page;
        let continues = progress.position.advance(page.cursor, answer.scope);
        if !continues {
            *store.names.lock() = NameCache::new(Instant::now());
        }
        if !continues && !is_first_request {
            target.tree.lock().note_missed_changes(SystemTime::now());
        }
        let changes = page
            .changes
            .iter()
            .map(|change| (change.name.to_string(), shared_entry(target, change)))
            .collect();
        store.names.lock().apply(changes, Instant::now());
        let foreign = page.changes.iter().filter(|change| !store.own_changes.has(change));
        for (path, at) in changed_folders(&store.top, foreign) {
            target.tree.lock().note_foreign_change(path, at);
        }
        if !page.more && answer.has_majority {
            store.own_changes.forget_before(asked);
            progress.complete_until = progress.complete_until.max(Some(asked));
        }
        progress.has_unsaved_changes |= !continues || !page.changes.is_empty();
        Ok(page.more)
    }

    fn save(&self, target: FeedTarget<'_>) {
        let saved = {
            let mut progress = self.progress.lock();
            progress.has_unsaved_changes = false;
            progress.saved_at = Instant::now();
            let FeedPosition { cursor, scope, .. } = &progress.position;
            let times = target.tree.lock().folder_times().clone();
            SavedFeed { top: target.store.top.clone(), cursor: cursor.clone(), scope: scope.clone(), times }
        };
        if state::save(&self.file, &saved).is_err() {
            self.progress.lock().has_unsaved_changes = true;
        }
    }
}

/// The entry of a change. For this mount's own write the inode has an equal one, and sharing that halves their memory.
fn shared_entry(target: FeedTarget<'_>, change: &ChangedName) -> Option<Entry> {
    let file = change.file.as_ref()?;
    let path = file.name.as_str().strip_prefix(&target.store.top).unwrap_or_default();
    let known = target.tree.lock().base(path.trim_end_matches('/'));
    Some(known.filter(|known| **known == *file).unwrap_or_else(|| Arc::new(file.clone())))
}

/// A failed long poll must not make the programs' requests fail over to another node.
pub fn detached(mut client: Client) -> Client {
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
