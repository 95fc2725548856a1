//! Concurrent versions with the same CID, type and attributes are one file to every client.

use kepler_http::Config;

use super::client::{Answer, Gateway, p};
use super::dav::ask;
use super::s3_client::{S3, text, version_id};

/// Sends a request for each body. All have begun before the first one ends, so their versions are concurrent.
async fn write_at_once(gateway: &Gateway, head: &str, bodies: &[&str]) -> Vec<Answer> {
    let mut clients = Vec::new();
    for body in bodies {
        let mut client = gateway.connect().await;
        client
            .request(&format!("{head}\r\nExpect: 100-continue\r\nContent-Length: {}", body.len()), "")
            .await;
        assert_eq!(client.answer(true).await.unwrap().status, 100);
        clients.push(client);
    }
    let mut answers = Vec::new();
    for (client, body) in clients.iter_mut().zip(bodies) {
        client.raw(body).await;
        answers.push(client.answer(false).await.unwrap());
    }
    answers
}

async fn write_duplicates(gateway: &Gateway, name: &str) {
    write_at_once(gateway, &format!("PUT /v1/files/{name} HTTP/1.1"), &["same"; 3]).await;
    let history = gateway.get(&format!("/v1/versions/{name}")).await.json();
    let duplicates = history["versions"].as_array().unwrap().iter().filter(|it| it["duplicate"] == true);
    assert_eq!(duplicates.count(), 2, "{history}");
}

#[tokio::test]
async fn duplicates_are_no_conflict_and_a_different_version_is_one() {
    let gateway = Gateway::start(Config::default()).await;
    write_duplicates(&gateway, "a").await;
    write_at_once(&gateway, "PUT /v1/files/b HTTP/1.1", &["same", "other", "same"]).await;
    let listing = gateway.get("/v1/files").await.json();
    for (at, name, conflicts, header) in [(0, "a", 0, None), (1, "b", 2, Some("2"))] {
        assert_eq!(listing["files"][at]["conflicts"], conflicts);
        assert_eq!(gateway.get(&format!("/v1/files/{name}")).await.header("kepler-conflicts"), header);
        let stat = gateway.get(&format!("/v1/stat/{name}")).await.json();
        assert_eq!(stat["versions"].as_array().unwrap().len(), 1 + conflicts);
    }
    assert_eq!(gateway.post("/v1/move", r#"{"from": "b", "to": "c"}"#).await.problem(), p(409, "conflict"));
}

#[tokio::test]
async fn no_move_or_delete_leaves_a_duplicate_behind() {
    let gateway = Gateway::start(Config::default()).await;
    for name in ["file", "copied/a", "moved/a", "deleted/a"] {
        write_duplicates(&gateway, name).await;
    }
    gateway.post("/v1/move", r#"{"from": "file", "to": "renamed"}"#).await;
    gateway.post("/v1/folders/copy", r#"{"from": "copied/", "to": "copy/"}"#).await;
    gateway.post("/v1/folders/move", r#"{"from": "moved/", "to": "there/"}"#).await;
    assert_eq!(gateway.get("/v1/trash").await.json()["files"], serde_json::json!([]));
    ask(&gateway, "DELETE /v1/folders/deleted/", &[], "").await;
    assert_eq!(gateway.node.names().await, ["copied/a", "copy/a", "renamed", "there/a"]);
}

#[tokio::test]
async fn each_duplicate_stays_an_s3_version_with_its_lock() {
    let gateway = Gateway::start(Config::default()).await;
    let s3 = S3::root(&gateway);
    s3.ok("PUT /b", &["x-amz-bucket-object-lock-enabled: true"], "").await;
    for key in ["replaced", "moved"] {
        let head = s3.signed(&format!("PUT /b/{key}"), &["x-amz-object-lock-legal-hold: ON"]);
        let written = write_at_once(&gateway, &head, &["same"; 3]).await;
        let file = gateway.get(&format!("/v1/files/b/{key}")).await;
        assert_eq!(file.header("kepler-conflicts"), None);
        let condition = format!("If-Match: {}", file.header("etag").unwrap());
        let changed = match key {
            "moved" => gateway.post("/v1/move", r#"{"from": "b/moved", "to": "b/there"}"#).await,
            _ => ask(&gateway, "PUT /v1/files/b/replaced", &[&condition], "new").await,
        };
        assert_eq!(changed.status, 200, "{changed:?}");
        let listed = s3.versions("b", "").await;
        for id in written.iter().map(version_id) {
            assert!(listed.contains(&format!("{key} {id}")), "{id} in {listed:?}");
            let read = s3.ok(&format!("GET /b/{key}?versionId={id}"), &[], "").await;
            assert_eq!((text(&read), read.header("x-amz-object-lock-legal-hold")), ("same", Some("ON")));
        }
    }
}
