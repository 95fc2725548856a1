//! Several addresses: what one node does not answer the next one is asked, and no write is repeated blindly.

use std::process::Output;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use kepler_protocol::chunk::{ChunkId, Codec};

use crate::http::{self, Answer, Request};

/// An address at which nobody listens.
fn nobody() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    format!("http://{}", listener.local_addr().expect("bound"))
}

fn ok(headers: &str, body: &str) -> Answer {
    let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n{headers}\r\n", body.len());
    Answer { head, body: body.to_owned().into() }
}

fn problem(status: &str, kind: &str) -> Answer {
    let body = format!(r#"{{"type": "{kind}", "title": "", "status": {}, "detail": "why"}}"#, &status[..3]);
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n", body.len());
    Answer { head, body: body.into() }
}

/// What a reverse proxy answers when its node does not.
fn proxy_error() -> Answer {
    let head = "HTTP/1.1 502 Bad Gateway\r\nContent-Type: text/html\r\nContent-Length: 4\r\n\r\n".to_owned();
    Answer { head, body: "oops".into() }
}

fn kepler(urls: &[&str], args: &[&str]) -> Output {
    let mut command = crate::program::command();
    command.env_remove("KEPLER_TOKEN").env("KEPLER_URL", urls.join(",")).args(args);
    command.output().expect("it runs")
}

fn stderr(out: &Output) -> String {
    String::from_utf8_lossy(&out.stderr).into_owned()
}

const EMPTY: &str = r#"{"files": [], "prefixes": []}"#;

#[test]
fn the_next_node_answers_where_one_is_down_dies_or_is_not_ready() {
    let good = http::start(|_| ok("", EMPTY));
    let dies = http::start(|_| Answer {
        head: "HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n".to_owned(),
        ..Answer::default()
    });
    let closes = http::start(|_| Answer::default());
    let starting = http::start(|_| problem("503 Service Unavailable", "not-ready"));
    let proxy = http::start(|_| proxy_error());
    for bad in [&nobody(), &dies, &closes, &starting, &proxy] {
        let out = kepler(&[bad, &good], &["ls"]);
        assert!(out.status.success(), "{}", stderr(&out));
        assert_eq!(kepler(&[bad, bad], &["ls"]).status.code(), Some(5));
    }
    // Who leaves must be clear.
    let out = kepler(&[&good, &good], &["cluster", "leave"]);
    assert_eq!(out.status.code(), Some(2), "{}", stderr(&out));
}

#[test]
fn a_read_is_repeated_through_a_proxy_and_a_change_is_not() {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = requests.clone();
    let alternating = http::start(move |_| match counted.fetch_add(1, Ordering::Relaxed) % 2 {
        0 => proxy_error(),
        _ => ok("", EMPTY),
    });
    let out = kepler(&[&alternating], &["ls"]);
    assert!(out.status.success(), "{}", stderr(&out));

    requests.store(0, Ordering::Relaxed);
    let out = kepler(&[&alternating], &["--json", "scrub"]);
    let error: serde_json::Value = serde_json::from_slice(&out.stderr).expect("an error in JSON");
    assert_eq!((&error["exit"], &error["status"]), (&5.into(), &502.into()), "{error}");
    assert!(stderr(&out).contains("may have taken effect"), "{error}");
    assert_eq!(requests.load(Ordering::Relaxed), 1);
}

/// Stores a file at a node that takes it and says nothing, beside one that holds `found` for that name. Returns how it ended, and
/// the condition under which the second one was asked to store it.
fn put_again(found: fn() -> Answer) -> (Option<i32>, Option<String>) {
    let taken = Arc::new(Mutex::new(None));
    let (first, second) = (taken.clone(), taken.clone());
    let silent = http::start(move |request| {
        if request.line().1.starts_with("/v1/files?") {
            return ok("", EMPTY);
        }
        *first.lock().expect("not poisoned") = Some(request.body.clone());
        Answer::default()
    });
    let condition = Arc::new(Mutex::new(None));
    let seen = condition.clone();
    let other = http::start(move |request: &Request| match request.line().0 {
        "PUT" => {
            assert_eq!(second.lock().expect("not poisoned").as_ref(), Some(&request.body));
            let header = request.head.lines().find(|line| line.to_ascii_lowercase().starts_with("if-"));
            *seen.lock().expect("not poisoned") = header.map(str::to_ascii_lowercase);
            ok("", &receipt())
        }
        // The answer to HEAD has no body: what followed would spoil the connection for the next request.
        _ => Answer { body: "".into(), ..found() },
    });
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("f");
    std::fs::write(&file, "text").expect("written");
    let out = kepler(&[&silent, &other], &["put", file.to_str().expect("a path"), "f"]);
    let condition = condition.lock().expect("not poisoned").clone();
    (out.status.code(), condition)
}

fn receipt() -> String {
    let cid = ChunkId::of(Codec::Raw, b"text");
    format!(
        r#"{{"name": "f", "cid": "{cid}", "size": 4, "chunks": 1, "version": "v2", "created_at": "2026-03-01T12:00:00Z",
            "durability": "quorum", "replicas": {{"wanted": 1, "acked": 1, "nodes": [], "queued": []}}}}"#
    )
}

/// The answer to HEAD of a file with these bytes.
fn there(bytes: &str, written: &str) -> Answer {
    let cid = ChunkId::of(Codec::Raw, bytes.as_bytes());
    let dates =
        format!("Date: Sun, 01 Mar 2026 12:00:00 GMT\r\nLast-Modified: Sun, 01 Mar 2026 {written} GMT\r\n");
    let mut answer = ok(&format!("Kepler-Cid: {cid}\r\nETag: \"v1\"\r\n{dates}"), bytes);
    answer.body = "".into();
    answer
}

#[test]
fn a_write_that_may_have_happened_is_repeated_only_after_a_look() {
    let once = |header: &str| (Some(0), Some(header.to_owned()));
    assert_eq!(put_again(|| problem("404 Not Found", "not-found")), once("if-none-match: *"));
    assert_eq!(put_again(|| there("text", "12:00:00")), once("if-match: \"v1\""), "it had happened");
    assert_eq!(put_again(|| there("old", "11:00:00")), once("if-match: \"v1\""), "it had not");
    assert_eq!(put_again(|| there("newer", "12:00:00")), (Some(5), None), "somebody else wrote meanwhile");
}

/// Stores a file at a node that never answers a write, beside one that refuses so many writes.
fn put_beside_refusals(refusals: usize) -> Output {
    let silent = http::start(|request| {
        if request.line().1.starts_with("/v1/files?") { ok("", EMPTY) } else { Answer::default() }
    });
    let writes = AtomicUsize::new(0);
    let busy = http::start(move |request| {
        if request.line().0 != "PUT" {
            problem("404 Not Found", "not-found")
        } else if writes.fetch_add(1, Ordering::Relaxed) < refusals {
            problem("503 Service Unavailable", "no-quorum")
        } else {
            ok("", &receipt())
        }
    });
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("f");
    std::fs::write(&file, "text").expect("written");
    kepler(&[&silent, &busy], &["put", file.to_str().expect("a path"), "f"])
}

#[test]
fn a_write_in_doubt_outlasts_a_refusal_or_reports_both_failures() {
    let out = put_beside_refusals(1);
    assert!(out.status.success(), "{}", stderr(&out));

    let out = put_beside_refusals(usize::MAX);
    let error = stderr(&out);
    assert_eq!(out.status.code(), Some(5), "{error}");
    assert!(error.contains("the retry failed (why)") && error.contains("may have taken effect"), "{error}");
}
