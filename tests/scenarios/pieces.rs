//! Files from pieces, folders, and listings that show what others wrote just now.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use kepler_protocol::api::{FolderLine, Receipt, Upload, UploadPart, Uploads};
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_protocol::manifest::Builder;
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::situations::for_member;
use kepler_tests::waits::{PATIENCE, eventually};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use tokio::io::AsyncWriteExt as _;

async fn ask<T: DeserializeOwned>(
    node: &Node,
    method: Method,
    path: &str,
    body: impl Into<reqwest::Body>,
) -> Result<T> {
    let request = node.client().request(method, format!("{}{path}", node.url()));
    let answer = request.header("Kepler-Client", "test").body(body).send().await?;
    let status = answer.status();
    let body = answer.bytes().await?;
    ensure!(status == StatusCode::OK, "{path}: {status} {}", String::from_utf8_lossy(&body));
    Ok(serde_json::from_slice(&body)?)
}

async fn sent(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for node in &cluster.nodes {
        sum += node.metric("kepler_transfer_bytes_total", "direction=\"Out\"").await?;
    }
    Ok(sum)
}

#[tokio::test]
async fn a_patch_of_many_ranges_fetches_their_chunk_once() -> Result<()> {
    const SIZE: usize = 1 << 20;
    let cluster = Cluster::start_with(2, &[("REPLICATION_FACTOR", "1")]).await?;
    let places: Vec<usize> = (1..=50).map(|number| number * 10_000).collect();
    let ranges: Vec<String> = places.iter().map(|at| format!("{at}:1")).collect();
    for (number, node) in cluster.nodes.iter().enumerate() {
        // The same bytes each time, so that one of the two nodes lacks their chunk.
        let (name, mut body) = (format!("file-{number}"), random_bytes(1, SIZE).to_vec());
        node.put(&name, body.clone()).await?;
        let fetched = || node.metric("kepler_transfer_bytes_total", "direction=\"In\",purpose=\"Client\"");
        let before = fetched().await?;
        let path = format!("/v1/files/{name}?at={}", ranges.join(","));
        ask::<Receipt>(node, Method::PATCH, &path, vec![7; places.len()]).await?;
        let moved = fetched().await? - before;
        ensure!(moved < (4 * SIZE) as f64, "{moved} bytes were fetched");
        places.iter().for_each(|at| body[*at] = 7);
        ensure!(node.get(&name).await? == body);
    }
    Ok(())
}

#[tokio::test]
async fn an_append_and_a_write_in_the_middle_send_little_and_give_the_cid_of_one_put() -> Result<()> {
    let cluster = for_member(3).await?;
    let mib = full_or(1024, 20);
    let mut body = random_bytes(1, (mib << 20) - 1_000).to_vec();
    cluster.nodes[0].try_put("large", "?durability=all", body.clone()).await?.error_for_status()?;
    for (node, at) in [(1, None), (2, Some(body.len() / 3))] {
        let more = random_bytes(node as u64 + 1, 4 << 10);
        let before = sent(&cluster).await?;
        let query = at.map(|at| format!("?at={at}")).unwrap_or_default();
        let path = format!("/v1/files/anna/large{query}");
        let receipt: Receipt = ask(&cluster.nodes[node], Method::PATCH, &path, more.clone()).await?;
        let moved = sent(&cluster).await? - before;
        match at {
            None => body.extend_from_slice(&more),
            Some(at) => body[at..at + more.len()].copy_from_slice(&more),
        }
        let whole = cluster.nodes[0].put("whole", body.clone()).await?;
        ensure!(receipt.cid == whole.cid, "{} and not {}", receipt.cid, whole.cid);
        // Two owners are sent a chunk of 4 MiB; the coordinator may have to fetch the old one first.
        ensure!(moved < 13e6, "{moved} bytes moved for {query:?}");
        println!("{mib} MiB, 4 KiB written{query}: {moved} bytes between the nodes");
    }
    ensure!(cluster.nodes[1].get("large").await? == body, "other bytes");
    Ok(())
}

/// The CID that one put of all these bytes would have.
fn cid_of(parts: impl Iterator<Item = Bytes>, chunk_size: usize) -> Result<ChunkId> {
    let mut builder = Builder::default();
    for part in parts {
        for leaf in part.chunks(chunk_size) {
            builder.push(ChunkId::of(Codec::Raw, leaf), leaf.len())?;
        }
    }
    Ok(builder.finish().root)
}

#[tokio::test]
async fn an_upload_goes_on_whichever_node_dies() -> Result<()> {
    let mut cluster = for_member(3).await?;
    // In the small form too, a part has several chunks and every node is killed.
    let (parts, length, kills) = full_or((160, 64 << 20, 9), (4, 8 << 20, 3));
    let part =
        |index: usize| random_bytes(index as u64, if index + 1 == parts { length / 3 } else { length });
    let upload: Upload =
        ask(&cluster.nodes[0], Method::POST, "/v1/uploads", r#"{"name":"anna/a/large"}"#).await?;
    ensure!(length % upload.part_bytes as usize == 0, "{upload:?}");
    let path = format!("/v1/uploads/{}", upload.id);
    for index in 0..parts {
        let node = index % 3;
        let put = format!("{path}/{}", index + 1);
        let stored: UploadPart = ask(&cluster.nodes[node], Method::PUT, &put, part(index)).await?;
        ensure!(stored.size == part(index).len() as u64, "{stored:?}");
        if index < kills {
            cluster.nodes[node].kill();
            cluster.nodes[node].start()?;
            let restarted = &cluster.nodes[node];
            eventually("it is ready again", async || restarted.is_ready().await).await?;
        }
    }
    let there: Upload = ask(&cluster.nodes[1], Method::GET, &path, "").await?;
    ensure!(there.parts.len() == parts, "{} of {parts} parts are there", there.parts.len());
    let complete = format!("{path}/complete");
    let json = format!("{{\"parts\":{parts}}}");
    let (receipt, again) = tokio::try_join!(
        ask::<Receipt>(&cluster.nodes[2], Method::POST, &complete, json.clone()),
        ask::<Receipt>(&cluster.nodes[0], Method::POST, &complete, json.clone())
    )?;
    ensure!(again.version == receipt.version, "{again:?} and not {receipt:?}");
    let expected = cid_of((0..parts).map(part), upload.part_bytes as usize)?;
    ensure!(receipt.cid == expected, "{} and not {expected}", receipt.cid);
    for index in 0..parts {
        let node = &cluster.nodes[(index + 1) % 3];
        let (first, bytes) = (index * length, part(index));
        let range = format!("bytes={first}-{}", first + bytes.len() - 1);
        let read = node.client().get(node.file_url("a/large")).header("Range", range).send().await?;
        ensure!(read.bytes().await? == bytes, "part {index} has other bytes");
    }
    let names = cluster.nodes[0].list().await?;
    ensure!(names.len() == 1, "{names:?}");
    // A client that has lost the answer asks again, whatever has become of the file.
    cluster.nodes[0].put("a/large", "newer").await?;
    let late: Receipt = ask(&cluster.nodes[1], Method::POST, &complete, json).await?;
    ensure!(late.version == receipt.version, "{late:?} and not {receipt:?}");
    ensure!(cluster.nodes[2].get("a/large").await? == "newer", "a newer file was overwritten");
    let mut peak = 0;
    for node in &cluster.nodes {
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid().context("it runs")?))?;
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("its peak")?;
        peak = peak.max(line.trim().trim_end_matches(" kB").parse::<u64>()? / 1024);
    }
    ensure!(peak < 200, "a node used {peak} MiB");
    println!(
        "{parts} parts of {length} bytes through three nodes, {kills} kills after a part: {peak} MiB at most"
    );
    Ok(())
}

#[tokio::test]
async fn a_listing_shows_what_another_node_took_just_now() -> Result<()> {
    let mut cluster = Cluster::start(4).await?;
    let puts = full_or(1_000, 90);
    let frozen = 3;
    let mut slowest = Duration::ZERO;
    for number in 0..puts {
        if number == puts / 3 {
            cluster.nodes[frozen].signal("STOP")?;
        }
        if number == puts / 2 {
            cluster.add()?;
        }
        let name = format!("{number:04}");
        cluster.nodes[0].put(&name, name.clone()).await?;
        let asked = Instant::now();
        let url = format!("{}/v1/files?prefix={name}", cluster.nodes[1].url());
        let listing = cluster.nodes[1].client().get(url).send().await?;
        slowest = slowest.max(asked.elapsed());
        let listing = listing.text().await?;
        ensure!(listing.contains(&format!("\"{name}\"")), "{name} is not in {listing}");
    }
    cluster.nodes[frozen].signal("CONT")?;
    println!(
        "{puts} of {puts} listed at once through another node, one frozen and one joining; the slowest took {slowest:?}"
    );
    Ok(())
}

async fn all(node: &Node, prefix: &str) -> Result<BTreeSet<String>> {
    let names = node.list().await?.into_iter().map(|file| file.name.to_string());
    Ok(names.filter_map(|name| name.strip_prefix(prefix).map(str::to_owned)).collect())
}

#[tokio::test]
async fn a_folder_is_moved_though_its_node_dies_over_it() -> Result<()> {
    let mut cluster = for_member(3).await?;
    let count = full_or(10_000, 600);
    let files: Vec<String> = (0..count).map(|number| format!("{}/{number:05}", number % 7)).collect();
    cluster.nodes[0].put_many(files.iter().map(|file| (format!("old/{file}"), file))).await?;
    let url = format!("{}/v1/folders/move", cluster.nodes[0].url());
    let client = cluster.nodes[0].client();
    let request =
        client.post(url).header("Kepler-Client", "test").body(r#"{"from":"anna/old/","to":"anna/new/"}"#);
    let moving = tokio::spawn(async move { request.send().await?.text().await });
    let first = format!("new/{}", files[0]);
    eventually("the move has begun", async || cluster.nodes[1].get(&first).await.is_ok()).await?;
    cluster.nodes[0].kill();
    let _ = moving.await?;
    // What is written there meanwhile stays what it is.
    let newer = format!("new/{}", files[count - 1]);
    let wrote = cluster.nodes[1].try_put(&newer, "", "newer").await?.status() == StatusCode::OK;
    let expected: BTreeSet<String> = files.iter().cloned().collect();
    let deadline = Instant::now() + PATIENCE;
    loop {
        let (old, new) = (all(&cluster.nodes[1], "old/").await?, all(&cluster.nodes[2], "new/").await?);
        let seen: BTreeSet<String> = old.union(&new).cloned().collect();
        ensure!(seen == expected, "{} of {count} names are somewhere", seen.len());
        if old.len() <= usize::from(wrote) {
            break;
        }
        ensure!(Instant::now() < deadline, "{} names are still at their old place", old.len());
        tokio::time::sleep(Duration::from_millis(900)).await;
    }
    ensure!(!wrote || cluster.nodes[2].get(&newer).await? == "newer", "a newer file was overwritten");
    for file in files.iter().step_by(97) {
        let bytes = cluster.nodes[2].get(&format!("new/{file}")).await?;
        ensure!(bytes == file || bytes == "newer", "{file}: other bytes");
    }
    println!("{count} names moved, their node killed over it");
    Ok(())
}

#[tokio::test]
async fn what_is_written_and_deleted_in_a_folder_on_the_move_stays_so() -> Result<()> {
    let cluster = for_member(3).await?;
    // More than lie between two checkpoints.
    let names: Vec<String> = (0..1_050).map(|number| format!("{number:04}")).collect();
    cluster.nodes[0].put_many(names.iter().map(|name| (format!("old/{name}"), "first"))).await?;
    let url = format!("{}/v1/folders/move", cluster.nodes[0].url());
    let request = cluster.nodes[0].client().post(url).header("Kepler-Client", "test");
    let request = request.body(r#"{"from":"anna/old/","to":"anna/new/"}"#);
    let moving = tokio::spawn(async move { request.send().await?.text().await });
    let (mut deleted, mut written) = (Vec::new(), Vec::new());
    for (number, name) in names.iter().enumerate().skip(100).step_by(13) {
        let (node, old) = (&cluster.nodes[1 + number % 2], format!("old/{name}"));
        if number % 2 == 0 {
            let answer = node.client().delete(node.file_url(&old)).header("Kepler-Client", "test").send();
            if answer.await?.status().is_success() {
                deleted.push(name);
            }
        } else if node.try_put(&old, "", "second").await?.status().is_success() {
            written.push(name);
        }
    }
    let total = moving.await??;
    ensure!(total.contains("total"), "{total}");
    for name in &deleted {
        // A move that raced with the delete may have succeeded too, so the new name may exist.
        let status = cluster.nodes[2].try_get(&format!("old/{name}")).await?.status();
        ensure!(status == StatusCode::NOT_FOUND, "old/{name} is back: {status}");
    }
    for name in &written {
        let there = cluster.nodes[2].get(&format!("old/{name}")).await;
        ensure!(there.is_ok_and(|bytes| bytes == "second"), "old/{name} is lost");
    }
    println!("{} deleted and {} written during the move", deleted.len(), written.len());
    Ok(())
}

#[tokio::test]
async fn folders_are_there_while_empty_and_tell_how_far_they_are() -> Result<()> {
    let cluster = for_member(3).await?;
    let made: Receipt =
        ask(&cluster.nodes[0], Method::POST, "/v1/folders", r#"{"name":"anna/a/b/"}"#).await?;
    ensure!(made.size == 0, "{made:?}");
    cluster.nodes[1].put("a/b/c", "c").await?;
    cluster.nodes[1].put("a/d", "d").await?;
    let lines =
        async |node: &Node, method: Method, path: &str, body: &'static str| -> Result<Vec<FolderLine>> {
            let request = node.client().request(method, format!("{}{path}", node.url()));
            let text = request.header("Kepler-Client", "test").body(body).send().await?.text().await?;
            text.lines().map(|line| serde_json::from_str(line).with_context(|| line.to_owned())).collect()
        };
    let body = r#"{"from":"anna/a/","to":"anna/x/"}"#;
    let copied = lines(&cluster.nodes[2], Method::POST, "/v1/folders/copy", body).await?;
    ensure!(copied.last() == Some(&FolderLine::Total { done: 3, failed: 0 }), "{copied:?}");
    cluster.nodes[0].put("x/d", "other").await?;
    let moved = lines(&cluster.nodes[1], Method::POST, "/v1/folders/move", body).await?;
    ensure!(moved.last() == Some(&FolderLine::Total { done: 2, failed: 1 }), "{moved:?}");
    ensure!(cluster.nodes[2].get("x/d").await? == "other", "it was overwritten");
    let deleted = lines(&cluster.nodes[0], Method::DELETE, "/v1/folders/anna/x/", "").await?;
    ensure!(deleted.last() == Some(&FolderLine::Total { done: 3, failed: 0 }), "{deleted:?}");
    let left = all(&cluster.nodes[1], "").await?;
    ensure!(left == BTreeSet::from(["a/d".to_owned()]), "{left:?}");
    Ok(())
}

#[tokio::test]
async fn a_write_whose_client_leaves_is_finished_all_the_same() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    // A frozen owner is waited for a little: the client is gone by then.
    cluster.nodes[2].signal("STOP")?;
    let address = cluster.nodes[0].url().replace("http://", "");
    for number in 0..10 {
        let mut client = tokio::net::TcpStream::connect(&address).await?;
        let head = format!(
            "PUT /v1/files/left/{number} HTTP/1.1\r\nHost: {address}\r\nContent-Length: 5\r\n\r\nwhole"
        );
        client.write_all(head.as_bytes()).await?;
        eventually("the node has read the body", async || {
            let received = cluster.nodes[0].metric("kepler_http_received_bytes", "").await;
            received.is_ok_and(|bytes| bytes >= f64::from(5 * (number + 1)))
        })
        .await?;
        drop(client);
    }
    let other = &cluster.nodes[1];
    eventually("all ten are there", async || other.list().await.is_ok_and(|files| files.len() == 10)).await?;
    cluster.nodes[2].signal("CONT")?;
    ensure!(other.get("left/9").await? == "whole");
    println!("10 writes finished after their clients had gone");
    Ok(())
}

#[tokio::test]
async fn more_uploads_than_a_page_holds_are_all_found_again() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let count = 1_100;
    let numbers: Vec<usize> = (0..count).collect();
    for batch in numbers.chunks(32) {
        let beginning = batch.iter().map(async |number| {
            let body = format!("{{\"name\":\"{number}\"}}");
            ask::<Upload>(&cluster.nodes[0], Method::POST, "/v1/uploads", body).await
        });
        futures::future::try_join_all(beginning).await?;
    }
    let there: Uploads = ask(&cluster.nodes[0], Method::GET, "/v1/uploads", "").await?;
    let names: BTreeSet<String> = there.uploads.iter().map(|upload| upload.name.to_string()).collect();
    ensure!(names.len() == count, "{} of {count} uploads are listed", names.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn an_append_without_a_condition_is_refused_or_loses_nothing() -> Result<()> {
    let cluster = for_member(3).await?;
    let http = cluster.nodes[0].client();
    let mut kept = 1;
    let url = |node: usize| cluster.nodes[node].file_url("log");
    http.put(url(0)).body("0").send().await?.error_for_status()?;
    for _ in 0..30 {
        let append = |node: usize| http.patch(url(node)).body("1").send();
        let (one, two, three) = tokio::try_join!(append(0), append(1), append(2))?;
        let done = [one, two, three].iter().filter(|answer| answer.status().is_success()).count();
        kept += done;
        let there = http.get(url(1)).send().await?.text().await?.len();
        ensure!(there >= kept, "{there} bytes are there of {kept} that were acknowledged");
        // What was refused as unknown may have been done.
        kept = there;
    }
    ensure!(kept > 30, "{kept}: hardly anybody was let");
    Ok(())
}
