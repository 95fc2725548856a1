//! The rule for which clients may use plain HTTP.
//!
//! The home network may: its browsers trust no certificate for a private name, and the https name may not resolve there. With
//! `TLS_CERT_FILE`, nobody may. An outsider may send probes. Until https is on, an outsider may also read what is public, and
//! ask for the certificate under which `kepler` encrypts.

use std::net::IpAddr;

use kepler_api::endpoint::{CheckLiveness, CheckReadiness, IssueLoginCertificate};
use kepler_base::config::Authority;
use kepler_records::attempts::is_at_home;
use warp::http::request::Parts;
use warp::http::{Method, StatusCode, header};

use crate::Config;
use crate::error::Failure;
use crate::routes::{Resource, is_drive};

const HOME_ONLY: &str = "plain HTTP works only in the home network";

/// What an outsider's browser gets in place of the web UI.
const PAGE: &str = include_str!("plain_http.html");

/// The parameters that carry a ticket or the signature of S3.
const CREDENTIAL_PARAMETERS: [&str; 3] = ["ticket", "X-Amz-Signature", "AWSAccessKeyId"];

/// The way that a request has taken.
#[derive(Clone, Copy, Debug)]
pub(super) struct Route {
    /// The address that the peer connected to.
    pub local: IpAddr,
    /// The client, or a proxy.
    pub peer: IpAddr,
    pub client: IpAddr,
    /// Whether the peer uses TLS.
    pub is_tls: bool,
    /// Whether the client does, if a trusted proxy says so.
    pub forwarded_as_https: Option<bool>,
}

/// Refuses plain HTTP where it is not allowed. Returns whether the request has crossed the internet unencrypted.
pub(super) fn check(
    head: &Parts,
    resource: Option<Resource>,
    host: Option<&Authority>,
    route: Route,
    config: &Config,
) -> Result<bool, Failure> {
    if route.is_tls {
        return Ok(false);
    }
    let is_browser = is_browser(head, resource, config);
    if config.tls.is_some() {
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok());
        let detail = "this node speaks https: write https:// in its address".to_owned();
        return Err(match host {
            Some(host) if is_browser => redirect(head, &format!("https://{host}"), detail),
            _ => refusal(detail).because("https-only"),
        });
    }
    let is_probe = resource.is_some_and(|it| it.is::<CheckLiveness>() || it.is::<CheckReadiness>());
    if route.forwarded_as_https == Some(true) || is_probe {
        return Ok(false);
    }
    let is_inside =
        is_at_home(route.client, route.local) || config.plain_http_networks.contains(route.client);
    if let Some(url) = config.https.url() {
        let is_old_bookmark = is_browser
            && config.https.certificate().is_some()
            && host.is_some_and(|host| host.host == url.host);
        if is_inside && !is_old_bookmark {
            return Ok(false);
        }
        let detail = format!("{HOME_ONLY}: use {url}");
        return Err(if is_browser { redirect(head, &url.to_string(), detail) } else { refusal(detail) });
    }
    // A proxy that ends TLS need not say so.
    if is_inside || route.forwarded_as_https.is_none() && config.trusted_proxies.contains(route.peer) {
        return Ok(false);
    }
    let is_web_ui = !config.only_s3 && matches!(resource, Some(Resource::Page | Resource::Asset));
    // TLS does not pass an HTTP proxy, so the client would send its key in the clear next.
    let asks_for_certificate =
        route.forwarded_as_https.is_none() && resource.is_some_and(Resource::is::<IssueLoginCertificate>);
    if asks_for_certificate || !is_web_ui && is_anonymous_read(head) {
        return Ok(true);
    }
    let refusal = refuse_outsider();
    Err(if is_browser { refusal.with_page(StatusCode::FORBIDDEN, PAGE) } else { refusal })
}

/// The answer to an outsider's request that needs credentials. After a 401, a client would send them in the clear.
pub fn refuse_outsider() -> Failure {
    refusal(format!(
        "{HOME_ONLY}: the admin can turn https on with `kepler https enable NAME`, or list a trusted network in \
         PLAIN_HTTP_NETWORKS"
    ))
}

fn is_browser(head: &Parts, resource: Option<Resource>, config: &Config) -> bool {
    let accepted = head.headers.get(header::ACCEPT).and_then(|types| types.to_str().ok());
    matches!(head.method, Method::GET | Method::HEAD)
        && !head.headers.contains_key(header::AUTHORIZATION)
        && !config.only_s3
        && (matches!(resource, Some(Resource::Page))
            || accepted.is_some_and(|types| types.contains("text/html")))
}

fn is_anonymous_read(head: &Parts) -> bool {
    let is_read = matches!(head.method, Method::GET | Method::HEAD | Method::OPTIONS)
        || head.method == "PROPFIND" && is_drive(head.uri.path());
    let mut parameters = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    is_read
        && !head.headers.contains_key(header::AUTHORIZATION)
        && !parameters.any(|(name, _)| CREDENTIAL_PARAMETERS.contains(&&*name))
}

/// Browsers would remember a permanent redirect after https is turned off.
fn redirect(head: &Parts, origin: &str, detail: String) -> Failure {
    let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
    Failure::new(StatusCode::TEMPORARY_REDIRECT, "use-https", detail)
        .with_header(header::LOCATION, &format!("{origin}{path}"))
}

/// A program is not redirected, or it would go on sending its key in the clear.
fn refusal(detail: String) -> Failure {
    Failure::bad_parameter(detail).with_header(header::CONNECTION, "close")
}

#[cfg(test)]
mod tests {
    use kepler_base::config::IpNetworks;
    use warp::http::Request;

    use super::*;

    const OUTSIDER: &str = "203.0.113.9";

    fn from(client: &str) -> Route {
        let client = client.parse().unwrap();
        Route {
            local: [192, 168, 1, 5].into(),
            peer: client,
            client,
            is_tls: false,
            forwarded_as_https: None,
        }
    }

    /// Whether a request is exposed, or the status of its refusal.
    fn verdict(request: &str, has_key: bool, route: Route, config: &Config) -> Result<bool, u16> {
        let (method, target) = request.split_once(' ').unwrap();
        let mut request = Request::builder().method(method).uri(target);
        if has_key {
            request = request.header(header::AUTHORIZATION, "Bearer key");
        }
        let (head, ()) = request.body(()).unwrap().into_parts();
        let checked = check(&head, Resource::of(head.uri.path()), None, route, config);
        checked.map_err(|failure| failure.into_response().status().as_u16())
    }

    #[test]
    fn an_outsider_can_send_no_credentials_and_gets_no_form_for_them() {
        let outsider = |request, has_key| verdict(request, has_key, from(OUTSIDER), &Config::default());
        for request in ["GET /v1/files/a", "PROPFIND /dav/", "OPTIONS /bucket/a"] {
            assert_eq!(
                (outsider(request, false), outsider(request, true)),
                (Ok(true), Err(400)),
                "{request}"
            );
        }
        for request in
            ["POST /v1/sessions", "PUT /v1/files/a", "GET /v1/files/a?ticket=t", "GET /b/a?X-Amz-Signature=s"]
        {
            assert_eq!(outsider(request, false), Err(400), "{request}");
        }
        assert_eq!([outsider("GET /", false), outsider("GET /share", false)], [Err(403); 2]);
        assert_eq!([outsider("GET /healthz", false), outsider("GET /readyz", false)], [Ok(false); 2]);
        assert_eq!(outsider("POST /v1/login-certificate", false), Ok(true));
        let proxied = Route { forwarded_as_https: Some(false), ..from(OUTSIDER) };
        assert_eq!(verdict("POST /v1/login-certificate", false, proxied, &Config::default()), Err(400));
    }

    #[test]
    fn the_home_a_listed_network_tls_and_a_proxy_that_may_end_it_are_served() {
        let config = Config {
            trusted_proxies: IpNetworks::parse("10.0.0.9").unwrap(),
            plain_http_networks: IpNetworks::parse("198.51.100.0/24").unwrap(),
            ..Config::default()
        };
        let sign_in = |route| verdict("POST /v1/sessions", false, route, &config);
        let proxied =
            |forwarded_as_https| Route { peer: [10, 0, 0, 9].into(), forwarded_as_https, ..from(OUTSIDER) };
        for client in ["192.168.7.7", "100.64.0.2", "::1", "198.51.100.7"] {
            assert_eq!(sign_in(from(client)), Ok(false), "{client}");
        }
        assert_eq!(sign_in(Route { is_tls: true, ..from(OUTSIDER) }), Ok(false));
        assert_eq!(
            [Some(true), None, Some(false)].map(|it| sign_in(proxied(it))),
            [Ok(false), Ok(false), Err(400)]
        );
    }
}
