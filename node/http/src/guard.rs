//! Checks that come before authentication: malformed requests, and requests that a foreign web page had a browser send.
//!
//! [`check`] applies to every request: size and framing of the head (431, 400, 411), `Host` (400), and plain HTTP where https is
//! required (307, 400, 403). [`check_browser`] follows for the API, the UI and WebDAV, which have no CORS: `Origin` and
//! `Sec-Fetch-Site` (403: cross-origin request), and `Sec-Fetch-Dest` (403: stored files never run as scripts). S3 uses no
//! authority that a browser adds by itself, so it needs only the last, [`refuse_programs`].
//!
//! An unknown `Host` is not refused here. It may be DNS rebinding, but such a page has no credentials, so it only loses
//! what the node grants without them ([`Arrival::is_known_host`]).

pub mod plain_http;

use std::net::IpAddr;

use kepler_api::endpoint::CheckLiveness;
use kepler_base::config::{Authority, Host, PublicUrl};
use kepler_records::attempts::is_at_home;
use kepler_types::access::{Caller, KeyId};
use kepler_types::identity::ClusterId;
use warp::http::header::{self, HeaderMap, HeaderValue};
use warp::http::request::Parts;
use warp::http::{Method, StatusCode, Version};

use self::plain_http::Route;
use crate::Config;
use crate::error::Failure;
use crate::forwarded::{ForwardedRequest, hides_client};
use crate::routes::{Resource, is_drive};

/// How the origins of browser extensions begin.
const EXTENSION_SCHEMES: [&str; 3] = ["chrome-extension://", "moz-extension://", "safari-web-extension://"];

/// The two ends of a connection.
#[derive(Clone, Copy, Debug)]
pub struct Endpoints {
    /// The address that the peer connected to.
    pub local: IpAddr,
    /// The client, or a proxy.
    pub peer: IpAddr,
    /// Whether the connection uses TLS.
    pub is_tls: bool,
}

/// How a request reached the node, as the client sees it.
#[derive(Clone, Copy, Debug)]
pub struct Arrival {
    /// The client's address.
    pub client: IpAddr,
    /// Whether the request is for a host that the node knows as its own. If not, it needs credentials.
    pub is_known_host: bool,
    /// Whether the client used TLS, to this node or to a trusted proxy.
    pub is_https: bool,
    /// Whether the client is known to be in the node's home network.
    pub is_at_home: bool,
    /// Which page had the request sent.
    pub initiator: Initiator,
    /// Whether the client used plain HTTP and the cluster's local name, which any device in any network can answer for.
    pub is_by_local_name: bool,
    /// Whether the request has crossed the internet unencrypted. It may then only read what is public.
    pub is_exposed: bool,
}

/// Why [`Arrival::admits`] refuses a caller.
pub const HOME_ONLY: &str = "this key was made for the cluster's local name, and works only in the home network: \
                             sign in or create a key at the https address";

impl Arrival {
    /// Whether the caller's key may be used from where the client is.
    pub fn admits(&self, caller: &Caller) -> bool {
        self.is_at_home || !caller.id.key().is_some_and(KeyId::is_home_only)
    }
}

/// Which page had a browser send a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Initiator {
    /// No page, one of this node, or a browser extension that signs in to WebDAV. The S3 port has no pages and trusts all.
    Trusted,
    /// A link or an embedded element of another site.
    ForeignLink,
    /// A script or a form of another origin.
    ForeignOrigin,
}

/// Checks a request. If a trusted proxy has replaced the `Host` header, the client's is restored: S3 signatures and WebDAV
/// destinations refer to it.
///
/// # Errors
/// The failures listed in the module's documentation.
pub fn check(
    head: &mut Parts,
    resource: Option<Resource>,
    ends: Endpoints,
    config: &Config,
    cluster: Option<ClusterId>,
) -> Result<Arrival, Failure> {
    framing(head, config)?;
    let sent = host(head)?;
    let forwarded = ForwardedRequest::read(&head.headers, ends.peer, &config.trusted_proxies);
    let original = forwarded.host.map(forwarded_host).transpose()?;
    let is_local_name = |authority: &Authority| match (&authority.host, cluster) {
        (Host::Name(name), Some(cluster)) => config.mdns && *name == cluster.local_name(),
        _ => false,
    };
    // Both must be known: a rebinding page can add X-Forwarded-Host to a request that a proxy passes on unchanged.
    let mut hosts = sent.iter().chain(original.iter().map(|(authority, _)| authority));
    let is_known_host =
        hosts.all(|authority| config.is_known_host(&authority.host, ends.local) || is_local_name(authority));
    let is_https = forwarded.is_https.unwrap_or(ends.is_tls);
    let is_at_home = is_at_home(forwarded.client, ends.local)
        && !hides_client(&head.headers, ends.peer, &config.trusted_proxies);
    let client = forwarded.client;
    let forwarded_as_https = forwarded.is_https;
    // nginx's `$host` has no port. The same name in `Host` is then the more complete one.
    let differs = |original: &Authority| {
        original.port.is_some() || sent.as_ref().is_none_or(|sent| sent.host != original.host)
    };
    let host = match original.filter(|(authority, _)| differs(authority)) {
        Some((authority, value)) => {
            head.headers.insert(header::HOST, value);
            Some(authority)
        }
        None => sent,
    };
    let is_probe_of_own_page = resource.is_some_and(Resource::is::<CheckLiveness>)
        && head.uri.query().zip(cluster).is_some_and(|(query, cluster)| names_cluster(query, cluster));
    let initiator = if is_probe_of_own_page {
        Initiator::Trusted
    } else {
        initiator(head, host.as_ref(), is_https, config)
    };
    let is_by_local_name = !is_https && host.as_ref().is_some_and(is_local_name);
    let route = Route { local: ends.local, peer: ends.peer, client, is_tls: ends.is_tls, forwarded_as_https };
    let is_exposed = plain_http::check(head, resource, host.as_ref(), route, config)?;
    Ok(Arrival { client, is_known_host, is_https, is_at_home, initiator, is_by_local_name, is_exposed })
}

/// Refuses a head that is too large, or that does not say where its body ends.
fn framing(head: &Parts, config: &Config) -> Result<(), Failure> {
    // Such a target is for proxies; the router counts on a path.
    if head.uri.path_and_query().is_none() {
        return Err(Failure::bad_parameter(
            "the request has no path: expected a request line like GET /healthz HTTP/1.1",
        ));
    }
    let size: usize = head.headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 4).sum();
    let max_head = config.limits.max_head_bytes;
    if size > max_head {
        return Err(Failure::new(
            StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
            "headers-too-large",
            format!("the headers have {size} bytes: send at most {max_head}"),
        ));
    }
    let encodings = head.headers.get_all(header::TRANSFER_ENCODING);
    if encodings.iter().any(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"chunked")) {
        return Err(Failure::bad_parameter("only Transfer-Encoding: chunked is supported"));
    }
    let endless = head.version < Version::HTTP_11 && !head.headers.contains_key(header::CONTENT_LENGTH);
    if endless && matches!(head.method, Method::PUT | Method::PATCH) {
        return Err(Failure::new(
            StatusCode::LENGTH_REQUIRED,
            "length-required",
            "an HTTP/1.0 request with a body needs Content-Length",
        ));
    }
    Ok(())
}

fn forwarded_host(text: &str) -> Result<(Authority, HeaderValue), Failure> {
    let parsed = text.parse().ok().zip(HeaderValue::from_str(text).ok());
    parsed.ok_or_else(|| Failure::bad_parameter("the proxy sent a malformed X-Forwarded-Host header"))
}

/// Whether the `Authorization` header begins with this scheme, which includes the blank after it.
fn has_scheme(headers: &HeaderMap, scheme: &str) -> bool {
    let sent = value(headers, "authorization").get(..scheme.len());
    sent.is_some_and(|sent| sent.eq_ignore_ascii_case(scheme.as_bytes()))
}

/// Whether a browser extension sends a WebDAV request with a password. A web page cannot claim such an origin.
fn is_extension_on_drive(head: &Parts) -> bool {
    let origin = value(&head.headers, "origin");
    let is_extension = EXTENSION_SCHEMES.iter().any(|scheme| origin.starts_with(scheme.as_bytes()));
    is_extension && is_drive(head.uri.path()) && has_scheme(&head.headers, "basic ")
}

/// The authority a request is for: of its target where that is absolute, else of its `Host`.
fn host(head: &Parts) -> Result<Option<Authority>, Failure> {
    let bad = || Failure::bad_parameter("the Host header is missing, repeated or malformed");
    let mut values = head.headers.get_all(header::HOST).iter();
    let first = values.next();
    let second = values.next();
    if second.is_some() {
        return Err(bad());
    }
    let text = match (head.uri.authority(), first) {
        (Some(authority), _) => authority.as_str(),
        (None, Some(value)) => value.to_str().map_err(|_| bad())?,
        // Before HTTP/1.1 there was no Host; a browser, whose pages this is about, always sends it.
        (None, None) if head.version < Version::HTTP_11 => return Ok(None),
        (None, None) => return Err(bad()),
    };
    // The target's host decides, but a Host that says otherwise is suspicious enough to check too.
    if let (Some(_), Some(value)) = (head.uri.authority(), first)
        && value.to_str().ok() != Some(text)
    {
        return Err(bad());
    }
    match text.parse() {
        Ok(authority) => Ok(Some(authority)),
        Err(_) => Err(bad()),
    }
}

fn initiator(head: &Parts, host: Option<&Authority>, is_https: bool, config: &Config) -> Initiator {
    if config.only_s3 {
        return Initiator::Trusted;
    }
    let headers = &head.headers;
    // No other origin can attach a token without a preflight, so it is this node's page, whatever a proxy did to `Host`.
    let has_token = config.access.has_tokens() && has_scheme(headers, "bearer ");
    if !has_token
        && !is_extension_on_drive(head)
        && !is_own_origin(headers, host, is_https, &config.public_urls)
    {
        return Initiator::ForeignOrigin;
    }
    match value(headers, "sec-fetch-site") {
        b"cross-site" | b"same-site" => Initiator::ForeignLink,
        _ => Initiator::Trusted,
    }
}

fn value<'a>(headers: &'a HeaderMap, name: &str) -> &'a [u8] {
    headers.get(name).map(HeaderValue::as_bytes).unwrap_or_default()
}

/// An `Origin`, if sent, must be a public URL or the host that the request is for. A page loaded over plain HTTP may have
/// been tampered with, so it may not use https. The reverse is allowed: a proxy may have terminated TLS.
fn is_own_origin(
    headers: &HeaderMap,
    host: Option<&Authority>,
    is_https: bool,
    public_urls: &[PublicUrl],
) -> bool {
    let is_ours = |origin: PublicUrl| {
        let is_same_host = host.is_some_and(|host| origin.is_at(host));
        public_urls.contains(&origin) || is_same_host && (origin.is_https || !is_https)
    };
    let mut origins = headers.get_all(header::ORIGIN).iter().map(|value| value.to_str().unwrap_or_default());
    origins.all(|origin| PublicUrl::parse(origin).is_ok_and(is_ours))
}

/// Whether a query has the first half of the cluster's id. Only a client that knows the id is told it, so no site can track
/// a household by it.
pub(crate) fn names_cluster(query: &str, cluster: ClusterId) -> bool {
    query
        .strip_prefix("cluster=")
        .is_some_and(|half| half.len() == 16 && cluster.to_string().starts_with(half))
}

fn foreign_origin() -> Failure {
    Failure::new(
        StatusCode::FORBIDDEN,
        "foreign-origin",
        "cross-origin requests are not allowed; if this page is served through a proxy, add its address to PUBLIC_URL",
    )
}

/// Refuses a request of a foreign page, and one that would run a stored file.
///
/// A foreign page cannot read the answer, but it learns whether there was one, and so which files exist. Another member's
/// page may probe this node, and a person may follow a link to the UI.
///
/// # Errors
/// 403.
pub fn check_browser(
    headers: &HeaderMap,
    resource: Option<Resource>,
    arrival: Arrival,
) -> Result<(), Failure> {
    let is_navigation =
        value(headers, "sec-fetch-mode") == b"navigate" && value(headers, "sec-fetch-dest") == b"document";
    match (arrival.initiator, resource) {
        (Initiator::Trusted, Some(Resource::Asset)) => return Ok(()),
        (Initiator::Trusted, _) => {}
        (Initiator::ForeignLink, Some(Resource::Page)) if is_navigation => {}
        (Initiator::ForeignLink, Some(resource)) if resource.is::<CheckLiveness>() => {}
        (Initiator::ForeignLink | Initiator::ForeignOrigin, _) => return Err(foreign_origin()),
    }
    refuse_programs(headers)
}

/// Refuses a request whose response a browser would run as a script, a worker or a style.
///
/// # Errors
/// 403.
pub fn refuse_programs(headers: &HeaderMap) -> Result<(), Failure> {
    let program = match value(headers, "sec-fetch-dest") {
        b"script" | b"style" | b"xslt" | b"worker" | b"sharedworker" | b"serviceworker" | b"audioworklet"
        | b"paintworklet" => true,
        // Older browsers say this alone.
        _ => headers.contains_key("service-worker"),
    };
    if program {
        return Err(Failure::new(
            StatusCode::FORBIDDEN,
            "not-a-program",
            "stored files cannot be loaded as scripts, workers or styles; those come only from /_app/",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
