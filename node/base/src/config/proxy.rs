//! Settings for clients that reach a node by another name or through a reverse proxy: `PUBLIC_URL` and `TRUSTED_PROXIES`.

use std::fmt;
use std::net::IpAddr;

use ipnet::IpNet;

use super::host::{Authority, Host};
use super::parse::{list, quoted};

/// The most entries of either setting.
const MAX_ENTRIES: usize = 64;

/// An address at which clients reach the cluster: scheme, host and port, without a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PublicUrl {
    /// Whether the scheme is `https`.
    pub is_https: bool,
    /// The host.
    pub host: Host,
    /// The port; 80 or 443 if the URL names none.
    pub port: u16,
}

impl PublicUrl {
    /// Parses the value of `PUBLIC_URL`.
    ///
    /// # Errors
    /// The first entry that is not such a URL, and what is wrong with it.
    pub fn parse_list(text: &str) -> Result<Vec<Self>, String> {
        entries(text, Self::parse)
    }

    /// Parses one URL, or the value of an `Origin` header.
    ///
    /// # Errors
    /// What is wrong with it. A password in the URL is not repeated.
    pub fn parse(text: &str) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("", text));
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        if authority.contains('@') {
            return Err("contains a user name or password: leave it out".to_owned());
        }
        let is_https = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return Err(format!("{} does not begin with http:// or https://", quoted(text))),
        };
        let Ok(Authority { host, port: port @ (None | Some(1..)) }) = authority.parse() else {
            return Err(format!("{} is not a URL such as https://files.example.com", quoted(text)));
        };
        let url = Self { is_https, host, port: port.unwrap_or(default_port(is_https)) };
        if !matches!(path, "" | "/") {
            return Err(format!("has a path, but KeplerFS is served from the root of a host: use {url}"));
        }
        Ok(url)
    }

    /// Whether a `Host` header names this host and port.
    pub fn is_at(&self, authority: &Authority) -> bool {
        self.host == authority.host && self.port == authority.port.unwrap_or(default_port(self.is_https))
    }
}

const fn default_port(is_https: bool) -> u16 {
    if is_https { 443 } else { 80 }
}

impl fmt::Display for PublicUrl {
    /// The form of an `Origin` header: no default port and no trailing slash.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_https { "https" } else { "http" };
        match &self.host {
            Host::Ip(IpAddr::V6(ip)) => write!(f, "{scheme}://[{ip}]")?,
            host => write!(f, "{scheme}://{host}")?,
        }
        if self.port == default_port(self.is_https) { Ok(()) } else { write!(f, ":{}", self.port) }
    }
}

/// A set of IP addresses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IpNetworks(Vec<IpNet>);

impl IpNetworks {
    /// Parses IP addresses and networks in CIDR notation.
    ///
    /// # Errors
    /// The first entry that is neither.
    pub fn parse(text: &str) -> Result<Self, String> {
        let network = |entry: &str| match (entry.parse::<IpNet>(), entry.parse::<Host>()) {
            (Ok(network), _) => Ok(network),
            (_, Ok(Host::Ip(ip))) => Ok(ip.into()),
            _ => Err(format!("{} is not an IP address or a network such as 10.0.0.0/24", quoted(entry))),
        };
        entries(text, network).map(Self)
    }

    pub fn contains(&self, ip: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(&ip.to_canonical()))
    }
}

/// Parses a list that is separated by commas or spaces.
fn entries<T>(text: &str, parse: impl Fn(&str) -> Result<T, String>) -> Result<Vec<T>, String> {
    let entries: Vec<T> = list(text).flat_map(str::split_whitespace).map(parse).collect::<Result<_, _>>()?;
    if entries.len() > MAX_ENTRIES {
        return Err(format!("lists more than {MAX_ENTRIES} entries"));
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_reduced_to_their_origin() {
        let urls =
            PublicUrl::parse_list("HTTPS://Files.Example:443/, http://nas.local:8080 http://[::1]:80,");
        let urls: Vec<String> = urls.unwrap().iter().map(PublicUrl::to_string).collect();
        assert_eq!(urls, ["https://files.example", "http://nas.local:8080", "http://[::1]"]);
    }

    #[test]
    fn a_refused_url_names_the_cause() {
        for (text, cause) in [
            ("files.example", "http:// or https://"),
            ("ftp://files.example", "http:// or https://"),
            ("https://", "is not a URL"),
            ("https://files.example:0", "is not a URL"),
            ("https://files.example/kepler", "use https://files.example"),
            ("https://me:hunter2@files.example", "password"),
            (&"http://a,".repeat(MAX_ENTRIES + 1), "more than 64"),
        ] {
            let error = PublicUrl::parse_list(text).unwrap_err();
            assert!(error.contains(cause) && !error.contains("hunter2"), "{text}: {error}");
        }
    }

    #[test]
    fn proxies_are_addresses_or_networks() {
        let proxies = IpNetworks::parse("10.0.0.9, 172.16.0.1/12 [::1]").unwrap();
        for (ip, is_trusted) in [
            ("10.0.0.9", true),
            ("::ffff:10.0.0.9", true),
            ("10.0.0.8", false),
            ("172.31.255.1", true),
            ("172.32.0.1", false),
            ("::1", true),
        ] {
            assert_eq!(proxies.contains(ip.parse().unwrap()), is_trusted, "{ip}");
        }
        for bad in ["proxy.example", "10.0.0.0/33", "10.0.0.9:80", "*"] {
            assert!(IpNetworks::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_public_url_needs_a_token_or_a_read_only_node() {
        let starts = |url: &str, more: (&str, &str)| {
            crate::config::Config::parse_from(["kepler-node"], [("NODE_ID", "a"), ("PUBLIC_URL", url), more])
                .is_ok()
        };
        assert!(!starts("https://files.example", ("ANONYMOUS", "none")));
        assert!(starts("https://files.example", ("ANONYMOUS", "read")));
        assert!(starts("https://files.example", ("API_TOKEN", "0123456789abcdef")));
        assert!(starts("http://localhost:8080", ("ANONYMOUS", "none")));
    }
}
