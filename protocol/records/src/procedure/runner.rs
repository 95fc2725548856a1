//! Runs an `async` function as a [`Procedure`].
//!
//! No runtime is involved. The function can await nothing but its [`Calls`], and it runs only inside [`Procedure::resume`],
//! so it is as deterministic as a hand-written state machine.

use std::any::Any;
use std::fmt;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kepler_types::time::Instant;

use super::{Call, CallError, ErrorKind, Failure, Reply};

/// What a procedure has left behind if one of its writes got no answer, and it has not said anything more exact.
const UNANSWERED_WRITE: &str = "an earlier attempt may have been stored";

/// A protocol that has one call outstanding at a time.
pub struct Procedure<T> {
    calls: Calls,
    function: Pin<Box<dyn Future<Output = Result<T, Stop>> + Send>>,
    /// The error of the last call that failed. Its type is the driver's.
    last_error: Option<Box<dyn Any + Send>>,
    has_unanswered_write: bool,
}

#[derive(Debug)]
pub enum Step<T> {
    /// It needs this call performed.
    Call(Call),
    Done(T),
}

impl<T> Procedure<T> {
    pub fn new<F>(function: impl FnOnce(Calls) -> F) -> Self
    where
        F: Future<Output = Result<T, Stop>> + Send + 'static,
    {
        let calls = Calls(Arc::default());
        let function = Box::pin(function(calls.clone()));
        Self { function, calls, last_error: None, has_unanswered_write: false }
    }

    /// The first call, which only tells the procedure the time.
    pub const fn start(&self) -> Call {
        Call::Backoff(Duration::ZERO)
    }

    /// How much of its work it has done, and how much it knows of; 0 and 0 unless it reports that.
    pub fn progress(&self) -> (u64, u64) {
        self.calls.exchange().progress
    }

    /// Takes the result of the last call.
    ///
    /// # Errors
    /// The procedure has failed, with the error of a call or with a [`Failure`] of its own. If it had changed something by
    /// then, the error is [unfinished](CallError::unfinished) and says what.
    pub fn resume<E: CallError>(&mut self, now: Instant, result: Result<Reply, E>) -> Result<Step<T>, E> {
        let reply = result.map_err(|error| {
            let kind = error.kind();
            self.has_unanswered_write |= kind == ErrorKind::Unknown;
            self.last_error = Some(Box::new(error));
            Stop::Call(kind)
        });
        {
            let mut exchange = self.calls.exchange();
            (exchange.now, exchange.reply) = (now, Some(reply));
        }
        let polled = self.function.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        match polled {
            Poll::Pending => {
                Ok(Step::Call(self.calls.exchange().call.take().expect("only calls are awaited")))
            }
            Poll::Ready(Ok(output)) => Ok(Step::Done(output)),
            Poll::Ready(Err(stop)) => Err(self.error(stop)),
        }
    }

    fn error<E: CallError>(&mut self, stop: Stop) -> E {
        let error: E = match stop {
            Stop::Failure(failure) if failure.is_transient() => failure.into(),
            Stop::Failure(failure) => return failure.into(),
            Stop::Call(_) => {
                let error = self.last_error.take().and_then(|error| error.downcast().ok());
                *error.expect("a call has failed, with the driver's type of error")
            }
        };
        let is_hidden = self.has_unanswered_write && error.kind() == ErrorKind::Unavailable;
        match self.calls.exchange().left.take().or_else(|| is_hidden.then(|| UNANSWERED_WRITE.to_owned())) {
            Some(left) => error.unfinished(left),
            None => error,
        }
    }
}

impl<T> fmt::Debug for Procedure<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Procedure").finish_non_exhaustive()
    }
}

/// Why the function of a [`Procedure`] ends early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stop {
    /// A call failed. The procedure fails with the error of the last call that did.
    Call(ErrorKind),
    /// The function gave up.
    Failure(Failure),
}

impl<T: Into<Failure>> From<T> for Stop {
    fn from(failure: T) -> Self {
        Self::Failure(failure.into())
    }
}

/// How the function of a [`Procedure`] makes its calls, one at a time.
#[derive(Clone)]
pub struct Calls(Arc<Mutex<Exchange>>);

#[derive(Default)]
struct Exchange {
    now: Instant,
    call: Option<Call>,
    reply: Option<Result<Reply, Stop>>,
    left: Option<String>,
    progress: (u64, u64),
}

impl Calls {
    pub async fn perform(&self, call: Call) -> Result<Reply, Stop> {
        {
            let mut exchange = self.exchange();
            (exchange.call, exchange.reply) = (Some(call), None);
        }
        std::future::poll_fn(|_| self.exchange().reply.take().map_or(Poll::Pending, Poll::Ready)).await
    }

    /// Performs a conditional write, and returns its reply unless the condition failed.
    pub(crate) async fn conditionally(&self, call: Call) -> Result<Option<Reply>, Stop> {
        match self.perform(call).await {
            Err(Stop::Call(ErrorKind::PreconditionFailed | ErrorKind::NotFound)) => Ok(None),
            result => result.map(Some),
        }
    }

    /// When the last call returned.
    pub fn now(&self) -> Instant {
        self.exchange().now
    }

    /// Says what the client is left with if the procedure is interrupted from now on, and how to clear that. `None` says that
    /// nothing has changed.
    pub(crate) fn leave(&self, left: Option<String>) {
        self.exchange().left = left;
    }

    /// Sets the procedure's [progress](Procedure::progress).
    pub(crate) fn report(&self, done: u64, total: u64) {
        self.exchange().progress = (done, total);
    }

    /// What [`leave`](Self::leave) said last.
    pub(crate) fn left(&self) -> Option<String> {
        self.exchange().left.clone()
    }

    fn exchange(&self) -> MutexGuard<'_, Exchange> {
        self.0.lock().expect("nothing panics while it holds the lock")
    }
}
