//! Where the node listens, and how it finds and reaches other members.

use std::net::IpAddr;

use crate::config::host::{Authority, Host, Seed};
use crate::config::parse::{self, quoted};
use crate::config::proxy::{IpNetworks, PublicUrl};
use crate::config::reader::{Reader, declare};

const MAX_SEEDS: usize = 64;

#[derive(Clone, Debug)]
pub struct NetworkConfig {
    pub http_port: u16,
    pub s3_port: Option<u16>,
    pub s3_domains: Vec<Host>,
    pub gossip_port: u16,
    pub transfer_port: u16,
    pub seeds: Vec<Seed>,
    pub bind: IpAddr,
    pub http_bind: IpAddr,
    /// `None` if not set and the node listens on all addresses. It then uses the source address of packets to the seeds.
    pub advertise: Option<Host>,
    pub public_urls: Vec<PublicUrl>,
    pub trusted_proxies: IpNetworks,
    pub plain_http_networks: IpNetworks,
    pub use_relay: UseRelay,
    pub upnp: bool,
    /// Always off on loopback.
    pub mdns: bool,
}

/// When a node asks other members to relay connections to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum UseRelay {
    /// Once it has found that it is behind a NAT, or cannot dial a member that is up.
    #[default]
    Auto,
    Always,
    Never,
}

pub fn read(reader: &mut Reader) -> NetworkConfig {
    let http_port = declare(reader, "HTTP_PORT")
        .help("TCP port of the HTTP API; 0 picks a free one")
        .default("3000")
        .parse(port);
    let s3_port = declare(reader, "S3_PORT")
        .help("TCP port that serves only S3, without the limits that HTTP_PORT puts on public files")
        .optional(port);
    let s3_domains = declare(reader, "S3_DOMAIN")
        .help(
            "Host names that S3 clients use as their endpoint, such as s3.example.com, comma separated. \
             BUCKET.NAME then addresses a bucket, as it does below localhost and the hosts of PUBLIC_URL",
        )
        .parse(|text| parse::list(text).map(s3_domain).collect());
    let gossip_port = declare(reader, "GOSSIP_PORT")
        .help("UDP port to gossip on; 0 picks a free one")
        .default("4000")
        .parse(port);
    let transfer_port = declare(reader, "TRANSFER_PORT")
        .help("TCP port for data transfer between members; 0 picks a free one")
        .default("5000")
        .parse(port);
    if transfer_port == http_port && http_port != 0 {
        reader.fault("TRANSFER_PORT", format!("is {transfer_port}, the same TCP port as HTTP_PORT"));
    }
    if s3_port.is_some_and(|port| port != 0 && [http_port, transfer_port].contains(&port)) {
        reader.fault("S3_PORT", "is the same TCP port as HTTP_PORT or TRANSFER_PORT");
    }
    let seeds = declare(reader, "SEEDS")
        .help(
            "Up to 64 members to join through, as comma-separated host:gossip_port; without seeds an empty \
             node founds a new cluster",
        )
        .parse(seeds);
    let bind = declare(reader, "BIND_ADDR")
        .help(
            "IP address that all ports listen on. Any address but loopback requires a cluster key, and an \
             API token unless ANONYMOUS is read",
        )
        .default("127.0.0.1")
        .optional(listen_address)
        .unwrap_or(IpAddr::from([127, 0, 0, 1]));
    NetworkConfig {
        http_port,
        s3_port,
        s3_domains,
        gossip_port,
        transfer_port,
        seeds,
        bind,
        http_bind: declare(reader, "HTTP_BIND_ADDR")
            .help(
                "IP address that HTTP_PORT and S3_PORT listen on instead, such as 127.0.0.1 to keep them off \
                 a public network [default: BIND_ADDR]",
            )
            .optional(listen_address)
            .unwrap_or(bind),
        advertise: declare(reader, "ADVERTISE_ADDR")
            .help(
                "IP address or host name at which other nodes reach this one [default: derived from \
                 BIND_ADDR]",
            )
            .optional(reachable_host)
            .or_else(|| (!bind.is_unspecified()).then(|| bind.into())),
        public_urls: declare(reader, "PUBLIC_URL")
            .help(
                "URLs at which clients reach the cluster, such as `https://files.example.com`, comma \
                 separated. Requests without credentials are accepted for these hosts too, and share links \
                 use the first",
            )
            .parse(PublicUrl::parse_list),
        trusted_proxies: declare(reader, "TRUSTED_PROXIES")
            .help(
                "IP addresses or networks of reverse proxies whose X-Forwarded-For, -Host and -Proto headers \
                 are trusted, comma separated",
            )
            .parse(IpNetworks::parse),
        plain_http_networks: declare(reader, "PLAIN_HTTP_NETWORKS")
            .help(
                "IP addresses or networks outside the home that may use plain HTTP too, such as a campus with \
                 public addresses, comma separated",
            )
            .parse(IpNetworks::parse),
        use_relay: declare(reader, "USE_RELAY")
            .help(
                "When other members relay connections to this node: auto (behind a NAT or firewall), always \
                 or never",
            )
            .default("auto")
            .parse(|text| match text.to_lowercase().as_str() {
                "auto" => Ok(UseRelay::Auto),
                "always" => Ok(UseRelay::Always),
                "never" => Ok(UseRelay::Never),
                _ => Err(format!("{} is not auto, always or never", quoted(text))),
            }),
        upnp: declare(reader, "UPNP")
            .help(
                "Whether to ask the router to forward GOSSIP_PORT and TRANSFER_PORT to this node: on or off",
            )
            .default("off")
            .parse(|text| match parse::on_or_off(text)? {
                true if bind.is_loopback() => {
                    Err(format!("needs a BIND_ADDR that the router can reach, such as 0.0.0.0, not {bind}"))
                }
                is_on => Ok(is_on),
            }),
        mdns: declare(reader, "MDNS")
            .help(
                "Whether to use multicast DNS in the local network, to answer for kepler-XXXX.local and to \
                 find members whose address has changed: on or off",
            )
            .default("off")
            .parse(|text| Ok(parse::on_or_off(text)? && !bind.is_loopback())),
    }
}

fn port(text: &str) -> Result<u16, String> {
    Ok(parse::number(text, 0..=65_535)? as u16)
}

fn s3_domain(text: &str) -> Result<Host, String> {
    match text.trim_start_matches("*.").parse() {
        Ok(Authority { host: host @ Host::Name(_), .. }) => Ok(host),
        _ => Err(format!("{} is not a host name such as s3.example.com", quoted(text))),
    }
}

fn seeds(text: &str) -> Result<Vec<Seed>, String> {
    let seed = |part: &str| {
        part.parse().map_err(|_| format!("{} is not host:gossip_port, such as 10.0.0.1:4000", quoted(part)))
    };
    let parts = parse::list(text).flat_map(|part| part.split([' ', ';'])).filter(|part| !part.is_empty());
    let seeds = parts.map(seed).collect::<Result<Vec<Seed>, _>>()?;
    if seeds.len() > MAX_SEEDS { Err(format!("lists more than {MAX_SEEDS} seeds")) } else { Ok(seeds) }
}

fn listen_address(text: &str) -> Result<IpAddr, String> {
    match text.parse() {
        Ok(Host::Ip(ip)) if !ip.is_multicast() => Ok(ip),
        _ => Err(format!("{} is not an IP address to listen on, such as 0.0.0.0", quoted(text))),
    }
}

fn reachable_host(text: &str) -> Result<Host, String> {
    match text.parse() {
        Ok(Host::Ip(ip)) if ip.is_unspecified() || ip.is_multicast() => {
            Err(format!("{} is not an address that other nodes can reach", quoted(text)))
        }
        Ok(host) => Ok(host),
        Err(_) => Err(format!("{} is not an IP address or host name", quoted(text))),
    }
}
