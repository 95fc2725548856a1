//! A machine that gossips, but cannot work: the others do without it, our client leaves it, and the owner is told.

use anyhow::{Result, ensure};
use kepler_protocol::api::{Problem, SummaryReport};
use kepler_tests::cluster::{API_TOKEN, Cluster, Node, SECRETS, random_bytes};
use kepler_tests::command::{User, stdout};
use kepler_tests::network::Traffic;
use kepler_tests::waits::{eventually, try_eventually};
use reqwest::StatusCode;

use super::disks::SlowDisk;

/// Waits until the summary on each machine says this about saving, and gives this advice first.
async fn until_all_say(cluster: &Cluster, sentence: &str, remedy: &str) -> Result<()> {
    for node in &cluster.nodes {
        try_eventually(&format!("{} says: {sentence}", node.id), async || {
            let SummaryReport { summary, health, .. } = node.json("/v1/summary").await?;
            let reasons = health.reasons.concat();
            // On a busy machine, gossip may fail for a moment too.
            let is_gossip_heard = !reasons.contains("dead");
            ensure!(!(is_gossip_heard && reasons.contains("forget --lost")), "{reasons}");
            let advice = summary.remedies.first().map(|remedy| remedy.text.as_str());
            Ok(summary.saving.text.starts_with(sentence) && advice == Some(remedy))
        })
        .await?;
    }
    Ok(())
}

async fn is_ready_for_writes(node: &Node) -> Result<bool> {
    Ok(node.client().get(format!("{}/readyz?writes=true", node.url())).send().await?.status().is_success())
}

/// What a command prints that is given the address of the first machine first.
fn run_on_first(cluster: &Cluster, args: &[&str]) -> Result<String> {
    let folder = tempfile::tempdir()?;
    let urls = Vec::from_iter(cluster.nodes.iter().map(Node::url)).join(",");
    let user = User { url: urls, key: Some(API_TOKEN.to_owned()), folder: folder.path() };
    let output = user.command(args).output()?;
    ensure!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    Ok(stdout(&output))
}

/// A command stays with the sick machine if the others are too busy to answer its probe. It then warns or fails.
async fn until_command_reads_new_list(cluster: &Cluster) -> Result<()> {
    try_eventually("a command leaves the sick machine", async || {
        let Ok(list) = run_on_first(cluster, &["cat", "list"]) else { return Ok(false) };
        ensure!(list == "new", "it printed {list:?} without a warning");
        Ok(true)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_whose_disk_hangs_is_named_and_left_out() -> Result<()> {
    let cluster = Cluster::start_with(3, &SECRETS).await?;
    let [sick, healthy, _] = &cluster.nodes[..] else { anyhow::bail!("three nodes") };
    let disk = SlowDisk::new(sick, 3_600_000)?;
    eventually("its disk stalls", async || {
        healthy.put("list", "new").await.is_ok() && !sick.is_ready().await
    })
    .await?;
    until_command_reads_new_list(&cluster).await?;
    until_all_say(&cluster, "node-a's disk does not answer.", "Restart or unplug node-a.").await?;
    try_eventually("it refuses reads, and says why", async || {
        let refusal: Problem = sick.try_get("list").await?.json().await?;
        Ok(refusal.detail.contains("its disk does not answer"))
    })
    .await?;
    let is_marked = async || run_on_first(&cluster, &["status"]).is_ok_and(|it| it.contains("alive,unfit"));
    eventually("the status marks it", is_marked).await?;
    let photo = random_bytes(1, 300_000);
    healthy.put("photo", photo.clone()).await?;

    drop(disk);
    eventually("it serves again", async || sick.get("photo").await.is_ok_and(|got| got == photo)).await?;
    super::owes_nothing(healthy).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_machine_behind_a_firewall_names_itself_and_commands_leave_it() -> Result<()> {
    let cluster = Cluster::start_apart(3, &[]).await?;
    let [sick, healthy, _] = &cluster.nodes[..] else { anyhow::bail!("three nodes") };
    healthy.try_put("list", "?durability=all", "old").await?.error_for_status()?;
    for other in [1, 2] {
        cluster.network().cut_both(0, other, Traffic::Tcp)?;
    }
    healthy.put("list", "new").await?;
    let advice = "Check the firewall and the network of node-a.";
    until_all_say(&cluster, "node-a cannot reach the other machines.", advice).await?;
    try_eventually("only the healthy machine is ready", async || {
        Ok(!is_ready_for_writes(sick).await? && is_ready_for_writes(healthy).await?)
    })
    .await?;
    until_command_reads_new_list(&cluster).await?;

    let local = sick.try_get("list").await?;
    ensure!(local.headers()["kepler-consistency"] == "local" && local.text().await? == "old");
    ensure!(sick.try_put("note", "", "x").await?.status() == StatusCode::SERVICE_UNAVAILABLE);
    sick.try_put("note", "?durability=fast", "x").await?.error_for_status()?;

    cluster.network().heal()?;
    eventually("it saves again", async || sick.put("later", "x").await.is_ok()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pair_saves_although_one_disk_takes_seconds_for_a_commit() -> Result<()> {
    let cluster = Cluster::start(2).await?;
    let [sick, healthy] = &cluster.nodes[..] else { anyhow::bail!("two nodes") };
    let _disk = SlowDisk::new(sick, 3_200)?;
    eventually("a save succeeds while the disk is named", async || {
        let report = healthy.json::<SummaryReport>("/v1/summary").await;
        let is_named = report.is_ok_and(|it| it.summary.saving.text.starts_with("node-a's disk is slow."));
        healthy.put("note", "x").await.is_ok() && is_named
    })
    .await
}
