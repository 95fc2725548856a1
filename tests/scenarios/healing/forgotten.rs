//! A member is cut off in the middle of its uploads, is given up, and comes back with them.

use std::cell::Cell;

use anyhow::{Context as _, Result, ensure};
use futures::future::try_join_all;
use kepler_protocol::api::{Health, HealthStatus, Stat};
use kepler_tests::cluster::{Cluster, Node, full_or, random_bytes};
use kepler_tests::files::file_size;
use kepler_tests::placement::holders;
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

use super::until_forgotten;

/// How many names are written all the time.
fn names() -> u64 {
    full_or(60, 21)
}

/// In a row of the database, in a file, and below a manifest.
const SIZES: [usize; 3] = [2_000, 100_000, (1 << 20) + 100_000];

fn body(name: u64, round: u64) -> bytes::Bytes {
    // Bytes cost most, so the small form has only two names of the largest size.
    let sizes = if name < full_or(names(), 6) { 3 } else { 2 };
    random_bytes((name << 32) + round, SIZES[(name % sizes) as usize])
}

/// Writes one name again and again until that fails; the round that did.
async fn write_until_cut(node: &Node, name: u64, acknowledged: &Cell<u64>) -> Result<u64> {
    for round in 0.. {
        let response = node.try_put(&format!("cut/{name}"), "", body(name, round)).await?;
        match response.status() {
            StatusCode::OK => acknowledged.set(acknowledged.get() + 1),
            StatusCode::SERVICE_UNAVAILABLE => return Ok(round),
            status => anyhow::bail!("cut/{name}: {status} {}", response.text().await?),
        }
    }
    anyhow::bail!("it was never cut")
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_member_given_up_brings_back_has_its_bytes_and_hides_nothing() -> Result<()> {
    // Three copies among five: who takes an upload often keeps none.
    let cluster = Cluster::start_apart(5, &with(&[("GC_GRACE_SECS", "2")])).await?;
    let (alone, others) = (&cluster.nodes[4], [0, 1, 2, 3]);
    let acknowledged = Cell::new(0);
    let cutting = async {
        eventually("uploads are under way", async || acknowledged.get() >= names() / 4).await?;
        cluster.network().split(&[&[4], &others])
    };
    let (cut, ()) = futures::try_join!(
        try_join_all((0..names()).map(|name| write_until_cut(alone, name, &acknowledged))),
        cutting
    )?;
    let forget = format!("{}/v1/cluster/forget/node-e", cluster.nodes[0].url());
    let mut said = None;
    eventually("who is cut off is given up", async || {
        let asked = cluster.nodes[0].client().post(&forget).header("Kepler-Client", "test").send().await;
        said = asked.ok().map(|answer| answer.status());
        said.is_some_and(|status| status.is_success())
    })
    .await
    .with_context(|| format!("{said:?}"))?;
    until_forgotten(&cluster.nodes[0], alone).await?;
    // Once later garbage is gone, collection has had its chance at the chunks of the interrupted uploads.
    for seed in 0..2 {
        let node = &cluster.nodes[0];
        let garbage = node.put("garbage", random_bytes(seed, file_size())).await?.cid;
        node.client().delete(node.file_url("garbage")).send().await?.error_for_status()?;
        eventually("the garbage is collected", async || !holders(&cluster).contains_key(&garbage)).await?;
    }
    for name in 0..names() {
        cluster.nodes[others[(name % 4) as usize]]
            .put(&format!("cut/{name}"), body(name, u64::from(u32::MAX)))
            .await?;
    }
    cluster.network().heal()?;
    cluster.settle().await?;
    let mut last = None;
    eventually("health is ok", async || {
        last = alone.json::<Health>("/v1/health").await.ok();
        last.as_ref().is_some_and(|health| health.status == HealthStatus::Ok)
    })
    .await
    .with_context(|| format!("{last:#?}"))?;
    let mut returned = 0;
    let asked = &cluster.nodes[0];
    for (name, round) in (0..names()).zip(cut) {
        let [brought, written] = [body(name, round), body(name, u64::from(u32::MAX))];
        for node in &cluster.nodes {
            let read = node.get(&format!("cut/{name}")).await?;
            ensure!(read == brought || read == written, "cut/{name} through {} is neither version", node.id);
            returned += usize::from(read == brought);
        }
        // What came back stands beside what was acknowledged meanwhile, and hides nothing.
        let stat: Stat = asked.json(&format!("/v1/stat/cut/{name}")).await?;
        let mut found = false;
        for version in &stat.versions {
            found |= asked.get(&format!("cut/{name}?version={}", version.version)).await? == written;
        }
        ensure!(found, "what was acknowledged of cut/{name} is none of its {} versions", stat.versions.len());
    }
    println!("{returned} of {} reads gave what came back with a member that had been given up", names() * 5);
    Ok(())
}
