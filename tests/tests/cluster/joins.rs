//! Nodes join while clients read and write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, client, full_or, random_bytes};
use reqwest::StatusCode;

#[tokio::test]
async fn five_nodes_join_one_after_another_under_reads_and_writes() -> Result<()> {
    let mut cluster = Cluster::start(1).await?;
    let target = full_or(1000, 40);
    let stop = Arc::new(AtomicBool::new(false));
    let urls = Arc::new(std::sync::Mutex::new(vec![cluster.nodes[0].url()]));
    let worker = {
        let stop = stop.clone();
        let urls = urls.clone();
        tokio::spawn(async move {
            let client = client();
            let mut failed_writes = Vec::new();
            let mut i = 0;
            while !stop.load(Ordering::Relaxed) || i < target {
                let urls = urls.lock().expect("no panic").clone();
                let name = format!("joining/{i}");
                let body = random_bytes(i as u64, 2000);
                let asked = Instant::now();
                let put = client.put(format!("{}/v1/files/{name}", urls[i % urls.len()])).body(body.clone());
                let response = put.send().await?;
                if response.status() == StatusCode::OK {
                    let reader = &urls[(i + 1) % urls.len()];
                    let read = client.get(format!("{reader}/v1/files/{name}")).send().await?;
                    ensure!(
                        read.status() == StatusCode::OK,
                        "{name} through {reader}: {} {}",
                        read.status(),
                        read.text().await?
                    );
                    ensure!(read.bytes().await? == body, "{name} differs");
                } else {
                    let (status, took) = (response.status(), asked.elapsed());
                    failed_writes.push(format!("{name} after {took:?}: {status} {}", response.text().await?));
                }
                i += 1;
                tokio::time::sleep(Duration::from_millis(full_or(0, 100))).await;
            }
            anyhow::Ok((i, failed_writes))
        })
    };
    for _ in 0..5 {
        cluster.add()?;
        cluster.settle().await?;
        let url = cluster.nodes.last().expect("just added").url();
        urls.lock().expect("no panic").push(url);
    }
    stop.store(true, Ordering::Relaxed);
    let (writes, failed) = worker.await?.inspect_err(|_| cluster.print_logs())?;
    if !failed.is_empty() {
        cluster.print_logs();
    }
    ensure!(failed.is_empty(), "{} failed writes, such as {}", failed.len(), failed[0]);
    for i in 0..writes {
        for node in &cluster.nodes {
            let body = node.get(&format!("joining/{i}")).await?;
            ensure!(body == random_bytes(i as u64, 2000), "joining/{i} through {}", node.id);
        }
    }
    println!(
        "joins: one node became six under {writes} writes and as many reads through all of them; none failed; \
         {} reads afterwards",
        writes * cluster.nodes.len()
    );
    Ok(())
}

#[tokio::test]
async fn nodes_that_restart_right_after_a_join_still_know_the_absent_member() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.nodes[0].try_put("from", "?durability=all", "text").await?.error_for_status()?;
    for node in cluster.nodes.iter_mut().rev() {
        node.terminate().await?;
    }
    cluster.nodes[1].start()?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    // A move is refused unless the level of every member is known.
    let node = &cluster.nodes[1];
    let request = node.client().post(format!("{}/v1/move", node.url())).header("Kepler-Client", "test");
    request.body(r#"{"from": "from", "to": "to"}"#).send().await?.error_for_status()?;
    ensure!(cluster.nodes[2].get("to").await? == "text");
    Ok(())
}
