//! History under a database and under ransomware.

mod ransomware;

use std::fs;

use anyhow::{Result, ensure};
use kepler_protocol::api::Versions;
use kepler_tests::cluster::{Cluster, is_full};
use kepler_tests::mount::Mount;
use kepler_tests::programs::demand;
use kepler_tests::waits::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn sqlite_on_a_mount_leaves_bounded_history() -> Result<()> {
    demand("sqlite3")?;
    let transactions = if is_full() { 10_000 } else { 280 };
    let cluster = Cluster::start(1).await?;
    let (node, begun) = (&cluster.nodes[0], std::time::Instant::now());
    let mount = Mount::new(&node.url(), &[])?;
    let script = tempfile::NamedTempFile::new()?;
    let inserts = "INSERT INTO log VALUES (hex(randomblob(50)));\n".repeat(transactions);
    fs::write(&script, format!("CREATE TABLE log (note);\n{inserts}"))?;
    let mut sqlite = mount.command("sqlite3");
    ensure!(sqlite.arg("-bail").arg(mount.path("log.db")).stdin(script.reopen()?).status()?.success());
    mount.terminate()?;

    // The first sixteen journals of up to two days, the last 200, the current one, and two for each minute of the work.
    let most = 32 + 201 + 2 * (begun.elapsed().as_secs() as usize / 60 + 2);
    for name in ["log.db", "log.db-journal"] {
        let versions = async || node.json::<Versions>(&format!("/v1/versions/{name}")).await;
        let is_thinned = async || versions().await.is_ok_and(|page| page.versions.len() <= most);
        eventually(&format!("{name} has at most {most} versions"), is_thinned).await?;
        println!("{name}: {} versions after {transactions} transactions", versions().await?.versions.len());
    }
    Ok(())
}
