//! How long one system call may wait for the cluster.
//!
//! A call fails once it has waited for [`CALL_TIMEOUT`] and the cluster has answered no call of this mount in that time.
//!
//! The kernel lets only one call at a time change a folder, and queues the others where the mount cannot see them. Their waits would
//! add up. So calls that arrive right after one has timed out are taken to have been queued behind it, and fail with it.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::interrupt::interruptible;

/// How long a call waits for an answer.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// How long the kernel may take to deliver the calls that were queued behind one that timed out.
const DRAIN: Duration = Duration::from_secs(2);

tokio::task_local! {
    static CALL: Call;
}

/// The deadline of a call has passed.
#[derive(Debug, thiserror::Error)]
#[error("no majority of the nodes answered within {} s", CALL_TIMEOUT.as_secs())]
pub struct DeadlineError {
    /// A request was in flight, and may have been applied.
    pub was_sent: bool,
}

/// When the cluster last answered or timed out, shared by all calls of one mount.
#[derive(Clone, Default)]
pub struct Deadlines(Arc<Mutex<Contact>>);

#[derive(Default)]
struct Contact {
    answered: Option<Instant>,
    /// When a call last timed out, unless there has been an answer since.
    timed_out: Option<Instant>,
}

struct Call {
    mount: Deadlines,
    ends: Cell<Instant>,
    /// Other calls may be queued behind it in the kernel.
    blocks_others: bool,
}

impl Deadlines {
    /// Runs a system call that has just arrived.
    pub fn call<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        let was_queued = self.0.lock().timed_out.is_some_and(|at| at.elapsed() < DRAIN);
        self.run(if was_queued { Duration::ZERO } else { CALL_TIMEOUT }, !was_queued, work)
    }

    /// Runs work that no program waits for. Its timeout fails no other call.
    pub fn background<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        self.run(CALL_TIMEOUT, false, work)
    }

    fn run<F: Future>(
        &self,
        timeout: Duration,
        blocks_others: bool,
        work: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        CALL.scope(
            Call { mount: self.clone(), ends: Cell::new(Instant::now() + timeout), blocks_others },
            work,
        )
    }
}

/// The deadline of the current call; `None` outside of one.
fn current() -> Option<Instant> {
    let deadline = |call: &Call| {
        let renewed = call.mount.0.lock().answered.map(|at| at + CALL_TIMEOUT);
        renewed.into_iter().fold(call.ends.get(), Instant::max)
    };
    CALL.try_with(deadline).ok()
}

/// Whether the current call has no time left.
pub fn has_passed() -> bool {
    current().is_some_and(|deadline| deadline <= Instant::now())
}

/// Notes that a majority has answered, which renews the deadlines of all calls.
pub fn note_answer() {
    let contact = Contact { answered: Some(Instant::now()), timed_out: None };
    let _ = CALL.try_with(|call| *call.mount.0.lock() = contact);
}

/// Notes that the current call has stopped waiting.
pub fn note_timeout() {
    let _ = CALL.try_with(|call| {
        let mut contact = call.mount.0.lock();
        if call.blocks_others && contact.answered.is_none_or(|at| at.elapsed() >= CALL_TIMEOUT) {
            contact.timed_out = Some(Instant::now());
        }
    });
}

/// Extends the current call's deadline by time that it spent working, not waiting.
pub fn extend(by: Duration) {
    if let Some(deadline) = current() {
        CALL.with(|call| call.ends.set(deadline + by));
    }
}

/// Runs a request until the deadline of the current call. Up to `transfer` of its time counts as sending its body, not as waiting.
pub async fn limit<T>(transfer: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    if has_passed() {
        note_timeout();
        return Err(DeadlineError { was_sent: false }.into());
    }
    let begun = Instant::now();
    let mut request = std::pin::pin!(request);
    while let Some(deadline) = current().map(|deadline| deadline + transfer) {
        if deadline <= Instant::now() {
            note_timeout();
            return Err(DeadlineError { was_sent: true }.into());
        }
        if let Ok(result) = interruptible(tokio::time::timeout_at(deadline, &mut request)).await? {
            extend(begun.elapsed().min(transfer));
            return result;
        }
    }
    request.await
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHORT: Duration = Duration::from_millis(10);

    /// Whether a request that never gets an answer was sent before its call timed out.
    async fn hang() -> bool {
        let error = limit(Duration::ZERO, std::future::pending::<Result<()>>()).await.expect_err("no answer");
        error.downcast_ref::<DeadlineError>().expect("a timeout").was_sent
    }

    async fn has_time(mount: &Deadlines) -> bool {
        mount.call(async { !has_passed() }).await
    }

    #[tokio::test(start_paused = true)]
    async fn queued_calls_fail_with_the_first_and_later_ones_wait_again() {
        let mount = Deadlines::default();
        mount.run(SHORT, true, hang()).await;
        let timed_out = mount.0.lock().timed_out.expect("it was noted");
        assert!(!mount.call(hang()).await, "a queued call sends nothing");
        assert_eq!(mount.0.lock().timed_out, Some(timed_out), "nor does it fail further calls");
        mount.0.lock().timed_out = Some(timed_out - DRAIN);
        assert!(has_time(&mount).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_timeout_in_the_background_fails_no_call() {
        let mount = Deadlines::default();
        mount.run(SHORT, false, hang()).await;
        assert!(has_time(&mount).await);
    }

    #[tokio::test(start_paused = true)]
    async fn an_answer_to_any_call_renews_the_deadlines_of_all() {
        let mount = Deadlines::default();
        mount.run(SHORT, true, hang()).await;
        let queued = mount.call(async { has_passed() });
        mount.background(async { note_answer() }).await;
        assert!(!queued.await && has_time(&mount).await);
    }

    #[tokio::test(start_paused = true)]
    async fn the_time_of_a_transfer_is_no_wait() {
        let mount = Deadlines::default();
        let slow = async {
            let sending = async {
                tokio::time::sleep(Duration::from_millis(1100)).await;
                Ok(())
            };
            limit(CALL_TIMEOUT, sending).await
        };
        assert!(mount.run(Duration::from_secs(1), true, slow).await.is_ok());
    }
}
