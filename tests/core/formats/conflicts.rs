//! Conflicts that an earlier release has stored keep their heads through an upgrade.

use anyhow::{Result, ensure};
use kepler_tests::cluster::{Cluster, Node, binary};
use kepler_tests::repository::program_of;
use kepler_tests::waits::eventually;

/// The last release in which ties between conflicts go by node id.
const UNDATED: &str = "d0a638be";

/// What a node serves for each name.
async fn heads(node: &Node, names: &[&str]) -> Result<Vec<String>> {
    let mut heads = Vec::new();
    for name in names {
        heads.push(String::from_utf8(node.get(name).await?.into())?);
    }
    Ok(heads)
}

/// Writes each name on both sides of a partition, first through the node given with it, and waits for the conflicts.
async fn write_apart(cluster: &Cluster, names: [(&str, usize); 2]) -> Result<()> {
    cluster.network().split(&[&[0, 1], &[2]])?;
    for (name, first) in names {
        for (node, body) in [(first, "earlier"), (2 - first, "later")] {
            cluster.nodes[node].try_put(name, "?durability=fast", body).await?.error_for_status()?;
        }
    }
    cluster.network().heal()?;
    for node in &cluster.nodes {
        eventually("the conflicts are known", async || {
            let listed = node.list().await.unwrap_or_default();
            names
                .iter()
                .all(|(name, _)| listed.iter().any(|file| file.name.as_str() == *name && file.conflicts == 1))
        })
        .await?;
    }
    cluster.settle().await.map(drop)
}

#[tokio::test]
#[ignore = "builds an earlier release"]
async fn stored_conflicts_keep_their_heads_while_a_cluster_is_upgraded() -> Result<()> {
    let undated = program_of(UNDATED, "KEPLER_UNDATED")?;
    let mut cluster = Cluster::start_apart(0, &[]).await?;
    for _ in 0..3 {
        let node = cluster.prepare()?;
        node.program.clone_from(&undated);
        node.start()?;
    }
    cluster.settle().await?;
    write_apart(&cluster, [("old-1", 0), ("old-2", 2)]).await?;
    let before = heads(&cluster.nodes[0], &["old-1", "old-2"]).await?;
    ensure!(before.contains(&"earlier".to_owned()), "no head would change by the clock: {before:?}");

    for upgraded in 0..3 {
        let node = &mut cluster.nodes[upgraded];
        node.terminate().await?;
        node.program = binary("kepler-node");
        node.start()?;
        cluster.settle().await?;
        for node in &cluster.nodes {
            let now = heads(node, &["old-1", "old-2"]).await?;
            ensure!(now == before, "{} serves {now:?} with {} nodes upgraded", node.id, upgraded + 1);
        }
    }
    write_apart(&cluster, [("new-1", 0), ("new-2", 2)]).await?;
    for node in &cluster.nodes {
        ensure!(
            heads(node, &["new-1", "new-2"]).await? == ["later"; 2],
            "{} breaks a new tie by node id",
            node.id
        );
        ensure!(heads(node, &["old-1", "old-2"]).await? == before);
    }
    Ok(())
}
