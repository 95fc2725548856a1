//! The [`Worker`] trait, and the one loop that runs all workers.

use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use tokio::time::sleep;

use super::registry::Reporter;

/// Background work that is repeated until the node stops. [`Tasks::spawn_worker`](super::Tasks::spawn_worker) runs it.
///
/// The first step follows at once, unless [`Spec::wait_first`] is set. A worker returns its errors and does not log them:
/// the runner logs them, retries with backoff, and reports a worker that keeps failing to health.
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

    /// Waits until there may be work again. It may be dropped at any moment.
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

#[derive(Clone, Copy, Debug)]
pub struct Spec {
    pub(super) name: &'static str,
    pub(super) purpose: &'static str,
    pub(super) overdue_after: Duration,
    pub(super) longest_backoff: Duration,
    waits_first: bool,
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
            waits_first: false,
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

    /// Makes the worker wait before its first step, so that it does not compete with the node's start.
    #[must_use]
    pub const fn wait_first(self) -> Self {
        Self { waits_first: true, ..self }
    }
}

/// A [`Worker`] behind a pointer, so that the loop is compiled once.
pub(super) trait BoxedWorker: Send {
    fn spec(&self) -> Spec;
    fn is_ready(&self) -> bool;
    fn step(&mut self) -> BoxFuture<'_, anyhow::Result<Step>>;
    fn wait(&mut self) -> BoxFuture<'_, ()>;
}

impl<W: Worker> BoxedWorker for W {
    fn spec(&self) -> Spec {
        Worker::spec(self)
    }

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
    if worker.spec().waits_first {
        worker.wait().await;
    }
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

    use kepler_api::{TaskState, TaskStatus};

    use super::{Duration, Spec, Step, Worker, sleep};
    use crate::tasks::Tasks;

    const MINUTE: Duration = Duration::from_secs(60);

    /// What a test sets and sees of its worker.
    #[derive(Default)]
    struct Switches {
        is_unready: AtomicBool,
        fails: AtomicBool,
        hangs: AtomicBool,
        steps: AtomicU32,
    }

    impl Worker for Arc<Switches> {
        fn spec(&self) -> Spec {
            Spec::new("sweep", "sweeps")
        }

        fn is_ready(&self) -> bool {
            !self.is_unready.load(Ordering::Relaxed)
        }

        async fn step(&mut self) -> anyhow::Result<Step> {
            self.steps.fetch_add(1, Ordering::Relaxed);
            if self.hangs.load(Ordering::Relaxed) {
                std::future::pending::<()>().await;
            }
            if self.fails.load(Ordering::Relaxed) {
                return Err(anyhow::anyhow!("no room").context("write a row"));
            }
            Ok(Step::Idle)
        }

        async fn wait(&mut self) {
            sleep(MINUTE).await;
        }
    }

    fn start(switches: Switches) -> (Tasks, Arc<Switches>) {
        let tasks = Tasks::default();
        let switches = Arc::new(switches);
        tasks.spawn_worker(switches.clone());
        (tasks, switches)
    }

    /// Advances the paused clock.
    async fn after(time: Duration, tasks: &Tasks) -> TaskStatus {
        sleep(time).await;
        tasks.statuses().remove(0)
    }

    #[tokio::test(start_paused = true)]
    async fn a_failing_worker_is_retried_with_backoff_until_it_works() {
        let (tasks, switches) = start(Switches { fails: true.into(), ..Switches::default() });
        let status = after(MINUTE, &tasks).await;
        // At 0, 1, 3, 7, 15, 25, 35, 45 and 55 seconds.
        assert_eq!((status.state, status.failures), (TaskState::Retrying, 9));
        assert_eq!(status.last_error.as_deref(), Some("write a row: no room"));
        assert_eq!(after(MINUTE * 2, &tasks).await.state, TaskState::Failing);
        switches.fails.store(false, Ordering::Relaxed);
        assert_eq!(after(Duration::from_secs(10), &tasks).await.state, TaskState::Ok);
    }

    #[tokio::test(start_paused = true)]
    async fn a_worker_that_is_not_ready_takes_no_step_and_is_no_problem() {
        let (tasks, switches) = start(Switches { fails: true.into(), ..Switches::default() });
        assert_eq!(after(MINUTE * 3, &tasks).await.state, TaskState::Failing);
        switches.is_unready.store(true, Ordering::Relaxed);
        let steps = switches.steps.load(Ordering::Relaxed);
        assert_eq!(after(MINUTE * 600, &tasks).await.state, TaskState::Ok);
        assert_eq!(switches.steps.load(Ordering::Relaxed), steps);
    }

    #[tokio::test(start_paused = true)]
    async fn a_step_that_hangs_is_overdue_and_does_not_hold_up_the_shutdown() {
        let (tasks, _) = start(Switches { hangs: true.into(), ..Switches::default() });
        assert_eq!(after(MINUTE * 29, &tasks).await.state, TaskState::Ok);
        assert_eq!(after(MINUTE * 2, &tasks).await.state, TaskState::Overdue);
        tokio::time::timeout(MINUTE, tasks.finish()).await.expect("the step is dropped");
    }
}
