//! Finds shards that are wrong under a valid checksum, which a node's own scrub cannot.
//!
//! One member compares the shards of all members whenever its own scrub has ended.

use std::time::Duration;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_types::name::Name;
use kepler_types::time::UnixMillis;

use super::verify::Verifier;
use crate::storage::inspection::StorageLayout;

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// A comparison reads all data of the cluster, and rests for most of the time.
const OVERDUE_AFTER: Duration = Duration::from_secs(30 * 86_400);

pub(super) struct ShardCheck {
    verifier: Verifier,
    /// When the last scrub ended that needs no comparison any more; `None` before the first step.
    handled: Option<Option<UnixMillis>>,
}

impl ShardCheck {
    pub const fn new(verifier: Verifier) -> Self {
        Self { verifier, handled: None }
    }
}

impl Worker for ShardCheck {
    fn spec(&self) -> Spec {
        Spec::new("shard-check", "compares the members' shards after a scrub").overdue_after(OVERDUE_AFTER)
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let Verifier { handles, names, .. } = &self.verifier;
        let scrubbed_at = handles.store.scrubber().scrubbed_at().await?;
        let is_new = self.handled.replace(scrubbed_at).is_some_and(|handled| handled != scrubbed_at);
        let is_coded = StorageLayout::of(&handles.roster_status.borrow()).was_coded;
        if !is_new || !is_coded || !names.looks_after(&Name::system("scrub/")?) {
            return Ok(Step::Skipped);
        }
        self.verifier.compare_shards().await?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.verifier.handles.store.activity().pause(CHECK_EVERY).await;
    }
}
