//! A member whose disk is slow: the others do not wait for it, and it refuses writes that it cannot finish in time.

use std::process::{Child, Command};

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{Health, Problem};
use kepler_tests::cluster::{Cluster, Node, random_bytes};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

use super::{large_chunks, owes_nothing};

/// Delays every sync of a node until it is dropped.
pub(super) struct SlowDisk(Child);

impl SlowDisk {
    pub(super) fn new(node: &Node, millis: u32) -> Result<Self> {
        let strace = Command::new("strace")
            .args(["-qq", "-f", "-o", "/dev/null", "-e", "trace=fsync,fdatasync", "-e"])
            .arg(format!("inject=fsync,fdatasync:delay_enter={millis}000"))
            .args(["-p", &node.pid().context("it runs")?.to_string()])
            .spawn();
        Ok(Self(strace.with_context(|| kepler_tests::not_here("strace"))?))
    }
}

impl Drop for SlowDisk {
    fn drop(&mut self) {
        let _ = Command::new("kill").arg(self.0.id().to_string()).status();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_stop_waiting_for_a_slow_disk_and_health_names_it() -> Result<()> {
    let cluster = Cluster::start(3).await?;
    let (writer, slow) = (&cluster.nodes[0], &cluster.nodes[2]);
    let disk = SlowDisk::new(slow, 400)?;
    let mut written = 0;
    let is_named = async || {
        written += 1;
        let put = writer.put(&format!("f{written}"), random_bytes(written, 200_000)).await;
        let Ok(health) = writer.json::<Health>("/v1/health").await else { return false };
        let has = |reason| health.reasons.iter().any(|given| given.starts_with(reason));
        put.is_ok() && has("the disk of node-c is slow") && has("node-c is slow to store its copies")
    };
    eventually("health names the disk, and the member that is left out", is_named).await?;
    drop(disk);
    owes_nothing(writer).await?;
    ensure!(large_chunks(slow) == large_chunks(writer), "the slow member lacks copies");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_disk_stalls_refuses_writes_and_is_not_ready_until_it_recovers() -> Result<()> {
    let cluster = Cluster::start(1).await?;
    let node = &cluster.nodes[0];
    let disk = SlowDisk::new(node, 3_600_000)?;
    let is_refused = async || {
        let Ok(answer) = node.try_put("f", "", "x").await else { return false };
        answer.status() == StatusCode::SERVICE_UNAVAILABLE
            && answer.json::<Problem>().await.is_ok_and(|problem| problem.detail.contains("disk is too slow"))
            && !node.is_ready().await
    };
    eventually("a write is refused because of the disk", is_refused).await?;
    drop(disk);
    eventually("writes succeed again", async || node.put("f", "y").await.is_ok()).await?;
    ensure!(node.is_ready().await && node.get("f").await? == "y");
    Ok(())
}
