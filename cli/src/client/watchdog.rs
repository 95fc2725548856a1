//! Leaving a node that has stopped answering, in seconds and not after a minute of silence.
//!
//! A request may rightly take long. So it is not the request that gets a deadline, but a probe beside it.

use std::time::Duration;

use anyhow::Result;

use super::Client;
use crate::exit::Failure;

/// Between two probes of a node that keeps somebody waiting.
const BETWEEN: Duration = Duration::from_secs(1);

/// How long a probe may take.
const PROBE: Duration = Duration::from_secs(5);

/// Which of the nodes gave an answer; among its extensions.
#[derive(Clone, Copy)]
pub(super) struct AnsweredBy(pub usize);

impl Client {
    /// A client of the same nodes, with connections of its own, that leaves one which is frozen or unplugged. For who knows what to do
    /// about a request that may have been done.
    ///
    /// # Errors
    /// As [`Client::new`].
    pub fn watchful(&self) -> Result<Self> {
        Ok(Self { is_watchful: self.nodes.count() > 1, nodes: self.nodes.clone(), ..Self::new(&self.login)? })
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
                let probe = self.http.get(format!("{}/healthz", self.nodes.address_of(node))).timeout(PROBE);
                // One that is stopping takes no connections, and still finishes what it has begun.
                if probe.send().await.is_err_and(|error| !is_refused(&error)) {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            done = awaited => Ok(done),
            () = silence, if self.is_watchful => {
                self.nodes.pass_over(node);
                Err(self.silent("it has stopped answering"))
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
