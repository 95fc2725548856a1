//! Node addresses as people type them, or paste them from a browser.

use std::net::Ipv6Addr;

use kepler_protocol::access::KeyId;
use kepler_protocol::identity::is_local_name;
use kepler_protocol::invitation::is_private_host;
use kepler_protocol::typed;

/// The HTTP port of an installed node.
const DEFAULT_PORT: u16 = 3000;

/// First path segments of a node's own pages and endpoints.
const OWN_PATHS: [&str; 18] = [
    "access",
    "account",
    "activity",
    "cluster",
    "connect",
    "dav",
    "file",
    "files",
    "healthz",
    "index.html",
    "metrics",
    "links",
    "nodes",
    "people",
    "readyz",
    "settings",
    "share",
    "v1",
];

/// Cleans a list of URLs: no quotes, blanks, query, fragment or final slash, the scheme in lower case, commas between them.
/// A host gets its scheme and port. Any other text is kept, for the client to name in its error.
pub fn clean(text: &str) -> String {
    let mut urls = Vec::new();
    let mut has_path = false;
    for entry in typed::entries(text) {
        for word in entry.split_whitespace().map(typed::value) {
            // The rest of a file name that has a comma or a space in it.
            if has_path && !word.contains(':') {
                continue;
            }
            let may_be_host = word == entry || word.contains([':', '/']);
            let completed = if may_be_host { url_of_host(word) } else { None };
            match completed.as_deref().unwrap_or(word).trim_matches(['<', '>']).split_once("://") {
                Some((scheme, rest)) => {
                    has_path = rest.trim_end_matches('/').contains(['/', '?', '#']);
                    let rest = rest.split(['?', '#']).next().unwrap_or_default().trim_end_matches('/');
                    urls.push(format!("{}://{rest}", scheme.to_ascii_lowercase()));
                }
                None => urls.push(word.to_owned()),
            }
        }
    }
    urls.join(",")
}

/// Completes `HOST[:PORT][/PATH]`. A public host gets https, so that no key crosses the internet unencrypted by default.
fn url_of_host(word: &str) -> Option<String> {
    let (authority, path) = word.split_at(word.find(['/', '?', '#']).unwrap_or(word.len()));
    let (host, port) = match authority.rsplit_once(':') {
        _ if authority.parse::<Ipv6Addr>().is_ok() => (format!("[{authority}]"), None),
        Some((host, port)) if !port.ends_with(']') => (host.to_owned(), Some(port.parse::<u16>().ok()?)),
        _ => (authority.to_owned(), None),
    };
    if !is_host(&host) {
        return None;
    }
    let host = host.to_lowercase();
    Some(match (is_private_host(&host), port) {
        (false, None) => format!("https://{host}{path}"),
        (false, Some(port)) | (true, Some(port @ 443)) => format!("https://{host}:{port}{path}"),
        (true, port) => format!("http://{host}:{}{path}", port.unwrap_or(DEFAULT_PORT)),
    })
}

/// Refuses a port alone, a mistyped scheme, and a key, which must not reach a name server.
fn is_host(text: &str) -> bool {
    let first_label = text.split('.').next().unwrap_or_default();
    text.chars().all(|c| c.is_alphanumeric() || ".-_[:]".contains(c))
        && text.parse::<u64>().is_err()
        && !["", "http", "https"].contains(&first_label)
        && first_label.parse::<KeyId>().is_err()
}

/// The cleaned `urls` without the page that they were copied from; `None` if none of them names one. Other paths are kept:
/// they are the prefix of a reverse proxy.
pub fn without_pages(urls: &str) -> Option<String> {
    let cut = |url: &str| {
        let segments = url.split('/').enumerate();
        let kept = segments.take_while(|(at, segment)| *at < 3 || !OWN_PATHS.contains(segment));
        kept.map(|(_, segment)| segment).collect::<Vec<_>>().join("/")
    };
    Some(urls.split(',').map(cut).collect::<Vec<_>>().join(",")).filter(|roots| roots != urls)
}

/// Whether a URL works only in a home network.
pub fn is_private(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str().is_some_and(is_private_host))
}

/// Whether an address has a cluster's local name, which moves between the machines of a home.
pub fn has_local_name(url: &str) -> bool {
    reqwest::Url::parse(url).is_ok_and(|url| url.host_str().and_then(local_name).is_some())
}

/// A host without its final dot, if it is a cluster's local name.
pub(crate) fn local_name(host: &str) -> Option<&str> {
    Some(host.strip_suffix('.').unwrap_or(host)).filter(|name| is_local_name(name))
}

/// One cleaned URL as a cluster prints it, if its host may be a local name in another spelling, or lacks `.local` or the port.
pub(crate) fn with_full_local_name(url: &str) -> Option<String> {
    let rest = url.strip_prefix("http://").filter(|rest| !rest.contains(','))?;
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let (host, port) = match authority.split_once(':') {
        Some((host, port)) => (host, port.parse().ok()?),
        None => (authority, DEFAULT_PORT),
    };
    let mut host = host.to_ascii_lowercase();
    if !host.contains('.') {
        host.push_str(".local");
    }
    Some(format!("http://{}:{port}{path}", local_name(&host)?)).filter(|full| full != url)
}

/// Whether a URL works only on this machine.
pub fn is_loopback(url: &str) -> bool {
    let url = reqwest::Url::parse(url).ok();
    let host = url.as_ref().and_then(reqwest::Url::host_str).unwrap_or_default();
    match host.trim_matches(['[', ']']).parse::<std::net::IpAddr>() {
        Ok(ip) => ip.is_loopback(),
        Err(_) => host == "localhost" || host.ends_with(".localhost"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pasted_url_becomes_the_address_of_its_node() {
        for (pasted, meant) in [
            ("\"http://nas:3000/\"\r", "http://nas:3000"),
            ("HTTP://nas:3000/?x=1#top", "http://nas:3000"),
            ("<https://nas/cluster>", "https://nas"),
            ("http://[::1]:3000/files/a, b/?sort=size", "http://[::1]:3000"),
            ("http://files/dav/", "http://files"),
            ("https://host/kepler/v1/health", "https://host/kepler"),
            ("http://a:1 http://b:2/share#id.secret,", "http://a:1,http://b:2"),
            ("http://a:1/files,b:2", "http://a:1,http://b:2"),
        ] {
            let cleaned = clean(pasted);
            assert_eq!(without_pages(&cleaned).unwrap_or(cleaned), meant, "{pasted}");
        }
        assert_eq!(without_pages("https://host/kepler"), None);
    }

    #[test]
    fn a_host_gets_plain_http_only_in_a_home_network() {
        for (typed, meant) in [
            ("nas", "http://nas:3000"),
            ("NAS.local:80/", "http://nas.local:80"),
            ("nas, 192.168.1.5:3001", "http://nas:3000,http://192.168.1.5:3001"),
            ("nas:3000/files/a b?sort=size", "http://nas:3000/files/a"),
            ("::1", "http://[::1]:3000"),
            ("[::1]", "http://[::1]:3000"),
            ("[::1]:3001", "http://[::1]:3001"),
            ("nas:443", "https://nas:443"),
            ("home.example.org", "https://home.example.org"),
            ("home.example.org:3000", "https://home.example.org:3000"),
        ] {
            assert_eq!(clean(typed), meant);
        }
    }

    #[test]
    fn the_local_name_is_recognised_as_people_type_it() {
        let full = "http://kepler-3f9a.local:3000";
        for typed in ["kepler-3f9a", "Kepler-3F9A:3000", "kepler-3f9a.local.", "http://KEPLER-3F9A.local/"] {
            assert_eq!(with_full_local_name(&clean(typed)).as_deref(), Some(full), "{typed}");
        }
        let page = with_full_local_name("http://kepler-3f9a:80/files/a:b");
        assert_eq!(page.as_deref(), Some("http://kepler-3f9a.local:80/files/a:b"));
        for other in [full, "kepler-nas1", "kepler-3f9a.lan", "https://kepler-3f9a", "kepler-3f9a/a,b:1"] {
            assert_eq!(with_full_local_name(&clean(other)), None, "{other}");
        }
        assert!(has_local_name("http://Kepler-3F9A.local.:3000"));
    }

    #[test]
    fn a_mistake_does_not_become_an_address() {
        let key = "KPAAAAAAAAAAAAAAAAAA.secret";
        for typed in [
            "3000",
            ":3000",
            "nas:x",
            "nas:70000",
            "http:/nas",
            "http//nas",
            "anna@nas",
            "my nas",
            "./a",
            key,
        ] {
            assert!(!clean(typed).contains("://"), "{typed}");
        }
    }
}
