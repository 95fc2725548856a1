//! Members that accept no incoming connections, and members whose address changes while they run.

use std::time::Duration;

use anyhow::{Result, ensure};
use kepler_protocol::api::{self, LinkPath};
use kepler_tests::cluster::{Cluster, Node, eventually, random_bytes};
use kepler_tests::network::Traffic;
use reqwest::StatusCode;

const PATIENCE: Duration = Duration::from_secs(90);

/// The first node is reachable; the other two are behind firewalls, which let them `punch` through or not.
async fn three_homes(punch: bool) -> Result<Cluster> {
    let mut cluster = Cluster::start_apart(1, &[]).await?;
    for host in 1..3 {
        cluster.prepare()?.set("USE_RELAY", "always");
        cluster.network().firewall(host)?;
    }
    cluster.network().cut_both(1, 2, if punch { Traffic::Udp } else { Traffic::All })?;
    cluster.nodes[1..].iter_mut().try_for_each(Node::start)?;
    cluster.settle().await?;
    Ok(cluster)
}

async fn member(at: &Node, id: &str) -> Option<api::MemberInfo> {
    let cluster: api::Cluster = at.json("/v1/cluster").await.ok()?;
    cluster.members.into_iter().find(|member| member.id.as_str() == id)
}

/// Waits until a write through one node reaches every member, and reads it through another.
async fn writes_everywhere(cluster: &Cluster, through: usize, reader: usize, seed: u64) -> Result<()> {
    let (name, bytes) = (format!("file-{seed}"), random_bytes(seed, 1 << 20));
    eventually("a write reaches all members", PATIENCE, async || {
        let response = cluster.nodes[through].try_put(&name, "?durability=all", bytes.clone()).await;
        response.is_ok_and(|response| response.status() == StatusCode::OK)
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    ensure!(cluster.nodes[reader].get(&name).await? == bytes);
    Ok(())
}

#[tokio::test]
async fn members_that_cannot_reach_each_other_use_a_relay_also_after_its_restart() -> Result<()> {
    let mut cluster = three_homes(false).await?;
    writes_everywhere(&cluster, 1, 2, 1).await?;
    eventually("the relay is reported", PATIENCE, async || {
        let other = member(&cluster.nodes[1], "node-c").await;
        let health = cluster.nodes[0].json::<api::Health>("/v1/health").await;
        let warns = |reason: &String| reason.contains("node-a is the only relay");
        other.is_some_and(|other| other.path == Some(LinkPath::Relayed) && other.relays.len() == 1)
            && health.is_ok_and(|health| health.reasons.iter().any(warns))
    })
    .await?;
    cluster.nodes[0].kill();
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    writes_everywhere(&cluster, 2, 1, 2).await
}

#[tokio::test]
async fn hole_punching_replaces_the_relay() -> Result<()> {
    let cluster = three_homes(true).await?;
    writes_everywhere(&cluster, 1, 2, 1).await?;
    // Long enough for a second round of hole punching.
    eventually("the two are connected directly", 2 * PATIENCE, async || {
        member(&cluster.nodes[1], "node-c").await.is_some_and(|other| other.path == Some(LinkPath::Direct))
    })
    .await
    .inspect_err(|_| cluster.print_logs())
}

#[tokio::test]
async fn a_member_announces_its_new_address_and_takes_writes_there() -> Result<()> {
    let mut cluster = Cluster::start_apart(2, &[]).await?;
    let moving = cluster.prepare()?;
    moving.set("BIND_ADDR", "0.0.0.0");
    moving.start()?;
    cluster.settle().await?;
    let address = cluster.network().renumber(2)?.to_string();
    eventually("the new address is known", PATIENCE, async || {
        member(&cluster.nodes[0], "node-c").await.is_some_and(|moved| moved.addr == address)
    })
    .await
    .inspect_err(|_| cluster.print_logs())?;
    writes_everywhere(&cluster, 0, 1, 1).await
}
