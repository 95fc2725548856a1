//! The paths that may have changed since the last scan. File system events only say where to look.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use kepler_local::platform::names;
use notify::{Event, EventKindMask, RecommendedWatcher, RecursiveMode, Watcher as _};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Config;
use crate::focus::Focus;

/// How long events must pause before a scan, so that a save of several steps is seen as one.
const QUIET: Duration = Duration::from_millis(300);

/// The longest wait for such a pause.
const MAX_DELAY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub struct Hints {
    focus: Mutex<Focus>,
    last_event: Mutex<Option<Instant>>,
    event: Notify,
}

impl Hints {
    /// Has the next scan look at `path`. An empty one is the whole folder.
    pub fn add(&self, path: &str) {
        self.focus.lock().add(path);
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

    /// Collects the events below `root` until the result is dropped.
    pub fn follow(self: Arc<Self>, root: &Path, config: Config) -> notify::Result<RecommendedWatcher> {
        let top = root.to_owned();
        let handle = move |event: notify::Result<Event>| match event {
            Ok(event) if !event.need_rescan() => {
                for path in &event.paths {
                    let path = path.strip_prefix(&top).ok().and_then(names::stored_path).unwrap_or_default();
                    if !(config.excludes(&path) && config.excludes(&format!("{path}/"))) {
                        self.add_event(&path);
                    }
                }
            }
            _ => self.add_event(""),
        };
        let options =
            notify::Config::default().with_follow_symlinks(false).with_event_kinds(EventKindMask::CORE);
        let mut watcher = RecommendedWatcher::new(handle, options)?;
        watcher.watch(root, RecursiveMode::Recursive)?;
        Ok(watcher)
    }

    fn add_event(&self, path: &str) {
        *self.last_event.lock() = Some(Instant::now());
        self.add(path);
        self.event.notify_one();
    }
}
