//! Counts the history in the folders with quotas: after changes, and at once when a write depends on the count.

use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_records::history::schedule::Effort;
use kepler_records::history::space::{self, HistoryUsage};
use kepler_types::time::Instant;
use tokio::sync::Mutex;

use super::{CHECK_EVERY, History, OVERDUE_AFTER, drift};
use crate::WriteError;
use crate::common::steps::step_after;
use crate::storage::Storage;
use crate::storage::admission::Recount;

/// With more changed names than this, everything is counted again.
const MAX_CHANGED: usize = 65_536;

/// A write does not wait for a count that could begin only after this time.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// The last count, which both workers bring up to date.
#[derive(Default)]
pub struct RunningCount {
    counted: HistoryUsage,
    /// Up to where the changed names are known to the agenda.
    position: u64,
    effort: Effort,
    not_before: Instant,
}

impl RunningCount {
    async fn refresh(&mut self, base: &Storage) -> Result<(), WriteError> {
        let store = &base.handles.store;
        if !store.quotas().any() {
            self.counted = HistoryUsage::default();
            return Ok(());
        }
        let before = store.quotas().before_count().await?;
        let mut position = self.position;
        let changed = match store.meters().touched.since(&mut position) {
            Some(names) => store.catalog().with_former_names(names, MAX_CHANGED).await?,
            None => None,
        };
        drift::update(&base.handles, "quotas", &mut self.counted.agenda, changed);
        self.position = position;

        let now = wall_clock();
        let folders = before.folders();
        let is_due = self.counted.next_due.is_some_and(|due| due <= now);
        if is_due || self.counted.agenda.has_changes() || !self.counted.folders.keys().eq(&folders) {
            if store.now() < self.not_before {
                return Ok(());
            }
            self.counted =
                base.procedures.run(space::count(self.counted.agenda.clone(), folders, now), None).await?;
            base.admission.set_busy_files(std::mem::take(&mut self.counted.busy_files));
            self.not_before = self.effort.spend(store.now(), self.counted.examined);
        }
        store.quotas().set_history(&before, self.counted.folders.clone());
        Ok(())
    }
}

/// The periodic count, which also sets the metrics of history.
pub struct Counter {
    base: Storage,
    history: Arc<History>,
    count: Arc<Mutex<RunningCount>>,
}

impl Counter {
    pub const fn new(base: Storage, history: Arc<History>, count: Arc<Mutex<RunningCount>>) -> Self {
        Self { base, history, count }
    }

    async fn set_metrics(&self) -> Result<(), WriteError> {
        if let Some(status) = self.history.status().await? {
            let reach_secs = wall_clock().0.saturating_sub(status.reaches_back_to.0) / 1_000;
            self.base.handles.metrics.history.set(status.versions, status.bytes, reach_secs);
        }
        Ok(())
    }
}

impl Worker for Counter {
    fn spec(&self) -> Spec {
        Spec::new("history-count", "counts the history under quotas")
            .overdue_after(OVERDUE_AFTER)
            .wait_first()
    }

    fn is_ready(&self) -> bool {
        self.base.handles.roster_status.borrow().standing().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        if !self.base.past.is_on().await? {
            return Ok(Step::Skipped);
        }
        let counted = self.count.lock().await.refresh(&self.base).await;
        step_after(counted.and(self.set_metrics().await))
    }

    async fn wait(&mut self) {
        self.base.handles.store.activity().pause(CHECK_EVERY).await;
    }
}

/// Serves the writes that wait for a count. It rests after each, so refused writes cannot keep the node busy.
///
/// A failed count is not retried: its writes are decided by the last one, and the [`Counter`] meets the same fault.
pub struct Recounter {
    base: Storage,
    requests: Vec<Recount>,
    count: Arc<Mutex<RunningCount>>,
}

impl Recounter {
    pub const fn new(base: Storage, count: Arc<Mutex<RunningCount>>) -> Self {
        Self { base, requests: Vec::new(), count }
    }
}

impl Worker for Recounter {
    fn spec(&self) -> Spec {
        Spec::new("history-recount", "counts history for a write that waits").overdue_after(OVERDUE_AFTER)
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        // Dropping a request lets its write continue.
        let mut requests = std::mem::take(&mut self.requests);
        let store = &self.base.handles.store;
        let mut count = self.count.lock().await;
        let rest = count.not_before.since(store.now());
        if requests.is_empty() || rest > LONGEST_WAIT {
            return Ok(Step::Skipped);
        }
        tokio::time::sleep(rest).await;
        requests.extend(self.base.admission.more_recounts().await);
        step_after(count.refresh(&self.base).await)
    }

    async fn wait(&mut self) {
        self.requests = self.base.admission.recounts().await;
    }
}
