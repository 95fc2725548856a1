//! Each service is a function that enforces its rules, on a server on loopback.

mod mock;

use serde_json::json;

use self::mock::{Mock, Request, Response};
use super::*;

const TEXT: &str = "KeplerFS is degraded.\nnode-b is down: run `kepler doctor`";

const RECOVERED: Occasion = Occasion::News(HealthStatus::Ok);
const DEGRADED: Occasion = Occasion::News(HealthStatus::Degraded);
const UNAVAILABLE: Occasion = Occasion::News(HealthStatus::Unavailable);

const UUID: &str = "0b9e4d1c-52aa-4f0e-9c31-7d6e5f4a3b2c";
const PING_KEY: &str = "fqoomd0fxvmmrq0fxvmmrq";

fn ntfy(request: &Request) -> Response {
    let is_priority = |value: &str| ["1", "2", "3", "4", "5"].contains(&value);
    if !request.header("x-priority").is_none_or(is_priority) {
        return Response::new(400, r#"{"http":400,"error":"invalid priority parameter"}"#);
    }
    // A longer body becomes an attachment, which this server does not allow.
    if request.body.len() >= 4_096 {
        return Response::new(400, r#"{"http":400,"error":"attachments not allowed"}"#);
    }
    Response::new(200, r#"{"event":"message"}"#)
}

fn gotify(request: &Request) -> Response {
    if request.parameter("token") != ["Ax7Token"] {
        Response::new(401, r#"{"error":"Unauthorized","errorCode":401}"#)
    } else if request.json()["message"].as_str().is_none_or(str::is_empty) {
        Response::new(400, r#"{"errorCode":400,"errorDescription":"Field 'message' is required"}"#)
    } else {
        Response::new(200, r#"{"id":1}"#)
    }
}

fn slack(request: &Request) -> Response {
    match request.json()["text"].as_str() {
        None => Response::new(400, "invalid_payload"),
        Some(_) if request.url.path().ends_with("/old") => Response::new(410, "channel_is_archived"),
        Some(_) => Response::new(200, "ok"),
    }
}

fn discord(request: &Request) -> Response {
    match request.json()["content"].as_str().map_or(0, |content| content.encode_utf16().count()) {
        0 => Response::new(400, r#"{"message":"Cannot send an empty message","code":50006}"#),
        2_001.. => Response::new(400, r#"{"message":"Invalid Form Body","code":50035}"#),
        _ if request.parameter("wait") == ["true"] => Response::new(200, r#"{"id":"1"}"#),
        _ => Response::new(204, ""),
    }
}

fn healthchecks(request: &Request) -> Response {
    let path = request.url.path();
    let check = path.strip_prefix("/ping").unwrap_or(path);
    let signal =
        [format!("/{UUID}"), format!("/{PING_KEY}/nas")].iter().find_map(|it| check.strip_prefix(it));
    match signal {
        Some("" | "/" | "/fail" | "/log" | "/0") => Response::new(200, "OK").with("Ping-Body-Limit: 10000"),
        _ => Response::new(404, "not found"),
    }
}

fn kuma_2(request: &Request) -> Response {
    match request.url.path() {
        "/api/push/Kuma7oken" => Response::new(200, r#"{"ok":true}"#),
        path if path.starts_with("/api/push/") => {
            Response::new(404, r#"{"ok":false,"msg":"Monitor not found or not active."}"#)
        }
        _ if request.method == "GET" => Response::new(200, "<!DOCTYPE html><title>Uptime Kuma</title>"),
        path => Response::new(404, &format!("<pre>Cannot POST {path}</pre>")),
    }
}

fn kuma_1(request: &Request) -> Response {
    match request.method.as_str() {
        "GET" => kuma_2(request),
        method => Response::new(404, &format!("<pre>Cannot {method} {}</pre>", request.url.path())),
    }
}

#[test]
fn only_the_server_of_a_url_is_shown() {
    assert_eq!(server(" https://me:secret@ntfy.test:8443/topic?auth=x\n").unwrap(), "https://ntfy.test:8443");
    for url in ["ntfy.test/topic", "file:///etc/passwd", &format!("http://a.test/{}", "a".repeat(MAX_URL))] {
        assert_eq!(server(url), None);
    }
}

#[tokio::test]
async fn any_other_webhook_gets_plain_text_and_then_the_json_of_earlier_releases() {
    let paths = ["/hook?key=1".to_owned(), "/message".to_owned(), format!("/{UUID}")];
    for status in [400, 415, 422] {
        let answer =
            move |request: &Request| Response::new(if request.json().is_null() { status } else { 200 }, "");
        let server = Mock::start(answer).await;
        for path in &paths {
            let accepted = server.accepted(path, "a_<b>*", DEGRADED).await;
            assert_eq!(accepted.json(), json!({ "text": "a_&lt;b&gt;*", "content": "a_<b>*" }));
            assert!(accepted.url.as_str().ends_with(path));
            assert_eq!(server.requests()[0].body, "a_<b>*");
        }
    }
}

#[tokio::test]
async fn ntfy_gets_the_text_with_a_title_and_a_priority_unless_the_url_sets_them() {
    let server = Mock::start(ntfy).await;
    for (path, occasion, title, priority) in [
        ("/topic", UNAVAILABLE, Some("KeplerFS"), Some("5")),
        ("/topic", RECOVERED, Some("KeplerFS"), None),
        ("/topic?title=NAS&p=2", UNAVAILABLE, None, None),
    ] {
        let request = server.accepted(path, TEXT, occasion).await;
        assert_eq!((request.header("x-title"), request.header("x-priority")), (title, priority));
        assert_eq!(request.body, TEXT);
    }
    let long = "€".repeat(2_000);
    assert!(long.starts_with(&server.accepted("/topic", &long, DEGRADED).await.body));
}

#[tokio::test]
async fn gotify_gets_the_headline_as_the_title() {
    let server = Mock::start(gotify).await;
    let path = "/gotify/message?token=Ax7Token";
    assert_eq!(
        server.accepted(path, TEXT, UNAVAILABLE).await.json(),
        json!({ "title": "KeplerFS is degraded.", "message": "node-b is down: run `kepler doctor`", "priority": 8 })
    );
    assert_eq!(server.accepted(path, "A test.\n", Occasion::Test).await.json()["message"], "A test.\n");
    assert_eq!(
        server.refused("/message?token=wrong").await.reason,
        r#"the server answered 401 Unauthorized: {"error":"Unauthorized","errorCode":401}"#
    );
}

#[tokio::test]
async fn slack_gets_its_control_characters_escaped() {
    let server = Mock::start(slack).await;
    let request = server.accepted("/services/T0/B0/new", "<!channel> & <http://a.test|b>", DEGRADED).await;
    assert_eq!(request.json()["text"], "&lt;!channel&gt; &amp; &lt;http://a.test|b&gt;");
    let reason = server.refused("/services/T0/B0/old").await.reason;
    assert_eq!(reason, "the server answered 410 Gone: channel_is_archived");
}

#[tokio::test]
async fn discord_shows_a_file_name_as_text_and_confirms_the_message() {
    let server = Mock::start(discord).await;
    let path = "/api/webhooks/123/token?thread_id=7";
    let text = "@everyone [a](http://a.test) __init__ a_b `x*_` `[b](c)`";
    let request = server.accepted(path, text, DEGRADED).await;
    let expected = r"@everyone \[a\](http://a.test) \_\_init\_\_ a_b `x*_` \`\[b\](c)\`";
    assert_eq!(request.json()["content"], expected);
    assert_eq!(request.json()["allowed_mentions"], json!({ "parse": [] }));
    assert_eq!(request.url.query(), Some("thread_id=7&wait=true"));
    // Escaping doubles this text's length.
    server.accepted(path, &"*".repeat(1_800), DEGRADED).await;
}

#[tokio::test]
async fn healthchecks_counts_a_problem_as_a_failure_and_its_end_as_a_success() {
    let server = Mock::start(healthchecks).await;
    for check in [format!("/ping/{UUID}"), format!("/ping/{PING_KEY}/nas")] {
        for (given, occasion, expected) in [
            ("", Occasion::Heartbeat, ""),
            ("", Occasion::Test, ""),
            ("", DEGRADED, "/fail"),
            ("", RECOVERED, ""),
            ("/", DEGRADED, "/fail"),
            ("/0", DEGRADED, "/fail"),
            ("/fail", DEGRADED, "/fail"),
            ("/fail", RECOVERED, ""),
            ("/log", DEGRADED, "/log"),
        ] {
            let request = server.accepted(&format!("{check}{given}?create=1"), TEXT, occasion).await;
            assert_eq!(request.url.as_str(), format!("http://mock.test{check}{expected}?create=1"));
            assert_eq!(request.body, TEXT);
        }
    }
    let hosted = Check::of(&parse(&format!("https://hc-ping.com/{UUID}")).unwrap()).unwrap();
    assert!(hosted.is_at_usual_address());
}

#[tokio::test]
async fn at_an_unusual_address_the_reply_shows_whether_the_server_is_healthchecks() {
    let server = Mock::start(healthchecks).await;
    let accepted = server.post(&format!("/{UUID}"), TEXT, DEGRADED).await.unwrap();
    assert_eq!(accepted.last().unwrap().url.path(), format!("/{UUID}/fail"));

    let answer =
        |request: &Request| Response::new(if request.url.path().ends_with(UUID) { 200 } else { 404 }, "");
    let other = Mock::start(answer).await;
    other.accepted(&format!("/ping/{UUID}"), TEXT, DEGRADED).await;
    other.accepted(&format!("/{UUID}"), TEXT, DEGRADED).await;
    assert_eq!(other.requests().len(), 1);
}

#[tokio::test]
async fn uptime_kuma_is_down_while_a_problem_is_open() {
    let path = "/api/push/Kuma7oken?status=up&msg=OK&ping=";
    let line = TEXT.replace('\n', " ");
    for (server, method) in [(Mock::start(kuma_1).await, "GET"), (Mock::start(kuma_2).await, "POST")] {
        for (occasion, status, message) in [
            (Occasion::Heartbeat, "up", "OK"),
            (Occasion::Test, "up", &line),
            (DEGRADED, "down", &line),
            (RECOVERED, "up", &line),
        ] {
            let request = server.accepted(path, TEXT, occasion).await;
            assert_eq!(request.method, method);
            assert_eq!(
                ["status", "msg", "ping"].map(|name| request.parameter(name)),
                [[status], [message], [""]]
            );
        }
        let request = server.accepted(path, &"€".repeat(600), DEGRADED).await;
        assert!(request.url.as_str().len() < 4_096);

        let reason = server.refused("/api/push/unknown").await.reason;
        assert!(reason.contains("404") && reason.contains("Monitor not found or not active."), "{reason}");
        let reason = server.refused("/wrong/api/push/Kuma7oken").await.reason;
        assert_eq!(reason, "the server answered 404 Not Found: Cannot POST /***/api/push/***");
    }
}

#[tokio::test]
async fn a_success_that_reports_a_dropped_message_is_a_failure() {
    for (body, retry_after) in [
        ("OK (not found)", None),
        ("OK (rate limited)", Some(Duration::from_secs(60))),
        (r#"{"ok":false,"msg":"Monitor not found or not active."}"#, None),
    ] {
        let server = Mock::start(move |_| Response::new(200, body)).await;
        let error = server.refused("/secret").await;
        assert_eq!(error.reason, format!("the server answered 200 OK, but dropped the message: {body}"));
        assert_eq!(error.retry_after, retry_after);
    }
}

#[tokio::test]
async fn the_wait_comes_from_the_header_or_the_body_and_ends_the_attempt() {
    let date = "Date: Thu, 01 Jan 2026 00:00:00 GMT";
    for (header, body, millis) in [
        ("Retry-After: 30", "", Some(30_000)),
        ("Retry-After: Thu, 01 Jan 2026 00:02:00 GMT", "", Some(120_000)),
        ("Retry-After: Wed, 31 Dec 2025 00:00:00 GMT", "", Some(0)),
        ("Retry-After: 1", r#"{"retry_after":64.5}"#, Some(64_500)),
        ("Retry-After: 18446744073709551615", "", Some(86_400_000)),
        ("Retry-After: soon", r#"{"retry_after":-1}"#, None),
    ] {
        let server = Mock::start(move |_| Response::new(429, body).with(date).with(header)).await;
        assert_eq!(
            server.refused("/secret").await.retry_after,
            millis.map(Duration::from_millis),
            "{header}"
        );
        assert_eq!(server.requests().len(), 1);
    }
}

#[tokio::test]
async fn an_error_is_short_and_has_no_secret_whatever_the_server_echoes() {
    let echo =
        |request: &Request| Response::new(503, &format!("no upstream for {}\n", request.url).repeat(9_000));
    let reason = Mock::start(echo).await.refused("/hunter2?key=swordfish").await.reason;
    assert!(reason.starts_with("the server answered 503 Service Unavailable: no upstream for"), "{reason}");
    assert!(reason.len() < 400 && !reason.contains('\n'), "{reason}");
    assert!(!reason.contains("hunter2") && !reason.contains("swordfish"), "{reason}");

    let moved = Mock::start(|_| Response::new(307, "").with("Location: /elsewhere")).await;
    assert!(moved.refused("/hunter2").await.reason.contains("redirects are not followed"));
    assert_eq!(moved.requests().len(), 1);
}

#[test]
fn a_pasted_url_loses_what_surrounds_it() {
    let url = "https://ntfy.test/topic";
    for pasted in
        [format!("<{url}>"), format!("'{url}'"), format!("\u{a0}“{url}”\r\n"), format!("{url}\"\u{200b}")]
    {
        assert_eq!(as_pasted(&pasted), url);
    }
    assert_eq!(server("https://ntfy.test/to\npic"), None);
}

#[tokio::test]
async fn a_sign_in_page_is_no_delivery() {
    let server = Mock::start(|_| Response::new(200, r#"<html><input type="password"></html>"#)).await;
    assert!(server.refused("/topic").await.reason.contains("sign-in page"));
}
