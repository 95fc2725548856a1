//! An upload that does not fit harms no other upload.

use anyhow::{Result, ensure};
use kepler_protocol::api::{NodeStatus, Upload};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::command::{run, text, user};
use kepler_tests::files::MIB;
use kepler_tests::settings::with;
use kepler_tests::waits::try_eventually;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

async fn send_head(node: &Node, name: &str, bytes: usize) -> Result<TcpStream> {
    let address = node.url().replace("http://", "");
    let head = format!(
        "PUT /v1/files/{name} HTTP/1.1\r\nHost: {address}\r\nContent-Length: {bytes}\r\nExpect: 100-continue\r\n\r\n"
    );
    let mut stream = TcpStream::connect(&address).await?;
    stream.write_all(head.as_bytes()).await?;
    Ok(stream)
}

/// The first status that a client gets which asks before it sends its body.
async fn status_before_body(node: &Node, name: &str, bytes: usize) -> Result<u16> {
    let mut stream = send_head(node, name, bytes).await?;
    let mut line = *b"HTTP/1.1 000";
    stream.read_exact(&mut line).await?;
    Ok(str::from_utf8(&line[9..])?.parse()?)
}

async fn until_each_holds(cluster: &Cluster, mib: usize) -> Result<()> {
    for node in &cluster.nodes {
        let holds =
            async || Ok(node.json::<NodeStatus>("/v1/status").await?.storage.bytes as usize / MIB == mib);
        try_eventually(&format!("{} holds {mib} MiB", node.id), holds).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_upload_gives_its_room_back_evicts_nothing_and_is_not_tried_again() -> Result<()> {
    let settings = with(&[("CAPACITY", "46MiB"), ("HISTORY_DAYS", "7"), ("GC_GRACE_SECS", "3600")]);
    let cluster = Cluster::start_with(2, &settings).await?;
    let node = &cluster.nodes[0];
    run(node, 0, "history --keep 7d --min 0").await?;
    node.put("deleted", random_bytes(1, 8 * MIB)).await?;
    run(node, 0, "rm deleted").await?;
    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("large"), random_bytes(2, 44 * MIB))?;
    let user = user(node, folder.path());

    std::fs::write(folder.path().join("huge"), random_bytes(4, 47 * MIB))?;
    user.exits(1, &["put", "huge", "huge"])?;
    until_each_holds(&cluster, 8).await?;
    ensure!(status_before_body(node, "huge", 47 * MIB).await? == 507);

    ensure!(status_before_body(node, "large", 44 * MIB).await? == 100, "its content may be stored");
    user.exits(1, &["put", "large", "large"])?;
    until_each_holds(&cluster, 8).await?;
    ensure!(status_before_body(node, "large", 44 * MIB).await? == 507);

    let mut interrupted = send_head(node, "piped", 44 * MIB).await?;
    interrupted.write_all(&random_bytes(2, 44 * MIB)[..8 * MIB + MIB / 2]).await?;
    until_each_holds(&cluster, 16).await?;
    drop(interrupted);
    // A pipe goes in parts. The first fits, and shares its chunks with the interrupted upload.
    let piped = user.sh("cat large | kepler put - piped")?;
    ensure!(text(&piped.stderr).contains("CAPACITY"), "{piped:?}");
    until_each_holds(&cluster, 8).await?;

    node.put("fits", random_bytes(3, 20 * MIB)).await?;
    node.put("needs-no-room", random_bytes(3, 20 * MIB)).await?;
    run(node, 0, "restore deleted").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_that_is_larger_than_the_store_may_use_half_of_the_free_room() -> Result<()> {
    let cluster = Cluster::start_with(1, &with(&[("CAPACITY", "16MiB"), ("GC_GRACE_SECS", "3600")])).await?;
    let node = &cluster.nodes[0];
    let image = |seed, mib: usize| [&random_bytes(seed, mib * MIB)[..], &vec![0; (20 - mib) * MIB]].concat();
    let client = node.client();
    let url = |path: &str| format!("{}/v1/{path}", node.url());

    // Its 12 MiB of data would fit, so only the limit can refuse the second part.
    let new = client.post(url("uploads")).json(&json!({ "name": "dense", "size": 20 * MIB }));
    let upload: Upload = new.header("Kepler-Client", "test").send().await?.json().await?;
    for (part, status) in [(1, 200), (2, 507)] {
        let request = client.put(url(&format!("uploads/{}/{part}", upload.id)));
        let answer = request.body(random_bytes(part, (9 - 2 * part as usize) * MIB)).send().await?;
        ensure!(answer.status() == status, "part {part}: {}", answer.status());
    }
    client.delete(url(&format!("uploads/{}", upload.id))).send().await?.error_for_status()?;
    until_each_holds(&cluster, 0).await?;

    let folder = tempfile::tempdir()?;
    std::fs::write(folder.path().join("dense"), image(3, 12))?;
    std::fs::write(folder.path().join("sparse"), image(4, 3))?;
    let user = user(node, folder.path());
    user.exits(1, &["put", "dense", "whole"])?;
    until_each_holds(&cluster, 0).await?;
    user.exits(0, &["put", "sparse", "sparse"])?;
    until_each_holds(&cluster, 3).await
}
