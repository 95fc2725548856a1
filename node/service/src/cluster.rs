//! Operating the cluster. [`Cluster`] reports its members and status, and runs the commands that change membership.
//!
//! | module | owns |
//! | --- | --- |
//! | `invitations` | invitations for new machines |
//! | `lock_out` | new secrets for the members that stay after a theft |
//! | `redundancy`, `release` | changing the redundancy; releasing the chunks that no file names |
//! | `room` | the free space, and whether the other members can hold the data of one that goes |
//! | `operations` | locate, verify, scrub, repair and disks |
//! | `forgotten` | the secrets that forgotten machines know |
//! | `address` | the address that people are given at home |
//! | `https`, `dynamic_dns` | the certificate; the DNS name that follows a live node |

pub(crate) mod address;
pub(crate) mod dynamic_dns;
mod forgotten;
pub(crate) mod https;
pub(crate) mod invitations;
pub(crate) mod lock_out;
pub(crate) mod operations;
mod redundancy;
mod release;
mod room;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream;
use kepler_api as api;
use kepler_api::wire::{Answer, Question, Told};
use kepler_api::{recent, wire};
use kepler_base::clock::wall_clock;
use kepler_health as health;
use kepler_health::{NodeReport, Onsets, RemovalRisk};
use kepler_members::replica::Operator;
use kepler_replication::catalog::{CatalogHandle, CommandError};
use kepler_replication::chunks::Chunks;
use kepler_replication::{Handles, RosterStatus, replicator};
use kepler_types::fitness::Fitness;
use kepler_types::invitation::host_and_port;
use kepler_types::node_id::NodeId;
use kepler_types::time;
use kepler_types::time::UnixMillis;
use kepler_types::view::{State, View};
use kepler_types::wire::Load;
use parking_lot::Mutex;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;
use tracing::{info, warn};

use self::address::ClusterAddress;
use self::dynamic_dns::DynamicDns;
use self::forgotten::ForgottenMachines;
use self::https::Https;
use self::invitations::Invitations;
use self::lock_out::{LockOutCoordinator, LockOutRounds};
use self::operations::Operations;
use crate::people::keys::Secrets;
use crate::people::{PeopleServices, Syncs};
use crate::storage::recoder::not_followed;
use crate::storage::{Members, Records, Responder, Storage};
use crate::{EventStream, OperatorError, ReadError};

/// How long a health check waits for members that are still comparing their inventories.
pub(crate) const COMPARISON: Duration = Duration::from_secs(3);

/// How long `forget` waits for the members' vote before it answers that the removal is pending.
const REMOVED_WITHIN: Duration = Duration::from_secs(8);

/// How long gossip has to report when it last heard each member.
pub(crate) const HEARD_WITHIN: Duration = Duration::from_millis(500);

/// The most members that a request for the cluster's state asks what they store.
pub(crate) const REFRESHED_AT_ONCE: usize = 16;

/// How often a request for the status checks whether the disk has stalled.
const STALL_CHECK: Duration = Duration::from_millis(500);

/// How often a clock that is not set is read again.
const READ_CLOCK_EVERY: Duration = Duration::from_secs(1);

/// Why a node with an unset clock is not ready.
const CLOCK_UNSET: &str = "its clock is not set (it shows a date before 1975), so it cannot connect to other nodes: enable time synchronization";

/// The last contact with a member.
#[derive(Clone, Copy, Debug, Default)]
struct LastContact {
    /// What it last reported about its disk.
    load: Load,
    /// The bytes that this node held at the time of that report.
    own_used: u64,
    /// By this node's wall clock; for display.
    at: Option<UnixMillis>,
}

pub(crate) struct ClusterServices {
    pub cluster: Arc<Cluster>,
    pub invitations: Arc<Invitations>,
    pub lock_out: Arc<LockOutCoordinator>,
    pub lock_out_rounds: Arc<LockOutRounds>,
    pub operations: Operations,
    pub https: Arc<Https>,
    pub address: Arc<ClusterAddress>,
    pub dynamic_dns: Arc<DynamicDns>,
}

impl ClusterServices {
    pub fn new(storage: &Storage, people: &PeopleServices) -> Self {
        let keys = &people.keys;
        let rounds = Arc::new(LockOutRounds::new(storage.past.clone(), keys.secrets.clone()));
        let cluster = Arc::new(Cluster::new(storage, people, rounds.clone()));
        let https = Arc::new(Https::new(storage, keys.secrets.clone()));
        let address = Arc::new(ClusterAddress::new(
            storage.handles.clone(),
            https.served.clone(),
            storage.member_clocks.clone(),
        ));
        let handles = storage.handles.clone();
        Self {
            lock_out: Arc::new(LockOutCoordinator {
                handles,
                cluster: cluster.clone(),
                rounds: rounds.clone(),
            }),
            lock_out_rounds: rounds,
            invitations: Arc::new(Invitations::new(storage, cluster.clone(), keys.authenticator.clone())),
            operations: Operations::new(storage),
            https,
            address,
            dynamic_dns: Arc::new(DynamicDns::new(storage, keys.secrets.clone())),
            cluster,
        }
    }
}

/// The cluster as this node sees it.
pub struct Cluster {
    pub(crate) handles: Handles,
    pub(crate) catalog: CatalogHandle,
    chunks: Chunks,
    replicator: replicator::Handle,
    pub(crate) members: Arc<Members>,
    responder: Arc<Responder>,
    pub(crate) secrets: Arc<Secrets>,
    pub(crate) records: Records,
    pub(crate) syncs: Arc<Syncs>,
    pub(crate) forgotten: ForgottenMachines,
    pub(crate) lock_out_rounds: Arc<LockOutRounds>,
    /// `FORGET_AFTER_SECS`.
    forget_after: Duration,
    /// `MDNS`.
    mdns: bool,
    started: time::Instant,
    heard: Mutex<BTreeMap<NodeId, LastContact>>,
    /// The dead members that the council was told to keep.
    indispensable: Mutex<BTreeSet<NodeId>>,
    /// When a member last said that this node's id is taken.
    pub(crate) id_refused_at: Mutex<Option<Instant>>,
    pub(crate) onsets: Mutex<Onsets>,
    /// What the members said in the latest health check.
    pub(crate) settings_sources: Mutex<BTreeMap<NodeId, api::SettingsSource>>,
    assessment: tokio::sync::Mutex<Option<redundancy::Assessment>>,
}

impl Cluster {
    fn new(storage: &Storage, people: &PeopleServices, lock_out_rounds: Arc<LockOutRounds>) -> Self {
        let Storage { handles, catalog, chunks, replicator, members, responder, records, .. } =
            storage.clone();
        Self {
            started: handles.store.now(),
            handles,
            catalog,
            chunks,
            replicator,
            members,
            responder,
            secrets: people.keys.secrets.clone(),
            records,
            syncs: people.syncs.clone(),
            forgotten: ForgottenMachines::new(storage, people.keys.secrets.clone()),
            lock_out_rounds,
            forget_after: storage.config.forget_after,
            mdns: storage.config.mdns,
            heard: Mutex::default(),
            indispensable: Mutex::default(),
            id_refused_at: Mutex::default(),
            onsets: Mutex::default(),
            settings_sources: Mutex::default(),
            assessment: tokio::sync::Mutex::default(),
        }
    }

    pub(crate) fn view(&self) -> Arc<View> {
        self.handles.view.borrow().clone()
    }

    /// The cluster's name in the local network, such as `kepler-3f9a.local`; `None` if this node uses no multicast DNS.
    pub fn local_name(&self) -> Option<String> {
        let cluster = self.handles.roster_status.borrow().roster()?.constants.cluster;
        self.mdns.then(|| cluster.local_name())
    }

    /// Notes that a member was heard from just now.
    pub fn heard_from(&self, node: NodeId) {
        self.heard.lock().entry(node).or_default().at = Some(wall_clock());
    }

    /// Asks a member what it stores, and notes the answer. Returns whether there was one.
    pub async fn refresh_load(&self, node: NodeId, within: Duration) -> bool {
        let Handles { me, store, .. } = &self.handles;
        let own = self.replicator.load(store).await.ok();
        let load = if node == *me { own } else { self.members.load_of(node, within).await };
        let Some(load) = load else { return false };
        self.chunks.note_room(node, load.room);
        let own_used = own.map_or(0, |own| own.used);
        self.heard.lock().insert(node, LastContact { load, own_used, at: Some(wall_clock()) });
        true
    }

    /// Asks the members that would be shown as empty. A new or replaced one fills up long before the next periodic question.
    async fn refresh_empty_loads(&self) {
        let is_empty = |node: &NodeId| self.heard.lock().get(node).is_none_or(|heard| heard.load.used == 0);
        let view = self.view();
        let up = view.members().filter(|member| matches!(member.state, State::Alive | State::Joining));
        let empty: Vec<NodeId> =
            up.map(|member| member.id).filter(is_empty).take(REFRESHED_AT_ONCE).collect();
        futures::future::join_all(empty.into_iter().map(|node| self.refresh_load(node, HEARD_WITHIN))).await;
    }

    /// Notes that a member has just refused this node, because a live node has its id.
    pub fn note_id_in_use(&self) {
        *self.id_refused_at.lock() = Some(Instant::now());
    }

    /// Forgets what was heard from nodes that are no longer members.
    pub fn forget_strangers(&self, view: &View) {
        let mut heard = self.heard.lock();
        heard.retain(|node, _| view.member(node).is_some());
    }

    /// When each member last answered a question. Its last datagram counts too, if gossip reports that quickly.
    pub(crate) async fn last_heard(&self) -> BTreeMap<NodeId, UnixMillis> {
        let datagrams = tokio::time::timeout(HEARD_WITHIN, self.handles.gossip.heard()).await;
        let now = wall_clock();
        let mut times: BTreeMap<NodeId, UnixMillis> =
            self.heard.lock().iter().filter_map(|(node, heard)| Some((*node, heard.at?))).collect();
        for (node, ago) in datagrams.ok().and_then(Result::ok).unwrap_or_default() {
            let time = times.entry(node).or_default();
            *time = UnixMillis(now.0.saturating_sub(ago.as_millis() as u64)).max(*time);
        }
        times.insert(self.handles.me, now);
        times
    }

    /// Where a login can reach the cluster. An address may lead to another machine, which the certificate exposes.
    pub fn login_info(&self) -> api::LoginInfo {
        let view = self.view();
        let roster = self.handles.roster_status.borrow().roster().cloned();
        let ids: Vec<&NodeId> = roster.iter().flat_map(|roster| roster.members.keys()).collect();
        let mut members: Vec<_> = ids.iter().filter_map(|id| view.member(id)).collect();
        let mut info = api::LoginInfo {
            is_complete: members.len() == ids.len() && self.reaches_majority(),
            local_name: self.local_name(),
            cluster_id: self.handles.roster_status.borrow().roster().map(|roster| roster.constants.cluster),
            ..api::LoginInfo::default()
        };
        members.retain(|member| member.metadata.http_port != 0);
        members.sort_by_key(|member| !member.state.is_reachable());
        for member in members {
            let metadata = &member.metadata;
            let hosts = [metadata.addr.to_string()].into_iter().chain(metadata.host.clone());
            info.addresses.extend(hosts.map(|host| host_and_port(&host, metadata.http_port)));
        }
        info
    }

    /// The members and the roster.
    pub(crate) async fn members(&self) -> api::Cluster {
        let _ = tokio::time::timeout(HEARD_WITHIN, self.refresh_empty_loads()).await;
        let last_heard = self.last_heard().await;
        let roster_status = &*self.handles.roster_status.borrow();
        let view = self.view();
        let links = self.handles.swarm.links().all();
        let space = self.space(roster_status, &view);
        let heard = self.heard.lock();
        let paths = self.handles.swarm.paths().links();
        let members = view.members().map(|member| {
            let heard = heard.get(&member.id).copied().unwrap_or_default();
            api::MemberInfo {
                id: member.id,
                status: roster_status.shown_state(&view, member),
                incarnation: member.incarnation,
                addr: member.metadata.addr.to_string(),
                gossip_port: member.metadata.gossip_port,
                transfer_port: member.metadata.transfer_port,
                http_port: member.metadata.http_port,
                zone: member.metadata.zone.clone(),
                capacity: member.metadata.capacity,
                used: heard.load.used,
                saved: heard.load.saved,
                version: member.metadata.version.clone(),
                share: view.ring().share(&member.id),
                last_seen: last_heard.get(&member.id).copied(),
                link: links.get(&member.id).filter(|_| member.state.is_reachable()).map(api::LinkInfo::from),
                host: member.metadata.host.clone(),
                path: paths.get(&member.id).copied(),
                relays: view.relays_of(member).map(|relay| relay.id).collect(),
            }
        });
        let roster = roster_status.roster().map(|roster| api::RosterInfo {
            number: roster.number,
            members: roster.members.keys().copied().collect(),
            replication_factor: u16::from(roster.wanted_copies()),
            forget_after_secs: self.forget_after.as_secs(),
            level: roster.level(&view),
            cluster_id: Some(roster.constants.cluster),
            redundancy: roster.redundancy(),
            copies: Some(roster.copies()),
            voters: Some(u16::from(roster.wanted_voters())),
            witnesses: roster.witnesses().collect(),
            kept: self.kept_members(roster, &view),
        });
        api::Cluster { members: members.collect(), ring: ring_info(&view, roster_status), roster, space }
    }

    pub(crate) fn ring(&self) -> api::RingDump {
        let view = self.view();
        let roster_status = self.handles.roster_status.borrow();
        let tokens = view.ring().tokens();
        api::RingDump {
            ring: ring_info(&view, &roster_status),
            replication_factor: roster_status.roster().map_or(0, |roster| roster.replication_factor()),
            tokens: tokens
                .map(|(token, node)| api::TokenInfo { token: format!("{token:016x}"), node })
                .collect(),
        }
    }

    pub(crate) async fn status(&self) -> Result<api::NodeStatus, ReadError> {
        let usage = self.handles.store.space().usage().await.map_err(|e| ReadError::Store(e.into()))?;
        let queue = self.handles.store.queue().status().await.map_err(|e| ReadError::Store(e.into()))?;
        let waiting_for = self.readiness().err();
        let mut healing = self.own_health().await;
        healing.iter_mut().for_each(api::NodeHealth::count_awaited);
        Ok(api::NodeStatus {
            id: self.handles.me,
            version: kepler_build_info::VERSION.to_owned(),
            uptime_secs: (self.handles.store.now() - self.started).as_secs(),
            ready: waiting_for.is_none(),
            waiting_for,
            storage: api::StorageStatus {
                chunks: usage.chunks,
                bytes: usage.bytes,
                free: usage.free,
                reserve: usage.reserve,
                capacity: self.handles.store.space().capacity(),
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
            transfers: self.handles.swarm.stats().in_flight as u64,
            healing,
            bandwidth: self.handles.swarm.throttle().bandwidth(),
        })
    }

    /// `None` if the report waits for a stalled disk.
    async fn own_health(&self) -> Option<api::NodeHealth> {
        let mut report = self.responder.own_report();
        loop {
            match tokio::time::timeout(STALL_CHECK, &mut report).await {
                Ok(report) => return Some(report?.health),
                Err(_) if self.handles.store.stall().is_some() => return None,
                Err(_) => {}
            }
        }
    }

    /// Whether this node is admitted and up to date, or what it is waiting for.
    pub fn readiness(&self) -> Result<(), String> {
        if self.catalog.is_halted() {
            return Err(CommandError::Halted.to_string());
        }
        if self.catalog.is_stuck() {
            return Err("its disk is full".into());
        }
        if let Some(why) = self.handles.disk_stall() {
            return Err(why);
        }
        let standing = self.handles.roster_status.borrow().standing().clone();
        standing.map_err(|why| if wall_clock().is_unset() { CLOCK_UNSET.to_owned() } else { why })
    }

    /// What this node says of itself.
    pub fn fitness(&self) -> Fitness {
        self.handles.fitness()
    }

    /// Whether gossip shows a majority of the roster.
    pub(crate) fn reaches_majority(&self) -> bool {
        self.handles.reaches_majority()
    }

    /// The report of each member of the roster.
    pub(crate) fn reports(&self) -> BoxFuture<'_, Vec<NodeReport>> {
        let roster = self.handles.roster_status.borrow().roster().cloned();
        let members = roster.iter().flat_map(|roster| roster.members.keys()).copied().collect();
        Box::pin(async move { self.members.health(members, &self.view()).await })
    }

    pub(crate) async fn recent(&self, all: bool, past: Duration) -> api::Recent {
        let me = self.handles.me;
        let (asked, away) = if all { self.members.sample() } else { ([me].into(), BTreeSet::new()) };
        let millis = u64::try_from(past.as_millis()).unwrap_or(u64::MAX);
        let answers = self.members.ask(asked, &Question::Recent(millis)).await;
        let mut events = Vec::new();
        let mut silent = away;
        let mut measured = BTreeMap::new();
        let mut counted = BTreeMap::new();
        for (node, answer) in answers {
            let Some(Answer::Recent(wire::Recent { samples, events: told, bursts })) = answer else {
                silent.insert(node);
                continue;
            };
            events.extend(told.into_iter().filter_map(|Told { at, number, event }| {
                let event = serde_json::from_str(&event).ok()?;
                Some(api::PastEvent { node, at, number, event })
            }));
            measured.insert(node, samples);
            counted.insert(node, bursts);
        }
        events.sort_by_key(|event| (event.at, event.node, event.number));
        let bursts = recent::bursts::choose(counted, &mut events);
        let cluster = all.then(|| recent::sum(measured.values().map(Vec::as_slice)));
        api::Recent {
            node: me,
            interval_secs: recent::EVERY.as_secs(),
            samples: measured.remove(&me).unwrap_or_default(),
            cluster,
            events,
            bursts,
            silent: silent.into_iter().collect(),
        }
    }

    pub(crate) fn events(&self) -> EventStream {
        Box::pin(stream::unfold(self.handles.events.subscribe(), async |mut events| {
            match events.recv().await {
                Ok(event) => Some((Ok(event), events)),
                Err(RecvError::Lagged(missed)) => Some((Err(missed), events)),
                Err(RecvError::Closed) => None,
            }
        }))
    }

    pub(crate) async fn leave(&self, fewer_copies: bool) -> Result<api::Accepted, OperatorError> {
        self.recoder().await_ready().await;
        self.handles.roster_status.borrow().standing().clone().map_err(OperatorError::NotReady)?;
        self.check_room_to_leave().await?;
        match self.replicator.leave(fewer_copies).await {
            Some(Ok(())) => Ok(self.accepted()),
            Some(Err(stays)) => Err(OperatorError::Conflict(stays.to_string())),
            None => Err(OperatorError::Stopping),
        }
    }

    pub(crate) async fn stay(&self) -> Result<api::Accepted, OperatorError> {
        match self.replicator.stay().await {
            Some(true) => Ok(self.accepted()),
            Some(false) => Err(OperatorError::Conflict("this node is not leaving".to_owned())),
            None => Err(OperatorError::Stopping),
        }
    }

    pub(crate) async fn forget(
        &self,
        nodes: BTreeSet<NodeId>,
        lost: bool,
    ) -> Result<api::Accepted, OperatorError> {
        if nodes.contains(&self.handles.me) {
            return Err(OperatorError::Conflict(
                "a node cannot forget itself: send the request to another node, or use `kepler \
                 cluster leave`"
                    .to_owned(),
            ));
        }
        // While a majority can vote, `lost` only accepts the risk to files.
        let is_voted = !lost
            || (self.check_forgettable(&nodes).await.is_ok() && self.removal_risk(&nodes).await.is_some());
        if is_voted {
            self.check_forgettable(&nodes).await?;
            self.check_dispensable(&nodes).await?;
            self.recoder().await_ready().await;
        }
        if !lost && let Some(risk) = self.removal_risk(&nodes).await {
            return Err(OperatorError::Conflict(risk.refusal(&nodes)));
        }
        // In a task, so that a client that disconnects does not stop it between two members.
        let catalog = self.catalog.clone();
        let named = nodes.clone();
        let forgetting = self.handles.tasks.spawn(async move {
            if !is_voted {
                return catalog.operate(Operator::ForgetLost(nodes)).await.map_err(not_followed);
            }
            forget_each(&catalog, &nodes).await
        });
        forgetting.await??;
        let detail = if is_voted { self.await_removal(&named).await? } else { None };
        Ok(api::Accepted { nodes: vec![api::Answered { node: self.handles.me, accepted: true, detail }] })
    }

    /// Waits briefly until `nodes` are off the roster. Returns why they are not, if their removal is still pending.
    async fn await_removal(&self, nodes: &BTreeSet<NodeId>) -> Result<Option<String>, OperatorError> {
        let remaining = |status: &RosterStatus| -> BTreeSet<NodeId> {
            let members = status.roster().into_iter().flat_map(|roster| roster.members.keys());
            members.filter(|id| nodes.contains(id)).copied().collect()
        };
        let mut status = self.handles.roster_status.clone();
        let removed = async { status.wait_for(|status| remaining(status).is_empty()).await.is_ok() };
        if tokio::time::timeout(REMOVED_WITHIN, removed).await == Ok(true) {
            return Ok(None);
        }
        let status = self.handles.roster_status.borrow();
        let pending = status.removals();
        let has_ended = |node: &NodeId| pending.is_none_or(|pending| !pending.members.contains(node));
        match remaining(&status).into_iter().find(has_ended) {
            Some(node) => Err(OperatorError::Conflict(format!(
                "{node} was not removed: it has returned, or its removal was cancelled"
            ))),
            None => Ok(pending.map(|pending| pending.cause.clone())),
        }
    }

    pub(crate) async fn cancel_forget(
        &self,
        nodes: BTreeSet<NodeId>,
    ) -> Result<api::Accepted, OperatorError> {
        self.catalog.operate(Operator::CancelForget(nodes.clone())).await.map_err(not_followed)?;
        self.forgotten.cancel(&nodes);
        Ok(self.accepted())
    }

    /// Fails if too few members answer to vote on a removal. Gossip alone would count one that has just stopped.
    async fn check_forgettable(&self, nodes: &BTreeSet<NodeId>) -> Result<(), OperatorError> {
        let Some(roster) = self.handles.roster_status.borrow().roster().cloned() else { return Ok(()) };
        let view = self.view();
        let mut asked = &self.members.reachable() - &health::successors(Some(&roster), &view);
        asked.remove(&self.handles.me);
        let answers = self.members.health(asked, &view).await;
        let others = answers.iter().filter(|answer| answer.health.answered).map(|answer| answer.health.node);
        let answered = others.chain([self.handles.me]).collect();
        match nodes.iter().find_map(|node| health::why_not_forgettable(&roster, &answered, node)) {
            // The silent members are not lost, so their removal must not be proposed.
            Some(_) if self.fitness() == Fitness::CutOff => Err(OperatorError::Conflict(
                "this node hears the gossip of a majority, but cannot reach their transfer ports: check its firewall"
                    .to_owned(),
            )),
            Some(why) => Err(OperatorError::Conflict(why)),
            None => Ok(()),
        }
    }

    /// Whether files may be only on `nodes`. Waits briefly for members that are still finding that out.
    async fn removal_risk(&self, nodes: &BTreeSet<NodeId>) -> Option<RemovalRisk> {
        let begun = Instant::now();
        loop {
            let roster = self.handles.roster_status.borrow().roster().cloned()?;
            let view = self.view();
            let mut asked = &self.members.reachable() - &health::successors(Some(&roster), &view);
            asked.insert(self.handles.me);
            let (mut reports, conditions) = NodeReport::split(self.members.health(asked, &view).await);
            reports.retain(|report| report.answered);
            let risk = RemovalRisk::of(&roster, &reports, &conditions, nodes);
            if risk != Some(RemovalRisk::Unverified) || begun.elapsed() >= COMPARISON {
                return risk;
            }
            tokio::time::sleep(COMPARISON / 10).await;
        }
    }

    /// If the clock is not set, logs it, waits until it is set, and then tells the members.
    pub async fn await_clock(self: Arc<Self>) {
        if wall_clock().is_unset() {
            warn!(clock = %wall_clock(), "this node cannot join: {CLOCK_UNSET}");
            while wall_clock().is_unset() {
                if self
                    .handles
                    .tasks
                    .stop()
                    .run_until_cancelled(tokio::time::sleep(READ_CLOCK_EVERY))
                    .await
                    .is_none()
                {
                    return;
                }
            }
            info!("the clock is set now");
        }
        let _ = self.handles.gossip.clock_is_set().await;
    }

    /// The answer to a command that this node has accepted.
    fn accepted(&self) -> api::Accepted {
        api::Accepted { nodes: vec![api::Answered { node: self.handles.me, accepted: true, detail: None }] }
    }
}

/// Proposes the removals. If one is refused, the error names those that go ahead.
async fn forget_each(catalog: &CatalogHandle, nodes: &BTreeSet<NodeId>) -> Result<(), OperatorError> {
    let mut begun: Vec<&str> = Vec::new();
    for node in nodes {
        if let Err(error) = catalog.operate(Operator::Forget(*node)).await.map_err(not_followed) {
            if begun.is_empty() {
                return Err(error);
            }
            return Err(OperatorError::Conflict(format!(
                "{error}. The removal of {} goes ahead",
                begun.join(", ")
            )));
        }
        begun.push(node.as_str());
    }
    Ok(())
}

fn ring_info(view: &View, roster_status: &RosterStatus) -> api::RingInfo {
    let version = match roster_status.roster() {
        None => "kepler-ring-v1".to_owned(),
        Some(roster) => format!(
            "kepler-ring-v1/{}/{}",
            roster.constants.reference_capacity, roster.constants.replication_factor
        ),
    };
    api::RingInfo { version, digest: hex::encode(view.ring().digest()) }
}
