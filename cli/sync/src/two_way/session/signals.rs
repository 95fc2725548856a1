//! Ctrl-C and SIGTERM. A sync that gets one records the work that it has completed, and then exits.

use anyhow::{Context as _, Result};
use kepler_local::platform::signals::Interruptions;
use kepler_requests::Failure;

pub struct Signals(Interruptions);

impl Signals {
    /// From now on, these signals no longer end the process.
    pub fn new() -> Result<Self> {
        Interruptions::listen().map(Self).context("listen for signals")
    }

    /// Runs `work`, unless a signal comes first. The error then has the exit code that a shell gives for that signal.
    pub async fn unless_stopped<T>(&mut self, work: impl Future<Output = T>) -> Result<T> {
        tokio::select! {
            biased;
            code = self.0.next() => Err(Failure::AlreadyReported(code).into()),
            done = work => Ok(done),
        }
    }
}
