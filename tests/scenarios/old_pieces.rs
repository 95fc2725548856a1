//! Pieces that their holders have not verified for months.

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, random_bytes};
use kepler_tests::command::run;
use kepler_tests::files::MIB;
use kepler_tests::waits::until_dead;

#[tokio::test(flavor = "multi_thread")]
async fn a_move_in_an_outage_makes_no_copies_of_old_shards() -> Result<()> {
    let mut cluster = Cluster::start(3).await?;
    run(&cluster.nodes[0], 0, "cluster redundancy 2+1 --wait").await?;
    run(&cluster.nodes[0], 0, "scrub --all --pause").await?;
    let content = random_bytes(1, 6 * MIB);
    cluster.nodes[0].try_put("old", "?durability=all", content.clone()).await?.error_for_status()?;
    cluster.nodes[2].kill();
    for node in &cluster.nodes[..2] {
        until_dead(node, &cluster.nodes[2]).await?;
        let database = rusqlite::Connection::open(node.data.join("kepler.db"))?;
        ensure!(database.execute("UPDATE chunks SET verified_at = 1", [])? > 0);
    }
    let node = &cluster.nodes[0];
    let before = node.chunk_files();

    run(node, 0, "mv old new").await?;
    ensure!(node.chunk_files() == before, "the move has stored {:?}", node.chunk_files().keys());
    ensure!(node.get("new").await? == content);
    Ok(())
}
