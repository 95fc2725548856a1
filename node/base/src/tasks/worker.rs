//! The [`Worker`] trait, and the one loop that runs all workers.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::time::sleep;

use super::registry::Reporter;

/// Background work that is repeated until the node stops. [`Tasks::spawn_worker`](super::Tasks::spawn_worker) runs it.
///
/// The first step follows at once. A worker returns its errors and does not log them: the runner logs them, retries with
/// backoff, and reports a worker that keeps failing to health.
pub trait Worker: Send + 'static {
    /// Its name and its time limits.
    fn spec(&self) -> Spec;

    /// Whether the cluster is in a state in which the work can succeed. While it is not, the runner only waits, and
    /// counts no failure, because health reports that cause already.
    fn is_ready(&self) -> bool {
        true
    }

    /// Does one unit of work. After an error, the next step follows the backoff and not [`Worker::wait`].
    ///
    /// A shutdown drops the step, since some take hours. That must be as safe as a crash.
    fn step(&mut self) -> impl Future<Output = anyhow::Result<Step>> + Send;

    /// Waits until there may be work again.
    fn wait(&mut self) -> impl Future<Output = ()> + Send;
}

/// How a step ended, if not with an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It succeeded, and the next step follows at once.
    Worked,
    /// It succeeded, and the worker waits.
    Idle,
    /// Nothing was attempted, and the worker waits. Earlier failures still count.
    NotDue,
    /// The work is not this node's, or cannot be done for a reason that health reports already. The worker waits, and
    /// earlier failures no longer count.
    Skipped,
}

/// Describes a background task.
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    pub(super) name: &'static str,
    pub(super) purpose: &'static str,
    pub(super) overdue_after: Duration,
    pub(super) longest_backoff: Duration,
}

impl Spec {
    /// A task whose attempts are short and cheap. `name` is unique and in kebab case, such as `history-sweep`. `purpose`
    /// is a few words, such as "thins and expires history".
    pub const fn new(name: &'static str, purpose: &'static str) -> Self {
        Self {
            name,
            purpose,
            overdue_after: Duration::from_secs(30 * 60),
            longest_backoff: Duration::from_secs(10),
        }
    }

    /// Sets how long one attempt may take before the task is overdue. The default is 30 minutes.
    #[must_use]
    pub const fn overdue_after(self, overdue_after: Duration) -> Self {
        Self { overdue_after, ..self }
    }

    /// Sets the longest pause after a failure. The default is 10 seconds.
    #[must_use]
    pub const fn longest_backoff(self, longest_backoff: Duration) -> Self {
        Self { longest_backoff, ..self }
    }
}

/// A [`Worker`] behind a pointer, so that the loop is compiled once.
pub(super) trait BoxedWorker: Send {
    fn is_ready(&self) -> bool;
    fn step(&mut self) -> BoxFuture<'_, anyhow::Result<Step>>;
    fn wait(&mut self) -> BoxFuture<'_, ()>;
}

impl<W: Worker> BoxedWorker for W {
    fn is_ready(&self) -> bool {
        Worker::is_ready(self)
    }

    fn step(&mut self) -> BoxFuture<'_, anyhow::Result<Step>> {
        Worker::step(self).boxed()
    }

    fn wait(&mut self) -> BoxFuture<'_, ()> {
        Worker::wait(self).boxed()
    }
}

/// Runs a worker until the future is dropped.
pub(super) async fn run(mut worker: Box<dyn BoxedWorker>, reporter: Reporter) {
    loop {
        match attempt(&mut *worker, &reporter).await {
            Ok(Step::Worked) => {
                reporter.succeeded();
                tokio::task::yield_now().await;
                continue;
            }
            Ok(Step::Idle) => reporter.succeeded(),
            Ok(Step::NotDue) => reporter.not_due(),
            Ok(Step::Skipped) => reporter.skipped(),
            Err(error) => {
                reporter.failed(&error);
                sleep(reporter.backoff()).await;
                continue;
            }
        }
        worker.wait().await;
    }
}

async fn attempt(worker: &mut dyn BoxedWorker, reporter: &Reporter) -> anyhow::Result<Step> {
    if !worker.is_ready() {
        return Ok(Step::Skipped);
    }
    reporter.begin();
    match worker.step().await {
        // The majority was lost during the step.
        Err(_) if !worker.is_ready() => Ok(Step::Skipped),
        ended => ended,
    }
}
