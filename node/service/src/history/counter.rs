//! Counts the history in the folders with quotas: after changes, and at once when a write depends on the count.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_base::clock::wall_clock;
use kepler_catalog::seen::Seen;
use kepler_records::history::{schedule, space};
use kepler_types::name::Name;
use kepler_types::time::Instant;
use tracing::debug;

use super::Base;
use crate::WriteError;

/// History is counted again after this time even if nothing was written, because minimums and retentions end.
const RECOUNT_EVERY: Duration = Duration::from_secs(3_600);

/// A write does not wait for a count that could begin only after this time.
const LONGEST_WAIT: Duration = Duration::from_secs(2);

/// The periodic count.
#[derive(Default)]
pub struct Counter {
    /// What the node had seen before the last count, and the folders that had quotas.
    basis: Option<(Seen, Vec<Name>)>,
    at: Instant,
    pause: Duration,
}

impl Counter {
    pub async fn count_if_due(&mut self, base: &Base) -> Result<(), WriteError> {
        let store = &base.handles.store;
        let waited = store.now().since(self.at);
        if waited < self.pause || !store.quotas().any() {
            return Ok(());
        }
        let basis = Some((store.catalog().seen().await?, store.quotas().before_count().await?.folders()));
        if basis != self.basis || waited >= RECOUNT_EVERY {
            let at = store.now();
            *self = Self { basis, at, pause: schedule::pause(count(base, |_| true).await?) };
        }
        Ok(())
    }
}

/// Serves the writes that wait for a count. It rests after each, so refused writes cannot keep the node busy.
pub async fn count_on_request(base: &Base) {
    let (store, mut rest_until) = (&base.handles.store, Instant::ZERO);
    loop {
        let mut requests = base.admission.recounts().await;
        let rest = rest_until.since(store.now());
        if rest > LONGEST_WAIT {
            continue;
        }
        tokio::time::sleep(rest).await;
        requests.extend(base.admission.more_recounts().await);
        let folders: BTreeSet<&Name> = requests.iter().flat_map(|request| &request.folders).collect();
        match count(base, |folder| folders.contains(folder)).await {
            Ok(examined) => rest_until = store.now() + schedule::rest(examined),
            Err(error) => debug!(%error, "a write was decided by the last count of history"),
        }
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
