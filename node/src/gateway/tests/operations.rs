//! Health, placement and the operator's verbs, as HTTP has them.

use std::collections::BTreeSet;

use kepler_api as api;
use kepler_http::Config;
use kepler_service::OperatorError;

use super::client::{Answer, Gateway, p};

async fn gateway() -> Gateway {
    Gateway::start(Config::default()).await
}

#[tokio::test]
async fn health_is_one_word_and_why() {
    let gateway = gateway().await;
    let health = gateway.get("/v1/health").await;
    assert_eq!((health.status, health.header("cache-control")), (200, Some("no-store")));
    let json = health.json();
    assert!(json["status"].is_string() && json["nodes"][0]["answered"] == true, "{json}");
    assert_eq!(gateway.get("/v1/health?deep=1").await.problem(), p(400, "bad-parameter"));
}

#[tokio::test]
async fn a_file_is_located_also_for_the_case_that_a_node_were_down() {
    let gateway = gateway().await;
    assert_eq!(gateway.put("/v1/files/a%20b", "x").await.status, 200);
    let located: api::Located = serde_json::from_value(gateway.get("/v1/locate/a%20b").await.json()).unwrap();
    assert_eq!((located.chunks.len(), located.if_down), (1, None));
    assert_eq!(located.chunks[0].owners_if_down, None);
    let located: api::Located =
        serde_json::from_value(gateway.get("/v1/locate/a%20b?if_down=node-a").await.json()).unwrap();
    assert_eq!(located.chunks[0].owners_if_down, Some(vec![]));
    assert_eq!(gateway.get("/v1/locate/none").await.problem(), p(404, "not-found"));
    for query in ["if_down=node-z", "if_down=No%20Node", "if_up=node-a"] {
        let refused = gateway.get(&format!("/v1/locate/a%20b?{query}")).await;
        assert_eq!(refused.problem(), p(400, "bad-parameter"), "{query}");
    }
}

async fn status(gateway: &Gateway) -> api::NodeStatus {
    serde_json::from_value(gateway.get("/v1/status").await.json()).unwrap()
}

#[tokio::test]
async fn commands_are_accepted_by_name_and_take_effect() {
    let gateway = gateway().await;
    for (path, body) in [
        ("/v1/scrub", r#"{"action": "start"}"#),
        ("/v1/repair", r#"{"action": "pause", "bandwidth_mbps": 2.5, "all": true}"#),
    ] {
        let answer = gateway.post(path, body).await;
        assert_eq!(answer.status, 202, "{path}: {answer:?}");
        let accepted: api::Accepted = serde_json::from_value(answer.json()).unwrap();
        assert_eq!((accepted.nodes.len(), accepted.nodes[0].accepted), (1, true), "{path}");
    }
    let status = status(&gateway).await;
    assert_eq!((status.bandwidth.cap_bytes_per_second, status.healing.unwrap().paused), (2_500_000, true));
}

#[tokio::test]
async fn the_data_directory_is_listed_as_a_disk_and_cannot_be_drained() {
    let gateway = gateway().await;
    let listed: api::NodeDisks = serde_json::from_value(gateway.get("/v1/disks").await.json()).unwrap();
    assert_eq!(listed.disks.iter().map(|disk| disk.id).collect::<Vec<_>>(), [Some(api::DiskId::DATA_DIR)]);
    for (body, problem) in [
        (r#"{"action": "drain", "disk": "00000000"}"#, p(409, "conflict")),
        (r#"{"action": "forget", "disk": "/nowhere"}"#, p(404, "not-found")),
        (r#"{"action": "eject", "disk": "/nowhere"}"#, p(400, "bad-parameter")),
    ] {
        assert_eq!(gateway.post("/v1/disks", body).await.problem(), problem, "{body}");
    }
}

#[tokio::test]
async fn the_only_member_neither_leaves_nor_forgets_anybody() {
    let gateway = gateway().await;
    for (path, problem) in [
        ("leave", p(409, "conflict")),
        ("leave?fewer_copies=1", p(409, "conflict")),
        ("leave?cancel=1", p(409, "conflict")),
        ("forget/node-a", p(409, "conflict")),
        ("forget/node-b,node-a?lost=1", p(409, "conflict")),
        ("forget/node-b", p(404, "not-found")),
        ("forget/node-b,node-c", p(404, "not-found")),
        ("forget/node-b?lost=0", p(404, "not-found")),
    ] {
        assert_eq!(gateway.post(&format!("/v1/cluster/{path}"), "").await.problem(), problem, "{path}");
    }
}

#[tokio::test]
async fn malformed_verbs_are_refused_and_change_nothing() {
    let gateway = gateway().await;
    for (path, body) in [
        ("/v1/scrub", ""),
        ("/v1/scrub", r#"{"action": "stop"}"#),
        ("/v1/scrub", r#"{"action": "start", "bandwidth_mbps": 1}"#),
        ("/v1/scrub?all=1", r#"{"action": "start"}"#),
        ("/v1/repair", r#"{"action": "start", "bandwidth_mbps": 0}"#),
        ("/v1/repair", r#"{"action": "start", "bandwidth_mbps": -1}"#),
        ("/v1/repair", r#"{"action": "start", "bandwidth_mbps": 1e9}"#),
        ("/v1/repair", r#"{"bandwidth_mbps": 5}"#),
        ("/v1/cluster/forget/", ""),
        ("/v1/cluster/forget/No", ""),
        ("/v1/cluster/forget/a/b", ""),
        ("/v1/cluster/forget/a?lost=yes", ""),
        ("/v1/cluster/leave?now=1", ""),
    ] {
        assert_eq!(gateway.post(path, body).await.problem(), p(400, "bad-parameter"), "{path} {body}");
    }
    assert_eq!(gateway.get("/v1/scrub").await.problem(), p(405, "method-not-allowed"));
    assert_eq!(status(&gateway).await.bandwidth.cap_bytes_per_second, 50_000_000);
}

#[tokio::test]
async fn a_scheme_that_the_members_cannot_hold_is_refused_with_the_reason() {
    let gateway = gateway().await;
    let path = "/v1/cluster/redundancy";
    for query in ["to=4+2", "to=4%2B2"] {
        let plan = &gateway.get(&format!("{path}?{query}")).await.json()["plan"];
        assert!(plan["refusal"].as_str().unwrap().starts_with("4+2 needs 6 members"), "{plan}");
    }
    assert_eq!(gateway.get(&format!("{path}?to=3+1")).await.problem(), p(400, "bad-parameter"));
    assert_eq!(gateway.put(path, r#"{"redundancy": "3+1"}"#).await.problem(), p(400, "bad-parameter"));
    assert_eq!(gateway.put(path, r#"{"redundancy": "2+1"}"#).await.problem(), p(409, "conflict"));
    assert_eq!(gateway.put(path, r#"{"redundancy": "copies"}"#).await.json()["redundancy"], "copies");
    assert_eq!(gateway.get("/v1/cluster").await.json()["roster"]["number"], 1, "nothing was voted");
}

#[test]
fn each_refused_command_has_its_status_and_type() {
    let node = "node-b".parse().unwrap();
    for (error, expected) in [
        (OperatorError::NotAMember(node), p(404, "not-found")),
        (OperatorError::Conflict("it is alive".to_owned()), p(409, "conflict")),
        (OperatorError::NotReady("so".to_owned()), p(503, "not-ready")),
        (OperatorError::Stopping, p(503, "stopping")),
        (OperatorError::Busy, p(429, "too-many-requests")),
    ] {
        assert_eq!(Answer::of(error).problem(), expected);
    }
}

#[tokio::test]
async fn a_verification_is_lines_of_json_and_no_foreign_page_can_start_one() {
    let gateway = gateway().await;
    let plain = gateway.get("/v1/verify?all=1").await;
    assert_eq!(plain.problem(), p(403, "client-header-missing"));
    gateway.put("/v1/files/f", "x").await;
    let answer = gateway.send("GET /v1/verify?all=1 HTTP/1.1\r\nKepler-Client: test", "").await;
    assert_eq!((answer.status, answer.header("content-type")), (200, Some("application/jsonl")));
    let text = String::from_utf8(answer.body.clone()).unwrap();
    let lines: Vec<api::VerifyLine> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    assert!(
        matches!(lines.last(), Some(api::VerifyLine::Total(total)) if total.ok && total.files == 1),
        "{text}"
    );
}

#[tokio::test]
async fn a_verification_reports_more_lost_chunks_than_it_can_remember() {
    // Four fill the list of chunks in doubt, and four more that of suspects.
    const LOST: u8 = 12;
    let gateway = gateway().await;
    for number in 0..LOST {
        gateway.put(&format!("/v1/files/{number}"), vec![number; 100_000]).await;
        gateway.node.lose_chunk(&number.to_string(), 0).await;
    }
    let answer = gateway.send("GET /v1/verify?all=1 HTTP/1.1\r\nKepler-Client: test", "").await;
    let text = String::from_utf8(answer.body).unwrap();
    let lines: Vec<api::VerifyLine> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let missing: BTreeSet<_> = lines
        .iter()
        .filter_map(|line| if let api::VerifyLine::Missing { cid } = line { Some(*cid) } else { None })
        .collect();
    assert_eq!(missing.len(), usize::from(LOST), "{text}");
    assert!(matches!(lines.last(), Some(api::VerifyLine::Total(total)) if !total.ok), "{text}");
}

#[tokio::test]
async fn a_verification_whose_database_fails_names_the_cause() {
    let gateway = gateway().await;
    gateway.node.alter_database("ALTER TABLE past RENAME TO hidden; ALTER TABLE chunks RENAME TO unlisted");
    let answer = gateway.send("GET /v1/verify?all=1 HTTP/1.1\r\nKepler-Client: test", "").await;
    let text = String::from_utf8(answer.body).unwrap();
    let mut lines: Vec<api::VerifyLine> =
        text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    lines.retain(|line| !matches!(line, api::VerifyLine::Progress { .. }));
    let [api::VerifyLine::Silent { problem: unlisted, .. }, api::VerifyLine::Failed { problem }] = &lines[..]
    else {
        panic!("{text}")
    };
    assert!(unlisted.contains("no such table: chunks"), "{text}");
    assert!(problem.starts_with("list past versions") && problem.contains("no such table: past"), "{text}");
}

#[tokio::test]
async fn the_past_is_told_of_this_node_or_of_all_and_of_an_hour_at_most() {
    let gateway = gateway().await;
    let here = gateway.get("/v1/recent").await.json();
    assert_eq!(here["node"], "node-a");
    assert!(here.get("cluster").is_none());
    let everywhere = gateway.get("/v1/recent?all=1&secs=30").await.json();
    assert!(everywhere["cluster"].is_array());
    for bad in ["secs=0", "secs=3601", "secs=x", "all=2", "since=1"] {
        let path = format!("/v1/recent?{bad}");
        assert_eq!(gateway.get(&path).await.status, 400, "{bad}");
    }
    assert_eq!(gateway.get("/v1/earlier/a/b").await.json()["name"], "a/b");
    assert_eq!(gateway.get("/v1/earlier/a//").await.status, 400);
}

#[tokio::test]
async fn what_is_sent_of_files_is_counted_apart_from_how_things_are() {
    let gateway = gateway().await;
    gateway.put("/v1/files/f", "0123456789").await;
    gateway.get("/v1/files/f").await;
    gateway.get("/v1/status").await;
    let http = &gateway.metrics.http;
    assert_eq!(http.content_out.get(), 10);
    assert!(http.bytes_out.get() > 100);
}
