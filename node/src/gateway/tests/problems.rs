//! What goes wrong, and how it is told.

use std::collections::BTreeSet;
use std::time::Duration;

use kepler_api::endpoint::OPERATIONS;
use kepler_http::Config;
use kepler_service::{BodyError, MissingResource, ReadError, SpaceShortage, WriteError};
use kepler_types::chunk::{ChunkId, Codec};
use kepler_types::quota::Quota;

use super::client::{Answer, Gateway, p};
use super::node::TestNode;
use super::users::OWNER;

#[test]
fn each_failed_write_has_its_status_and_type() {
    let version = "node-a.00000000000000ab.7".parse().unwrap();
    let secret = || anyhow::anyhow!("/var/secret/path").context("open database");
    let cases = [
        (WriteError::NotReady("waiting".into()), p(503, "not-ready")),
        (WriteError::NoQuorum { answered: 1, needed: 2 }, p(503, "no-quorum")),
        (WriteError::Unknown { version, answered: 1, needed: 2 }, p(503, "unknown")),
        (WriteError::PreconditionFailed { head: None }, p(412, "precondition-failed")),
        (WriteError::NoSuchPart(2), p(400, "bad-parameter")),
        (WriteError::TooManyLocks, p(507, "disk-full")),
        (WriteError::NotFound(MissingResource::LinkTarget), p(404, "not-found")),
        (WriteError::TooManyConflicts("f".parse().unwrap()), p(409, "too-many-conflicts")),
        (WriteError::Full(SpaceShortage::Disk { free: 1, reserve: 2 }), p(507, "disk-full")),
        (WriteError::Full(SpaceShortage::Capacity { held: 2, capacity: 2 }), p(507, "disk-full")),
        (WriteError::NoRoom, p(507, "disk-full")),
        (WriteError::OverQuota(None), p(507, "quota-exceeded")),
        (WriteError::Body(BodyError::Broken("x".into())), p(400, "broken-upload")),
        (WriteError::Body(BodyError::Idle(Duration::from_secs(1))), p(408, "timeout")),
        (
            WriteError::Body(BodyError::Slow { received: 1, waited: Duration::from_secs(9) }),
            p(408, "timeout"),
        ),
        (WriteError::Body(BodyError::TooLarge(1)), p(413, "too-large")),
        (WriteError::Read(ReadError::NoQuorum { answered: 0, needed: 2 }), p(503, "no-quorum")),
        (WriteError::Store(secret()), p(500, "internal")),
    ];
    for (error, problem) in cases {
        let shown = format!("{error:?}");
        let answer = Answer::of(error);
        assert_eq!(answer.problem(), problem, "{shown}");
        let json = answer.json();
        assert!(!json["detail"].as_str().unwrap().contains("secret"), "{json}");
        match problem.1.as_str() {
            "no-quorum" | "unknown" => assert_eq!(json["needed"], 2),
            _ => assert_eq!(json.get("needed"), None),
        }
        if problem.1 == "unknown" {
            assert_eq!(answer.header("kepler-version"), Some("node-a.00000000000000ab.7"));
        }
    }
}

#[test]
fn refusals_for_lack_of_space_give_sizes_with_units_and_exact_numbers_in_json() {
    let quota =
        Quota { protected_history: 11 << 30, ..Quota::new("a/".parse().unwrap(), 10 << 30, 1_536 << 20) };
    for (error, expected) in [
        (
            WriteError::Full(SpaceShortage::Disk { free: 512 << 10, reserve: 1 << 30 }),
            "512.0 KiB are free and 1.0 GiB are kept in reserve",
        ),
        (
            WriteError::Full(SpaceShortage::Capacity { held: 7 << 20, capacity: 8 << 20 }),
            "holds 7.0 MiB of the 8.0 MiB that",
        ),
        (WriteError::FullOfHistory(Some(quota.clone()), None), "`kepler rm --purge --keep-current -r 'a/'`"),
        (WriteError::OverQuota(Some(quota.clone())), "is 10.0 GiB, of which 1.5 GiB are used"),
        (
            WriteError::FullOfHistory(Some(quota.clone()), None),
            "in a/ take 11.0 GiB, more than its quota of 10.0 GiB: wait",
        ),
        (WriteError::FullOfHistory(None, None), "in a parent folder exceed its quota: wait"),
    ] {
        // S3 sends this text.
        assert!(error.to_string().contains(expected), "{error}");
        let json = Answer::of(error).json();
        assert!(json["detail"].as_str().unwrap().contains(expected), "{json}");
    }
    let json = Answer::of(WriteError::OverQuota(Some(quota.clone()))).json();
    assert_eq!(json["quota"], serde_json::to_value(quota).unwrap());
}

#[test]
fn a_write_that_may_have_happened_reports_no_counts_that_nobody_took() {
    let answer = Answer::of(WriteError::TimedOut(Duration::from_secs(4)));
    assert_eq!((answer.problem(), answer.json().get("needed")), (p(503, "unknown"), None));
}

#[test]
fn an_unfinished_operation_says_what_it_leaves_and_not_that_nothing_changed() {
    let cause = Box::new(WriteError::NoQuorum { answered: 1, needed: 2 });
    let answer = Answer::of(WriteError::Unfinished { left: "a may be deleted".to_owned(), cause });
    assert_eq!(answer.problem(), p(503, "unknown"));
    assert_eq!(answer.json()["detail"], "a may be deleted (cause: 1 of the 2 needed replicas answered)");
}

#[test]
fn a_refusal_after_the_first_step_keeps_its_status_and_says_what_is_left() {
    let cause = Box::new(WriteError::Busy("a/".parse().unwrap()));
    let answer = Answer::of(WriteError::Unfinished { left: "b/ got a policy".to_owned(), cause });
    assert_eq!(answer.problem(), p(409, "conflict"));
    assert!(answer.json()["detail"].as_str().unwrap().starts_with("b/ got a policy (cause: "));
}

#[test]
fn each_failed_read_has_its_status_and_type() {
    let cases = [
        (ReadError::NotReady("waiting".into()), p(503, "not-ready")),
        (ReadError::NotFound(MissingResource::LinkTarget), p(404, "not-found")),
        (ReadError::NoQuorum { answered: 1, needed: 2 }, p(503, "no-quorum")),
        (ReadError::ChunkUnavailable(ChunkId::of(Codec::Raw, b"")), p(503, "chunk-unavailable")),
        (
            ReadError::FileUnavailable { name: "f".parse().unwrap(), chunk: ChunkId::of(Codec::Raw, b"") },
            p(503, "chunk-unavailable"),
        ),
        (ReadError::Manifest("cycle".into()), p(500, "internal")),
        (ReadError::Store(anyhow::anyhow!("disk")), p(500, "internal")),
    ];
    for (error, problem) in cases {
        let shown = format!("{error:?}");
        assert_eq!(Answer::of(error).problem(), problem, "{shown}");
    }
}

#[tokio::test]
async fn a_refusal_names_what_is_missing_or_in_the_way() {
    let gateway = Gateway::owned(&["d/a"]).await;
    let (dot, upload, chunk) = ("node-a.00000000000000ab.7", "ab".repeat(16), ChunkId::of(Codec::Raw, b"?"));
    for (request, body, status, start) in [
        ("GET /v1/files/b", "", 404, "there is no file b"),
        ("DELETE /v1/files/e/", "", 404, "there is no folder e/"),
        ("GET /v1/archive/e/", "", 404, "there is no folder e/"),
        (&format!("GET /v1/files/d/a?version={dot}"), "", 404, "d/a has no version node-a."),
        (&format!("GET /v1/chunks/{chunk}"), "", 404, "there is no chunk baf"),
        (&format!("GET /v1/uploads/{upload}"), "", 404, "there is no upload abab"),
        ("DELETE /v1/keys/KPAAAAAAAAAAAAAAAAAA", "", 404, "there is no key or link KPA"),
        ("DELETE /v1/snapshots?folder=d/&name=x", "", 404, "there is no snapshot x of d/"),
        ("PUT /v1/files/d/a\nIf-None-Match: *", "", 412, "precondition failed: the file exists"),
        ("POST /v1/move", r#"{"from": "d/a", "to": "d/a"}"#, 400, "the source and the target are the same"),
        (
            "POST /v1/folders/move",
            r#"{"from": "d/", "to": "d/"}"#,
            400,
            "cannot move or copy the folder d/ to d/",
        ),
    ] {
        let answer = gateway.by(OWNER, request, body).await;
        let problem = answer.json();
        assert!(
            answer.status == status && problem["detail"].as_str().unwrap().starts_with(start),
            "{request}: {problem}"
        );
    }
}

#[tokio::test]
async fn a_node_that_has_not_joined_refuses_lists_instead_of_sending_empty_ones() {
    let gateway = Gateway::on(TestNode::not_ready().await, Config::default()).await;
    for path in ["files", "keys", "quotas", "uploads", "earlier/a", "search?q=a", "trash", "snapshots"] {
        assert_eq!(gateway.get(&format!("/v1/{path}")).await.problem(), p(503, "not-ready"), "{path}");
    }
    let health = serde_json::to_string(&gateway.node.root.health().await).unwrap();
    assert!(health.contains("not admitted") && !health.contains("are dead"), "{health}");
}

#[tokio::test]
async fn a_chunk_that_nobody_has_is_told_with_the_name_of_the_file() {
    let gateway = Gateway::start(Config::default()).await;
    gateway.put("/v1/files/a/doomed", vec![7; 4 << 20]).await;
    gateway.node.lose_chunk("a/doomed", 0).await;
    let answer = gateway.get("/v1/files/a/doomed").await;
    assert_eq!(answer.problem(), p(503, "chunk-unavailable"));
    assert!(answer.json()["detail"].as_str().unwrap().starts_with("a/doomed cannot be read"), "{answer:?}");
}

#[tokio::test]
async fn an_invalid_name_is_refused_in_any_spelling() {
    let gateway = Gateway::start(Config::default()).await;
    for path in ["a%2F%2Fb", "a//", "", "a//b", "../b", "%2e%2e/b", "%", "%zz", "%ff", "a%00b", "a%0d%0ab"] {
        for method in ["PUT", "GET", "DELETE"] {
            let head = format!("{method} /v1/files/{path} HTTP/1.1");
            assert_eq!(gateway.send(&head, "").await.problem(), p(400, "bad-name"), "{method} {path}");
        }
    }
    let long = "x".repeat(1025);
    assert_eq!(gateway.put(&format!("/v1/files/{long}"), "").await.problem(), p(400, "bad-name"));
    let longest = "%78".repeat(1024);
    assert_eq!(gateway.put(&format!("/v1/files/{longest}"), "").await.status, 200);
    assert_eq!(gateway.node.names().await, ["x".repeat(1024)]);
}

#[tokio::test]
async fn what_cannot_be_stored_as_sent_is_refused() {
    let gateway = Gateway::start(Config::default()).await;
    let cases = [
        ("?durability=most", "", p(400, "bad-parameter")),
        ("?durabilty=all", "", p(400, "bad-parameter")),
        ("?durability=all&durability=fast", "", p(400, "bad-parameter")),
        ("", "\r\nContent-Type: nonsense", p(400, "bad-parameter")),
        ("", "\r\nContent-Range: bytes 0-1/2", p(400, "bad-parameter")),
        ("", "\r\nContent-Encoding: gzip", p(415, "unsupported-encoding")),
        ("", "\r\nContent-Length: 9000000000000000000", p(413, "too-large")),
    ];
    for (query, headers, problem) in cases {
        let head = format!("PUT /v1/files/f{query} HTTP/1.1{headers}");
        assert_eq!(gateway.send(&head, "x").await.problem(), problem, "{head}");
    }
    assert_eq!(gateway.get("/v1/files/f?version=1").await.problem(), p(400, "bad-parameter"));
    assert_eq!(gateway.get("/v1/files/f?download=yes").await.problem(), p(400, "bad-parameter"));
    assert!(gateway.node.names().await.is_empty());
}

#[tokio::test]
async fn routing_knows_paths_and_methods() {
    let gateway = Gateway::start(Config::default()).await;
    for path in ["/nothing", "/v1", "/v1/cluster/", "/v2/files/a", "/v1/FILES"] {
        assert_eq!(gateway.get(path).await.problem(), p(404, "not-found"), "{path}");
    }
    for (method, path, allow) in [
        ("POST", "/v1/files/a", "GET, HEAD, PUT, PATCH, DELETE"),
        ("OPTIONS", "/v1/files/a", "GET, HEAD, PUT, PATCH, DELETE"),
        ("DELETE", "/v1/files", "GET, HEAD, POST"),
        ("GET", "/v1/copy", "POST"),
        ("PUT", "/", "GET, HEAD"),
        ("HEAD", "/v1/events", "GET"),
        ("HEAD", "/v1/verify", "GET"),
        ("HEAD", "/v1/handover", "GET, POST"),
        ("POST", "/_app/a.js", "GET, HEAD"),
        ("GET", "/v1/users/a", "PATCH, DELETE"),
        ("PATCH", "/v1/https", "GET, HEAD, PUT, POST, DELETE"),
    ] {
        let answer = gateway.send(&format!("{method} {path} HTTP/1.1\r\nKepler-Client: x"), "").await;
        assert_eq!((answer.status, answer.header("allow")), (405, Some(allow)), "{method} {path}");
    }
    for pattern in OPERATIONS.iter().map(|operation| operation.path).collect::<BTreeSet<_>>() {
        let path = pattern.replace("{name}", "a").replace("{cid}", "a").replace("{node}", "a");
        // `complete` is also what a PUT would give as the number of a part.
        let declared =
            |known: &str| known == pattern || pattern.ends_with("/complete") && known.ends_with("/{part}");
        for method in ["GET", "PUT", "POST", "DELETE"] {
            let taken =
                OPERATIONS.iter().any(|known| declared(known.path) && known.method.as_str() == method);
            let head = format!("{method} {path} HTTP/1.1\r\nKepler-Client: x");
            if path == "/v1/events" && taken {
                continue; // It never ends.
            }
            let status = gateway.send(&head, "").await.status;
            assert_eq!(status != 405, taken, "{head}");
        }
    }
}
