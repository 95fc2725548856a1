//! Clients of the other members of a cluster, and which of their addresses may get the token.

use anyhow::Result;
use kepler_protocol::api::MemberInfo;
use kepler_protocol::api::endpoint::{GetCluster, GetMe};
use kepler_protocol::invitation::{host_and_port, is_private_host};

use super::Client;
use crate::address;
use crate::login::{Login, PinnedCluster};

impl Client {
    /// A client of another node of the same cluster.
    pub fn at(&self, addr: &str, http_port: u16) -> Result<Self> {
        let scheme = self.nodes.scheme();
        Self::new(&Login {
            url: format!("{scheme}://{}", host_and_port(addr, http_port)),
            cluster: self.login.cluster.clone().map(PinnedCluster::keeping_to_url),
            ..self.login.clone()
        })
    }

    /// The same client with only the addresses that the user gave, for a command that acts on the node that receives it.
    pub fn without_members(&self) -> Result<Self> {
        if self.roaming.is_none() {
            return Ok(self.clone());
        }
        let cluster = if self.login.is_for_own_node() {
            None
        } else {
            self.login.cluster.clone().map(PinnedCluster::keeping_to_url)
        };
        Ok(Self::new(&Login { cluster, ..self.login.clone() })?.warning_on(self.listener.clone()))
    }

    /// The same client, which fails over to the other members. If several addresses were given, or one uses https, it keeps
    /// to those.
    pub async fn with_members(self) -> Self {
        if self.roaming.is_some() || self.nodes.count() > 1 || self.nodes.any_https() {
            return self;
        }
        let cluster = self.call(GetCluster).send().await;
        let members = cluster.map(|cluster| cluster.members).unwrap_or_default();
        let url = |member: &MemberInfo| format!("http://{}", host_and_port(&member.addr, member.http_port));
        let own = self.nodes.address();
        let stays_at_home = address::is_private(&own) && self.may_have_automatic_https().await;
        let is_usable = |member: &&MemberInfo| {
            has_open_gateway(member) && (!stays_at_home || is_private_host(&member.addr))
        };
        let others = members.iter().filter(is_usable).map(url).filter(|url| *url != own);
        let urls: Vec<String> = std::iter::once(own.clone()).chain(others).collect();
        match Self::new(&Login { url: urls.join(","), ..self.login.clone() }) {
            Ok(client) => Self {
                as_of: self.as_of,
                listener: self.listener,
                unused_login: self.unused_login,
                saved_login: self.saved_login,
                ..client
            },
            Err(_) => self,
        }
    }

    /// Whether members may refuse plain HTTP from outside, so that the token must not be sent that way. This is assumed
    /// unless the node denies it.
    pub async fn may_have_automatic_https(&self) -> bool {
        self.call(GetMe).send().await.ok().is_none_or(|me| me.automatic_https)
    }
}

/// Whether a member's address leads to its gateway. The address of a member behind a NAT may belong to another machine in
/// this network, which must not get the token.
pub fn has_open_gateway(member: &MemberInfo) -> bool {
    member.http_port != 0 && member.relays.is_empty()
}
