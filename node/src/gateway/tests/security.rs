//! Strangers: foreign hosts and pages, missing tokens, files that want to be pages.

use kepler_base::config::{Anonymous, ApiTokens};
use kepler_http::{Access, AccessControl, Config};

use super::client::{Answer, Gateway, p};

const TOKEN: &str = "0123456789abcdef";

async fn with_access(tokens: &[&str], anonymous: Anonymous) -> Gateway {
    let access = Access { tokens: ApiTokens::parse(tokens.iter().copied()).unwrap(), anonymous }.into();
    let hosts = vec!["kepler.example".parse().unwrap(), "10.0.0.7".parse().unwrap()];
    Gateway::start(Config { hosts, access, ..Config::default() }).await
}

#[tokio::test]
async fn a_foreign_host_is_turned_away() {
    let gateway = with_access(&[], Anonymous::None).await;
    for host in [
        "localhost",
        "LOCALHOST:1",
        "127.0.0.1:3000",
        "127.9.9.9",
        "[::1]:3000",
        "kepler.example:80",
        "10.0.0.7",
    ] {
        let answer = gateway.send(&format!("GET /v1/ring HTTP/1.1\r\nHost: {host}"), "").await;
        assert_eq!(answer.status, 200, "{host}");
    }
    for host in ["evil.example", "kepler.example.evil", "10.0.0.8:3000", "localhost.evil", "[2001:db8::1]"] {
        for path in ["/v1/ring", "/dav/", "/nothing"] {
            let answer = gateway.send(&format!("GET {path} HTTP/1.1\r\nHost: {host}"), "").await;
            assert_eq!(answer.problem(), p(421, "foreign-host"), "{host} {path}");
        }
    }
    let target = gateway.send("GET http://evil.example/v1/ring HTTP/1.1\r\nHost: evil.example", "").await;
    assert_eq!(target.status, 421);
    for host in
        ["\r\nHost: localhost\r\nHost: localhost", "\r\nHost: ", "\r\nHost: a b", "\r\nHost: localhost:x"]
    {
        let answer = gateway.send(&format!("GET /v1/ring HTTP/1.1{host}"), "").await;
        assert_eq!(answer.problem(), p(400, "bad-parameter"), "{host}");
    }
    let mut bare = gateway.connect().await;
    bare.raw("GET /v1/ring HTTP/1.1\r\n\r\n").await;
    assert_eq!(bare.answer(false).await.unwrap().status, 400);
    let mixed = gateway.send("GET http://localhost/v1/ring HTTP/1.1\r\nHost: evil.example", "").await;
    assert_eq!(mixed.status, 400);
}

#[tokio::test]
async fn a_page_of_a_foreign_origin_is_turned_away() {
    let gateway = with_access(&[], Anonymous::None).await;
    let send = async |method: &str, origin: &str| -> Answer {
        let head = format!(
            "{method} /v1/files/f HTTP/1.1\r\nHost: localhost:3000\r\nKepler-Client: x\r\nOrigin: {origin}"
        );
        gateway.send(&head, "").await
    };
    for origin in [
        "https://evil.example",
        "null",
        "http://localhost",
        "http://localhost:8080",
        "http://127.0.0.1:3000",
        "",
    ] {
        for method in ["GET", "PUT", "DELETE", "OPTIONS", "POST"] {
            let answer = send(method, origin).await;
            assert_eq!(answer.problem(), p(403, "foreign-origin"), "{method} {origin:?}");
            assert_eq!(answer.header("access-control-allow-origin"), None);
        }
    }
    assert_eq!(send("PUT", "http://localhost:3000").await.status, 200);
    let default_port =
        "PUT /v1/files/g HTTP/1.1\r\nHost: kepler.example\r\nOrigin: https://kepler.example:443";
    assert_eq!(gateway.send(default_port, "").await.status, 200);
    assert_eq!(gateway.node.names().await, ["f", "g"]);
}

#[tokio::test]
async fn a_post_needs_a_header_that_no_foreign_page_can_send() {
    let gateway = with_access(&[], Anonymous::None).await;
    gateway.put("/v1/files/a", "x").await;
    let body = r#"{"from":"a","to":"b"}"#;
    let plain = gateway.send("POST /v1/copy HTTP/1.1\r\nContent-Type: text/plain", body).await;
    assert_eq!(plain.problem(), p(403, "client-header-missing"));
    assert_eq!(gateway.send("POST /v1/copy HTTP/1.1\r\nKepler-Client: curl", body).await.status, 200);
    let gateway = with_access(&[TOKEN], Anonymous::None).await;
    gateway.send(&format!("PUT /v1/files/a HTTP/1.1\r\nAuthorization: Bearer {TOKEN}"), "x").await;
    let head = format!("POST /v1/copy HTTP/1.1\r\nAuthorization: Bearer {TOKEN}");
    assert_eq!(gateway.send(&head, body).await.status, 200);
}

#[tokio::test]
async fn with_tokens_every_call_but_the_public_ones_needs_one() {
    let second = "fedcba9876543210";
    let gateway = with_access(&[TOKEN, second], Anonymous::None).await;
    for path in ["/v1/files", "/v1/files/f", "/v1/ring", "/metrics", "/v1/events", "/nothing", "/ipfs/x"] {
        let answer = gateway.get(path).await;
        assert_eq!(answer.problem(), p(401, "unauthorized"), "{path}");
        assert!(answer.header("www-authenticate").unwrap().starts_with("Bearer "));
    }
    for path in ["/", "/files/a", "/healthz", "/readyz"] {
        assert_eq!(gateway.get(path).await.status, 200, "{path}");
    }
    assert_eq!(gateway.get("/_app/none.js").await.problem(), p(404, "not-found"));
    // Where the members are is not for everybody.
    let policy = gateway.get("/").await.header("content-security-policy").unwrap_or_default().to_owned();
    assert!(!policy.contains("127.0.0.1"), "{policy}");
    for token in [TOKEN, second] {
        let head = format!("GET /v1/ring HTTP/1.1\r\nAuthorization: bearer  {token}");
        assert_eq!(gateway.send(&head, "").await.status, 200);
    }
    for value in [format!("Bearer {TOKEN}x"), format!("Basic {TOKEN}"), "Bearer".to_owned(), TOKEN.to_owned()]
    {
        let head = format!("GET /v1/ring HTTP/1.1\r\nAuthorization: {value}");
        assert_eq!(gateway.send(&head, "").await.status, 401, "{value}");
    }
    let twice = format!("GET /v1/ring HTTP/1.1\r\nAuthorization: Bearer {TOKEN}\r\nAuthorization: Bearer x");
    assert_eq!(gateway.send(&twice, "").await.status, 401);
    let put = gateway.put("/v1/files/f", vec![0; 1 << 20]).await;
    assert_eq!(put.problem(), p(401, "unauthorized"));
    assert!(gateway.node.names().await.is_empty());
}

#[tokio::test]
async fn anonymous_reads_are_no_writes() {
    for tokens in [&[][..], &[TOKEN]] {
        let gateway = with_access(tokens, Anonymous::Read).await;
        assert_eq!(gateway.get("/v1/ring").await.status, 200);
        assert_eq!(gateway.send("HEAD /v1/files HTTP/1.1", "").await.status, 200);
        for method in ["PUT", "DELETE", "POST"] {
            let head = format!("{method} /v1/files/f HTTP/1.1\r\nKepler-Client: x");
            assert_eq!(gateway.send(&head, "").await.problem(), p(401, "unauthorized"), "{method}");
        }
        if !tokens.is_empty() {
            let head = format!("PUT /v1/files/f HTTP/1.1\r\nAuthorization: Bearer {TOKEN}");
            assert_eq!(gateway.send(&head, "").await.status, 200);
            let wrong = "GET /v1/ring HTTP/1.1\r\nAuthorization: Bearer wrong";
            assert_eq!(gateway.send(wrong, "").await.status, 401);
        }
    }
}

#[tokio::test]
async fn followers_without_a_token_leave_room_for_those_with_one() {
    let gateway = with_access(&[TOKEN], Anonymous::Read).await;
    let mut followers = Vec::new();
    for _ in 0..64 {
        let mut client = gateway.connect().await;
        client.request("GET /v1/events HTTP/1.1", "").await;
        followers.push(client);
    }
    let head = format!("GET /v1/events HTTP/1.1\r\nAuthorization: Bearer {TOKEN}");
    let mut known = gateway.connect().await;
    known.request(&head, "").await;
    known.until("HTTP/1.1 200 OK").await;
    assert_eq!(gateway.get("/v1/events").await.problem(), p(429, "too-many-requests"));
}

#[tokio::test]
async fn pages_of_others_learn_nothing_and_a_link_opens_the_page_alone() {
    let gateway = with_access(&[], Anonymous::None).await;
    gateway.put("/v1/files/f", "x").await;
    let ask = async |path: &str, site: &str, mode: &str, dest: &str| {
        let fetch = format!("Sec-Fetch-Site: {site}\r\nSec-Fetch-Mode: {mode}\r\nSec-Fetch-Dest: {dest}");
        gateway.send(&format!("GET {path} HTTP/1.1\r\n{fetch}"), "").await
    };
    for site in ["cross-site", "same-site"] {
        for path in ["/v1/files/f", "/v1/files/none", "/_app/icon.svg", "/readyz", "/v1/ring", "/nothing"] {
            for (mode, dest) in [("no-cors", "image"), ("navigate", "document"), ("cors", "empty")] {
                let answer = ask(path, site, mode, dest).await;
                assert_eq!(answer.problem(), p(403, "foreign-origin"), "{site} {path} {mode}");
            }
        }
        // A person who follows a link, and the page of another member that looks for one that lives.
        for path in ["/", "/files/a"] {
            assert_eq!(ask(path, site, "navigate", "document").await.status, 200, "{path}");
            assert_eq!(ask(path, site, "navigate", "iframe").await.status, 403, "{path}");
            assert_eq!(ask(path, site, "no-cors", "image").await.status, 403, "{path}");
        }
        assert_eq!(ask("/healthz", site, "no-cors", "empty").await.status, 200);
    }
    for (site, mode, dest) in [("same-origin", "cors", "empty"), ("none", "navigate", "document")] {
        assert_eq!(ask("/v1/files/f", site, mode, dest).await.status, 200, "{site}");
    }
}

#[tokio::test]
async fn what_is_stored_is_never_run() {
    let gateway = with_access(&[], Anonymous::None).await;
    let put = "PUT /v1/files/a.js HTTP/1.1\r\nContent-Type: text/javascript";
    let cid = gateway.send(put, "alert(1)").await.json()["cid"].as_str().unwrap().to_owned();
    for path in ["/v1/files/a.js".to_owned(), format!("/v1/chunks/{cid}"), format!("/ipfs/{cid}?format=raw")]
    {
        let ask = async |dest: &str| {
            let fetch = format!("Sec-Fetch-Site: same-origin\r\nSec-Fetch-Dest: {dest}");
            gateway.send(&format!("GET {path} HTTP/1.1\r\n{fetch}"), "").await
        };
        for dest in
            ["script", "worker", "sharedworker", "serviceworker", "audioworklet", "paintworklet", "style"]
        {
            assert_eq!(ask(dest).await.problem(), p(403, "not-a-program"), "{path} as {dest}");
        }
        assert_ne!(ask("empty").await.status, 403, "{path}");
        // Browsers without these headers say this much when they look for a service worker.
        let worker = gateway.send(&format!("GET {path} HTTP/1.1\r\nService-Worker: script"), "").await;
        assert_eq!(worker.problem(), p(403, "not-a-program"), "{path}");
    }
}

#[tokio::test]
async fn a_link_reads_its_file_without_a_token_and_does_nothing_else() {
    let access = || Access { tokens: ApiTokens::parse([TOKEN]).unwrap(), anonymous: Anonymous::None };
    let control: AccessControl = access().into();
    let gateway = Gateway::start(Config { access: control.clone(), ..Config::default() }).await;
    let bearer = format!("\r\nAuthorization: Bearer {TOKEN}");
    for name in ["a%20b", "c"] {
        gateway.send(&format!("PUT /v1/files/{name} HTTP/1.1{bearer}"), "0123456789").await;
    }
    let link = async |body: &str| {
        let answer = gateway.send(&format!("POST /v1/links HTTP/1.1{bearer}"), body).await;
        assert_eq!((answer.status, answer.header("cache-control")), (200, Some("no-store")), "{answer:?}");
        answer.json()["url"].as_str().unwrap().to_owned()
    };
    let url = link(r#"{"name":"a b"}"#).await;
    assert!(url.starts_with("/v1/files/a%20b?ticket=") && !url.contains(TOKEN), "{url}");
    let got = gateway.send(&format!("GET {url} HTTP/1.1\r\nRange: bytes=2-4"), "").await;
    assert_eq!((got.status, got.body.as_slice()), (206, &b"234"[..]));
    assert!(got.header("cache-control").unwrap().starts_with("private"));
    assert_eq!(gateway.send(&format!("HEAD {url} HTTP/1.1"), "").await.status, 200);
    let saved = gateway.get(&link(r#"{"name":"c","download":true}"#).await).await;
    assert!(saved.header("content-disposition").unwrap().starts_with("attachment;"));
    let version = saved.header("etag").unwrap().trim_matches('"').to_owned();
    let of_version = link(&format!(r#"{{"name":"c","version":"{version}"}}"#)).await;
    assert_eq!(gateway.get(&of_version).await.status, 200);

    // Neither another verb, file, version nor call; and no page of others.
    let ticket = url.split_once("ticket=").unwrap().1;
    for (method, path) in [
        ("PUT", url.clone()),
        ("DELETE", url.clone()),
        ("GET", format!("/v1/files/c?ticket={ticket}")),
        ("GET", format!("{url}&version={version}")),
        ("GET", of_version.split("&version=").next().unwrap().to_owned()),
        ("GET", format!("/v1/stat/a%20b?ticket={ticket}")),
        ("GET", format!("/v1/files?ticket={ticket}")),
        ("GET", format!("{url}0")),
        ("GET", format!("{url}&ticket={ticket}")),
        ("POST", "/v1/links".to_owned()),
    ] {
        let answer = gateway.send(&format!("{method} {path} HTTP/1.1\r\nKepler-Client: x"), "").await;
        assert_eq!(answer.problem(), p(401, "unauthorized"), "{method} {path}");
    }
    let foreign = gateway
        .send(&format!("GET {url} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://evil.example"), "")
        .await;
    assert_eq!(foreign.problem(), p(403, "foreign-origin"));
    let wrong = gateway.send(&format!("GET {url} HTTP/1.1\r\nAuthorization: Bearer wrong"), "").await;
    assert_eq!(wrong.status, 401, "a wrong token is not made good by a ticket");
    for body in ["", r#"{"name":"/"}"#, r#"{"name":"a","version":"1"}"#, r#"{"name":"a","until":9}"#] {
        let answer = gateway.send(&format!("POST /v1/links HTTP/1.1{bearer}"), body).await;
        assert_eq!(answer.status, 400, "{body}");
    }
    let mut follower = gateway.connect().await;
    follower.request(&format!("GET /v1/events HTTP/1.1{bearer}"), "").await;
    follower.until("retry: 2000").await;
    // Tickets end with the tokens they were drawn with, and so does what is followed.
    control.set(access());
    assert_eq!(gateway.get(&url).await.status, 200, "they are the same");
    let other = ApiTokens::parse(["fedcba9876543210"]).unwrap();
    control.set(Access { tokens: other, ..access() });
    assert_eq!(gateway.get(&url).await.status, 401);
    // The last, empty chunk.
    let end = tokio::time::timeout(super::node::PATIENCE, follower.until("\r\n0\r\n\r\n"));
    end.await.expect("it ends");
}

#[tokio::test]
async fn files_never_become_pages_of_this_origin() {
    let gateway = with_access(&[], Anonymous::None).await;
    for (content_type, inline) in [
        ("text/html", false),
        ("TEXT/HTML; charset=utf-8", false),
        ("image/svg+xml", false),
        ("application/xml", false),
        ("application/pdf", false),
        ("application/xhtml+xml", false),
        ("text/javascript", false),
        ("text/plain;charset=x, text/html", false),
        ("text/plain; charset=utf-8", true),
        ("image/png", true),
        ("video/mp4", true),
    ] {
        gateway.send(&format!("PUT /v1/files/f HTTP/1.1\r\nContent-Type: {content_type}"), "x").await;
        let got = gateway.get("/v1/files/f").await;
        let disposition = got.header("content-disposition").unwrap();
        assert_eq!(disposition.starts_with("inline;"), inline, "{content_type}: {disposition}");
        assert_eq!(got.header("content-type"), Some(content_type));
        assert!(got.header("content-security-policy").unwrap().starts_with("sandbox"));
        assert_eq!(got.header("x-content-type-options"), Some("nosniff"));
        assert_eq!(got.header("referrer-policy"), Some("no-referrer"));
        assert_eq!(got.header("cross-origin-resource-policy"), Some("same-origin"));
    }
}

/// A policy cannot name an address of IPv6, so it lets scripts of the whole host in.
#[tokio::test]
async fn what_is_stored_is_no_script_where_no_policy_says_so() {
    let gateway = with_access(&[], Anonymous::None).await;
    for (content_type, at_ipv6) in [
        ("text/javascript", "text/plain"),
        ("Application/ECMAScript; charset=utf-8", "text/plain"),
        ("application/postscript", "application/postscript"),
    ] {
        gateway.send(&format!("PUT /v1/files/f HTTP/1.1\r\nContent-Type: {content_type}"), "x").await;
        for (host, expected) in [("localhost", content_type), ("[::1]:3000", at_ipv6)] {
            let got = gateway.send(&format!("GET /v1/files/f HTTP/1.1\r\nHost: {host}"), "").await;
            assert_eq!(got.header("content-type"), Some(expected), "{host}");
        }
    }
}

/// Makes a key by the API, and gives what `Authorization` says with it.
async fn key(gateway: &Gateway, by: &str, kind: &str, grants: &str) -> (String, String) {
    let head = format!("POST /v1/keys HTTP/1.1\r\nAuthorization: Bearer {by}");
    let made = gateway.send(&head, format!(r#"{{"kind": "{kind}", "grants": [{grants}]}}"#)).await;
    assert_eq!(made.status, 200, "{}", made.json());
    let (id, secret) = (made.json()["id"].as_str().unwrap().to_owned(), made.json()["secret"].clone());
    (id.clone(), format!("{id}.{}", secret.as_str().unwrap_or_default()))
}

#[tokio::test]
async fn a_key_does_what_was_granted_until_it_is_revoked() {
    let gateway = with_access(&[TOKEN], Anonymous::None).await;
    let send = async |method: &str, path: &str, token: &str| {
        let head = format!("{method} {path} HTTP/1.1\r\nAuthorization: Bearer {token}");
        gateway.send(&head, "").await
    };
    for file in ["/v1/files/photos/a", "/v1/files/b"] {
        assert_eq!(send("PUT", file, TOKEN).await.status, 200);
    }
    let photos = r#"{"right": "read", "on": "photos/"}"#;
    let (id, phone) = key(&gateway, TOKEN, "key", photos).await;
    for (method, path, status) in [
        ("GET", "/v1/files/photos/a", 200),
        ("GET", "/v1/files/b", 404),
        ("GET", "/v1/files/missing", 404),
        ("PUT", "/v1/files/photos/a", 403),
        ("GET", "/v1/cluster", 200),
        ("GET", "/v1/me", 200),
    ] {
        assert_eq!(send(method, path, &phone).await.status, status, "{method} {path}");
    }
    assert_eq!(send("GET", "/v1/keys", &phone).await.json()["keys"], serde_json::json!([]));
    let revoke = format!("/v1/keys/{id}");
    assert_eq!(send("DELETE", &revoke, &phone).await.status, 404, "it ends no key, and sees none");
    for wrong in [format!("{id}.x"), id.clone(), format!("{id}."), "KPAAAAAAAAAAAAAAAAAA.x".to_owned()] {
        assert_eq!(
            send("GET", "/v1/files/photos/a", &wrong).await.problem(),
            p(401, "unauthorized"),
            "{wrong}"
        );
    }
    assert_eq!(send("GET", "/v1/files/b", &format!("root.{TOKEN}")).await.status, 200);
    let link = format!("POST /v1/links HTTP/1.1\r\nAuthorization: Bearer {phone}");
    let address =
        gateway.send(&link, r#"{"name": "photos/a"}"#).await.json()["url"].as_str().unwrap().to_owned();
    assert_eq!(gateway.get(&address).await.status, 200);
    let beyond = gateway.send(&link, r#"{"name": "b"}"#).await.json()["url"].as_str().unwrap().to_owned();
    assert_eq!(gateway.get(&beyond).await.status, 401, "a ticket opens no more than its drawer");

    assert_eq!(send("DELETE", &revoke, TOKEN).await.status, 204);
    assert_eq!(send("GET", "/v1/files/photos/a", &phone).await.status, 401);
    assert_eq!(gateway.get(&address).await.status, 401, "a ticket ends with the key that drew it");
}

#[tokio::test]
async fn a_friend_sees_files_and_no_machines_and_anyone_what_is_public() {
    let gateway = with_access(&[TOKEN], Anonymous::None).await;
    for file in ["/v1/files/pub/a", "/v1/files/b"] {
        let head = format!("PUT {file} HTTP/1.1\r\nAuthorization: Bearer {TOKEN}");
        assert_eq!(gateway.send(&head, "x").await.status, 200);
    }
    let on_pub = r#"{"right": "read", "on": "pub/"}"#;
    let (_, friend) = key(&gateway, TOKEN, "link", on_pub).await;
    for (path, status) in
        [("/v1/files/pub/a", 200), ("/v1/cluster", 403), ("/metrics", 403), ("/v1/events", 403)]
    {
        let head = format!("GET {path} HTTP/1.1\r\nAuthorization: Bearer {friend}");
        assert_eq!(gateway.send(&head, "").await.status, status, "{path}");
    }
    assert_eq!(gateway.get("/v1/files/pub/a").await.status, 401);
    key(&gateway, TOKEN, "public", on_pub).await;
    for (path, status) in
        [("/v1/files/pub/a", 200), ("/v1/files/b", 401), ("/v1/files/no", 401), ("/v1/cluster", 401)]
    {
        assert_eq!(gateway.get(path).await.status, status, "{path}");
    }
    assert_eq!(gateway.put("/v1/files/pub/a", "x").await.status, 401);
}

#[tokio::test]
async fn what_a_key_still_sends_when_it_is_revoked_is_not_stored() {
    let gateway = with_access(&[TOKEN], Anonymous::None).await;
    let (id, writer) = key(&gateway, TOKEN, "key", r#"{"right": "write", "on": "a/"}"#).await;
    let mut client = gateway.connect().await;
    let head = format!("PUT /v1/files/a/b HTTP/1.1\r\nAuthorization: Bearer {writer}\r\nContent-Length: 4");
    client.request(&head, "ab").await;
    let revoke = format!("DELETE /v1/keys/{id} HTTP/1.1\r\nAuthorization: Bearer {TOKEN}");
    assert_eq!(gateway.send(&revoke, "").await.status, 204);
    client.raw("cd").await;
    assert_eq!(client.answer(false).await.unwrap().problem(), p(403, "forbidden"));
    assert_eq!(gateway.node.names().await, [""; 0]);
}

/// Browsers send a name and a password along by themselves once they know them.
#[tokio::test]
async fn a_name_and_a_password_open_the_drive_and_nothing_else() {
    let gateway = with_access(&[TOKEN], Anonymous::None).await;
    let send = async |path: &str, shown: &str| {
        let shown = base64_simd::STANDARD.encode_to_string(shown);
        gateway.send(&format!("OPTIONS {path} HTTP/1.1\r\nAuthorization: Basic {shown}"), "").await
    };
    let opened = send("/dav/", &format!("root:{TOKEN}")).await;
    assert_eq!((opened.status, opened.header("dav").is_some()), (200, true), "{opened:?}");
    for (path, shown) in [
        ("/dav/", "root:wrong"),
        ("/dav/", "nobody"),
        ("/davy", "root:0123456789abcdef"),
        ("/v1/files", "root:0123456789abcdef"),
    ] {
        let refused = send(path, shown).await;
        let asks = refused.header("www-authenticate").unwrap();
        assert_eq!((refused.status, asks.starts_with("Basic ")), (401, path == "/dav/"), "{path} {shown}");
    }
}
