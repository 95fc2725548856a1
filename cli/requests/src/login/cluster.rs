//! What a login knows of its cluster. The certificate identifies it, and addresses are only hints.

use std::path::PathBuf;

use kepler_protocol::api::{LoginCertificate, LoginInfo};
use kepler_protocol::node_id::NodeId;
use reqwest::Url;
use serde::{Deserialize, Serialize};

/// The most addresses of members that are kept.
const MAX_ADDRESSES: usize = 16;

/// For how many seconds commands begin at a substitute. It may be a distant machine, so the choice must not last.
const SUBSTITUTE_SECS: u64 = 86_400;

/// The cluster that a login belongs to.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PinnedCluster {
    /// What a node has to prove before it gets a request.
    pub certificate: LoginCertificate,
    /// The cluster's id, by which a node shows that it has a new certificate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The members' URLs as a browser would use them.
    #[serde(default)]
    pub addresses: Vec<String>,
    /// The name to ask multicast DNS for when no address answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_name: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    substitute: Option<Substitute>,
    /// The address of the node that `init` or `join` set up on this machine. It is asked without TLS, because a node with
    /// an empty disk or a wrong cluster key has no certificate, and must still say what it lacks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_url: Option<String>,
    /// Whether the key was made while one of two machines was off, so that only the other one knows it.
    #[serde(default)]
    pub has_temporary_key: bool,
    /// The node that had the typed address at the login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    /// Whether requests keep to the addresses of the login's `url`.
    #[serde(skip)]
    pub keeps_to_url: bool,
    /// The file that this was read from, and that later hints are saved in.
    #[serde(skip)]
    pub file: Option<PathBuf>,
}

/// The address that last answered in place of the one that the user typed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Substitute {
    url: String,
    /// In Unix seconds.
    since: u64,
}

impl PinnedCluster {
    /// A cluster of which no address is known yet.
    pub const fn new(certificate: LoginCertificate) -> Self {
        Self {
            certificate,
            id: None,
            addresses: Vec::new(),
            local_name: None,
            substitute: None,
            own_url: None,
            has_temporary_key: false,
            node: None,
            keeps_to_url: false,
            file: None,
        }
    }

    /// The same cluster, for requests that must not go to its other members.
    #[must_use]
    pub fn keeping_to_url(self) -> Self {
        Self { keeps_to_url: true, ..self }
    }

    /// Takes in what a node reports. One that may not know all members removes no address.
    pub fn learn(&mut self, info: &LoginInfo) {
        let mut earlier = std::mem::take(&mut self.addresses);
        if info.is_complete {
            earlier.clear();
        }
        for url in info.addresses.iter().map(|address| format!("http://{address}")).chain(earlier) {
            if self.addresses.len() < MAX_ADDRESSES
                && Url::parse(&url).is_ok()
                && !self.addresses.contains(&url)
            {
                self.addresses.push(url);
            }
        }
        if let Some(id) = info.cluster_id {
            self.id = Some(id.to_string());
        }
        // Another member may answer for the name, even if this one uses no multicast.
        if info.local_name.is_some() {
            self.local_name.clone_from(&info.local_name);
        }
    }

    /// Whether the two differ at most in their hints.
    pub(crate) fn is_of_same_login(&self, other: &Self) -> bool {
        self.certificate == other.certificate
            && self.own_url == other.own_url
            && self.node == other.node
            && self.has_temporary_key == other.has_temporary_key
    }

    /// Whether this address was learned, or has the cluster's local name.
    pub(super) fn is_known_at(&self, url: &Url) -> bool {
        let substitute = self.substitute.iter().map(|substitute| &substitute.url);
        let host = url.host_str().unwrap_or_default().trim_end_matches('.');
        self.local_name.as_deref() == Some(host)
            || self.addresses.iter().chain(substitute).any(|known| has_origin_of(known, url))
    }

    /// The address to try before the typed one, at the Unix time `now`.
    pub(crate) fn substitute(&self, now: u64) -> Option<&str> {
        let substitute = self.substitute.as_ref()?;
        (now.abs_diff(substitute.since) < SUBSTITUTE_SECS).then_some(&substitute.url)
    }

    /// Notes which address has answered; `None` for the typed one.
    pub fn set_substitute(&mut self, url: Option<&str>, now: u64) {
        if self.substitute(now) != url {
            self.substitute = url.map(|url| Substitute { url: url.to_owned(), since: now });
        }
    }
}

pub(super) fn has_origin_of(address: &str, url: &Url) -> bool {
    Url::parse(address).is_ok_and(|address| address.origin() == url.origin())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster() -> PinnedCluster {
        PinnedCluster::new(LoginCertificate { public_key: String::new() })
    }

    fn report(ports: impl IntoIterator<Item = u32>, is_complete: bool) -> LoginInfo {
        LoginInfo {
            addresses: ports.into_iter().map(|port| format!("a:{port}")).collect(),
            is_complete,
            ..LoginInfo::default()
        }
    }

    #[test]
    fn only_a_complete_report_removes_an_address_and_the_list_is_capped() {
        let mut cluster = cluster();
        cluster.learn(&report([1, 2, 70_000], true));
        cluster.learn(&report([3, 2], false));
        assert_eq!(cluster.addresses, ["http://a:3", "http://a:2", "http://a:1"]);
        cluster.learn(&report([2], true));
        assert_eq!(cluster.addresses, ["http://a:2"]);
        cluster.learn(&report(1..100, false));
        assert_eq!(cluster.addresses.len(), MAX_ADDRESSES);
    }

    #[test]
    fn a_substitute_goes_first_for_a_day_however_often_it_answers() {
        let mut cluster = cluster();
        cluster.set_substitute(Some("b"), 0);
        cluster.set_substitute(Some("b"), 50_000);
        assert_eq!(cluster.substitute(SUBSTITUTE_SECS - 1), Some("b"));
        assert_eq!(cluster.substitute(SUBSTITUTE_SECS), None);
        cluster.set_substitute(None, 60_000);
        assert_eq!(cluster.substitute(60_000), None);
    }
}
