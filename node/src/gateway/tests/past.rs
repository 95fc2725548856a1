//! Past versions behind the routes that read earlier versions.

use kepler_catalog::command::Precondition;
use kepler_catalog::history::{Fate, Why};
use kepler_http::Config;
use kepler_records::history::snapshot::{Snapshot, SnapshotId};
use kepler_service::{PastUsage, Select};
use kepler_types::version::Dot;

use super::client::Gateway;

async fn put(gateway: &Gateway, name: &str, text: &str) -> Dot {
    let answer = gateway.put(&format!("/v1/files/{name}"), text).await;
    answer.json()["version"].as_str().unwrap().parse().unwrap()
}

async fn read(gateway: &Gateway, name: &str, version: Dot) -> Option<String> {
    let answer = gateway.get(&format!("/v1/files/{name}?version={version}")).await;
    (answer.status != 404).then(|| String::from_utf8(answer.body).unwrap())
}

async fn earlier(gateway: &Gateway, name: &str) -> Vec<Dot> {
    let answer = gateway.get(&format!("/v1/earlier/{name}")).await.json();
    let versions = answer["versions"].as_array().unwrap().iter();
    versions.map(|version| version["version"].as_str().unwrap().parse().unwrap()).collect()
}

#[tokio::test]
async fn past_versions_are_readable_until_they_are_purged() {
    let gateway = Gateway::start(Config::default()).await;
    let past = &gateway.node.services.past;
    past.enable().await.unwrap();
    // An announced snapshot keeps the sweep from thinning them.
    let announced =
        Snapshot { created_at: kepler_base::clock::wall_clock(), by: None, seen: None, is_for_backup: false };
    gateway
        .node
        .services
        .records
        .put(&"all".parse::<SnapshotId>().unwrap(), &announced, kepler_api::Durability::Quorum)
        .await
        .unwrap();
    let mut versions = Vec::new();
    for number in 0..70 {
        versions.push(put(&gateway, "a", &format!("{number:02}")).await);
    }
    assert_eq!(past.usage("").await.unwrap(), PastUsage { records: 69, bytes: 138 });
    assert_eq!(earlier(&gateway, "a").await[..2], [versions[68], versions[67]]);
    assert_eq!(read(&gateway, "a", versions[0]).await.as_deref(), Some("00"), "older than the latest 64");
    assert_eq!(read(&gateway, "b", versions[0]).await, None, "under another name");

    past.end(versions[..69].to_vec(), Fate::Expired, None).await.unwrap();
    assert_eq!(past.usage("").await.unwrap(), PastUsage::default());
    assert_eq!(read(&gateway, "a", versions[68]).await.as_deref(), Some("68"), "until it is collected");
    past.end(versions[1..].to_vec(), Fate::Purged, None).await.unwrap();
    assert_eq!(earlier(&gateway, "a").await, [versions[0]]);
    assert_eq!(read(&gateway, "a", versions[68]).await, None);

    assert_eq!(gateway.node.text("a").await, "69", "a purge does not delete");
    put(&gateway, "a", "new").await;
    assert_eq!(read(&gateway, "a", versions[69]).await, None, "but it leaves no record");
}

#[tokio::test]
async fn a_moved_file_is_not_trash_and_is_found_from_its_new_version() {
    let gateway = Gateway::start(Config::default()).await;
    let (past, root) = (&gateway.node.services.past, &gateway.node.root);
    past.enable().await.unwrap();
    let old = put(&gateway, "a", "text").await;
    let moved = gateway.post("/v1/move", r#"{"from": "a", "to": "b"}"#).await.json();
    let new: Dot = moved["version"].as_str().unwrap().parse().unwrap();
    let (a, b) = ("a".parse().unwrap(), "b".parse().unwrap());
    root.delete(&b, None, Precondition::None, Default::default()).await.unwrap();

    let record = past.moved_to(&b).await.unwrap().remove(0);
    assert_eq!((record.dot(), &record.ends[0].why), (old, &Why::Moved { name: b.clone(), dot: new }));
    assert_eq!(past.of_name(&a, Select::Deleted, None, 1).await.unwrap().head(), None);
    assert_eq!(past.of_name(&b, Select::Deleted, None, 1).await.unwrap().head().unwrap().dot, new);
    assert_eq!(past.usage("").await.unwrap(), PastUsage { records: 2, bytes: 4 });
}
