//! Machines whose data directory is put back from an image.

use anyhow::{Context as _, Result, ensure};
use kepler_protocol::api::{FilesState, MachineState, SavingState, SummaryReport};
use kepler_tests::cluster::{Cluster, Node};
use kepler_tests::command::text;
use kepler_tests::files::{read_all, write};
use kepler_tests::settings::with;
use kepler_tests::waits::eventually;

use super::{Operator, add_disk};

fn take_image(operator: &Operator, node: &Node) -> Result<()> {
    node.signal("STOP")?;
    operator.run(0, &format!("cp -a {} {}", node.data.display(), node.id))?;
    node.signal("CONT")
}

fn restore_image(operator: &Operator, node: &mut Node) -> Result<()> {
    node.kill();
    operator.run(0, &format!("rm -r {0}; mv {1} {0}", node.data.display(), node.id))?;
    node.start()
}

async fn await_summary(node: &Node, is_wanted: impl Fn(&SummaryReport) -> bool) -> Result<SummaryReport> {
    let mut last = None;
    let waited = eventually("the summary", async || {
        last = node.json::<SummaryReport>("/v1/summary").await.ok();
        last.as_ref().is_some_and(&is_wanted)
    })
    .await;
    waited.with_context(|| format!("{} says {last:#?}", node.id))?;
    last.context("a summary")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_system_disk_gets_its_files_and_deletions_back_from_the_data_disk() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &with(&[("HISTORY_DAYS", "0")])).await?;
    let disk = add_disk(cluster.prepare()?)?;
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    let operator = Operator::of(&cluster.nodes[0])?;
    cluster.nodes[0].put("deleted", "before").await?;
    take_image(&operator, &cluster.nodes[0])?;
    operator.run(0, "kepler rm deleted")?;
    let mut stored = write(&cluster, "packed", 1, 40_000).await?;
    stored.extend(write(&cluster, "row", 1, 100).await?);
    cluster.nodes[0].put("large", vec![7; 100_000]).await?;
    cluster.nodes[0].put("last", "small").await?;
    let has_last =
        format!("kepler-node export {} --to probe > /dev/null || true; test -f probe/last", disk.display());
    eventually("a copy of the database", async || operator.run(0, &has_last).is_ok()).await?;
    // The node may have chosen either disk for the large chunk. It is to go with the system disk.
    cluster.nodes[0].kill();
    operator.run(0, &format!("find {}/chunks -type f -delete", disk.display()))?;
    restore_image(&operator, &mut cluster.nodes[0])?;

    let node = &cluster.nodes[0];
    let is_reported = |report: &SummaryReport| {
        report.summary.files.text.contains("lost their names")
            && report.summary.files.state == FilesState::Unavailable
            && report.health.missing == 1
    };
    let report = await_summary(node, is_reported).await?;
    ensure!(report.health.reasons.iter().all(|reason| !reason.contains("release")), "{report:#?}");
    read_all(&cluster, &stored).await?;
    ensure!(node.try_get("deleted").await?.status() == 404);
    let verified = operator.run(5, "kepler verify --all 2>&1")?;
    ensure!(text(&verified.stdout).contains("large"), "{verified:?}");
    node.put("afterwards", "works").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_system_disk_is_reported_without_a_database_copy() -> Result<()> {
    let mut cluster = Cluster::start_with(0, &with(&[])).await?;
    let disk = add_disk(cluster.prepare()?)?;
    cluster.nodes[0].set("DATABASE_COPY_INTERVAL_SECS", "0");
    cluster.nodes[0].start()?;
    cluster.settle().await?;
    let node = &mut cluster.nodes[0];
    await_summary(node, |report| report.summary.files.state == FilesState::OneCopy).await?;
    let operator = Operator::of(node)?;
    take_image(&operator, node)?;
    node.put("later", "small").await?;
    eventually("the stamp", async || disk.join("database-stamp").exists()).await?;
    restore_image(&operator, node)?;

    let report = await_summary(node, |report| report.summary.files.text.contains("lost their names")).await?;
    ensure!(report.health.reasons.iter().all(|reason| !reason.contains("release")), "{report:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_restored_machine_of_two_saves_again_after_the_command_of_the_summary() -> Result<()> {
    let mut cluster = Cluster::start_with(2, &with(&[])).await?;
    let operator = Operator::of(&cluster.nodes[0])?;
    take_image(&operator, &cluster.nodes[1])?;
    let mut stored = write(&cluster, "later", 2, 100_000).await?;
    // The survivor learns a node's mark for certain when that node starts and greets it.
    cluster.nodes[1].terminate().await?;
    cluster.nodes[1].start()?;
    cluster.settle().await?;
    restore_image(&operator, &mut cluster.nodes[1])?;

    let command = "kepler cluster forget --lost node-b";
    for node in &cluster.nodes {
        let is_restored = |report: &SummaryReport| {
            report.summary.machines.get(1).is_some_and(|machine| machine.state == MachineState::Restored)
        };
        let summary = await_summary(node, is_restored).await?.summary;
        ensure!(summary.saving.state == SavingState::Stopped, "{summary:#?}");
        ensure!(summary.remedies[0].command.as_deref() == Some(command), "{summary:#?}");
    }
    let out = operator.run(0, &format!("{command} 2>&1"))?;
    ensure!(text(&out.stdout).contains("node-b rejoins") && !text(&out.stdout).contains("stolen"), "{out:?}");
    cluster.settle().await?;
    stored.extend(write(&cluster, "afterwards", 2, 100).await?);
    read_all(&cluster, &stored).await.map(drop)
}
