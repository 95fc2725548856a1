//! Nodes that listen on all addresses, as containers do, tell others one at which they are reached.

use anyhow::{Result, ensure};
use kepler_tests::cluster::Cluster;
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

#[tokio::test]
async fn nodes_bound_to_all_addresses_find_out_at_which_they_are_reached_or_say_what_to_set() -> Result<()> {
    let mut cluster = Cluster::start_apart(0, &[]).await?;
    let founder = cluster.prepare()?;
    founder.set("BIND_ADDR", "0.0.0.0");
    founder.start()?;
    // The hosts of these tests know the way to each other, and to nowhere else.
    eventually("it ends", async || founder.exited().is_some()).await?;
    ensure!(founder.exited() == Some(1) && founder.log().contains("ADVERTISE_ADDR"), "{}", founder.log());
    founder.kill();
    let address = cluster.network().address(0).to_string();
    let founder = &mut cluster.nodes[0];
    founder.set("ADVERTISE_ADDR", &address);
    founder.start()?;
    for _ in 0..2 {
        let node = cluster.prepare()?;
        node.set("BIND_ADDR", "0.0.0.0");
        node.start()?;
    }
    cluster.settle().await?;
    let response = cluster.nodes[1].try_put("everywhere", "?durability=all", "three copies").await?;
    ensure!(response.status() == StatusCode::OK, "{}", response.text().await?);

    let lost = cluster.prepare()?;
    lost.set("SEEDS", &format!("{address}:9"));
    lost.start()?;
    let mut said = String::new();
    eventually("who finds nobody says what to look at", async || {
        let Ok(ready) = lost.client().get(format!("{}/readyz", lost.url())).send().await else {
            return false;
        };
        said = ready.text().await.unwrap_or_default();
        said.contains("SEEDS") && said.contains("CLUSTER_KEY")
    })
    .await
    .inspect_err(|_| println!("{said}"))?;
    Ok(())
}
