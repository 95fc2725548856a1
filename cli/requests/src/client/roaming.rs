//! Follows a pinned cluster as its members and their addresses change.

use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use kepler_protocol::api::endpoint::{Endpoint as _, GetLogin, GetMe};
use kepler_protocol::api::{LoginCertificate, LoginInfo};
use parking_lot::Mutex;
use reqwest::{Method, Url};

use super::connections::{Connections, Pool};
use super::local_name::resolve_local_name;
use super::nodes::{Nodes, with_tls};
use super::{Client, read_json};
use crate::login::{self, Login, PinnedCluster};
use crate::notice::Notice;

/// How long a node has to report the members' addresses. A response waits meanwhile.
const REPORT_WITHIN: Duration = Duration::from_secs(5);

/// The longest such report that is read, in bytes.
const MAX_REPORT: usize = 1 << 20;

/// What the clones of a client share to follow their cluster.
pub(super) struct RoamingState {
    cluster: Mutex<PinnedCluster>,
    /// Whether the typed address is this machine's. It fails at once if it fails, so no substitute goes before it.
    starts_locally: bool,
    /// Held during a lookup of the local name, so that concurrent requests share it.
    lookup: tokio::sync::Mutex<()>,
}

impl RoamingState {
    /// Adds the cluster's saved addresses to `nodes`.
    pub fn new(cluster: PinnedCluster, nodes: &Nodes) -> Self {
        let starts_locally = nodes.is_local() || nodes.starts_at_own_node;
        let typed = nodes.address();
        let first = cluster.substitute(unix_secs()).unwrap_or(&typed);
        nodes.move_to(nodes.set_learned(&cluster.addresses, first));
        Self { cluster: Mutex::new(cluster), starts_locally, lookup: tokio::sync::Mutex::default() }
    }
}

impl Client {
    /// How many nodes a request can try: one for each address, and the holder of the local name.
    pub fn candidates(&self) -> usize {
        let has_name =
            self.roaming.as_ref().is_some_and(|roaming| roaming.cluster.lock().local_name.is_some());
        self.nodes.count() + usize::from(has_name)
    }

    /// Once all addresses have failed, makes the holder of the cluster's local name the current node.
    pub(super) async fn find_by_local_name(&self) {
        let Some(roaming) = &self.roaming else { return };
        let _turn = roaming.lookup.lock().await;
        if !self.nodes.have_all_failed() {
            return;
        }
        let PinnedCluster { addresses, local_name, .. } = roaming.cluster.lock().clone();
        let member = addresses.first().cloned().unwrap_or_else(|| self.nodes.address());
        if let Some(name) = local_name
            && let Some(port) = Url::parse(&member).ok().and_then(|url| url.port_or_known_default())
            && let Some(ip) = resolve_local_name(&name).await
        {
            self.nodes.move_to(self.nodes.set_learned(&addresses, &format!("http://{ip}:{port}")));
        }
        self.nodes.forget_misses();
    }

    /// Asks a node that has just answered for the members' addresses, if that is due, and saves them.
    pub(super) async fn refresh_addresses(&self, node: usize) {
        let Some(roaming) = &self.roaming else { return };
        if node != self.nodes.current() || !self.nodes.claim_refresh(node, Instant::now()) {
            return;
        }
        let address = self.nodes.address_of(node);
        // A share link gets no report. An empty one keeps all addresses.
        let info = Box::pin(self.login_info(node)).await.unwrap_or_default();
        let is_substitute = node != 0 && !roaming.starts_locally;
        let mut cluster = roaming.cluster.lock();
        cluster.learn(&info);
        cluster.set_substitute(is_substitute.then_some(&address), unix_secs());
        self.nodes.set_learned(&cluster.addresses, &address);
        if let Err(error) = save(&cluster, &self.login) {
            cluster.file = None;
            (self.listener)(&Notice::UnsavedAddresses { problem: format!("{error:#}") });
        }
    }

    /// The id of the pinned cluster, once a node has reported it.
    pub(super) fn pinned_cluster_id(&self) -> Option<String> {
        match &self.roaming {
            Some(roaming) => roaming.cluster.lock().id.clone(),
            None => self.login.cluster.as_ref()?.id.clone(),
        }
    }

    /// Saves the certificate of `address` into a login that has none, if the key is accepted under it.
    pub(super) async fn pin_saved_login(
        &self,
        address: &str,
        certificate: LoginCertificate,
        connections: &Connections,
    ) {
        let Some(login) = self.saved_login.as_deref().filter(|_| !self.nodes.any_https()) else { return };
        let (Some(token), Ok(url)) = (&login.token, Url::parse(&format!("{address}{}", GetMe.target())))
        else {
            return;
        };
        let request = Self::identified(connections.of(Pool::Calls).get(with_tls(url))).bearer_auth(token);
        if !request.timeout(REPORT_WITHIN).send().await.is_ok_and(|response| response.status().is_success()) {
            return;
        }
        let pin = |saved: Login| {
            saved.is_same(login).then(|| Login { cluster: Some(PinnedCluster::new(certificate)), ..saved })
        };
        if let Err(error) = login::path().and_then(|path| Login::update(&path, pin)) {
            (self.listener)(&Notice::UnsavedAddresses { problem: format!("{error:#}") });
        }
    }

    async fn login_info(&self, node: usize) -> Option<LoginInfo> {
        let request =
            self.prepare(Method::GET, &GetLogin::default().target()).timeout(REPORT_WITHIN).build().ok()?;
        let response = self.execute(node, request, Pool::Calls).await.ok()?.error_for_status().ok()?;
        read_json(&self.body(response, MAX_REPORT).await.ok()?).ok()
    }
}

/// Writes changed hints into the login's file, unless the user has logged out or in again since it was read.
fn save(cluster: &PinnedCluster, login: &Login) -> Result<()> {
    let Some(path) = &cluster.file else { return Ok(()) };
    Login::update(path, |saved| {
        let before = saved.cluster.as_ref()?;
        let is_news = before != cluster && before.is_of_same_login(cluster) && saved.url == login.url;
        is_news.then(|| Login { cluster: Some(cluster.clone()), ..saved })
    })
}

fn unix_secs() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
