//! Requests to `kepler-XXXX.local`. Only the gateway knows the name here, so nothing is sent by multicast.

use kepler_base::config::{ApiTokens, IpNetworks, PublicUrl};
use kepler_http::{Access, Config};
use serde_json::{Value, json};

use super::accounts::grants;
use super::client::Gateway;
use super::s3_client::S3;
use super::users::OWNER;

const AWAY: &str = "x-forwarded-for: 198.51.100.7";

/// A gateway, and the `Host` header of its local name.
async fn start(config: Config) -> (Gateway, String) {
    let access = Access { tokens: ApiTokens::parse([OWNER]).unwrap(), ..Access::default() }.into();
    let gateway = Gateway::start(Config { access, mdns: true, ..config }).await;
    let name = gateway.node.services.address.cluster_id().unwrap().local_name();
    (gateway, format!("Host: {name}:3000"))
}

async fn post(gateway: &Gateway, path: &str, host: &str, body: Value) -> Value {
    gateway.by(OWNER, &format!("POST {path}\n{host}"), body.to_string()).await.json()
}

async fn new_key(gateway: &Gateway, path: &str, host: &str) -> String {
    let key = post(gateway, path, host, json!({ "grants": grants(&["read"], "/") })).await;
    ["id", "secret"].map(|field| key[field].as_str().unwrap()).join(".")
}

async fn works_away(gateway: &Gateway, token: &str) -> bool {
    assert_eq!(gateway.by(token, "GET /v1/me", "").await.status, 200);
    gateway.by(token, &format!("GET /v1/me\n{AWAY}"), "").await.status == 200
}

#[tokio::test]
async fn sign_ins_and_keys_for_the_local_name_work_only_at_home() {
    for is_by_name in [true, false] {
        let (gateway, name) = start(Config::default()).await;
        let host = if is_by_name { &name } else { "Host: localhost" };
        let mut tokens = vec![new_key(&gateway, "/v1/keys", host).await];
        let setup = gateway.by(OWNER, "POST /v1/setup-code", "").await.json();
        let link = post(&gateway, "/v1/signins", host, json!({})).await;
        for issued in [setup, link] {
            let redeemed =
                post(&gateway, "/v1/signins/redeem", host, json!({ "code": issued["code"] })).await;
            tokens.push(redeemed["token"].as_str().unwrap().to_owned());
        }
        let welcome = post(&gateway, "/v1/users", host, json!({ "name": "anna", "home": "anna" })).await;
        let session = json!({ "user": "anna", "password": "correct horse", "code": welcome["code"] });
        tokens
            .push(post(&gateway, "/v1/sessions", host, session).await["token"].as_str().unwrap().to_owned());
        for token in tokens {
            assert_eq!(works_away(&gateway, &token).await, !is_by_name, "{token}");
        }
    }
}

#[tokio::test]
async fn every_interface_refuses_a_home_only_key_from_outside() {
    let trusted_proxies = IpNetworks::parse("127.0.0.1").unwrap();
    let (gateway, _) = start(Config { trusted_proxies, ..Config::default() }).await;
    gateway.store("bucket/f", "x").await;
    let token = new_key(&gateway, "/v1/keys?home_only=1", "Host: localhost").await;
    let link = gateway.by(&token, "POST /v1/links", r#"{"name": "bucket/f"}"#).await.json();
    let ticket = link["url"].as_str().unwrap();
    for (from, status) in [("x-forwarded-for: 192.168.1.7", 200), (AWAY, 403)] {
        assert_eq!(gateway.by(&token, &format!("GET /dav/bucket/f\n{from}"), "").await.status, status);
        assert_eq!(gateway.send(&format!("GET {ticket} HTTP/1.1\r\n{from}"), "").await.status, status);
        assert_eq!(S3::with_token(&gateway, &token).send("GET /bucket/f", &[from], "").await.status, status);
    }
}

#[tokio::test]
async fn a_tab_at_the_local_name_makes_keys_for_the_public_address() {
    let public_urls = PublicUrl::parse_list("https://files.example").unwrap();
    let (gateway, name) = start(Config { public_urls, ..Config::default() }).await;
    assert!(works_away(&gateway, &new_key(&gateway, "/v1/keys", &name).await).await);
}

#[tokio::test]
async fn a_node_confirms_its_cluster_only_to_a_page_that_knows_it() {
    let (gateway, _) = start(Config::default()).await;
    let address = gateway.by(OWNER, "GET /v1/address", "").await.json();
    let id = address["cluster_id"].as_str().unwrap();
    let ask = async |path: &str, half: &str| {
        gateway
            .send(&format!("GET {path}?cluster={half} HTTP/1.1\r\nOrigin: http://192.168.1.9:3000"), "")
            .await
    };
    let confirmed = ask("/healthz", &id[..16]).await;
    assert_eq!(confirmed.body, id.as_bytes());
    assert_eq!(confirmed.header("access-control-allow-origin"), Some("*"));
    for (path, half) in [("/healthz", &id[..4]), ("/healthz", &id[16..]), ("/readyz", &id[..16])] {
        assert_eq!(ask(path, half).await.status, 403, "{path} {half}");
    }
}
