//! Runs blocking work off the async threads.

use std::any::Any;
use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::JoinHandle;
use tracing::warn;

type AnyResult = Box<dyn Any + Send>;

/// A limit on how much blocking work of one kind runs at once. Clones share it.
#[derive(Clone)]
pub(crate) struct Slots(Arc<Semaphore>);

impl Slots {
    pub fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    /// Runs `work` on a blocking thread once a slot is free. Once started, it runs to its end even if the caller gives up.
    pub async fn run<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        let permit = self.0.clone().acquire_owned().await.expect("never closed");
        blocking(move || {
            let _permit = permit;
            work()
        })
        .await
    }

    /// The same, but returns as soon as the work has started.
    pub async fn start<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
        let permit = self.0.clone().acquire_owned().await.expect("never closed");
        tokio::task::spawn_blocking(move || {
            let _permit = permit;
            work()
        })
    }
}

/// Runs work on a thread of its own. If it fails, `failed` is logged with the cause.
pub(crate) fn in_background(
    thread: &str,
    failed: &'static str,
    work: impl FnOnce() -> anyhow::Result<()> + Send + 'static,
) {
    let work = move || work().unwrap_or_else(|error| warn!("{failed}: {error:#}"));
    if let Err(error) = std::thread::Builder::new().name(thread.into()).spawn(work) {
        warn!("{failed}: {error}");
    }
}

/// Runs `work` on a blocking thread. Once started, it runs to its end even if the caller gives up.
pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let result = joined(spawn_boxed(Box::new(move || Box::new(work())))).await;
    *result.downcast().expect("`work` returns this type")
}

/// Hides the types of the work and its result, because tokio's code for a task is compiled again for each pair of them.
fn spawn_boxed(work: Box<dyn FnOnce() -> AnyResult + Send>) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(work)
}

/// A task's result. A panic is passed on.
pub(crate) async fn joined<T>(task: JoinHandle<T>) -> T {
    match task.await {
        Ok(result) => result,
        Err(error) => match error.try_into_panic() {
            Ok(panic) => std::panic::resume_unwind(panic),
            // The runtime is shutting down.
            Err(_) => std::future::pending().await,
        },
    }
}
