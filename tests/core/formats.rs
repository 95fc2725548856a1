//! What earlier programs wrote is read, and the latest release works beside the newest program.

mod coded_cluster;
mod races;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, ensure};
use kepler_protocol::{api, level};
use kepler_tests::cluster::{Cluster, client, random_bytes};
use kepler_tests::repository::{latest_release, sh};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

/// The files in each recorded data directory, with their sizes. tests/vectors/README.md says what else is in it.
const RECORDED: [(&str, usize); 5] = [
    ("empty", 0),
    ("folder/small", 100),
    ("folder/\u{fc}ber", 20_000),
    ("large", 300_000),
    ("two chunks", (1 << 20) + 100),
];

/// What `yes NAME | head -c SIZE` prints.
fn content(name: &str, size: usize) -> Vec<u8> {
    format!("{name}\n").into_bytes().into_iter().cycle().take(size).collect()
}

#[tokio::test]
async fn the_data_directories_of_earlier_programs_are_opened_and_served() -> Result<()> {
    let vectors = Path::new(env!("CARGO_MANIFEST_DIR")).join("vectors");
    let mut opened = 0;
    for entry in std::fs::read_dir(vectors)? {
        let archive = entry?.path();
        if archive.file_name().is_none_or(|name| !name.to_string_lossy().starts_with("data-")) {
            continue;
        }
        let mut cluster = Cluster::start(0).await?;
        let node = cluster.prepare()?;
        std::fs::create_dir_all(&node.data)?;
        sh(&format!("tar --no-same-owner -xzf '{}' -C '{}'", archive.display(), node.data.display()))?;
        node.start()?;
        cluster.settle().await?;
        let node = &mut cluster.nodes[0];
        for (name, size) in RECORDED {
            ensure!(node.get(name).await? == content(name, size), "{name} of {}", archive.display());
        }
        let listed = node.list().await?;
        let names: BTreeSet<(&str, usize)> =
            listed.iter().map(|file| (file.name.as_str(), file.conflicts)).collect();
        let files = RECORDED.iter().map(|(name, _)| (*name, 0));
        ensure!(names == files.chain([("conflict", 1)]).collect(), "{names:?} in {}", archive.display());
        ensure!(node.try_get("deleted").await?.status() == StatusCode::NOT_FOUND);

        // It goes on from there, and comes back with both.
        node.put("large", "another").await?;
        node.put("new", random_bytes(1, 100_000)).await?;
        node.terminate().await?;
        node.start()?;
        cluster.settle().await?;
        let node = &cluster.nodes[0];
        ensure!(node.get("large").await? == "another" && node.get("new").await? == random_bytes(1, 100_000));
        ensure!(node.get("two chunks").await? == content("two chunks", (1 << 20) + 100));
        let health: api::Health = node.json("/v1/health").await?;
        ensure!(health.history.is_none(), "an upgraded cluster keeps history without a policy");
        opened += 1;
    }
    ensure!(opened > 0, "no data directory is recorded");
    println!("formats: {opened} recorded data directory served");
    Ok(())
}

/// Writes, reads and deletes through whichever node answers; returns what has to be there at the end.
async fn load(
    urls: Vec<String>,
    stop: Arc<AtomicBool>,
    written: Arc<AtomicUsize>,
) -> Result<BTreeMap<String, usize>> {
    let client = client();
    let mut kept = BTreeMap::new();
    for i in 0.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        // Packed, in files of their own, and in several chunks.
        let size = [500, 5_000, 200_000, 5 << 20][if i % 50 == 0 { 3 } else { i % 3 }];
        let name = format!("load/{i}");
        let mut node = i;
        let mut ask = async |method: reqwest::Method, body: Option<bytes::Bytes>| loop {
            // The node that is being upgraded is away; the next one serves.
            let request =
                client.request(method.clone(), format!("{}/v1/files/{name}", urls[node % urls.len()]));
            node += 1;
            match request.body(body.clone().unwrap_or_default()).send().await {
                Ok(answer) if answer.status().is_success() => match answer.bytes().await {
                    Ok(bytes) => return anyhow::Ok(bytes),
                    Err(_) => continue,
                },
                Ok(answer) if answer.status().is_server_error() => {}
                Ok(answer) => anyhow::bail!("{method} {name}: {} {}", answer.status(), answer.text().await?),
                Err(_) => {}
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        };
        ask(reqwest::Method::PUT, Some(random_bytes(i as u64, size))).await?;
        ensure!(ask(reqwest::Method::GET, None).await? == random_bytes(i as u64, size), "{name} differs");
        if i % 10 == 9 {
            ask(reqwest::Method::DELETE, None).await?;
        } else {
            kept.insert(name, size);
        }
        written.fetch_add(1, Ordering::Relaxed);
    }
    Ok(kept)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "builds the latest release"]
async fn a_cluster_is_upgraded_node_by_node_under_load_and_loses_nothing() -> Result<()> {
    let previous = latest_release()?;
    let mut cluster = Cluster::start(0).await?;
    for _ in 0..3 {
        let node = cluster.prepare()?;
        node.program.clone_from(&previous);
        node.start()?;
    }
    cluster.settle().await?;
    let (stop, written) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicUsize::new(0)));
    let urls = cluster.nodes.iter().map(kepler_tests::cluster::Node::url).collect();
    let worker = tokio::spawn(load(urls, stop.clone(), written.clone()));
    let more = async |what: &str| {
        let before = written.load(Ordering::Relaxed);
        let went_on = async || written.load(Ordering::Relaxed) >= before + 100;
        eventually(what, went_on).await
    };
    more("the previous program serves").await?;
    for index in 0..3 {
        let node = &mut cluster.nodes[index];
        node.terminate().await?;
        more("two of three serve").await?;
        let node = &mut cluster.nodes[index];
        node.program = kepler_tests::cluster::binary("kepler-node");
        node.start()?;
        cluster.settle().await?;
        // Replicas of both releases take part in a move.
        let node = &cluster.nodes[index];
        node.put("from", "moved").await?;
        let request = node.client().post(format!("{}/v1/move", node.url())).header("Kepler-Client", "test");
        request.body(r#"{"from": "from", "to": "to"}"#).send().await?.error_for_status()?;
        let other = &cluster.nodes[2];
        ensure!(
            other.get("to").await? == "moved"
                && other.try_get("from").await?.status() == StatusCode::NOT_FOUND
        );
        node.client().delete(node.file_url("to")).send().await?.error_for_status()?;
        more(&format!("{} of three are upgraded, and all serve", index + 1)).await?;
    }
    let node = &cluster.nodes[0];
    eventually("all understand what is new", async || {
        let found: Result<api::Cluster> = node.json("/v1/cluster").await;
        found.is_ok_and(|cluster| cluster.roster.is_some_and(|roster| roster.level == level::CURRENT))
    })
    .await?;
    stop.store(true, Ordering::Relaxed);
    let kept = worker.await?.inspect_err(|_| cluster.print_logs())?;
    for node in &cluster.nodes {
        for (name, size) in &kept {
            let seed = name.trim_start_matches("load/").parse()?;
            ensure!(node.get(name).await? == random_bytes(seed, *size), "{name} through {}", node.id);
        }
        let listed: BTreeSet<String> = node.list().await?.iter().map(|file| file.name.to_string()).collect();
        ensure!(listed.iter().eq(kept.keys()), "{} lists {} of {}", node.id, listed.len(), kept.len());
    }
    let all = written.load(Ordering::Relaxed);
    println!("formats: three nodes upgraded under load; {all} files written, {} kept, none lost", kept.len());
    Ok(())
}
