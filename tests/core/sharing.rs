//! Share links and sign-in codes across nodes and interfaces.

use std::io::Write as _;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster, Node, client, client_with};
use kepler_tests::command::user;
use kepler_tests::signed::{self, Key};
use reqwest::{Method, Response};
use serde_json::{Value, json};

const SECRETS: [(&str, &str); 2] = [("CLUSTER_KEY", CLUSTER_KEY), ("API_TOKEN", API_TOKEN)];

async fn post(node: &Node, call: &str, body: Value) -> Result<Response> {
    Ok(node.client().post(format!("{}/v1/{call}", node.url())).json(&body).send().await?)
}

async fn field(response: Response, name: &str) -> Result<String> {
    let json: Value = response.error_for_status()?.json().await?;
    Ok(json[name].as_str().with_context(|| format!("{name} in {json}"))?.to_owned())
}

fn key_of(created: &Value) -> Result<Key> {
    let text = |name: &str| created[name].as_str().map(str::to_owned).with_context(|| created.to_string());
    Ok(Key { id: text("id")?, secret: text("secret")? })
}

async fn share(node: &Node, target: &str) -> Result<Key> {
    let new = json!({ "kind": "link", "grants": [{ "right": "read", "on": target }] });
    key_of(&post(node, "keys", new).await?.json().await?)
}

/// Whether a link reads `name`, which must be the same through every node, by HTTP and by S3.
async fn reads(cluster: &Cluster, link: &Key, name: &str) -> Result<bool> {
    let (mut statuses, token) = (Vec::new(), format!("{}.{}", link.id, link.secret));
    for node in &cluster.nodes {
        let by_s3 = signed::request(&client(), Method::GET, &node.url(), &format!("/{name}"), "", link);
        for request in [client_with(Some(&token)).get(node.file_url(name)), by_s3] {
            statuses.push(request.send().await?.status());
        }
    }
    let all_read = statuses.iter().all(|status| status.is_success());
    ensure!(all_read || statuses.iter().all(|status| status.is_client_error()), "{name}: {statuses:?}");
    Ok(all_read)
}

/// Writes or deletes an object as root.
async fn s3(node: &Node, method: Method, name: &str) -> Result<()> {
    let root = Key { id: "root".to_owned(), secret: API_TOKEN.to_owned() };
    let request = signed::request(&client(), method.clone(), &node.url(), &format!("/{name}"), "", &root);
    let request = if method == Method::PUT { request.body("x") } else { request };
    request.send().await?.error_for_status()?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_codes_work_alike_on_every_node() -> Result<()> {
    let cluster = Cluster::start_with(3, &SECRETS).await?;
    let [a, b, c] = &cluster.nodes[..] else { anyhow::bail!("three nodes") };
    a.put("bucket/trip/cat", "cat").await?;
    let (file, folder) = (share(a, "bucket/trip/cat").await?, share(a, "bucket/trip/").await?);
    for node in [b, c, a] {
        s3(node, Method::PUT, "bucket/trip/cat").await?;
    }
    ensure!(reads(&cluster, &file, "bucket/trip/cat").await?, "saving ended the link");
    s3(b, Method::DELETE, "bucket/trip/cat").await?;
    s3(c, Method::PUT, "bucket/trip/cat").await?;
    ensure!(!reads(&cluster, &file, "bucket/trip/cat").await?, "the link outlived its file");
    ensure!(reads(&cluster, &folder, "bucket/trip/cat").await?, "the folder's link ended");
    post(b, "folders/move", json!({ "from": "bucket/trip/", "to": "bucket/old/" })).await?.bytes().await?;
    s3(c, Method::PUT, "bucket/trip/cat").await?;
    ensure!(!reads(&cluster, &folder, "bucket/trip/cat").await?, "the link outlived its folder");

    let mut command =
        user(a, &std::env::temp_dir()).command(&["--json", "share", "bucket/old", "--password"]);
    let mut child =
        command.env("KEPLER_TOKEN", API_TOKEN).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
    child.stdin.take().context("its input")?.write_all(b"open sesame\r\n")?;
    let locked = key_of(&serde_json::from_slice(&child.wait_with_output()?.stdout)?)?;
    ensure!(!reads(&cluster, &locked, "bucket/old/cat").await?, "the link needs no password");
    let attempt = json!({ "token": format!("{}.{}", locked.id, locked.secret), "password": "open sesame" });
    let token = field(post(b, "unlock", attempt).await?, "token").await?;
    let unlocked = Key { secret: token.split_once('.').context("ID.SECRET")?.1.to_owned(), ..locked };
    ensure!(reads(&cluster, &unlocked, "bucket/old/cat").await?, "the password opens nothing");

    let code = field(post(a, "signins", json!({})).await?, "code").await?;
    let redeem = |node| post(node, "signins/redeem", json!({ "code": code }));
    let mut answers = try_join_all([a, b, c, a, b, c].map(redeem)).await?;
    answers.retain(|answer| answer.status().is_success());
    ensure!(answers.len() == 1, "the code signed {} devices in", answers.len());
    let phone = client_with(Some(&field(answers.remove(0), "token").await?));
    phone.get(c.file_url("bucket/old/cat")).send().await?.error_for_status()?;
    Ok(())
}
