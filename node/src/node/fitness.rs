//! Runs the [`FitnessMonitor`]: sends its pings, and passes its findings on to gossip, the links and the catalog.
//!
//! Nothing here waits for the disk, which may be what hangs.

use std::collections::BTreeMap;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_members::fitness::{DiskObservations, FitnessMonitor, Observations, PING_WITHIN, Ping, TICK};
use kepler_members::replica::Input;
use kepler_net::swarm::PingKind;
use kepler_replication::Handles;
use kepler_types::fitness::{Fitness, Patience, Responsiveness, Speed};
use kepler_types::node_id::NodeId;
use kepler_types::view::View;
use tokio::task::JoinSet;
use tracing::{info, warn};

pub(super) struct FitnessCheck {
    handles: Handles,
    monitor: FitnessMonitor,
    pings: JoinSet<(NodeId, Option<Speed>)>,
    /// What gossip was told last.
    announced: Fitness,
    is_gossip_paused: bool,
    /// What the catalog was told last.
    lagging: BTreeMap<NodeId, Responsiveness>,
    patience: Patience,
}

impl FitnessCheck {
    pub fn new(handles: &Handles) -> Self {
        Self {
            handles: handles.clone(),
            monitor: FitnessMonitor::new(handles.me, handles.swarm.links().now()),
            pings: JoinSet::new(),
            announced: Fitness::Fit,
            is_gossip_paused: false,
            lagging: BTreeMap::new(),
            patience: Patience::Usual,
        }
    }

    fn tick(&mut self, view: &View) {
        let Handles { store, swarm, roster_status, .. } = &self.handles;
        let disk = {
            let commits = store.meters().commit_times.lock();
            DiskObservations {
                usual_commit: commits.usual(),
                is_slow: commits.slow().is_some(),
                is_stalled: commits.stalled(store.now()).is_some(),
                is_stalled_but_commits: commits.is_stalled_but_commits(store.now()),
                is_idle: store.activity().is_idle(),
            }
        };
        let roster = roster_status.borrow().roster().cloned();
        let links = swarm.links().all();
        self.monitor.handle_tick(&Observations {
            now: swarm.links().now(),
            view,
            roster: roster.as_deref(),
            link: &|peer| links.get(&peer).copied().unwrap_or_default(),
            disk,
        });
        *swarm.links().own_speed() = self.monitor.speed();
    }

    fn send_pings(&mut self) {
        while let Some(Ping { to, is_padded }) = self.monitor.poll_ping() {
            let kind = if is_padded { PingKind::Padded } else { PingKind::Speed };
            let swarm = self.handles.swarm.clone();
            self.pings.spawn(async move { (to, swarm.ping_as(to, kind, PING_WITHIN).await) });
        }
    }

    fn mark_unreached(&self) {
        let links = self.handles.swarm.links();
        let unreached = self.monitor.unreached();
        for peer in unreached.symmetric_difference(&links.unreached()) {
            links.to(*peer).record(|link, _| link.set_unreached(unreached.contains(peer)));
        }
    }

    fn mark_slower(&self) {
        let links = self.handles.swarm.links();
        for peer in links.all().into_keys() {
            links.to(peer).record(|link, _| link.set_slower(self.monitor.is_slower(&peer)));
        }
    }

    /// If the catalog's queue is full, the next step tries again.
    fn report_lagging(&mut self, view: &View) -> anyhow::Result<()> {
        let Handles { me, store, swarm, .. } = &self.handles;
        let links = swarm.links().all();
        let link = |peer| links.get(&peer).copied().unwrap_or_default();
        let lagging = Responsiveness::of_lagging(*me, view, link, swarm.links().now());
        if lagging != self.lagging && store.database().try_tell_replica(Input::Lagging(lagging.clone()))? {
            info!(?lagging, "the members that requests do not wait for have changed");
            self.lagging = lagging;
        }
        Ok(())
    }

    fn report_patience(&mut self) -> anyhow::Result<()> {
        let patience = self.handles.patience();
        *self.handles.swarm.links().patience() = patience;
        let database = self.handles.store.database();
        if patience != self.patience && database.try_tell_replica(Input::Patience(patience))? {
            info!(?patience, "the timeouts of requests have changed");
            self.patience = patience;
        }
        Ok(())
    }

    async fn announce(&mut self) -> anyhow::Result<()> {
        let fitness = self.monitor.fitness();
        if fitness == self.announced {
            return Ok(());
        }
        self.handles.gossip.set_fitness(fitness).await?;
        self.announced = fitness;
        if fitness.is_fit() {
            info!("this node is fit again");
        } else {
            warn!(?fitness, "this node is not fit: see `kepler status`");
        }
        Ok(())
    }

    async fn pause_or_resume_gossip(&mut self) -> anyhow::Result<()> {
        let is_paused = self.monitor.pauses_gossip();
        if is_paused == self.is_gossip_paused {
            return Ok(());
        }
        self.handles.gossip.set_paused(is_paused).await?;
        self.is_gossip_paused = is_paused;
        if is_paused {
            warn!("the disk still hangs: this node pauses its gossip, so that the others repair its copies");
        } else {
            info!("the disk answers again: this node resumes its gossip");
        }
        Ok(())
    }
}

impl Worker for FitnessCheck {
    fn spec(&self) -> Spec {
        Spec::new("fitness", "pings members, and judges this node's disk and links").longest_backoff(TICK)
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let view = self.handles.view.borrow_and_update().clone();
        self.tick(&view);
        self.send_pings();
        self.mark_unreached();
        self.mark_slower();
        self.announce().await?;
        self.pause_or_resume_gossip().await?;
        self.report_lagging(&view)?;
        self.report_patience()?;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        tokio::select! {
            Some(Ok((peer, answer))) = self.pings.join_next() => {
                self.monitor.handle_ping_result(self.handles.swarm.links().now(), peer, answer);
            }
            Ok(()) = self.handles.view.changed() => {}
            () = tokio::time::sleep(TICK) => {}
        }
    }
}
