//! What a node answers without a majority: it serves the versions that it holds, and denies none that it may have missed.

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::CreatedKey;
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, binary, client};
use kepler_tests::command::text;
use kepler_tests::signed::{self, Key};
use kepler_tests::situations::for_member;
use kepler_tests::waits::{eventually, until_dead};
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
        ("a file by WebDAV", ask("/dav/bucket/file").await?, "second"),
        ("a bucket", s3(lone, &key, Method::HEAD, "", "/bucket", "").await?, ""),
    ] {
        ensure!(response.headers()["kepler-consistency"] == "local", "{what}: {response:?}");
        ensure!(response.text().await? == content, "{what} has other bytes");
    }
    for (what, response) in [
        ("a version", get("bucket/file", &format!("version={missed}")).await?),
        ("an S3 version", by_id(&missed).await?),
        ("a snapshot", get("bucket/file", "as_of=missed").await?),
        ("a snapshot's name", ask("/v1/history?folder=bucket/&as_of=missed").await?),
        ("a file by WebDAV", ask("/dav/folder/new").await?),
        ("a bucket", s3(lone, &key, Method::HEAD, "", "/folder", "").await?),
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

#[tokio::test(flavor = "multi_thread")]
async fn one_of_two_nodes_serves_every_read_and_refuses_every_change() -> Result<()> {
    let mut cluster = for_member(2).await?;
    let node = &cluster.nodes[0];
    let key = Key { id: "root".to_owned(), secret: API_TOKEN.to_owned() };
    s3(node, &key, Method::PUT, "", "/bucket", "").await?.error_for_status()?;
    s3(node, &key, Method::PUT, "versioning=", "/bucket", VERSIONING).await?.error_for_status()?;
    put_object(node, &key, "first").await?;
    cluster.nodes[1].put("notes/today", "saved").await?;
    cluster.nodes[1].terminate().await?;
    let node = &cluster.nodes[0];
    until_dead(node, &cluster.nodes[1]).await?;

    for (method, path, status, content) in [
        ("GET", "/dav/anna/notes/today", 200, "saved"),
        ("PROPFIND", "/dav/anna/", 207, "notes"),
        ("PROPFIND", "/dav/anna/notes", 207, "today"),
        ("PROPFIND", "/dav/anna/never", 404, ""),
        ("GET", "/v1/files/anna/never", 404, ""),
        ("MKCOL", "/dav/anna/new", 503, ""),
    ] {
        let request = node.client().request(method.parse()?, format!("{}{path}", node.url()));
        let response = request.header("depth", "1").send().await?;
        ensure!(response.status() == status, "{method} {path}: {response:?}");
        ensure!(response.text().await?.contains(content), "{method} {path} lacks {content}");
    }
    for (method, path, query, status) in [
        (Method::HEAD, "/bucket", "", 200),
        (Method::HEAD, "/anna", "", 200),
        (Method::HEAD, "/never", "", 404),
        (Method::GET, "/bucket", "location=", 200),
        (Method::GET, "/bucket", "versioning=", 200),
        (Method::GET, "/bucket", "versions=", 200),
        (Method::GET, "/bucket", "prefix=never", 200),
        (Method::GET, "/bucket", "lifecycle=", 404),
        (Method::GET, "/bucket/file", "", 200),
        (Method::GET, "/bucket/never", "", 404),
        (Method::PUT, "/bucket", "", 503),
        (Method::DELETE, "/anna/never", "", 503),
    ] {
        let response = s3(node, &key, method.clone(), query, path, "").await?;
        ensure!(response.status() == status, "{method} {response:?}");
    }

    let kepler = |arguments: &[&str]| {
        let mut command = std::process::Command::new(binary("kepler"));
        command.args(["--url", &node.url(), "--token", API_TOKEN]).args(arguments).output()
    };
    let status = kepler(&["status"])?;
    ensure!(text(&status.stdout).contains("node-b is dead"), "{status:?}");
    let refused = kepler(&["cluster", "forget", "node-b"])?;
    ensure!(refused.status.code() == Some(1), "{refused:?}");
    ensure!(text(&refused.stderr).contains("kepler cluster forget --lost node-b"), "{refused:?}");
    ensure!(kepler(&["cluster", "forget", "--lost", "node-b"])?.status.success());
    eventually("the advice brings writes back", async || node.put("alone", "x").await.is_ok()).await
}
