//! Estimates the space that history takes in the whole store, from this node's share of it.

use std::sync::Arc;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_catalog::roster::fitting;
use kepler_chunks::compression::StoredSize;
use kepler_types::time::Instant;

use super::{CHECK_EVERY, History, OVERDUE_AFTER};
use crate::storage::Storage;

/// A count reads all of the node's pieces. The rest after it is so many times as long.
const REST_FACTOR: u32 = 100;

/// Counts again when the history or the pieces have changed.
pub(super) struct SizeEstimator {
    base: Storage,
    history: Arc<History>,
    /// The past versions, their sizes and the bytes of the pieces at the last count.
    counted: Option<[u64; 3]>,
    not_before: Instant,
}

impl SizeEstimator {
    pub const fn new(base: Storage, history: Arc<History>) -> Self {
        Self { base, history, counted: None, not_before: Instant::ZERO }
    }

    /// The bytes that this node stores of each byte of a file; `None` if it stores none.
    fn own_share(&self) -> Option<f64> {
        let handles = &self.base.handles;
        let roster = handles.roster_status.borrow().roster().cloned()?;
        fitting::shares(&roster).remove(&handles.me).filter(|share| *share > 0.0)
    }
}

impl Worker for SizeEstimator {
    fn spec(&self) -> Spec {
        Spec::new("history-size", "estimates the space that history takes")
            .overdue_after(OVERDUE_AFTER)
            .wait_first()
    }

    fn is_ready(&self) -> bool {
        self.base.handles.roster_status.borrow().standing().is_ok()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let store = &self.base.handles.store;
        let began = store.now();
        if began < self.not_before {
            return Ok(Step::Skipped);
        }
        let past = self.base.past.usage("").await?;
        let stored = if past.bytes > 0 { store.space().usage().await?.bytes } else { 0 };
        let state = Some([past.records, past.bytes, stored]);
        if state == self.counted {
            return Ok(Step::Skipped);
        }
        let own =
            if past.bytes > 0 { store.holdings().bytes_only_of_past().await? } else { StoredSize::default() };
        *self.history.own_size.lock() = own;
        *self.history.estimated_bytes.lock() =
            self.own_share().map(|share| (own.on_disk as f64 / share) as u64);
        self.counted = state;
        self.not_before = store.now() + store.now().since(began) * REST_FACTOR;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.base.handles.store.activity().pause(CHECK_EVERY).await;
    }
}
