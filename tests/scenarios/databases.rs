//! Databases that are lost, damaged or restored from an older copy.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use kepler_tests::cluster::{Cluster, full_or, random_bytes, scaled};
use kepler_tests::waits::{eventually, try_eventually};

const FILES: [&str; 3] = ["kepler.db", "kepler.db-wal", "kepler.db-shm"];

fn copy(from: &Path, to: &Path) -> Result<()> {
    std::fs::create_dir_all(to)?;
    for name in FILES {
        let (from, to) = (from.join(name), to.join(name));
        if from.exists() {
            std::fs::copy(&from, &to).with_context(|| format!("copy {}", from.display()))?;
        } else {
            let _ = std::fs::remove_file(to);
        }
    }
    Ok(())
}

/// Writes through every node in turn; returns names, contents and version tokens.
async fn write(cluster: &Cluster, round: &str, count: usize) -> Result<Vec<(String, u64, String)>> {
    let mut written = Vec::new();
    for i in 0..count {
        let seed = (round.len() * 10_000 + i) as u64;
        let name = format!("{round}/{i}");
        let receipt = cluster.nodes[i % cluster.nodes.len()].put(&name, random_bytes(seed, 1000)).await?;
        written.push((name, seed, receipt.version));
    }
    Ok(written)
}

async fn check(cluster: &Cluster, written: &[(String, u64, String)]) -> Result<()> {
    for (name, seed, version) in written {
        for node in &cluster.nodes {
            let response = node.try_get(name).await?;
            let etag = response.headers().get("etag").map(|v| v.to_str().unwrap_or_default().to_owned());
            ensure!(response.status() == 200, "{name} through {}: {}", node.id, response.status());
            ensure!(
                etag.as_deref() == Some(&format!("\"{version}\"")),
                "{name} through {}: {etag:?}",
                node.id
            );
            ensure!(response.bytes().await? == random_bytes(*seed, 1000), "{name} through {}", node.id);
        }
    }
    let tokens: BTreeSet<&String> = written.iter().map(|(_, _, version)| version).collect();
    ensure!(tokens.len() == written.len(), "a version token was used twice");
    Ok(())
}

/// Where it is not noted, chunks that are found without their database are never collected.
#[tokio::test]
async fn of_which_cluster_its_chunks_are_is_noted_before_a_node_has_any() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    cluster.nodes[0].put("file", random_bytes(1, 1000)).await?;
    let mut noted = BTreeSet::new();
    for node in &cluster.nodes {
        let path = node.data.join("cluster");
        noted.insert(std::fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?);
    }
    ensure!(noted.len() == 1 && !noted.contains("unknown\n"), "{noted:?}");
    Ok(())
}

#[tokio::test]
async fn a_lost_a_damaged_and_an_old_database_lose_no_acknowledged_version() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let count = full_or(300, 12);
    let mut written = write(&cluster, "first", count).await?;

    // One database is deleted.
    cluster.nodes[0].kill();
    for name in FILES {
        let _ = std::fs::remove_file(cluster.nodes[0].data.join(name));
    }
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    check(&cluster, &written).await.inspect_err(|_| cluster.print_logs())?;
    written.extend(write(&cluster, "second!", count).await?);

    // One is overwritten with noise.
    cluster.nodes[1].kill();
    let path = cluster.nodes[1].data.join("kepler.db");
    std::fs::write(&path, random_bytes(1, 100_000))?;
    cluster.nodes[1].start()?;
    cluster.settle().await?;
    check(&cluster, &written).await.inspect_err(|_| cluster.print_logs())?;

    // One is restored from a copy that is older than what the node has promised since.
    cluster.nodes[2].terminate().await?;
    let backup = cluster.nodes[2].data.with_extension("backup");
    copy(&cluster.nodes[2].data, &backup)?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    written.extend(write(&cluster, "third!!!", count).await?);
    cluster.nodes[2].kill();
    copy(&backup, &cluster.nodes[2].data)?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    check(&cluster, &written).await.inspect_err(|_| cluster.print_logs())?;
    written.extend(write(&cluster, "fourth!!!!", count).await?);
    check(&cluster, &written).await?;

    eventually("all nodes list the same names", async || {
        let mut listings = Vec::new();
        for node in &cluster.nodes {
            listings.push(node.list().await.unwrap_or_default());
        }
        listings[0].len() == written.len() && listings.iter().all(|l| *l == listings[0])
    })
    .await?;
    println!(
        "databases: one lost, one damaged, one restored from an older copy; {} versions all there through 3 nodes, no token twice",
        written.len()
    );
    Ok(())
}

/// A power cut and cheap disks: no node's database is whole, and none can learn from the others what all have lost.
#[tokio::test]
async fn a_damaged_page_in_every_database_at_once_loses_nothing() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    let written = write(&cluster, "small", scaled(300)).await?;
    for node in &mut cluster.nodes {
        node.terminate().await?;
    }
    // Each has another one: what lies on the same page everywhere is lost.
    for (node, (name, seed, _)) in cluster.nodes.iter().zip(written.iter().step_by(written.len() / 3)) {
        let path = node.data.join("kepler.db");
        let mut bytes = std::fs::read(&path)?;
        let content = &random_bytes(*seed, 1000)[..64];
        // The last one is in use: what was moved to another page is not erased.
        let at = bytes.windows(64).rposition(|window| window == content);
        let page = at.with_context(|| format!("{name} is not in {}", path.display()))? / 4096;
        bytes[page * 4096..][..4096].fill(0xa5);
        std::fs::write(&path, bytes)?;
    }
    for node in &mut cluster.nodes {
        node.start()?;
    }
    let mut stopped = 0;
    let mut checked = Ok(());
    let waiting = try_eventually("every version is readable", async || {
        // Who finds the damage stops, and whatever looks after it starts it again.
        for node in &mut cluster.nodes {
            if node.exited().is_some() {
                stopped += 1;
                node.kill();
                node.start()?;
            }
        }
        checked = check(&cluster, &written).await;
        Ok(checked.is_ok())
    });
    waiting.await.inspect_err(|_| cluster.print_logs()).with_context(|| format!("{checked:?}"))?;
    println!(
        "databases: a page of each was damaged, {stopped} were replaced; {} versions are there",
        written.len()
    );
    ensure!(stopped > 0, "nobody noticed");
    Ok(())
}
