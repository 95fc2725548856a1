//! `kepler disk`.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use kepler_protocol::api::endpoint::{ChangeDisk, ChangeMemberDisk, ListDisks, ListMemberDisks};
use kepler_protocol::api::{DiskAction, DiskRequest, DiskState, DiskStatus, NodeDisks, describe_disk};
use kepler_protocol::node_id::NodeId;
use kepler_requests::{Client, Failure};
use kepler_terminal::output::{Output, size, table_with_optional, word};

use crate::args::{Disk, DiskFlags};

/// How often the progress of a drain is fetched.
const POLL_EVERY: Duration = Duration::from_millis(500);

/// Runs a subcommand, and prints the node's disks as they are afterwards.
pub async fn run(client: &Client, output: &Output, DiskFlags { machine, command }: DiskFlags) -> Result<()> {
    let host = DiskHost { client, machine };
    let disks = match command {
        Disk::List => host.list().await?,
        Disk::Drain { disk, cancel: true, .. } => host.change(DiskAction::Resume, &disk, false).await?,
        Disk::Drain { disk, no_wait, .. } => {
            let begun = host.change(DiskAction::Drain, &disk, false).await?;
            if no_wait { begun } else { await_drain(&host, output, &disk, begun).await? }
        }
        Disk::Replace { disk, force } => host.change(DiskAction::Replace, &disk, force).await?,
        Disk::Adopt { disk } => {
            let disks = host.change(DiskAction::Adopt, &disk, false).await?;
            output.note(&format!(
                "the node is indexing the chunks. It moves those that it does not need to {}/adopted: \
                 `kepler health` shows the progress, and says when you can delete that folder",
                disk.trim_end_matches('/')
            ));
            disks
        }
        Disk::Forget { disk } => host.change(DiskAction::Forget, &disk, false).await?,
    };
    output.print(&disks, text)
}

/// The node whose disks are meant.
struct DiskHost<'a> {
    client: &'a Client,
    /// `None` for the node that receives the requests.
    machine: Option<NodeId>,
}

impl DiskHost<'_> {
    async fn list(&self) -> Result<NodeDisks> {
        match self.machine {
            Some(node) => self.client.call(ListMemberDisks { node }).send().await,
            None => self.client.call(ListDisks).send().await,
        }
    }

    async fn change(&self, action: DiskAction, disk: &str, force: bool) -> Result<NodeDisks> {
        let request = DiskRequest { action, disk: disk.to_owned(), force };
        if let Some(node) = self.machine {
            return self.client.call_with(ChangeMemberDisk { node }, &request).send().await;
        }
        // With failover, another node's disk at the same path could be changed.
        if !self.client.nodes.is_one_machine() {
            let why = "this command changes the node that receives it: give exactly one address with --url, \
                       the machine's own, or use --machine";
            return Err(Failure::Usage(why.to_owned()).into());
        }
        self.client.call_with(ChangeDisk, &request).send().await
    }
}

async fn await_drain(
    host: &DiskHost<'_>,
    output: &Output,
    given: &str,
    mut now: NodeDisks,
) -> Result<NodeDisks> {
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
        now = host.list().await?;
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
    let header = ["FOLDER", "ID", "STATE", "CHUNKS", "USED", "FREE", "SIZE"];
    let mut lines = vec![table_with_optional(header, &["CHUNKS"], rows)];
    // The advice for a full disk is to rely on the others.
    for disk in disks.iter().filter(|_| disks.len() > 1) {
        lines.extend(describe_disk(*node, disk).map(|(problem, advice)| format!("{problem}: {advice}")));
        lines.extend(disk.warning.as_ref().map(|warning| format!("{}: {warning}", disk.path)));
    }
    lines.join("\n")
}
