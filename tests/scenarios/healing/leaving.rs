//! A node is decommissioned.

use std::collections::BTreeSet;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api;
use kepler_protocol::chunk::ChunkId;
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes, scaled};
use kepler_tests::command::kepler;
use kepler_tests::disk::wipe;
use kepler_tests::files::{MIB, file_size, read_all, write};
use kepler_tests::load::Load;
use kepler_tests::placement::{exactly_placed, holders, pause_repair, sent_in_background};
use kepler_tests::settings::with;
use kepler_tests::waits::{PROBES, eventually, try_eventually, until_counted, until_exited};
use reqwest::StatusCode;

#[tokio::test]
async fn a_leaving_node_ends_only_when_everything_has_its_copies_elsewhere() -> Result<()> {
    // In both forms the node drains for over four seconds, so that it crashes in the middle.
    let (count, size, cap) = full_or((120, MIB, "20"), (48, MIB / 4, "2"));
    let settings = with(&[("REBALANCE_BANDWIDTH_MBPS", cap), ("REPAIR_DELAY_SECS", "20")]);
    let mut cluster = Cluster::start_with(4, &settings).await?;
    let files = write(&cluster, "leave", count, size).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    exactly_placed(&cluster, 4, &chunks).await?;
    let held = holders(&cluster).values().filter(|nodes| nodes.contains("node-d")).count();
    let sent_before = sent_in_background(&cluster).await?;
    let load = Load::start(&cluster, &files, "meanwhile");
    load.leave_out(&cluster.nodes[3]);

    let url = format!("{}/v1/cluster/leave", cluster.nodes[3].url());
    let response = cluster.nodes[3].client().post(url).header("Kepler-Client", "test").send().await?;
    ensure!(response.status() == 202, "{} {}", response.status(), response.text().await?);
    // A crash on the way out only delays it: it goes on to leave after its next start.
    eventually("the drain is under way", async || {
        sent_in_background(&cluster).await.is_ok_and(|sent| sent >= sent_before + (2 * size) as f64)
    })
    .await?;
    let half = holders(&cluster).values().filter(|nodes| nodes.contains("node-d")).count();
    cluster.nodes[3].kill();
    cluster.nodes[3].start()?;
    let started = Instant::now();
    let mut least = usize::MAX;
    try_eventually("the node has left", async || {
        let holders = holders(&cluster);
        let copies = |chunk: &ChunkId| holders.get(chunk).map_or(0, BTreeSet::len);
        // While its process runs its copies count; from its end on those of the others alone.
        least = chunks.iter().map(copies).min().unwrap_or(0).min(least);
        ensure!(least >= 3, "a chunk had {least} copies, {:?} after the farewell began", started.elapsed());
        Ok(cluster.nodes[3].exited().is_some())
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    let took = started.elapsed();
    let code = cluster.nodes[3].exited();
    ensure!(code == Some(0), "it ended with {code:?}: {}", cluster.nodes[3].log());
    cluster.nodes[3].kill();
    let (_, copies) = exactly_placed(&cluster, 3, &chunks).await?;
    let roster: api::Cluster = cluster.nodes[0].json("/v1/cluster").await?;
    let members = roster.roster.map_or(0, |roster| roster.members.len());
    let outcome = load.finish().await?;
    ensure!(outcome.failed.is_empty(), "{} failed, such as {}", outcome.failed.len(), outcome.failed[0]);
    ensure!(outcome.unavailable == 0, "{} answers of 503", outcome.unavailable);
    let read = read_all(&cluster, &files).await? + outcome.read_back(&cluster).await?;
    println!(
        "farewell: {held} of {} chunks drained in {took:?} ({half} still held at a crash in between), never fewer than {least} copies of anything; roster of {members}; {copies} copies hashed; {} reads and {} writes meanwhile, none failed; {read} reads afterwards",
        chunks.len(),
        outcome.reads,
        outcome.writes,
    );
    Ok(())
}

async fn leave(node: &Node, query: &str) -> Result<(StatusCode, String)> {
    let url = format!("{}/v1/cluster/leave{query}", node.url());
    let response = node.client().post(url).header("Kepler-Client", "test").send().await?;
    Ok((response.status(), response.text().await?))
}

#[tokio::test]
async fn a_node_that_left_comes_back_under_its_id_on_an_empty_disk_and_on_its_old_one() -> Result<()> {
    let mut cluster = Cluster::start_with(4, &with(&[])).await?;
    let files = write(&cluster, "back", 8, file_size()).await?;
    let chunks: BTreeSet<ChunkId> = files.iter().map(|file| file.chunk).collect();
    for blank in [true, false, true].into_iter().take(scaled(3)) {
        let (status, text) = leave(&cluster.nodes[3], "").await?;
        ensure!(status == StatusCode::ACCEPTED, "{status} {text}");
        // The node stays until its promises to keep copies have expired.
        until_exited(&mut cluster.nodes[3]).await?;
        cluster.nodes[3].kill();
        if blank {
            wipe(&cluster.nodes[3].data)?;
        }
        cluster.nodes[3].start()?;
        cluster.settle().await.with_context(|| format!("it is to come back, blank: {blank}"))?;
        exactly_placed(&cluster, 4, &chunks).await?;
    }
    read_all(&cluster, &files).await?;
    Ok(())
}

#[tokio::test]
async fn a_leave_that_takes_a_copy_of_everything_along_has_to_be_confirmed_and_is_told() -> Result<()> {
    let mut cluster = Cluster::start_with(4, &with(&[])).await?;
    let files = write(&cluster, "fewer", 4, file_size()).await?;
    // The leave is cancelled before it is decided which node stays. Both requests are still answered.
    pause_repair(&cluster.nodes[3]).await?;
    let called_off = async {
        let is_leaving = async || cluster.nodes[3].sees("node-d").await == Some(api::Status::Leaving);
        eventually("the leave has begun", is_leaving).await?;
        leave(&cluster.nodes[3], "?cancel=1").await
    };
    let both = tokio::try_join!(leave(&cluster.nodes[3], ""), called_off)?;
    ensure!((both.0.0, both.1.0) == (StatusCode::ACCEPTED, StatusCode::ACCEPTED), "{both:?}");
    ensure!(kepler(&cluster.nodes[3], &["repair", "--resume"]).await?.status.success());
    cluster.settle().await?;
    // Of two that are told at the same moment one may go.
    let told = tokio::try_join!(leave(&cluster.nodes[2], ""), leave(&cluster.nodes[3], ""))?;
    let (goes, stays) = match (told.0.0, told.1.0) {
        (StatusCode::CONFLICT, StatusCode::ACCEPTED) => (3, 2),
        (StatusCode::ACCEPTED, StatusCode::CONFLICT) => (2, 3),
        _ => anyhow::bail!("{told:?}"),
    };
    eventually("it has left", async || cluster.nodes[goes].exited().is_some()).await?;
    cluster.nodes[goes].kill();
    let id = cluster.nodes[stays].id.clone();
    let alive = async || cluster.nodes[0].sees(&id).await == Some(api::Status::Alive);
    eventually("the other stays", alive).await?;
    let (status, text) = leave(&cluster.nodes[stays], "").await?;
    ensure!(status == StatusCode::CONFLICT, "{status} {text}");
    ensure!(text.contains("2 copies") && text.contains("fewer_copies=1"), "{text}");
    ensure!(cluster.nodes[0].sees(&id).await == Some(api::Status::Alive), "it leaves all the same");
    let (status, text) = leave(&cluster.nodes[stays], "?fewer_copies=1").await?;
    ensure!(status == StatusCode::ACCEPTED, "{status} {text}");
    let mut told = Vec::new();
    eventually("health tells it, from the first moment on", async || {
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        told = health.map(|health| health.reasons).unwrap_or_default();
        told.iter().any(|reason| reason.contains("2 copies") || reason.contains("2 members for 3 copies"))
    })
    .await
    .with_context(|| format!("{told:?}"))?;
    until_exited(&mut cluster.nodes[stays]).await?;
    cluster.nodes[stays].kill();
    read_all(&cluster, &files).await?;
    Ok(())
}

#[tokio::test]
async fn the_only_one_that_stays_takes_writes_while_the_others_leave() -> Result<()> {
    let mut cluster = Cluster::start_with(3, &with(&[])).await?;
    // The node that stays lacks chunks, and the others cannot finish their leaves.
    for node in &cluster.nodes[..2] {
        pause_repair(node).await?;
    }
    cluster.nodes[2].kill();
    for number in 0..full_or(40, 6) {
        cluster.nodes[1].put(&format!("before/{number}"), random_bytes(number, file_size())).await?;
    }
    wipe(&cluster.nodes[2].data)?;
    cluster.nodes[2].start()?;
    cluster.settle().await?;
    for leaving in [0, 1] {
        let (status, text) = leave(&cluster.nodes[leaving], "?fewer_copies=1").await?;
        ensure!(status == StatusCode::ACCEPTED, "{status} {text}");
    }
    let mut seen = Vec::new();
    eventually("it sees both leave", async || {
        seen = vec![cluster.nodes[2].sees("node-a").await, cluster.nodes[2].sees("node-b").await];
        seen == [Some(api::Status::Leaving); 2]
    })
    .await
    .with_context(|| format!("{seen:?}"))?;
    for written in 0..20 {
        ensure!(cluster.nodes[..2].iter_mut().all(|node| node.exited().is_none()), "they left too soon");
        let name = format!("meanwhile/{written}");
        let response = cluster.nodes[2].try_put(&name, "", random_bytes(written, 2_000)).await?;
        ensure!(response.status() == StatusCode::OK, "{}", response.text().await?);
        until_counted(&cluster.nodes[2], PROBES, 1).await?;
    }
    Ok(())
}
