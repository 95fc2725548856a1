//! The cluster, as people see it through this node, and the words of an operator that change it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::stream;
use kepler_protocol::api;
use kepler_protocol::health::{self, Facts};
use kepler_protocol::node_id::NodeId;
use kepler_protocol::recent;
use kepler_protocol::replica::{Operator, OperatorRefused};
use kepler_protocol::view::State;
use kepler_protocol::wire::operations::{self, Answer, Question, Told};
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;

use super::host::CLOCK_UNSET;
use super::members::ring_info;
use super::{Cluster, EventStream, OperatorError, ReadError, Service};
use crate::clock::wall_clock;
use crate::replication::catalog::CommandError;

/// How long members that compare their chunks are waited for before they are called anything but well.
const COMPARISON: Duration = Duration::from_secs(3);

/// How often the health is looked at while somebody follows events; longer in large clusters, so that
/// the questions a second do not grow with the members.
const WATCH_EVERY: Duration = Duration::from_secs(5);

/// Who follows events without being somebody: the node's own memory of them.
const RECORDERS: usize = 1;

#[async_trait::async_trait]
impl Cluster for Service {
    async fn cluster(&self) -> api::Cluster {
        self.members().await
    }

    fn ring(&self) -> api::RingDump {
        let (view, roster_status) = (self.chunks.view(), self.roster_status.borrow());
        let tokens = view.ring().tokens();
        api::RingDump {
            ring: ring_info(&view, &roster_status),
            replication_factor: roster_status.replicas().map_or(0, |(wanted, _)| wanted),
            tokens: tokens
                .map(|(token, node)| api::TokenInfo { token: format!("{token:016x}"), node })
                .collect(),
        }
    }

    async fn status(&self) -> Result<api::NodeStatus, ReadError> {
        let usage = self.store.usage().await.map_err(|e| ReadError::Store(e.into()))?;
        let queue = self.store.queue_status().await.map_err(|e| ReadError::Store(e.into()))?;
        let waiting_for = self.readiness().err();
        Ok(api::NodeStatus {
            id: self.me,
            version: kepler_version::VERSION.to_owned(),
            uptime_secs: (self.store.now() - self.started).as_secs(),
            ready: waiting_for.is_none(),
            waiting_for,
            storage: api::StorageStatus {
                chunks: usage.chunks,
                bytes: usage.bytes,
                free: usage.free,
                reserve: usage.reserve,
                capacity: self.store.capacity(),
            },
            queue: api::QueueStatus {
                depth: queue.depth,
                oldest_secs: queue.oldest.map(|oldest| oldest.as_secs()),
                targets: queue
                    .targets
                    .into_iter()
                    .map(|(node, chunks)| api::Queued { node, chunks })
                    .collect(),
            },
            files: usage.files,
            transfers: self.swarm.stats().in_flight as u64,
            healing: self.own_health().await,
            bandwidth: self.swarm.throttle().bandwidth(),
        })
    }

    fn readiness(&self) -> Result<(), String> {
        if self.catalog.is_halted() {
            return Err(CommandError::Halted.to_string());
        }
        if self.catalog.is_stuck() {
            return Err("its disk is full".into());
        }
        let standing = self.roster_status.borrow().standing().clone();
        standing.map_err(|why| if wall_clock().is_unset() { CLOCK_UNSET.to_owned() } else { why })
    }

    /// Who has only begun to compare its chunks with the others is waited for a little: where there are few they are
    /// compared by then.
    async fn health(&self) -> api::Health {
        let begun = Instant::now();
        loop {
            let health = self.health_now().await;
            if !health.nodes.iter().any(|node| node.comparing) || begun.elapsed() >= COMPARISON {
                return health;
            }
            tokio::time::sleep(COMPARISON / 10).await;
        }
    }

    async fn recent(&self, all: bool, past: Duration) -> api::Recent {
        let me = self.me;
        let (asked, away) = if all { self.some() } else { ([me].into(), BTreeSet::new()) };
        let millis = u64::try_from(past.as_millis()).unwrap_or(u64::MAX);
        let answers = self.ask(asked, &Question::Recent(millis)).await;
        let (mut events, mut silent, mut measured) = (Vec::new(), away, BTreeMap::new());
        for (node, answer) in answers {
            let Some(Answer::Recent(operations::Recent { samples, events: told })) = answer else {
                silent.insert(node);
                continue;
            };
            events.extend(told.into_iter().filter_map(|Told { at, number, event }| {
                let event = serde_json::from_str(&event).ok()?;
                Some((at, api::PastEvent { node, at, number, event }))
            }));
            measured.insert(node, samples);
        }
        events.sort_by_key(|(at, event)| (*at, event.node, event.number));
        let cluster = all.then(|| recent::sum(measured.values().map(Vec::as_slice)));
        api::Recent {
            node: me,
            interval_secs: recent::EVERY.as_secs(),
            samples: measured.remove(&me).unwrap_or_default(),
            cluster,
            events: events.into_iter().map(|(_, event)| event).collect(),
            silent: silent.into_iter().collect(),
        }
    }

    fn events(&self) -> EventStream {
        Box::pin(stream::unfold(self.events.subscribe(), async |mut events| match events.recv().await {
            Ok(event) => Some((Ok(event), events)),
            Err(RecvError::Lagged(missed)) => Some((Err(missed), events)),
            Err(RecvError::Closed) => None,
        }))
    }

    async fn leave(&self, fewer_copies: bool) -> Result<api::Accepted, OperatorError> {
        self.roster_status.borrow().standing().clone().map_err(OperatorError::NotReady)?;
        match self.healer.leave(fewer_copies).await {
            Some(Ok(())) => Ok(self.accepted()),
            Some(Err(stays)) => Err(OperatorError::Conflict(stays.to_string())),
            None => Err(OperatorError::Stopping),
        }
    }

    async fn stay(&self) -> Result<api::Accepted, OperatorError> {
        match self.healer.stay().await {
            Some(true) => Ok(self.accepted()),
            Some(false) => Err(OperatorError::Conflict("this node is not leaving".to_owned())),
            None => Err(OperatorError::Stopping),
        }
    }

    async fn forget(&self, nodes: BTreeSet<NodeId>, lost: bool) -> Result<api::Accepted, OperatorError> {
        if nodes.contains(&self.me) {
            return Err(OperatorError::Conflict(
                "a node cannot forget itself: send the request to another node, or use `kepler \
                 cluster leave`"
                    .to_owned(),
            ));
        }
        let words: Vec<Operator> = match lost {
            true => vec![Operator::ForgetLost(nodes)],
            false => nodes.into_iter().map(Operator::Forget).collect(),
        };
        let service = self.clone();
        self.to_its_end(async move {
            for word in words {
                service.catalog.operate(word).await.map_err(not_forgotten)?;
            }
            Ok(service.accepted())
        })
        .await
    }
}

impl Service {
    async fn health_now(&self) -> api::Health {
        let view = self.chunks.view();
        let roster_status = self.roster_status.borrow().clone();
        let states: BTreeMap<NodeId, State> = view.members().map(|m| (m.id, m.state)).collect();
        let roster = roster_status.roster().map(AsRef::as_ref);
        let mut asked = health::members(roster, &states);
        asked.insert(self.me);
        let nodes = self.ask_health(asked, &view).await;
        let keys_at_risk = self.keys_at_risk().await;
        // A halted node's own roster means nothing: it is judged as a node outside any cluster.
        let halted = self.catalog.is_halted().then(|| CommandError::Halted.to_string());
        let (roster, standing) = match &halted {
            Some(why) => (None, Err(why.as_str())),
            None => (roster, roster_status.standing().as_ref().copied().map_err(String::as_str)),
        };
        let successors = health::successors(roster, &view);
        let facts = Facts { roster, states: &states, successors: &successors, standing, keys_at_risk };
        health::judge(facts, nodes)
    }

    /// Tells those who follow events when the word for the cluster's health changes, until the node stops.
    /// While nobody follows, nobody is asked.
    pub async fn watch_health(self) {
        let stop = self.tasks.stop();
        let mut last = None;
        loop {
            let members = self.chunks.view().members().count();
            let pause = WATCH_EVERY.max(Duration::from_millis(100 * members as u64));
            if stop.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
                return;
            }
            if self.events.receiver_count() <= RECORDERS {
                last = None;
                continue;
            }
            let Some(health) = stop.run_until_cancelled(self.health()).await else { return };
            if last.replace(health.status).is_some_and(|last| last != health.status) {
                let _ = self.events.send(api::Event::Health { status: health.status });
            }
        }
    }

    /// This node did it, or has begun to.
    fn accepted(&self) -> api::Accepted {
        api::Accepted { nodes: vec![api::Answered { node: self.me, accepted: true, detail: None }] }
    }
}

/// Why a member is not forgotten; `None` where there is no catalog any more.
fn not_forgotten(refused: Option<OperatorRefused>) -> OperatorError {
    match refused {
        None => OperatorError::Stopping,
        Some(OperatorRefused::NotYet(reason) | OperatorRefused::NotReady(reason)) => {
            OperatorError::NotReady(reason)
        }
        Some(OperatorRefused::NotAMember(node)) => OperatorError::NotAMember(node),
        Some(alive @ OperatorRefused::Alive(_)) => {
            OperatorError::Conflict(format!("{alive}; decommission a live member with: kepler cluster leave"))
        }
        Some(left @ OperatorRefused::MajorityLeft { .. }) => OperatorError::Conflict(left.to_string()),
    }
}
