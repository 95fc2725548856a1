//! The list of a node's background tasks, which health, `kepler tasks` and the metrics read.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use kepler_api::TaskStatus;
use kepler_types::time::Instant;
use parking_lot::Mutex;
use tracing::{debug, info, warn};

use super::attempts::{Attempts, Moment};
use super::{Patience, Spec};
use crate::clock::wall_clock;

/// All background tasks, by name.
#[derive(Debug)]
pub(super) struct Registry {
    patience: Patience,
    /// Tokio's clock leaves out the time in which the machine was suspended, unlike [`crate::clock::Clock`].
    started: tokio::time::Instant,
    tasks: Mutex<BTreeMap<&'static str, Arc<Mutex<Attempts>>>>,
}

impl Default for Registry {
    fn default() -> Self {
        Self::new(Patience::USUAL)
    }
}

impl Registry {
    pub fn new(patience: Patience) -> Self {
        Self { patience, started: tokio::time::Instant::now(), tasks: Mutex::default() }
    }

    pub fn register(&self, spec: Spec) -> Reporter {
        let attempts = Arc::new(Mutex::new(Attempts::new(spec, self.patience)));
        let replaced = self.tasks.lock().insert(spec.name, attempts.clone());
        debug_assert!(replaced.is_none(), "two tasks are named {}", spec.name);
        Reporter { name: spec.name, started: self.started, attempts }
    }

    pub fn statuses(&self) -> Vec<TaskStatus> {
        let now = Instant::ZERO + self.started.elapsed();
        self.tasks.lock().values().map(|attempts| attempts.lock().status(now)).collect()
    }
}

/// Records and logs the attempts of one background task; cheap to clone.
///
/// A failure counts until [`Reporter::succeeded`] or [`Reporter::skipped`], so report only work that is retried.
#[derive(Clone, Debug)]
pub struct Reporter {
    name: &'static str,
    started: tokio::time::Instant,
    attempts: Arc<Mutex<Attempts>>,
}

impl Reporter {
    /// An attempt has ended with this result.
    pub fn report(&self, result: Result<(), impl Display>) {
        match result {
            Ok(()) => self.succeeded(),
            Err(error) => self.failed(&error),
        }
    }

    pub fn succeeded(&self) {
        let was_failing = self.attempts.lock().succeed(self.now());
        if was_failing {
            info!(task = self.name, "a background task works again");
        }
    }

    /// An attempt has failed. An `anyhow::Error` is reported with its causes.
    pub fn failed(&self, error: &dyn Display) {
        let error = format!("{error:#}");
        let mut attempts = self.attempts.lock();
        let is_logged = attempts.fail(self.now(), &error);
        let failures = attempts.failures();
        drop(attempts);
        if is_logged {
            warn!(task = self.name, failures, error, "a background task failed; retrying later");
        } else {
            debug!(task = self.name, failures, error, "a background task failed again");
        }
    }

    /// The work is no longer needed, or cannot be done for a reason that health reports already.
    pub fn skipped(&self) {
        self.attempts.lock().skip();
    }

    pub(super) fn begin(&self) {
        self.attempts.lock().begin(self.now());
    }

    pub(super) fn not_due(&self) {
        self.attempts.lock().withdraw();
    }

    pub(super) fn backoff(&self) -> Duration {
        self.attempts.lock().backoff()
    }

    fn now(&self) -> Moment {
        Moment { awake: Instant::ZERO + self.started.elapsed(), wall: wall_clock() }
    }
}
