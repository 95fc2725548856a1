//! What is measured now and then: gauges, and how much the members store.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use kepler_api::LinkPath;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_base::telemetry::{CipherLabels, PathLabels};
use kepler_members::swim;
use kepler_replication::Handles;
use kepler_replication::catalog::CatalogHandle;
use kepler_service::Cluster;
use kepler_types::node_id::NodeId;
use kepler_types::view::View;

use super::disks::DiskMetrics;
use super::link_metrics::LinkMetrics;

/// How long a member has to say what it stores.
const LOAD_WITHIN: Duration = Duration::from_secs(2);

/// Members asked at once what they store.
const LOADS_AT_ONCE: usize = 16;

/// How often gauges are set, and a few members asked what they store.
const MEASURE_EVERY: Duration = Duration::from_secs(5);

/// Keeps what people are told of the members current: asks a few at a time, so that the cost does not
/// grow with the cluster, only the age of what is shown.
pub(super) struct Loads {
    handles: Handles,
    cluster: Arc<Cluster>,
    /// The member that was asked last.
    last: NodeId,
    /// The members during the last step.
    view: Arc<View>,
    /// Whether no member may fall behind merely because it is slower.
    awaits_slower_members: bool,
}

impl Loads {
    pub(super) fn new(handles: &Handles, cluster: Arc<Cluster>, awaits_slower_members: bool) -> Self {
        let view = handles.view.borrow().clone();
        Self { handles: handles.clone(), cluster, last: handles.me, view, awaits_slower_members }
    }
}

impl Worker for Loads {
    fn spec(&self) -> Spec {
        Spec::new("member-loads", "asks members how much they store")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let Handles { me, swarm, view, .. } = &self.handles;
        let cluster = &self.cluster;
        let is_measured = cluster.refresh_load(*me, LOAD_WITHIN).await;
        self.view = view.borrow().clone();
        cluster.forget_strangers(&self.view);
        swarm.links().retain(|node| self.view.member(node).is_some());
        let reachable = self.view.members().filter(|m| m.state.is_reachable() && m.id != *me).map(|m| m.id);
        let asked = following(reachable.collect(), self.last, LOADS_AT_ONCE);
        self.last = asked.last().copied().unwrap_or(self.last);
        futures::future::join_all(asked.into_iter().map(|node| cluster.refresh_load(node, LOAD_WITHIN)))
            .await;
        cluster.keep_indispensable().await;
        if !self.awaits_slower_members {
            cluster.limit_backlogs().await.context("read the replication queue")?;
        }
        // Health reports a member that does not answer.
        anyhow::ensure!(is_measured, "cannot read how much this node stores");
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        let Handles { store, view, .. } = &mut self.handles;
        tokio::select! {
            () = store.activity().pause(MEASURE_EVERY) => {}
            Ok(_) = view.wait_for(|view| has_newcomer(&self.view, view) || view.ring().len() < self.view.ring().len()) => {}
        }
    }
}

/// Whether a member has joined or returned. It is then asked without waiting for the next round.
fn has_newcomer(before: &View, now: &View) -> bool {
    let was_on_ring = |id| before.member(id).is_some_and(|member| member.state.is_on_ring());
    now.members().any(|member| member.state.is_on_ring() && !was_on_ring(&member.id))
}

/// The next `most` nodes after `last` by id, going round.
fn following(mut nodes: Vec<NodeId>, last: NodeId, most: usize) -> Vec<NodeId> {
    nodes.sort();
    let first = nodes.partition_point(|node| *node <= last);
    nodes.rotate_left(first);
    nodes.truncate(most);
    nodes
}

/// Sets the gauges that no other part sets.
pub(super) struct Gauges {
    handles: Handles,
    catalog: CatalogHandle,
    links: LinkMetrics,
    disks: DiskMetrics,
    /// What the gossip thread had dropped when it was last asked.
    dropped: u64,
}

impl Gauges {
    pub(super) fn new(handles: &Handles, catalog: CatalogHandle) -> Self {
        let links = LinkMetrics::register(&handles.metrics);
        let disks = DiskMetrics::register(&handles.metrics);
        Self { handles: handles.clone(), catalog, links, disks, dropped: 0 }
    }
}

impl Worker for Gauges {
    fn spec(&self) -> Spec {
        Spec::new("gauges", "measures disks, links and the queue for the metrics")
            .longest_backoff(MEASURE_EVERY)
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let Handles { store, gossip, swarm, roster_status, metrics, .. } = &self.handles;
        let disks = store.disks().status().await.map(|status| self.disks.set(&status));
        let usage = store.space().usage().await;
        let usage = usage.map(|usage| metrics.disk.set(usage.chunks, usage.bytes, usage.free));
        let queue = store.queue().status().await;
        let queue = queue.map(|queue| metrics.queue.set(queue.depth, queue.oldest.map(|age| age.as_secs())));
        {
            let roster_status = roster_status.borrow();
            metrics
                .membership
                .ready
                .set(i64::from(roster_status.standing().is_ok() && !self.catalog.is_halted()));
            let number = roster_status.roster().map_or(0, |roster| roster.number);
            metrics.membership.roster.set(i64::try_from(number).unwrap_or(i64::MAX));
        }
        if let Ok(counters) = gossip.counters().await {
            let swim::Counters { unopened, misaddressed, malformed, replayed, foreign, forged, .. } =
                counters;
            let total = unopened + misaddressed + malformed + replayed + foreign + forged;
            metrics.membership.datagrams_dropped.inc_by(total.saturating_sub(self.dropped));
            self.dropped = total;
        }
        self.links.set(swarm.links());
        metrics.transfers.relayed.clear();
        for (peer, path) in swarm.paths().links() {
            let labels = PathLabels { peer: peer.to_string() };
            metrics.transfers.relayed.get_or_create(&labels).set(i64::from(path == LinkPath::Relayed));
        }
        let stats = swarm.stats();
        metrics.transfers.in_flight.set(i64::try_from(stats.in_flight).unwrap_or(i64::MAX));
        if let Some(suite) = stats.cipher_suite {
            metrics.transfers.cipher.clear();
            metrics.transfers.cipher.get_or_create(&CipherLabels { suite }).set(1);
        }
        disks.context("read the state of the disks")?;
        usage.context("measure the disks")?;
        queue.context("read the replication queue")?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.handles.store.activity().pause(MEASURE_EVERY).await;
    }
}

#[cfg(test)]
mod tests {
    use kepler_testkit::samples::member;
    use kepler_types::view::State::{Alive, Dead, Joining, Suspect};

    use super::*;

    #[test]
    fn only_a_member_that_joins_or_returns_is_measured_early() {
        let view = |state| View::new(1, [member("a", state)]);
        assert!(has_newcomer(&View::new(1, []), &view(Alive)));
        let changes = [(Joining, Alive), (Dead, Alive), (Suspect, Alive), (Alive, Alive), (Alive, Dead)];
        let is_early = changes.map(|(before, now)| has_newcomer(&view(before), &view(now)));
        assert_eq!(is_early, [true, true, false, false, false]);
    }

    #[test]
    fn members_are_asked_in_turn_and_none_is_left_out() {
        let nodes: Vec<NodeId> = ["a", "b", "c", "d", "e"].map(|id| id.parse().unwrap()).to_vec();
        let me: NodeId = "c".parse().unwrap();
        let others: Vec<NodeId> = nodes.iter().copied().filter(|node| *node != me).collect();
        let first = following(others.clone(), me, 3);
        assert_eq!(first, [nodes[3], nodes[4], nodes[0]]);
        assert_eq!(following(others, first[2], 3), [nodes[1], nodes[3], nodes[4]]);
        assert!(following(Vec::new(), me, 3).is_empty());
    }
}
