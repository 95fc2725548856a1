//! Whether the node is idle, so that periodic work can run less often and the processor can sleep.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

/// A node is idle once its database has not changed for this long.
const IDLE_AFTER: Duration = Duration::from_secs(30);

/// How often periodic work runs on an idle node.
const IDLE_PAUSE: Duration = Duration::from_secs(15);

/// When the database last changed; clones share it.
#[derive(Clone, Debug)]
pub struct Activity(Arc<watch::Sender<Instant>>);

impl Default for Activity {
    fn default() -> Self {
        Self(Arc::new(watch::Sender::new(Instant::now())))
    }
}

impl Activity {
    /// Notes a change, which ends the idle state.
    pub(crate) fn note(&self) {
        self.0.send_replace(Instant::now());
    }

    /// Whether the database has not changed for a while.
    pub fn is_idle(&self) -> bool {
        self.0.borrow().elapsed() >= IDLE_AFTER
    }

    /// Waits between two rounds of periodic work: for `pause`, or on an idle node until the database changes, but at most
    /// 15 s.
    pub async fn pause(&self, pause: Duration) {
        let now = Instant::now();
        let mut changes = self.0.subscribe();
        let idle_for = now.saturating_duration_since(*changes.borrow());
        if idle_for < IDLE_AFTER {
            return sleep(pause).await;
        }
        // All waiters count from the last change, so that they wake together.
        let past = Duration::from_millis((idle_for.as_millis() % IDLE_PAUSE.as_millis()) as u64);
        let _ = tokio::time::timeout_at(now + IDLE_PAUSE - past, changes.changed()).await;
        sleep_until(now + pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_an_idle_node_waits_longer_and_only_until_a_change() {
        let (activity, pause) = (Activity::default(), Duration::from_millis(1));
        let ends = async |within| tokio::time::timeout(within, activity.pause(pause)).await.is_ok();
        assert!(ends(IDLE_PAUSE / 2).await);
        activity.0.send_replace(Instant::now() - IDLE_AFTER);
        assert!(!ends(50 * pause).await);
        let change = async {
            sleep(pause).await;
            activity.note();
        };
        assert!(tokio::join!(ends(IDLE_PAUSE / 2), change).0);
    }
}
