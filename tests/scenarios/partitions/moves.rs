//! Copies and moves through a node that is cut off, or was until a moment ago: they act on what a majority knows, or not
//! at all.

use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};
use kepler_tests::cluster::{Cluster, Node, is_full};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

use super::one_cluster;

/// Names of each round.
const NAMES: usize = 8;

/// What was asked of one name.
struct Asked {
    moved: bool,
    fast: bool,
    from: String,
    to: String,
    status: StatusCode,
    text: String,
    took: Duration,
}

async fn ask(node: &Node, round: usize, i: usize, durability: &str, after: Duration) -> Result<Asked> {
    tokio::time::sleep(after).await;
    let (moved, from, to) = (i % 2 == 1, format!("from/{round}/{i}"), format!("to/{round}/{i}"));
    let body = serde_json::json!({"from": from, "to": to, "durability": durability});
    let url = format!("{}/v1/{}", node.url(), if moved { "move" } else { "copy" });
    let started = Instant::now();
    let request = node.client().post(url).header("Kepler-Client", "test").body(body.to_string());
    let answer = request.send().await?;
    let status = answer.status();
    let (fast, text) = (durability == "fast", answer.text().await?);
    Ok(Asked { moved, fast, from, to, status, text, took: started.elapsed() })
}

/// Why an answer is wrong: the file had been written anew before it was asked for.
async fn wrong(cluster: &Cluster, asked: &Asked) -> Result<Option<String>> {
    let Asked { moved, fast, from, to, status, text, .. } = asked;
    let verb = if *moved { "move" } else { "copy" };
    match *status {
        StatusCode::OK => {}
        StatusCode::SERVICE_UNAVAILABLE => return Ok(None),
        _ => return Ok(Some(format!("{verb} of {from}, which is there: {status} {text}"))),
    }
    for node in &cluster.nodes {
        if *fast {
            eventually("a fast copy is seen everywhere", async || {
                let is_there = async |name| match node.try_get(name).await {
                    Ok(answer) => Some(answer.status() != StatusCode::NOT_FOUND),
                    Err(_) => None,
                };
                is_there(to).await == Some(true) && (!moved || is_there(from).await == Some(false))
            })
            .await?;
        }
        let copied = node.get(to).await?;
        if copied != "new" {
            return Ok(Some(format!("{verb} of {from} gave {copied:?} through {}", node.id)));
        }
        let old = node.try_get(from).await?.status();
        if *moved && old != StatusCode::NOT_FOUND {
            return Ok(Some(format!("{from} was moved and is still there through {}: {old}", node.id)));
        }
    }
    Ok(None)
}

#[tokio::test]
async fn partitions_have_nothing_copied_or_moved_that_was_replaced_before() -> Result<()> {
    let cluster = Cluster::start_apart(3, &[]).await?;
    let (mut done, mut refused, mut slowest, mut mistakes) = (0, 0, Duration::ZERO, Vec::new());
    let mut random = fastrand::Rng::with_seed(4);
    for round in 0..60 {
        // The small form ends once it has seen both outcomes.
        if !is_full() && round >= 3 && done > 0 && refused > 0 {
            break;
        }
        let alone = random.usize(0..3);
        let others: Vec<usize> = (0..3).filter(|node| *node != alone).collect();
        for i in 0..NAMES {
            cluster.nodes[i % 3].put(&format!("from/{round}/{i}"), "old").await?;
        }
        cluster.network().split(&[&[alone], &others])?;
        for i in 0..NAMES {
            let node = &cluster.nodes[others[i % 2]];
            if i % 4 >= 2 {
                let deleted =
                    node.client().delete(node.file_url(&format!("from/{round}/{i}"))).send().await?;
                ensure!(deleted.status() == StatusCode::NO_CONTENT, "{}", deleted.text().await?);
            }
            node.put(&format!("from/{round}/{i}"), "new").await?;
        }
        // Some are asked while it is alone, some as it comes back.
        let heals = Duration::from_millis(random.u64(0..6_000));
        let asking = (0..NAMES).map(|i| {
            let durability = if random.bool() { "fast" } else { "quorum" };
            let after = Duration::from_millis(random.u64(0..=heals.as_millis() as u64));
            ask(&cluster.nodes[alone], round, i, durability, after)
        });
        let asking = futures::future::try_join_all(asking.collect::<Vec<_>>());
        let healing = async {
            tokio::time::sleep(heals).await;
            cluster.network().heal()
        };
        let (asked, healed) = futures::join!(asking, healing);
        healed?;
        one_cluster(&cluster).await?;
        for asked in asked? {
            mistakes.extend(wrong(&cluster, &asked).await?);
            if asked.status == StatusCode::OK {
                done += 1;
            } else {
                refused += 1;
                slowest = slowest.max(asked.took);
            }
        }
    }
    if let Some(first) = mistakes.first() {
        bail!(
            "{} of {} copies and moves went wrong: {first}; {:?}",
            mistakes.len(),
            done + refused,
            mistakes.last()
        );
    }
    println!("{done} copies and moves done by what a majority knew, {refused} refused within {slowest:?}");
    ensure!(done > 0 && refused > 0, "the times are all alike");
    Ok(())
}
