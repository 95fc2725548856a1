//! Leaving a node that has stopped answering, in seconds and not after a minute of silence.
//!
//! A request may take long for good reasons, so the timeout applies to a probe that runs beside it.

use std::time::Duration;

use anyhow::Result;
use futures::future::BoxFuture;
use kepler_protocol::api::NodeStatus;
use kepler_protocol::api::endpoint::{CheckLiveness, Endpoint as _, GetStatus};
use reqwest::Method;

use super::{Client, SILENCE};
use crate::failure::Failure;

/// The pause between two probes of a node while a request waits.
const BETWEEN: Duration = Duration::from_secs(1);

/// How long a probe may take.
const PROBE: Duration = Duration::from_secs(5);

/// An extension of a response: the number of the node that sent it.
#[derive(Clone, Copy)]
pub(super) struct AnsweredBy(pub usize);

impl Client {
    /// A client of the same nodes, with its own connections, that leaves a frozen or unplugged node. Its caller must handle
    /// requests whose effect is unknown.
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
                let mut request =
                    self.prepare(&self.http, Method::GET, &GetStatus.target()).timeout(PROBE).build().ok()?;
                self.nodes.direct(&mut request, node);
                let status: NodeStatus = self.http.execute(request).await.ok()?.json().await.ok()?;
                Some(status.transfers)
            };
            match transfers().await {
                Some(0) => tokio::time::sleep(BETWEEN).await,
                other => return other.is_some(),
            }
            transfers().await.is_some_and(|transfers| transfers > 0)
        })
    }

    /// Waits for something from a node, as long as that answers probes.
    pub(super) async fn while_alive<T>(
        &self,
        node: usize,
        awaited: impl Future<Output = T>,
    ) -> Result<T, Failure> {
        let silence = async {
            loop {
                tokio::time::sleep(BETWEEN).await;
                let Some(url) = self.nodes.url_of(node, &CheckLiveness.target()) else { return };
                let probe = self.http.get(url).timeout(PROBE);
                // A node that is stopping refuses connections, but still finishes its requests.
                if probe.send().await.is_err_and(|error| !is_refused(&error)) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            done = awaited => Ok(done),
            () = silence, if self.has_watchdog && self.candidates() > 1 => {
                self.nodes.pass_over(node);
                Err(self.silent("it stopped responding"))
            }
        }
    }
}

fn is_refused(error: &reqwest::Error) -> bool {
    let mut causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    causes.any(|cause| {
        cause
            .downcast_ref::<std::io::Error>()
            .is_some_and(|io| io.kind() == std::io::ErrorKind::ConnectionRefused)
    })
}
