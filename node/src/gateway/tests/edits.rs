//! Writes that save requests and room: appends that keep a file's tail, changes of attributes alone, and omitted zeros.

use std::collections::BTreeMap;

use kepler_http::Config;
use serde_json::{Value, json};

use super::client::{Gateway, p};
use super::node::TestNode;

const MIB: usize = 1 << 20;

async fn start() -> Gateway {
    Gateway::on(TestNode::ready_with(&[("CHUNK_SIZE_MB", "1")]).await, Config::default()).await
}

fn noise(seed: usize, size: usize) -> Vec<u8> {
    let mut bytes = vec![0; size];
    fastrand::Rng::with_seed(seed as u64).fill(&mut bytes);
    bytes
}

async fn head(gateway: &Gateway, name: &str) -> Value {
    gateway.get(&format!("/v1/stat/{name}")).await.json()["versions"][0].clone()
}

#[tokio::test]
async fn an_append_that_keeps_the_tail_stores_about_what_it_adds() {
    let gateway = start().await;
    let mut text = noise(0, 900_000);
    gateway.put("/v1/files/log", &text).await;
    let mut chunks = BTreeMap::new();
    let mut append = async |header: &str, bytes: Vec<u8>| {
        let patch = format!("PATCH /v1/files/log?at={} HTTP/1.1{header}", text.len());
        let receipt = gateway.send(&patch, &bytes).await.json();
        text.extend(bytes);
        let stat = gateway.get("/v1/stat/log").await.json();
        let size_of = |chunk: &Value| (chunk["cid"].to_string(), chunk["size"].as_u64().unwrap() as usize);
        chunks.extend(stat["chunks"].as_array().unwrap().iter().map(size_of));
        (receipt, text.clone(), chunks.values().sum::<usize>())
    };
    // It passes the end of the first chunk.
    let mut last = None;
    for number in 1..=12 {
        last = Some(append("\r\nKepler-Keep-Tail: 1", noise(number, 25_000)).await);
    }
    let (receipt, text, stored) = last.unwrap();
    assert!(gateway.get("/v1/files/log").await.body == text);
    assert!(stored < 3 * MIB, "twelve rewrites of the last chunk take 6 MiB, and these took {stored}");
    assert_ne!(receipt["cid"], gateway.put("/v1/files/whole", &text).await.json()["cid"]);

    let (receipt, text, _) = append("", b"line".to_vec()).await;
    assert_eq!(receipt["cid"], gateway.put("/v1/files/whole", &text).await.json()["cid"]);
}

#[tokio::test]
async fn a_kept_first_chunk_is_not_taken_for_the_chunk_size() {
    let gateway = start().await;
    let mut text = noise(0, 100_000);
    gateway.put("/v1/files/log", &text).await;
    for (number, header) in ["\r\nKepler-Keep-Tail: 1", ""].into_iter().enumerate() {
        let added = noise(number + 1, 150_000);
        gateway.send(&format!("PATCH /v1/files/log HTTP/1.1{header}"), &added).await;
        text.extend(added);
    }
    assert_eq!(head(&gateway, "log").await["cid"], gateway.put("/v1/files/whole", &text).await.json()["cid"]);
}

#[tokio::test]
async fn a_page_and_a_move_change_attributes_and_keep_the_content() {
    let gateway = start().await;
    let first = gateway.put("/v1/files/a", "text").await.json();
    let page = async |file: Value| gateway.post("/v1/pages", &format!("{}\n", json!([file]))).await;
    let mut file = json!({ "name": "a", "size": 0, "keeps_content": true, "attributes": { "mode": "600" } });
    assert_eq!(page(file.clone()).await.problem(), p(400, "bad-parameter"));
    file["if_match"] = first["version"].clone();
    assert_eq!(page(file.clone()).await.json()["files"][0]["stored"]["cid"], first["cid"]);
    assert_eq!(head(&gateway, "a").await["attributes"], json!({ "mode": "600" }));
    assert_eq!(page(file).await.json()["files"][0]["failed"]["status"], 412);

    let attributes = json!({ "mode": "640", "mtime": "2020-01-01T00:00:00Z" });
    let moved = gateway
        .post("/v1/move", &json!({ "from": "a", "to": "b", "attributes": attributes }).to_string())
        .await;
    assert_eq!(moved.json()["cid"], first["cid"]);
    assert_eq!(head(&gateway, "b").await["attributes"], attributes);
    assert_eq!(gateway.get("/v1/files/a").await.status, 404);
}

#[tokio::test]
async fn omitted_zeros_are_stored_as_if_they_were_sent() {
    let gateway = start().await;
    let whole = [&[0; 2][..], b"ab", &vec![0; 2 * MIB], b"c", &[0; 3]].concat();
    let cid = gateway.put("/v1/files/whole", &whole).await.json()["cid"].clone();
    let zeros = format!("zeros=0:2,4:{},{}:3", 2 * MIB, 2 * MIB + 5);
    assert_eq!(gateway.put(&format!("/v1/files/a?{zeros}"), "abc").await.json()["cid"], cid);
    gateway.put("/v1/files/b", "old").await;
    assert_eq!(
        gateway.send(&format!("PATCH /v1/files/b?at=0&{zeros} HTTP/1.1"), "abc").await.json()["cid"],
        cid
    );
    let upload = gateway.post("/v1/uploads", r#"{"name": "c"}"#).await.json();
    let part = format!("/v1/uploads/{}/1?{zeros}", upload["id"].as_str().unwrap());
    assert_eq!(gateway.put(&part, "abc").await.json()["cid"], cid);
}

#[tokio::test]
async fn zeros_that_do_not_fit_or_exceed_a_limit_store_nothing() {
    let gateway = start().await;
    let many = Vec::from_iter((0..1001).map(|at| format!("{at}:1"))).join(",");
    for (zeros, cause) in [
        ("", "OFFSET:LENGTH"),
        ("1", "OFFSET:LENGTH"),
        ("2:1,1:1", "out of order"),
        ("1:18446744073709551615", "out of order"),
        ("4:1", "after the body's end"),
        ("0:268435456,268435457:1", "more than 256 MiB"),
        (&many, "more than 1,000"),
    ] {
        let refusal = gateway.put(&format!("/v1/files/a?zeros={zeros}"), "abc").await;
        assert_eq!(refusal.problem(), p(400, "bad-parameter"));
        assert!(refusal.json()["detail"].as_str().unwrap().contains(cause), "{}", refusal.json());
    }
    assert_eq!(gateway.get("/v1/files/a").await.status, 404);
}
