//! Remembers at which private address this node last heard from a member. That lets `kepler doctor` tell a new router from
//! dead machines, also after a restart.

use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use kepler_base::tasks::{Spec, Step, Worker};
use kepler_replication::Handles;
use kepler_service::ClusterAddress;
use tokio::time::Instant;

use super::listening::BoundPorts;

const CHECK_EVERY: Duration = Duration::from_secs(2);

pub(super) struct ContactAddress {
    handles: Handles,
    address: Arc<ClusterAddress>,
    data_dir: PathBuf,
    saved: BoundPorts,
    current: Option<Ipv4Addr>,
    current_since: Instant,
}

impl ContactAddress {
    pub fn new(handles: Handles, address: Arc<ClusterAddress>, data_dir: PathBuf, saved: BoundPorts) -> Self {
        Self { handles, address, data_dir, saved, current: None, current_since: Instant::now() }
    }

    fn private_address(&self) -> Option<Ipv4Addr> {
        let view = self.handles.gossip.view().borrow().clone();
        let own = &view.member(&self.handles.me)?.metadata;
        match own.addr {
            IpAddr::V4(ip) if ip.is_private() => own.local.or(Some(ip)),
            _ => own.local,
        }
    }
}

impl Worker for ContactAddress {
    fn spec(&self) -> Spec {
        Spec::new("contact-address", "remembers the address at which members reached this node")
    }

    async fn step(&mut self) -> anyhow::Result<Step> {
        let current = self.private_address();
        if current != self.current {
            self.current = current;
            self.current_since = Instant::now();
        }
        if current.is_none() || current == self.saved.contact_address {
            self.address.set_moved_from(None);
            return Ok(Step::Idle);
        }
        let age = self.current_since.elapsed();
        let has_contact = self.handles.gossip.heard().await?.values().any(|ago| *ago < age);
        if !has_contact {
            self.address.set_moved_from(self.saved.contact_address);
            return Ok(Step::Idle);
        }
        self.address.set_moved_from(None);
        let changed = BoundPorts { contact_address: current, ..self.saved };
        changed.save(&self.data_dir).await?;
        self.saved = changed;
        Ok(Step::Idle)
    }

    async fn wait(&mut self) {
        tokio::time::sleep(CHECK_EVERY).await;
    }
}
