//! Seed names that do not resolve, and `BIND_ADDR=::`.

use std::net::TcpListener;

use anyhow::{Result, ensure};
use kepler_tests::cluster::{API_TOKEN, CLUSTER_KEY, Cluster};
use reqwest::StatusCode;

#[tokio::test]
async fn a_member_rejoins_from_its_peer_table_when_no_seed_resolves() -> Result<()> {
    // These hosts have no route to a name server, so no query leaves the machine.
    let mut cluster = Cluster::start_apart(2, &[]).await?;
    let member = &mut cluster.nodes[1];
    member.terminate().await?;
    member.set("SEEDS", "stopped-container.invalid:4000");
    member.start()?;
    cluster.settle().await?;
    ensure!(cluster.nodes[1].log().contains("stopped-container.invalid"), "the name is logged");
    Ok(())
}

#[tokio::test]
async fn nodes_bound_to_all_ipv6_addresses_take_ipv4_on_every_port() -> Result<()> {
    ensure!(TcpListener::bind("[::]:0").is_ok(), "{}", kepler_tests::not_here("IPv6"));
    let settings = [
        ("BIND_ADDR", "::"),
        ("ADVERTISE_ADDR", "127.0.0.1"),
        ("CLUSTER_KEY", CLUSTER_KEY),
        ("API_TOKEN", API_TOKEN),
    ];
    let cluster = Cluster::start_with(2, &settings).await?;
    let response = cluster.nodes[1].try_put("both", "?durability=all", "two copies").await?;
    ensure!(response.status() == StatusCode::OK, "{}", response.text().await?);
    Ok(())
}
