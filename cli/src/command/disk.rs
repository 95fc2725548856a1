//! `kepler disk`.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use kepler_protocol::api::endpoint::{ChangeDisk, ListDisks};
use kepler_protocol::api::{DiskAction, DiskRequest, DiskState, DiskStatus, NodeDisks, describe_disk};
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, size, table, word};

use crate::args::Disk;

/// How often the progress of a drain is fetched.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Runs a subcommand, and prints the node's disks as they are afterwards.
pub async fn run(client: &Client, output: &Output, command: Disk) -> Result<()> {
    let disks = match command {
        Disk::List => client.call(ListDisks).send().await?,
        Disk::Drain { disk, cancel: true, .. } => change(client, DiskAction::Resume, &disk, false).await?,
        Disk::Drain { disk, no_wait, .. } => {
            let begun = change(client, DiskAction::Drain, &disk, false).await?;
            if no_wait { begun } else { await_drain(client, output, &disk, begun).await? }
        }
        Disk::Replace { disk, force } => change(client, DiskAction::Replace, &disk, force).await?,
        Disk::Adopt { disk } => {
            let disks = change(client, DiskAction::Adopt, &disk, false).await?;
            output.note(&format!(
                "the node is indexing the chunks. It moves those that it does not need to {}/adopted: \
                 `kepler health` shows the progress, and says when you can delete that folder",
                disk.trim_end_matches('/')
            ));
            disks
        }
        Disk::Forget { disk } => change(client, DiskAction::Forget, &disk, false).await?,
    };
    output.print(&disks, text)
}

async fn change(client: &Client, action: DiskAction, disk: &str, force: bool) -> Result<NodeDisks> {
    // With failover, another node's disk at the same path could be changed.
    if client.nodes.count() != 1 {
        let why = "this command changes the node that receives it: give exactly one address with --url";
        return Err(Failure::Usage(why.to_owned()).into());
    }
    let request = DiskRequest { action, disk: disk.to_owned(), force };
    client.call_with(ChangeDisk, &request).send().await
}

async fn await_drain(client: &Client, output: &Output, given: &str, mut now: NodeDisks) -> Result<NodeDisks> {
    let is_meant = |disk: &&DiskStatus| disk.is_named(given) && disk.state.is_readable();
    let first = now.disks.iter().find(is_meant).context("the node does not list the disk")?.clone();
    output.note(&format!(
        "draining {} of {}; interrupting this command does not stop it",
        first.path, now.node
    ));
    let bar = output.progress("draining", Some(first.bytes));
    loop {
        let disk = now.disks.iter().find(|disk| disk.id == first.id).context("the disk was given up")?;
        bar.set_position(first.bytes.saturating_sub(disk.bytes));
        let path = &disk.path;
        match (disk.state, &disk.detail) {
            (DiskState::Drained, _) => break,
            (DiskState::Draining, None) => {}
            (DiskState::Draining, Some(why)) => {
                bail!("the drain of {path} has stalled: {why}. The node keeps trying")
            }
            (state, _) => bail!("{path} was not drained: its state is now {}", word(&state)),
        }
        tokio::time::sleep(POLL_EVERY).await;
        now = client.call(ListDisks).send().await?;
    }
    bar.finish_and_clear();
    Ok(now)
}

fn text(NodeDisks { node, disks }: &NodeDisks) -> String {
    let rows = disks.iter().map(|disk| {
        let measured = |bytes| if disk.size == 0 { "-".to_owned() } else { size(bytes) };
        [
            disk.path.clone(),
            disk.id.map_or_else(|| "-".to_owned(), |id| id.to_string()),
            word(&disk.state),
            disk.chunks.to_string(),
            size(disk.bytes),
            measured(disk.free),
            measured(disk.size),
        ]
    });
    let mut lines = vec![table(["FOLDER", "ID", "STATE", "CHUNKS", "USED", "FREE", "SIZE"], rows)];
    // The advice for a full disk is to rely on the others.
    for disk in disks.iter().filter(|_| disks.len() > 1) {
        lines.extend(describe_disk(*node, disk).map(|(problem, advice)| format!("{problem}: {advice}")));
        lines.extend(disk.warning.as_ref().map(|warning| format!("{}: {warning}", disk.path)));
    }
    lines.join("\n")
}
