//! Lets a test wake the workers, and make those fail that no fault of a disk or the network can reach.

use tokio::sync::watch;

use super::{Spec, Step, Tasks, Worker};

/// The names of the workers that must fail.
#[derive(Clone, Debug, Default)]
pub(super) struct Failures(watch::Sender<Vec<String>>);

impl Failures {
    pub fn wrap<W: Worker>(&self, worker: W) -> Planted<W> {
        Planted { worker, failing: self.0.subscribe() }
    }
}

impl Tasks {
    /// Makes every step of exactly these workers fail from now on, and ends the waits of all workers.
    pub fn plant_failures(&self, names: Vec<String>) {
        self.planted.0.send_replace(names);
    }
}

/// A worker that obeys [`Tasks::plant_failures`].
pub(super) struct Planted<W> {
    worker: W,
    failing: watch::Receiver<Vec<String>>,
}

impl<W: Worker> Planted<W> {
    fn must_fail(&self) -> bool {
        self.failing.borrow().iter().any(|name| name == self.worker.spec().name)
    }
}

impl<W: Worker> Worker for Planted<W> {
    fn spec(&self) -> Spec {
        self.worker.spec()
    }

    fn is_ready(&self) -> bool {
        self.must_fail() || self.worker.is_ready()
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        anyhow::ensure!(!self.must_fail(), "a planted failure");
        self.worker.step().await
    }

    async fn wait(&mut self) {
        tokio::select! {
            () = self.worker.wait() => {}
            Ok(()) = self.failing.changed() => {}
        }
    }
}
