//! What a trusted reverse proxy reports about a request in its `X-Forwarded-*` headers.
//!
//! Any client can send these headers, so they count only on connections from `TRUSTED_PROXIES`. A proxy appends its value
//! to whatever the client sent, so lists are read from the right.

use std::net::{IpAddr, SocketAddr};

use kepler_base::config::TrustedProxies;
use warp::http::HeaderMap;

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
    pub fn read(headers: &'a HeaderMap, peer: IpAddr, proxies: &TrustedProxies) -> Self {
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
        let proxies = TrustedProxies::parse("10.0.0.0/30").unwrap();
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
