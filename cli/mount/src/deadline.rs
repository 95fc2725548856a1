//! How long one system call may wait for the cluster.
//!
//! A call fails once it has waited for [`CALL_TIMEOUT`] and the cluster has answered no call of this mount in that time.
//!
//! The mount is then *offline*, as on a laptop away from home: every request fails at once until a probe gets an answer. A file
//! dialog makes many calls one after the other, and their waits would add up.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::interrupt::interruptible;

/// How long a call waits for an answer.
pub const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The pause before each probe. During the first, the kernel delivers the calls that it had queued behind the one that timed out.
const PROBE_PAUSE: Duration = Duration::from_secs(2);

/// How often a waiting request checks whether the mount has gone offline.
const RECHECK: Duration = Duration::from_secs(1);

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
pub struct Deadlines {
    contact: Arc<Mutex<Contact>>,
    went_offline: Arc<Notify>,
}

#[derive(Default)]
struct Contact {
    answered: Option<Instant>,
    /// When the mount went offline, unless there has been an answer since.
    timed_out: Option<Instant>,
}

struct Call {
    mount: Deadlines,
    ends: Cell<Instant>,
    /// A program waits for it.
    is_foreground: bool,
}

impl Deadlines {
    /// Runs a system call that has just arrived.
    pub fn call<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        self.run(CALL_TIMEOUT, true, work)
    }

    /// Runs work that no program waits for. Its timeout fails no other call.
    pub fn background<F: Future>(&self, work: F) -> impl Future<Output = F::Output> + use<F> {
        self.run(CALL_TIMEOUT, false, work)
    }

    /// Fails while the mount is offline.
    pub fn check_online(&self) -> Result<(), DeadlineError> {
        match self.contact.lock().timed_out {
            Some(_) => Err(DeadlineError { was_sent: false }),
            None => Ok(()),
        }
    }

    /// As the function [`note_answer`], outside of a call.
    pub fn note_answer(&self) {
        *self.contact.lock() = Contact { answered: Some(Instant::now()), timed_out: None };
    }

    /// Whenever the mount is offline, repeats `probe` until it returns true. It gets a number that changes. Never returns.
    pub async fn probe_while_offline<F: Future<Output = bool>>(&self, probe: impl Fn(u8) -> F) {
        for attempt in (0..=u8::MAX).cycle() {
            while self.check_online().is_ok() {
                self.went_offline.notified().await;
            }
            sleep(PROBE_PAUSE).await;
            if timeout(CALL_TIMEOUT, probe(attempt)).await == Ok(true) {
                self.note_answer();
            }
        }
    }

    fn run<F: Future>(
        &self,
        timeout: Duration,
        is_foreground: bool,
        work: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        CALL.scope(
            Call { mount: self.clone(), ends: Cell::new(Instant::now() + timeout), is_foreground },
            work,
        )
    }
}

/// The deadline of the current call; `None` outside of one.
fn current() -> Option<Instant> {
    let deadline = |call: &Call| {
        let contact = call.mount.contact.lock();
        let renewed = contact.answered.map(|at| at + CALL_TIMEOUT);
        contact.timed_out.unwrap_or_else(|| renewed.into_iter().fold(call.ends.get(), Instant::max))
    };
    CALL.try_with(deadline).ok()
}

/// Whether the current call has no time left.
pub fn has_passed() -> bool {
    current().is_some_and(|deadline| deadline <= Instant::now())
}

/// Notes that a majority has answered, which renews the deadlines of all calls.
pub fn note_answer() {
    let _ = CALL.try_with(|call| call.mount.note_answer());
}

/// Notes that the current call has stopped waiting.
pub fn note_timeout() {
    let _ = CALL.try_with(|call| {
        let mut contact = call.mount.contact.lock();
        if call.is_foreground && contact.answered.is_none_or(|at| at.elapsed() >= CALL_TIMEOUT) {
            contact.timed_out.get_or_insert_with(Instant::now);
            call.mount.went_offline.notify_one();
        }
    });
}

/// Extends the current call's deadline by time that it spent working, not waiting.
pub fn extend(by: Duration) {
    if let Some(deadline) = current() {
        CALL.with(|call| call.ends.set(deadline + by));
    }
}

/// Fails if the current call has no time left.
pub fn check() -> Result<(), DeadlineError> {
    if has_passed() {
        note_timeout();
        return Err(DeadlineError { was_sent: false });
    }
    Ok(())
}

/// Runs a request until the deadline of the current call. Up to `transfer` of its time counts as sending its body, not as waiting.
pub async fn limit<T>(transfer: Duration, request: impl Future<Output = Result<T>>) -> Result<T> {
    check()?;
    let begun = Instant::now();
    let mut request = std::pin::pin!(request);
    while let Some(deadline) = current().map(|deadline| deadline + transfer) {
        if deadline <= Instant::now() {
            note_timeout();
            return Err(DeadlineError { was_sent: true }.into());
        }
        let until = deadline.min(Instant::now() + RECHECK);
        if let Ok(result) = interruptible(timeout_at(until, &mut request)).await? {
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
    async fn after_a_timeout_calls_fail_at_once_until_a_probe_succeeds() {
        let mount = Deadlines::default();
        let is_back = Cell::new(false);
        let probes = Cell::new(0);
        let probe = |_| async {
            probes.set(probes.get() + 1);
            is_back.get()
        };
        let calls = async {
            sleep(CALL_TIMEOUT).await;
            assert_eq!(probes.get(), 0, "an idle mount sends none");
            mount.run(SHORT, true, hang()).await;
            sleep(10 * CALL_TIMEOUT).await;
            assert!(!mount.call(hang()).await && !mount.background(hang()).await, "they send nothing");
            is_back.set(true);
            sleep(2 * PROBE_PAUSE).await;
            assert!(has_time(&mount).await);
        };
        tokio::select! {
            () = mount.probe_while_offline(probe) => unreachable!(),
            () = calls => {}
        }
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_is_waiting_ends_with_the_first_timeout() {
        let mount = Deadlines::default();
        let begun = Instant::now();
        tokio::join!(mount.background(hang()), mount.call(hang()), mount.run(SHORT, true, hang()));
        assert!(begun.elapsed() <= SHORT + RECHECK);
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
