//! Sends a request, repeats it on another node where that is safe, and turns an error into a [`Failure`].

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Result;
use futures::future::BoxFuture;
use kepler_protocol::api::Problem;
use kepler_protocol::api::endpoint::{
    CheckBackupTarget, Endpoint as _, IssueLoginCertificate, ListBackupSnapshots,
};
use reqwest::header::CONTENT_TYPE;
use reqwest::{Method, Request, RequestBuilder, Response, StatusCode};

use super::connections::Pool;
use super::fitness::Condition;
use super::nodes::ANY_NODE;
use super::watchdog::{AnsweredBy, PATIENCE};
use super::{Client, Failover, knows_cluster_id, read_json, tls};
use crate::failure::{Effect, Failure};

/// The longest problem document that is read, in bytes.
const MAX_PROBLEM: usize = 64 << 10;

/// See [`Client::identify_as_mount`].
static IS_MOUNT: AtomicBool = AtomicBool::new(false);

/// Whether a request changes nothing. Some reads are a POST, to keep secrets out of their URL, or because the first one
/// creates what it returns.
fn only_reads(request: &Request) -> bool {
    let path = request.url().path();
    request.method().is_safe()
        || path == CheckBackupTarget.target()
        || path == ListBackupSnapshots.target()
        || path == IssueLoginCertificate.target()
}

impl Client {
    /// Makes all clients of this process say that it is a mount. Share links then follow an editor's save.
    pub fn identify_as_mount() {
        IS_MOUNT.store(true, Ordering::Relaxed);
    }

    /// A request with the client's version and credentials. It is not directed to a node yet.
    pub(super) fn prepare(&self, method: Method, target: &str) -> RequestBuilder {
        let request =
            Self::identified(self.connections.of(Pool::Calls).request(method, format!("{ANY_NODE}{target}")));
        match &self.login.token {
            Some(token) => request.bearer_auth(token),
            None => request,
        }
    }

    /// Adds the client's version.
    pub(super) fn identified(request: RequestBuilder) -> RequestBuilder {
        let program = if IS_MOUNT.load(Ordering::Relaxed) {
            concat!("kepler-mount/", env!("CARGO_PKG_VERSION"))
        } else {
            concat!("kepler/", env!("CARGO_PKG_VERSION"))
        };
        request.header("Kepler-Client", program)
    }

    /// Sends a request, and returns its response if that is a success.
    ///
    /// If a node fails, the next one is asked, provided that the body can be sent twice, and the request changes nothing or
    /// was not applied. A read that a sick node has answered is repeated once, if a better node is found.
    ///
    /// # Errors
    /// [`Failure::Problem`] with what the node said, [`Failure::Unreachable`] if it said nothing.
    pub(super) fn send(&self, request: RequestBuilder, pool: Pool) -> BoxFuture<'_, Result<Response>> {
        Box::pin(self.send_unboxed(request, pool))
    }

    async fn send_unboxed(&self, request: RequestBuilder, pool: Pool) -> Result<Response> {
        let request = request.build().map_err(|error| self.unreachable(&error))?;
        let mut failover = self.failover();
        let mut no_quorum = None;
        let mut may_repeat_success = only_reads(&request);
        loop {
            let Some(copy) = request.try_clone() else {
                let response = self.attempt(request, pool).await?;
                self.leave_if_sick(&response).await;
                return Ok(response);
            };
            let failure = match self.attempt(copy, pool).await {
                Ok(response) => {
                    if self.leave_if_sick(&response).await && std::mem::take(&mut may_repeat_success) {
                        continue;
                    }
                    return Ok(response);
                }
                Err(failure) => failure,
            };
            let is_repeated = failure.can_repeat(only_reads(&request)) && failover.next(&failure).await;
            match (failure, no_quorum.take()) {
                (Failure::Problem(problem), _) if is_repeated && problem.kind == "no-quorum" => {
                    no_quorum = Some(problem)
                }
                (_, earlier) if is_repeated => no_quorum = earlier,
                // The answer of a node that is up says more than the silence of one that is down.
                (Failure::Unreachable { effect: Effect::NotApplied, .. }, Some(problem)) => {
                    return Err(Failure::Problem(problem).into());
                }
                (failure, _) => return Err(failure.into()),
            }
        }
    }

    /// Moves to a better node if a response shows a sick one, and returns whether it did. The next command starts there too.
    async fn leave_if_sick(&self, response: &Response) -> bool {
        let Some(AnsweredBy(node)) = response.extensions().get().copied() else { return false };
        let has_left = self.leave_for_better(node, Condition::of(response.headers())).await;
        if has_left {
            self.refresh_addresses(self.nodes.current()).await;
        }
        has_left
    }

    /// The retries that one request has.
    pub fn failover(&self) -> Failover {
        Failover::new(self.candidates())
    }

    /// Sends a request to the current node. If that node is down, later requests go to the next one.
    async fn attempt(&self, request: Request, pool: Pool) -> Result<Response, Failure> {
        if self.nodes.have_all_failed() {
            Box::pin(self.find_by_local_name()).await;
        }
        let node = self.nodes.current();
        let changes = !only_reads(&request);
        let is_upload = request.body().is_some_and(|body| body.as_bytes().is_none());
        let patience = if changes { PATIENCE } else { Duration::ZERO };
        let answer = self.while_ready(node, patience, self.execute(node, request, pool));
        let answer = if is_upload { answer.await } else { self.unless_silent(node, answer).await };
        let noting_doubt = |failure| if changes { with_doubt(failure) } else { failure };
        let answer = answer.map_err(noting_doubt)?;
        let has_responded = answer.is_ok();
        if has_responded {
            *self.stranger.lock() = None;
            self.nodes.forget_misses();
            self.refresh_addresses(node).await;
        }
        let failure = match answer {
            Ok(mut response) if response.status().is_success() => {
                response.extensions_mut().insert(AnsweredBy(node));
                return Ok(response);
            }
            Ok(response) => noting_doubt(self.problem(response).await),
            Err(failure) => noting_doubt(failure),
        };
        if failure.can_repeat(true) {
            self.nodes.pass_over(node);
        }
        // A refusal is no reason to search the network.
        if has_responded {
            self.nodes.forget_misses();
        }
        Err(failure)
    }

    /// The failure that an error response stands for.
    pub(super) async fn problem(&self, response: Response) -> Failure {
        let status = response.status();
        let may_be_proxy = may_be_proxy_outage(&response);
        let text = self.body(response, MAX_PROBLEM).await.unwrap_or_default();
        let document = read_json(&text);
        if may_be_proxy && document.is_err() {
            return self.behind_proxy(status);
        }
        let advice = match status {
            StatusCode::PAYLOAD_TOO_LARGE => {
                "raise the proxy's limit on the size of a request, or connect to a node directly"
            }
            _ => "run `kepler version` to check that it is a KeplerFS node",
        };
        let mut problem = document.unwrap_or_else(|_| {
            let detail = format!("{} answered {status}: {advice}", self.nodes);
            Problem::new("unknown-answer".to_owned(), status.to_string(), status.as_u16(), detail)
        });
        let is_refused_sign_in = matches!(
            problem.kind.as_str(),
            "wrong-password" | "code-required" | "wrong-code" | "code-used" | "clock-off"
        );
        if problem.status == 401 && !is_refused_sign_in {
            let is_temporary = self.login.cluster.as_ref().is_some_and(|cluster| cluster.has_temporary_key);
            problem.detail = match &self.unused_login {
                Some(saved) => format!(
                    "{url} needs a key, and your saved login is only for {saved}: use that address in --url or \
                     KEPLER_URL, or run `kepler login {url}`",
                    url = self.nodes.address()
                ),
                None if is_temporary => format!(
                    "{}: your saved login was temporary, because one of the two machines was off; run `kepler login` again",
                    problem.detail
                ),
                None => format!(
                    "{}: set --token or KEPLER_TOKEN, or use `kepler login [--user NAME]`",
                    problem.detail
                ),
            };
        }
        advise_upgrade(&mut problem);
        Failure::Problem(Box::new(problem))
    }

    /// As [`Client::unreachable`], but tells the cluster with a new certificate from another server.
    ///
    /// After a lock-out, only the stolen machine still has the pinned certificate. A failover would lead there.
    pub(super) async fn connection_failure(&self, error: &reqwest::Error) -> Failure {
        let failure = self.unreachable(error);
        if error.is_connect()
            && tls::refusal(error).is_some()
            && let Some(id) = self.pinned_cluster_id()
            && let Some(url) = error.url().map(|url| format!("http://{}", url.authority()))
            && Box::pin(knows_cluster_id(&url, &id)).await == Some(true)
        {
            return Failure::OutdatedLogin { url };
        }
        failure
    }

    /// The failure when no response arrived, or it broke off.
    pub(super) fn unreachable(&self, error: &reqwest::Error) -> Failure {
        let mut reason = error.to_string();
        let mut source = std::error::Error::source(error);
        while let Some(cause) = source {
            reason = cause.to_string();
            source = cause.source();
        }
        if error.is_builder() {
            return Failure::Usage(format!("invalid request: {reason}"));
        }
        match tls::refusal(error) {
            Some((reason, advice)) if !self.nodes.is_pinned => {
                return Failure::Insecure { url: self.nodes.address(), reason, advice };
            }
            // In another network this is ordinary, and a sync waits as it does in any outage.
            Some(_) if error.is_connect() => {
                *self.stranger.lock() = error.url().map(|url| url.authority().to_owned());
            }
            _ => {}
        }
        if let Some(stranger) = &*self.stranger.lock() {
            reason = format!(
                "{stranger} did not show your cluster's certificate, and got no key (if you are at home and the cluster \
                 was set up anew or its keys were reset, run `kepler logout` and log in again)"
            );
        }
        let effect = if error.is_connect() { Effect::NotApplied } else { Effect::Unknown };
        Failure::Unreachable { url: self.nodes.to_string(), reason, effect, proxy_status: None }
    }

    /// The failure when a reverse proxy got no answer from the node. The proxy does not say whether it passed the request on.
    fn behind_proxy(&self, status: StatusCode) -> Failure {
        Failure::Unreachable {
            url: self.nodes.to_string(),
            reason: format!("a proxy answered {status}"),
            effect: Effect::Unknown,
            proxy_status: Some(status.as_u16()),
        }
    }

    /// The failure when a node got a request and did not answer.
    pub fn silent(&self, reason: &str) -> Failure {
        Failure::Unreachable {
            url: self.nodes.to_string(),
            reason: reason.to_owned(),
            effect: Effect::Unknown,
            proxy_status: None,
        }
    }

    /// The failure when a node's report of a long operation ends without a result.
    pub(super) fn interrupted(&self) -> Failure {
        Failure::Interrupted(self.nodes.to_string())
    }
}

/// Whether a response may be a reverse proxy's report that the node behind it did not answer. A node's own errors are problem
/// documents, also in the headers of a response to `HEAD`. Cloudflare uses the statuses from 520 on, and Traefik 499.
fn may_be_proxy_outage(response: &Response) -> bool {
    let media_type = response.headers().get(CONTENT_TYPE);
    let is_from_node =
        media_type.is_some_and(|kind| kind.as_bytes().starts_with(b"application/problem+json"));
    matches!(response.status().as_u16(), 499 | 502..=504 | 520..=530) && !is_from_node
}

/// Adds to the failure of a request that changes something that it may have been carried out.
fn with_doubt(mut failure: Failure) -> Failure {
    if let Failure::Unreachable { reason, effect: Effect::Unknown, .. } = &mut failure {
        reason.push_str("; the request may have taken effect: check before you retry");
    }
    failure
}

/// A node that does not know a route, a parameter or a field of this client is probably older than the client.
fn advise_upgrade(problem: &mut Problem) {
    const ADVICE: &str = "if `kepler version` shows an older release there, upgrade it";
    let detail = &problem.detail;
    problem.detail = match problem.status {
        // The node's own words are for someone who has typed a URL.
        404 if detail.starts_with("no such path") => format!("the node does not know this request: {ADVICE}"),
        400 if detail.starts_with("unknown parameter") || detail.contains(": unknown field `") => {
            format!("the node does not know this request ({detail}): {ADVICE}")
        }
        _ => return,
    };
}
