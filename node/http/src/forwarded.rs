//! What a trusted reverse proxy reports about a request in its `X-Forwarded-*` headers.
//!
//! Any client can send these headers, so they count only on connections from `TRUSTED_PROXIES`. A proxy appends its value
//! to whatever the client sent, so lists are read from the right.

use std::net::{IpAddr, SocketAddr};

use kepler_base::config::IpNetworks;
use warp::http::HeaderMap;

/// Headers by which a proxy or a tunnel shows itself.
const PROXY_HEADERS: [&str; 6] =
    ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-forwarded-proto", "x-real-ip"];

/// The request as the proxy received it.
#[derive(Debug, PartialEq, Eq)]
pub struct ForwardedRequest<'a> {
    /// The client's address; the peer's if there is no trusted proxy.
    pub client: IpAddr,
    /// The `Host` header that the client sent.
    pub host: Option<&'a str>,
    /// Whether the client used https.
    pub is_https: Option<bool>,
}

impl<'a> ForwardedRequest<'a> {
    /// Reads the headers of a request that came from `peer`.
    pub fn read(headers: &'a HeaderMap, peer: IpAddr, proxies: &IpNetworks) -> Self {
        let mut client = peer.to_canonical();
        if !proxies.contains(client) {
            return Self { client, host: None, is_https: None };
        }
        // Each trusted proxy vouches for the hop before it.
        for hop in nearest_first(headers, "x-forwarded-for").map_while(address) {
            client = hop;
            if !proxies.contains(hop) {
                break;
            }
        }
        let scheme = nearest_first(headers, "x-forwarded-proto").next();
        Self {
            client,
            host: nearest_first(headers, "x-forwarded-host").next(),
            is_https: scheme.map(|scheme| scheme.eq_ignore_ascii_case("https")),
        }
    }
}

/// Whether the request has passed a proxy that is not trusted or does not name its client, which may then be anywhere.
pub fn hides_client(headers: &HeaderMap, peer: IpAddr, proxies: &IpNetworks) -> bool {
    if !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name)) {
        return false;
    }
    let hops: Vec<Option<IpAddr>> = nearest_first(headers, "x-forwarded-for").map(address).collect();
    let Some((Some(_client), between)) = hops.split_last() else { return true };
    let is_trusted = |hop: &Option<IpAddr>| hop.is_some_and(|hop| proxies.contains(hop));
    !(proxies.contains(peer.to_canonical()) && between.iter().all(is_trusted))
}

fn nearest_first<'a>(headers: &'a HeaderMap, name: &'static str) -> impl Iterator<Item = &'a str> {
    let lines = headers.get_all(name).into_iter().rev().map_while(|value| value.to_str().ok());
    lines.flat_map(|line| line.rsplit(',')).map(str::trim).filter(|entry| !entry.is_empty())
}

/// Some proxies add the client's port.
fn address(text: &str) -> Option<IpAddr> {
    text.parse().or_else(|_| text.parse::<SocketAddr>().map(|socket| socket.ip())).ok()
}

#[cfg(test)]
mod tests {
    use warp::http::{HeaderName, HeaderValue};

    use super::*;

    #[test]
    fn only_a_chain_of_trusted_proxies_shows_the_client() {
        let proxies = IpNetworks::parse("10.0.0.0/30").unwrap();
        for (peer, name, value, is_hidden) in [
            ("10.0.0.9", "accept", "*/*", false),
            ("10.0.0.9", "x-forwarded-for", "10.0.0.7", true),
            ("10.0.0.9", "forwarded", "for=10.0.0.7", true),
            ("10.0.0.1", "x-forwarded-for", "10.0.0.7, 10.0.0.2", false),
            ("10.0.0.1", "x-forwarded-for", "192.0.2.66, 10.0.0.9", true),
            ("10.0.0.1", "x-forwarded-for", "unknown", true),
            ("10.0.0.1", "x-forwarded-proto", "https", true),
        ] {
            let headers =
                HeaderMap::from_iter([(HeaderName::from_static(name), HeaderValue::from_static(value))]);
            assert_eq!(hides_client(&headers, peer.parse().unwrap(), &proxies), is_hidden, "{peer} {value}");
        }
    }

    #[test]
    fn headers_count_only_as_far_as_trusted_proxies_wrote_them() {
        let headers: HeaderMap = [
            ("x-forwarded-for", "192.0.2.66, 198.51.100.7:4711"),
            ("x-forwarded-for", "10.0.0.2"),
            ("x-forwarded-host", "claimed.example, files.example"),
            ("x-forwarded-proto", "HTTPS"),
        ]
        .into_iter()
        .map(|(name, value)| (HeaderName::from_static(name), HeaderValue::from_static(value)))
        .collect();
        let proxies = IpNetworks::parse("10.0.0.0/30").unwrap();
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        assert_eq!(
            ForwardedRequest::read(&headers, ip("10.0.0.1"), &proxies),
            ForwardedRequest {
                client: ip("198.51.100.7"),
                host: Some("files.example"),
                is_https: Some(true)
            }
        );
        assert_eq!(
            ForwardedRequest::read(&headers, ip("10.0.0.4"), &proxies),
            ForwardedRequest { client: ip("10.0.0.4"), host: None, is_https: None }
        );
    }
}
