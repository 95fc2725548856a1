//! The address that people are given for the home network. The node's workers report the facts.

use std::net::{Ipv4Addr, SocketAddrV4};
use std::sync::Arc;

use kepler_api::AddressInfo;
use kepler_replication::Handles;
use kepler_types::identity::ClusterId;
use parking_lot::Mutex;

use super::https::ServedCertificate;
use crate::storage::MemberClocks;

/// The ways to the web UI in this node's home.
#[derive(Clone, Copy, Debug)]
pub struct HomeGateways {
    /// The port that goes with the local name.
    pub name_port: u16,
    /// This node's own gateway, if it serves the home.
    pub own: Option<SocketAddrV4>,
}

/// How the cluster is reached in this node's home.
pub struct ClusterAddress {
    handles: Handles,
    https: ServedCertificate,
    clocks: Arc<MemberClocks>,
    gateways: Mutex<Option<HomeGateways>>,
    moved_from: Mutex<Option<Ipv4Addr>>,
    public_url: Mutex<Option<String>>,
}

impl ClusterAddress {
    pub(super) fn new(handles: Handles, https: ServedCertificate, clocks: Arc<MemberClocks>) -> Self {
        Self {
            handles,
            https,
            clocks,
            gateways: Mutex::default(),
            moved_from: Mutex::default(),
            public_url: Mutex::default(),
        }
    }

    /// Whether this node's clock is wrong, so that another should hold the local name.
    pub fn has_wrong_clock(&self) -> bool {
        self.clocks.is_own_wrong()
    }

    /// `None` if the local name is not to be offered.
    pub fn set_gateways(&self, gateways: Option<HomeGateways>) {
        *self.gateways.lock() = gateways;
    }

    /// Sets [`AddressInfo::moved_from`].
    pub fn set_moved_from(&self, address: Option<Ipv4Addr>) {
        *self.moved_from.lock() = address;
    }

    /// Sets the first address of `PUBLIC_URL`.
    pub fn set_public_url(&self, url: Option<String>) {
        *self.public_url.lock() = url;
    }

    /// The line of an alert that leads to `path` in the guide.
    pub(crate) fn guide_line(&self, path: &str) -> String {
        let automatic = self.https.certificate().and(self.https.url()).map(|url| url.to_string());
        match automatic.or_else(|| self.public_url.lock().clone()).or_else(|| self.info().local_url) {
            Some(origin) => format!("Guide: {origin}{path}"),
            None => format!("Guide: {path} in the web UI"),
        }
    }

    /// `None` until this node is admitted.
    pub fn cluster_id(&self) -> Option<ClusterId> {
        Some(self.handles.roster_status.borrow().roster()?.constants.cluster)
    }

    pub fn info(&self) -> AddressInfo {
        let moved_from = *self.moved_from.lock();
        let mut info = AddressInfo { moved_from, cluster_id: self.cluster_id(), ..AddressInfo::default() };
        let gateways = *self.gateways.lock();
        if let Some((cluster, gateways)) = info.cluster_id.zip(gateways)
            && !self.https.is_enabled()
        {
            info.local_url = Some(format!("http://{}:{}", cluster.local_name(), gateways.name_port));
            info.numeric_url = gateways.own.map(|own| format!("http://{own}"));
        }
        info
    }
}

/// Ends an alert with the address of the web UI, if there is a local name.
pub(crate) fn with_address(text: &str, info: &AddressInfo) -> String {
    match (&info.local_url, &info.numeric_url) {
        (Some(name), Some(number)) => format!("{text}\nAt home, open {name} or {number}"),
        (Some(name), None) => format!("{text}\nAt home, open {name}"),
        (None, _) => text.to_owned(),
    }
}
