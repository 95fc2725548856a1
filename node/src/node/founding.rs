//! Whether this node founds a cluster, and what happens when it has founded one by mistake.
//!
//! A node cannot tell a first start from a start without its data disk: both show an empty directory. `CLUSTER_ID` settles
//! it. Without that setting the node founds a cluster, and halts as soon as the real one contacts it.

use anyhow::{Context as _, Result, bail};
use kepler_base::clock::wall_clock;
use kepler_base::config::Config;
use kepler_catalog::roster::DefaultHistory;
use kepler_catalog::roster::council::Bootstrap;
use kepler_replication::RosterStatus;
use kepler_replication::catalog::CatalogHandle;
use kepler_types::identity::ClusterId;
use kepler_types::node_id::NodeId;
use tokio::sync::watch;
use tracing::{error, warn};

use super::{Disk, random};

/// How this node gets its first roster.
///
/// # Errors
/// The data directory belongs to another cluster than `CLUSTER_ID` names.
pub(super) async fn decide(config: &Config, disk: &Disk) -> Result<Bootstrap> {
    let Some(expected) = config.node.cluster else {
        let founds = disk.is_new && config.network.seeds.is_empty();
        let days = config.storage.history_days;
        let history = (days > 0).then(|| DefaultHistory { days, since: wall_clock() });
        return Ok(if founds {
            Bootstrap::Found { cluster: ClusterId(random()?), history }
        } else {
            Bootstrap::Join
        });
    };
    let path = config.node.data_dir.display();
    match disk.store.cluster().id().await.context("read the roster")? {
        Some(stored) if stored != expected => bail!(
            "CLUSTER_ID is {expected}, but the data directory {path} belongs to cluster {stored}: check that the right \
             disk is mounted, or correct CLUSTER_ID or DATA_DIR"
        ),
        None if config.network.seeds.is_empty() => warn!(
            %path,
            "CLUSTER_ID is set and the data directory holds no cluster: waiting for the other members to contact this node. \
             If its data disk is not mounted, stop the node and mount it; if the disk is new, set SEEDS"
        ),
        _ => {}
    }
    Ok(Bootstrap::Join)
}

/// Reacts to gossip from other clusters that have the same key.
pub(super) struct ForeignClusters {
    /// `CLUSTER_ID` is set, so the cluster that this node is in is the intended one.
    is_pinned: bool,
    roster_status: watch::Receiver<RosterStatus>,
    catalog: CatalogHandle,
    /// Such gossip arrives every second; only a change is logged.
    last_logged: Option<ClusterId>,
}

impl ForeignClusters {
    pub(super) fn new(
        config: &Config,
        roster_status: watch::Receiver<RosterStatus>,
        catalog: CatalogHandle,
    ) -> Self {
        Self { is_pinned: config.node.cluster.is_some(), roster_status, catalog, last_logged: None }
    }

    /// `peer` sent a datagram as a member of `cluster`, whose roster has the number `roster`.
    pub(super) fn heard(&mut self, peer: NodeId, cluster: ClusterId, roster: u64) {
        let own = self.roster_status.borrow().roster().cloned();
        if let Some(own) = own.filter(|own| !self.is_pinned && own.is_superseded_by(roster)) {
            let own = own.constants.cluster;
            let why = format!(
                "it founded cluster {own} on an empty data directory, but the older cluster {cluster} expects it at this \
                 address. If the data disk is not mounted, mount it and restart. If the disk was replaced, empty DATA_DIR \
                 and restart with CLUSTER_ID={cluster}. To serve the new cluster anyway, restart with CLUSTER_ID={own}"
            );
            if self.catalog.halt(why.clone()) {
                error!(%peer, "this node refuses all reads and writes: {why}");
            }
        } else if self.last_logged.replace(cluster) != Some(cluster) {
            warn!(%peer, %cluster, "ignoring a node of another cluster with the same key: check CLUSTER_ID and SEEDS");
        }
    }
}
