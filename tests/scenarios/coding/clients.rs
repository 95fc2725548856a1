//! Clients write, copy and read coded files, also while nodes are away.
//!
//! On a busy machine a write may fall back to copies and a read may be hedged. So a test that counts bytes repeats its step
//! until it has seen one that was not disturbed.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use bytes::Bytes;
use kepler_protocol::api::Receipt;
use kepler_protocol::chunk::{ChunkId, Codec};
use kepler_protocol::manifest::Builder;
use kepler_protocol::shard::{Scheme, Shard};
use kepler_tests::cluster::{Cluster, Node, is_full, random_bytes};
use kepler_tests::files::MIB;
use kepler_tests::programs::demand;
use kepler_tests::settings::{set_redundancy, with};
use kepler_tests::waits::eventually;
use reqwest::StatusCode;

/// Two full chunks, and a third whose last data shard is padded. Even at 8+3 its shards are large enough to be files.
const SIZE: usize = 2 * MIB + 600_001;

pub(super) struct File {
    pub name: String,
    pub bytes: Bytes,
}

impl File {
    pub fn new(name: &str, seed: u64, size: usize) -> Self {
        Self { name: name.to_owned(), bytes: random_bytes(seed, size) }
    }

    fn leaves(&self) -> Vec<ChunkId> {
        self.bytes.chunks(MIB).map(|leaf| ChunkId::of(Codec::Raw, leaf)).collect()
    }

    /// The CID that the file has in any cluster.
    fn cid(&self) -> Result<ChunkId> {
        let mut builder = Builder::default();
        for (id, leaf) in self.leaves().into_iter().zip(self.bytes.chunks(MIB)) {
            builder.push(id, leaf.len())?;
        }
        Ok(builder.finish().root)
    }

    async fn put(&self, node: &Node) -> Result<Receipt> {
        let receipt = node.put(&self.name, self.bytes.clone()).await?;
        ensure!(receipt.cid == self.cid()?, "{} has another CID: {}", self.name, receipt.cid);
        Ok(receipt)
    }

    /// The files of its pieces on the running nodes.
    fn pieces(&self, cluster: &Cluster) -> Vec<(usize, ChunkId, PathBuf)> {
        let (leaves, mut pieces) = (self.leaves(), Vec::new());
        for (number, node) in cluster.nodes.iter().enumerate().filter(|(_, node)| node.pid().is_some()) {
            for (name, path) in node.chunk_files() {
                let id = ChunkId::parse_piece(&name).ok().filter(|id| leaves.contains(&id.whole()));
                pieces.extend(id.map(|id| (number, id, path)));
            }
        }
        pieces
    }

    /// Whether each leaf has every shard once, each on a node of its own, and no other piece.
    fn is_coded(&self, cluster: &Cluster, scheme: Scheme) -> bool {
        let (pieces, all): (_, BTreeSet<Option<Shard>>) =
            (self.pieces(cluster), scheme.shards().map(Some).collect());
        pieces.len() == self.leaves().len() * scheme.width()
            && self.leaves().into_iter().all(|leaf| {
                let of_leaf = pieces.iter().filter(|(_, id, _)| id.whole() == leaf);
                let (nodes, shards): (BTreeSet<_>, BTreeSet<_>) =
                    of_leaf.map(|(node, id, _)| (*node, id.shard())).unzip();
                nodes.len() == scheme.width() && shards == all
            })
    }

    pub async fn until_coded(&self, cluster: &Cluster, scheme: Scheme) -> Result<()> {
        let coded = eventually("the file is shards alone", async || self.is_coded(cluster, scheme));
        coded
            .await
            .inspect_err(|_| cluster.print_logs())
            .with_context(|| format!("{:?}", self.pieces(cluster)))
    }

    async fn read_range(&self, node: &Node, range: Range<usize>) -> Result<()> {
        let header = format!("bytes={}-{}", range.start, range.end - 1);
        let response = node.client().get(node.file_url(&self.name)).header("Range", header).send().await?;
        let body = response.error_for_status()?.bytes().await?;
        ensure!(body == self.bytes[range.clone()], "bytes {range:?} of {} differ at {}", self.name, node.id);
        Ok(())
    }

    /// Reads all of it, ranges at the edges of shards and chunks, and a leaf by its CID.
    async fn read(&self, node: &Node) -> Result<()> {
        ensure!(node.get(&self.name).await? == self.bytes, "{} differs at {}", self.name, node.id);
        let size = self.bytes.len();
        for range in [0..1, MIB / 2 - 3..MIB / 2 + 3, MIB - 70_000..MIB + 9, size - 5..size] {
            self.read_range(node, range).await?;
        }
        let leaf = chunk(node, self.leaves()[1]).await?.error_for_status()?.bytes().await?;
        ensure!(leaf == self.bytes[MIB..2 * MIB], "a leaf of {} differs at {}", self.name, node.id);
        Ok(())
    }
}

pub(super) async fn start(nodes: usize, scheme: Scheme) -> Result<Cluster> {
    // Without m nodes, one more that is wrongly declared dead makes a chunk unreadable.
    let cluster = Cluster::start_with(nodes, &with(&[("SWIM_PERIOD_MS", "500")])).await?;
    set_redundancy(&cluster, &scheme.to_string()).await?;
    Ok(cluster)
}

async fn chunk(node: &Node, id: ChunkId) -> Result<reqwest::Response> {
    Ok(node.client().get(format!("{}/v1/chunks/{id}", node.url())).send().await?)
}

async fn post(node: &Node, route: &str, body: serde_json::Value) -> Result<()> {
    let request = node.client().post(format!("{}/v1/{route}", node.url())).header("Kepler-Client", "test");
    let response = request.json(&body).send().await?;
    ensure!(response.status().is_success(), "{route} {body}: {}", response.text().await?);
    Ok(())
}

/// The sum of a counter of clients' transfers over the running nodes.
async fn transferred(cluster: &Cluster, counter: &str) -> Result<f64> {
    let mut sum = 0.0;
    for node in cluster.nodes.iter().filter(|node| node.pid().is_some()) {
        sum += node.metric(&format!("kepler_transfer_{counter}_total"), "purpose=\"Client\"").await?;
    }
    Ok(sum)
}

/// Repeats a step, with the number of the attempt, until it succeeds.
async fn undisturbed(
    what: &str,
    cluster: &Cluster,
    mut step: impl AsyncFnMut(u64) -> Result<()>,
) -> Result<()> {
    let (mut attempt, mut last) = (0, Ok(()));
    let waiting = eventually(what, async || {
        attempt += 1;
        last = step(attempt).await;
        // A step that always fails should not write for minutes.
        last.is_ok() || attempt == 100
    });
    let waited = waiting.await;
    last.and(waited).inspect_err(|_| cluster.print_logs()).with_context(|| what.to_owned())
}

/// Writes files until one is coded by its writer, which then sends each remote shard once and nothing else.
async fn write_coded(cluster: &Cluster, scheme: Scheme, name: &str, seed: u64) -> Result<File> {
    let mut written = None;
    let writing = undisturbed("a write is coded at once", cluster, async |attempt| {
        let (file, before) =
            (File::new(name, seed * 1_000 + attempt, SIZE), transferred(cluster, "bytes").await?);
        let replicas = file.put(&cluster.nodes[0]).await?.replicas;
        ensure!(file.is_coded(cluster, scheme), "{:?}", file.pieces(cluster));
        let sent = transferred(cluster, "bytes").await? - before;
        ensure!(sent < 1.5 * SIZE as f64, "{sent} bytes were sent");
        let copies = scheme.parity() + 1;
        ensure!((replicas.acked, replicas.wanted) == (copies, copies), "{replicas:?}");
        ensure!(replicas.nodes.len() >= scheme.width() && replicas.queued.is_empty(), "{replicas:?}");
        written = Some(file);
        Ok(())
    });
    writing.await?;
    let file = written.context("no file")?;
    let mut on_disk = 0;
    for (.., path) in file.pieces(cluster) {
        on_disk += std::fs::metadata(path)?.len();
    }
    let ratio = on_disk as f64 / SIZE as f64;
    println!("{scheme}: {ratio:.4} times the file's size on disk");
    ensure!(ratio <= 1.55, "{on_disk} bytes on disk");
    Ok(file)
}

#[tokio::test]
async fn a_coded_file_is_read_in_small_ranges_copied_and_patched() -> Result<()> {
    demand("unzip")?;
    let scheme = Scheme::TwoPlusOne;
    let cluster = start(3, scheme).await?;
    let file = write_coded(&cluster, scheme, "box/original", 1).await?;
    for node in &cluster.nodes {
        file.read(node).await?;
    }
    let reading = undisturbed("a small range touches one node", &cluster, async |_| {
        let before = (transferred(&cluster, "chunks").await?, transferred(&cluster, "bytes").await?);
        for node in &cluster.nodes {
            file.read_range(node, 700_000..700_100).await?;
        }
        let moved = (
            transferred(&cluster, "chunks").await? - before.0,
            transferred(&cluster, "bytes").await? - before.1,
        );
        // One of the three has the shard itself.
        ensure!(moved == (2.0, 200.0), "{moved:?} transfers and bytes");
        Ok(())
    });
    reading.await?;

    let node = &cluster.nodes[1];
    let archive = node.client().get(format!("{}/v1/archive/box/", node.url())).send().await?;
    let saved = tempfile::NamedTempFile::new()?;
    std::fs::write(&saved, archive.error_for_status()?.bytes().await?)?;
    let unpacked = std::process::Command::new("unzip").arg("-p").arg(saved.path()).output()?;
    ensure!(unpacked.status.success() && file.bytes == unpacked.stdout, "the archive has other bytes");

    let copying = undisturbed("a copy, a move and the same upload move no bytes", &cluster, async |_| {
        let before = transferred(&cluster, "bytes").await?;
        post(node, "copy", serde_json::json!({ "from": file.name, "to": "moving" })).await?;
        post(&cluster.nodes[2], "move", serde_json::json!({ "from": "moving", "to": "copy" })).await?;
        file.put(node).await?;
        let moved = transferred(&cluster, "bytes").await? - before;
        ensure!(moved < 10_000.0, "{moved} bytes, more than the manifests have");
        Ok(())
    });
    copying.await?;

    // The witness is deleted last: once its shards are gone, those of the original would be too.
    let witness = File::new("witness", 2, MIB);
    witness.put(node).await?;
    for name in [&file.name, &witness.name] {
        node.client().delete(node.file_url(name)).send().await?.error_for_status()?;
    }
    eventually("the witness is collected", async || witness.pieces(&cluster).is_empty()).await?;
    let copy = File { name: "copy".to_owned(), ..file };
    copy.until_coded(&cluster, scheme).await?;
    copy.read(&cluster.nodes[0]).await?;
    let absent = undisturbed("a collected chunk is not found", &cluster, async |_| {
        let status = chunk(node, witness.cid()?).await?.status();
        ensure!(status == StatusCode::NOT_FOUND, "{status}");
        Ok(())
    });
    absent.await?;

    let mut bytes = copy.bytes.to_vec();
    bytes[MIB + 5..MIB + 10].copy_from_slice(b"patch");
    let patch = node.client().patch(format!("{}?at={}", node.file_url("copy"), MIB + 5)).body("patch");
    let receipt: Receipt = patch.send().await?.error_for_status()?.json().await?;
    let patched = File { bytes: bytes.into(), ..copy };
    ensure!(receipt.cid == patched.cid()?, "the patched file has another CID");
    patched.read(&cluster.nodes[2]).await
}

#[tokio::test]
async fn two_plus_one_is_read_and_written_without_any_one_node() -> Result<()> {
    let scheme = Scheme::TwoPlusOne;
    let mut cluster = start(3, scheme).await?;
    let file = write_coded(&cluster, scheme, "before", 1).await?;
    let during = File::new("during", 2, SIZE);
    for away in 0..3 {
        cluster.nodes[away].kill();
        let node = &cluster.nodes[(away + 1) % 3];
        file.read(node).await?;
        if away == 2 {
            let replicas = during.put(node).await?.replicas;
            ensure!(replicas.acked == 2, "{replicas:?}");
            let copies = during.pieces(&cluster).iter().filter(|(_, id, _)| id.shard().is_none()).count();
            ensure!(copies == 2 * during.leaves().len(), "{:?}", during.pieces(&cluster));
            during.read(node).await?;
        }
        cluster.nodes[away].start()?;
        cluster.settle().await?;
    }
    // The returned node has no piece at first, and the reads overlap with the conversion.
    let mut read = Ok(());
    let converting = eventually("the copies are converted", async || {
        read = during.read(&cluster.nodes[2]).await;
        read.is_err() || during.is_coded(&cluster, scheme)
    });
    converting.await.and(read).inspect_err(|_| cluster.print_logs())?;

    // A frozen node keeps its connections, and answers nothing.
    cluster.nodes[0].signal("STOP")?;
    during.read(&cluster.nodes[1]).await?;
    let frozen = File::new("frozen", 3, SIZE);
    frozen.put(&cluster.nodes[1]).await?;
    frozen.read(&cluster.nodes[2]).await
}

#[tokio::test]
async fn a_rotten_shard_is_read_around_and_too_few_shards_are_not_reported_as_absent() -> Result<()> {
    let scheme = Scheme::TwoPlusOne;
    let cluster = start(3, scheme).await?;
    let file = write_coded(&cluster, scheme, "file", 1).await?;
    let shard = |leaf: usize, index: usize| {
        let wanted = file.leaves()[leaf].piece(scheme.shard(index));
        let found = file.pieces(&cluster).into_iter().find(|(_, id, _)| *id == wanted);
        found.map(|(node, _, path)| (node, path)).with_context(|| format!("no {wanted}"))
    };
    // The first is read from the reader's own disk, the second from a peer.
    for (leaf, reader) in [(0, 0), (1, 1)] {
        let (holder, path) = shard(leaf, 0)?;
        let intact = std::fs::read(&path)?;
        let mut rotten = intact.clone();
        rotten[9] ^= 1;
        std::fs::write(&path, rotten)?;
        let mut read = Ok(());
        let repaired = eventually("the shard is rebuilt", async || {
            read = file.read_range(&cluster.nodes[(holder + reader) % 3], leaf * MIB..leaf * MIB + 100).await;
            read.is_err() || std::fs::read(&path).is_ok_and(|bytes| bytes == intact)
        });
        repaired.await.and(read).inspect_err(|_| cluster.print_logs())?;
    }
    file.until_coded(&cluster, scheme).await?;
    let lost = [shard(2, 0)?.1, shard(2, 2)?.1];
    lost.iter().try_for_each(std::fs::remove_file)?;
    for node in &cluster.nodes {
        let status = chunk(node, file.leaves()[2]).await?.status();
        ensure!(status == StatusCode::SERVICE_UNAVAILABLE, "{status} at {}", node.id);
    }
    Ok(())
}

/// Writes a file, kills m nodes, and reads it through each of the others.
async fn survives_m_nodes(scheme: Scheme) -> Result<()> {
    let mut cluster = start(scheme.width(), scheme).await?;
    let file = write_coded(&cluster, scheme, "file", 1).await?;
    // A name has three home replicas; only a node that knows it already can answer without them.
    for node in &cluster.nodes {
        let knows = async || node.list().await.is_ok_and(|files| !files.is_empty());
        eventually("the node knows the name", knows).await?;
    }
    // The holders of data shards of the first leaf, so that it needs all parity.
    let first = file.leaves()[0];
    for (node, id, _) in file.pieces(&cluster) {
        if id.whole() == first && id.shard().is_some_and(|shard| shard.index() < scheme.parity()) {
            cluster.nodes[node].kill();
        }
    }
    let running: Vec<&Node> = cluster.nodes.iter().filter(|node| node.pid().is_some()).collect();
    ensure!(running.len() == scheme.data());
    for node in running {
        file.read(node).await.inspect_err(|_| cluster.print_logs())?;
    }
    Ok(())
}

#[tokio::test]
async fn wide_schemes_are_read_without_m_nodes() -> Result<()> {
    survives_m_nodes(Scheme::FourPlusTwo).await?;
    if is_full() {
        survives_m_nodes(Scheme::EightPlusThree).await?;
    }
    Ok(())
}
