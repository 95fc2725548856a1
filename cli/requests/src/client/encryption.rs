//! Encrypts the requests of a client that has an http address and no pinned certificate.
//!
//! Before its first request to an address, the client asks there for the cluster's certificate. That protects against an
//! eavesdropper and against damage on the way. It does not prove who answers: only a saved login does that.
//!
//! Invariant: an address that has once been encrypted gets no plain request from this client.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Result;
use kepler_protocol::api::LoginCertificate;
use kepler_protocol::api::endpoint::{CheckLiveness, Endpoint as _, IssueLoginCertificate};
use parking_lot::Mutex;
use reqwest::header::CONTENT_LENGTH;
use reqwest::{Method, Request, Response, Url};

use super::connections::{Connections, Pool};
use super::nodes::with_tls;
use super::tls::{self, Trust};
use super::{Client, read_json};
use crate::address;
use crate::failure::{Effect, Failure};

/// How long an address stays plain before it is asked again. Its cluster may have got a majority since.
const PLAIN_FOR: Duration = Duration::from_secs(60);

/// How long a node has to send its certificate. The first request of a cluster creates it, which needs a majority.
const ANSWER_WITHIN: Duration = Duration::from_secs(30);

/// The longest answer with a certificate that is read, in bytes.
const MAX_ANSWER: usize = 4 << 10;

/// What the server at an address offers.
pub enum EncryptionOffer {
    /// TLS under this certificate reaches the node.
    Certificate(LoginCertificate),
    /// None, for this reason.
    Obstacle(String),
}

/// How the requests to each address travel. The clones of a client share it.
#[derive(Default)]
pub(super) struct Channels(Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<Channel>>>>);

#[derive(Default)]
struct Channel {
    state: ChannelState,
    /// When asking for the certificate last failed. The requests that waited meanwhile share that failure.
    failure: Option<(Instant, Failure)>,
}

#[derive(Default)]
enum ChannelState {
    #[default]
    Unknown,
    Plain {
        since: Instant,
    },
    Encrypted(Connections),
    /// It was encrypted, and then showed another certificate, as after a reset of the keys.
    Changed,
}

impl Client {
    /// What the first node that answers offers. No key is sent.
    ///
    /// # Errors
    /// No node answers, or the node refuses plain HTTP.
    pub async fn encryption_offer(&self) -> Result<EncryptionOffer> {
        let mut failover = self.failover();
        loop {
            let node = self.nodes.current();
            match self.ask_for_encryption(&self.nodes.address_of(node)).await {
                Ok(Ok((certificate, _))) => return Ok(EncryptionOffer::Certificate(certificate)),
                Ok(Err(obstacle)) => return Ok(EncryptionOffer::Obstacle(obstacle)),
                Err(Failure::Problem(problem)) if problem.kind == "not-ready" => {
                    return Ok(EncryptionOffer::Obstacle(problem.detail));
                }
                Err(failure) if failure.can_repeat(true) && failover.next(&failure).await => {
                    self.nodes.pass_over(node)
                }
                Err(failure) => return Err(failure.into()),
            }
        }
    }

    /// Sends a request to one node, encrypted if that node offers it.
    pub(super) async fn execute(
        &self,
        node: usize,
        mut request: Request,
        pool: Pool,
    ) -> Result<Response, Failure> {
        self.nodes.direct(&mut request, node);
        let address = self.nodes.address_of(node);
        if self.nodes.is_pinned || request.url().scheme() != "http" || address::is_loopback(&address) {
            return match self.connections.of(pool).execute(request).await {
                Ok(response) => Ok(response),
                Err(error) => Err(self.connection_failure(&error).await),
            };
        }
        let again = request.try_clone();
        let mut result = Box::pin(self.execute_unpinned(&address, request, pool)).await?;
        if let Some(again) = again
            && result.as_ref().is_err_and(is_other_certificate)
        {
            result = Box::pin(self.execute_unpinned(&address, again, pool)).await?;
        }
        result.map_err(|error| match is_other_certificate(&error) {
            true => self.unsent("its certificate has just changed"),
            false => self.unreachable(&error),
        })
    }

    async fn execute_unpinned(
        &self,
        address: &str,
        mut request: Request,
        pool: Pool,
    ) -> Result<reqwest::Result<Response>, Failure> {
        let channel = Arc::clone(self.channels.0.lock().entry(address.to_owned()).or_default());
        let opened = match self.open(address, &channel).await {
            // A node without a cluster has no certificate, and must still be able to say what it lacks.
            Err(Failure::Problem(problem))
                if problem.kind == "not-ready"
                    && is_about_node(request.url())
                    && !matches!(channel.lock().await.state, ChannelState::Changed) =>
            {
                None
            }
            opened => opened?,
        };
        let Some(connections) = opened else {
            return Ok(self.connections.of(pool).execute(request).await);
        };
        *request.url_mut() = with_tls(request.url().clone());
        let result = connections.of(pool).execute(request).await;
        if result.as_ref().is_err_and(is_other_certificate) {
            channel.lock().await.state = ChannelState::Changed;
        }
        Ok(result)
    }

    /// The encrypted connections to an address; `None` if it offers none.
    async fn open(
        &self,
        address: &str,
        channel: &tokio::sync::Mutex<Channel>,
    ) -> Result<Option<Connections>, Failure> {
        let began = Instant::now();
        let mut channel = channel.lock().await;
        if let Some((at, failure)) = &channel.failure
            && *at > began
        {
            return Err(failure.clone());
        }
        match &channel.state {
            ChannelState::Encrypted(connections) => return Ok(Some(connections.clone())),
            ChannelState::Plain { since } if since.elapsed() < PLAIN_FOR => return Ok(None),
            ChannelState::Unknown | ChannelState::Plain { .. } | ChannelState::Changed => {}
        }
        let offer = self.ask_for_encryption(address).await;
        match offer.inspect_err(|failure| channel.failure = Some((Instant::now(), failure.clone())))? {
            Ok((certificate, connections)) => {
                self.pin_saved_login(address, certificate, &connections).await;
                channel.state = ChannelState::Encrypted(connections.clone());
                Ok(Some(connections))
            }
            Err(obstacle) if matches!(channel.state, ChannelState::Changed) => {
                Err(self.unsent(&format!("{address} has stopped encrypting ({obstacle}), and got no key")))
            }
            Err(_) => {
                channel.state = ChannelState::Plain { since: Instant::now() };
                Ok(None)
            }
        }
    }

    /// The certificate at an address with connections under it, or why there are none. A fault that may pass is a failure.
    async fn ask_for_encryption(
        &self,
        address: &str,
    ) -> Result<Result<(LoginCertificate, Connections), String>, Failure> {
        let root = address::without_pages(address).unwrap_or_else(|| address.to_owned());
        let request = self
            .connections
            .of(Pool::Calls)
            .request(Method::POST, format!("{root}{}", IssueLoginCertificate.target()));
        let request = Self::identified(request).header(CONTENT_LENGTH, 0).timeout(ANSWER_WITHIN);
        let response = request.send().await.map_err(|error| unapplied(self.unreachable(&error)))?;
        if !response.status().is_success() {
            return match unapplied(self.problem(response).await) {
                // A proxy may want a login of its own, or pass only some paths on.
                Failure::Problem(problem) if matches!(problem.status, 401 | 404) => {
                    Ok(Err("the server offers no certificate".to_owned()))
                }
                Failure::Problem(problem)
                    if !matches!(
                        problem.kind.as_str(),
                        "bad-parameter" | "not-ready" | "stopping" | "overloaded"
                    ) =>
                {
                    Ok(Err(problem.detail))
                }
                failure => Err(failure),
            };
        }
        let answer = self.body(response, MAX_ANSWER).await.map_err(unapplied)?;
        let Ok(certificate) = read_json::<LoginCertificate>(&answer) else {
            return Ok(Err("the server offers no certificate".to_owned()));
        };
        let connections = Connections::new(&Trust::Pinned(certificate.clone()), true)
            .map_err(|error| self.unsent(&format!("{error:#}")))?;
        let probe = Url::parse(&format!("{root}{}", CheckLiveness.target()))
            .map_err(|error| Failure::Usage(error.to_string()))?;
        match connections.of(Pool::Calls).head(with_tls(probe)).timeout(ANSWER_WITHIN).send().await {
            Ok(_) => Ok(Ok((certificate, connections))),
            Err(error) if error.is_timeout() || tls::is_connection_refused(&error) => {
                Err(unapplied(self.unreachable(&error)))
            }
            Err(_) => Ok(Err("TLS does not reach the node, as behind a proxy".to_owned())),
        }
    }

    /// The failure of a request that was not sent.
    fn unsent(&self, reason: &str) -> Failure {
        unapplied(self.silent(reason))
    }
}

/// Whether a request is one that an operator needs for a node that is not ready.
fn is_about_node(url: &Url) -> bool {
    let Some((_, path)) = url.path().split_once("/v1/") else { return true };
    matches!(
        path.split('/').next(),
        Some("status" | "summary" | "health" | "cluster" | "disks" | "key-reset")
    )
}

fn is_other_certificate(error: &reqwest::Error) -> bool {
    error.is_connect() && tls::refusal(error).is_some()
}

/// A failure before the caller's own request has left.
fn unapplied(mut failure: Failure) -> Failure {
    if let Failure::Unreachable { effect, .. } = &mut failure {
        *effect = Effect::NotApplied;
    }
    failure
}
