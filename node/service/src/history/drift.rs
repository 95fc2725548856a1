//! The indexes of history follow changes, so they can drift. This reports what their checks have corrected.

use std::time::Duration;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_records::history::agenda::Agenda;
use kepler_replication::Handles;
use kepler_types::name::Name;
use tracing::warn;

/// The pace of the check of the trash, which makes 200,000 names a week.
const CHECK_EVERY: Duration = Duration::from_secs(300);
const NAMES_AT_ONCE: usize = 100;

/// Tells an agenda of the names that have changed. With `None`, any may have.
pub fn update(handles: &Handles, index: &str, agenda: &mut Agenda, changed: Option<Vec<Name>>) {
    match changed {
        Some(names) => report(handles, index, agenda.handle_changes(handles.store.now(), &names) as u64),
        None => *agenda = Agenda::default(),
    }
}

fn report(handles: &Handles, index: &str, corrections: u64) {
    if corrections > 0 {
        warn!(index, corrections, "corrected an index of history that did not match the versions");
        handles.metrics.history.corrections.inc_by(corrections);
    }
}

/// Checks the index of the trash.
pub struct TrashCheck {
    handles: Handles,
}

impl TrashCheck {
    pub const fn new(handles: Handles) -> Self {
        Self { handles }
    }
}

impl Worker for TrashCheck {
    fn spec(&self) -> Spec {
        Spec::new("trash-check", "checks the index of deleted files").wait_first()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let corrections = self.handles.store.catalog().check_trash(NAMES_AT_ONCE).await?;
        report(&self.handles, "trash", corrections);
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(CHECK_EVERY).await;
    }
}
