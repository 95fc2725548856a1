//! Asks members, this node included, about themselves.
//!
//! Questions go over the swarm, never to another node's HTTP port, and [`Responder`] answers them there. A member that does
//! not answer in time is reported as silent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _};
use kepler_api as api;
use kepler_api::NodeHealth;
use kepler_api::wire::{Answer, Copied, MAX_REPLACED, Question, Replaced};
use kepler_base::clock::wall_clock;
use kepler_catalog::seen::Seen;
use kepler_health::NodeReport;
use kepler_net::swarm;
use kepler_replication::{Handles, RosterStatus};
use kepler_types::chunk::ChunkId;
use kepler_types::fitness::Fitness;
use kepler_types::name::Name;
use kepler_types::node_id::NodeId;
use kepler_types::time::UnixMillis;
use kepler_types::version::Dot;
use kepler_types::view::{Member, State, View};
use kepler_types::wire::Load;
use tokio::sync::watch;

use crate::ReadError;
use crate::storage::responder::Responder;

/// How long a member has to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

const ASKED_AT_ONCE: usize = 64;

/// The most members that are asked about the past, because each answer can be large.
const SAMPLE: usize = 64;

/// Members that are asked at once where any holder of a chunk can answer.
const HOLDERS_AT_ONCE: usize = 3;

/// The asking side of the operations protocol.
pub struct Members {
    me: NodeId,
    swarm: swarm::Handle,
    view: watch::Receiver<Arc<View>>,
    roster_status: watch::Receiver<RosterStatus>,
    responder: Arc<Responder>,
}

impl Members {
    pub fn new(handles: &Handles, responder: Arc<Responder>) -> Self {
        let Handles { me, swarm, view, roster_status, .. } = handles.clone();
        Self { me, swarm, view, roster_status, responder }
    }

    /// Whether a member has left, or was forgotten.
    fn is_gone(&self, view: &View, member: &Member) -> bool {
        self.roster_status.borrow().shown_state(view, member) == State::Left
    }

    /// This node and all reachable members.
    pub fn reachable(&self) -> BTreeSet<NodeId> {
        let view = self.view.borrow();
        view.members().filter(|m| m.state.is_reachable()).map(|m| m.id).chain([self.me]).collect()
    }

    /// This node and other reachable members, at most [`SAMPLE`]; and the unreachable members.
    pub fn sample(&self) -> (BTreeSet<NodeId>, BTreeSet<NodeId>) {
        let view = self.view.borrow().clone();
        let is_reachable = |m: &&Member| m.state.is_reachable() || m.id == self.me;
        let (reachable, away): (Vec<_>, Vec<_>) =
            view.members().filter(|m| !self.is_gone(&view, m)).partition(is_reachable);
        let asked = [self.me].into_iter().chain(reachable.into_iter().map(|m| m.id)).take(SAMPLE).collect();
        (asked, away.into_iter().map(|m| m.id).collect())
    }

    /// Asks one member, which may be this node.
    pub fn ask_one<'a>(
        &'a self,
        node: NodeId,
        question: &'a Question,
        within: Duration,
    ) -> BoxFuture<'a, Option<Answer>> {
        Box::pin(async move {
            if node == self.me {
                return tokio::time::timeout(within, self.responder.answer(question.clone())).await.ok()?;
            }
            let answer = send_question(&self.swarm, node, question, within).await.ok()?;
            minicbor::decode(&answer).ok()
        })
    }

    /// Asks several members; `None` for each that is silent.
    pub async fn ask(
        &self,
        nodes: BTreeSet<NodeId>,
        question: &Question,
    ) -> BTreeMap<NodeId, Option<Answer>> {
        futures::stream::iter(nodes)
            .map(|node| async move { (node, self.ask_one(node, question, ANSWER_WITHIN).await) })
            .buffer_unordered(ASKED_AT_ONCE)
            .collect()
            .await
    }

    /// Sends an operator's command to this node or to `all` members.
    pub async fn command(&self, all: bool, command: &Question) -> api::Accepted {
        let nodes = if all { self.reachable() } else { [self.me].into() };
        let answers = self.ask(nodes, command).await.into_iter().map(|(node, answer)| {
            let detail = match answer {
                Some(Answer::Accepted) => None,
                Some(Answer::Refused(why)) => Some(why),
                _ => Some("it did not respond: try again".to_owned()),
            };
            api::Answered { node, accepted: detail.is_none(), detail }
        });
        api::Accepted { nodes: answers.collect() }
    }

    /// Each answering member's copies of these chunks, in the order of `ids`, which must fit one question.
    pub async fn copies(&self, ids: &[ChunkId]) -> BTreeMap<NodeId, Vec<Copied>> {
        let answers = self.ask(self.reachable(), &Question::Verified(ids.to_vec())).await;
        let answers = answers.into_iter().filter_map(|(node, answer)| match answer {
            Some(Answer::Verified(copies)) if copies.len() == ids.len() => Some((node, copies)),
            _ => None,
        });
        answers.collect()
    }

    /// The replaced versions of a name that members remember, most recently replaced first; at most [`MAX_REPLACED`].
    pub async fn replaced(&self, name: &Name) -> Vec<Replaced> {
        let answers = self.ask(self.sample().0, &Question::Replaced(name.clone())).await;
        let mut found: BTreeMap<Dot, Replaced> = BTreeMap::new();
        for answer in answers.into_values() {
            let Some(Answer::Replaced(replaced)) = answer else { continue };
            for one in replaced.into_iter().take(MAX_REPLACED) {
                let known = found.entry(one.dot).or_insert_with(|| one.clone());
                known.gone_at = known.gone_at.min(one.gone_at);
            }
        }
        let mut found: Vec<Replaced> = found.into_values().collect();
        found.sort_by_key(|one| std::cmp::Reverse((one.gone_at, one.created_at, one.dot)));
        found.truncate(MAX_REPLACED);
        found
    }

    /// Whether a member holds a chunk for a version that survives or ended after `time`. This node is asked first, and then
    /// the others in the order of the chunk's preference list.
    ///
    /// # Errors
    /// No member confirmed it, and some were silent.
    pub async fn was_current_after(&self, id: ChunkId, time: UnixMillis) -> Result<bool, ReadError> {
        let question = &Question::CurrentAfter(id, time);
        let ask = move |node| async move {
            match self.ask_one(node, question, ANSWER_WITHIN).await {
                Some(Answer::CurrentAfter(confirms)) => Some(confirms),
                _ => None,
            }
        };
        let own = ask(self.me).await;
        if own == Some(true) {
            return Ok(true);
        }
        let mut others = self.view.borrow().ring().owners(id.key(), SAMPLE);
        others.retain(|node| *node != self.me);
        let others = futures::stream::iter(others).map(ask).buffer_unordered(HOLDERS_AT_ONCE);
        any_confirms(futures::stream::iter([own]).chain(others)).await
    }

    /// The wall clock of each of `nodes`; `None` for those that are unreachable or silent.
    pub async fn clocks(&self, nodes: BTreeSet<NodeId>) -> Vec<Option<UnixMillis>> {
        let answers = self.ask(&nodes & &self.reachable(), &Question::Clock).await;
        let clock = |node| match answers.get(node) {
            Some(Some(Answer::Clock(time))) => Some(*time),
            _ => None,
        };
        nodes.iter().map(clock).collect()
    }

    /// What another member stores, unless it is silent.
    pub async fn load_of(&self, node: NodeId, within: Duration) -> Option<Load> {
        let answer = self.swarm.call(node, swarm::Service::Load, Default::default(), within).await.ok()?;
        minicbor::decode(&answer).ok()
    }

    /// What each of the other members stores, without those that are unreachable or silent.
    pub async fn loads_of_others(&self) -> BTreeMap<NodeId, Load> {
        let mut others = self.reachable();
        others.remove(&self.me);
        futures::stream::iter(others)
            .map(|node| async move { Some((node, self.load_of(node, ANSWER_WITHIN).await?)) })
            .buffer_unordered(ASKED_AT_ONCE)
            .filter_map(std::future::ready)
            .collect()
            .await
    }

    /// The dots that each of `nodes` has seen; `None` for those that are unreachable or silent.
    pub async fn seen(&self, nodes: BTreeSet<NodeId>) -> Vec<Option<Seen>> {
        let answers = self.ask(&nodes & &self.reachable(), &Question::Seen).await;
        let seen = |node| match answers.get(node) {
            Some(Some(Answer::Seen(bytes))) => minicbor::decode(bytes).ok(),
            _ => None,
        };
        nodes.iter().map(seen).collect()
    }

    /// The health of each of `nodes`, by id, completed by what gossip knows of them.
    pub async fn health(&self, nodes: BTreeSet<NodeId>, view: &View) -> Vec<NodeReport> {
        let asking = futures::stream::iter(nodes).map(|node| self.health_of(node, view));
        let mut answers: Vec<NodeReport> = asking.buffer_unordered(ASKED_AT_ONCE).collect().await;
        answers.sort_by_key(|report| report.health.node);
        answers
    }

    /// The same, but a member whose disk hangs counts as silent without being asked.
    pub async fn health_unless_hung(&self, nodes: BTreeSet<NodeId>, view: &View) -> Vec<NodeReport> {
        let (hung, others) = nodes.into_iter().partition(|node| view.fitness(node) == Fitness::HungDisk);
        let mut reports = self.health(others, view).await;
        for node in hung {
            let mut report = NodeReport::silent(node);
            report.condition.fitness = Fitness::HungDisk;
            reports.push(report);
        }
        reports.sort_by_key(|report| report.health.node);
        reports
    }

    /// The background tasks of each member. An unreachable one is listed without being asked.
    pub async fn tasks(&self) -> api::Tasks {
        let view = self.view.borrow().clone();
        let mut answers = self.ask(self.reachable(), &Question::Health).await;
        for member in view.members().filter(|member| !self.is_gone(&view, member)) {
            answers.entry(member.id).or_insert(None);
        }
        let nodes = answers.into_iter().map(|(node, answer)| match answer {
            Some(Answer::Health(health, _)) => api::NodeTasks { node, answered: true, tasks: health.tasks },
            _ => api::NodeTasks { node, answered: false, tasks: Vec::new() },
        });
        api::Tasks { nodes: nodes.collect() }
    }

    pub fn ask_for_report(&self, node: NodeId) -> BoxFuture<'_, Option<NodeReport>> {
        Box::pin(async move {
            if node != self.me && self.swarm.links().to(node).measured().is_unreached() {
                return None;
            }
            NodeReport::from_answer(self.ask_one(node, &Question::Health, ANSWER_WITHIN).await?)
        })
    }

    async fn health_of(&self, node: NodeId, view: &View) -> NodeReport {
        let member = view.member(&node);
        let answer = self.ask_for_report(node).await;
        let answered = answer.is_some();
        let NodeReport { health, mut condition } = answer.unwrap_or_else(|| NodeReport::silent(node));
        condition.add_gossip(&node, view);
        // The transport has proved which node answered, whatever the answer says.
        let mut health = NodeHealth { node, answered, ..health };
        if let Some(host) = &mut health.host {
            host.clock_offset_ms = host.clock.0.checked_signed_diff(wall_clock().0).unwrap_or(i64::MAX);
            host.zone = member.and_then(|member| member.metadata.zone.clone());
            host.addr = member.map(|member| member.metadata.addr);
        }
        health.clock_unset = match &health.host {
            Some(host) => host.clock.is_unset(),
            None => member.is_some_and(|m| m.state.is_reachable() && m.metadata.clock_unset == Some(true)),
        };
        NodeReport { health, condition }
    }
}

/// Whether any answer is yes. A silent member (`None`) may be the only holder, so it rules out a no.
async fn any_confirms(answers: impl Stream<Item = Option<bool>>) -> Result<bool, ReadError> {
    let mut answers = std::pin::pin!(answers);
    let mut answered = 0;
    let mut needed = 0;
    while let Some(answer) = answers.next().await {
        if answer == Some(true) {
            return Ok(true);
        }
        answered += usize::from(answer.is_some());
        needed += 1;
    }
    if answered == needed { Ok(false) } else { Err(ReadError::NoQuorum { answered, needed }) }
}

/// Asks another member, and returns its encoded answer.
pub(crate) async fn send_question(
    swarm: &swarm::Handle,
    node: NodeId,
    question: &Question,
    within: Duration,
) -> Result<Bytes, swarm::PeerError> {
    let body = minicbor::to_vec(question).expect("writing to memory cannot fail");
    swarm.call(node, swarm::Service::Operations, body.into(), within).await
}

#[cfg(test)]
mod tests {
    use futures::stream::iter;

    use super::*;

    #[tokio::test]
    async fn a_silent_member_is_not_taken_for_one_that_denies() {
        assert!(matches!(any_confirms(iter([Some(false), None, Some(true)])).await, Ok(true)));
        assert!(matches!(any_confirms(iter([Some(false); 3])).await, Ok(false)));
        let unknown = any_confirms(iter([Some(false), None, Some(false)])).await;
        assert!(matches!(unknown, Err(ReadError::NoQuorum { answered: 2, needed: 3 })), "{unknown:?}");
    }
}
