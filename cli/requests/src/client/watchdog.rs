//! Leaving a node that has stopped answering or working, in seconds and not after a minute of silence.
//!
//! A request may take long for good reasons, so the timeout applies to a probe that runs beside it.

use std::time::{Duration, Instant};

use anyhow::Result;
use futures::future::BoxFuture;
use kepler_protocol::api::NodeStatus;
use kepler_protocol::api::endpoint::{Endpoint as _, GetStatus};
use reqwest::Method;

use super::connections::Pool;
use super::fitness::Condition;
use super::{Client, SILENCE};
use crate::failure::Failure;

/// The pause between two probes of a node while a request waits.
const BETWEEN: Duration = Duration::from_secs(1);

/// How long a probe may take.
const PROBE: Duration = Duration::from_secs(5);

/// How long a request that cannot simply be sent again waits for a node that is not ready. Its disk may be spinning up.
pub(super) const PATIENCE: Duration = Duration::from_secs(10);

/// An extension of a response: the number of the node that sent it.
#[derive(Clone, Copy)]
pub(super) struct AnsweredBy(pub usize);

impl Client {
    /// A client of the same nodes, with its own connections, that leaves a frozen or unplugged node even if no other one is
    /// ready. It is for callers that keep trying.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn with_watchdog(&self) -> Result<Self> {
        let nodes = self.nodes.clone();
        let as_of = self.as_of.clone();
        Ok(Self {
            has_watchdog: true,
            roaming: self.roaming.clone(),
            nodes,
            as_of,
            listener: self.listener.clone(),
            ..Self::new(&self.login)?
        })
    }

    /// Ends once `silence` has ended and the node has no transfer under way. A node behind a slow link can take minutes for
    /// one chunk, and ends transfers that stall by itself.
    pub async fn idle_after<F: Future<Output = ()>>(&self, node: usize, silence: impl Fn() -> F) {
        loop {
            silence().await;
            if !self.is_transferring(node).await {
                return;
            }
            tokio::time::sleep(PROBE).await;
        }
    }

    /// Waits for something from a node, unless that is silent for [`SILENCE`] and idle.
    pub(super) async fn unless_silent<T>(
        &self,
        node: usize,
        awaited: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            done = awaited => done,
            () = self.idle_after(node, || tokio::time::sleep(SILENCE)) => {
                self.nodes.pass_over(node);
                Err(self.silent(&format!("it sent nothing for {SILENCE:?}")))
            }
        }
    }

    /// Asked twice, because the first look may fall between two transfers.
    fn is_transferring(&self, node: usize) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let transfers = async || {
                let request = self.prepare(Method::GET, &GetStatus.target()).timeout(PROBE).build().ok()?;
                let status: NodeStatus =
                    self.execute(node, request, Pool::Calls).await.ok()?.json().await.ok()?;
                Some(status.transfers)
            };
            match transfers().await {
                Some(0) => tokio::time::sleep(BETWEEN).await,
                other => return other.is_some(),
            }
            transfers().await.is_some_and(|transfers| transfers > 0)
        })
    }

    /// Waits for something from a node, as long as that is ready or no other node is. A node that is not ready still gets the
    /// time `patience`.
    pub(super) async fn while_ready<T>(
        &self,
        node: usize,
        patience: Duration,
        awaited: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            done = awaited => Ok(done),
            reason = self.until_left(node, patience), if self.candidates() > 1 => Err(self.silent(reason)),
        }
    }

    /// Probes a node until it is to be left, and returns why.
    async fn until_left(&self, node: usize, patience: Duration) -> &'static str {
        let mut sick_since = None;
        loop {
            tokio::time::sleep(BETWEEN).await;
            let asked = Instant::now();
            let condition = self.probe(node, PROBE).await;
            let reason = match condition {
                Condition::Silent => "it stopped responding",
                Condition::Unfit => "it is no longer ready",
                // A request with patience cannot simply be sent again, and a slow node will finish it.
                Condition::Slow if patience.is_zero() => "it has become slow",
                Condition::Fit | Condition::Slow | Condition::Unknown => {
                    self.leave_for_better(node, condition).await;
                    sick_since = None;
                    continue;
                }
            };
            if condition == Condition::Silent && self.has_watchdog {
                self.nodes.pass_over(node);
                return reason;
            }
            let is_due = sick_since.get_or_insert(asked).elapsed() >= patience;
            if is_due && self.leave_for_better(node, condition).await {
                return reason;
            }
        }
    }
}
