//! Keeps a recent [comparison](kepler_records::clocks) of this node's clock with those of the other members.

use std::sync::Arc;

use kepler_base::clock::wall_clock;
use kepler_records::clocks::ClockComparison;
use kepler_store::Store;
use kepler_types::time::UnixMillis;
use parking_lot::Mutex;

use crate::storage::{Members, Names};

pub(crate) struct MemberClocks {
    store: Store,
    names: Arc<Names>,
    members: Arc<Members>,
    /// `None` until a majority has answered.
    latest: Mutex<Option<ClockComparison>>,
}

impl MemberClocks {
    pub fn new(store: Store, names: Arc<Names>, members: Arc<Members>) -> Self {
        Self { store, names, members, latest: Mutex::default() }
    }

    /// Whether the latest comparison found this node's clock wrong.
    pub fn is_own_wrong(&self) -> bool {
        self.latest().is_some_and(ClockComparison::is_outvoted)
    }

    /// The time by which locks expire. It asks the members only after a start or a jump.
    pub async fn time(&self) -> UnixMillis {
        if self.latest().is_none_or(|latest| latest.has_jumped(self.store.now(), wall_clock())) {
            self.compare().await;
        }
        self.latest().map_or_else(wall_clock, |latest| latest.time(self.store.now(), wall_clock()))
    }

    /// Compares the clocks if that is due.
    pub async fn refresh(&self) {
        if self.latest().is_none_or(|latest| latest.is_outdated(self.store.now(), wall_clock())) {
            self.compare().await;
        }
    }

    fn latest(&self) -> Option<ClockComparison> {
        *self.latest.lock()
    }

    async fn compare(&self) {
        // Read first, so that a jump while the members answer outdates the result.
        let at = self.store.now();
        let own = wall_clock();
        let clocks = self.members.clocks(self.names.voters()).await;
        if let Some(comparison) = ClockComparison::new(at, own, &clocks) {
            *self.latest.lock() = Some(comparison);
        }
    }
}
