//! What a node remembers of a member that has just joined.

use anyhow::{Result, ensure};
use kepler_tests::cluster::Cluster;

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
