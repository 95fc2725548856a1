//! Lets a test wake the workers, and make those fail that no fault of a disk or the network can reach.

use std::collections::BTreeMap;

use tokio::sync::watch;

use super::{Spec, Step, Tasks, Worker};

/// The names of the workers that must fail.
#[derive(Clone, Debug, Default)]
pub(super) struct Failures {
    failing: watch::Sender<Vec<String>>,
    /// How often each worker has begun to wait.
    waits: watch::Sender<BTreeMap<&'static str, u64>>,
}

impl Failures {
    pub fn wrap<W: Worker>(&self, worker: W) -> FaultyWorker<W> {
        self.waits.send_modify(|waits| _ = waits.insert(worker.spec().name, 0));
        FaultyWorker { worker, failing: self.failing.subscribe(), waits: self.waits.clone() }
    }
}

impl Tasks {
    /// Makes every step of exactly these workers fail from now on, and ends the waits of all workers.
    pub fn plant_failures(&self, names: Vec<String>) {
        self.planted.failing.send_replace(names);
    }

    /// Ends the waits of all workers, and returns their names once each has done its work and waits again.
    pub async fn run_workers(&self) -> Vec<&'static str> {
        let mut waits = self.planted.waits.subscribe();
        let before = waits.borrow().clone();
        self.planted.failing.send_modify(|_| {});
        let _ = waits.wait_for(|waits| before.iter().all(|(name, count)| waits[name] > *count)).await;
        before.into_keys().collect()
    }
}

/// A worker that obeys [`Tasks::plant_failures`].
pub(super) struct FaultyWorker<W> {
    worker: W,
    failing: watch::Receiver<Vec<String>>,
    waits: watch::Sender<BTreeMap<&'static str, u64>>,
}

impl<W: Worker> FaultyWorker<W> {
    fn must_fail(&self) -> bool {
        self.failing.borrow().iter().any(|name| name == self.worker.spec().name)
    }
}

impl<W: Worker> Worker for FaultyWorker<W> {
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
        self.waits.send_modify(|waits| *waits.entry(self.worker.spec().name).or_default() += 1);
        tokio::select! {
            () = self.worker.wait() => {}
            Ok(()) = self.failing.changed() => {}
        }
    }
}
