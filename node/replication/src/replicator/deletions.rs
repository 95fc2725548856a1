//! Retries the deletions that a disk has failed, a few at a time.

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_types::chunk::ChunkId;

use super::TIDY_EVERY;
use crate::Handles;

/// It waits for each attempt, so a disk that hangs gets no further ones.
pub(super) struct Deletions {
    handles: Handles,
    /// Where the next attempt continues.
    after: Option<ChunkId>,
}

impl Deletions {
    pub fn new(handles: &Handles) -> Self {
        Self { handles: handles.clone(), after: None }
    }
}

impl Worker for Deletions {
    fn spec(&self) -> Spec {
        Spec::new("chunk-deletions", "retries deletions that a disk has failed")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let store = self.handles.store.clone();
        let after = self.after.take();
        // In a task of its own, because a panic here would otherwise stop the node again at each start.
        let retrying = self.handles.tasks.spawn(async move { store.release().retry_deletions(after).await });
        self.after = retrying.await??;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.handles.store.activity().pause(TIDY_EVERY).await;
    }
}
