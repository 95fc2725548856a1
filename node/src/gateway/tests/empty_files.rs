//! Writes without content, which share one chunk.

use kepler_http::Config;
use kepler_types::chunk::{ChunkId, Codec};

use super::client::Gateway;
use super::node::{TestNode, eventually};

/// After this many, a node writes the anchor of the empty chunk.
const FIRST_FILES: usize = 16;

async fn with_first_files(settings: &[(&str, &str)]) -> Gateway {
    let gateway = Gateway::on(TestNode::ready_with(settings).await, Config::default()).await;
    for number in 0..FIRST_FILES {
        assert_eq!(gateway.put(&format!("/v1/files/{number}"), "").await.json()["size"], 0);
    }
    gateway
}

#[tokio::test(flavor = "multi_thread")]
async fn further_empty_files_commit_no_reference() {
    let gateway = with_first_files(&[]).await;
    let references = || gateway.node.count_rows("chunk_references");
    let before = references();
    let receipt = gateway.put("/v1/files/next", "").await.json();
    assert_eq!(receipt["cid"], ChunkId::of(Codec::Raw, b"").to_string());
    assert_eq!(receipt["chunks"], 1);
    assert_eq!(receipt["replicas"]["acked"], 1);
    assert_eq!(gateway.post("/v1/move", r#"{"from":"next","to":"moved"}"#).await.status, 200);
    assert_eq!(references(), before);

    assert_eq!(gateway.put("/v1/files/everywhere?durability=all", "").await.json()["size"], 0);
    assert_eq!(references(), before + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_empty_file_without_a_reference_keeps_its_chunk() {
    let settings = [("HISTORY_DAYS", "0"), ("GC_GRACE_SECS", "1"), ("INVENTORY_INTERVAL_SECS", "1")];
    let gateway = with_first_files(&settings).await;
    assert_eq!(gateway.put("/v1/files/kept", "").await.json()["size"], 0);
    // This file is deleted last, so its collection shows that the others' references have ended long enough ago.
    assert_eq!(gateway.put(&format!("/v1/files/{FIRST_FILES}"), "garbage").await.json()["size"], 7);
    for number in 0..=FIRST_FILES {
        assert_eq!(gateway.send(&format!("DELETE /v1/files/{number} HTTP/1.1"), "").await.status, 204);
    }
    eventually("the garbage is collected", || gateway.node.count_rows("chunks WHERE size > 0") == 0).await;
    let stat = gateway.get("/v1/stat/kept").await.json();
    assert_eq!(stat["chunks"][0]["holders"][0], "node-a", "{stat}");
}
