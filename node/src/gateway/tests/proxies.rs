//! Requests for other host names, through reverse proxies, and spread over several nodes.

use kepler_base::config::{Anonymous, ApiTokens, ClusterKey, IpNetworks, PublicUrl};
use kepler_http::{Access, AccessControl, Config};

use super::client::{Gateway, p};
use super::s3_client::S3;
use super::users::OWNER;

const TOKEN: &str = "0123456789abcdef";
const BEARER: &str = "Authorization: Bearer 0123456789abcdef";

fn config(anonymous: Anonymous) -> Config {
    let access = AccessControl::from(Access { tokens: ApiTokens::parse([TOKEN]).unwrap(), anonymous });
    access.set_cluster_keys(vec![ClusterKey::parse(&"ab".repeat(32)).unwrap()]);
    let public_urls = PublicUrl::parse_list("https://files.example, http://nas.example:8080").unwrap();
    Config { access, public_urls, ..Config::default() }
}

async fn with_file(config: Config) -> Gateway {
    let gateway = Gateway::start(config).await;
    assert_eq!(status(&gateway, "PUT /v1/files/f", &[BEARER]).await, 200);
    gateway
}

async fn status(gateway: &Gateway, request: &str, headers: &[&str]) -> u16 {
    let first = format!("{request} HTTP/1.1");
    gateway.send(&[&[first.as_str()], headers].concat().join("\r\n"), "").await.status
}

async fn ticket_url(gateway: &Gateway, header: &str) -> String {
    let answer = gateway.send(&format!("POST /v1/links HTTP/1.1\r\n{header}"), r#"{"name": "f"}"#).await;
    answer.json()["url"].as_str().unwrap().to_owned()
}

#[tokio::test]
async fn any_host_gets_the_ui_and_the_probes_and_with_credentials_everything() {
    let host = "Host: nas.local:8080";
    for anonymous in [Anonymous::None, Anonymous::Read] {
        let gateway = with_file(config(anonymous)).await;
        let ticket = ticket_url(&gateway, BEARER).await;
        for path in ["/", "/files/a", "/healthz", "/readyz", &ticket] {
            assert_eq!(status(&gateway, &format!("GET {path}"), &[host]).await, 200, "{path}");
        }
        assert_eq!(status(&gateway, "GET /v1/files/f", &[host, BEARER]).await, 200);
        // 401 and not 421, so that the UI and file managers ask for credentials.
        assert_eq!(status(&gateway, "GET /v1/files/f", &[host]).await, 401);
        let drive = gateway.send(&format!("PROPFIND /dav/ HTTP/1.1\r\n{host}"), "").await;
        assert!(drive.header("www-authenticate").unwrap().starts_with("Basic "));
    }
}

#[tokio::test]
async fn anonymous_access_needs_a_known_host_on_both_ports() {
    let gateway = with_file(config(Anonymous::Read)).await;
    for host in ["Host: files.example", "Host: nas.example:8080"] {
        assert_eq!(status(&gateway, "GET /v1/files/f", &[host]).await, 200, "{host}");
    }
    let s3 = Gateway::start(Config { only_s3: true, ..config(Anonymous::Read) }).await;
    for request in ["GET /bucket/none", "GET /bucket/none?AWSAccessKeyId=root"] {
        assert_eq!(status(&s3, request, &["Host: files.example"]).await, 404, "{request}");
        assert_eq!(status(&s3, request, &["Host: evil.example"]).await, 403, "{request}");
    }
}

#[tokio::test]
async fn on_an_open_node_made_up_credentials_do_not_unlock_an_unknown_host() {
    let gateway = Gateway::start(Config::default()).await;
    for authorization in [BEARER, "Authorization: AWS root:c2lnbmF0dXJl"] {
        let head = format!("GET /v1/files HTTP/1.1\r\nHost: evil.example\r\n{authorization}");
        assert_eq!(gateway.send(&head, "").await.problem(), p(421, "foreign-host"), "{authorization}");
    }
}

#[tokio::test]
async fn the_ui_works_through_a_proxy_that_replaces_the_host() {
    let gateway = with_file(config(Anonymous::Read)).await;
    let unlisted = "Origin: https://unlisted.example";
    assert_eq!(status(&gateway, "PUT /v1/files/f", &[unlisted, BEARER]).await, 200);
    assert_eq!(status(&gateway, "GET /v1/files/f", &[unlisted]).await, 403);
    assert_eq!(status(&gateway, "GET /v1/files/f", &["Origin: https://files.example"]).await, 200);
    assert_eq!(status(&gateway, "GET /v1/files/f", &["Origin: http://files.example"]).await, 403);
    assert_eq!(gateway.get("/v1/me").await.json()["public_url"], "https://files.example");
}

#[tokio::test]
async fn forwarded_headers_count_only_from_a_trusted_proxy() {
    let trusted_proxies = IpNetworks::parse("127.0.0.1").unwrap();
    let trusting = with_file(Config { trusted_proxies, ..config(Anonymous::Read) }).await;
    let other = with_file(config(Anonymous::Read)).await;
    let get = "GET /v1/files/f";
    for (request, headers, if_trusted, if_not) in [
        (get, &["X-Forwarded-Host: evil.example"][..], 401, 200),
        (get, &["X-Forwarded-Host: files.example"], 200, 200),
        (get, &["Host: evil.example", "X-Forwarded-Host: files.example"], 401, 401),
        (get, &["X-Forwarded-Host: a b"], 400, 200),
        (get, &["X-Forwarded-Host: localhost:81", "Origin: http://localhost:81"], 200, 403),
        (
            get,
            &["Host: localhost:81", "X-Forwarded-Host: localhost", "Origin: http://localhost:81"],
            200,
            200,
        ),
        (get, &["X-Forwarded-Proto: https", "Origin: http://localhost"], 403, 200),
        (
            "COPY /dav/f",
            &["X-Forwarded-Host: dav.example", "Destination: https://dav.example/dav/g", BEARER],
            201,
            502,
        ),
    ] {
        let got = (status(&trusting, request, headers).await, status(&other, request, headers).await);
        assert_eq!(got, (if_trusted, if_not), "{headers:?}");
    }
}

#[tokio::test]
async fn tickets_of_one_node_are_valid_on_another() {
    let (one, other) = (with_file(config(Anonymous::None)).await, with_file(config(Anonymous::None)).await);
    assert_eq!(other.get(&ticket_url(&one, BEARER).await).await.status, 200);

    assert_eq!(one.get("/v1/handover").await.problem(), p(401, "unauthorized"));
    let handover = one.send(&format!("GET /v1/handover HTTP/1.1\r\n{BEARER}"), "").await.json().to_string();
    assert!(!handover.contains(TOKEN) && !handover.contains(&hex::encode(TOKEN)), "{handover}");
    assert_eq!(other.post("/v1/handover", &handover).await.json()["token"], TOKEN);
    let stranger = Gateway::start(Config::default()).await;
    assert_eq!(stranger.post("/v1/handover", &handover).await.problem(), p(401, "unauthorized"));
}

#[tokio::test]
async fn an_anonymous_clients_ticket_opens_no_private_file() {
    let gateway = with_file(config(Anonymous::None)).await;
    let public = r#"{"kind": "public", "grants": [{"right": "read", "on": "public/"}]}"#;
    assert_eq!(gateway.send(&format!("POST /v1/keys HTTP/1.1\r\n{BEARER}"), public).await.status, 200);
    let url = ticket_url(&gateway, "Kepler-Client: test").await;
    assert_eq!(gateway.get(&url).await.problem(), p(401, "unauthorized"));
}

#[tokio::test]
async fn a_proxy_may_neither_rewrite_a_stored_page_nor_cache_a_signed_download() {
    let gateway = Gateway::owned(&["web/plain"]).await;
    let token = format!("root.{OWNER}");
    let s3 = S3::with_token(&gateway, &token);
    s3.ok("PUT /web/page", &["content-type: text/html"], "a").await;
    s3.ok("PUT /web/cached", &["content-type: text/html", "cache-control: max-age=60"], "a").await;
    for path in ["/v1/files/web/page", "/dav/web/page"] {
        let answer = gateway.by(&token, &format!("GET {path}"), "").await;
        assert_eq!(answer.header("cache-control"), Some("private, no-cache, no-transform"), "{path}");
    }
    for (key, caching) in [("page", Some("no-transform")), ("cached", Some("max-age=60")), ("plain", None)] {
        let signed = s3.send(&format!("GET /web/{key}"), &[], "").await;
        let presigned = gateway.get(&s3.presigned("GET", &format!("/web/{key}"))).await;
        for answer in [signed, presigned] {
            assert_eq!((answer.status, answer.header("cache-control")), (200, caching), "{key}");
            assert_eq!(answer.header("cdn-cache-control"), Some("no-store"), "{key}");
        }
    }
}
