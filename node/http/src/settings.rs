//! What a gateway is told when it starts: who may ask, deadlines and caps.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use kepler_base::config::{Host, IpNetworks, PublicUrl};
use kepler_service::ServedCertificate;

use crate::access::{Access, AccessControl};
use crate::tls::Tls;

#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The bound and the advertised address.
    pub hosts: Vec<Host>,
    /// Further addresses that clients use. Links are built from the first.
    pub public_urls: Vec<PublicUrl>,
    /// S3 endpoints, whose subdomains name buckets.
    pub s3_domains: Vec<Host>,
    /// The peers whose `X-Forwarded-*` headers are believed.
    pub trusted_proxies: IpNetworks,
    /// The clients outside the home that may use plain HTTP.
    pub plain_http_networks: IpNetworks,
    /// `MDNS`: the cluster's local name leads here.
    pub mdns: bool,
    /// Who may do what.
    pub access: AccessControl,
    /// The certificate of `TLS_CERT_FILE`. With it, the node serves only https.
    pub tls: Option<Tls>,
    /// The certificate of automatic https.
    pub https: ServedCertificate,
    /// The address of the listener.
    pub bound: Option<SocketAddr>,
    /// Whether everything is S3 here, signed or not.
    pub only_s3: bool,
    pub limits: Limits,
}

impl Config {
    /// What the node's settings say, with the usual limits.
    pub fn new(
        network: &kepler_base::config::NetworkConfig,
        security: &kepler_base::config::SecurityConfig,
    ) -> Self {
        let bound = (!network.http_bind.is_unspecified()).then(|| network.http_bind.into());
        let access = AccessControl::from(Access {
            tokens: security.api_tokens.clone(),
            anonymous: security.anonymous,
        });
        access.set_cluster_keys(security.cluster_keys.clone());
        Self {
            hosts: bound.into_iter().chain(network.advertise.clone()).collect(),
            public_urls: network.public_urls.clone(),
            s3_domains: network.s3_domains.clone(),
            trusted_proxies: network.trusted_proxies.clone(),
            plain_http_networks: network.plain_http_networks.clone(),
            mdns: network.mdns,
            access,
            tls: security.certificate.clone().map(Tls::new),
            ..Self::default()
        }
    }

    /// The address to build links from. Automatic https goes before a `PUBLIC_URL` without https.
    pub(crate) fn link_url(&self) -> Option<PublicUrl> {
        let given = self.public_urls.first();
        let automatic = self.https.certificate().and(self.https.url());
        given.filter(|url| url.is_https).cloned().or(automatic).or_else(|| given.cloned())
    }

    /// Whether a host is known to be this node, on any port. The client connected to the address `local`.
    pub(crate) fn is_known_host(&self, host: &Host, local: IpAddr) -> bool {
        host.is_loopback()
            || *host == Host::from(local)
            || self.hosts.contains(host)
            || self.public_urls.iter().any(|url| url.host == *host)
            || self.s3_domains.iter().any(|domain| host == domain || host.subdomain_of(domain).is_some())
            || self.only_s3 && self.public_urls.iter().any(|url| host.subdomain_of(&url.host).is_some())
            || self.tls.as_ref().is_some_and(|tls| tls.certificate().is_for(host))
            || self.https.url().is_some_and(|url| url.host == *host)
    }
}

#[derive(Clone, Debug)]
pub struct Limits {
    pub max_connections: usize,
    /// Uploads at once; more are answered 429.
    pub max_uploads: usize,
    /// Followers of `/v1/events` at once, where there are tokens half of them without one; more are answered 429.
    pub max_followers: usize,
    /// Requests that wait in `/v1/changes` at once; more are answered 429.
    pub max_pollers: usize,
    /// The same for one user, for all share links of a user, and for a key without a user.
    pub max_pollers_of_a_user: usize,
    /// Time for a request's head in all, and for which a connection may be idle.
    pub head_deadline: Duration,
    /// Bytes of all headers of a request.
    pub max_head_bytes: usize,
    /// Time in which at least one byte of an upload must come.
    pub body_idle: Duration,
    /// Waiting allowed to an upload beside what its bytes earn at `body_min_bytes_per_second`.
    pub body_slow_grace: Duration,
    /// Bytes that earn an upload a second of waiting.
    pub body_min_bytes_per_second: u64,
    /// Time for the whole of a small body (JSON).
    pub small_body: Duration,
    /// Bytes of a file.
    pub max_file_bytes: u64,
    /// Time in which a client must take at least one byte of an answer.
    pub write_idle: Duration,
    /// Time between heartbeats of `/v1/events`.
    pub heartbeat: Duration,
    /// Time for requests to finish once the node stops.
    pub drain: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_connections: 1024,
            max_uploads: 256,
            max_followers: 64,
            max_pollers: 256,
            max_pollers_of_a_user: 64,
            head_deadline: Duration::from_secs(20),
            max_head_bytes: 32 << 10,
            body_idle: Duration::from_secs(30),
            body_slow_grace: Duration::from_secs(60),
            body_min_bytes_per_second: 1024,
            small_body: Duration::from_secs(20),
            max_file_bytes: 1 << 50,
            write_idle: Duration::from_secs(60),
            heartbeat: Duration::from_secs(15),
            drain: Duration::from_secs(10),
        }
    }
}
