//! Where chunks belong, where they are, and what moving them has cost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use kepler_protocol::api;
use kepler_protocol::chunk::{Chunk, ChunkId};
use kepler_types::ring::{Ring, WeightedNode};

use crate::cluster::{Cluster, Node, is_full};
use crate::command::kepler;
use crate::waits::eventually;

/// The owners of chunks by the ring that a node sees, and how many copies there should be.
pub struct Owners {
    ring: Ring,
    wanted: usize,
}

impl Owners {
    pub async fn by(node: &Node) -> Result<Self> {
        let cluster: api::Cluster = node.json("/v1/cluster").await?;
        let constants: Vec<&str> = cluster.ring.version.split('/').collect();
        let [_, reference, wanted] = constants[..] else { bail!("a ring of {}", cluster.ring.version) };
        let on_ring = cluster.members.iter().filter(|member| member.status.is_on_ring());
        let weighted =
            on_ring.map(|m| WeightedNode { id: m.id, zone: m.zone.as_deref(), capacity: m.capacity });
        Ok(Self { ring: Ring::build(reference.parse()?, weighted), wanted: wanted.parse()? })
    }

    pub fn of(&self, chunk: &ChunkId) -> BTreeSet<String> {
        self.ring.owners(chunk.key(), self.wanted).iter().map(ToString::to_string).collect()
    }

    /// The owners of a chunk's `width` shards.
    pub fn of_shards(&self, chunk: &ChunkId, width: usize) -> BTreeSet<String> {
        self.ring.spread(chunk.key(), width).iter().map(ToString::to_string).collect()
    }

    pub fn nodes(&self) -> usize {
        self.ring.len()
    }
}

/// Which running nodes have a file of each chunk, unread.
pub fn holders(cluster: &Cluster) -> BTreeMap<ChunkId, BTreeSet<String>> {
    let mut holders: BTreeMap<ChunkId, BTreeSet<String>> = BTreeMap::new();
    for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
        for id in node.chunk_files().keys().filter_map(|name| name.parse().ok()) {
            holders.entry(id).or_default().insert(node.id.clone());
        }
    }
    holders
}

/// Hashes every chunk file of the running nodes. Returns how many there are; one that is not what its name
/// says is an error.
pub fn hash_disks(cluster: &Cluster) -> Result<usize> {
    let mut hashed = 0;
    for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
        for (name, path) in node.chunk_files() {
            let Ok(id) = name.parse::<ChunkId>() else { continue };
            // It may have been deleted since the folder was read.
            let Ok(bytes) = std::fs::read(&path) else { continue };
            Chunk::verify(id, bytes.into()).with_context(|| format!("on the disk of {}", node.id))?;
            hashed += 1;
        }
    }
    Ok(hashed)
}

/// What is not where it should be: (chunks that an owner lacks, copies on nodes that do not own them).
pub fn misplaced(cluster: &Cluster, owners: &Owners, chunks: &BTreeSet<ChunkId>) -> (usize, usize) {
    let holders = holders(cluster);
    let none = BTreeSet::new();
    let (mut lacking, mut surplus) = (0, 0);
    for chunk in chunks {
        let (should, has) = (owners.of(chunk), holders.get(chunk).unwrap_or(&none));
        lacking += usize::from(!should.is_subset(has));
        surplus += has.difference(&should).count();
    }
    (lacking, surplus)
}

/// Waits until each of these chunks is on exactly its owners by the ring of `members` nodes, then hashes
/// the disks. Returns how long it took and how many copies were hashed.
pub async fn exactly_placed(
    cluster: &Cluster,
    members: usize,
    chunks: &BTreeSet<ChunkId>,
) -> Result<(Duration, usize)> {
    let started = Instant::now();
    let seen_by = cluster.nodes.iter().find(|node| node.pid().is_some()).context("nobody runs")?;
    let mut last = String::new();
    let placed = eventually("every chunk is on exactly its owners", async || {
        let Ok(owners) = Owners::by(seen_by).await else { return false };
        let (lacking, surplus) = misplaced(cluster, &owners, chunks);
        last = format!("{} on the ring, {lacking} chunks lacking, {surplus} surplus copies", owners.nodes());
        owners.nodes() == members && lacking == 0 && surplus == 0
    });
    if let Err(error) = placed.await {
        cluster.print_logs();
        for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
            let status: Result<serde_json::Value> = node.json("/v1/status").await;
            println!("{}: {}", node.id, status.map_or_else(|e| e.to_string(), |s| s.to_string()));
        }
        bail!("{error}: {last}");
    }
    Ok((started.elapsed(), hash_disks(cluster)?))
}

/// Bytes that the running nodes have sent in the background since they were started.
pub async fn sent_in_background(cluster: &Cluster) -> Result<f64> {
    let mut sum = 0.0;
    for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
        sum += node.metric("kepler_transfer_bytes_total", "direction=\"Out\",purpose=\"Background\"").await?;
    }
    Ok(sum)
}

/// The background bytes that one node has sent.
pub async fn background_bytes(node: &Node) -> Result<f64> {
    node.metric("kepler_transfer_bytes_total", "direction=\"Out\",purpose=\"Background\"").await
}

/// `GET /v1/verify?all=1`: the problems, and the totals.
pub async fn verify(node: &Node) -> Result<(Vec<api::VerifyLine>, api::VerifyTotal)> {
    let request =
        node.client().get(format!("{}/v1/verify?all=1", node.url())).header("Kepler-Client", "test");
    // Of a million chunks every copy is hashed.
    let request = if is_full() { request.timeout(Duration::from_secs(3600)) } else { request };
    let text = request.send().await?.error_for_status()?.text().await?;
    let mut lines = text.lines().map(serde_json::from_str).collect::<Result<Vec<api::VerifyLine>, _>>()?;
    let Some(api::VerifyLine::Total(total)) = lines.pop() else { anyhow::bail!("no total: {text}") };
    lines.retain(|line| !matches!(line, api::VerifyLine::Progress { .. }));
    Ok((lines, total))
}

/// Pauses a node's repair. Until that is resumed, the node sends no missing copies and does not finish a leave.
pub async fn pause_repair(node: &Node) -> Result<()> {
    let out = kepler(node, &["repair", "--pause"]).await?;
    ensure!(out.status.success(), "{out:?}");
    Ok(())
}
