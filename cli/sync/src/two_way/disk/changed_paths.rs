//! The paths that may have changed since the last scan. File system events only say where to look.

pub mod watches;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kepler_local::platform::names;
use notify::event::ModifyKind;
use notify::{Event, EventKind, EventKindMask, RecommendedWatcher, Watcher as _};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::watches::Watches;
use crate::focus::Focus;
use crate::two_way::Config;

/// How long events must pause before a scan, so that a save of several steps is seen as one.
const QUIET: Duration = Duration::from_millis(300);

/// The longest wait for such a pause. While a large file is copied into the folder, every save waits this long.
const MAX_DELAY: Duration = Duration::from_secs(1);

#[derive(Default)]
pub struct Hints {
    focus: Mutex<Focus>,
    last_event: Mutex<Option<Instant>>,
    event: Notify,
    pub watches: Watches,
}

/// Ends the watches when it is dropped.
pub struct WatchGuard(Arc<Hints>);

impl Drop for WatchGuard {
    fn drop(&mut self) {
        self.0.watches.stop();
    }
}

impl Hints {
    /// Has the next scan look at `path`. An empty one is the whole folder.
    pub fn add(&self, path: &str) {
        self.focus.lock().add(path);
    }

    /// Like [`Self::add`], and ends [`Self::wait`].
    pub fn add_and_wake(&self, path: &str) {
        self.add(path);
        self.event.notify_one();
    }

    pub fn is_empty(&self) -> bool {
        self.focus.lock().is_empty()
    }

    /// Waits until there is something to scan.
    pub async fn wait(&self) {
        while self.is_empty() {
            self.event.notified().await;
        }
    }

    /// Waits until events have paused.
    pub async fn quiet(&self) {
        let latest = Instant::now() + MAX_DELAY;
        let quiet_at = || self.last_event.lock().map(|at| latest.min(at + QUIET));
        while let Some(at) = quiet_at().filter(|at| *at > Instant::now()) {
            tokio::time::sleep_until(at).await;
        }
    }

    /// What to scan.
    pub fn take(&self) -> Focus {
        std::mem::take(&mut *self.focus.lock())
    }

    /// Has the next scan look at the folders that cannot be watched.
    pub fn poll(&self, root: &Path) {
        self.watches.to_poll(root).iter().for_each(|path| self.add(path));
    }

    /// Collects the events in `root`, and in the folders that scans add, until the result is dropped.
    pub fn follow(self: Arc<Self>, root: &Path, config: Config) -> WatchGuard {
        let following = WatchGuard(self.clone());
        let top = root.to_owned();
        let handle = move |event: notify::Result<Event>| match event {
            Ok(event) if !event.need_rescan() => {
                for path in &event.paths {
                    let path = path.strip_prefix(&top).ok().and_then(names::stored_path).unwrap_or_default();
                    if matches!(event.kind, EventKind::Remove(_) | EventKind::Modify(ModifyKind::Name(_))) {
                        self.watches.forget_below(&format!("{path}/"));
                    }
                    if !(config.excludes(&path) && config.excludes(&format!("{path}/"))) {
                        self.add_event(&path);
                    }
                }
            }
            _ => {
                self.watches.forget_below("");
                self.add_event("");
            }
        };
        let options =
            notify::Config::default().with_follow_symlinks(false).with_event_kinds(EventKindMask::CORE);
        following.0.watches.start(RecommendedWatcher::new(handle, options), root);
        following
    }

    fn add_event(&self, path: &str) {
        *self.last_event.lock() = Some(Instant::now());
        self.add_and_wake(path);
    }
}
