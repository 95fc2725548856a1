//! Limits the requests to the provider that callers can cause on one node.

use std::time::Duration;

use kepler_records::attempts::{Attempts, Budget};
use kepler_types::time::Instant;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The most callers that wait for the provider.
const MAX_WAITING: usize = 8;

#[derive(Debug, thiserror::Error)]
pub enum VisitRefusal {
    #[error("the provider is slow to answer: try again")]
    Busy,
    /// The next attempt is allowed after this time.
    #[error("too many sign-ins through the provider")]
    TooManyAttempts(Duration),
}

pub struct VisitLimits {
    attempts: Mutex<Attempts>,
    waiting: Semaphore,
}

impl Default for VisitLimits {
    fn default() -> Self {
        Self { attempts: Mutex::default(), waiting: Semaphore::new(MAX_WAITING) }
    }
}

impl VisitLimits {
    /// Counts a departure or a return. Hold the result until the provider has answered.
    pub fn admit(&self, budgets: &[Budget], now: Instant) -> Result<SemaphorePermit<'_>, VisitRefusal> {
        let place = self.waiting.try_acquire().map_err(|_| VisitRefusal::Busy)?;
        self.attempts.lock().count(budgets, now).map_err(VisitRefusal::TooManyAttempts)?;
        Ok(place)
    }

    /// Takes back both the departure and the return of a visit for which the provider has vouched.
    pub fn refund_visit(&self, budgets: &[Budget], now: Instant) {
        let mut attempts = self.attempts.lock();
        attempts.refund(budgets, now);
        attempts.refund(budgets, now);
    }
}
