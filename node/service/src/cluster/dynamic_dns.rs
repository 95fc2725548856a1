//! The dynamic DNS name that follows a live node: its settings, and the worker that updates it.
//! [`kepler_records::dynamic_dns`] decides when.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use futures::FutureExt as _;
use kepler_api::{FollowStatus, HealthProblem, NewFollow};
use kepler_base::clock::wall_clock;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_offsite::webhook::{self, dynamic_dns};
use kepler_records::dynamic_dns::{
    AcceptedUpdate, Claimant, DEFAULT_PERIOD_SECS, DynamicDnsRecord, FollowSettings, NameTarget,
    UpdateFailure,
};
use kepler_replication::Handles;
use kepler_types::node_id::NodeId;
use kepler_types::record::Singleton;
use kepler_types::time::{Instant, UnixMillis};
use tracing::{info, warn};

use crate::common::steps::step_after;
use crate::people::keys::Secrets;
use crate::storage::{Procedures, Records, Storage};
use crate::{AdminError, ReadError, WriteError, random};

const LOOK_EVERY: Duration = Duration::from_secs(2);
const RESOLVE_EVERY: Duration = Duration::from_secs(60);
const MAX_NODES: usize = 16;
const PERIOD_SECS: RangeInclusive<u64> = 300..=30 * 86_400;

pub(crate) struct DynamicDns {
    handles: Handles,
    records: Records,
    procedures: Arc<Procedures>,
    secrets: Arc<Secrets>,
    http_bind: IpAddr,
}

impl DynamicDns {
    pub(super) fn new(storage: &Storage, secrets: Arc<Secrets>) -> Self {
        let Storage { handles, records, procedures, config, .. } = storage.clone();
        Self { handles, records, procedures, secrets, http_bind: config.http_bind }
    }

    /// Replaces the settings. `https_name` is that of automatic https.
    pub async fn start(&self, new: NewFollow, https_name: Option<String>) -> Result<(), AdminError> {
        let url = webhook::as_pasted(&new.url);
        let invalid = |error: anyhow::Error| AdminError::Invalid(error.to_string());
        let provider = provider(&dynamic_dns::url_for(url, self.handles.me)).map_err(invalid)?;
        let every_secs = new.every_secs.unwrap_or(DEFAULT_PERIOD_SECS);
        if !PERIOD_SECS.contains(&every_secs) {
            return Err(AdminError::Invalid("the period must be from 5 minutes to 30 days".to_owned()));
        }
        self.check_nodes(&new.nodes).map_err(invalid)?;
        if let Some(name) = https_name {
            self.check_movable(&name, &new.nodes).map_err(invalid)?;
        }
        let sealed_url = self.secrets.seal(url.as_bytes()).await?;
        let settings = FollowSettings { sealed_url, provider, nodes: new.nodes, every_secs };
        let replace = move |stored: Option<DynamicDnsRecord>| match stored {
            // A node has begun its update between the two writes of this change.
            Some(stored) if stored.settings == settings => Some(stored),
            _ => Some(DynamicDnsRecord::new(settings.clone())),
        };
        self.procedures.change(Singleton, replace).await?;
        Ok(())
    }

    pub async fn stop(&self) -> Result<(), WriteError> {
        let clear = |stored: Option<DynamicDnsRecord>| stored.map(|_| DynamicDnsRecord::default());
        self.procedures.change(Singleton, clear).await.map(drop)
    }

    /// Refuses a name for automatic https that the updates would take away from a member.
    pub async fn check_https_name(&self, name: &str) -> Result<(), AdminError> {
        let following = read(&self.records).await?;
        if !following.is_on() {
            return Ok(());
        }
        self.check_movable(&name.to_ascii_lowercase(), &following.settings.nodes)
            .map_err(|error| AdminError::Invalid(error.to_string()))
    }

    pub fn worker(self: Arc<Self>) -> impl Worker {
        Updater {
            claimant: Claimant::new(self.handles.me),
            location: None,
            unrecorded: None,
            is_listed: false,
            resolved_at: None,
            dns: self,
        }
    }

    /// The update URL, as this node calls it.
    async fn url(&self, following: &DynamicDnsRecord) -> Result<String, WriteError> {
        let template = self.secrets.unseal(&following.settings.sealed_url).await?;
        Ok(dynamic_dns::url_for(&String::from_utf8_lossy(&template), self.handles.me))
    }

    /// Looks up the name that `url` updates.
    async fn target_of(&self, url: &str) -> NameTarget {
        let resolved = dynamic_dns::resolve_name(url).await;
        let mut own = self.handles.swarm.paths().observed_addresses();
        // The address of a node that is announced by a name may come from this very lookup.
        if let Some(member) = self.handles.view.borrow().member(&self.handles.me)
            && member.metadata.host.is_none()
        {
            own.push(member.metadata.addr);
        }
        own.retain(|address| dynamic_dns::serves(self.http_bind, *address));
        NameTarget::of(&resolved, &own)
    }

    fn check_nodes(&self, nodes: &[NodeId]) -> Result<()> {
        let is_distinct = nodes.iter().collect::<BTreeSet<_>>().len() == nodes.len();
        ensure!(
            (1..=MAX_NODES).contains(&nodes.len()) && is_distinct,
            "list 1 to {MAX_NODES} nodes, each once"
        );
        let view = self.handles.view.borrow();
        for node in nodes {
            let member = view.member(node).filter(|member| !member.state.is_departing());
            let member =
                member.with_context(|| format!("{node} is no member: see `kepler cluster status`"))?;
            ensure!(
                member.metadata.http_port != 0,
                "{node} serves only its own machine: set HTTP_BIND_ADDR there"
            );
        }
        Ok(())
    }

    fn check_movable(&self, name: &str, nodes: &[NodeId]) -> Result<()> {
        let view = self.handles.view.borrow();
        for member in view.members().filter(|member| !member.state.is_departing()) {
            ensure!(
                member.metadata.host.as_deref() != Some(name) || nodes == [member.id],
                "the other members find {} at {name}, so that name must not move: give the node another ADVERTISE_ADDR",
                member.id
            );
        }
        Ok(())
    }
}

/// The server of an update URL. No error repeats the URL.
fn provider(url: &str) -> Result<String> {
    ensure!(
        !url.contains(['{', '<']),
        "the only placeholder is {{node}}: the provider must take the address from the request, as with `ipv4=auto` at dynv6 and without the parameter elsewhere"
    );
    ensure!(!url.contains('#'), "nothing after a # would be sent: write it as %23");
    webhook::server(url).context("the update URL must be an http or https URL of at most 2,048 characters")
}

/// The state in this node's catalog; `None` while updates are off.
pub async fn status(handles: &Handles, records: &Records) -> Result<Option<FollowStatus>, ReadError> {
    let following = read(records).await?;
    Ok(following.status(&eligible(handles, &following)))
}

/// A problem for health, while the name is not being updated or its last update is in doubt.
pub async fn problem(handles: &Handles, records: &Records) -> Result<Option<HealthProblem>, ReadError> {
    let following = read(records).await?;
    let cause = following.status(&eligible(handles, &following)).and_then(|status| status.problem);
    Ok(cause.map(|cause| kepler_health::records::failing_dynamic_dns(following.is_in_doubt(), &cause)))
}

async fn read(records: &Records) -> Result<DynamicDnsRecord, ReadError> {
    Ok(records
        .get_local::<DynamicDnsRecord>(&Singleton)
        .await?
        .map(|stored| stored.value)
        .unwrap_or_default())
}

fn eligible(handles: &Handles, following: &DynamicDnsRecord) -> Vec<NodeId> {
    following.eligible(&handles.view.borrow())
}

/// What this node knows of its public address. Only a change matters.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Location {
    announced: Option<IpAddr>,
    moves_seen_by_members: u64,
}

#[derive(Clone)]
struct EndedUpdate {
    id: u64,
    at: UnixMillis,
    result: Result<AcceptedUpdate, UpdateFailure>,
}

struct Updater {
    dns: Arc<DynamicDns>,
    claimant: Claimant,
    location: Option<Location>,
    /// It is kept through a partition, because the next holder has to learn of an update that came late.
    unrecorded: Option<EndedUpdate>,
    is_listed: bool,
    resolved_at: Option<Instant>,
}

impl Worker for Updater {
    fn spec(&self) -> Spec {
        Spec::new("dynamic-dns", "points the cluster's name at a live node")
    }

    async fn step(&mut self) -> Result<Step> {
        step_after(self.update_if_due().boxed().await)
    }

    async fn wait(&mut self) {
        if self.is_listed {
            tokio::time::sleep(LOOK_EVERY).await;
        } else {
            self.dns.handles.store.activity().pause(LOOK_EVERY).await;
        }
    }
}

impl Updater {
    async fn update_if_due(&mut self) -> Result<(), WriteError> {
        let following = read(&self.dns.records).await?;
        self.observe(&following);
        if self.unrecorded.is_some() {
            return self.record().await;
        }
        self.check_name(&following).await?;
        let DynamicDns { handles, procedures, http_bind, .. } = &*self.dns;
        let id = u64::from_be_bytes(random::bytes()?);
        let eligible = eligible(handles, &following);
        let Some(claimed) = following.claim(id, &self.claimant, &eligible, handles.store.now()) else {
            return Ok(());
        };
        let url = self.dns.url(&following).await?;
        let claim = move |stored: Option<DynamicDnsRecord>| {
            [&following, &claimed].contains(&&stored?).then(|| claimed.clone())
        };
        if procedures.change(Singleton, claim).await?.is_none() {
            return Ok(());
        }
        self.claimant.may_have_moved = false;
        self.resolved_at = None;
        let mut result = dynamic_dns::update(&url, *http_bind).await;
        if let Ok(accepted) = &mut result
            && accepted.doubt.is_some()
            && self.dns.target_of(&url).await == NameTarget::Here
        {
            accepted.doubt = None;
        }
        match &result {
            Ok(AcceptedUpdate { doubt: Some(doubt), .. }) => {
                warn!(doubt, "the dynamic DNS name may not lead to this node");
            }
            Ok(_) => info!("pointed the dynamic DNS name at this node"),
            Err(failure) => warn!(error = failure.reason, "could not update the dynamic DNS name"),
        }
        self.unrecorded = Some(EndedUpdate { id, at: wall_clock(), result });
        self.record().await
    }

    /// As the holder, looks the name up from time to time, and ends a doubt once it is right.
    async fn check_name(&mut self, following: &DynamicDnsRecord) -> Result<(), WriteError> {
        let now = self.dns.handles.store.now();
        let is_due = self.resolved_at.is_none_or(|at| now.since(at) >= RESOLVE_EVERY);
        if !is_due || !following.is_held_by(self.dns.handles.me) {
            return Ok(());
        }
        self.resolved_at = Some(now);
        let target = self.dns.target_of(&self.dns.url(following).await?).await;
        self.claimant.observe_name(target);
        if target == NameTarget::Here && following.is_in_doubt() {
            let doubted = following.clone();
            let confirm = move |stored: Option<DynamicDnsRecord>| {
                let confirmed = doubted.confirmed();
                [&doubted, &confirmed].contains(&&stored?).then_some(confirmed)
            };
            self.dns.procedures.change(Singleton, confirm).await?;
        }
        Ok(())
    }

    fn observe(&mut self, following: &DynamicDnsRecord) {
        let Handles { me, view, roster_status, swarm, store, .. } = &self.dns.handles;
        let view = view.borrow().clone();
        let may_vote = roster_status.borrow().standing().is_ok() && view.is_working(me);
        let has_majority = may_vote && self.dns.handles.reaches_majority();
        self.claimant.observe(following, has_majority, store.now());
        let location = Location {
            announced: view.member(me).map(|member| member.metadata.addr),
            moves_seen_by_members: swarm.paths().moves(),
        };
        self.claimant.may_have_moved |= self.location.replace(location) != Some(location);
        self.is_listed = following.settings.nodes.contains(me);
    }

    async fn record(&mut self) -> Result<(), WriteError> {
        let Some(EndedUpdate { id, at, result }) = self.unrecorded.clone() else { return Ok(()) };
        let me = self.dns.handles.me;
        let finish = move |stored: Option<DynamicDnsRecord>| Some(stored?.finish(id, me, at, result.clone()));
        self.dns.procedures.change(Singleton, finish).await?;
        self.unrecorded = None;
        Ok(())
    }
}
