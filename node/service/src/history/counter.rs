//! Counts the history in the folders with quotas: after changes, and at once when a write depends on the count.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_catalog::seen::Seen;
use kepler_records::history::{schedule, space};
use kepler_types::name::Name;
use kepler_types::time::Instant;

use super::{Base, CHECK_EVERY, History, OVERDUE_AFTER};
use crate::WriteError;
use crate::admission::Recount;
use crate::chores::step_after;

/// History is counted again after this time even if nothing was written, because minimums and retentions end.
const RECOUNT_EVERY: Duration = Duration::from_secs(3_600);

/// A write does not wait for a count that could begin only after this time.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// The periodic count, which also sets the metrics of history.
pub struct Counter {
    base: Base,
    history: Arc<History>,
    /// What the node had seen before the last count, and the folders that had quotas.
    basis: Option<(Seen, Vec<Name>)>,
    at: Instant,
    pause: Duration,
}

impl Counter {
    pub fn new(base: Base, history: Arc<History>) -> Self {
        Self { base, history, basis: None, at: Instant::ZERO, pause: Duration::ZERO }
    }

    async fn count_if_due(&mut self) -> Result<(), WriteError> {
        let store = &self.base.handles.store;
        let waited = store.now().since(self.at);
        if waited < self.pause || !store.quotas().any() {
            return Ok(());
        }
        let basis = Some((store.catalog().seen().await?, store.quotas().before_count().await?.folders()));
        if basis != self.basis || waited >= RECOUNT_EVERY {
            let at = store.now();
            self.pause = schedule::pause(count(&self.base, |_| true).await?);
            self.basis = basis;
            self.at = at;
        }
        Ok(())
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
        let counted = self.count_if_due().await;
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
    base: Base,
    requests: Vec<Recount>,
    rest_until: Instant,
}

impl Recounter {
    pub const fn new(base: Base) -> Self {
        Self { base, requests: Vec::new(), rest_until: Instant::ZERO }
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
        let rest = self.rest_until.since(store.now());
        if requests.is_empty() || rest > LONGEST_WAIT {
            return Ok(Step::Skipped);
        }
        tokio::time::sleep(rest).await;
        requests.extend(self.base.admission.more_recounts().await);
        let folders: BTreeSet<&Name> = requests.iter().flat_map(|request| &request.folders).collect();
        let counted = count(&self.base, |folder| folders.contains(folder)).await;
        step_after(counted.map(|examined| self.rest_until = store.now() + schedule::rest(examined)))
    }

    async fn wait(&mut self) {
        self.requests = self.base.admission.recounts().await;
    }
}

/// Counts some folders, and returns how many versions that has read.
async fn count(base: &Base, is_meant: impl Fn(&Name) -> bool) -> Result<u64, WriteError> {
    let quotas = base.handles.store.quotas();
    let before = quotas.before_count().await?;
    let folders = before.folders().into_iter().filter(is_meant).collect();
    let counted = base.procedures.run(space::count(folders, wall_clock()), None).await?;
    quotas.set_history(&before, counted.folders);
    Ok(counted.examined)
}
