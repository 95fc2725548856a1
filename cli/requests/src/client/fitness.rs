//! Asks nodes how well they work, and moves to a better one.
//!
//! With one address, or without a better node, a client stays and takes what it gets.

use std::time::{Duration, Instant};

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use kepler_protocol::api::endpoint::{CheckReadiness, Endpoint as _};
use kepler_protocol::api::{Problem, fitness_header};
use reqwest::StatusCode;
use reqwest::header::HeaderMap;

use super::connections::Pool;
use super::{Client, is_local_answer, read_json, tls};
use crate::failure::Failure;

/// How long the other nodes have to say that they are better.
const SEARCH_WITHIN: Duration = Duration::from_secs(2);

/// The least time between two searches. Each waits for the machines that are off.
const SEARCH_EVERY: Duration = Duration::from_secs(30);

/// The longest refusal of a probe that is read, in bytes.
const MAX_REFUSAL: u64 = 4 << 10;

/// How well a node works. A greater value is worse.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Fit,
    /// It says that it is much slower than the others.
    Slow,
    /// The answer is no verdict: the node is stopping, a proxy has answered, or the login is outdated.
    Unknown,
    /// It lacks its disk or a majority.
    Unfit,
    /// It does not answer.
    Silent,
}

impl Condition {
    /// What a successful response shows of its node.
    pub fn of(headers: &HeaderMap) -> Self {
        match headers.get(fitness_header::NAME) {
            _ if is_local_answer(headers) => Self::Unfit,
            Some(word) if word == fitness_header::SLOW => Self::Slow,
            Some(_) => Self::Unfit,
            None => Self::Fit,
        }
    }
}

impl Client {
    /// Moves to a better node if the current one is slow or unfit. Call it during a long response.
    pub async fn prefer_fit_node(&self) {
        if self.nodes.count() > 1 {
            let node = self.nodes.current();
            let condition = self.probe(node, SEARCH_WITHIN).await;
            self.leave_for_better(node, condition).await;
        }
    }

    /// Asks a node whether it is ready for writes.
    pub(super) fn probe(&self, node: usize, within: Duration) -> BoxFuture<'_, Condition> {
        Box::pin(async move {
            let target = CheckReadiness { writes: Some("true".to_owned()) }.target();
            let Some(url) = self.nodes.url_of(node, &target) else { return Condition::Silent };
            let response = match self.connections.of(Pool::Calls).get(url).timeout(within).send().await {
                Ok(response) => response,
                // A node that is stopping refuses connections, but still finishes its requests.
                Err(error) if tls::is_connection_refused(&error) => return Condition::Unknown,
                Err(error) => {
                    return match self.connection_failure(&error).await {
                        Failure::OutdatedLogin { .. } => Condition::Unknown,
                        _ => Condition::Silent,
                    };
                }
            };
            if response.status().is_success() {
                return Condition::of(response.headers());
            }
            if response.status() != StatusCode::SERVICE_UNAVAILABLE
                || response.content_length().is_none_or(|length| length > MAX_REFUSAL)
            {
                return Condition::Unknown;
            }
            match read_json::<Problem>(&response.bytes().await.unwrap_or_default()) {
                Ok(problem) if problem.kind == "not-ready" => Condition::Unfit,
                _ => Condition::Unknown,
            }
        })
    }

    /// Makes a better node than `node` the current one, and returns whether requests go to another node now.
    pub(super) fn leave_for_better(&self, node: usize, condition: Condition) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            if matches!(condition, Condition::Fit | Condition::Unknown) || self.nodes.count() == 1 {
                return false;
            }
            let mut searched = self.searched.lock().await;
            if self.nodes.current() != node {
                return true;
            }
            if searched.is_some_and(|at| at.elapsed() < SEARCH_EVERY) {
                return false;
            }
            let better = self.find_better(node, condition).await;
            *searched = Some(Instant::now());
            let Some(better) = better else { return false };
            self.nodes.move_to(better);
            true
        })
    }

    /// The first other node that says it is fit, or else a slow one if that is better.
    async fn find_better(&self, node: usize, condition: Condition) -> Option<usize> {
        let others = self.nodes.numbers().into_iter().filter(|other| *other != node);
        let mut probes: FuturesUnordered<_> =
            others.map(|other| async move { (other, self.probe(other, SEARCH_WITHIN).await) }).collect();
        let mut slow = None;
        while let Some((other, found)) = probes.next().await {
            match found {
                Condition::Fit => return Some(other),
                Condition::Slow if condition > found => slow = Some(other),
                _ => {}
            }
        }
        slow
    }
}
