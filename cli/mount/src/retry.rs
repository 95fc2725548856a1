//! Retries, and the mapping of request errors to `errno`.
//!
//! Programs do not expect a disk to be unreachable. So transient failures are retried, on the next node if there are
//! several, until [`CALL_TIMEOUT`] has passed or the system call has reached its [`deadline`].

use std::time::{Duration, Instant};

use anyhow::{Error, Result};
use fuser::Errno;
use kepler_requests::{Effect, ErrorExt as _, Failure};
pub use kepler_transfer::attempts::is_outdated;

use super::deadline::{self, CALL_TIMEOUT, DeadlineError};
use super::interrupt::{InterruptError, interruptible};

/// The delay between attempts.
const PAUSE: Duration = Duration::from_millis(250);

/// The retry state of one request.
#[derive(Default)]
pub struct Retry {
    failing_since: Option<Instant>,
    /// A failed attempt may have been applied.
    pub may_have_applied: bool,
}

impl Retry {
    /// Waits before the next attempt. Returns `error` if it is permanent or time has run out.
    pub async fn after(&mut self, error: Error) -> Result<()> {
        self.may_have_applied |= effect(&error) != Effect::NotApplied;
        if is_transient(&error) { self.pause(error).await } else { Err(error) }
    }

    /// Like [`Self::after`], for an error that is known to be transient.
    pub async fn pause(&mut self, error: Error) -> Result<()> {
        if self.failing_since.get_or_insert_with(Instant::now).elapsed() < CALL_TIMEOUT
            && !deadline::has_passed()
        {
            interruptible(tokio::time::sleep(PAUSE)).await?;
            if !deadline::has_passed() {
                return Ok(());
            }
        }
        deadline::note_timeout();
        Err(error)
    }

    /// Repeats a request until it succeeds or [`Self::after`] gives up.
    pub async fn ask<T, F: Future<Output = Result<T>>>(&mut self, mut ask: impl FnMut() -> F) -> Result<T> {
        loop {
            match deadline::limit(Duration::ZERO, ask()).await {
                Ok(answer) => {
                    deadline::note_answer();
                    return Ok(answer);
                }
                Err(error) => self.after(error).await?,
            }
        }
    }
}

pub fn is_transient(error: &Error) -> bool {
    matches!(error.status(), Some(408 | 429 | 503)) || error.is_outage()
}

/// Whether the store does not allow a change, so that repeating it is pointless.
pub fn is_forbidden(error: &Error) -> bool {
    matches!(error.status(), Some(403 | 423))
}

/// Whether a failed or timed-out request was applied.
pub fn effect(error: &Error) -> Effect {
    match error.downcast_ref() {
        Some(DeadlineError { was_sent: true }) => Effect::Unknown,
        _ if error.is::<InterruptError>() => Effect::Unknown,
        _ => error.effect(),
    }
}

pub fn errno(error: Error) -> Errno {
    match error.failure() {
        Some(Failure::Problem(problem)) => match (problem.status, problem.kind.as_str()) {
            (404, _) => Errno::ENOENT,
            (401 | 403, _) => Errno::EACCES,
            (412, _) => Errno::EEXIST,
            (409, _) => Errno::EBUSY,
            (413, _) => Errno::EFBIG,
            (507, "quota-exceeded") => Errno::EDQUOT,
            (507, _) => Errno::ENOSPC,
            (400, "bad-name") => Errno::EINVAL,
            _ => Errno::EIO,
        },
        Some(Failure::NotFound(_)) => Errno::ENOENT,
        Some(Failure::Exists(_)) => Errno::EEXIST,
        _ if error.is::<InterruptError>() => Errno::EINTR,
        _ => Errno::EIO,
    }
}
