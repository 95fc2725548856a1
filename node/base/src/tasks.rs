//! Tasks of the node: spawned in one place, counted, and waited for at the end.
//!
//! Most end by themselves soon. Those that the node cannot do without are *vital*: one that fails or
//! ends before the node stops is a failure of the node, for a node that limps is worse than one that
//! is gone. Work that is repeated, and retried when it fails, is a [`Worker`].
//!
//! Every task is boxed, because tokio's code for a task is compiled again for each type of future.

mod attempts;
mod metrics;
#[cfg(feature = "planted")]
mod planted;
mod registry;
mod worker;

use std::future::Future;
use std::sync::Arc;

use futures::FutureExt as _;
use kepler_api::TaskStatus;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::error;

pub use self::attempts::Patience;
use self::registry::Registry;
pub use self::registry::Reporter;
pub use self::worker::{Spec, Step, Worker};

/// Spawns tasks and remembers them; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Tasks {
    tracker: TaskTracker,
    stop: CancellationToken,
    /// Why the first vital task failed.
    failed: Arc<watch::Sender<Option<String>>>,
    registry: Arc<Registry>,
    #[cfg(feature = "planted")]
    planted: planted::Failures,
}

impl Tasks {
    /// No tasks yet.
    pub fn new(patience: Patience) -> Self {
        Self { registry: Arc::new(Registry::new(patience)), ..Self::default() }
    }

    /// Runs a worker until [`Tasks::stop`]. If it panics, [`Tasks::failed`] says so.
    pub fn spawn_worker(&self, worker: impl Worker) {
        let spec = worker.spec();
        #[cfg(feature = "planted")]
        let worker = self.planted.wrap(worker);
        let running = worker::run(Box::new(worker), self.reporter(spec));
        self.spawn_vital(spec.name, self.stop.clone().run_until_cancelled_owned(running).map(drop));
    }

    /// Lists work that an event-driven task retries on a schedule of its own, so that its failures reach health too.
    pub fn reporter(&self, spec: Spec) -> Reporter {
        self.registry.register(spec)
    }

    /// The state of each worker and reporter, by name.
    pub fn statuses(&self) -> Vec<TaskStatus> {
        self.registry.statuses()
    }

    /// Spawns a task that ends by itself soon.
    pub fn spawn<F>(&self, task: F) -> JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        self.tracker.spawn(task.boxed())
    }

    /// Spawns a task that runs until [`Tasks::stop`]; if it ends before, [`Tasks::failed`] says so.
    pub fn spawn_vital(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let running = self.tracker.spawn(task.boxed());
        self.tracker.spawn(self.watch(name, running, false));
    }

    /// Spawns a task that ends by itself soon and for whose result a vital one waits; if it panics,
    /// [`Tasks::failed`] says so.
    pub fn spawn_awaited(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        let running = self.tracker.spawn(task.boxed());
        self.tracker.spawn(self.watch(name, running, true));
    }

    /// Spawns a vital task that outlives the others: [`Tasks::finish`] does not wait for it.
    pub fn spawn_last(&self, name: &'static str, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(self.watch(name, tokio::spawn(task), false));
    }

    /// Waits for a task, and tells if it panics or, unless it `may_end`, ends before the node stops.
    fn watch(
        &self,
        name: &'static str,
        running: JoinHandle<()>,
        may_end: bool,
    ) -> impl Future<Output = ()> + Send + use<> {
        let stop = self.stop.clone();
        let failed = self.failed.clone();
        async move {
            let reason = match running.await {
                Ok(()) if may_end => return,
                Err(error) if may_end => format!("a task of {name} failed: {error}"),
                _ if stop.is_cancelled() => return,
                Ok(()) => format!("the task {name} ended early"),
                Err(error) => format!("the task {name} failed: {error}"),
            };
            error!(task = name, reason, "a component of the node has stopped");
            failed.send_if_modified(|first| {
                let is_first = first.is_none();
                first.get_or_insert(reason);
                is_first
            });
        }
    }

    /// Waits until a vital task has failed, and says which and why. Never ends otherwise.
    pub async fn failed(&self) -> String {
        let mut failed = self.failed.subscribe();
        let reason = failed.wait_for(Option::is_some).await.expect("the sender lives as long as `self`");
        reason.clone().expect("was waited for")
    }

    /// Told when the node stops.
    pub fn stop(&self) -> &CancellationToken {
        &self.stop
    }

    /// Tells all tasks to stop and waits for them.
    pub async fn finish(&self) {
        self.stop.cancel();
        self.tracker.close();
        self.tracker.wait().await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_vital_task_that_panics_is_a_failure_of_the_node() {
        let tasks = Tasks::default();
        tasks.spawn_vital("sender", async { panic!("no more") });
        let reason = tasks.failed().await;
        assert!(reason.contains("sender") && reason.contains("no more"), "{reason}");
    }

    #[tokio::test]
    async fn a_step_that_others_wait_for_may_end_but_not_fail() {
        let tasks = Tasks::default();
        tasks.spawn_awaited("replicator", async {});
        tasks.spawn_awaited("replicator", async { panic!("no answer") });
        let reason = tasks.failed().await;
        assert!(reason.contains("replicator") && reason.contains("no answer"), "{reason}");
    }

    #[tokio::test]
    async fn a_vital_task_that_ends_when_told_to_is_no_failure() {
        let tasks = Tasks::default();
        let stop = tasks.stop().clone();
        tasks.spawn_vital("sender", async move { stop.cancelled().await });
        tasks.finish().await;
        assert!(tasks.failed.borrow().is_none());
    }
}
