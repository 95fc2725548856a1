//! Files by their CIDs. `rights_sequences` probes who finds them.

use kepler_base::config::Anonymous;
use kepler_types::chunk::{ChunkId, Codec};
use serde_json::json;

use super::{Api, gateway, text};
use crate::gateway::tests::client::p;

fn cid(content: &str) -> ChunkId {
    ChunkId::of(Codec::Raw, content.as_bytes())
}

#[tokio::test]
async fn a_cid_leads_to_a_version_that_the_caller_may_read() {
    let gateway = gateway(Anonymous::None).await;
    let root = Api::root(&gateway);
    let key = root.with_key("key", &["read"], "lab/").await;
    let unknown = key.get(&format!("/ipfs/{}", cid("old"))).await;
    root.put("closed/a", "old").await;
    let closed = key.get(&format!("/ipfs/{}", cid("old"))).await;
    assert_eq!((closed.problem(), &closed.body), (p(404, "not-found"), &unknown.body));

    let old = root.put("lab/a%20%3F", "old").await;
    root.put("lab/a%20%3F", "new").await;
    let redirect = key.get(&format!("/ipfs/{}", cid("old"))).await;
    let location = format!("/v1/files/lab/a%20%3F?version={old}");
    assert_eq!((redirect.status, redirect.header("location")), (307, Some(location.as_str())));
    assert_eq!(key.get(&location).await.body, b"old");

    root.put("lab/b", "old").await;
    let found = async |api: &Api<'_>, query: &str| api.get(&format!("/v1/cids/{}{query}", cid("old"))).await;
    assert_eq!(found(&key, "").await.json()["name"], "lab/b", "a current file comes first");
    assert_eq!(found(&key, "?name=lab/a%20%3F").await.json()["name"], "lab/a ?");
    assert_eq!(found(&key, "?name=closed/a").await.status, 404);
    assert_eq!(found(&root.with_key("link", &["read"], "lab/").await, "").await.status, 403);
    let getter = root.with_key("key", &["get"], "lab/").await;
    assert_eq!([found(&getter, "").await.status, found(&getter, "?name=lab/b").await.status], [404, 200]);

    root.move_folder("lab/", "moved/").await;
    assert_eq!(found(&root, "?name=moved/a%20%3F").await.json()["etag"], format!("\"{old}\""));
}

#[tokio::test]
async fn a_folder_a_part_and_history_that_is_closed_have_no_cid() {
    let gateway = gateway(Anonymous::Read).await;
    let root = Api::root(&gateway);
    assert_eq!(root.post("/v1/folders", json!({ "name": "d/" })).await.status, 200);
    let upload = text(&root.post("/v1/uploads", json!({ "name": "d/big" })).await.json()["id"]);
    assert_eq!(root.send(&format!("PUT /v1/uploads/{upload}/1"), "part").await.status, 200);
    root.put("d/a", "old").await;
    root.put("d/a", "new").await;
    for (content, for_root, for_anyone) in
        [("", 404, 404), ("part", 404, 404), ("old", 307, 404), ("new", 307, 307)]
    {
        let path = format!("/ipfs/{}", cid(content));
        assert_eq!(
            [root.get(&path).await.status, gateway.get(&path).await.status],
            [for_root, for_anyone],
            "{content}"
        );
    }
}
