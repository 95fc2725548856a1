//! Answers lookups and listings from the name cache, when the feed confirms it.

use std::time::{Duration, Instant};

use fuser::Errno;
use kepler_local::paths::split;

use super::WriteMode;
use super::drive::Drive;
use super::inode::CACHE_TTL;
use super::store::{FolderPage, StoreItem, UncoveredName};
use super::walks::ReadAhead;

/// An older confirmation is renewed, so that the kernel may keep an answer for at least this long.
const RENEW_AFTER: Duration = CACHE_TTL.checked_div(2).expect("not zero");

impl Drive {
    /// What the cache says about a path, and as of when. `None` if the store must be asked.
    ///
    /// Only with `--write-back` does the cache say that a name is missing, or answer a thread that is not walking.
    pub(super) async fn cached_item(&self, thread: u32, path: &str) -> Option<(Option<StoreItem>, Instant)> {
        let is_relaxed = self.mode == WriteMode::WriteBack;
        let began = self.walks.lock().note_lookup(thread, path, Instant::now());
        let name = self.store.name(path).ok()?;
        let folder = self.store.prefix(split(path).0).ok()?;
        if !self.store.may_cache(&folder) || self.store.strays.is_expected(&name) {
            return None;
        }
        let read = || self.store.names.lock().item(name.as_str());
        if read().is_err() {
            let ahead = self.walks.lock().note_miss(thread, path, Instant::now())?;
            match ahead {
                ReadAhead::Following => self.read_ahead(&self.store.top, name.as_str()).await,
                ReadAhead::Folder if is_relaxed => self.read_ahead(&folder, &folder).await,
                ReadAhead::Folder => {}
            }
        }
        let usable = || read().ok().filter(|item| is_relaxed || item.is_some());
        if usable().is_none() || self.store.own_changes.has_ended_at(name.as_str()) {
            return None;
        }
        let as_of = self.confirm_cache(if is_relaxed { None } else { Some(began?) }).await?;
        Some((usable()?, as_of))
    }

    /// A page of a folder from the cache or else from the store, and the time as of which it is true.
    pub(super) async fn folder_page(
        &self,
        thread: u32,
        path: &str,
        after: Option<&str>,
    ) -> Result<(FolderPage, Instant), Errno> {
        let now = Instant::now();
        let (began, root) = self.walks.lock().note_listing(thread, path, after.is_none(), now);
        let prefix = self.store.prefix(path)?;
        if self.store.may_cache(&prefix) && !self.store.strays.is_expected_within(&prefix) {
            let read = || self.store.names.lock().list(&prefix, after);
            let root = self.store.prefix(&root)?;
            let fill = async {
                if let Err(UncoveredName(start)) = read() {
                    self.read_ahead(&root, &start).await;
                }
            };
            let since = if self.store.own_changes.has_ended_within(&prefix) {
                Some(now)
            } else {
                (self.mode != WriteMode::WriteBack).then_some(began)
            };
            let (as_of, ()) = tokio::join!(self.confirm_cache(since), fill);
            if let Some(as_of) = as_of
                && let Ok(page) = read()
            {
                return Ok((page, as_of));
            }
        }
        let asked = Instant::now();
        Ok((self.store.list(path, after).await?, asked))
    }

    /// The recent time as of which the cache is true, which is not before `since`.
    async fn confirm_cache(&self, since: Option<Instant>) -> Option<Instant> {
        let now = Instant::now();
        // A mount of a past time has no feed, and never changes.
        let Some(feed) = &self.feed else { return Some(now) };
        self.deadlines.check_online().ok()?;
        feed.confirm(self.feed_target(), now.checked_sub(RENEW_AFTER).max(since).unwrap_or(now)).await
    }

    /// Reads a page of all names with a prefix into the cache, from `start` on.
    async fn read_ahead(&self, prefix: &str, start: &str) {
        if self.feed.as_ref().is_none_or(|feed| feed.may_confirm()) {
            self.store.read_ahead(prefix, start).await;
        }
    }
}
