//! Answers for `kepler-XXXX.local` while this node is elected to.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use kepler_base::config::Config;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_members::local_names::{
    CONNECT_WITHIN, Candidate, Election, HolderTenure, HomeAddress, NameOffer, SilentNeighbours,
};
use kepler_net::mdns::{ClaimState, Responder, home_address};
use kepler_replication::Handles;
use kepler_service::{ClusterAddress, HomeGateways};
use kepler_types::fitness::Grade;
use kepler_types::node_id::NodeId;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use tracing::info;

const ELECT_EVERY: Duration = Duration::from_secs(1);

/// How long a node whose responder has failed leaves the name to the others.
const WITHDRAW_FOR: Duration = Duration::from_secs(60);

pub(super) struct NameHolder {
    handles: Handles,
    address: Arc<ClusterAddress>,
    bind: IpAddr,
    http_bind: IpAddr,
    /// People are given the name of a certificate or a proxy instead. Logins still ask for the local one.
    has_other_name: bool,
    tenure: HolderTenure,
    offer: NameOffer,
    silent: SilentNeighbours,
    /// The connections to silent neighbours. Each ends with whether it timed out.
    connections: BTreeMap<NodeId, AbortOnDropHandle<bool>>,
    responder: Option<Responder>,
    failed_at: Option<Instant>,
    /// A machine that answers for the name and is no member.
    stranger: Option<Ipv4Addr>,
}

impl NameHolder {
    pub fn new(config: &Config, handles: &Handles, address: Arc<ClusterAddress>) -> Self {
        Self {
            handles: handles.clone(),
            address,
            bind: config.network.bind,
            http_bind: config.network.http_bind,
            has_other_name: config.security.certificate.is_some() || !config.network.public_urls.is_empty(),
            tenure: HolderTenure::default(),
            offer: NameOffer::default(),
            silent: SilentNeighbours::default(),
            connections: BTreeMap::new(),
            responder: None,
            failed_at: None,
            stranger: None,
        }
    }

    /// Keeps a responder running, unless another machine has the name.
    async fn claim(
        &mut self,
        name: &str,
        home: HomeAddress,
        port: u16,
        candidates: &[Candidate],
    ) -> Result<()> {
        let mut responder = match self.responder.take().filter(|responder| responder.home() == home) {
            Some(responder) => responder,
            None => {
                info!(name, address = %home.ip, "claiming the local name");
                Responder::start(home, name, port)?
            }
        };
        match responder.state().await? {
            ClaimState::Probing => {}
            ClaimState::Announced => self.stranger = None,
            ClaimState::Conflict => {
                let rivals = responder.resolve(name).await?;
                info!(name, ?rivals, "the local name is in use");
                let is_member = |ip: &Ipv4Addr| candidates.iter().any(|member| member.gateway.ip() == ip);
                self.stranger = rivals.into_iter().find(|ip| !is_member(ip));
                self.tenure.handle_conflict(self.handles.store.now());
                return Ok(());
            }
        }
        self.responder = Some(responder);
        Ok(())
    }

    async fn check_silent_neighbours(&mut self, home: HomeAddress, candidates: &[Candidate]) -> Result<()> {
        let voters = self
            .handles
            .roster_status
            .borrow()
            .roster()
            .map(|it| BTreeSet::from_iter(it.members.keys().copied()));
        let stopped = self.handles.gossip.clean_stops().await?;
        let candidates =
            Vec::from_iter(candidates.iter().copied().filter(|it| !stopped.contains_key(&it.id)));
        let silent = self.silent.handle_candidates(home, &voters.unwrap_or_default(), &candidates);
        let mut earlier = std::mem::take(&mut self.connections);
        for Candidate { id, gateway, .. } in silent {
            let connect = async move { timeout(CONNECT_WITHIN, TcpStream::connect(gateway)).await.is_err() };
            match earlier.remove(&id) {
                Some(ended) if ended.is_finished() => self.silent.handle_connection(id, ended.await?),
                running => {
                    let start = || AbortOnDropHandle::new(tokio::spawn(connect));
                    self.connections.insert(id, running.unwrap_or_else(start));
                }
            }
        }
        Ok(())
    }

    fn release(&mut self) {
        if self.responder.take().is_some() {
            info!("released the local name");
        }
    }
}

impl Worker for NameHolder {
    fn spec(&self) -> Spec {
        Spec::new("local-name", "answers for the cluster's name in the home network")
            .longest_backoff(ELECT_EVERY)
    }

    async fn step(&mut self) -> Result<Step> {
        let view = self.handles.gossip.view().borrow().clone();
        let Some(me) = view.member(&self.handles.me) else { return Ok(Step::Skipped) };
        let home = home_address(self.bind, me.metadata.addr)?;
        let served =
            home.map(|home| home.ip).filter(|ip| self.http_bind.is_unspecified() || self.http_bind == *ip);
        let is_withdrawn = self.failed_at.is_some_and(|at| at.elapsed() < WITHDRAW_FOR);
        let offer = if is_withdrawn || self.offer.is_withdrawn() || self.silent.hide_majority() {
            None
        } else {
            served
        };
        let candidates = self.handles.gossip.offer_name(offer).await?;
        if let Some(home) = home {
            self.check_silent_neighbours(home, &candidates).await?;
        }
        let election = home.and_then(|home| Election::hold(home, &candidates));

        let is_elected = election.is_some_and(|election| election.holder == Some(me.id));
        if !is_elected {
            self.stranger = None;
        }
        let own = served.map(|ip| SocketAddrV4::new(ip, me.metadata.http_port));
        if let Some((home, gateway)) = home.zip(own) {
            let grade =
                if self.address.has_wrong_clock() { Grade::Unfit } else { view.fitness(&me.id).grade() };
            let own = Candidate { id: me.id, state: me.state, gateway, is_direct: true, grade };
            self.offer.handle_candidates(self.handles.store.now(), home, own, &candidates);
        }
        let gateways = election.map(|election| HomeGateways { name_port: election.port, own });
        let is_offered = !self.has_other_name && self.stranger.is_none();
        self.address.set_gateways(if is_offered { gateways } else { None });

        let is_due = self.tenure.handle_election(self.handles.store.now(), is_elected, &candidates);
        let Some(cluster) = self.address.cluster_id() else { return Ok(Step::Skipped) };
        let name = cluster.local_name();
        match home {
            Some(home) if is_due => {
                let claimed = self.claim(&name, home, me.metadata.http_port, &candidates).await;
                self.failed_at = claimed.is_err().then(Instant::now);
                claimed.with_context(|| format!("MDNS: answer for {name}"))?;
            }
            _ => self.release(),
        }
        if let Some(stranger) = self.stranger {
            bail!("MDNS: {stranger} answers for {name}, and no member is known at that address");
        }
        let has_yet_to_recover = self.failed_at.is_some() && (is_withdrawn || is_elected);
        Ok(if has_yet_to_recover { Step::NotDue } else { Step::Idle })
    }

    async fn wait(&mut self) {
        tokio::time::sleep(ELECT_EVERY).await;
    }
}
