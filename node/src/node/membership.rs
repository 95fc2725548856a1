//! What the gossip thread says, on its way to those whom it concerns.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kepler_api as api;
use kepler_base::tasks::{Spec, Step, Worker};
use kepler_members::replica::Input;
use kepler_members::swim;
use kepler_members::swim::{Announcement, Record};
use kepler_net::gossip::Event::{Peers, Swim};
use kepler_net::{gossip, swarm};
use kepler_replication::catalog::CatalogHandle;
use kepler_replication::{Handles, RosterStatus};
use kepler_service::Cluster;
use kepler_store::Store;
use kepler_types::node_id::NodeId;
use kepler_types::view::{State, View};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::founding::ForeignClusters;

/// How long a stream probe waits.
const PROBE_WITHIN: Duration = Duration::from_secs(1);

/// How long a push-pull of membership waits.
const PUSH_PULL_WITHIN: Duration = Duration::from_secs(5);

/// Passes each new view on to the swarm, the services and the replica.
pub(super) async fn views(handles: Handles, to: watch::Sender<Arc<View>>, catalog: CatalogHandle) {
    let Handles { gossip, metrics, tasks, mut roster_status, .. } = handles;
    let mut from = gossip.view();
    loop {
        let view = from.borrow_and_update().clone();
        // A removal changes the roster, but not the view.
        let counting = async {
            loop {
                metrics.membership.set_members(count_states(&view, &roster_status.borrow_and_update()));
                if roster_status.changed().await.is_err() {
                    std::future::pending::<()>().await;
                }
            }
        };
        to.send_replace(view.clone());
        // The catalog may have to wait for its disk; whoever else follows the members must not.
        let telling = async {
            if catalog.tell(Input::View(view.clone())).await.is_ok() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = counting => return,
            () = telling => return,
            changed = from.changed() => if changed.is_err() { return },
            () = tasks.stop().cancelled() => return,
        }
    }
}

fn count_states(view: &View, roster_status: &RosterStatus) -> BTreeMap<State, u64> {
    let mut counts = BTreeMap::new();
    for member in view.members() {
        let state =
            if view.is_fenced(&member.id) { member.state } else { roster_status.shown_state(view, member) };
        *counts.entry(state).or_insert(0) += 1;
    }
    counts
}

/// Does what the gossip thread asks for. Nothing here waits: a probe is answered whatever the disk does.
pub(super) async fn events(
    mut inbox: gossip::Inbox,
    handles: Handles,
    cluster: Arc<Cluster>,
    latest: Arc<Latest>,
    mut foreign: ForeignClusters,
) {
    let Handles { gossip, swarm, events, tasks, .. } = handles;
    while let Some(Some(event)) = tasks.stop().run_until_cancelled(inbox.recv()).await {
        match event {
            Peers(members) => {
                *latest.peers.lock() = Some(members);
                latest.has_peers.notify_one();
            }
            Swim(swim::Event::PushPull { to }) => {
                let gossip = gossip.clone();
                let swarm = swarm.clone();
                tasks.spawn(async move {
                    let Ok(payload) = gossip.payload().await else { return };
                    let answer =
                        swarm.call(to, swarm::Service::Gossip, payload.into(), PUSH_PULL_WITHIN).await;
                    match answer {
                        Ok(answer) => drop(gossip.push_pull_answer(&answer).await),
                        Err(error) => debug!(peer = %to, %error, "full membership exchange failed"),
                    }
                });
            }
            Swim(swim::Event::StreamProbe { target, token }) => {
                let gossip = gossip.clone();
                let swarm = swarm.clone();
                tasks.spawn(async move {
                    let ok = swarm.ping(target, PROBE_WITHIN).await;
                    let _ = gossip.stream_probed(token, ok).await;
                });
            }
            Swim(swim::Event::Announced { node, announcement }) => {
                cluster.heard_from(node);
                latest.announced.lock().insert(node, announcement);
                latest.has_announcements.notify_one();
            }
            Swim(swim::Event::MemberChanged { node, previous, state }) => {
                info!(peer = %node, ?previous, ?state, "member changed");
                if state == State::Alive {
                    cluster.heard_from(node);
                }
                let _ = events.send(api::Event::Member { node, status: state });
            }
            Swim(swim::Event::IdInUse { by }) => {
                warn!(%by, "NODE_ID is in use by a live node with another identity: choose another, or stop that node");
                cluster.note_id_in_use();
            }
            Swim(swim::Event::Refuted { incarnation }) => {
                debug!(incarnation, "other members suspected this node")
            }
            Swim(swim::Event::ForeignCluster { node, cluster, roster, .. }) => {
                foreign.heard(node, cluster, roster)
            }
        }
    }
}

/// Members with their records, as they are to be remembered.
type KnownMembers = Vec<(State, Arc<Record>)>;

/// Updates for the database of which only the newest matters. The disk may be slow, and whoever brings them does not wait.
#[derive(Default)]
pub(super) struct Latest {
    /// Of each member, so that there are never more than members.
    announced: Mutex<BTreeMap<NodeId, Announcement>>,
    peers: Mutex<Option<KnownMembers>>,
    has_announcements: Notify,
    has_peers: Notify,
}

impl Latest {
    /// Hands the announcements over as fast as they are taken, until the node stops.
    pub(super) async fn run(self: Arc<Self>, catalog: CatalogHandle, stop: CancellationToken) {
        let handing_over = async {
            loop {
                self.has_announcements.notified().await;
                loop {
                    let next = self.announced.lock().pop_first();
                    let Some((from, announcement)) = next else { break };
                    let _ = catalog.tell(Input::Announced { from, announcement }).await;
                }
            }
        };
        stop.run_until_cancelled(handing_over).await;
    }
}

/// Saves the newest list of members, through which the node finds them after a restart.
pub(super) struct PeerTable {
    pub latest: Arc<Latest>,
    pub store: Store,
}

impl Worker for PeerTable {
    fn spec(&self) -> Spec {
        Spec::new("peer-table", "saves the addresses of the members")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let Some(peers) = self.latest.peers.lock().take() else { return Ok(Step::Idle) };
        if let Err(error) = self.store.cluster().save_peers(peers.clone()).await {
            self.latest.peers.lock().get_or_insert(peers);
            return Err(error.into());
        }
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        self.latest.has_peers.notified().await;
    }
}
