//! Ends the waits of a system call whose program got Ctrl-C or was killed. The call then fails as it does after a timeout, so
//! what was written stays in its spool.
//!
//! The caller's signals are read from `/proc`, because FUSE's own interrupts do not say which signal arrived, and programs
//! do not expect a timer or a child's exit to fail a disk. The kernel also sends none for read-ahead.

use std::cell::Cell;
use std::time::Duration;

use fuser::Errno;
use rustix::process::Signal;
use tokio::time::Instant;

/// How often a waiting call looks for signals. A call that is answered sooner is never interrupted.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

tokio::task_local! {
    static CALLER: Caller;
}

struct Caller {
    thread: u32,
    next_check: Cell<Instant>,
    is_interrupted: Cell<bool>,
}

#[derive(Debug, thiserror::Error)]
#[error("the program was interrupted while it waited for the cluster")]
pub struct InterruptError;

impl From<InterruptError> for Errno {
    fn from(_: InterruptError) -> Self {
        Self::EINTR
    }
}

/// The thread of a request that no program waits for. `/proc` has no such entry.
pub const NO_THREAD: u32 = 0;

/// Runs a system call of `thread`.
pub fn scope<F: Future>(thread: u32, call: F) -> impl Future<Output = F::Output> {
    let next_check = Cell::new(Instant::now() + CHECK_INTERVAL);
    CALLER.scope(Caller { thread, next_check, is_interrupted: Cell::new(false) }, call)
}

/// Runs `wait`, which must be cancel safe, until the current call is interrupted. After that it starts nothing.
pub async fn interruptible<F: Future>(wait: F) -> Result<F::Output, InterruptError> {
    match CALLER.try_with(|caller| caller.is_interrupted.get()) {
        Err(_) => Ok(wait.await),
        Ok(true) => Err(InterruptError),
        Ok(false) => tokio::select! {
            biased;
            output = wait => Ok(output),
            () = wait_for_signal() => Err(InterruptError),
        },
    }
}

async fn wait_for_signal() {
    loop {
        tokio::time::sleep_until(CALLER.with(|caller| caller.next_check.get())).await;
        let thread = CALLER.with(|caller| caller.thread);
        let status = tokio::fs::read(format!("/proc/{thread}/status")).await.unwrap_or_default();
        if has_ending_signal(&String::from_utf8_lossy(&status)) {
            CALLER.with(|caller| caller.is_interrupted.set(true));
            return;
        }
        CALLER.with(|caller| caller.next_check.set(Instant::now() + CHECK_INTERVAL));
    }
}

/// Whether `/proc/PID/status` shows a pending Ctrl-C, or a signal that ends the program. It still does while the program
/// exits and its files are closed.
fn has_ending_signal(status: &str) -> bool {
    let mask = |name: &str| {
        let digits = status.lines().find_map(|line| line.strip_prefix(name));
        digits.and_then(|digits| u128::from_str_radix(digits.trim(), 16).ok()).unwrap_or(0)
    };
    let bit = |signal: Signal| 1_u128 << (signal.as_raw() - 1);
    let pending = (mask("SigPnd:") | mask("ShdPnd:")) & !mask("SigBlk:");
    let fatal = bit(Signal::HUP) | bit(Signal::QUIT) | bit(Signal::KILL) | bit(Signal::TERM);
    let ending = bit(Signal::INT) | (fatal & !mask("SigCgt:"));
    pending & ending != 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ctrl_c_and_fatal_signals_interrupt() {
        for (case, status, interrupts) in [
            ("handled SIGINT", "ShdPnd:\t0002\nSigCgt:\t0002", true),
            ("blocked SIGINT", "ShdPnd:\t0002\nSigBlk:\t0002", false),
            ("SIGKILL", "SigPnd:\t0100", true),
            ("SIGTERM", "ShdPnd:\t4000", true),
            ("handled SIGTERM", "ShdPnd:\t4000\nSigCgt:\t4000", false),
            ("handled SIGALRM", "ShdPnd:\t2000\nSigCgt:\t2000", false),
            ("no such thread", "", false),
        ] {
            assert_eq!(has_ending_signal(status), interrupts, "{case}");
        }
    }
}
