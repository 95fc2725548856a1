//! Repair from a backup, with more lost manifests than a search keeps in memory.

use std::time::Duration;

use kepler_http::Config;
use serde_json::json;

use super::client::Gateway;
use super::node::{PATIENCE, TestNode};

#[tokio::test(flavor = "multi_thread")]
async fn files_of_one_size_get_their_own_manifests_back() {
    let disk = tempfile::tempdir().unwrap();
    let folder = disk.path().to_str().unwrap();
    let settings = [("BACKUP_DIRS", folder), ("CHUNK_SIZE_MB", "1"), ("SCRUB_INTERVAL_SECS", "2")];
    let gateway = Gateway::on(TestNode::ready_with(&settings).await, Config::default()).await;
    let content = |number: u8| vec![number; (1 << 20) + 1];
    let mut roots = Vec::new();
    for number in 0..2 {
        let receipt = gateway.put(&format!("/v1/files/{number}"), content(number)).await.json();
        roots.push(receipt["cid"].as_str().unwrap().to_owned());
    }
    let backup = json!({"name": "usb", "target": format!("node-a:{folder}"), "secrets": {"password": "p"}});
    assert_eq!(gateway.post("/v1/backups", &backup.to_string()).await.json()["name"], "usb");
    until_says(&gateway, "/v1/backups", r#""complete_at":""#).await;

    gateway.node.alter_database(&format!(
        "UPDATE packed_chunks SET bytes = zeroblob(length(bytes))
         WHERE number IN (SELECT packed FROM chunks WHERE id IN ('{}'))",
        roots.join("', '")
    ));
    until_says(&gateway, "/v1/health", "repair fetched 2 lost chunks").await;
    for number in 0..2 {
        assert!(gateway.node.bytes(&number.to_string()).await == content(number));
    }
}

async fn until_says(gateway: &Gateway, path: &str, words: &str) {
    let asking = async {
        while !gateway.get(path).await.json().to_string().contains(words) {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(PATIENCE, asking).await.expect(words);
}
