//! The addresses of a client, and the current one.
//!
//! After a node fails, all requests go to the next one, so that a client waits only once for a node that is down.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use reqwest::{Request, Url};

use crate::failure::Failure;

/// The placeholder for the address in a request that is not directed yet.
pub const ANY_NODE: &str = "http://node";

/// Addresses of nodes of one cluster; at least one.
#[derive(Clone, Debug)]
pub struct Nodes {
    urls: Arc<[String]>,
    current: Arc<AtomicUsize>,
}

impl Nodes {
    /// Reads addresses with commas between them.
    ///
    /// # Errors
    /// [`Failure::Usage`] if one is not an HTTP address.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let urls: Vec<String> =
            text.split(',').map(|url| url.trim().trim_end_matches('/').to_owned()).collect();
        let good = |url: &&String| {
            ["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) && Url::parse(url).is_ok()
        };
        if let Some(bad) = urls.iter().find(|url| !good(url)) {
            return Err(Failure::Usage(format!(
                "{bad:?} is not a valid address: use http://HOST:PORT or https://HOST:PORT"
            )));
        }
        Ok(Self { urls: urls.into(), current: Arc::default() })
    }

    /// The number of addresses.
    pub fn count(&self) -> usize {
        self.urls.len()
    }

    /// The number of the current node.
    pub fn current(&self) -> usize {
        self.current.load(Ordering::Relaxed)
    }

    /// The address of the current node.
    pub fn address(&self) -> &str {
        self.address_of(self.current())
    }

    /// The address of the node with this number.
    pub fn address_of(&self, node: usize) -> &str {
        &self.urls[node]
    }

    /// The current node's scheme: `http` or `https`.
    pub fn scheme(&self) -> &str {
        self.address().split(':').next().unwrap_or("http")
    }

    /// Whether any address uses https.
    pub fn any_https(&self) -> bool {
        self.urls.iter().any(|url| url.starts_with("https:"))
    }

    /// Whether the current node's address works only on this machine.
    pub fn is_local(&self) -> bool {
        let url = Url::parse(self.address()).ok();
        let host = url.as_ref().and_then(Url::host_str).unwrap_or_default();
        match host.trim_matches(['[', ']']).parse::<IpAddr>() {
            Ok(ip) => ip.is_loopback(),
            Err(_) => host == "localhost" || host.ends_with(".localhost"),
        }
    }

    /// Makes the node after `failed` current, unless another request has already moved on.
    pub fn pass_over(&self, failed: usize) {
        let next = (failed + 1) % self.urls.len();
        let _ = self.current.compare_exchange(failed, next, Ordering::Relaxed, Ordering::Relaxed);
    }

    /// The same addresses with a current node of their own, for a request whose failure must not redirect other requests.
    #[must_use]
    pub fn detached(&self) -> Self {
        Self { urls: Arc::clone(&self.urls), current: Arc::new(AtomicUsize::new(self.current())) }
    }

    /// Replaces [`ANY_NODE`] in a request with the address of the node `to`.
    pub fn direct(&self, request: &mut Request, to: usize) {
        let rest = request.url().as_str().strip_prefix(ANY_NODE).map(str::to_owned);
        let url = rest.and_then(|rest| Url::parse(&format!("{}{rest}", self.urls[to])).ok());
        if let Some(url) = url {
            *request.url_mut() = url;
        }
    }
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.urls.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_node_is_passed_over_once_however_many_requests_fail() {
        let nodes = Nodes::parse("http://a:1, http://b:2/").expect("two addresses");
        assert_eq!(
            (nodes.count(), nodes.current(), nodes.to_string().as_str()),
            (2, 0, "http://a:1, http://b:2")
        );
        nodes.pass_over(0);
        nodes.pass_over(0);
        assert_eq!(nodes.current(), 1);
        nodes.pass_over(1);
        assert_eq!(nodes.current(), 0);
    }

    #[test]
    fn a_detached_request_starts_at_the_current_node_and_redirects_no_other() {
        let nodes = Nodes::parse("http://a:1,http://b:2,http://c:3").expect("three addresses");
        nodes.pass_over(0);
        let detached = nodes.detached();
        detached.pass_over(1);
        assert_eq!(detached.current(), 2);
        assert_eq!(nodes.current(), 1);
    }

    #[test]
    fn a_request_goes_where_it_is_directed() {
        let nodes = Nodes::parse("http://a:1,http://b/below").expect("two addresses");
        let request = reqwest::Client::new().get(format!("{ANY_NODE}/v1/files?prefix=x%2Fy")).build();
        let mut to = request.expect("a request").try_clone().expect("it has no body");
        nodes.direct(&mut to, 1);
        assert_eq!(to.url().as_str(), "http://b/below/v1/files?prefix=x%2Fy");
    }

    #[test]
    fn an_address_says_how_it_is_asked_and_whether_friends_can_reach_it() {
        for (url, scheme, local) in [
            ("http://127.0.0.1:3000", "http", true),
            ("https://[::1]:3000", "https", true),
            ("http://localhost/below", "http", true),
            ("https://nas.home:3000", "https", false),
            ("http://10.0.0.1", "http", false),
        ] {
            let nodes = Nodes::parse(url).expect("an address");
            assert_eq!((nodes.scheme(), nodes.is_local()), (scheme, local), "{url}");
        }
    }

    #[test]
    fn an_address_without_a_scheme_is_a_usage_error_that_shows_the_form() {
        for bad in ["127.0.0.1:3000", "http://a:1,", "http://a:1,b:2", "ftp://a", "http://", "https://"] {
            let error = Nodes::parse(bad).expect_err("refused");
            assert!(matches!(error, Failure::Usage(_)), "{error}");
            assert!(error.to_string().contains("http://HOST:PORT"), "{error}");
        }
    }
}
