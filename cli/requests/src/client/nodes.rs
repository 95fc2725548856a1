//! The addresses of a client, and the current one.
//!
//! After a node fails, all requests go to the next one, so that a client waits only once for a node that is down.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use reqwest::{Request, Url};

use crate::failure::Failure;

/// The placeholder for the address in a request that is not directed yet.
pub const ANY_NODE: &str = "http://node";

/// How often a long-running command asks for the members' addresses.
const REFRESH_EVERY: Duration = Duration::from_secs(300);

/// Addresses of nodes of one cluster; at least one.
#[derive(Clone, Debug)]
pub struct Nodes {
    table: Arc<Mutex<AddressTable>>,
    cursor: Arc<Mutex<Cursor>>,
    /// Whether requests use TLS under the cluster's certificate, whatever the scheme of an address.
    pub(super) is_pinned: bool,
    /// Whether the first address is that of this machine's node, which is exempt from the pin.
    pub(super) starts_at_own_node: bool,
}

/// The addresses by number. No number is reused, so a request under way keeps its node while the list changes.
#[derive(Debug)]
struct AddressTable {
    urls: BTreeMap<usize, String>,
    /// How many the user gave. They have the first numbers, and are never removed.
    given: usize,
    next_number: usize,
    /// The node that takes the place of removed ones.
    fallback: usize,
}

impl AddressTable {
    /// The number of an address, which is added if it is new.
    fn insert(&mut self, url: &str) -> usize {
        if let Some((number, _)) = self.urls.iter().find(|(_, known)| *known == url) {
            return *number;
        }
        let number = self.next_number;
        self.next_number += 1;
        self.urls.insert(number, url.to_owned());
        number
    }

    fn or_fallback(&self, node: usize) -> usize {
        if self.urls.contains_key(&node) { node } else { self.fallback }
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Cursor {
    node: usize,
    /// How many nodes were passed over since the last response.
    misses: usize,
    /// The node that was last asked for the members' addresses, and when.
    refreshed: Option<(usize, Instant)>,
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
        let given = urls.len();
        let urls = urls.into_iter().enumerate().collect();
        let table = AddressTable { urls, given, next_number: given, fallback: 0 };
        Ok(Self {
            table: Arc::new(Mutex::new(table)),
            cursor: Arc::default(),
            is_pinned: false,
            starts_at_own_node: false,
        })
    }

    pub fn count(&self) -> usize {
        self.table.lock().urls.len()
    }

    /// Whether every request goes to the same machine: there is one address, and it is not a cluster's local name.
    pub fn is_one_machine(&self) -> bool {
        self.count() == 1 && !crate::address::has_local_name(&self.address())
    }

    /// The number of the current node.
    pub fn current(&self) -> usize {
        let node = self.cursor.lock().node;
        self.table.lock().or_fallback(node)
    }

    /// The address of the current node.
    pub fn address(&self) -> String {
        self.address_of(self.current())
    }

    /// The address of the node with this number. The first that the user gave has 0.
    pub fn address_of(&self, node: usize) -> String {
        let table = self.table.lock();
        table.urls[&table.or_fallback(node)].clone()
    }

    pub fn addresses(&self) -> Vec<String> {
        self.table.lock().urls.values().cloned().collect()
    }

    pub(super) fn numbers(&self) -> Vec<usize> {
        self.table.lock().urls.keys().copied().collect()
    }

    /// The address for a link. A browser has no pin, so it is not sent across the internet to an address that was learned.
    pub fn link_address(&self) -> String {
        let node = self.current();
        let address = self.address_of(node);
        let is_given = node < self.table.lock().given;
        if is_given || crate::address::is_private(&address) { address } else { self.address_of(0) }
    }

    /// The current node's scheme: `http` or `https`.
    pub fn scheme(&self) -> &'static str {
        if self.address().starts_with("https:") { "https" } else { "http" }
    }

    /// Whether any address uses https.
    pub fn any_https(&self) -> bool {
        self.addresses().iter().any(|url| url.starts_with("https:"))
    }

    /// Whether the current node's address works only on this machine.
    pub fn is_local(&self) -> bool {
        crate::address::is_loopback(&self.address())
    }

    /// Makes the node after `failed` current, unless another request has already moved on.
    pub fn pass_over(&self, failed: usize) {
        let table = self.table.lock();
        let mut cursor = self.cursor.lock();
        if table.or_fallback(cursor.node) == failed {
            cursor.node = table.urls.range(failed + 1..).next().map_or(0, |(next, _)| *next);
            cursor.misses += 1;
        }
    }

    /// Replaces the learned addresses by `members` and `preferred`, and returns the number of the latter.
    pub(super) fn set_learned(&self, members: &[String], preferred: &str) -> usize {
        let mut table = self.table.lock();
        let given = table.given;
        table.urls.retain(|number, url| *number < given || url == preferred || members.contains(url));
        table.fallback = table.insert(preferred);
        for url in members {
            table.insert(url);
        }
        table.fallback
    }

    pub(super) fn move_to(&self, node: usize) {
        self.cursor.lock().node = node;
    }

    /// Whether every address has failed since [`Nodes::forget_misses`].
    pub(super) fn have_all_failed(&self) -> bool {
        let misses = self.cursor.lock().misses;
        misses >= self.count()
    }

    pub(super) fn forget_misses(&self) {
        self.cursor.lock().misses = 0;
    }

    /// Whether the caller is to ask this node for the members' addresses: at first, after a failover, and now and then.
    pub(super) fn claim_refresh(&self, node: usize, now: Instant) -> bool {
        let mut cursor = self.cursor.lock();
        let is_due = cursor.refreshed.is_none_or(|(asked, at)| asked != node || now - at >= REFRESH_EVERY);
        if is_due {
            cursor.refreshed = Some((node, now));
        }
        is_due
    }

    /// The same addresses with a current node of their own, for a request whose failure must not redirect other requests.
    #[must_use]
    pub fn detached(&self) -> Self {
        let cursor = *self.cursor.lock();
        Self { cursor: Arc::new(Mutex::new(cursor)), ..self.clone() }
    }

    /// The URL of a path and query on the node `to`.
    pub(super) fn url_of(&self, to: usize, target: &str) -> Option<Url> {
        let address = self.address_of(to);
        let url = Url::parse(&format!("{address}{target}")).ok()?;
        let is_own_node = self.starts_at_own_node && address == self.address_of(0);
        Some(if self.is_pinned && !is_own_node { with_tls(url) } else { url })
    }

    /// Replaces [`ANY_NODE`] in a request with the address of the node `to`.
    pub fn direct(&self, request: &mut Request, to: usize) {
        let rest = request.url().as_str().strip_prefix(ANY_NODE).map(str::to_owned);
        let url = rest.and_then(|rest| self.url_of(to, &rest));
        if let Some(url) = url {
            *request.url_mut() = url;
        }
    }
}

/// The same URL with TLS on the same port.
pub(super) fn with_tls(mut url: Url) -> Url {
    let port = url.port_or_known_default();
    url.set_scheme("https").and_then(|()| url.set_port(port)).expect("the URL is an http or https one");
    url
}

impl fmt::Display for Nodes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.addresses().join(", "))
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
    fn a_node_keeps_its_number_while_the_list_changes() {
        let nodes = Nodes::parse("http://a").expect("an address");
        let [b, c, d] = ["http://b", "http://c", "http://d"].map(str::to_owned);
        nodes.move_to(nodes.set_learned(&[b.clone(), c.clone()], &b));
        nodes.set_learned(&[d.clone(), c.clone()], &d);
        assert_eq!(nodes.to_string(), "http://a, http://c, http://d");
        assert_eq!(nodes.address_of(2), c);
        for expected in [&d, "http://a", &c] {
            assert!(!nodes.have_all_failed());
            assert_eq!(nodes.address(), expected);
            nodes.pass_over(nodes.current());
        }
        assert!(nodes.have_all_failed());
    }

    #[test]
    fn the_list_is_refreshed_at_first_after_a_failover_and_after_a_while() {
        let nodes = Nodes::parse("http://a,http://b").expect("two addresses");
        let now = Instant::now();
        assert!(nodes.claim_refresh(0, now));
        assert!(!nodes.claim_refresh(0, now));
        assert!(nodes.claim_refresh(1, now));
        assert!(nodes.claim_refresh(1, now + REFRESH_EVERY));
    }

    #[test]
    fn a_pinned_request_uses_tls_on_the_same_port_and_a_link_stays_at_home() {
        let nodes = Nodes { is_pinned: true, ..Nodes::parse("http://nas").expect("an address") };
        assert_eq!(nodes.url_of(0, "/x").expect("a URL").as_str(), "https://nas:80/x");
        for (learned, link) in
            [("http://10.0.0.2", "http://10.0.0.2"), ("http://far.example.org", "http://nas")]
        {
            nodes.move_to(nodes.set_learned(&[], learned));
            assert_eq!(nodes.link_address(), link);
        }
    }

    #[test]
    fn only_the_own_node_is_exempt_from_the_pin() {
        let nodes = Nodes::parse("http://127.0.0.1:1").expect("an address");
        let nodes = Nodes { is_pinned: true, starts_at_own_node: true, ..nodes };
        let member = nodes.set_learned(&[], "http://127.0.0.1:2");
        assert_eq!(nodes.url_of(0, "/").expect("a URL").scheme(), "http");
        assert_eq!(nodes.url_of(member, "/").expect("a URL").scheme(), "https");
    }

    #[test]
    fn the_local_name_stands_for_no_single_machine() {
        let urls = ["http://kepler-nas1.local", "http://Kepler-3F9A.local:3000", "http://a,http://b"];
        assert_eq!(
            urls.map(|url| Nodes::parse(url).expect("addresses").is_one_machine()),
            [true, false, false]
        );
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
