//! What a node answers without a majority: it serves the versions that it holds, and denies none that it may have missed.

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::CreatedKey;
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, binary, client, eventually};
use kepler_tests::signed::{self, Key};
use reqwest::{Method, Response, StatusCode};
use serde_json::{Value, json};

const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

async fn post(node: &Node, path: &str, body: Value) -> Result<Response> {
    Ok(node.client().post(format!("{}{path}", node.url())).json(&body).send().await?.error_for_status()?)
}

async fn s3(
    node: &Node,
    key: &Key,
    method: Method,
    query: &str,
    path: &str,
    body: &'static str,
) -> Result<Response> {
    Ok(signed::request(&client(), method, &node.url(), path, query, key).body(body).send().await?)
}

async fn put_object(node: &Node, key: &Key, body: &'static str) -> Result<String> {
    let response = s3(node, key, Method::PUT, "", "/bucket/file", body).await?.error_for_status()?;
    Ok(response.headers().get("x-amz-version-id").context("it has a version id")?.to_str()?.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_node_serves_the_versions_that_it_holds_and_denies_none() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &[("API_TOKEN", API_TOKEN)]).await?;
    let lone = &cluster.nodes[0];
    let grants = json!({"grants": [{"right": "admin", "on": "/"}]});
    let CreatedKey { id, secret, .. } = post(lone, "/v1/keys", grants).await?.json().await?;
    let key = Key { id: id.to_string(), secret: secret.context("a secret")? };
    s3(lone, &key, Method::PUT, "", "/bucket", "").await?.error_for_status()?;
    s3(lone, &key, Method::PUT, "versioning=", "/bucket", VERSIONING).await?.error_for_status()?;
    let held = put_object(lone, &key, "first").await?;
    put_object(lone, &key, "second").await?;
    let deleted = lone.put("folder/gone", "gone").await?.version;
    post(lone, "/v1/snapshots", json!({"folder": "folder/", "name": "before"})).await?;
    lone.client().delete(lone.file_url("folder/gone")).send().await?.error_for_status()?;

    cluster.nodes[0].kill();
    let missed = put_object(&cluster.nodes[1], &key, "third").await?;
    post(&cluster.nodes[1], "/v1/snapshots", json!({"folder": "bucket/", "name": "missed"})).await?;
    cluster.nodes[1].put("folder/new", "new").await?;
    cluster.nodes[1..].iter_mut().for_each(Node::kill);
    cluster.nodes[0].start()?;
    let lone = &cluster.nodes[0];
    eventually("it serves what it has", async || lone.get("bucket/file").await.is_ok()).await?;

    let get = async |name: &str, query: &str| {
        lone.client().get(format!("{}?{query}", lone.file_url(name))).send().await
    };
    let ask = async |path: &str| lone.client().get(format!("{}{path}", lone.url())).send().await;
    let by_id =
        async |id: &str| s3(lone, &key, Method::GET, &format!("versionId={id}"), "/bucket/file", "").await;
    for (what, response, content) in [
        ("the snapshot", get("folder/gone", "as_of=before").await?, "gone"),
        ("the trash", get("folder/gone", &format!("version={deleted}")).await?, "gone"),
        ("an S3 version", by_id(&held).await?, "first"),
    ] {
        ensure!(response.headers()["kepler-consistency"] == "local", "{what}: {response:?}");
        ensure!(response.text().await? == content, "{what} has other bytes");
    }
    for (what, response) in [
        ("a version", get("bucket/file", &format!("version={missed}")).await?),
        ("an S3 version", by_id(&missed).await?),
        ("a snapshot", get("bucket/file", "as_of=missed").await?),
        ("a snapshot's name", ask("/v1/history?folder=bucket/&as_of=missed").await?),
        ("a file's log", ask("/v1/versions/folder/new").await?),
    ] {
        ensure!(response.status() == StatusCode::SERVICE_UNAVAILABLE, "{what} that it missed: {response:?}");
    }
    let absent = get("folder/never", "as_of=before").await?.status();
    ensure!(absent == StatusCode::NOT_FOUND, "it knows all of this snapshot, and answers {absent}");
    for (at, is_warned) in [("before", false), ("0s ago", true)] {
        let arguments = ["--url", &lone.url(), "--token", API_TOKEN, "ls", "folder", "--at", at];
        let said =
            String::from_utf8(std::process::Command::new(binary("kepler")).args(arguments).output()?.stderr)?;
        ensure!(said.contains("may be missing or outdated") == is_warned, "{at}: {said}");
    }
    Ok(())
}
