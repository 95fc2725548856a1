//! Files of one chunk each, large enough to be a file of their own on a node's disk.

use anyhow::{Result, ensure};
use bytes::Bytes;
use futures::StreamExt as _;
use kepler_protocol::chunk::{ChunkId, SMALL_BYTES};

use crate::cluster::{Cluster, Node, full_or, random_bytes};

pub const MIB: usize = 1 << 20;

/// The size of a file where a test needs chunk files on the disks and no particular volume.
pub fn file_size() -> usize {
    full_or(MIB, 2 * SMALL_BYTES)
}

/// A file that was acknowledged: its name, the seed of its bytes, its one chunk.
#[derive(Clone, Debug)]
pub struct Stored {
    pub name: String,
    pub seed: u64,
    pub size: usize,
    pub chunk: ChunkId,
}

impl Stored {
    pub fn bytes(&self) -> Bytes {
        random_bytes(self.seed, self.size)
    }
}

/// Writes files of one chunk each through all running nodes in turn, several at once.
pub async fn write(cluster: &Cluster, prefix: &str, count: usize, size: usize) -> Result<Vec<Stored>> {
    let running: Vec<&Node> = cluster.nodes.iter().filter(|node| node.pid().is_some()).collect();
    let salt = prefix.bytes().fold(17_u64, |sum, byte| sum.wrapping_mul(31).wrapping_add(u64::from(byte)));
    let writing = futures::stream::iter(0..count).map(|i| {
        let node = running[i % running.len()];
        async move {
            let (name, seed) = (format!("{prefix}/{i}"), salt.wrapping_mul(1 << 20) + i as u64);
            let receipt = node.put(&name, random_bytes(seed, size)).await?;
            anyhow::Ok(Stored { name, seed, size, chunk: receipt.cid })
        }
    });
    let stored: Vec<Result<Stored>> = writing.buffer_unordered(6).collect().await;
    stored.into_iter().collect()
}

/// Reads and compares every file: the first eight through every running node, and the others through one node in turn.
/// With `FULL=1` all are read through every node.
pub async fn read_all(cluster: &Cluster, stored: &[Stored]) -> Result<usize> {
    let running: Vec<&Node> = cluster.nodes.iter().filter(|node| node.pid().is_some()).collect();
    let (everywhere, once) = stored.split_at(full_or(stored.len(), stored.len().min(8)));
    let pairs = running.iter().flat_map(|node| everywhere.iter().map(move |file| (*node, file)));
    let pairs = pairs.chain(running.iter().copied().cycle().zip(once));
    let reading = futures::stream::iter(pairs).map(|(node, file)| async move {
        let body = node.get(&file.name).await?;
        ensure!(body == file.bytes(), "{} through {} is not what was written", file.name, node.id);
        anyhow::Ok(())
    });
    let read: Vec<Result<()>> = reading.buffer_unordered(6).collect().await;
    let count = read.len();
    read.into_iter().collect::<Result<()>>()?;
    Ok(count)
}
