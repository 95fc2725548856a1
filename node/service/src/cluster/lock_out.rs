//! Coordinates `kepler cluster lock-out`, one step for each request. [`kepler_types::lock_out`] has the rules of its rounds.

mod rounds;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use kepler_api::wire::Question;
use kepler_api::{LockOutProgress, LockOutRequest, LockOutStep};
use kepler_catalog::roster::Roster;
use kepler_net::swarm::Service;
use kepler_replication::Handles;
use kepler_types::lock_out::{RotationPlan, Round, RoundRefusal};
use kepler_types::node_id::NodeId;
use kepler_types::wire::Message as _;
use tokio::time::Instant;

pub use self::rounds::LockOutRounds;
use crate::cluster::Cluster;
use crate::{AdminError, OperatorError, random};

/// How long a member may take to answer once.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// How long a step is retried. Members reconnect between the rounds, and need time to find a stolen machine dead.
/// With a last attempt of [`ANSWER_WITHIN`], it must end within the minute that the command waits for a response.
const RETRY_FOR: Duration = Duration::from_secs(35);

const RETRY_EVERY: Duration = Duration::from_millis(250);

/// Members with their identity keys.
type Identities = BTreeMap<NodeId, [u8; 32]>;

pub(crate) struct LockOutCoordinator {
    pub(super) handles: Handles,
    pub(super) cluster: Arc<Cluster>,
    pub(super) rounds: Arc<LockOutRounds>,
}

impl LockOutCoordinator {
    /// Runs a step. It goes on if the client hangs up.
    pub(crate) async fn run(self: Arc<Self>, request: LockOutRequest) -> Result<LockOutProgress, AdminError> {
        let task = tokio::spawn(async move { self.run_step(&request).boxed().await });
        task.await.map_err(OperatorError::from)?
    }

    async fn run_step(&self, request: &LockOutRequest) -> Result<LockOutProgress, AdminError> {
        let plan = match request.step {
            LockOutStep::Preview => return Ok(progress(&self.staying(request).await?)),
            LockOutStep::Accept => return Ok(progress(&self.accept(request).await?)),
            _ => self.begun_plan(request)?,
        };
        let mut progress = progress(&plan.staying);
        match request.step {
            LockOutStep::Send => self.run_round(&plan, Round::Send).await?,
            LockOutStep::Remove => progress.not_removed = self.remove(&plan, request).await?,
            LockOutStep::Retire => self.run_round(&plan, Round::Retire).await?,
            LockOutStep::Finish => self.run_round(&plan, Round::Finish).await?,
            other => return Err(AdminError::Invalid(format!("this node lacks the step {other:?}"))),
        }
        Ok(progress)
    }

    /// The members that get the new secrets. Fails unless they can carry the lock-out through.
    async fn staying(&self, request: &LockOutRequest) -> Result<Identities, AdminError> {
        let roster = self.cluster.recoder().roster()?;
        self.check_names(request, &roster)?;
        let secrets = self.rounds.secrets();
        if secrets.cluster_keys.is_empty() || secrets.api_tokens.is_empty() {
            return Err(conflict("this node has no CLUSTER_KEY and API_TOKEN to replace"));
        }
        let mut staying: Identities = roster.members.iter().map(|(node, entry)| (*node, entry.key)).collect();
        staying.retain(|node, _| !request.stolen.contains(node) && !request.without.contains(node));
        for (node, key) in &staying {
            if secrets.unfinished_plan().is_some_and(|plan| plan.staying.get(node) != Some(key)) {
                return Err(conflict(format!(
                    "{node} has no part in the unfinished lock-out: name it as stolen, or add --without {node}"
                )));
            }
            self.check_running(*node).await?;
        }
        if !is_majority(&staying, &roster) {
            if !request.without.is_empty() {
                return Err(conflict("the machines that stay are no majority: switch the others on"));
            }
            if !request.lost {
                return Err(conflict(
                    "the machines that stay are no majority: add --lost to give up what only the stolen ones hold",
                ));
            }
        }
        Ok(staying)
    }

    /// A mistyped name would send the new secrets to the stolen machine.
    fn check_names(&self, request: &LockOutRequest, roster: &Roster) -> Result<(), AdminError> {
        let me = self.handles.me;
        if request.stolen.is_empty() {
            return Err(AdminError::Invalid("name the stolen machine".to_owned()));
        }
        if request.stolen.contains(&me) || request.without.contains(&me) || !roster.members.contains_key(&me)
        {
            return Err(conflict(format!("this is {me}: run the lock-out on a member that stays")));
        }
        // An interrupted lock-out may have removed it already.
        if !self.rounds.is_locking_out()
            && let Some(node) = request.without.iter().find(|node| !roster.members.contains_key(node))
        {
            return Err(conflict(format!("{node} is not in `kepler cluster members`")));
        }
        let mut known = self.rounds.secrets().saved.map(|state| state.plan.stolen).unwrap_or_default();
        known.extend(roster.members.keys());
        known.extend(self.handles.view.borrow().members().map(|member| member.id));
        match request.stolen.difference(&known).next() {
            Some(node) if !request.forgotten => Err(conflict(format!(
                "{node} is not in `kepler cluster members`: check the name, since every machine there gets the new secrets"
            ))),
            _ => Ok(()),
        }
    }

    async fn check_running(&self, node: NodeId) -> Result<(), AdminError> {
        if node == self.handles.me {
            return Ok(());
        }
        if !self.handles.swarm.ping(node, ANSWER_WITHIN).await {
            return Err(conflict(format!("{node} does not answer: switch it on, or add --without {node}")));
        }
        Ok(())
    }

    /// Runs the first round of the unfinished plan, or else of one with new secrets. Returns the members that stay.
    async fn accept(&self, request: &LockOutRequest) -> Result<Identities, AdminError> {
        let staying = self.staying(request).await?;
        if progress(&staying).identities != request.identities {
            return Err(conflict("the machines have changed since the preview"));
        }
        // A machine that no longer stays may know the secrets of the unfinished plan.
        if let Ok(plan) = self.begun_plan(request)
            && plan.staying == staying
        {
            match self.run_round(&plan, Round::Accept).await {
                // Lock-outs that begin together can supersede each other on different members.
                Err(RoundFailure { refusal: RoundRefusal::Superseded, .. }) => {}
                Err(failure) => return Err(failure.into()),
                Ok(()) => return Ok(staying),
            }
        }
        let plan = RotationPlan {
            stolen: request.stolen.clone(),
            staying,
            cluster_key: hex::encode(random::bytes::<32>()?),
            api_token: hex::encode(random::bytes::<24>()?),
        };
        self.run_round(&plan, Round::Accept).await?;
        Ok(plan.staying)
    }

    fn begun_plan(&self, request: &LockOutRequest) -> Result<RotationPlan, AdminError> {
        match self.rounds.secrets().unfinished_plan() {
            Some(plan) if plan.stolen == request.stolen => Ok(plan.clone()),
            _ => Err(conflict("no lock-out of these machines is under way")),
        }
    }

    /// This node begins first and finishes last, so a repeat here always finds the plan.
    async fn run_round(&self, plan: &RotationPlan, round: Round) -> Result<(), RoundFailure> {
        let me = self.handles.me;
        if round == Round::Accept {
            self.deliver(me, plan, round).await?;
        }
        let members = plan.staying.keys().filter(|node| round != Round::Finish || **node != me);
        let deliveries: Vec<_> = members.map(|node| self.deliver(*node, plan, round).boxed()).collect();
        join_all(deliveries).await.into_iter().collect::<Result<(), _>>()?;
        if round == Round::Finish {
            self.deliver(me, plan, round).await?;
        }
        Ok(())
    }

    async fn deliver(&self, node: NodeId, plan: &RotationPlan, round: Round) -> Result<(), RoundFailure> {
        let attempt = || self.deliver_once(node, plan, round).boxed();
        let delivered = retry(attempt, |refusal| *refusal != RoundRefusal::Superseded).await;
        delivered.map_err(|refusal| RoundFailure { node, refusal })
    }

    async fn deliver_once(
        &self,
        node: NodeId,
        plan: &RotationPlan,
        round: Round,
    ) -> Result<(), RoundRefusal> {
        let identity = *plan.staying.get(&node).ok_or(RoundRefusal::Stranger)?;
        if node == self.handles.me {
            return self.rounds.answer(identity, plan.clone(), round).await;
        }
        let body = Question::EnterRound(plan.clone(), round).to_bytes();
        let answer =
            self.handles.swarm.call_pinned(node, identity, Service::Operations, &body, ANSWER_WITHIN);
        let answer = answer.await.map_err(|error| RoundRefusal::Failed(error.to_string()))?;
        minicbor::decode::<Result<(), RoundRefusal>>(&answer)
            .map_err(|error| RoundRefusal::Failed(error.to_string()))?
    }

    /// Forgets the stolen machines, and those that are left out: with two absent voters, some names have no majority.
    /// A majority can retire the old key without that, so it only gets the cause of a failure.
    async fn remove(
        &self,
        plan: &RotationPlan,
        request: &LockOutRequest,
    ) -> Result<Option<String>, AdminError> {
        let Err(why) = retry(|| self.remove_once(plan, request).boxed(), |_| true).await else {
            return Ok(None);
        };
        let roster = self.cluster.recoder().roster()?;
        if is_majority(&plan.staying, &roster) { Ok(Some(why)) } else { Err(conflict(why)) }
    }

    async fn remove_once(&self, plan: &RotationPlan, request: &LockOutRequest) -> Result<(), String> {
        let roster = self.cluster.recoder().roster().map_err(|error| error.to_string())?;
        let mut nodes: BTreeSet<NodeId> = &plan.stolen | &request.without;
        nodes.retain(|node| roster.members.contains_key(node));
        if nodes.is_empty() {
            return Ok(());
        }
        // `forget` refuses a needless `lost`.
        let lost = request.lost
            && (!is_majority(&plan.staying, &roster) || self.cluster.removal_risk(&nodes).await.is_some());
        let accepted = self.cluster.forget(nodes, lost).await.map_err(|error| error.to_string())?;
        accepted.nodes.into_iter().find_map(|answer| answer.detail).map_or(Ok(()), Err)
    }
}

/// A member that has not entered a round.
struct RoundFailure {
    node: NodeId,
    refusal: RoundRefusal,
}

impl From<RoundFailure> for AdminError {
    fn from(RoundFailure { node, refusal }: RoundFailure) -> Self {
        conflict(format!("{node} did not take the new secrets: {refusal}"))
    }
}

async fn retry<E, F: Future<Output = Result<(), E>>>(
    attempt: impl Fn() -> F,
    is_temporary: fn(&E) -> bool,
) -> Result<(), E> {
    let begun = Instant::now();
    loop {
        match attempt().await {
            Err(error) if is_temporary(&error) && begun.elapsed() < RETRY_FOR => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_EVERY).await;
    }
}

fn is_majority(staying: &Identities, roster: &Roster) -> bool {
    staying.len() > roster.members.len() / 2
}

fn progress(staying: &Identities) -> LockOutProgress {
    LockOutProgress {
        staying: staying.keys().copied().collect(),
        identities: staying.values().map(hex::encode).collect(),
        ..LockOutProgress::default()
    }
}

fn conflict(why: impl Into<String>) -> AdminError {
    AdminError::Conflict(why.into())
}
