//! Follows a pinned cluster as its members and their addresses change.

use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;
use kepler_local::platform::files;
use kepler_protocol::api::LoginInfo;
use kepler_protocol::api::endpoint::{Endpoint as _, GetLogin};
use parking_lot::Mutex;
use reqwest::{Method, Url};

use super::local_name::resolve_local_name;
use super::nodes::Nodes;
use super::{Client, read_json};
use crate::login::{Login, PinnedCluster};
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

    async fn login_info(&self, node: usize) -> Option<LoginInfo> {
        let request = self.prepare(&self.http, Method::GET, &GetLogin::default().target());
        let mut request = request.timeout(REPORT_WITHIN).build().ok()?;
        self.nodes.direct(&mut request, node);
        let response = self.http.execute(request).await.ok()?.error_for_status().ok()?;
        read_json(&self.body(response, MAX_REPORT).await.ok()?).ok()
    }
}

/// Writes changed hints into the login's file, unless the user has logged out or in again since it was read.
fn save(cluster: &PinnedCluster, login: &Login) -> Result<()> {
    let Some(path) = &cluster.file else { return Ok(()) };
    let Some(mut saved) = Login::load(path)? else { return Ok(()) };
    let Some(before) = saved.cluster.replace(cluster.clone()) else { return Ok(()) };
    if before == *cluster || !before.is_of_same_login(cluster) || saved.url != login.url {
        return Ok(());
    }
    // After `sudo -E`, the user could not read the file that root has written.
    if files::is_foreign(&path.metadata()?) {
        return Ok(());
    }
    saved.save(&path.canonicalize()?)
}

fn unix_secs() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}
